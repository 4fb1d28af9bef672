/* The reconciler makes the local replicas match the cluster metadata. It starts missing replicas,
 * reconfigures changed ones, and stops and erases deleted and moved ones. The number of concurrent starts and
 * stops is limited; other replicas wait in queues. */
#include "node/cluster/replicas/reconciler.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/recovery/holders.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/cluster/replicas/removal.h"
#include "node/cluster/replicas/replica_events.h"
#include "node/cluster/replicas/replica_mover.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/rpc/claims.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    OPENING_MAX = 32, /* Limit on concurrent starts of existing replicas, as at node startup. */
    /* Limit on concurrent starts of new replicas. Their first entries share the syncs of the journal and the
     * WAL, so it is high. It limits the work of one loop iteration. */
    CREATING_MAX = 256,
    STOPPING_MAX = 64,
};
static const uint64_t retry_pause_ns = 5000 * NS_PER_MS;
static const uint64_t loss_check_interval_ns = 500 * NS_PER_MS;
static const uint64_t reopen_pause_ns = 500 * NS_PER_MS;

void reconciler_init(struct reconciler *r)
{
    list_init(&r->waiting);
    list_init(&r->leaving);
}

static bool reconciler_is_empty(const struct reconciler *r)
{
    return r->replicas == NULL;
}

static struct replica *find(struct reconciler *r, uint64_t raft_group_id)
{
    struct replica *replica = NULL;
    HASH_FIND(hh, r->replicas, &raft_group_id, sizeof raft_group_id, replica);
    return replica;
}

static struct replica *add(struct reconciler *r, uint64_t raft_group_id)
{
    struct replica *replica = memory_zalloc(sizeof *replica);
    replica->raft_group_id = raft_group_id;
    list_init(&replica->node);
    list_init(&replica->mover_node);
    HASH_ADD(hh, r->replicas, raft_group_id, sizeof replica->raft_group_id, replica);
    return replica;
}

static void drop(struct reconciler *r, struct replica *replica)
{
    /* The owner may have the replica open in these states. */
    ASSERT(replica->state != REPLICA_STARTING && replica->state != REPLICA_RUNNING &&
           replica->state != REPLICA_LEAVING);
    list_remove(&replica->node);
    list_remove(&replica->mover_node);
    HASH_DEL(r->replicas, replica);
    free(replica);
}

static bool is_in_transition(const struct replica *replica)
{
    return replica->state != REPLICA_WAITING && replica->state != REPLICA_RUNNING &&
           replica->state != REPLICA_FAILED;
}

/* Returns the replica's partition, or NULL if it was deleted. */
static const struct partition_meta *partition_of(const struct cluster *c, uint64_t raft_group_id)
{
    const struct partition_meta *partition = NULL;
    (void)metadata_topic_by_group(cluster_metadata(c), raft_group_id, &partition);
    return partition;
}

/* If the topic was deleted, the name is the Raft group id, which is also the replica's directory name. */
const char *replica_name(const struct cluster *c, uint64_t raft_group_id, char name[REPLICA_NAME_SIZE])
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(cluster_metadata(c), raft_group_id, &partition);
    if (topic != NULL) {
        snprintf(name, REPLICA_NAME_SIZE, "%s/%" PRIu32, topic->name, partition->index);
    } else {
        snprintf(name, REPLICA_NAME_SIZE, "%016" PRIx64, raft_group_id);
    }
    return name;
}

static void retry_at(struct reconciler *r, uint64_t retry_ns)
{
    if (r->retry_ns == 0 || r->retry_ns > retry_ns) {
        r->retry_ns = retry_ns;
    }
}

/* Marks the replica as failed and schedules a retry. Returns the backoff in milliseconds. */
static uint64_t fail(struct cluster *c, struct replica *replica, uint64_t first_pause_ns)
{
    uint64_t now = env_now_ns(cluster_env(c));
    uint64_t pause_ns = retry_note_failure(&replica->retry, now, first_pause_ns);
    /* Space may return at any moment, and writes may be waiting for this replica. */
    if (replica->failure == ERR_NO_SPACE && pause_ns > retry_pause_ns) {
        pause_ns = retry_pause_ns;
    }
    replica->state = REPLICA_FAILED;
    replica->retry_ns = now + pause_ns;
    retry_at(reconciler_of(c), replica->retry_ns);
    return pause_ns / NS_PER_MS;
}

