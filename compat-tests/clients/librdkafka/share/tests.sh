#!/bin/bash
# tests.sh BOOTSTRAP [NUMBER[/PART]]... : the tests of the share consumer that need a broker, or these. Each has a process of its
# own, so that one that fails takes no other with it.
bootstrap=$1; shift
# All parts of 0174, which would take longer than the other tests together.
concurrency=(1p_1c_1t 1p_8c_1t 2p_6c_1t 1p_4c_1t 4p_1c_1t 4p_4c_1t 2p_2c_3t 2p_2c_8t explicit_ack_4p staggered_start high_volume
  8p_2c 2p_8c varied_partitions max_concurrent slow_consumers slow_producers chaos)

# With CI, the runner allows for a busy machine.
export RDKAFKA_SYS=$RDKAFKA_SYS_SHARE CI=true

one() { # one BOOTSTRAP NUMBER[/PART]
  local number=${2%/*} part=${2#*/}
  [ "$part" = "$number" ] && part= || export SUBTESTS=$part
  WORK=$WORK/$2 "$SUPPORT/librdkafka/run.sh" "$1" "$number" | sed -E "s,^([A-Z]+ [^ ]+),\1${part:+/$part},"
}
export -f one
at_once() { printf "$bootstrap %s\n" "${@:2}" | xargs -P "$1" -L 1 bash -c 'one "$@"' one; }

[ $# = 0 ] || { at_once 2 "$@"; exit; }
# These mostly wait. The parts of 0174 work, and have deadlines.
at_once 7 {0170..0173} 0177 0184 0175 {0178..0181} 0185 &
at_once 2 "${concurrency[@]/#/0174/}"
wait
# It wants a commit within a second.
one "$bootstrap" 0176
