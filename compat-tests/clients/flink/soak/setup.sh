#!/bin/bash
# setup.sh : the jars of Flink, those of the short folder
exec "$(dirname "$(readlink -f "$0")")/../flink/setup.sh"
