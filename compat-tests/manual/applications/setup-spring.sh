#!/bin/bash
# setup-spring.sh : what Maven downloads for guides/spring.md. The example's dependencies are among those of the sample boot4.
set -eu
python3 -B "$COMPAT_TESTS/kits/jvm/samples.py" boot4
mvn -q -B -f "$REPOSITORY/kits/jvm" -Dmaven.repo.local="$OTTLA_CACHE/jvm-maven" -Dexec.skip install
