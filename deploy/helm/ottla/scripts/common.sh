# The beginning of node.sh and hook.sh. It derives the settings that differ between nodes, and can write those of the tools.
set -eu -o pipefail
fail() { echo "error: $*" >&2; exit 1; }

kubernetes() { # kubernetes PATH [CURL_OPTION]...
  local account=/var/run/secrets/kubernetes.io/serviceaccount
  curl -sS --max-time 30 --retry 3 --cacert $account/ca.crt --header "Authorization: Bearer $(< $account/token)" \
    "https://kubernetes.default.svc/$1?pretty=true" "${@:2}"
}
# The image has no jq. This prints the first value of a key in Kubernetes' indented JSON. The depth tells a field from a label.
field() { # field DEPTH KEY JSON
  grep -m1 -oP "^(  ){$1}\"\Q$2\E\": \"?\K[^\",]+" <<< "$3"
}

# The hook has no index, and checks the settings of the first node.
id=${POD_INDEX:-0}
host=$FULL_NAME-$id.$FULL_NAME.$NAMESPACE.svc
export KAFKA_NODE_ID=$id KAFKA_PROCESS_ROLES=broker KAFKA_LISTENERS=CLIENT://:9092,BROKER://:9091
export KAFKA_ADVERTISED_LISTENERS=CLIENT://$host:9092,BROKER://$host:9091
if ((id < CONTROLLERS)); then
  KAFKA_PROCESS_ROLES+=,controller KAFKA_LISTENERS+=,CONTROLLER://:9093
fi
if [ -n "$EXTERNAL_TYPE" ]; then
  if [ "$EXTERNAL_TYPE" = NodePort ]; then port=$((FIRST_NODE_PORT + id)); else port=9094; fi
  KAFKA_LISTENERS+=,EXTERNAL://:9094 KAFKA_ADVERTISED_LISTENERS+=,EXTERNAL://${EXTERNAL_HOST//'{id}'/$id}:$port
fi

# A key store is one file, but a Secret has the key and the certificate in two.
write_key_store() {
  awk 1 /etc/ottla/tls/tls.key /etc/ottla/tls/tls.crt > /tmp/next.pem || return
  cmp -s /tmp/next.pem /tmp/node.pem || mv /tmp/next.pem /tmp/node.pem
}
write_client_settings() {
  echo "security.protocol=$PROTOCOL"
  if [[ $PROTOCOL == *SSL ]]; then
    for key in tls.key tls.crt ca.crt; do [ -s /etc/ottla/tls/$key ] || fail "tls.existingSecret has no $key"; done
    write_key_store
    printf '%s\n' ssl.{key,trust}store.type=PEM ssl.keystore.location=/tmp/node.pem ssl.truststore.location=/etc/ottla/tls/ca.crt
  fi
  if [[ $PROTOCOL == SASL* ]]; then
    # This takes the first user, undoes the list's escapes, and adds those of JAAS and of a properties file.
    user=$(sed -E 's/^ *((\\.|[^\\,])*\\?).*/\1/; s/\s+$//; s/\\([\\,])/\1/g; s/[\\"]/\\&/g; s/\\/\\\\/g; q' <<< "$OTTLA_SASL")
    echo "sasl.mechanism=SCRAM-SHA-512"
    echo "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"${user%%:*}\" password=\"${user#*:}\";"
  fi
} > /tmp/client.properties
