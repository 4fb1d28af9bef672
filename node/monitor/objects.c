/* Measures and reads the series of topics, queues and consumer groups; see objects.h. */
#include "node/monitor/objects.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/monitor/consumer_lag.h"
#include "node/monitor/monitor.h"
#include "node/queue/runtime_figures.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "node/service/topic_figures.h"
#include "node/session/authorize.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- keys. A group has a series for each topic, because the rights to the topics can differ. ---- */

enum series_key_kind { KEY_TOPIC = 1, KEY_QUEUE = 2, KEY_GROUP = 3 };
enum { GROUP_NAME_BYTES_MAX = SERIES_KEY_MAX - TOPIC_ID_SIZE - 2 };

static void extend_key(struct series_key *key, const void *bytes, size_t size)
{
    memcpy(key->bytes + key->size, bytes, size);
    key->size += size;
}

static struct series_key topic_key(const struct topic_meta *topic)
{
    struct series_key key = {1, {KEY_TOPIC}};
    extend_key(&key, topic->id, TOPIC_ID_SIZE);
    return key;
}

static struct series_key queue_key(uint64_t id)
{
    struct series_key key = {1, {KEY_QUEUE}};
    for (; id != 0; id >>= 8)
        key.bytes[key.size++] = (unsigned char)id;
    return key;
}

/* Without `topic_id`, returns the prefix of the group's keys. The name must fit. */
static struct series_key group_key(const char *group, const uint8_t *topic_id)
{
    struct series_key key = {1, {KEY_GROUP}};
    extend_key(&key, group, strlen(group) + 1);
    if (topic_id != NULL)
        extend_key(&key, topic_id, TOPIC_ID_SIZE);
    return key;
}

/* ---- this node's contributions ---- */

struct entry {
    Flotilla__Monitor__ObjectContribution message;
    uint64_t values[SERIES_VALUES];
    bool is_unknown;
    struct fair_hold share; /* Of the report. */
    UT_hash_handle hh;
    unsigned char key[];
};

struct tally {
    const struct service *service;
    struct entry *entries; /* Hash table. */
};

static struct entry *entry_of(struct entry **table, const struct series_key *key)
{
    struct entry *e;
    HASH_FIND(hh, *table, key->bytes, key->size, e);
    if (e != NULL)
        return e;
    e = memory_zalloc(sizeof(*e) + key->size);
    memcpy(e->key, key->bytes, key->size);
    flotilla__monitor__object_contribution__init(&e->message);
    e->message.key = (ProtobufCBinaryData){key->size, e->key};
    e->message.values = e->values;
    e->message.n_values = SERIES_VALUES;
    e->message.siblings = 1;
    HASH_ADD_KEYPTR(hh, *table, e->key, key->size, e);
    return e;
}

static uint64_t tag_of(const struct tally *c, const char *owner)
{
    return limit_has_shares(c->service->env) ? user_tag(limit_account_of(c->service->env, owner)) : 0;
}

/* With equal weights, a partition that two nodes report could hide one that no node reports. */
static uint32_t weight_of(uint64_t log_id)
{
    enum { WEIGHTS = 1024 };
    return WEIGHTS + (uint32_t)(log_id % WEIGHTS);
}

static uint32_t weight_of_queue(const struct metadata *m, const struct queue_meta *q)
{
    uint32_t weight = q->inbox != NULL ? weight_of(queue_input_log_id(m, q, 0)) : 0;
    for (uint32_t i = 0, count = queue_partition_count(m, q); i < count; i++)
        weight += weight_of(queue_log_id(m, q, i));
    return weight;
}

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct tally *c = data;
    struct topic_contribution contribution = view_topic_contribution(c->service, topic);
    if (contribution.partitions == 0)
        return;
    const struct series_key key = topic_key(topic);
    struct entry *e = entry_of(&c->entries, &key);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct replica_view replica;
        uint32_t weight = weight_of(topic->partitions[i].raft_group_id);
        e->message.partitions += view_led_replica(c->service, &topic->partitions[i], &replica) ? weight : 0;
        e->message.all_partitions += weight;
    }
    e->message.owner = tag_of(c, topic->owner);
    if (env_sabotaged(c->service->env,
                      SABOTAGE_CONTRIBUTIONS_UNCOUNTED)) /* One contribution then completes the point. */
        e->message.partitions = c->service->config->node_id == 1 ? e->message.all_partitions : 0;
    e->values[TOPIC_SERIES_APPENDED] = (uint64_t)contribution.end_offsets;
    e->values[TOPIC_SERIES_RECORDS] = (uint64_t)contribution.records;
    e->values[TOPIC_SERIES_SIZE_BYTES] = (uint64_t)contribution.size_bytes;
}

