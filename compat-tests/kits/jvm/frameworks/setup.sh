#!/bin/bash
# setup.sh : Gradle, and what the further samples depend on, in the cache
exec python3 -B "$(dirname "$(readlink -f "$0")")/../samples.py" boot2 boot3.2 boot3 boot4 kafka quarkus quarkus3.15 gradle scala scala-kafka3
