/* The command with which the cluster continues without nodes that are lost for good (decision 81). */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/recovery/offset_floor.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

/* The lost end of the metadata log may have assigned ids that clients and surviving logs still carry. It is
 * assumed to have assigned fewer than these. Node and schema ids skip less: they have 32 bits, and operators
 * type them. */
static const uint64_t skipped_ids = UINT64_C(1) << 32;
enum { SKIPPED_NODE_IDS = 100, SKIPPED_SCHEMA_IDS = 100000, RECOVERIES_MAX = 1 << 16 };

bool metadata_group_was_skipped(const struct metadata *m, uint64_t raft_group_id)
{
    for (size_t i = 0; i < m->recovery.count; i++)
        if (raft_group_id - m->recovery.skipped_group_ids[i] < skipped_ids)
            return true;
    return false;
}

int64_t metadata_recovered_producer_id(const struct metadata *m)
{
    return m->recovery.first_producer_id;
}

static void note_skipped(struct recovery_tables *r, uint64_t first_group_id)
{
    r->skipped_group_ids =
        memory_realloc(r->skipped_group_ids, (r->count + 1) * sizeof *r->skipped_group_ids);
    r->skipped_group_ids[r->count++] = first_group_id;
}

static void skip_ids(struct metadata *m)
{
    note_skipped(&m->recovery, m->next_group_id);
    m->recovery.first_node_id = metadata_next_node_id(m) + SKIPPED_NODE_IDS;
    m->next_group_id += skipped_ids;
    m->next_producer_id += (int64_t)skipped_ids;
    m->queues.last_queue_id += skipped_ids;
    if (m->schemas.last_id <= INT32_MAX - SKIPPED_SCHEMA_IDS)
        m->schemas.last_id += SKIPPED_SCHEMA_IDS;
    m->version += skipped_ids;
    m->access.sessions.floor = m->version; /* The lost end may also have logged out any session. */
}

/* The target keeps its size, and so the replication factor. */
static void restart_on(struct metadata *m, const struct partition_meta *p, uint32_t node_id)
{
    struct node_set target = partition_target(p);
    Flotilla__PartitionTarget record = FLOTILLA__PARTITION_TARGET__INIT, *records = &record;
    Flotilla__SetTargets body = FLOTILLA__SET_TARGETS__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    target.ids[0] = node_id;
    record.raft_group_id = p->raft_group_id;
    record.replicas = target.ids;
    record.n_replicas = target.count;
    record.reason = MOVE_NODE_LOST;
    record.pinned = p->is_pinned;
    record.own_factor = p->own_factor;
    body.targets = &records;
    body.n_targets = 1;
    command.set_targets = &body;
    (void)command_set_targets(m, &command); /* It rejects a node that was retired meanwhile. */
}

static bool has_surviving_replica(const struct metadata *m, const struct partition_meta *p)
{
    for (unsigned i = 0; i < p->replica_count; i++)
        if (tables_node(m, p->replicas[i]) != NULL)
            return true;
    return false;
}

static void shorten(struct metadata *m, const Flotilla__ShortenedPartition *record)
{
    struct topic_entry *topic;
    struct partition_meta *p = tables_partition(m, record->raft_group_id, &topic);
    if (p == NULL)
        return;
    /* New records would otherwise count as deleted. */
    if (record->end_offset >= 0 && record->end_offset < p->start_offset)
        p->start_offset = record->end_offset;
    if (record->restarts_on != 0 && !has_surviving_replica(m, p))
        restart_on(m, p, record->restarts_on);
    tables_note_partition_change(m, topic, p);
}

int command_recover(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__Recover *command = message->recover;
    if (command->skips_ids && m->recovery.count >= RECOVERIES_MAX)
        return ERR_TOO_LARGE;
    for (size_t i = 0; i < command->n_lost; i++)
        if (tables_node(m, command->lost[i]) != NULL)
            tables_retire_node(m, command->lost[i]);
    if (command->skips_ids)
        skip_ids(m);
    for (size_t i = 0; i < command->n_partitions; i++)
        shorten(m, command->partitions[i]);
    if (command->skips_ids || command->n_partitions > 0)
        m->recovery.first_producer_id = m->next_producer_id;
    m->recovery.offset_floor = max_i64(m->recovery.offset_floor, command->offset_floor);
    if (command->raises_all_floors)
        offset_floor_raise_all(m, command->offset_floor);
    return 0;
}

/* ---- snapshots ---- */

Flotilla__RecoverySnapshot *recovery_encode(const struct recovery_tables *r,
                                            Flotilla__RecoverySnapshot *record)
{
    flotilla__recovery_snapshot__init(record);
    record->skipped_group_ids = r->skipped_group_ids;
    record->n_skipped_group_ids = r->count;
    record->first_node_id = r->first_node_id;
    record->first_producer_id = r->first_producer_id;
    record->restored_producer_id = r->restored_producer_id;
    record->offset_floor = r->offset_floor;
    return r->count > 0 || r->first_producer_id > 0 || r->restored_producer_id > 0 || r->offset_floor > 0
               ? record
               : NULL;
}

int recovery_decode(struct recovery_tables *r, const Flotilla__RecoverySnapshot *record)
{
    if (record->n_skipped_group_ids > RECOVERIES_MAX || record->first_producer_id < 0)
        return ERR_CORRUPT;
    for (size_t i = 0; i < record->n_skipped_group_ids; i++)
        note_skipped(r, record->skipped_group_ids[i]);
    r->first_node_id = record->first_node_id;
    r->first_producer_id = record->first_producer_id;
    r->restored_producer_id = record->restored_producer_id;
    r->offset_floor = record->offset_floor;
    return 0;
}
