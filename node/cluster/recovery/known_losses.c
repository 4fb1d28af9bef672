/* Describes the known losses, and sends the replicas' reports; see known_losses.h. */
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/recovery/holders.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REPEAT_MS = 250, REPORTS_PER_ROUND = 128 };
enum { TIMEOUT_MS = 1000 }; /* The callers' interval, so that their requests do not accumulate. */

/* ---- descriptions ---- */

static int name_log(const struct metadata *m, uint64_t raft_group_id, char *text, size_t size)
{
    const struct partition_meta *p;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &p);
    if (topic == NULL)
        return snprintf(text, size, "the cluster metadata");
    const struct queue_meta *q = metadata_queue_by_id(m, topic->queue_id);
    if (q == NULL)
        return snprintf(text, size, "partition %s/%" PRIu32, topic->name, p->index);
    return snprintf(text, size, "queue %s in vhost %s (partition %" PRIu32 ")", q->name, q->vhost, p->index);
}

bool known_loss_is_rollback_of_log(const Flotilla__KnownLoss *loss)
{
    return loss->kind == LOSS_ROLLBACK && loss->raft_group_id != METADATA_GROUP_ID;
}

/* Returns NULL unless the loss concerns the whole cluster. */
static const char *summary_of_cluster(const Flotilla__KnownLoss *loss)
{
    if (loss->raft_group_id != METADATA_GROUP_ID)
        return NULL;

    switch (loss->kind) {
    case LOSS_ROLLBACK:
        if (loss->state == LOSS_OPEN && (loss->effects & LOSS_HAS_FORKED) != 0)
            return "the backup has a later state than the disks had, and the cluster accepted writes before "
                   "it "
                   "could read that; it accepts no more, and each of the two can have records that the other "
                   "lacks";
        return loss->state == LOSS_OPEN
                   ? "the backup has a later state than the disks, so the cluster accepts no writes; restore "
                     "the backup into a new cluster to keep the later records"
                   : "the cluster has continued from disks that were older than its backup";
    case LOSS_RECOVERY:
        return "the cluster was forced to continue without a majority of its disks, or from older copies";
    case LOSS_RESTORE:
        return "the cluster has continued from a restore point, without what its source acknowledged later";
    case LOSS_ARCHIVE:
        return "the archive has disappeared with the only copy of the records in remote storage";
    default:
        return NULL;
    }
}

