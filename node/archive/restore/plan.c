/* Derives this node's replicas, and the restored cluster's first snapshot, from the archived metadata and the
 * host's. All nodes get matching results from the same version of the host's. */
#include "node/archive/remote/inheritance.h"
#include "node/archive/restore/internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/restored_metadata.h"
#include "node/consensus/raft_group.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { LARGE_CLUSTER_VOTERS = 5, METADATA_SEGMENT_BYTES = 16 << 20 };

enum { LEFT_OUT_NAMES_MAX = 1000 };

struct restore_planning {
    struct fill_plan *plan;
    const struct catalog *catalog;
    struct metadata *archived;
    const struct metadata *host;
    struct logger *logger;
    uint32_t node_id;
    struct node_set voters;
    int64_t highest_offset; /* The highest end of a partition. */
    struct id_map left_out;
    char *left_out_names[LEFT_OUT_NAMES_MAX];
    size_t name_count;
};

const char *fill_plan_name(const struct metadata *archived, uint64_t raft_group_id,
                           char name[PARTITION_LABEL_SIZE])
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(archived, raft_group_id, &partition);
    if (topic == NULL)
        return "a deleted partition";
    const struct queue_meta *queue = metadata_queue_by_id(archived, topic->queue_id);
    if (queue != NULL)
        snprintf(name, PARTITION_LABEL_SIZE, "queue %.255s/%" PRIu32 " (vhost %.255s)", queue->name,
                 partition->index, queue->vhost);
    else
        snprintf(name, PARTITION_LABEL_SIZE, "%s/%" PRIu32, topic->name, partition->index);
    return name;
}

/* A partition that the cut lacks is empty, and its replicas start as new ones. */
static void add_topic(void *data, const struct topic_meta *topic)
{
    struct restore_planning *p = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct catalog_group *group = catalog_group(p->catalog, topic->partitions[i].raft_group_id);
        struct node_set voters = restored_replicas(p->host, topic, &topic->partitions[i]);
        restored_limit_start(p->archived, topic->partitions[i].raft_group_id,
                             group != NULL ? group->end_offset : 0);
        p->highest_offset = max_i64(p->highest_offset, group != NULL ? group->end_offset : 0);
        bool is_left_out = id_map_find(&p->left_out, topic->partitions[i].raft_group_id) != NULL;
        char name[PARTITION_LABEL_SIZE];
        if (is_left_out && p->name_count < LEFT_OUT_NAMES_MAX)
            p->left_out_names[p->name_count++] =
                memory_strdup(fill_plan_name(p->archived, topic->partitions[i].raft_group_id, name));
        if (group != NULL && node_set_has(&voters, p->node_id))
            p->plan->targets[p->plan->count++] =
                (struct fill_target){.group = group,
                                     .segment_bytes = topic->config.segment_bytes,
                                     .voters = voters,
                                     .is_left_out = is_left_out};
    }
}

/* The controller adds the other nodes, and corrects the number of voters, as it does after a join. */
static void add_voter(void *data, const Flotilla__NodeRecord *node)
{
    struct restore_planning *p = data;
    if (core_of_node(node->id) == 0 &&
        (metadata_host_count(p->host) <= PARTITION_REPLICAS_MAX || p->voters.count < LARGE_CLUSTER_VOTERS))
        node_set_add(&p->voters, node->id);
}

/* Returns false if nothing is lost. Only a promotion proves that no other cluster has continued a final cut.
 */
static bool plan_loss(struct restore_planning *p, const cluster_job *job, Flotilla__Loss *loss)
{
    if (job->is_final && job->is_standby && job->stale_groups == 0 && job->n_left_out == 0)
        return false;
    loss->time_ms = job->chosen_ms;
    loss->offset_jump = job->offset_jump;
    loss->end_offset = p->highest_offset;
    loss_check_clock(p->archived, loss, p->logger);
    for (size_t i = 0; i < p->plan->count; i++) {
        struct fill_target *t = &p->plan->targets[i];
        t->term_distance =
            loss_term_distance(p->archived, loss, t->group->last_term + RAFT_GROUP_TAKEOVER_TERM_GAP);
    }
    return true;
}

