/* Reports the losses that no running replica can report. The checks for LOSS_REMOVED_REPLICA and LOSS_FORK
 * compare the table with the journal and the metadata, so neither a restart nor a new controller loses a
 * report. Each node that has rejected a copy reports LOSS_REJECTED_COPY from its memory. */
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { CHECK_INTERVAL_MS = 1000, COMMANDS_PER_CHECK = 128 };

struct replica_check {
    struct cluster *cluster;
    unsigned due; /* The commands whose effect the table lacks. The first COMMANDS_PER_CHECK are sent. */
};

static Flotilla__KnownLoss describe(enum loss_kind kind, uint64_t raft_group_id, uint64_t occurrence)
{
    Flotilla__KnownLoss loss = FLOTILLA__KNOWN_LOSS__INIT;
    loss.kind = kind;
    loss.raft_group_id = raft_group_id;
    loss.occurrence = occurrence;
    loss.end_offset = -1;
    loss.is_final = true;
    return loss;
}

static void report_if_unknown(struct replica_check *check, const Flotilla__KnownLoss *loss)
{
    struct cluster *c = check->cluster;
    if (known_loss_find(cluster_metadata(c), loss) == NULL && check->due++ < COMMANDS_PER_CHECK)
        known_loss_report(c, loss);
}

/* ---- forks ---- */

/* Returns the hosts that may run on older copies of their disks. Either side of a fork can win. But a copy
 * begins with a start, so a node that was contradicted on entries from before its start is the original. */
static struct node_set find_suspects(const struct cluster *c, struct node_set voters)
{
    struct node_set suspects = node_set_hosts(&voters);
    if (!consensus_has_forked_since_start(cluster_options(c)->consensus))
        node_set_remove(&suspects, host_of_node(cluster_self(c)));
    return suspects;
}

/* The term of a stopped replica is constant, and a later fork has a higher one. The result points into
 * `suspects`. */
static Flotilla__KnownLoss describe_fork(const struct cluster *c, uint64_t raft_group_id,
                                         struct node_set *suspects)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, raft_group_id, &state);

    Flotilla__KnownLoss loss = describe(LOSS_FORK, raft_group_id, state.term << 32 | cluster_self(c));
    loss.suspects = suspects->ids;
    loss.n_suspects = suspects->count;
    loss.offset_jump = loss_offset_jump(c);
    return loss;
}

static void check_fork(void *data, uint64_t raft_group_id)
{
    struct replica_check *check = data;
    const struct partition_meta *partition;
    if (!cluster_replica_is_contradicted(check->cluster, raft_group_id) ||
        metadata_topic_by_group(cluster_metadata(check->cluster), raft_group_id, &partition) == NULL)
        return;

    struct node_set suspects = find_suspects(check->cluster, partition_voters(partition));
    const Flotilla__KnownLoss loss = describe_fork(check->cluster, raft_group_id, &suspects);
    report_if_unknown(check, &loss);
}

static void on_metadata_fork_reported(void *data, int status, const Flotilla__ControllerResponse *response,
                                      bool uncertain)
{
    struct cluster *c = data;
    (void)uncertain; /* The table ignores a repetition. */
    replica_losses_of(c)->has_reported_metadata |= status == 0 && response->error == 0;
}

/* This node's table belongs to its own history, so only the controller's response confirms the report. */
static void check_metadata_fork(struct replica_check *check)
{
    struct cluster *c = check->cluster;
    if (replica_losses_of(c)->has_reported_metadata || env_sabotaged(cluster_env(c), SABOTAGE_LOSS_FORGOTTEN))
        return;

    struct node_set suspects = find_suspects(c, peers_of(c)->voters);
    Flotilla__KnownLoss loss = describe_fork(c, METADATA_GROUP_ID, &suspects);
    loss.node_id = cluster_self(c);
    loss.time_ms = cluster_time_ms(c);
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(REPORT_LOSS, .report_loss = &loss));
    check->due++;
    request_send(c, &request, CHECK_INTERVAL_MS, on_metadata_fork_reported, c);
}

