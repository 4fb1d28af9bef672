/* Decides whether a static member that restarts can take over its assignment without a rebalance (KIP-345).
 */
#include "node/base/memory.h"
#include "node/cluster/metadata.h"
#include "node/group/classic_internal.h"
#include "node/group/subscriptions.h"
#include "proto/kafka/consumer_protocol.h"
#include <stdlib.h>
#include <string.h>

/* ---- the subscription ---- */

static bool same_bytes(struct classic_bytes a, struct classic_bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* A restarted consumer sends other bytes for the same topics: it owns no partitions, and has neither a
 * generation nor its assignor's user data. */
static bool same_topics(struct classic_bytes a, struct classic_bytes b)
{
    struct subscriptions before = {0}, after = {0};
    subscriptions_add_classic(&before, a.data, a.size);
    subscriptions_add_classic(&after, b.data, b.size);
    bool same = subscriptions_name_same_topics(&before, &after);
    subscriptions_close(&before);
    subscriptions_close(&after);
    return same;
}

/* ---- a cooperative rebalance that is half done ---- */

/* Limits the time of one comparison. Partitions beyond it count as not assigned. */
enum { ASSIGNED_MAX = 100000 };

struct assigned {
    struct named_partition {
        struct kafka_string topic;
        uint32_t partition;
    } * items; /* room for all that the assignment can hold, up to ASSIGNED_MAX */
    size_t count;
    bool lacks_owned;
};

static int compare_partitions(const void *left, const void *right)
{
    const struct named_partition *a = left, *b = right;
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    if (a->topic.size != b->topic.size)
        return a->topic.size < b->topic.size ? -1 : 1;
    return memcmp(a->topic.data, b->topic.data, (size_t)a->topic.size);
}

static bool add_assigned(void *data, const struct consumer_topic *topic)
{
    struct assigned *a = data;
    if (topic->name.size > TOPIC_NAME_MAX)
        return false;
    for (uint32_t i = 0; i < topic->partition_count && a->count < ASSIGNED_MAX; i++)
        a->items[a->count++] = (struct named_partition){topic->name, consumer_topic_partition(topic, i)};
    return true;
}

static bool find_owned(void *data, const struct consumer_topic *topic)
{
    struct assigned *a = data;
    for (uint32_t i = 0; i < topic->partition_count && !a->lacks_owned; i++) {
        const struct named_partition key = {topic->name, consumer_topic_partition(topic, i)};
        a->lacks_owned = bsearch(&key, a->items, a->count, sizeof(key), compare_partitions) == NULL;
    }
    return !a->lacks_owned;
}

/* Returns true if the assignment takes away a partition that the member owned. That partition has no owner
 * until the member joins again (KIP-429), which its successor would never do. */
static bool revokes_partitions(struct classic_bytes subscription, struct classic_bytes assignment)
{
    size_t capacity = assignment.size / sizeof(uint32_t) + 1;
    struct assigned a = {0};
    a.items = memory_alloc((capacity < ASSIGNED_MAX ? capacity : ASSIGNED_MAX) * sizeof(a.items[0]));
    (void)consumer_assignment_read(assignment.data, assignment.size, add_assigned, &a);
    qsort(a.items, a.count, sizeof(a.items[0]), compare_partitions);
    (void)consumer_subscription_read_owned(subscription.data, subscription.size, find_owned, &a);
    free(a.items);
    return a.lacks_owned;
}

/* ---- the decision ---- */

static const struct classic_bytes *find_metadata(const struct classic_join *join, const char *protocol)
{
    for (size_t i = 0; i < join->protocol_count; i++)
        if (strcmp(join->protocols[i].name, protocol) == 0)
            return &join->protocols[i].metadata;
    return NULL;
}

bool classic_restart_keeps_assignment(const struct classic_group *g, const struct classic_member *m,
                                      const struct classic_join *join)
{
    const struct owned_bytes *stored = classic_member_metadata(m, g->protocol);
    const struct classic_bytes *after = find_metadata(join, g->protocol);
    if (g->state != CLASSIC_STABLE || stored == NULL || after == NULL)
        return false;
    struct classic_bytes before = owned_bytes_view(stored);
    if (strcmp(g->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0)
        return same_bytes(before, *after);
    return (same_bytes(before, *after) || same_topics(before, *after)) &&
           !revokes_partitions(before, owned_bytes_view(&m->assignment));
}