/* Returns true if the metadata records the replica's deletion, so its files may be erased. Files are kept if
 * the partition is merely unknown, if a recovery has lost its creation, or if this replica or the metadata
 * replica has committed entries that conflict with a leader's. The other nodes may have been rolled back,
 * leaving these files as the last copy. */
static bool may_erase(const struct cluster *c, uint64_t raft_group_id)
{
    return metadata_group_was_deleted(cluster_metadata(c), raft_group_id) &&
           !metadata_group_was_skipped(cluster_metadata(c), raft_group_id) &&
           !cluster_replica_is_contradicted(c, raft_group_id) &&
           !cluster_replica_is_contradicted(c, METADATA_GROUP_ID);
}

/* ---- stopping ---- */

void reconciler_queue_stop(struct reconciler *r, struct replica *replica, bool erase)
{
    list_remove(&replica->node);
    replica->state = REPLICA_LEAVING;
    replica->erase_after_stop = erase;
    list_push(&r->leaving, &replica->node);
}

static void stop_next(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    while (r->stopping < STOPPING_MAX && !list_empty(&r->leaving)) {
        struct replica *replica = LIST_ITEM(list_first(&r->leaving), struct replica, node);
        list_remove(&replica->node);
        ASSERT(replica->state == REPLICA_LEAVING);
        replica->state = REPLICA_STOPPING;
        r->stopping++;
        /* The callback may call cluster_replica_stopped synchronously, which frees `replica`. */
        cluster_options(c)->replicas->stop(cluster_options(c)->replicas_data, replica->raft_group_id,
                                           replica->erase_after_stop);
    }
}

void cluster_replica_stopped(struct cluster *c, uint64_t raft_group_id)
{
    struct replica *replica = find(reconciler_of(c), raft_group_id);
    if (replica == NULL || replica->state != REPLICA_STOPPING) {
        return;
    }

    ASSERT(reconciler_of(c)->stopping > 0);
    reconciler_of(c)->stopping--;
    const struct partition_meta *partition = partition_of(c, raft_group_id);
    bool has_files = !replica->erase_after_stop && cluster_phase(c) == CLUSTER_RUNNING;
    if (has_files && partition != NULL && removal_is_allowed(c, partition)) {
        removal_begin(c, replica, partition);
    } else if (has_files && replica->will_reopen) {
        replica->will_reopen = false;
        char name[REPLICA_NAME_SIZE];
        uint64_t pause_ms = fail(c, replica, reopen_pause_ns);
        LOG(cluster_logger(c), LOG_WARN, "a failed replica will be reopened",
            "group=%s after_ms=%" PRIu64 " failures=%u", replica_name(c, raft_group_id, name), pause_ms,
            replica->retry.failures);
        /* Force a full comparison: the topic may have been deleted during the stop. */
        reconciler_of(c)->has_run = false;
    } else if (has_files && (partition != NULL || may_erase(c, raft_group_id))) {
        /* The metadata changed while the replica was stopping for its removal. */
        (void)fail(c, replica, reopen_pause_ns);
        reconciler_of(c)->has_run = false;
    } else {
        reconciler_of(c)->has_run &= partition == NULL || !partition_has_replica(partition, cluster_self(c));
        drop(reconciler_of(c), replica);
    }
    cluster_wake(c);
}

void cluster_replica_failed(struct cluster *c, uint64_t raft_group_id)
{
    struct replica *replica = find(reconciler_of(c), raft_group_id);
    if (replica == NULL || replica->state != REPLICA_RUNNING || cluster_phase(c) != CLUSTER_RUNNING) {
        return;
    }
    const struct raft_group *group =
        cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, raft_group_id);
    replica->failure = group != NULL ? raft_group_failure(group, NULL) : 0;
    if (replica->failure == RAFT_GROUP_PATCHED) {
        replica->retry.failures = 0;
    }
    replica->will_reopen = true;
    reconciler_queue_stop(reconciler_of(c), replica, false);
    cluster_wake(c);
}

