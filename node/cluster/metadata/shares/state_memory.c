/* Implements state_memory.h. */
#include "node/cluster/metadata/shares/state_memory.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include <string.h>

struct memory_sum {
    const struct metadata *metadata;
    const char *account;
    uint32_t added;
    uint64_t bytes;
};

static bool is_owned(const struct memory_sum *s, const struct queue_meta *q)
{
    return q->user != NULL && strcmp(metadata_account(s->metadata, q->user), s->account) == 0;
}

static uint64_t attached_bytes(const struct memory_sum *s, const struct queue_meta *q)
{
    return (uint64_t)queue_partition_count(s->metadata, q) * ATTACHED_PARTITION_BYTES;
}

static void add_owned(void *data, const struct queue_meta *q)
{
    struct memory_sum *s = data;
    if ((q->storage == QUEUE_ATTACHED || q->storage == QUEUE_TRANSIENT) && is_owned(s, q))
        s->bytes += q->storage == QUEUE_TRANSIENT ? TRANSIENT_QUEUE_BYTES : attached_bytes(s, q);
}

uint64_t queue_memory_of_account(const struct metadata *m, const char *account)
{
    struct memory_sum s = {.metadata = m, .account = account};
    metadata_each_queue(m, add_owned, &s);
    return s.bytes;
}

static void add_growth(void *data, const struct queue_meta *q)
{
    struct memory_sum *s = data;
    if (q->storage == QUEUE_ATTACHED)
        s->bytes +=
            (uint64_t)s->added * ATTACHED_PARTITION_BYTES + (is_owned(s, q) ? 0 : attached_bytes(s, q));
}

uint64_t queue_memory_after_growth(const struct metadata *m, const char *account,
                                   const struct topic_meta *topic, uint32_t added)
{
    struct memory_sum s = {.metadata = m, .account = account, .added = added};
    metadata_each_queue_of_topic(m, topic->id, add_growth, &s);
    return s.bytes > 0 ? s.bytes + queue_memory_of_account(m, account) : 0;
}
