name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  make:
    strategy:
      fail-fast: false
      matrix:
        target: [fuzz, mutation-tests, crash, race, robustness, vulncheck]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - name: Free disk space for the build cache
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - if: matrix.target != 'robustness'
        run: make "$TARGET"
      # Cut links and full disks need root.
      - if: matrix.target == 'robustness'
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends iproute2 iptables python3-confluent-kafka
          mkdir -p bin/faults
          trap 'sudo chown -R "$USER" bin/faults' EXIT
          sudo env "PATH=$PATH" make robustness ROBUSTNESS="-out bin/faults -keep $PWD/bin/faults/brokers"
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: ${{ matrix.target }}
          if-no-files-found: ignore
          path: |
            bin/faults
            **/testdata/fuzz
            **/testdata/rapid
