#!/bin/bash
# setup.sh : Java client 4.0.2
exec "$SUPPORT/java/setup.sh" "$JAVA_CLIENT_4_0"
