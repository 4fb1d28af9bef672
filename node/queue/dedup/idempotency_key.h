/* What an idempotency key promises, and the numbers by which a log checks that (decision 36). All functions
 * are pure. */
#ifndef QUEUE_DEDUP_IDEMPOTENCY_KEY_H
#define QUEUE_DEDUP_IDEMPOTENCY_KEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct record;

/* The beginning of a key selects its scope. The libraries for workers create the last two. */
enum key_scope {
    KEY_OF_MESSAGE, /* It names one content, so a repetition with another key or value is rejected. */
    KEY_OF_JOB,     /* Each attempt of a job repeats it, possibly with another content. */
    KEY_OF_CALL,    /* It is random, and only the retries of one call repeat it. */
};
#define KEY_PREFIX_OF_JOB  "flotilla-job:"
#define KEY_PREFIX_OF_CALL "f107111a-"
enum key_scope key_scope_of(const char *key);

/* The times for which a queue's own log and a topic remember a key, and for which both remember that of a
 * job. The last one outlasts a queue's default attempts, even if each runs into a worker's time limit. */
enum {
    QUEUE_KEY_WINDOW_MS = 5 * 60 * 1000,
    TOPIC_KEY_WINDOW_MS = 10 * 60 * 1000,
    JOB_KEY_WINDOW_MS = 2 * 60 * 60 * 1000,
};

/* Equal digests count as equal ids. Among 2^30 ids, a new one is mistaken with a probability of 2^-66. */
enum { ID_DIGEST_SIZE = 12 };
void id_digest(const void *id, size_t size, unsigned char digest[ID_DIGEST_SIZE]);
/* A topic knows a key only as the producer id of its batch. */
void id_digest_of_producer(int64_t producer_id, unsigned char digest[ID_DIGEST_SIZE]);

/* A *fingerprint* is a hash of a record's key and value. Its highest bit is set. Without that bit, as below
 * FEATURE_LEVEL_1_1, a number stands for an unknown content. */
uint64_t fingerprint_of(const struct record *record);

static inline bool fingerprints_differ(uint64_t a, uint64_t b)
{
    return (a & b) >> 63 != 0 && a != b;
}

/* A *location* says to which partition a key was sent, and with which content. It is a fingerprint whose
 * lowest bits are replaced by the partition, and thus never 0. */
enum { LOCATION_PARTITION_MASK = (1 << 24) - 1 };

static inline uint64_t location_of(uint64_t fingerprint, uint32_t partition)
{
    return (fingerprint & ~(uint64_t)LOCATION_PARTITION_MASK) | partition;
}

static inline uint32_t location_partition(uint64_t location)
{
    return location & LOCATION_PARTITION_MASK;
}

/* `other` is a fingerprint or a location. */
static inline bool location_has_content(uint64_t location, uint64_t other)
{
    return location_of(location, 0) == location_of(other, 0);
}

#endif
