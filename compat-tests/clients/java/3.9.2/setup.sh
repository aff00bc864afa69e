#!/bin/bash
# setup.sh : Java client 3.9.2
exec "$SUPPORT/java/setup.sh" "$JAVA_CLIENT_3_9"