const char *known_loss_summary(const struct metadata *m, const Flotilla__KnownLoss *loss,
                               char text[LOSS_SUMMARY_SIZE])
{
    if (summary_of_cluster(loss) != NULL) {
        snprintf(text, LOSS_SUMMARY_SIZE, "%s", summary_of_cluster(loss));
        return text;
    }

    if (loss->kind == LOSS_REJECTED_COPY) {
        snprintf(
            text, LOSS_SUMMARY_SIZE,
            "two copies of the data directory of node %" PRIu32
            " have run at once; if the rejected one is the original, the cluster lacks its latest records",
            (uint32_t)loss->occurrence);
        return text;
    }

    int used = name_log(m, loss->raft_group_id, text, LOSS_SUMMARY_SIZE);
    if (loss->kind == LOSS_ROLLBACK) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " has gone back to an older state: it lacks records before offset %" PRId64 " that %s",
                 loss->end_offset,
                 loss->state == LOSS_OPEN ? "the backup has, and is not backed up until the loss is accepted"
                                          : "the backup had");
        return text;
    }
    if (loss->kind == LOSS_UNCERTAIN_TAIL) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " may have lost its latest records: most replicas have lost the end of their logs");
        return text;
    }

    if (loss->kind == LOSS_FORK) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " has forked: node %" PRIu32 " and the leader have different acknowledged entries",
                 host_of_node(loss->node_id));
        return text;
    }
    if (loss->kind == LOSS_OLDER_COPY) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " may have lost its latest records: the fork in loss %" PRIu64 " suggests that node %" PRIu32
                 " runs on an older copy of its disk, and no other replica can confirm its log",
                 loss->occurrence, host_of_node(loss->node_id));
        return text;
    }
    if (loss->kind == LOSS_REMOVED_REPLICA) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " has lost all its records: its last replica is in the data directory of the removed node "
                 "%" PRIu32,
                 host_of_node((uint32_t)loss->occurrence));
        return text;
    }

    char extent[80] = "entries without records";
    uint32_t host_id = host_of_node(loss->node_id);
    const bool has_older_log = loss->kind == LOSS_EMPTY_REPLICA && loss->first_index == HOLDER_HAS_OLDER_LOG;
    if (has_older_log)
        snprintf(extent, sizeof extent, "the records that another data directory has stored");
    else if (loss->kind == LOSS_EMPTY_REPLICA)
        snprintf(extent, sizeof extent, "all its records");
    else if (loss->end_offset < 0)
        snprintf(extent, sizeof extent, "its records from offset %" PRId64 " on", loss->first_offset);
    else if (loss->end_offset - 1 == loss->first_offset)
        snprintf(extent, sizeof extent, "offset %" PRId64, loss->first_offset);
    else if (loss->end_offset > loss->first_offset)
        snprintf(extent, sizeof extent, "offsets %" PRId64 " to %" PRId64, loss->first_offset,
                 loss->end_offset - 1);
    const char *verb = loss->is_final || loss->state == LOSS_DONE ? "has lost" : "lacks";
    if (loss->kind == LOSS_REMOTE) {
        snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used,
                 " %s %s: objects in the bucket are corrupt or missing, and cannot be written again", verb,
                 extent);
        return text;
    }

    const char *cause = "the log is corrupt on";
    if (loss->kind == LOSS_EMPTY_REPLICA)
        cause = loss->is_final || loss->state == LOSS_DONE ? "its only replica has restarted empty on"
                                                           : "its only replica is on the former disk of";
    if (has_older_log && loss->state == LOSS_DONE)
        cause = "its only replica has continued from an older directory of";
    snprintf(text + used, LOSS_SUMMARY_SIZE - (size_t)used, " %s %s: %s node %" PRIu32 "%s", verb, extent,
             cause, host_id, loss->kind == LOSS_EMPTY_REPLICA ? "" : ", and no replica has an intact copy");
    return text;
}

void known_losses_check(const struct cluster *c, struct problem_list *list)
{
    char summary[LOSS_SUMMARY_SIZE];
    const Flotilla__KnownLoss *oldest;
    size_t count = known_losses_open(cluster_metadata(c), &oldest);
    if (known_losses_usage(cluster_metadata(c)).is_full) {
        problem_add(list, PROBLEM_DATA_LOSS,
                    "the table of losses is full, so there may be more than it lists; %zu are not accepted",
                    count);
        return;
    }
    if (count == 0)
        return;

    known_loss_summary(cluster_metadata(c), oldest, summary);
    if (count == 1)
        problem_add(list, PROBLEM_DATA_LOSS, "loss %" PRIu64 " is not accepted: %s", oldest->id, summary);
    else
        problem_add(list, PROBLEM_DATA_LOSS, "there are %zu unaccepted losses, such as loss %" PRIu64 ": %s",
                    count, oldest->id, summary);
}

/* ---- commands ---- */

static void send_command(struct cluster *c, Flotilla__MetadataCommand *command)
{
    const Flotilla__ControllerRequest request = request_for_command(command);
    if (cluster_phase(c) < CLUSTER_CLOSING)
        request_send(c, &request, TIMEOUT_MS, NULL, NULL);
}

void known_loss_report(struct cluster *c, const Flotilla__KnownLoss *report)
{
    Flotilla__KnownLoss body = *report;
    body.node_id = cluster_self(c);
    body.time_ms = cluster_time_ms(c);
    if (losses_need_report(cluster_metadata(c), &body) &&
        !env_sabotaged(cluster_env(c), SABOTAGE_LOSS_FORGOTTEN))
        send_command(c, METADATA_COMMAND(REPORT_LOSS, .report_loss = &body));
}

