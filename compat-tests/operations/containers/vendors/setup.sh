#!/bin/bash
# setup.sh : Testcontainers for Node and Rust, and Quarkus, in the cache, each with a program that starts the image;
# a client that logs in; and the starters of `containers`
set -eu
cd "$(dirname "$(readlink -f "$0")")"
containers=$(dirname "$PWD")
. "$containers/install.sh"

build_node() {
  echo '{ "private": true }' > package.json
  npm install --no-audit --no-fund --ignore-scripts --save-exact {@testcontainers/kafka,testcontainers}@"$TESTCONTAINERS_NODE"
}

build_login() {
  python3 -m venv .
  bin/pip -q --disable-pip-version-check install "confluent-kafka==$CONFLUENT_KAFKA"
}

build_rust() {
  cargo init --quiet --vcs none --name starter
  cargo add --quiet "testcontainers-modules@=$TESTCONTAINERS_RUST" --features kafka,blocking
  CARGO_PROFILE_DEV_DEBUG=0 nice cargo build --quiet --target-dir target
  mv target/debug/starter .
  rm -rf target
}

# Quarkus fetches most of itself when a test starts, and beside the engine there is no network. So it runs once here.
build_quarkus() {
  perl -pi -e 's/@(\w+)@/$ENV{$1}/' pom.xml
  install -D -t src/test/java/compat StarterTest.java
  mkdir -p target/classes
  mvn -q -B test -Dquarkus.devservices.enabled=false -Dkafka.bootstrap.servers=localhost:0 -Dinput=/dev/null
}

"$containers/setup.sh"
install_starter login "$CONFLUENT_KAFKA"
install_starter node "$TESTCONTAINERS_NODE"
install_starter quarkus "$QUARKUS $MAVEN_RESOURCES_PLUGIN $MAVEN_COMPILER_PLUGIN $MAVEN_SUREFIRE_PLUGIN"
install_starter rust "$TESTCONTAINERS_RUST"
