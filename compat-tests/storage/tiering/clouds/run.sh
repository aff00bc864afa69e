#!/bin/bash
# run.sh BINARY [PATTERN|--self-check] : tiered topics on stand-ins for Google Cloud Storage, S3 services and a proxy
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
unset "${!AWS_@}" "${!GOOGLE_@}"
export MODULES=$here/../directory:$SUPPORT/kafka-tools
exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
