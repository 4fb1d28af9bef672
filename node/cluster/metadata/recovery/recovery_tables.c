/* The commands with which the cluster continues without lost nodes (decision 14) or lost records. */
#include "node/cluster/metadata/recovery/recovery_tables.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/error.h"
#include "proto/util/memory.h"

/* The lost end of the metadata log may have assigned ids that surviving nodes and logs still carry. It is
 * assumed to have assigned fewer than SKIPPED_GROUP_IDS. Node ids skip less, because operators type them. */
enum { SKIPPED_NODE_IDS = 100, RECOVERIES_MAX = 1 << 16 };
#define LOSS_NUMBER_MAX (UINT64_C(1) << 56) /* Sums of such times and offsets cannot overflow. */

static void note_skipped(struct recovery_tables *r, uint64_t first_group_id)
{
    r->skipped_group_ids =
        memory_realloc(r->skipped_group_ids, (r->count + 1) * sizeof *r->skipped_group_ids);
    r->skipped_group_ids[r->count++] = first_group_id;
}

int recovery_record_loss(struct metadata *m, const Flotilla__Loss *loss, const struct lost_hosts *lost)
{
    if ((uint64_t)loss->time_ms > LOSS_NUMBER_MAX || (uint64_t)loss->end_offset > LOSS_NUMBER_MAX ||
        (uint64_t)loss->offset_jump > LOSS_NUMBER_MAX)
        return ERR_INVALID_ARGUMENT;
    if (loss->n_raft_group_ids > 0) {
        loss_apply_to_logs(m, loss);
        return 0;
    }
    if (m->recovery.count >= RECOVERIES_MAX)
        return ERR_TOO_LARGE;
    note_skipped(&m->recovery, m->next_group_id);
    m->next_group_id += SKIPPED_GROUP_IDS;
    if (lost != NULL)
        loss_apply_sparing(m, loss, *lost);
    else
        loss_apply(m, loss);
    return 0;
}

int command_record_loss(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    return recovery_record_loss(m, message->record_loss, NULL);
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
    const struct lost_hosts lost = {command->lost, command->n_lost};
    if (command->loss != NULL) {
        int rc = recovery_record_loss(m, command->loss, command->spares_intact_logs ? &lost : NULL);
        if (rc != 0)
            return rc;
    }

    for (size_t i = 0; i < command->n_lost; i++)
        if (tables_node(m, command->lost[i]) != NULL)
            tables_retire_node(m, command->lost[i]);
    if (command->loss != NULL)
        m->recovery.first_node_id = metadata_next_node_id(m) + SKIPPED_NODE_IDS;
    for (size_t i = 0; i < command->n_partitions; i++)
        shorten(m, command->partitions[i]);
    if (command->n_partitions > 0)
        m->recovery.first_producer_id = m->next_producer_id;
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
    record->offset_jump = r->offset_jump;
    record->loss_ms = r->loss_ms;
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
    r->offset_jump = record->offset_jump;
    r->loss_ms = record->loss_ms;
    return 0;
}