static void count_queue(void *data, const struct queue_meta *q, const struct queue_figures *f)
{
    struct tally *c = data;
    if (q->owner.session_id != 0)
        return;
    const struct series_key key = queue_key(q->id);
    struct entry *e = entry_of(&c->entries, &key);
    e->message.partitions += weight_of(f->log_id);
    e->message.owner = tag_of(c, q->user);
    if (e->message.all_partitions == 0)
        e->message.all_partitions = weight_of_queue(view_metadata(c->service), q);
    e->values[QUEUE_SERIES_PUBLISHED] += f->published;
    e->values[QUEUE_SERIES_ACKNOWLEDGED] += f->acknowledged;
    e->values[QUEUE_SERIES_RETRIED] += f->retried;
    e->values[QUEUE_SERIES_READY] += f->ready;
    e->values[QUEUE_SERIES_IN_FLIGHT] += f->in_flight;
    e->values[QUEUE_SERIES_DELAYED] += f->delayed;
}

/* The coordinator covers a group entirely, so its contribution counts as the only partition. */
static void count_group(void *data, const struct partition_lag *p)
{
    struct tally *c = data;
    if (strlen(p->group) > GROUP_NAME_BYTES_MAX)
        return;
    const struct series_key key = group_key(p->group, p->topic_id);
    struct entry *e = entry_of(&c->entries, &key);
    e->message.partitions = e->message.all_partitions = 1;
    e->message.owner = p->owner;
    e->is_unknown |= p->records < 0;
    e->values[GROUP_SERIES_LAG] += (uint64_t)p->records;
    if (p->committed < 0)
        return;
    e->message.basis++; /* A partition's first commit is a position, and no progress. */
    e->values[GROUP_SERIES_COMMITTED] += (uint64_t)p->committed;
}

static int compare_keys(const struct entry *a, const struct entry *b)
{
    int order = memcmp(a->key, b->key, a->hh.keylen < b->hh.keylen ? a->hh.keylen : b->hh.keylen);
    return order != 0 ? order : (int)a->hh.keylen - (int)b->hh.keylen;
}

/* Sorts the entries, which must be those of groups, and sets their numbers of siblings. */
static void count_siblings(struct tally *c)
{
    HASH_SORT(c->entries, compare_keys);
    for (struct entry *first = c->entries, *end; first != NULL; first = end) {
        uint32_t count = 0;
        for (end = first; end != NULL && strcmp((char *)end->key, (char *)first->key) == 0;
             end = end->hh.next)
            count++;
        for (struct entry *e = first; e != end; e = e->hh.next)
            e->message.siblings = count;
    }
}