/* ---- replicas on removed nodes ---- */

static bool has_only_removed_voters(const struct metadata *m, const struct partition_meta *p)
{
    const struct node_set voters = partition_voters(p);
    for (unsigned i = 0; i < voters.count; i++)
        if (!metadata_node_is_retired(m, voters.ids[i]))
            return false;
    return voters.count > 0;
}

static void check_topic(void *data, const struct topic_meta *topic)
{
    struct replica_check *check = data;
    const struct cluster *c = check->cluster;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        /* A leader shows that a move has finished, which the metadata has yet to record. */
        if (!has_only_removed_voters(cluster_metadata(c), p) ||
            cluster_node_alive(c, cluster_leader(c, p->raft_group_id, NULL)))
            continue;

        const Flotilla__KnownLoss loss =
            describe(LOSS_REMOVED_REPLICA, p->raft_group_id, partition_voters(p).ids[0]);
        report_if_unknown(check, &loss);
    }
}

/* Only `cluster recover --accept-data-loss` gives such a partition a voter again, so the operator is not
 * asked a second time. */
static void accept_recovered(struct replica_check *check)
{
    const struct metadata *m = cluster_metadata(check->cluster);
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(m, &count);
    for (size_t i = 0; i < count; i++) {
        const struct partition_meta *p;
        if (losses[i]->kind == LOSS_REMOVED_REPLICA && losses[i]->state == LOSS_OPEN &&
            metadata_topic_by_group(m, losses[i]->raft_group_id, &p) != NULL &&
            !has_only_removed_voters(m, p) && check->due++ < COMMANDS_PER_CHECK)
            known_loss_accept_with(check->cluster, losses[i], losses[i]);
    }
}

static void check_removed_replicas(struct replica_check *check)
{
    const struct cluster *c = check->cluster;
    size_t retired;
    metadata_retired_nodes(cluster_metadata(c), &retired);
    if (retired == 0 || cluster_controller(c) != cluster_self(c))
        return;

    metadata_each_stored_topic(cluster_metadata(c), check_topic, check);
    accept_recovered(check);
}

/* ---- rejected copies ---- */

/* A rejected copy keeps its generation, so all its starts and all peers report the same loss. */
static void check_rejected_copies(struct replica_check *check)
{
    const struct cluster *c = check->cluster;
    for (unsigned i = 0, hosts = peers_host_count(c); i < hosts; i++) {
        struct peer_state *peer = &peers_of(c)->entries[i];
        const struct generation copy = peer->rejected_copy;
        if (copy.directory_id == 0)
            continue;

        const Flotilla__KnownLoss loss = describe(LOSS_REJECTED_COPY, METADATA_GROUP_ID,
                                                  (copy.directory_id + copy.count) << 32 | peer->id);
        if (known_loss_find(cluster_metadata(c), &loss) != NULL)
            peer->rejected_copy = (struct generation){0};
        else
            report_if_unknown(check, &loss);
    }
}

/* ---- scheduling ---- */

static void on_timer(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct replica_losses, timer)->cluster;
    struct replica_check check = {.cluster = c};
    if (cluster_phase(c) != CLUSTER_RUNNING)
        return;

    if (cluster_replica_is_contradicted(c, METADATA_GROUP_ID)) {
        check_metadata_fork(&check);
    } else if (cluster_metadata_current(c)) {
        journal_each(cluster_options(c)->journal, check_fork, &check);
        check_removed_replicas(&check);
        check_rejected_copies(&check);
    }
    if (check.due > 0)
        replica_losses_step(c);
}

void replica_losses_step(struct cluster *c)
{
    if (!env_timer_running(&replica_losses_of(c)->timer))
        env_timer_start(cluster_env(c), &replica_losses_of(c)->timer, CHECK_INTERVAL_MS * NS_PER_MS,
                        on_timer);
}
