# shellcheck shell=bash
# The cluster of the other guide stands in for production. Here `billing` has read everything.
. "$COMPAT_TESTS/manual/pages/guides-move-in.sh"
tool consumer-groups --group billing --topic orders --reset-offsets --to-latest --execute