/* Returns true if the replica runs with the configuration and start offset that the metadata specifies. */
static bool is_current(const struct replica *replica, const struct topic_meta *topic,
                       const struct partition_meta *partition)
{
    return topic_config_equal(&replica->config, &topic->config) &&
           replica->start_offset == partition->start_offset &&
           replica->offset_floor == loss_floor_of_log(topic, partition).offset;
}

/* Passes the partition's preferred order to a running replica, and lets the mover check it. */
static void note_placement(struct cluster *c, struct replica *replica, const struct partition_meta *partition)
{
    struct raft_group *group =
        cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, replica->raft_group_id);
    if (group == NULL) {
        return;
    }
    raft_group_expect_replicas(group, partition->replicas, partition->replica_count);
    leadership_note_change(c, replica->raft_group_id);
    replica_mover_note_change(c, replica);
}

void cluster_replica_members_changed(struct cluster *c, uint64_t raft_group_id)
{
    struct replica *replica = find(reconciler_of(c), raft_group_id);
    leadership_note_change(c, raft_group_id);
    if (replica != NULL && cluster_phase(c) == CLUSTER_RUNNING) {
        replica_mover_note_change(c, replica);
    }
}

/* ---- the losses after which a replica continues ---- */

static bool is_unfinished_empty_loss(const Flotilla__KnownLoss *loss)
{
    return loss->kind == LOSS_EMPTY_REPLICA && !loss->is_final && loss->state != LOSS_DONE;
}

/* Reports the loss of an only replica that another directory has held (holders.h), unless one is open. */
static void report_displacement(struct cluster *c, const struct topic_meta *topic,
                                const struct partition_meta *partition)
{
    const struct metadata *m = cluster_metadata(c);
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(m, &count);
    for (size_t i = 0; i < count; i++)
        if (losses[i]->raft_group_id == partition->raft_group_id && is_unfinished_empty_loss(losses[i]) &&
            losses[i]->state == LOSS_OPEN)
            return;

    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    Flotilla__KnownLoss loss = known_loss_of_partition(LOSS_EMPTY_REPLICA, topic, partition);
    if (state.term != 0) {
        loss = known_loss_of_tail(m, LOSS_EMPTY_REPLICA, topic, partition);
        loss.first_index = HOLDER_HAS_OLDER_LOG;
    }

    loss.is_final = false;
    loss.effects |= LOSS_STOPS_PARTITION;
    /* Each report needs its own key, or an earlier, completed loss would pass for it. */
    env_random_bytes(cluster_env(c), &loss.occurrence, sizeof loss.occurrence);
    known_loss_keep_reporting(c, &loss);
}

/* Returns true if the replica has not started because it awaits the acceptance of a loss. */
static bool is_held(const struct replica *replica)
{
    return replica->state == REPLICA_WAITING && list_empty(&replica->node);
}

static bool is_only_voter(const struct partition_meta *partition, const struct journal_group *state)
{
    return state->members.index != 0 ? state->members.is_only_voter : partition_voters(partition).count == 1;
}

/* Returns true if the former directory may have a replica that this one has not received yet, and if nothing
 * would be lost with this one. */
static bool lacks_copies(const struct cluster *c)
{
    bool lacks = !reconciler_of(c)->orphans_checked || !list_empty(&reconciler_of(c)->waiting);

    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        struct journal_group state;
        journal_get(cluster_options(c)->journal, r->raft_group_id, &state);
        const struct partition_meta *partition = partition_of(c, r->raft_group_id);
        if (is_held(r))
            return true;
        if (r->state == REPLICA_RUNNING && partition != NULL && is_only_voter(partition, &state))
            return false;
        lacks |= state.wiped;
    }
    return lacks;
}

