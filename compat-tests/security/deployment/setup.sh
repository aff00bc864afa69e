#!/bin/bash
# setup.sh : what `security` needs, kafka-python (KAFKA_PYTHON), aiokafka (AIOKAFKA), kafkajs (KAFKAJS), and sarama.go built
# with sarama (SARAMA). Prints the directory of that program.
set -eu
here=$(dirname "$(readlink -f "$0")")
"$COMPAT_TESTS/security/setup.sh" > /dev/null
for client in kafka-python aiokafka kafkajs; do "$COMPAT_TESTS/clients/$client/setup.sh" >&2; done
room=$OTTLA_CACHE/security-deployment-$SARAMA-$(sha256sum < "$here/clients/sarama.go" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cp "$here/clients/sarama.go" "$room"; cd "$room"
  go mod init client
  # sarama leaves SCRAM to its users, and its examples take this library.
  go get "github.com/IBM/sarama@$SARAMA" github.com/xdg-go/scram@v1.1.2
  go build -o sarama .
  touch complete
fi >&2
echo "$room"
