# The reader has finished start/first-test.md.
. "$COMPAT_TESTS/manual/pages/start-first-test.sh"
python3 -m venv --without-pip .venv
OTTLA_BIN=$OTTLA_BINARY pip --python .venv/bin/python install --no-compile . pytest confluent-kafka
. .venv/bin/activate
