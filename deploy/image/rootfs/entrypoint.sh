#!/bin/bash
# Options go to the broker (`docker run ottla --topic orders:3`); anything else is a command.
# Every script on the way to the broker needs bash: ash drops variables with `-` or `.` in their names.
case ${1:--} in -*) set -- /etc/kafka/docker/run "$@" ;; esac
# Manifests for Confluent's image mount a folder over /etc/kafka, which hides the default command.
if [ "$1" = /etc/kafka/docker/run ] && [ ! -e "$1" ]; then shift; set -- /etc/confluent/docker/run "$@"; fi
# Redpanda's image gives its command to rpk and splits it at blanks, so files have `- --smp 1` as one word.
set -f
case "$* " in
  'redpanda '* | 'start '* | 'cluster '* | 'topic '*) set -- rpk $* ;;
  'rpk redpanda '*) set -- $* ;;
esac
exec "$@"
