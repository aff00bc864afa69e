#!/bin/bash
# keys.sh : makes an authority and the keys of the broker and a client in $KEYS, in the forms that the tests read
set -eu
mkdir "$KEYS"; cd "$KEYS"
new_key=(openssl req -x509 -days 2 -newkey rsa:2048 -nodes)
"${new_key[@]}" -subj /CN=authority -keyout ca.key -out ca-cert
for name in broker client; do
  "${new_key[@]}" -subj "/CN=$name" -keyout $name.key -out $name.crt -CA ca-cert -CAkey ca.key \
    -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=CA:FALSE
done
cat broker.key broker.crt > broker.pem
openssl x509 -in ca-cert -outform DER -out ca.der
openssl x509 -in client.crt -outform DER -out client.der
openssl pkcs12 -export -inkey client.key -in client.crt -certfile ca-cert -passout "pass:$LOGIN_PASSWORD" -out client.p12
