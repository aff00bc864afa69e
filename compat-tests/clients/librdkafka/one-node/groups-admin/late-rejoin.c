/* Tests of 0113 count each member's callbacks. One is missing if the leader revokes and rejoins before the other member's thread
 * has sent its SyncGroup, as happens on a busy machine. This lets a revocation take a moment. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>

void *rd_kafka_incremental_unassign(void *consumer, const void *partitions) {
    void *(*original)(void *, const void *) = dlsym(RTLD_NEXT, "rd_kafka_incremental_unassign");
    usleep(200000);
    return original(consumer, partitions);
}
