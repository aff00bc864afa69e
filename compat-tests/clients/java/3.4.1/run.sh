#!/bin/bash
# run.sh HOST:PORT : what Java programs do with client 3.4.1; the checks are in support/java
# Its admin client does not retry CONCURRENT_TRANSACTIONS, so the check does.
export JDK_JAVA_OPTIONS=-Dcompat.retry.fencing=true
exec "$SUPPORT/java/run.sh" "$JAVA_CLIENT_3_4" "$1"
