name: CI

on:
  pull_request:
  push:
    branches: [main]
  workflow_call: # from nightly.yml and release.yml
    inputs:
      runs:
        description: The arguments of .ci/run for each parallel job, as a JSON array.
        type: string
        default: '["all 1/4", "all 2/4", "all 3/4", "all 4/4"]'

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        run: ${{ fromJSON(inputs.runs || '["change"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The selection compares commits, and the upgrade tests build earlier ones.
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-python@v6 # reads .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Free disk space for the build cache
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Keep the commits that have passed, and the order of the rotation
        if: matrix.run == 'change'
        uses: actions/cache@v5
        with:
          path: ${{ runner.temp }}/history.json
          key: history-${{ github.run_id }}
          restore-keys: history-
      # Root is needed for packages, network namespaces and small disks. The runner has Docker.
      - name: Run the checks
        env:
          RUN: ${{ matrix.run }}
          # After a push, the history supplies the base, because the previous commit may not have passed.
          BASE: ${{ github.event.pull_request.base.sha }}
        run: |
          read -ra arguments <<<"$RUN"
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" \
            "BASE=$BASE" "HISTORY=$RUNNER_TEMP/history.json" STRICT=1 .ci/run "${arguments[@]}"
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            bin/check/logs
            bin/pictures
