#!/bin/bash
# setup.sh : Testcontainers for Java, Go and Python in the cache, each with a program that starts the image through it
set -eu
cd "$(dirname "$(readlink -f "$0")")"
. ./install.sh

build_java() {
  mvn -q -B -Dtestcontainers="$TESTCONTAINERS_JAVA" -Dslf4j="$SLF4J" \
    "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy-dependencies" \
    -DincludeScope=runtime -DoutputDirectory=libs
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -cp 'libs/*' Starter.java
}

build_go() {
  go mod init starter
  go get github.com/testcontainers/testcontainers-go/modules/{kafka,redpanda}@"$TESTCONTAINERS_GO"
  go build -mod=mod -gcflags='github.com/...=-N -l -dwarf=false' -ldflags=-s -o starter .
}

build_python() {
  python3 -m venv .
  # The module imports `packaging` without depending on it; its users have that through pytest.
  bin/pip -q --disable-pip-version-check install "testcontainers==$TESTCONTAINERS_PYTHON" "pytest==$PYTEST"
}

install_starter java "$TESTCONTAINERS_JAVA $SLF4J"
install_starter go "$TESTCONTAINERS_GO"
install_starter python "$TESTCONTAINERS_PYTHON $PYTEST"