static void follow_empty_losses(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    uint64_t now_ns = env_now_ns(cluster_env(c));
    if (now_ns < r->next_loss_check_ns)
        return;

    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(c), &count);
    bool stands_in = false;
    for (size_t i = 0; i < count; i++) {
        struct replica *replica =
            is_unfinished_empty_loss(losses[i]) ? find(r, losses[i]->raft_group_id) : NULL;
        /* Core 0 stands in for its siblings, because the former directory starts them only once it is
         * accepted. */
        stands_in |= is_unfinished_empty_loss(losses[i]) && losses[i]->state == LOSS_OPEN &&
                     losses[i]->node_id != cluster_self(c) &&
                     host_of_node(losses[i]->node_id) == cluster_self(c);
        if (replica == NULL)
            continue;

        const struct partition_meta *partition = partition_of(c, replica->raft_group_id);
        r->next_loss_check_ns = now_ns + loss_check_interval_ns;
        if (replica->state == REPLICA_RUNNING) {
            struct raft_group *g = cluster_options(c)->replicas->group(cluster_options(c)->replicas_data,
                                                                       replica->raft_group_id);
            if (g != NULL && raft_group_role(g) == RAFT_GROUP_LEADER)
                known_loss_end(c, losses[i]->id);
        } else if (partition != NULL && !holder_awaits_acceptance(c, partition)) {
            reconciler_note_loss_recorded(c, replica->raft_group_id);
        } else {
            stands_in |= is_held(replica);
        }
    }

    enum claim_lack lack = stands_in ? LACKS_ONLY_REPLICA : LACKS_NOTHING;
    if (!stands_in && rpc_is_refilling(cluster_options(c)->rpc) && lacks_copies(c)) {
        r->next_loss_check_ns = now_ns + loss_check_interval_ns;
        lack = LACKS_COPIES;
    }
    rpc_report_lack(cluster_options(c)->rpc, lack);
}

void reconciler_note_loss_recorded(struct cluster *c, uint64_t raft_group_id)
{
    struct replica *replica = find(reconciler_of(c), raft_group_id);
    if (replica != NULL && is_held(replica)) {
        list_push(&reconciler_of(c)->waiting, &replica->node);
        cluster_wake(c);
    }
}

/* ---- starting ---- */

/* Returns false for an initial voter of a partition that has never changed, and for an only replica, which
 * has no other replica to copy from. */
static bool joins(const struct cluster *c, const struct partition_meta *partition)
{
    struct node_set voters = partition_voters(partition);
    return !node_set_has(&voters, cluster_self(c)) ||
           (partition->members_index != 0 && partition->replica_count > 1);
}

/* Returns the preferred leader or, if its disk is slow, the next replica. */
static uint32_t first_leader(const struct cluster *c, const struct partition_meta *partition)
{
    bool skips = partition->replica_count > 1 && cluster_node_disk_is_slow(c, partition->replicas[0]);
    return partition->replicas[skips ? 1 : 0];
}

/* Returns true if the replica is new (it has never seen a term) and is the preferred leader. Such a replica
 * campaigns without waiting for an election timeout. */
static bool should_campaign(const struct cluster *c, const struct partition_meta *partition)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    return state.term == 0 && !state.corrupt && first_leader(c, partition) == cluster_self(c) &&
           !joins(c, partition);
}

/* Returns true if a mark in the journal keeps the replica stopped until the operator intervenes. */
static bool hold_for_operator(struct cluster *c, struct replica *replica)
{
    char name[REPLICA_NAME_SIZE];
    if (!cluster_replica_is_contradicted(c, replica->raft_group_id)) {
        return false;
    }
    LOG(cluster_logger(c), LOG_ERROR,
        "a contradicted replica stays stopped; see docs/how-to/lost-majority.md", "group=%s",
        replica_name(c, replica->raft_group_id, name));
    replica->state = REPLICA_FAILED;
    replica->retry_ns = UINT64_MAX;
    return true;
}

static void start(struct cluster *c, struct replica *replica)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(cluster_metadata(c), replica->raft_group_id, &partition);
    /* The topic was deleted while the replica was queued. The next reconciliation removes the replica. */
    if (topic == NULL) {
        (void)fail(c, replica, retry_pause_ns);
        return;
    }
    if (hold_for_operator(c, replica)) {
        return;
    }
    if (holder_awaits_acceptance(c, partition)) {
        report_displacement(c, topic, partition);
        return;
    }

    holder_note_start(c, replica->raft_group_id);
    replica->state = REPLICA_STARTING;
    struct replica_start options = {.campaign_immediately = should_campaign(c, partition),
                                    .joins = joins(c, partition)};
    replica->config = topic->config;
    replica->start_offset = partition->start_offset;
    replica->offset_floor = loss_floor_of_log(topic, partition).offset;
    reconciler_of(c)->starting++;
    /* The callback may call cluster_replica_started synchronously. */
    cluster_options(c)->replicas->start(cluster_options(c)->replicas_data, topic, partition, options);
}

