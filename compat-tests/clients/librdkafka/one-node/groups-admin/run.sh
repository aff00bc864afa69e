#!/bin/bash
# run.sh HOST:PORT [TEST]... : those of librdkafka's own broker tests that are not in the lists of the other two folders and that
# one broker can serve, or these; each in a process of its own, so that the tests that swap and close sockets disturb no
# neighbour. Of 0081 and 0137 some parts are run, NUMBER/PART.
source=$OTTLA_CACHE/librdkafka-$RDKAFKA_SYS/source
room=$WORK
bootstrap=$1; shift
some=$#
admin=(unclean_destroy CreateTopics DeleteTopics CreatePartitions AlterConfigs DescribeConfigs DeleteRecords ConsumerGroup
  DeleteGroups DescribeTopics DescribeCluster ListOffsets UserScramCredentials)
batch=(pause_and_resume store_offset control_msgs)
# the long ones first
[ "$some" -gt 0 ] || set -- 0113 0098 0103 0052 0129 0061 "${batch[@]/#/0137/}" 0102 0015 0017 0018 0026 0030 0033 0038 0045 \
  0050 0051 0053 0059 0069 "${admin[@]/#/0081/}" 0049 0068 0075 0076 0085 0088 0089 0091 0093 0094 0114 0118 0122 0123 0125 0127

# Two tests run Java clients, one makes topics with Kafka's tool, all out of a folder like an unpacked Kafka
export KAFKA_PATH=$room/kafka
mkdir -p "$KAFKA_PATH/bin"; ln -s "$KAFKA_LIBS" "$KAFKA_PATH/libs"
cat > "$KAFKA_PATH/bin/kafka-run-class.sh" << 'END'
#!/bin/bash
exec java -Xshare:auto -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$CLASSPATH:$KAFKA_PATH/libs/*" "$@"
END
cat > "$KAFKA_PATH/bin/kafka-topics.sh" << 'END'
#!/bin/bash
exec "$KAFKA_PATH/bin/kafka-run-class.sh" org.apache.kafka.tools.TopicCommand "$@"
END
chmod +x "$KAFKA_PATH"/bin/*
cp -r "$source/tests/java" "$room/java"
javac -nowarn -d "$room/java" -cp "$KAFKA_LIBS/*" "$room"/java/*.java >&2 || exit 2
gcc -shared -fPIC -o "$room/one-broker.so" "$SUPPORT/librdkafka/one-broker.c" "$(dirname "$0")"/late-*.c || exit 2

one() { # one HOST:PORT NUMBER[/PART]
  local number=${2%/*} part=${2#*/} scratch=$room/${TEST_SCENARIO:-default}/$2
  [ "$part" = "$number" ] && part= || export SUBTESTS=$part
  mkdir -p "$scratch/tests"
  ln -s "$source"/{src,mklove,Makefile.config} "$scratch/"; ln -s "$room/java" "$scratch/tests/java"
  WORK=$scratch LD_PRELOAD=$room/one-broker.so "$SUPPORT/librdkafka/run.sh" "$1" "$number" |
    sed -E "s,^([A-Z]+ [^ ]+),\1${part:+/$part},"
}
export -f one; export source room

# mostly they wait
printf "$bootstrap %s\n" "$@" | xargs -P 6 -L 1 bash -c 'one "$@"' one

[ "$some" -gt 0 ] && exit
# What is about topics that are made late, deleted or made again wants a broker that makes none by itself
echo auto.create.topics.enable=false > "$room/noautocreate.properties"
other=$($BROKER_CTL spawn "$room/noautocreate.properties") || exit 2
export TEST_SCENARIO=noautocreate
printf "$other %s\n" 0045 0107 0111 | xargs -P 6 -L 1 bash -c 'one "$@"' one