void known_loss_end(struct cluster *c, uint64_t id)
{
    const Flotilla__KnownLoss *loss = known_loss_by_id(cluster_metadata(c), id);
    if (loss != NULL && !loss->is_final && loss->state != LOSS_DONE)
        send_command(c, METADATA_COMMAND(END_LOSS, .end_loss = id));
}

void known_loss_accept_with(struct cluster *c, const Flotilla__KnownLoss *loss,
                            const Flotilla__KnownLoss *cause)
{
    Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
    body.id = loss->id;
    body.revision = loss->revision;
    body.user = cause->accepted_by;
    body.time_ms = cluster_time_ms(c);
    if (loss->state == LOSS_OPEN)
        send_command(c, METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body));
}

/* ---- repeated reports ---- */

static bool is_pending(const struct cluster *c, const Flotilla__KnownLoss *report)
{
    const struct metadata *m = cluster_metadata(c);
    return known_loss_find(m, report) == NULL && !metadata_group_was_deleted(m, report->raft_group_id);
}

static void finish_report(struct cluster *c, Flotilla__KnownLoss *report)
{
    const struct journal_cut cut = journal_get_cut(cluster_options(c)->journal, report->raft_group_id);
    if (cut.id != 0 && cut.id == report->occurrence)
        journal_put_cut(cluster_options(c)->journal, report->raft_group_id, (struct journal_cut){0});
    pending_losses_of(c)->recorded(c, report->raft_group_id);
    definition_free(report);
}

/* A replaced disk may have had thousands of replicas, so each round takes only the oldest reports. */
static void on_timer(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct pending_losses, timer)->cluster;
    struct pending_losses *p = pending_losses_of(c);
    size_t taken = min_u64(p->count, REPORTS_PER_ROUND), kept = 0;
    for (size_t i = 0; i < taken; i++) {
        if (is_pending(c, p->reports[i])) {
            known_loss_report(c, p->reports[i]);
            p->reports[kept++] = p->reports[i];
        } else {
            finish_report(c, p->reports[i]);
        }
    }
    memmove(p->reports + kept, p->reports + taken, (p->count - taken) * sizeof *p->reports);
    p->count -= taken - kept;
    if (p->count > 0)
        env_timer_start(cluster_env(c), timer, REPEAT_MS * NS_PER_MS, on_timer);
}

void known_loss_keep_reporting(struct cluster *c, const Flotilla__KnownLoss *report)
{
    struct pending_losses *p = pending_losses_of(c);
    if (cluster_phase(c) != CLUSTER_RUNNING)
        return;
    p->reports = memory_realloc(p->reports, (p->count + 1) * sizeof *p->reports);
    p->reports[p->count++] = definition_copy(&report->base);
    if (!env_timer_running(&p->timer))
        env_timer_start(cluster_env(c), &p->timer, 0, on_timer);
}

void known_loss_report_recovery(struct cluster *c, uint64_t occurrence)
{
    const Flotilla__KnownLoss loss = known_loss_of_cluster(LOSS_RECOVERY, occurrence);
    known_loss_keep_reporting(c, &loss);
}

void known_losses_close(struct cluster *c)
{
    struct pending_losses *p = pending_losses_of(c);
    env_timer_stop(cluster_env(c), &p->timer);
    env_timer_stop(cluster_env(c), &replica_losses_of(c)->timer);
    while (p->count > 0)
        definition_free(p->reports[--p->count]);
    free(p->reports);
    p->reports = NULL;
}

void known_loss_report_cut(struct cluster *c, uint64_t raft_group_id)
{
    const struct metadata *m = cluster_metadata(c);
    const struct journal_cut cut = journal_get_cut(cluster_options(c)->journal, raft_group_id);
    if (cut.id == 0)
        return;
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &partition);
    if (topic == NULL)
        return;

    Flotilla__KnownLoss loss =
        known_loss_of_tail(m, cut.id % 2 == 0 ? LOSS_UNCERTAIN_TAIL : LOSS_TAIL, topic, partition);
    loss.occurrence = cut.id;
    if (cut.offset >= 0)
        loss.first_offset = cut.offset;
    known_loss_keep_reporting(c, &loss);
}