static void start_next(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    while (!list_empty(&r->waiting)) {
        struct replica *replica = LIST_ITEM(list_first(&r->waiting), struct replica, node);
        if (r->starting >= (replica->is_established ? OPENING_MAX : CREATING_MAX) || loss_report_is_due(c)) {
            break;
        }
        list_remove(&replica->node);
        start(c, replica);
    }
}

/* Forces a full comparison if the topic was deleted, changed or moved while the replica was starting. */
static void check_after_start(struct cluster *c, struct replica *replica)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(cluster_metadata(c), replica->raft_group_id, &partition);
    if (topic == NULL && replica->state == REPLICA_RUNNING && cluster_phase(c) == CLUSTER_RUNNING &&
        may_erase(c, replica->raft_group_id)) {
        reconciler_queue_stop(reconciler_of(c), replica, true);
    } else if (topic == NULL || !is_current(replica, topic, partition) ||
               !partition_has_replica(partition, cluster_self(c))) {
        reconciler_of(c)->has_run = false;
    }
    if (topic != NULL && replica->state == REPLICA_RUNNING) {
        note_placement(c, replica, partition);
    }
}

static void retry_start(struct cluster *c, struct replica *replica)
{
    char name[REPLICA_NAME_SIZE];
    uint64_t pause_ms = fail(c, replica, retry_pause_ns);
    LOG(cluster_logger(c), LOG_ERROR, "cannot start a replica, will try again",
        "group=%s error=%s after_ms=%" PRIu64 " failures=%u", replica_name(c, replica->raft_group_id, name),
        error_name(replica->failure), pause_ms, replica->retry.failures);
}

void cluster_replica_started(struct cluster *c, uint64_t raft_group_id, int status)
{
    struct replica *replica = find(reconciler_of(c), raft_group_id);
    if (replica == NULL || replica->state != REPLICA_STARTING) {
        return;
    }

    ASSERT(reconciler_of(c)->starting > 0);
    reconciler_of(c)->starting--;
    if (status == 0) {
        replica->state = REPLICA_RUNNING;
        replica->has_caught_up = false;
        retry_note_success(&replica->retry, env_now_ns(cluster_env(c)));
        known_loss_report_cut(c, replica->raft_group_id); /* An earlier process may have left it. */
    } else {
        replica->failure = status;
        if (!hold_for_operator(c, replica)) {
            retry_start(c, replica);
        }
    }
    check_after_start(c, replica);
    cluster_wake(c);
}

static void retry_failed(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    uint64_t now = env_now_ns(cluster_env(c));
    if (r->retry_ns == 0 || now < r->retry_ns) {
        return;
    }
    r->retry_ns = 0;
    for (struct replica *replica = r->replicas; replica != NULL; replica = replica->hh.next) {
        if (replica->state != REPLICA_FAILED) {
            continue;
        }
        if (replica->retry_ns > now) {
            retry_at(r, replica->retry_ns);
            continue;
        }
        replica->state = REPLICA_WAITING;
        list_push(&r->waiting, &replica->node);
    }
}

/* ---- comparing the metadata with the local replicas ---- */

/* Returns true if this node has caught up with a controller's metadata since it started. */
static bool has_caught_up(const struct cluster *c)
{
    return reconciler_of(c)->orphans_checked ||
           (cluster_controller(c) != 0 && metadata_log_caught_up(cluster_metadata_log(c)));
}

/* Returns false while opening the replica could bring back a deleted or moved one. After a restart the
 * metadata begins at its last snapshot, which may predate a deletion that this node has begun or completed.
 * Existing replicas do not wait, so they can serve without a controller. These wait for current metadata:
 * - A replica without local state, or a wiped one, whose erasure may have begun.
 * - An only voter. After a crash during its erasure, it would continue with the remains of its log.
 * - A replica in a forced recovery. If its log is empty, it surveys the voters that the metadata names when
 *   it opens, and a voter that has since moved away never responds. */
