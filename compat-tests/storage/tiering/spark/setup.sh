#!/bin/bash
# setup.sh : SeaweedFS and Spark
"$COMPAT_TESTS/storage/tiering/s3/setup.sh" && "$COMPAT_TESTS/clients/spark/setup.sh"
