#!/bin/bash
# setup.sh : the jars of Flink, those of the short folder
exec "$COMPAT_TESTS/clients/flink/jobs/setup.sh"
