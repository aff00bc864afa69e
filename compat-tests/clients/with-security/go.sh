#!/bin/bash
# go.sh : the tests of confluent-kafka-go, kafka-go and franz-go
set -u
verdicts=$SUPPORT/go/verdicts.sh

go_test() { # go_test CLIENT PROGRAM PATTERN
  timeout 190 "$OTTLA_CACHE/$2" -test.v -test.timeout 180s -test.run "$3" > "$1.log" 2>&1
  "$verdicts" "$1.log" | sed -E "s/^[A-Z]+/& $1/"
}

cat > testconf.json << END
{ "Brokers": "$PLAINTEXT_LISTENER", "BrokersSasl": "$SASL_PLAINTEXT_LISTENER", "TopicName": "compat-go", "GroupID": "compat-go",
  "SaslMechanism": "PLAIN", "SaslUsername": "$LOGIN_USER", "SaslPassword": "$LOGIN_PASSWORD" }
END
go_test confluent-kafka-go "confluent-kafka-go-$CONFLUENT_KAFKA_GO/integration.test" \
  '^TestIntegration$/^TestAdmin(ACLs|Client_Describe(Cluster|Topics|ConsumerGroupsAuthorizedOperations))$'

export COMPAT_BROKER=$AUTHORIZING_BROKER KAFKA_VERSION=$KAFKA
go_test kafka-go "kafka-go-$KAFKA_GO/kafka-go.test" '^Test(Client(Create|Describe|Delete)ACLs|(Alter|Describe)UserScramCredentials)$'

export KGO_SEEDS=$PLAINTEXT_LISTENER KGO_TEST_SCRAM=$LOGIN_USER:$LOGIN_PASSWORD
export KGO_TEST_SCRAM_SEEDS=$SASL_PLAINTEXT_LISTENER KGO_TEST_OAUTH_SEEDS=$SASL_PLAINTEXT_LISTENER
go_test franz-go "franz-go-kgo-$FRANZ_GO/kgo.test" '^Test(SCRAMAuth|SCRAMAuthBadCredentials|OAuthAuth)$'
