# This workflow has never been run on GitHub. `.ci/lint` checks it with actionlint.
# A tag vVERSION gives a draft of a GitHub release with all packages. Nothing goes to a registry.
# docs/internals/releasing.md has the steps.
name: Release

on:
  push:
    tags: ["v[0-9]*", "!*-dev"]

permissions:
  contents: read

jobs:
  results:
    uses: ./.github/workflows/debian.yml
    with:
      name: results
      script: |
        grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml || { echo "the tag is not the version in Cargo.toml"; exit 1; }
        compat-tests/run check-results

  # No two tuned builds are the same, so each job tests the very binary that it packs.
  x86-64-and-kits:
    needs: results
    uses: ./.github/workflows/debian.yml
    with:
      name: x86-64-and-kits
      script: |
        tuned=$(deploy/tuned-build)
        OTTLA_BINARY=$tuned compat-tests/run
        # The exit code 3 says that the chosen suites have passed.
        OTTLA_BINARY=$tuned compat-tests/run --only console,containers,flink,from-kafka,java-2.8.2,kafka-tests-groups,kits-jvm,librdkafka,torture || [ $? = 3 ]
        for platform in linux-x86_64 linux-aarch64 linux-musl-x86_64 macos-aarch64 macos-x86_64 windows-x86_64; do
          kit=$(deploy/tuned-build --kit "$platform")
          [[ $platform != linux*-x86_64 ]] || OTTLA_BINARY=$kit compat-tests/run --only differential,restart || [ $? = 3 ]
          kit_binaries+=("--kit-binary=$kit")
        done
        deploy/release "${GITHUB_REF_NAME#v}" --binary "$tuned" "${kit_binaries[@]}" --output target/assets
        compat-tests/kits/check-wheel target/assets
      keep: target/assets
      minutes: 330

  arm64:
    needs: results
    uses: ./.github/workflows/debian.yml
    with:
      name: arm64
      runner: ubuntu-24.04-arm
      script: |
        tuned=$(deploy/tuned-build)
        OTTLA_BINARY=$tuned compat-tests/run --only differential,formats,restart,security,containers || [ $? = 3 ]
        deploy/release "${GITHUB_REF_NAME#v}" --binary "$tuned" --only image --only tarball --output target/assets
      keep: target/assets

  # This job has never run, and it is the first to start these binaries on their own systems.
  laptops:
    needs: x86-64-and-kits
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: files-x86-64-and-kits
          path: dist
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: compat-tests/kits/first/run dist
        shell: bash

  # Only this job may write, and it runs none of the repository's code.
  draft:
    needs: [x86-64-and-kits, arm64, laptops]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: files-*
          merge-multiple: true
      - run: sha256sum --check --strict ./*.sha256
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "Ottla ${GITHUB_REF_NAME#v}" \
            --prerelease=${{ contains(github.ref_name, '-') }} \
            --notes "See [the changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
