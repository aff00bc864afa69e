# shellcheck shell=bash
# A broker with the feature levels of an older release.
printf '%s\n' node.id=1 log.dirs=data > server.properties
ottla tools storage format --config server.properties --cluster-id "$(ottla tools storage random-uuid)" --standalone \
  --feature group.version=0 --feature transaction.version=0
ottla --config server.properties &
