# Sourced by a `run.sh BINARY [PATTERN]`, which begins again beside a broker with its registry, and then has $BROKERS and $SR_URL.
[ -n "${HAS_OWN_REGISTRY:-}" ] ||
  HAS_OWN_REGISTRY=1 exec "$SUPPORT/python/launch" python3 "$SUPPORT/registry/with_registry.py" "${1:-}" "${2:-}" bash "$0" "$@"
