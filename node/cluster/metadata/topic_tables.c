/* Creates and deletes topics, and remembers the producer ids of the deleted ones. */
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <string.h>

/* Checks that the new Raft group ids are increasing and unused, and stores the next free id in `next`.
 * Increasing ids let a node distinguish a deleted group (below next_group_id and missing from the metadata)
 * from a group whose creation it has not applied yet. */
int tables_check_new_group_ids(const struct metadata *m, Flotilla__PartitionRecord *const *records,
                               size_t count, uint64_t *next)
{
    *next = m->next_group_id;
    for (size_t i = 0; i < count; i++) {
        if (records[i]->raft_group_id < *next || records[i]->raft_group_id == UINT64_MAX) {
            return ERR_INVALID_ARGUMENT;
        }
        *next = records[i]->raft_group_id + 1;
    }
    return 0;
}

static uint32_t name_hash(const char *name)
{
    return crc32c(0, name, strlen(name));
}

static void remember_deletion(struct deleted_topics *deleted, const char *name, int64_t next_producer_id)
{
    if (deleted->count == DELETED_TOPICS_MAX) {
        deleted->inherited_producer_ids = deleted->list[0].next_producer_id;
        memmove(deleted->list, deleted->list + 1, --deleted->count * sizeof deleted->list[0]);
    }
    deleted->list[deleted->count++] = (struct deleted_topic){name_hash(name), next_producer_id};
}

int64_t tables_inherited_producer_ids(const struct metadata *m, const char *name)
{
    const struct deleted_topics *deleted = &m->deleted_topics;
    uint32_t hash = name_hash(name);
    for (size_t i = deleted->count; i-- > 0;) {
        if (deleted->list[i].name_hash == hash) {
            return deleted->list[i].next_producer_id;
        }
    }
    return deleted->inherited_producer_ids;
}

int tables_create_topic(struct metadata *m, const Flotilla__TopicRecord *record)
{
    uint64_t next;
    int rc = tables_check_new_group_ids(m, record->partitions, record->n_partitions, &next);
    if (rc == 0) {
        /* The lost end of the metadata may have had a topic or queue of this name, whose clients still run.
         */
        Flotilla__TopicRecord created = *record;
        if (record->queue_id == 0 || record->offset_floor < m->recovery.offset_floor) {
            created.offset_floor = m->recovery.offset_floor;
        }
        created.offset_jump = m->recovery.offset_jump;
        rc = tables_add_topic(m, &created);
    }
    if (rc == 0) {
        m->next_group_id = next;
    }
    return rc;
}

void tables_delete_topic(struct metadata *m, struct topic_entry *topic)
{
    remember_deletion(&m->deleted_topics, topic->meta.name, m->next_producer_id);
    tables_remove_topic(m, topic);
    m->version_without_queues = m->version + 1; /* The deletion of a stream comes here too. */
}
