#!/bin/bash
# run.sh HOST:PORT[=DATA_DIR] [OPTION]... [CASES]... : compares Ottla's tools with Kafka's; see README.md or --help
exec python3 -B "$(dirname "$(readlink -f "$0")")/compare.py" "$@"
