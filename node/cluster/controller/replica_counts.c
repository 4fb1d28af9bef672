/* Remembers what each partition has added to the counts, in order to subtract that when it changes. */
#include "node/cluster/controller/replica_counts.h"
#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/record.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { ALL_OWNERS = 2, INTERNAL_OWNER = 4 }; /* A user_tag is odd or 0. */

struct tally {
    uint64_t key[2]; /* The owner and the node. */
    struct replica_count count;
    UT_hash_handle hh;
};

struct counted_partition {
    uint64_t owner;
    size_t bytes;
    struct node_set target;
};

struct replica_counts {
    const struct metadata *metadata;
    uint64_t version, change_cursor, accounts_digest;
    struct id_map partitions; /* By Raft group id. */
    struct tally *tallies;
};

static uint64_t tag_of(const struct replica_counts *c, const char *owner)
{
    return owner != NULL ? user_tag(metadata_account(c->metadata, owner)) : 0;
}

static struct tally *find(const struct replica_counts *c, uint64_t owner, uint32_t node_id)
{
    const uint64_t key[2] = {owner, node_id};
    struct tally *t;
    HASH_FIND(hh, c->tallies, key, sizeof key, t);
    return t;
}

static void add(struct replica_counts *c, uint64_t owner, uint32_t node_id, int sign, struct replica_count n)
{
    struct tally *t = find(c, owner, node_id);
    if (t == NULL) {
        t = memory_alloc(sizeof *t);
        *t = (struct tally){.key = {owner, node_id}};
        HASH_ADD(hh, c->tallies, key, sizeof t->key, t);
    }
    t->count.replicas += (size_t)sign * n.replicas;
    t->count.leaders += (size_t)sign * n.leaders;
    t->count.partitions += (size_t)sign * n.partitions;
    t->count.bytes += (size_t)sign * n.bytes;
    if (t->count.replicas + t->count.partitions == 0) {
        HASH_DEL(c->tallies, t);
        free(t);
    }
}

static void add_partition(struct replica_counts *c, const struct counted_partition *p, int sign)
{
    add(c, p->owner, 0, sign, (struct replica_count){.partitions = 1, .bytes = p->bytes});
    for (unsigned i = 0; i < p->target.count; i++) {
        const struct replica_count one = {.replicas = 1, .leaders = i == 0};
        add(c, p->owner, p->target.ids[i], sign, one);
        add(c, ALL_OWNERS, p->target.ids[i], sign, one);
    }
}

static void remove_partition(void *data, uint64_t raft_group_id)
{
    struct replica_counts *c = data;
    struct counted_partition *p = id_map_find(&c->partitions, raft_group_id);
    if (p == NULL)
        return;
    add_partition(c, p, -1);
    id_map_remove(&c->partitions, raft_group_id);
    free(p);
}

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct replica_counts *c = data;
    uint64_t owner = topic->internal ? INTERNAL_OWNER : tag_of(c, metadata_topic_owner(c->metadata, topic));
    size_t bytes = PLACED_RECORD_BYTES + strlen(topic->name) + management_bytes(&topic->management);
    bytes += topic->subjects_author != NULL ? definition_size(&topic->subjects_author->base) : 0;
    bytes += topic->republish_author != NULL ? definition_size(&topic->republish_author->base) : 0;
    for (size_t i = 0; i < topic->settings.count; i++)
        bytes += strlen(topic->settings.names[i]) + strlen(topic->settings.values[i]);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *meta = &topic->partitions[i];
        const struct counted_partition p = {owner, PLACED_RECORD_BYTES + (i == 0 ? bytes : 0),
                                            partition_target(meta)};
        add_partition(c, &p, 1);
        remove_partition(c, meta->raft_group_id);
        id_map_add(&c->partitions, meta->raft_group_id, memory_dup(&p, sizeof p));
    }
}

/* A private topic has the owner of its queue. */
static void count_queue(void *data, uint64_t queue_id)
{
    struct replica_counts *c = data;
    const struct queue_meta *q = metadata_queue_by_id(c->metadata, queue_id);
    if (q != NULL && q->storage == QUEUE_OWN_TOPIC)
        count_topic(c, metadata_topic_by_id(c->metadata, q->topic_id));
    else if (q != NULL && q->inbox != NULL)
        count_topic(c, q->inbox);
}

static void clear(struct replica_counts *c)
{
    struct counted_partition *p;
    for (size_t at = 0; (p = id_map_next(&c->partitions, &at)) != NULL; free(p))
        add_partition(c, p, -1);
    id_map_close(&c->partitions);
    c->version = 0;
}

void replica_counts_update(struct replica_counts *c, const struct metadata *m)
{
    c->metadata = m;
    if (!metadata_read_changes(m, &c->change_cursor, (struct change_visitor){count_queue, remove_partition},
                               c) ||
        c->accounts_digest != metadata_accounts_digest(m))
        clear(c);
    c->accounts_digest = metadata_accounts_digest(m);
    metadata_each_changed_topic(m, c->version, count_topic, c);
    c->version = metadata_version(m);
}

static struct replica_count count_of(const struct tally *t)
{
    return t != NULL ? t->count : (struct replica_count){0};
}

struct replica_count replica_counts_of_node(const struct replica_counts *c, uint32_t node_id)
{
    return count_of(find(c, ALL_OWNERS, node_id));
}

struct replica_count replica_counts_of_owner(const struct replica_counts *c, const char *owner,
                                             uint32_t node_id)
{
    return count_of(find(c, tag_of(c, owner), node_id));
}

struct replica_counts *replica_counts_create(void)
{
    return memory_zalloc(sizeof(struct replica_counts));
}

void replica_counts_destroy(struct replica_counts *c)
{
    clear(c);
    free(c);
}