void *objects_pack_contributions(const struct service *s, const struct consumer_lag *lag, size_t *size)
{
    enum { FIELD_OVERHEAD_BYTES = 3 };
    Flotilla__Monitor__ObjectContributions all = FLOTILLA__MONITOR__OBJECT_CONTRIBUTIONS__INIT;
    struct tally c = {s, NULL};
    struct entry *e, *next;
    consumer_lag_each_partition(lag, count_group, &c);
    count_siblings(&c);
    metadata_each_topic(view_metadata(s), count_topic, &c);
    queue_runtime_each_figures(s->queue_runtime, count_queue, &c);

    all.contributions = memory_alloc((HASH_COUNT(c.entries) + 1) * sizeof(*all.contributions));
    size_t bytes = 0;
    for (e = c.entries; e != NULL; e = e->hh.next) {
        size_t added =
            flotilla__monitor__object_contribution__get_packed_size(&e->message) + FIELD_OVERHEAD_BYTES;
        if (!fair_table_take_by_tag(&e->share, s->env, LIMIT_HISTORY_REPORT_BYTES, e->message.owner, added))
            continue;
        bytes += added;
        if (!e->is_unknown && limit_admits(s->env, LIMIT_HISTORY_REPORT_BYTES, bytes))
            all.contributions[all.n_contributions++] = &e->message;
    }
    limit_report(s->env, LIMIT_HISTORY_REPORT_BYTES, s->env, bytes);
    void *packed = memory_alloc(flotilla__monitor__object_contributions__get_packed_size(&all) + 1);
    *size = flotilla__monitor__object_contributions__pack(&all, packed);
    free(all.contributions);
    HASH_ITER (hh, c.entries, e, next) {
        HASH_DEL(c.entries, e);
        fair_hold_close(&e->share);
        free(e);
    }
    return packed;
}

static bool is_valid_key(ProtobufCBinaryData key)
{
    if (key.len == 0 || key.len > SERIES_KEY_MAX)
        return false;
    const uint8_t *end_of_name = memchr(key.data, '\0', key.len);
    return key.data[0] != KEY_GROUP ||
           (end_of_name != NULL && key.data + key.len - end_of_name == 1 + TOPIC_ID_SIZE);
}

void objects_add_contributions(struct series_table *t, int64_t time_ms, const void *packed, size_t size)
{
    Flotilla__Monitor__ObjectContributions *all =
        flotilla__monitor__object_contributions__unpack(NULL, size, packed);
    for (size_t i = 0; all != NULL && i < all->n_contributions; i++) {
        const Flotilla__Monitor__ObjectContribution *m = all->contributions[i];
        struct series_contribution contribution = {m->partitions, m->all_partitions, m->siblings, m->basis,
                                                   .owner = m->owner};
        struct series_key key = {0};
        if (!is_valid_key(m->key) || m->n_values < SERIES_VALUES)
            continue;
        extend_key(&key, m->key.data, m->key.len);
        memcpy(contribution.values, m->values, sizeof(contribution.values));
        series_table_add(t, time_ms, &key, &contribution);
    }
    flotilla__monitor__object_contributions__free_unpacked(all, NULL);
}

/* ---- queries ---- */

static void read_series(const struct object_reader *r, struct series_key key,
                        bool (*includes)(const void *session, const unsigned char *suffix))
{
    series_table_read(monitor_series(r->monitor),
                      &(struct series_query){key, includes, r->session, r->since_ms, r->each, r->data});
}

void objects_read_topic(const struct object_reader *r, const struct topic_meta *topic)
{
    read_series(r, topic_key(topic), NULL);
}

void objects_read_queue(const struct object_reader *r, uint64_t queue_id)
{
    read_series(r, queue_key(queue_id), NULL);
}

static bool is_visible_topic(const void *session, const unsigned char *id)
{
    return view_visible_topic_by_id(session, id) != NULL;
}

int objects_read_group(const struct object_reader *r, const char *group)
{
    int denial = authorize(r->session, ACL_DESCRIBE, ACL_GROUP, group);
    if (denial == 0 && strlen(group) <= GROUP_NAME_BYTES_MAX)
        read_series(r, group_key(group, NULL), is_visible_topic);
    return denial;
}

void objects_read_group_on_topic(const struct object_reader *r, const char *group,
                                 const struct topic_meta *topic)
{
    if (strlen(group) <= GROUP_NAME_BYTES_MAX &&
        authorize_permits(r->session, ACL_DESCRIBE, ACL_GROUP, group))
        read_series(r, group_key(group, topic->id), NULL);
}
