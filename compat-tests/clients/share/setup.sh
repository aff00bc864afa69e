#!/bin/bash
# setup.sh : Java client 4.4.0
exec "$SUPPORT/java/setup.sh" "$JAVA_CLIENT_NEW"
