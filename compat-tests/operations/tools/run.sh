#!/bin/bash
# run.sh HOST:PORT[=DATA_DIR] [OPTION]... [CASES]... : compares Ottla's tools with Kafka's; see README.md or --help
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
PYTHONPATH=$SUPPORT/kafka-tools exec python3 -B "$here/compare.py" "$@"
