/* Implements state_memory.h. */
#include "node/cluster/metadata/queues/state_memory.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include <string.h>

struct partition_sum {
    const struct metadata *metadata;
    const char *account;
    uint32_t added;
    uint64_t count;
};

static bool is_owned(const struct partition_sum *s, const struct queue_meta *q)
{
    return q->user != NULL && strcmp(metadata_account(s->metadata, q->user), s->account) == 0;
}

static void add_owned(void *data, const struct queue_meta *q)
{
    struct partition_sum *s = data;
    if ((q->storage == QUEUE_ATTACHED || q->storage == QUEUE_TRANSIENT) && is_owned(s, q))
        s->count +=
            q->storage == QUEUE_TRANSIENT ? TRANSIENT_QUEUE_WEIGHT : queue_partition_count(s->metadata, q);
}

uint64_t queue_partitions_of_account(const struct metadata *m, const char *account)
{
    struct partition_sum s = {.metadata = m, .account = account};
    metadata_each_queue(m, add_owned, &s);
    return s.count;
}

static void add_growth(void *data, const struct queue_meta *q)
{
    struct partition_sum *s = data;
    if (q->storage == QUEUE_ATTACHED)
        s->count += s->added + (is_owned(s, q) ? 0 : queue_partition_count(s->metadata, q));
}

uint64_t queue_partitions_after_growth(const struct metadata *m, const char *account,
                                       const struct topic_meta *topic, uint32_t added)
{
    struct partition_sum s = {.metadata = m, .account = account, .added = added};
    metadata_each_queue_of_topic(m, topic->id, add_growth, &s);
    return s.count > 0 ? s.count + queue_partitions_of_account(m, account) : 0;
}
