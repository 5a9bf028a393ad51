name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # A release uses nothing that another run has written.
      # make would evaluate special characters, which the name of a tag may contain.
      - name: Build the archives and packages
        run: |
          [[ $GITHUB_REF_NAME =~ ^[0-9A-Za-z.-]+$ ]] || { echo "The tag is not a version."; exit 1; }
          make dist VERSION="$GITHUB_REF_NAME"
      - name: Check that all platforms are reproducible
        run: BALSA_DIST=full make dist-check
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist

  # Only this job may write, and it runs no code of the dependencies.
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - name: Publish the image, the chart and the files
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
        run: |
          : "${REGISTRY:?Set this variable of the repository; see docs/design/dist.md.}"
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          .ci/publish "$GITHUB_REF_NAME" "$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}"
