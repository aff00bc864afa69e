#!/bin/ash
# Options go to the broker (`docker run ottla --topic orders:3`); anything else is a command.
case ${1:--} in -*) set -- /etc/kafka/docker/run "$@" ;; esac
exec "$@"
