#!/bin/bash
# What health checks and commands for the ZooKeeper images call, for the controller that stands in for it.
case ${1:-} in
  # Any of ZooKeeper's variables tells Ottla what to be.
  start-foreground) ZOO_TICK_TIME=2000 exec /usr/bin/ottla ;;
  status) ;;
  *) echo "usage: zkServer.sh status|start-foreground" >&2; exit 2 ;;
esac
address=$(cat /tmp/.ottla-address /dev/shm/.ottla-address 2> /dev/null)
address=${address:-localhost:2181}
echo srvr | nc -w 5 "${address%:*}" "${address##*:}" | grep '^Mode: ' && exit
echo "Error contacting service. It is probably not running."
exit 1
