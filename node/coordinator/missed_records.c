/* Replicates the counts of missed records; see missed_records.h. */
#include "node/coordinator/missed_records.h"
#include "node/coordinator/coordinator_internal.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>

/* A count is derived from the stored one, so only one of a position may be in flight. */
struct missed_write {
    struct outbox_req req;
    struct group_state *state; /* NULL after missed_records_detach. */
    int64_t increase;
    UT_hash_handle hh;
    size_t key_size;
    struct missed_key {
        struct topic_partition position;
        char group[OFFSETS_GROUP_MAX + 1];
    } key;
};

/* Returns the size of the key. */
static size_t set_key(struct missed_key *key, const char *group, const uint8_t *topic_id, uint32_t partition)
{
    memcpy(key->position.topic_id, topic_id, TOPIC_ID_SIZE);
    key->position.partition = partition;
    return sizeof(key->position) + (size_t)(stpcpy(key->group, group) - key->group);
}

bool missed_records_find(struct partition *replica, const char *group, const uint8_t *topic_id,
                         uint32_t partition, struct missed_state *found)
{
    const struct group_state *state = partition_state(replica);
    struct offsets_entry entry;
    if (!offsets_table_find(state->offsets, group, topic_id, partition, &entry))
        return false;
    *found = (struct missed_state){.count = entry.missed};
    if (entry.trail != NULL)
        found->trail = *entry.trail;
    else
        commit_trail_add(&found->trail, entry.offset, 0);
    if (state->missed_writes == NULL)
        return true;

    struct missed_key key;
    struct missed_write *write;
    const size_t size = set_key(&key, group, topic_id, partition);
    HASH_FIND(hh, state->missed_writes, &key, size, write);
    found->is_changing = write != NULL;
    return true;
}

static void report(const struct missed_write *w)
{
    const struct groups *g = w->state->service;
    const char *topic = g->options.topic_name(g->options.data, w->key.position.topic_id);
    char name[GROUP_NAME_MAX * 4 + 3];
    LOG(g->options.logger, LOG_WARN, "a consumer group has missed deleted records",
        "consumer_group=%s partition=%s/%" PRIu32 " records=%" PRId64,
        logger_quote(name, sizeof(name), w->key.group), topic != NULL ? topic : "", w->key.position.partition,
        w->increase);
    if (g->missed != NULL)
        g->missed(g->missed_data, w->key.group, w->increase);
}

static void on_written(struct outbox_req *req, int status, const char *message)
{
    struct missed_write *w = container_of(req, struct missed_write, req);
    (void)message;
    if (w->state != NULL) {
        HASH_DEL(w->state->missed_writes, w);
        if (status == 0 && w->increase > 0)
            report(w);
    }
    free(w);
}

void missed_records_store(struct partition *replica, const char *group, const uint8_t *topic_id,
                          uint32_t partition, const struct missed_count *count)
{
    struct group_state *state = partition_state(replica);
    struct offsets_entry entry;
    if (!offsets_table_find(state->offsets, group, topic_id, partition, &entry) ||
        (entry.missed.records == count->records && entry.missed.first == count->first &&
         entry.missed.end == count->end && entry.missed.may_be_prefetched == count->may_be_prefetched) ||
        groups_role_of(state).rejects_writes)
        return;
    struct missed_write *w = memory_zalloc(sizeof(*w));
    w->state = state;
    w->increase = count->records - entry.missed.records;
    w->key_size = set_key(&w->key, group, topic_id, partition);
    HASH_ADD(hh, state->missed_writes, key, w->key_size, w);

    Flotilla__GroupKey key = offsets_key(group, topic_id, partition);
    const Flotilla__MissedValue value = offsets_missed_value(count);
    struct group_records records;
    key.record = FLOTILLA__GROUP_RECORD__GROUP_RECORD_MISSED;
    group_records_init(&records);
    group_records_add(&records, &key, &value.base);
    outbox_add(&state->outbox, &records, &w->req, on_written);
    group_records_close(&records);
}

void missed_records_detach(struct group_state *state)
{
    for (struct missed_write *w = state->missed_writes; w != NULL; w = w->hh.next)
        w->state = NULL;
    HASH_CLEAR(hh, state->missed_writes);
}

void groups_observe_missed(struct groups *g, missed_observer observer, void *data)
{
    g->missed = observer;
    g->missed_data = data;
}
