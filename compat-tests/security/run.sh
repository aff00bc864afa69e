#!/bin/bash
# run.sh kafka|BINARY [PATTERN | --self-check] : TLS, logins, rights, tokens and quotas, on nodes that it starts on loopback
here=$(dirname "$(readlink -f "$0")")
exec "$here/launch" "$here" "$@"
