# This workflow has never been run on GitHub. `.ci/lint` checks it with actionlint.
# It commits nothing. The artifact `results` is the next compat-tests/results.json.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9]
    uses: ./.github/workflows/debian.yml
    with:
      name: shard-${{ matrix.shard }}
      script: compat-tests/run --all --shard ${{ matrix.shard }}/9
      keep: compat-tests/results.json

  self-check:
    uses: ./.github/workflows/debian.yml
    with:
      name: self-check
      script: compat-tests/run --all --self-check
      minutes: 240

  long:
    uses: ./.github/workflows/debian.yml
    with:
      name: long
      # Each night has seeds of its own, and a repeated job has the same again.
      script: compat-tests/run --long --minutes 120 --first-seed ${{ github.run_number }}000000000
      keep: compat-tests/results.json
      minutes: 240

  results:
    needs: [shard, long]
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: {}
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: files-*
          path: parts
      - name: Take each suite's latest result
        run: |
          find parts -type f -print0 |
            xargs -0 jq --slurp 'map(to_entries[]) | group_by(.key) | map(max_by(.value.time)) | from_entries' > results.json
      - uses: actions/upload-artifact@v4
        with:
          name: results
          path: results.json