static bool may_open(const struct cluster *c, const struct partition_meta *partition)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    bool has_state = state.term != 0 || state.corrupt;
    bool may_be_erased = state.wiped || is_only_voter(partition, &state);
    return (has_state && !may_be_erased && state.mark != JOURNAL_MARK_RECOVER) || has_caught_up(c);
}

static void reconcile_partition(struct cluster *c, const struct topic_meta *topic,
                                const struct partition_meta *partition)
{
    struct reconciler *r = reconciler_of(c);
    struct replica *replica = find(r, partition->raft_group_id);
    if (replica == NULL && !may_open(c, partition)) {
        r->has_deferred = true;
        return;
    }
    if (replica == NULL) {
        replica = add(r, partition->raft_group_id);
        replica->is_established = !r->orphans_checked;
        list_push(&r->waiting, &replica->node);
    }
    if (replica->state == REPLICA_RUNNING) {
        note_placement(c, replica, partition);
    }
    if (replica->state == REPLICA_RUNNING && !is_current(replica, topic, partition)) {
        replica->config = topic->config;
        replica->start_offset = partition->start_offset;
        replica->offset_floor = loss_floor_of_log(topic, partition).offset;
        cluster_options(c)->replicas->configure(cluster_options(c)->replicas_data, topic, partition);
    }
}

/* Stops a replica that the partition no longer needs. The rest of its removal follows in
 * cluster_replica_stopped. */
static void reconcile_unnamed(struct cluster *c, const struct partition_meta *partition)
{
    struct replica *replica = find(reconciler_of(c), partition->raft_group_id);
    if (replica != NULL && !is_in_transition(replica) && removal_is_allowed(c, partition)) {
        reconciler_queue_stop(reconciler_of(c), replica, false);
    }
}

struct comparison {
    struct cluster *cluster;
    uint64_t since; /* The metadata version that the replicas already match. */
};

/* Skips the unchanged partitions, because each step of each move changes the topic. */
static void reconcile_topic(void *data, const struct topic_meta *topic)
{
    const struct comparison *comparison = data;
    struct cluster *c = comparison->cluster;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *partition = &topic->partitions[i];
        if (topic->changed_entirely <= comparison->since && partition->changed <= comparison->since) {
            continue;
        }
        if (partition_has_replica(partition, cluster_self(c))) {
            reconcile_partition(c, topic, partition);
        } else {
            reconcile_unnamed(c, partition);
        }
    }
}

static bool was_deleted(const void *metadata, uint64_t raft_group_id)
{
    return metadata_group_was_deleted(metadata, raft_group_id);
}

static void stop_if_deleted(struct cluster *c, struct replica *replica)
{
    if (replica != NULL && !is_in_transition(replica) && partition_of(c, replica->raft_group_id) == NULL) {
        reconciler_queue_stop(reconciler_of(c), replica, may_erase(c, replica->raft_group_id));
    }
}

static void on_group_deleted(void *data, uint64_t raft_group_id)
{
    struct cluster *c = data;
    reconciler_of(c)->deleted_groups++;
    stop_if_deleted(c, find(reconciler_of(c), raft_group_id));
}

static void stop_deleted(struct cluster *c)
{
    enum { LEADERS_PER_DELETION = 64 };
    struct reconciler *r = reconciler_of(c);
    const struct metadata *m = cluster_metadata(c);
    const struct change_visitor visitor = {.group_deleted = on_group_deleted};
    bool checks_all = !metadata_read_changes(m, &r->change_cursor, visitor, c) || !r->has_run;
    for (struct replica *replica = r->replicas, *next; checks_all && replica != NULL; replica = next) {
        next = replica->hh.next;
        stop_if_deleted(c, replica);
    }
    /* A late announcement adds a deleted group again, so the table needs a pass, which is amortized. */
    if (checks_all || r->deleted_groups * LEADERS_PER_DELETION > metadata_partition_count(m)) {
        r->deleted_groups = 0;
        consensus_evict_deleted_groups(cluster_options(c)->consensus, was_deleted, m);
    }
}

