. "$COMPAT_TESTS/manual/pages/start-first-test.sh"
PIP_FIND_LINKS+=" $("$COMPAT_TESTS/manual/applications/setup-pyspark.sh")"
# Spark finds the connector in Maven's local repository, and its copies stay in this folder.
export PYSPARK_SUBMIT_ARGS="--conf spark.jars.ivy=$PWD/.ivy pyspark-shell"
