#!/bin/bash
# setup-migration.sh : MirrorMaker's jars, in the cache
exec "$COMPAT_TESTS/clients/connect/setup.sh"
