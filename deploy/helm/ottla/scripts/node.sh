write_client_settings
if [ -n "$RACK_LABEL" ]; then
  # The file outlives the container, which can then restart while Kubernetes' API is down.
  [ -s /tmp/rack ] || field 3 "$RACK_LABEL" "$(kubernetes "api/v1/nodes/$MACHINE" --fail)" > /tmp/rack ||
    fail "cannot read the label $RACK_LABEL of $MACHINE"
  export KAFKA_BROKER_RACK=$(< /tmp/rack)
fi
if [[ $PROTOCOL == *SSL ]]; then
  while sleep 10; do write_key_store || true; done &
fi
exec ottla "$@"
