# This workflow has never been run on GitHub. `.ci/lint` checks it with actionlint.
# The other workflows run their commands through this one, because the suites need Debian 12 and root.
name: Run on Debian

on:
  workflow_call:
    inputs:
      name:
        description: Names the artifacts, so it must be unique in a run.
        type: string
        required: true
      script:
        type: string
        required: true
      keep:
        description: The files to keep as an artifact, even after a failure.
        type: string
        default: ""
      runner:
        type: string
        default: ubuntu-24.04
      minutes:
        type: number
        default: 120

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    container:
      # A later Rust may bring new lints, which would fail CI.
      image: rust:1.100-bookworm
      # The suites make namespaces, cgroups and loop devices, listen on ::1, and put podman's overlays below /tmp.
      options: --privileged --init --cgroupns host --volume /dev:/dev --volume /tmp --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v5
        with:
          # The suite `upgrade` builds the previous release.
          fetch-depth: 0
          persist-credentials: false
      # Debian lacks these or has them too old. compat-tests/setup installs the rest.
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          environment-name: tools
          create-args: --override-channels --channel conda-forge python=3.15 maven
      - run: |
          # Git and Cargo refuse a checkout that belongs to another user.
          chown -R root: .
          rustup component add clippy rustfmt
          for program in python3 mvn; do ln -s "$MAMBA_ROOT_PREFIX/envs/tools/bin/$program" /usr/local/bin; done
          apt-get update
      - run: bash -eu -o pipefail -c "$SCRIPT"
        # A timeout of the whole job would cancel the uploads.
        timeout-minutes: ${{ inputs.minutes }}
        env:
          SCRIPT: ${{ inputs.script }}
      - if: ${{ !cancelled() && inputs.keep != '' }}
        uses: actions/upload-artifact@v4
        with:
          name: files-${{ inputs.name }}
          path: ${{ inputs.keep }}
          if-no-files-found: error
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ inputs.name }}
          path: |
            /tmp/ottla-compat-*/*/*/stderr
            /tmp/ottla-compat-*/*/*/*.log
          retention-days: 14