static int prepare_seal(struct restore_planning *p, const cluster_job *job, struct error *error)
{
    Flotilla__Restore__Job result = FLOTILLA__RESTORE__JOB__INIT;
    cluster_job done = *job;
    done.phase = FLOTILLA__RESTORE__PHASE__DONE;
    done.left_out_names = p->left_out_names;
    done.n_left_out_names = p->name_count;
    result.cluster = &done;
    struct slice location;
    int status =
        inheritance_pack(metadata_archive(p->archived), job->url, job->restarted_ms, &location, error);
    if (status != 0)
        return status;
    struct slice packed = archive_pack(&result.base);
    ProtobufCBinaryData integrity = {0};
    if (job->restarted_ms == 0) /* The cluster continues the archive. */
        integrity = metadata_archive(p->archived)->integrity;
    /* The result continues either the archive of the promotion, or the one that the host has begun. */
    struct archive_ownership ownership = {0};
    memcpy(ownership.own_cuts, metadata_archive(p->host)->ownership.own_cuts, sizeof ownership.own_cuts);
    if (job->is_standby)
        archive_add_own_cut(&ownership, job->cut_id);
    const struct archive_meta meta = {.revision = metadata_archive(p->host)->revision,
                                      .owner = job->owner,
                                      .ownership = ownership,
                                      .role = ROLE_PRIMARY,
                                      .has_standby = job->is_standby,
                                      .is_assigned = true,
                                      .is_paused = !job->is_standby,
                                      .history = metadata_archive(p->archived)->history,
                                      .paused_ms = job->is_standby ? 0 : job->restore_point_ms,
                                      .restarted_ms = job->restarted_ms,
                                      .integrity = integrity,
                                      .job = {packed.size, (uint8_t *)(uintptr_t)packed.data},
                                      .remote = {location.size, (uint8_t *)(uintptr_t)location.data}};
    metadata_each_node(p->host, add_voter, p);
    p->plan->metadata = (struct fill_target){.group = catalog_group(p->catalog, METADATA_GROUP_ID),
                                             .segment_bytes = METADATA_SEGMENT_BYTES,
                                             .voters = p->voters};
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    status = restored_snapshot(p->archived, plan_loss(p, job, &loss) ? &loss : NULL, p->host, job->kept_user,
                               &meta, &p->plan->snapshot, error);
    slice_unref(&packed);
    slice_unref(&location);
    return status;
}

int fill_plan_make(struct fill_plan *plan, const struct restore *r, const struct catalog *catalog,
                   struct metadata *archived, const cluster_job *job, struct error *error)
{
    struct restore_planning p = {.plan = plan,
                                 .catalog = catalog,
                                 .archived = archived,
                                 .host = restore_metadata(r),
                                 .logger = r->options.logger,
                                 .node_id = cluster_self(r->options.cluster)};
    fill_plan_clear(plan);
    plan->version = metadata_version(p.host);
    plan->targets = memory_alloc((metadata_partition_count(archived) + 1) * sizeof *plan->targets);
    for (size_t i = 0; i < job->n_left_out; i++)
        if (id_map_find(&p.left_out, job->left_out[i]) == NULL)
            id_map_add(&p.left_out, job->left_out[i], &p);
    metadata_each_stored_topic(archived, add_topic, &p);
    if (env_sabotaged(r->options.env, SABOTAGE_PRODUCER_IDS_REUSED))
        restored_reuse_producer_ids(archived);
    int status = job_phase(job) == RESTORE_FILLING ? prepare_seal(&p, job, error) : 0;
    id_map_close(&p.left_out);
    while (p.name_count > 0)
        free(p.left_out_names[--p.name_count]);
    return status;
}

void fill_plan_clear(struct fill_plan *plan)
{
    free(plan->targets);
    bytes_close(&plan->snapshot);
    *plan = (struct fill_plan){0};
}
