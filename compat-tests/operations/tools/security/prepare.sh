#!/bin/bash
# prepare.sh DIR PLAINTEXT_PORT SSL_PORT SASL_PLAINTEXT_PORT SASL_SSL_PORT
# Fills DIR with stores of every kind, a broker.properties with the four listeners, and the clients' properties.
set -eu
mkdir -p "$1"
cd "$1"

new_key=(openssl req -x509 -days 2 -newkey rsa:2048 -nodes)
for name in authority stranger; do
  "${new_key[@]}" -subj "/CN=$name" -keyout $name.key -out $name.pem
done
for name in broker client; do
  "${new_key[@]}" -subj "/CN=$name" -keyout $name.key -out $name.pem -CA authority.pem -CAkey authority.key \
    -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
  openssl pkcs12 -export -name $name -inkey $name.key -in $name.pem -certfile authority.pem -passout pass:store-secret -out $name.p12
done
openssl pkcs12 -export -legacy -inkey client.key -in client.pem -passout pass:store-secret -out legacy.p12
openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in client.key -passout pass:key-secret | cat - client.pem > encrypted.pem
keytool=(keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt)
"${keytool[@]}" -importcert -file authority.pem -keystore trust.jks -storetype JKS -storepass store-secret
"${keytool[@]}" -importcert -file authority.pem -keystore trust.p12 -storetype PKCS12 -storepass store-secret
"${keytool[@]}" -importkeystore -srckeystore client.p12 -srcstorepass store-secret -srcalias client \
  -destkeystore client.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret
head -c 300 trust.jks > cut.jks

plain=org.apache.kafka.common.security.plain.PlainLoginModule
scram=org.apache.kafka.common.security.scram.ScramLoginModule
listeners=SSL://localhost:$3,SASL_PLAINTEXT://localhost:$4,SASL_SSL://localhost:$5
echo "$3 $4 $5" > ports
cat > broker.properties << END
listeners=PLAINTEXT://127.0.0.1:$2,${listeners//localhost/127.0.0.1}
advertised.listeners=PLAINTEXT://127.0.0.1:$2,$listeners
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:ANONYMOUS
delegation.token.secret.key=token-secret
ssl.keystore.location=$PWD/broker.p12
ssl.keystore.password=store-secret
ssl.truststore.location=$PWD/trust.jks
listener.name.ssl.ssl.client.auth=required
listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.sasl_plaintext.plain.sasl.jaas.config=$plain required user_alice='a "b"; c=d';
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=$scram required;
listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=$scram required;
END

# client NAME PROPERTY... : of two properties with the same key the later one holds
client() { printf '%s\n' "${@:2}" > "$1.properties"; }
one_line() { tr '\n' ' ' < "$1"; }
trust=(security.protocol=SSL "ssl.truststore.location=$PWD/trust.p12" ssl.truststore.password=store-secret)
pkcs12=("${trust[@]}" "ssl.keystore.location=$PWD/client.p12" ssl.keystore.password=store-secret)
jks=("${pkcs12[@]}" "ssl.truststore.location=$PWD/trust.jks" "ssl.keystore.location=$PWD/client.jks" ssl.key.password=key-secret)
pem=(security.protocol=SSL ssl.truststore.type=PEM ssl.keystore.type=PEM)
pem_files=("${pem[@]}" "ssl.truststore.location=$PWD/authority.pem" "ssl.keystore.location=$PWD/encrypted.pem" ssl.key.password=key-secret)
bob=(security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-256 "sasl.jaas.config=$scram required username=bob password='bob-secret';")
client pkcs12 "${pkcs12[@]}"
client legacy "${pkcs12[@]}" "ssl.keystore.location=$PWD/legacy.p12"
client jks "${jks[@]}"
client pem-files "${pem_files[@]}"
client pem-inline "${pem[@]}" "ssl.truststore.certificates=$(one_line stranger.pem) $(one_line authority.pem)" \
  "ssl.keystore.key=$(one_line client.key)" "ssl.keystore.certificate.chain=$(one_line client.pem)"
client any-host "${pkcs12[@]}" ssl.endpoint.identification.algorithm=
client tls12 "${pkcs12[@]}" ssl.enabled.protocols=TLSv1.2 ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
client plain security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN "sasl.jaas.config=$plain required \\" '  username="alice" password="a \\"b\\"; c=d";'
client scram-256 "${bob[@]}"
client scram-512 "${trust[@]}" "${bob[@]}" security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512
client stranger "${pem_files[@]}" "ssl.truststore.location=$PWD/stranger.pem"
client system-authorities security.protocol=SSL
client no-certificate "${trust[@]}"
client wrong-password "${bob[@]}" "sasl.jaas.config=$scram required username=bob password=guess;"
client wrong-mechanism "${bob[@]}" sasl.mechanism=SCRAM-SHA-512
client wrong-store-password "${jks[@]}" ssl.keystore.password=guess
client wrong-key-password "${jks[@]}" ssl.key.password=guess
client cut-store security.protocol=SSL "ssl.truststore.location=$PWD/cut.jks"
