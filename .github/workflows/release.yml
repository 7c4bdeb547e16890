# Builds the images, the tarballs and the chart of a tag. A maintainer uploads them, as docs/releasing.md says.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: rust:1.100-bookworm
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the versions
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "version: ${GITHUB_REF_NAME#v}" charts/alloy/Chart.yaml
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          micromamba create --yes --quiet --prefix /opt/tools --channel conda-forge "python=$(cat .python-version)"
          ln -s /opt/tools/bin/python3 /usr/local/bin/
          .ci/build helm4
      - run: charts/image/build.sh target/alloy-image.tar amd64 arm64
      - name: Package the chart
        run: ~/.cache/alloy-ci/bin/helm4 package charts/alloy --destination target/chart
      - uses: actions/upload-artifact@v7
        with:
          name: alloy-${{ github.ref_name }}
          if-no-files-found: error
          path: |
            target/alloy-image*.tar
            target/tarballs
            target/chart
