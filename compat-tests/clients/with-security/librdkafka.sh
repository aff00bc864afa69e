#!/bin/bash
# librdkafka.sh : librdkafka's tests of ACLs, SASL and TLS, each in a process of its own
set -u
here=$(dirname "$(readlink -f "$0")")
gcc -shared -fPIC -o one-broker.so "$SUPPORT/librdkafka/one-broker.c" || exit 2

one() { # one NUMBER[/PART] LABEL HOST:PORT [SETTING]...
  local number=${1%/*} part=${1:5} scratch=$PWD/$1/$2
  mkdir -p "$scratch"
  printf '%s\n' "metadata.broker.list=$3" test.topic.random=true test.timeout.multiplier=2 "${@:4}" > "$scratch/test.conf"
  env ${part:+"SUBTESTS=$part"} WORK="$scratch" RDKAFKA_TEST_CONF="$scratch/test.conf" LD_PRELOAD="$PWD/one-broker.so" \
    "$SUPPORT/librdkafka/run.sh" "$3" "$number" | sed -E "s,^([A-Z]+) ([^ ]+),\1 librdkafka \2${part:+/$part} ($2),"
}

password=("sasl.username=$LOGIN_USER" "sasl.password=$LOGIN_PASSWORD")
certificates=("ssl.ca.location=$KEYS/ca-cert" "ssl.certificate.location=$KEYS/client.crt" "ssl.key.location=$KEYS/client.key"
  "ssl.key.password=$LOGIN_PASSWORD")
plain=("$SASL_PLAINTEXT_LISTENER" security.protocol=sasl_plaintext sasl.mechanism=PLAIN "${password[@]}")
scram=("$SASL_SSL_LISTENER" security.protocol=sasl_ssl sasl.mechanism=SCRAM-SHA-512 "${password[@]}" "${certificates[@]}")
bearer=("$SASL_PLAINTEXT_LISTENER" security.protocol=sasl_plaintext sasl.mechanism=OAUTHBEARER)

acls() {
  for test in 0081/{Create,Describe,Delete}Acls 0109 0119; do one "$test" classic "$AUTHORIZING_BROKER"; done
  for test in 0109 0119; do TEST_CONSUMER_GROUP_PROTOCOL=consumer one "$test" KIP-848 "$AUTHORIZING_BROKER"; done
}

logins() {
  one 0135 PLAIN "${plain[@]}"
  one 0135 SCRAM "${scram[@]}"
  one 0081/DescribeTopics PLAIN "${plain[@]}"
  one 0081/with_authorized_ops PLAIN "${plain[@]}"
  coproc PROVIDER { exec python3 -B "$here/provider.py"; }
  read -r url <&"${PROVIDER[0]}"
  # Keep to this part. Some of the others set the client up for a cloud's metadata service.
  no_proxy=127.0.0.1 VALID_OIDC_URL=$url one 0126/client_credentials OAUTHBEARER "${bearer[@]}" sasl.oauthbearer.method=oidc \
    sasl.oauthbearer.client.id=service sasl.oauthbearer.client.secret=secret "sasl.oauthbearer.token.endpoint.url=$url"
  kill "$PROVIDER_PID"
}

# If the broker answers before the client's first call of OpenSSL has returned, the client reports another error.
handshake() ( # handshake LABEL HOST:PORT SETTING...
  coproc FAR { exec python3 -B "$COMPAT_TESTS/clients/kafka-python/far_bootstrap.py" "$2"; }
  read -r far <&"${FAR[0]}"
  one 0097 "$1" "$far" "${@:3}"
)

handshakes() {
  export SSL_password=$LOGIN_PASSWORD SSL_pkcs=$KEYS/client.p12 SSL_priv_pem=$KEYS/client.key SSL_pub_pem=$KEYS/client.crt
  export SSL_pub_der=$KEYS/client.der SSL_all_cas_pem=$KEYS/ca-cert SSL_ca_der=$KEYS/ca.der
  # The test wants a missing certificate refused within the handshake. In TLS 1.3 a client learns of that only at its first read.
  handshake required-TLSv1.2 "$MUTUAL_1_2_LISTENER" security.protocol=ssl "${certificates[@]}"
  SSL_client_auth=requested handshake requested "$SSL_LISTENER" security.protocol=ssl "${certificates[@]}"
  handshake SCRAM "${scram[@]}"
}

# Mostly they wait.
acls &
logins &
handshakes &
one 0142 PLAIN "${plain[@]}" &
one 0142 SCRAM "${scram[@]}" &
one 0142 OAUTHBEARER "${bearer[@]}" enable.sasl.oauthbearer.unsecure.jwt=true sasl.oauthbearer.config=principal=service &
wait
# This one takes most rights on the cluster from everybody for a while.
one 0081/DescribeCluster PLAIN "${plain[@]}"
