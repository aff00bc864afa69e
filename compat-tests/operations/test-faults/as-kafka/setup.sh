#!/bin/bash
# setup.sh : the suite's clients, the client jar of each of KAFKA_RELEASES, the broker of KAFKA_OLD, and member.go. Prints their directory.
set -eu
here=$(dirname "$(readlink -f "$0")")
"$here/../setup.sh" > /dev/null
room=$OTTLA_CACHE/as-kafka-$KAFKA_OLD-$(sha256sum <<< "$KAFKA_RELEASES" | head -c 12)
plugin=org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cd "$room"
  mvn -q -B -f "$SUPPORT/kafka.pom.xml" -Dkafka="$KAFKA_OLD" -Dscala="$KAFKA_SCALA" -Dlog4j="$LOG4J" "$plugin:copy-dependencies" \
    -DincludeScope=runtime -DoutputDirectory="$room/libs"
  items=$(printf '<artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>%s</version></artifactItem>' \
    ${KAFKA_RELEASES//,/ })
  cat > pom.xml <<POM
<project><modelVersion>4.0.0</modelVersion><groupId>compat</groupId><artifactId>releases</artifactId><version>1</version>
<build><plugins><plugin><artifactId>maven-dependency-plugin</artifactId><version>$MAVEN_DEPENDENCY_PLUGIN</version>
<configuration><artifactItems>$items</artifactItems></configuration></plugin></plugins></build></project>
POM
  mvn -q -B "$plugin:copy" -DoutputDirectory="$room/clients"
  touch complete
fi >&2
# The last release under sarama's first name. It commits with OffsetCommit 1, whatever the broker offers.
sarama=github.com/Shopify/sarama@v1.38.1
if ! cmp -s "$here/member.go" "$room/sarama/complete"; then
  rm -rf "$room/sarama"; mkdir "$room/sarama"; cd "$room/sarama"
  sed s,/IBM/,/Shopify/, "$here/member.go" > member.go
  go mod init member
  go get "$sarama"
  go build
  cp "$here/member.go" complete
fi >&2
echo "$room"
