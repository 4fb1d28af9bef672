/* Describes partitions for DESCRIBE_TOPIC and REASSIGN. */
#include "node/frontend/native/admin/partition_status.h"
#include <string.h>

static bool fill_compaction(struct request *r, const struct cleaner_view *view,
                            Flotilla__PartitionStatus *status)
{
    Flotilla__CompactionStatus *m = status->compaction = request_array(r, 1, sizeof(*m));
    if (m == NULL)
        return false;
    flotilla__compaction_status__init(m);
    m->target_offset = view->target_offset;
    m->cleaned_offset = view->cleaned_offset;
    m->horizon_offset = view->horizon_offset;
    m->dirty_bytes = view->dirty_bytes;
    m->cleaning = view->is_cleaning;
    m->error = view->status;
    m->held_by = view->held_by;
    return true;
}

static Flotilla__PartitionStatus *partition_status(struct request *r, const struct partition_meta *meta,
                                                   bool with_replica)
{
    Flotilla__PartitionStatus *status = request_array(r, 1, sizeof(*status));
    uint32_t *ids = request_array(r, 3 * meta->replica_count, sizeof(*ids));
    if (status == NULL || ids == NULL)
        return NULL;
    struct partition_view view;
    struct replica_view replica;
    view_partition(r->server->service, meta, &view);
    if (!with_replica || !view_local_replica(r->server->service, meta, &replica))
        replica = (struct replica_view){
            .start_offset = -1, .last_stable_offset = -1, .high_watermark = -1, .end_offset = -1};

    flotilla__partition_status__init(status);
    status->index = meta->index;
    status->leader_id = view.leader_id;
    status->leader_epoch = view.leader_epoch;
    status->replicas = memcpy(ids, meta->replicas, meta->replica_count * sizeof(*ids));
    status->n_replicas = meta->replica_count;
    status->in_sync = memcpy(ids + meta->replica_count, view.in_sync, view.in_sync_count * sizeof(*ids));
    status->n_in_sync = view.in_sync_count;
    struct node_set adding = view_adding(r->server->service, meta);
    status->adding = memcpy(ids + 2 * (size_t)meta->replica_count, adding.ids, adding.count * sizeof(*ids));
    status->n_adding = adding.count;
    status->removing_count = partition_removing(meta).count;
    status->pinned = meta->is_pinned;
    status->log_start_offset = replica.start_offset;
    status->high_watermark = replica.high_watermark;
    status->unstable_offsets = replica.high_watermark - replica.last_stable_offset;
    status->end_offset = replica.end_offset;
    status->size_bytes = replica.size_bytes;
    return !replica.is_compacted || fill_compaction(r, &replica.cleaner, status) ? status : NULL;
}

Flotilla__PartitionStatus **partition_statuses(struct request *r, const struct topic_meta *topic,
                                               bool with_replicas)
{
    Flotilla__PartitionStatus **list = request_array(r, topic->partition_count, sizeof(*list));
    for (uint32_t i = 0; list != NULL && i < topic->partition_count; i++) {
        list[i] = partition_status(r, &topic->partitions[i], with_replicas);
        if (list[i] == NULL)
            return NULL;
    }
    return list;
}
