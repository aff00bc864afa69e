#!/bin/bash
# setup.sh : the clients
exec "$COMPAT_TESTS/storage/tiering/directory/setup.sh"
