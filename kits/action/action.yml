name: Ottla
description: Builds Ottla once, caches it, and starts it for the job's tests
inputs:
  arguments:
    description: The broker's arguments, quoted as in a shell. Nothing in them is expanded.
    default: --test --ephemeral
  start:
    description: With false, it only sets OTTLA_BIN, for tests that start their brokers through a kit.
    default: "true"
outputs:
  bootstrap-servers:
    description: The value for a client's bootstrap.servers
    value: ${{ steps.start.outputs.bootstrap-servers }}
  log:
    description: The path of the broker's log
    value: ${{ steps.start.outputs.log }}
runs:
  using: composite
  steps:
    - id: key
      shell: bash
      run: '"$GITHUB_ACTION_PATH/step" key'
    - id: restore
      if: steps.key.outputs.key != ''
      uses: actions/cache/restore@v4
      with:
        path: ${{ runner.temp }}/ottla-bin
        key: ${{ steps.key.outputs.key }}
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/step" build'
    # This is a step of its own, because the cache would otherwise be saved only if the tests pass.
    - if: steps.key.outputs.key != '' && steps.restore.outputs.cache-hit != 'true'
      uses: actions/cache/save@v4
      with:
        path: ${{ runner.temp }}/ottla-bin
        key: ${{ steps.key.outputs.key }}
    - id: start
      if: inputs.start != 'false'
      shell: bash
      run: '"$GITHUB_ACTION_PATH/step" start'
      env:
        ARGUMENTS: ${{ inputs.arguments }}
