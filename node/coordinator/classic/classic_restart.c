/* Decides whether a static member that restarts can take over its assignment without a rebalance (KIP-345).
 */
#include "node/cluster/metadata/metadata.h"
#include "node/coordinator/classic/classic_internal.h"
#include "node/coordinator/group/subscriptions.h"
#include "node/coordinator/group/topics.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- the subscription ---- */

static bool same_bytes(struct classic_bytes a, struct classic_bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* Compares the topic names of two subscriptions. The raw bytes differ after a restart, because the consumer
 * has no owned partitions, generation or assignor user data. */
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

/* ---- partitions without an owner ---- */

/* Limits the duration of one comparison. Partitions beyond the limit count as unassigned. */
enum { ASSIGNED_MAX = 100000 };

struct assigned {
    struct named_partition {
        struct kafka_string topic;
        uint32_t partition;
    } * items; /* Large enough for all assigned partitions, up to ASSIGNED_MAX. */
    size_t count;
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

/* Collects the partitions of all members, sorted. The caller frees `items`. */
static struct assigned collect_assigned(const struct classic_group *g)
{
    size_t capacity = classic_group_size(g) / sizeof(uint32_t) + 1;
    struct assigned a = {0};
    a.items = memory_alloc((capacity < ASSIGNED_MAX ? capacity : ASSIGNED_MAX) * sizeof(a.items[0]));
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        (void)consumer_assignment_read(m->assignment.data, m->assignment.size, add_assigned, &a);
    }
    qsort(a.items, a.count, sizeof(a.items[0]), compare_partitions);
    return a;
}

static bool covers_topic(const struct assigned *a, const struct engine_topic *topic)
{
    struct named_partition key = {kafka_string_of(topic->name), 0};
    for (; key.partition < topic->partition_count; key.partition++)
        if (bsearch(&key, a->items, a->count, sizeof(key), compare_partitions) == NULL)
            return false;
    return true;
}

/* Returns true if a partition of a subscribed topic may have no owner. That happens if it was created after
 * the last rebalance, or revoked in the first round of a cooperative rebalance (KIP-429). The member's old
 * process would have requested a rebalance, but the restarted one cannot detect the change.
 *
 * An assignor that omits partitions on purpose causes one rebalance per restart. It cannot cause a loop,
 * because only the first join of a process is checked. */
static bool has_unassigned_partitions(const struct classic_group *g)
{
    const struct engine_topics *topics = g->classic->effects->topics(g->classic->data);
    if (topics == NULL)
        return true;
    struct subscriptions subscribed = {0};
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        const struct owned_bytes *metadata = classic_member_metadata(m, g->protocol);
        if (metadata != NULL)
            subscriptions_add_classic(&subscribed, metadata->data, metadata->size);
    }
    struct assigned a = collect_assigned(g);
    bool found = false;
    for (size_t i = 0; i < topics->count && !subscribed.unknown && !found; i++)
        found =
            subscriptions_include(&subscribed, topics->items[i].name) && !covers_topic(&a, &topics->items[i]);
    free(a.items);
    subscriptions_close(&subscribed);
    return found;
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
    return (same_bytes(before, *after) || same_topics(before, *after)) && !has_unassigned_partitions(g);
}
