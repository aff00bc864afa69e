#!/bin/bash
# run.sh HOST:PORT : what Java programs do with client 3.4.1; the checks are in support/java
exec "$SUPPORT/java/run.sh" "$JAVA_CLIENT_3_4" "$1"
