/* Two limits of the tests' cluster, told to librdkafka's own tests where they make a topic: one broker holds one replica of it,
 * not three, and Kafka 4 refuses segments under 1 MiB. Loaded before librdkafka, which does the rest. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

void *rd_kafka_NewTopic_new(const char *topic, int partitions, int replicas, char *error, size_t error_size) {
    void *(*original)(const char *, int, int, char *, size_t) = dlsym(RTLD_NEXT, "rd_kafka_NewTopic_new");
    return original(topic, partitions, replicas > 1 ? 1 : replicas, error, error_size);
}

int rd_kafka_NewTopic_set_config(void *topic, const char *name, const char *value) {
    int (*original)(void *, const char *, const char *) = dlsym(RTLD_NEXT, "rd_kafka_NewTopic_set_config");
    int too_small = strcmp(name, "segment.bytes") == 0 && atoi(value) < 1048576;
    return original(topic, name, too_small ? "1048576" : value);
}