/* Reconciles only the topics that changed since the last run, because a cluster may have thousands. */
static void compare(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    const struct metadata *m = cluster_metadata(c);
    uint64_t since = r->has_run ? r->version : 0;
    metadata_each_changed_topic(m, since, reconcile_topic, &(struct comparison){c, since});
    stop_deleted(c);
    r->version = metadata_version(m);
    r->has_run = true;
}

/* ---- orphans ---- */

/* Erases the files of a Raft group that was deleted while this node was down. All other files are kept. */
static void check_orphan(void *data, uint64_t raft_group_id)
{
    struct cluster *c = data;
    if (!may_erase(c, raft_group_id) || find(reconciler_of(c), raft_group_id) != NULL) {
        return;
    }
    char name[REPLICA_NAME_SIZE];
    LOG(cluster_logger(c), LOG_INFO, "erasing the files of a deleted partition", "group=%s",
        replica_name(c, raft_group_id, name));
    reconciler_queue_stop(reconciler_of(c), add(reconciler_of(c), raft_group_id), true);
}

/* Handles the directory of a partition that exists, but does not name this node. If the replica knows newer
 * members than the metadata, it may be needed, and runs until the metadata has decided. */
static void check_directory(void *data, uint64_t raft_group_id)
{
    struct cluster *c = data;
    const struct partition_meta *partition = partition_of(c, raft_group_id);
    if (partition == NULL) {
        check_orphan(c, raft_group_id);
    } else if (partition_has_replica(partition, cluster_self(c)) ||
               find(reconciler_of(c), raft_group_id) != NULL) {
        return;
    } else if (removal_metadata_is_behind(c, partition)) {
        list_push(&reconciler_of(c)->waiting, &add(reconciler_of(c), raft_group_id)->node);
    } else if (removal_is_allowed(c, partition)) {
        removal_begin(c, add(reconciler_of(c), raft_group_id), partition);
    }
}

/* --force-recover also marks the tombstones of moved replicas, which must not start another recovery if they
 * return. */
static void clear_unused_recovery_mark(void *data, uint64_t raft_group_id)
{
    struct cluster *c = data;
    const struct partition_meta *partition = partition_of(c, raft_group_id);
    struct journal_group state;
    journal_get(cluster_options(c)->journal, raft_group_id, &state);
    if (state.mark == JOURNAL_MARK_RECOVER && partition != NULL &&
        !partition_has_replica(partition, cluster_self(c)) && find(reconciler_of(c), raft_group_id) == NULL) {
        journal_put_mark(cluster_options(c)->journal, raft_group_id, JOURNAL_MARK_NONE);
    }
}

/* Scans the data directory and the journal for deleted and moved partitions. This runs once, after this node
 * has caught up with the metadata. */
static void check_orphans(struct cluster *c)
{
    if (reconciler_of(c)->orphans_checked || !has_caught_up(c)) {
        return;
    }
    reconciler_of(c)->orphans_checked = true;
    int rc = data_dir_each_group(cluster_options(c)->data_dir, check_directory, c);
    if (rc != 0) {
        LOG(cluster_logger(c), LOG_WARN, "cannot list the data directory", "error=%s", error_name(rc));
    }
    journal_each(cluster_options(c)->journal, check_orphan, c);
    journal_each(cluster_options(c)->journal, clear_unused_recovery_mark, c);
}

void cluster_erase_orphans(struct cluster *c)
{
    if (cluster_phase(c) == CLUSTER_RUNNING && reconciler_of(c)->orphans_checked) {
        (void)data_dir_each_group(cluster_options(c)->data_dir, check_orphan, c);
        journal_each(cluster_options(c)->journal, check_orphan, c);
        cluster_wake(c);
    }
}

/* ---- recovery after a disk replacement ---- */

/* Marks the replica as wiped if the journal has no state for it. The old disk may have held the replica, so
 * it must not vote or lead until a leader has brought it up to date. A partition with a single replica has no
 * other leader. Unless this directory held it last, it waits for that one or for an operator (decision 14).
 */
