/* A set of topic partitions, stored as an array that is sorted by topic id and partition number and has no
 * duplicates. The module performs no I/O. */
#ifndef COORDINATOR_GROUP_PARTITION_SET_H
#define COORDINATOR_GROUP_PARTITION_SET_H

#include "node/cluster/metadata/metadata.h"
#include "proto/schema/client.pb-c.h"

struct topic_partition {
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partition;
};

/* A zeroed struct is an empty set. */
struct partition_set {
    struct topic_partition *items;
    size_t count;
    size_t capacity;
};

enum { PARTITION_SET_MAX = 200000 };

void partition_set_close(struct partition_set *s); /* The set remains usable and is empty. */
void partition_set_copy(struct partition_set *to, const struct partition_set *from);
/* Frees the contents of `to` and moves those of `from` into it, leaving `from` empty. */
void partition_set_move(struct partition_set *to, struct partition_set *from);
/* Appends a partition without keeping the order. Call partition_set_sort after the last append. */
void partition_set_append(struct partition_set *s, const uint8_t topic_id[TOPIC_ID_SIZE], uint32_t partition);
void partition_set_sort(struct partition_set *s); /* Also removes duplicates. */
/* Returns the set's item that equals `p`, or NULL. */
const struct topic_partition *partition_set_find(const struct partition_set *s,
                                                 const struct topic_partition *p);
bool partition_set_has(const struct partition_set *s, const struct topic_partition *p);
bool partition_set_equal(const struct partition_set *a, const struct partition_set *b);
/* These two functions store the difference and the intersection in `out`, which must be empty. */
void partition_set_minus(const struct partition_set *a, const struct partition_set *b,
                         struct partition_set *out);
void partition_set_common(const struct partition_set *a, const struct partition_set *b,
                          struct partition_set *out);
/* Adds all partitions of `b` to `a`. */
void partition_set_add(struct partition_set *a, const struct partition_set *b);

/* Decodes a protobuf list into `out`, which must be empty. Returns 0, ERR_INVALID_ARGUMENT for a malformed
 * topic id, or ERR_TOO_LARGE. */
int partition_set_unpack(Flotilla__GroupPartitions *const *from, size_t count, struct partition_set *out);

/* A set as a list of protobuf messages. The messages point into the set. */
struct packed_partitions {
    Flotilla__GroupPartitions *messages;
    Flotilla__GroupPartitions **pointers;
    uint32_t *numbers;
    size_t count;
};
void partition_set_pack(const struct partition_set *s, struct packed_partitions *out);
void packed_partitions_close(struct packed_partitions *p);
/* Returns the maximum encoded size of the set as a protobuf field. */
size_t partition_set_bytes(const struct partition_set *s);

#endif
