#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : more clients, the switches, crowds before the login, and clusters that turn security on
here=$(dirname "$(readlink -f "$0")")
exec "$(dirname "$here")/launch" "$here" "$@"