static void mark_wiped(struct cluster *c, const struct partition_meta *partition)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    const bool is_empty = state.term == 0 && !state.corrupt;
    if (is_empty && partition->replica_count > 1) {
        journal_put_wiped(cluster_options(c)->journal, partition->raft_group_id);
        return;
    }

    /* mark_superseded has marked the replicas that have another voter. */
    const bool has_leader_elsewhere = partition->replica_count > 1 && state.wiped;
    if (has_leader_elsewhere || !holder_check(c, partition->raft_group_id)) {
        return;
    }

    char name[REPLICA_NAME_SIZE];
    LOG(cluster_logger(c), LOG_ERROR,
        "the only replica of this partition is on this node's former disk, so the partition stays stopped",
        "group=%s", replica_name(c, partition->raft_group_id, name));
}

static void mark_topic_wiped(void *data, const struct topic_meta *topic)
{
    struct cluster *c = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        if (partition_has_replica(&topic->partitions[i], cluster_self(c))) {
            mark_wiped(c, &topic->partitions[i]);
        }
    }
}

/* A former directory has replicas of its own, which lack the votes and acknowledgements of its successor.
 * They keep their records. An only voter has promised nothing to another replica; see mark_wiped. */
static void mark_superseded(void *data, uint64_t raft_group_id)
{
    struct cluster *c = data;
    const struct partition_meta *partition = partition_of(c, raft_group_id);
    if (partition == NULL || !partition_has_replica(partition, cluster_self(c)) ||
        partition->replica_count == 1)
        return;

    struct journal_group state;
    journal_get(cluster_options(c)->journal, raft_group_id, &state);
    const struct node_set voters = partition_voters(partition);
    if (voters.count > 1 || !node_set_has(&voters, cluster_self(c)) || !is_only_voter(partition, &state))
        journal_put_wiped(cluster_options(c)->journal, raft_group_id);
}

void reconciler_mark_all_wiped(struct cluster *c)
{
    journal_each(cluster_options(c)->journal, mark_superseded, c);
    metadata_each_stored_topic(cluster_metadata(c), mark_topic_wiped, c);
}

/* ---- main loop ---- */

bool reconciler_close_step(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    ASSERT(cluster_phase(c) == CLUSTER_CLOSING);
    limit_report(cluster_env(c), LIMIT_REPLICAS, r, 0);

    struct replica *replica;
    struct replica *next;
    HASH_ITER (hh, r->replicas, replica, next) {
        if (replica->state == REPLICA_RUNNING) {
            reconciler_queue_stop(r, replica, false);
        } else if (replica->state == REPLICA_WAITING || replica->state == REPLICA_FAILED) {
            drop(r, replica);
        } else if (replica->state == REPLICA_MARKING) {
            journal_wait_stop(&replica->marking);
            drop(r, replica);
        }
    }
    stop_next(c);
    return reconciler_is_empty(r);
}

void reconciler_run(struct cluster *c)
{
    struct reconciler *r = reconciler_of(c);
    limit_report(cluster_env(c), LIMIT_REPLICAS, r,
                 cluster_phase(c) == CLUSTER_RUNNING ? HASH_COUNT(r->replicas) : 0);
    if (cluster_phase(c) != CLUSTER_RUNNING) {
        return;
    }
    if (!metadata_log_joined(cluster_metadata_log(c))) {
        return;
    }
    if (metadata_version(cluster_metadata(c)) < r->version) {
        /* The metadata is being reloaded. Topics that are still missing from it must not be treated as
         * deleted. */
        return;
    }
    if (r->has_deferred && has_caught_up(c)) {
        r->has_deferred = r->has_run = false;
    }
    if (!r->has_run || r->version != metadata_version(cluster_metadata(c))) {
        compare(c);
    }
    check_orphans(c);
    follow_empty_losses(c);
    retry_failed(c);
    start_next(c);
    stop_next(c);
}

bool replica_is_learner(const struct cluster *c, const struct replica *r)
{
    const struct metadata *m = cluster_metadata(c);
    const struct partition_meta *partition;
    if (metadata_move_count(m) == 0 || metadata_topic_by_group(m, r->raft_group_id, &partition) == NULL) {
        return false;
    }
    const struct node_set voters = partition_voters(partition);
    return !node_set_has(&voters, cluster_self(c));
}
