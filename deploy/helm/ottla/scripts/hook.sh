# As process 1, bash would ignore the SIGTERM by which the next upgrade ends this one.
trap 'exit 1' TERM

# Secrets and ConfigMaps may arrive with the release, which is after this hook.
missing=()
for name in $AWAITED_VARIABLES; do [ -v "$name" ] || missing+=("$name"); done
while read -r folder; do [ ! -d "$folder" ] || [ -n "$(ls "$folder")" ] || missing+=("$folder"); done <<< "$AWAITED_FOLDERS"
if [[ $PROTOCOL == *SSL && -z $(ls /etc/ottla/tls) || $PROTOCOL == SASL* && ! -v OTTLA_SASL ]]; then
  echo "warning: the Secret for TLS or SASL does not exist yet, so this hook cannot reach the brokers" >&2
  [[ $PROTOCOL != SASL* ]] || export OTTLA_SASL=${OTTLA_SASL:-placeholder:placeholder}
else
  write_client_settings
fi
if ! ottla "$@" --print-config > /dev/null; then
  ((${#missing[@]} > 0)) || exit 1
  echo "warning: the settings cannot be checked without ${missing[*]}" >&2
fi

# This is "ottla.hasReleaseName" of the templates, which `helm template` cannot answer.
if [ -n "$CHART" ]; then
  service=$(kubernetes "api/v1/namespaces/$NAMESPACE/services/$RELEASE")
  if [[ $(field 3 app.kubernetes.io/name "$service") == ottla && $(field 2 publishNotReadyAddresses "$service") == true &&
    $(field 3 ottla/chart "$service" || echo "$CHART") == "$CHART" ]]; then
    fail "this cluster is installed as $RELEASE; set fullnameOverride=$RELEASE, or it would start again on empty volumes"
  fi
fi

# A rollback runs the hook as it was rendered long ago, so this asks for the present state only when it runs.
path=apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$FULL_NAME
state=$(kubernetes "$path")
[ "$(field 1 code "$state")" != 404 ] || exit 0
controllers=$(field 4 ottla/controllers "$state") || fail "cannot read the StatefulSet: $state"
((controllers == CONTROLLERS)) || fail "controllers cannot change from $controllers to $CONTROLLERS"
# These two differ after a `kubectl scale`.
present=$({ field 2 replicas "$state"; field 3 ottla/brokers "$state"; } | sort -n | tail -1)

approve() {
  kubernetes "$path" --fail --output /dev/null --request PATCH --header 'Content-Type: application/merge-patch+json' \
    --data "{\"metadata\": {\"annotations\": {\"ottla/approved\": \"$1\"}}}"
}
retire=(ottla tools retire --bootstrap-server "$BOOTSTRAP" --command-config /tmp/client.properties)

approve nothing
# An earlier scale-down may have retired brokers that are wanted now. A broken cluster must not block its own repair.
if ((BROKERS > CONTROLLERS)); then
  timeout 30 "${retire[@]}" --node "$(seq -s , "$CONTROLLERS" $((BROKERS - 1)))" --cancel --execute ||
    echo "warning: brokers that were retired get no replicas until the next upgrade" >&2
fi
((BROKERS < present)) || exit 0

nodes=()
for ((id = BROKERS; id < present; id++)); do nodes[id]=--node=$id; done
# A pod that has never started, for example for lack of a machine, is unknown to the cluster.
until ((${#nodes[@]} == 0)) || plan=$("${retire[@]}" "${nodes[@]}" $RETIRE_ARGUMENTS 2>&1); do
  [[ $plan =~ "The cluster has no node "([0-9]+) ]] || fail "the brokers cannot be retired: $plan"
  unset "nodes[${BASH_REMATCH[1]}]"
done
if ((${#nodes[@]} > 0)); then
  # Only `wait` lets the trap run at once.
  "${retire[@]}" "${nodes[@]}" $RETIRE_ARGUMENTS --execute &
  wait $!
fi
approve "$BROKERS after generation $(field 2 generation "$state")"
