#!/bin/bash
# tests.sh BOOTSTRAP [NUMBER[/PART]]... : the tests that create topics with three replicas, or these. Each has a process of its
# own, so that one that fails takes no other with it.
bootstrap=$1; shift
transactions=(basic_producer_txn consumer_producer_txn fatal_idempo_error empty_txn wmark_isolation abort_control_message)
[ $# -gt 0 ] || set -- 0111 0107 0101 "${transactions[@]/#/0103/}"

# In this mode the runner allows for a busy machine.
export CI=true

one() { # one BOOTSTRAP NUMBER[/PART]
  local number=${2%/*} part=${2#*/}
  [ "$part" = "$number" ] && part= || export SUBTESTS=$part
  case $number in 0107 | 0111) export TEST_SCENARIO=noautocreate ;; esac
  WORK=$WORK/$2 "$SUPPORT/librdkafka/run.sh" "$1" "$number" | sed -E "s,^([A-Z]+ [^ ]+),\1${part:+/$part},"
}
export -f one

printf "$bootstrap %s\n" "$@" | xargs -P 2 -L 1 bash -c 'one "$@"' one
