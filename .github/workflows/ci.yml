name: CI

on:
  pull_request:
  push:
    branches: [main]
  workflow_call: # from release.yml

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The upgrade tests build earlier commits.
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Free disk space for the build cache
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # Root is needed for packages, network namespaces and small disks. The runner has Docker.
      - name: Run all checks
        run: sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" STRICT=1 .ci/run
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs
          path: |
            bin/check/logs
            bin/pictures
