# Sourced as `start.sh BINARY`: starts a broker with its registry on free ports, and exports $BROKERS and $SR_URL.
# The broker ends with the calling shell, which therefore must not `exec`.
ensure_work
coproc BROKER { OTTLA_HTTP_PORT=0 exec "$1" --registry --ephemeral --port 0 --stop-with-stdin 2> "$WORK/broker.log"; }
ready=$(grep -m 1 '^ottla ready ' <&"${BROKER[0]}") || { cat "$WORK/broker.log" >&2; exit 2; }
[[ $ready =~ \"bootstrap\":\"([^\"]+) ]] && export BROKERS=${BASH_REMATCH[1]}
[[ $ready =~ \"registry\":\"([^\"]+) ]] || { echo "no registry in: $ready" >&2; exit 2; }
export SR_URL=${BASH_REMATCH[1]}
# A proxy that serves the downloads cannot reach this broker.
export no_proxy='*' NO_PROXY='*'
