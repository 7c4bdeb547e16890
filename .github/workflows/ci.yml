# The short tier for each change, and all checks on request. docs/releasing.md describes the workflows.
name: ci

on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      # .ci/run needs root on Debian 12, and its system tests create namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
        with:
          # The checks of compatibility build the last release from git.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          micromamba create --yes --quiet --prefix /opt/tools --channel conda-forge "python=$(cat .python-version)" nodejs=26
          # The other programs of that folder would hide Debian's.
          ln -s /opt/tools/bin/{python3,node,npm} /usr/local/bin/
      - if: github.event_name != 'workflow_dispatch'
        run: .ci/run
      - if: github.event_name == 'workflow_dispatch'
        run: .ci/run --full
