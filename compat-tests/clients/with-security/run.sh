#!/bin/bash
# run.sh HOST:PORT [SCRIPT]... : those of five clients' own tests that need an authorizer, SASL or TLS; or those of these scripts.
# The given broker has only an authorizer. A second one gets the listeners below, whose addresses the scripts find in variables.
set -u
here=$(dirname "$(readlink -f "$0")")
export AUTHORIZING_BROKER=$1 KEYS=$WORK/keys KAFKA_PATH=$WORK/kafka LOGIN_USER=alice LOGIN_PASSWORD=alice-secret
shift
cd "$WORK" || exit 2
"$here/keys.sh" >&2 || exit 2

# Some tests run Kafka's tools, out of a directory like an unpacked Kafka.
mkdir -p "$KAFKA_PATH/bin"
for tool in acls:AclCommand topics:TopicCommand; do
  printf '#!/bin/bash\nexec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$KAFKA_LIBS/*" org.apache.kafka.tools.%s "$@"\n' \
    "${tool#*:}" > "$KAFKA_PATH/bin/kafka-${tool%:*}.sh"
done
chmod +x "$KAFKA_PATH"/bin/*

names=(PLAINTEXT SASL_PLAINTEXT SASL_SSL SSL MUTUAL_1_2)
read -r -a ports < <(python3 -c 'import socket, sys
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in sys.argv[1:]]
print(*[socket.getsockname()[1] for socket in sockets])' "${names[@]}")
listeners=
for at in "${!names[@]}"; do
  export "${names[at]}_LISTENER=127.0.0.1:${ports[at]}"
  listeners+=${listeners:+,}${names[at]}://127.0.0.1:${ports[at]}
done
cat > secured.properties << END
listeners=$listeners
advertised.listeners=$listeners
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,MUTUAL_1_2:SSL
# The broker must keep its own rights while a test puts an ACL on the cluster.
super.users=User:ANONYMOUS
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
# With librdkafka's own 10000, its tokens are renewed either just in time or too late.
connections.max.reauth.ms=12000
ssl.keystore.type=PEM
ssl.keystore.location=$KEYS/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location=$KEYS/ca-cert
ssl.client.auth=required
listener.name.ssl.ssl.client.auth=requested
listener.name.mutual_1_2.ssl.enabled.protocols=TLSv1.2
END
package=org.apache.kafka.common.security
for prefix in listener.name.sasl_{plaintext,ssl}; do
  cat << END
$prefix.plain.sasl.jaas.config=$package.plain.PlainLoginModule required user_$LOGIN_USER="$LOGIN_PASSWORD";
$prefix.scram-sha-256.sasl.jaas.config=$package.scram.ScramLoginModule required;
$prefix.scram-sha-512.sasl.jaas.config=$package.scram.ScramLoginModule required;
$prefix.oauthbearer.sasl.jaas.config=$package.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";
END
done >> secured.properties
$BROKER_CTL spawn "$WORK/secured.properties" >&2 || exit 2
"$OTTLA_CACHE/kafka-python-$KAFKA_PYTHON/python/bin/python" -B "$here/scram_user.py" >&2 || exit 2

# confluent-kafka-go comes first, because it expects a broker without any ACL.
[ $# -gt 0 ] || set -- go kafka-python librdkafka
for script in "$@"; do
  mkdir "$script"
  (cd "$script" && "$here/$script.sh") || exit 2
done
