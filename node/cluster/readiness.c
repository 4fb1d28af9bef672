/* Decides whether this node is ready to serve its replicas, as reported by /readyz.
 *
 * A replica that has caught up once stays ready during leader changes and normal replication lag. It stops
 * being ready only if it needs segment files from its leader, stops, or falls behind on a full disk. A
 * replica that is created while the node runs affects readiness only after it has first caught up. As a
 * result, load balancers and rolling restarts react to node failures, but not to elections or new topics. */
#include "node/cluster/readiness.h"
#include "node/cluster/access_state.h"
#include "node/cluster/catch_up.h"
#include "node/cluster/cluster.h"
#include "node/cluster/membership.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/nodes/cores.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/role/role.h"
#include "node/cluster/routing/lease_state.h"
#include "node/rpc/cluster_level.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A node that has no controller for longer than this is considered cut off from the majority. A normal
 * election takes less time. */
static const uint64_t election_grace_ns = 3000 * NS_PER_MS;

struct tally {
    unsigned total;
    unsigned not_running;
    unsigned behind;
    struct raft_group_backlog backlog; /* The total backlog of all local replicas. */
};

/* Updates `has_caught_up` and returns it. A replica with a full disk can fall behind at any moment, so it is
 * rechecked on every call. If the disks of all replicas are full, the log cannot grow and the replica stays
 * caught up. */
static bool update_caught_up(const struct raft_group *group, bool *has_caught_up)
{
    bool stays = *has_caught_up && !raft_group_disk_is_full(group);
    *has_caught_up = !raft_group_catching_up(group) && (stays || raft_group_caught_up(group));
    return *has_caught_up;
}

static bool replica_failed(const struct replica *r, const struct raft_group *group)
{
    return r->state == REPLICA_FAILED || r->will_reopen ||
           (group != NULL && raft_group_role(group) == RAFT_GROUP_FAILED);
}

static struct raft_group *running_group(const struct cluster *c, const struct replica *r)
{
    return r->state == REPLICA_RUNNING
               ? cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, r->raft_group_id)
               : NULL;
}

unsigned readiness_failed(const struct cluster *c)
{
    unsigned failed = cluster_metadata_log(c)->has_failed ? 1 : 0;
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        failed += replica_failed(r, running_group(c, r)) ? 1 : 0;
    }
    return failed;
}

unsigned readiness_disk_full(const struct cluster *c)
{
    const struct raft_group *metadata = cluster_metadata_log(c)->group;
    unsigned disk_full = metadata != NULL && raft_group_disk_is_full(metadata) ? 1 : 0;
    if (!consensus_disk_is_full(cluster_options(c)->consensus)) {
        return disk_full;
    }
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        struct raft_group *group = running_group(c, r);
        disk_full += group != NULL && raft_group_disk_is_full(group) ? 1 : 0;
    }
    return disk_full;
}

struct contradicted_count {
    const struct cluster *cluster;
    unsigned replicas;
};

static void count_contradicted(void *data, uint64_t raft_group_id)
{
    struct contradicted_count *count = data;
    count->replicas += cluster_replica_is_contradicted(count->cluster, raft_group_id) ? 1 : 0;
}

unsigned readiness_contradicted(const struct cluster *c)
{
    struct contradicted_count count = {.cluster = c};
    journal_each(cluster_options(c)->journal, count_contradicted, &count);
    return count.replicas;
}

bool readiness_awaits_bootstrap(const struct cluster *c, char *peers, size_t peers_size)
{
    return cluster_metadata_log(c)->group != NULL &&
           raft_group_awaits_bootstrap(cluster_metadata_log(c)->group, peers, peers_size);
}

#define FORK_HINT ". Keeping one history discards what only the other has: see `flotilla cluster losses`"

/* Reports replicas whose committed entries conflict with a leader's. Returns true if there are any. */
static bool check_contradictions(const struct cluster *c, struct problem_list *list)
{
    unsigned contradicted = readiness_contradicted(c);
    if (cluster_replica_is_contradicted(c, METADATA_GROUP_ID)) {
        problem_add(list, PROBLEM_REPLICA_CONTRADICTED,
                    "the metadata replica is stopped: a leader contradicts its committed entries" FORK_HINT);
    } else if (contradicted > 0) {
        problem_add_count(list, PROBLEM_REPLICA_CONTRADICTED,
                          "%u replicas are stopped: a leader contradicts their committed records" FORK_HINT,
                          contradicted);
    }
    return contradicted > 0;
}

/* The Raft groups that wait because of a doubtful last write. */
struct doubts {
    unsigned count;
    uint32_t awaited; /* A node for which the first one waits. */
    char names[240];
};

static void add_doubt(const struct cluster *c, uint64_t raft_group_id, const struct raft_group *group,
                      struct doubts *d)
{
    enum { NAMED_MAX = 4 };
    char name[REPLICA_NAME_SIZE];
    uint32_t awaited = group != NULL ? raft_group_awaited_voter(group) : 0;
    if (awaited == 0 || d->count++ >= NAMED_MAX) {
        return;
    }

    size_t size = strlen(d->names);
    d->awaited = d->count == 1 ? awaited : d->awaited;
    snprintf(d->names + size, sizeof d->names - size, "%s%s", size > 0 ? ", " : "",
             raft_group_id == METADATA_GROUP_ID ? "the metadata" : replica_name(c, raft_group_id, name));
}

static void check_doubts(const struct cluster *c, struct problem_list *list)
{
    struct doubts d = {0};
    add_doubt(c, METADATA_GROUP_ID, cluster_metadata_log(c)->group, &d);
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        add_doubt(c, r->raft_group_id, running_group(c, r), &d);
    }

    if (d.count > 0) {
        problem_add_count(list, PROBLEM_DOUBTFUL_WRITE,
                          "%u replica%s for node %" PRIu32
                          ", which may have the last write before the crash: %s",
                          d.count, d.count == 1 ? " waits" : "s wait", host_of_node(d.awaited), d.names);
    }
}

static bool is_leaving(const struct replica *r)
{
    return (r->state == REPLICA_LEAVING || r->state == REPLICA_STOPPING) && !r->will_reopen;
}

/* A partition that waits for a decision on a loss is stopped on all of its nodes. If that made them unready,
 * a load balancer would cut the clients off from every other partition. The problem `data_loss` reports it.
 */
static bool awaits_operator(const struct cluster *c, const struct replica *r)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(c), &count);
    for (size_t i = 0; i < count; i++) {
        if (losses[i]->raft_group_id == r->raft_group_id && losses[i]->state == LOSS_OPEN &&
            (losses[i]->effects & LOSS_STOPS_PARTITION) != 0) {
            return true;
        }
    }
    return false;
}

static enum problem_kind kind_of_failure(int error)
{
    return error == ERR_IO ? PROBLEM_DISK_FAILED : PROBLEM_REPLICA_STOPPED;
}

static void check_failures(const struct cluster *c, struct problem_list *list)
{
    const struct replica *first = NULL;
    unsigned total = 0, failed = 0;
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        total += is_leaving(r) ? 0 : 1;
        if (!is_leaving(r) && replica_failed(r, running_group(c, r)) && !awaits_operator(c, r) &&
            failed++ == 0) {
            first = r;
        }
    }
    if (cluster_metadata_log(c)->has_failed) {
        problem_add(list, kind_of_failure(cluster_metadata_log(c)->failure),
                    "the metadata replica failed (%s), and %u of %u other replicas",
                    error_text(cluster_metadata_log(c)->failure), failed, total);
    } else if (first != NULL) {
        char name[REPLICA_NAME_SIZE];
        const char *reason = "";
        const struct raft_group *group = running_group(c, first);
        int error = group != NULL ? raft_group_failure(group, &reason) : first->failure;
        problem_add_count(list, kind_of_failure(error), "%u of %u replicas failed%s; %s: %s", failed, total,
                          error == ERR_IO ? " after a disk error" : "",
                          replica_name(c, first->raft_group_id, name),
                          reason[0] != '\0' ? reason : error_text(error != 0 ? error : ERR_UNKNOWN));
    }
}

static void count(const struct cluster *c, struct replica *r, struct tally *tally)
{
    if (is_leaving(r) || replica_is_learner(c, r)) {
        return;
    }
    tally->total++;
    const struct raft_group *group = running_group(c, r);
    if (replica_failed(r, group)) {
        return;
    }
    if (group != NULL) {
        raft_group_add_backlog(group, &tally->backlog);
    }
    if (group == NULL) {
        tally->not_running += r->is_established && !awaits_operator(c, r) ? 1 : 0;
    } else if (!update_caught_up(group, &r->has_caught_up)) {
        tally->behind += r->is_established && !awaits_operator(c, r) ? 1 : 0;
    } else {
        r->is_established = true;
    }
}

static void check_replicas(struct cluster *c, struct problem_list *list)
{
    struct tally tally = {0};
    for (struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        count(c, r, &tally);
    }
    if (tally.not_running > 0) {
        problem_add_count(list, PROBLEM_STARTING, "%u of %u replicas are starting", tally.not_running,
                          tally.total);
    }
    const struct raft_group_backlog *b = &tally.backlog;
    if (tally.behind > 0 && b->missing > 0) {
        problem_add_count(list, PROBLEM_CATCHING_UP,
                          "%u of %u replicas are catching up: %" PRIu64 "%% done, %" PRIu64
                          " batches remaining",
                          tally.behind, tally.total, 100 * b->stored / (b->stored + b->missing), b->missing);
    } else if (tally.behind > 0) {
        problem_add_count(list, PROBLEM_CATCHING_UP,
                          "%u of %u replicas are catching up: waiting for their leaders", tally.behind,
                          tally.total);
    }
}

/* Resets the caught-up state of all replicas. A node that was cut off from the majority cannot know which
 * entries it has missed. */
static void reset_caught_up(struct cluster *c)
{
    *readiness_of(c) = (struct readiness){.lost_ns = readiness_of(c)->lost_ns};
    for (struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        r->has_caught_up = false;
    }
}

static bool has_controller(struct cluster *c)
{
    struct readiness *readiness = readiness_of(c);
    uint64_t now = env_now_ns(cluster_env(c));
    readiness_step(c);
    if (readiness->lost_ns == 0) {
        readiness->had_controller = true;
    } else if (now - readiness->lost_ns >= election_grace_ns) {
        reset_caught_up(c);
    }
    return readiness->had_controller;
}

void readiness_step(struct cluster *c)
{
    struct readiness *readiness = readiness_of(c);
    if (cluster_node_alive(c, cluster_controller(c))) {
        readiness->lost_ns = 0;
    } else if (readiness->lost_ns == 0) {
        readiness->lost_ns = env_now_ns(cluster_env(c));
    }
}

static void report_no_controller(const struct cluster *c, struct problem_list *list)
{
    char reason[256];
    const struct node_set *voters = &peers_of(c)->voters;
    struct error error;
    if (rpc_is_too_old(cluster_options(c)->rpc, &error)) {
        problem_add(list, PROBLEM_VERSION_TOO_OLD, "%s", error.message);
    } else if (readiness_awaits_bootstrap(c, reason, sizeof reason)) {
        problem_add(list, PROBLEM_AWAITING_BOOTSTRAP, "this node is empty and waits for its peers: %s",
                    reason);
    } else if (!cluster_reaches_majority(c)) {
        problem_add(list, PROBLEM_NO_MAJORITY, "no controller: a majority of the %s is unreachable",
                    voters->count < peers_host_count(c) ? "voting nodes" : "nodes");
    } else if (!raft_group_joined(cluster_metadata_log(c)->group) &&
               raft_group_catching_up(cluster_metadata_log(c)->group)) {
        problem_add(list, PROBLEM_NO_CONTROLLER,
                    "no controller: this node has lost its disk and waits for a majority of intact nodes");
    } else {
        problem_add(list, PROBLEM_NO_CONTROLLER, "no controller, although %u of %u nodes are reachable",
                    cluster_reached_voters(c), voters->count);
    }
}

/* Metadata that is still being loaded after a restart may show a join that ended long ago. */
static bool is_joining(struct cluster *c)
{
    const Flotilla__NodeRecord *self = metadata_node(cluster_metadata(c), cluster_self(c));
    /* A surplus core that was removed must not affect its host while it stops. */
    bool is_member = self != NULL ? self->state != NODE_JOINING
                                  : core_of_node(cluster_self(c)) != 0 && cluster_metadata_loaded(c);
    return cluster_options(c)->joins && !is_member &&
           (cluster_metadata_current(c) || !metadata_log_joined(cluster_metadata_log(c)));
}

/* Returns true if the metadata is current enough to list the replicas that this node must run. Otherwise adds
 * the reason to `list`. */
static bool check_metadata(struct cluster *c, struct problem_list *list)
{
    const struct metadata *m = cluster_metadata(c);
    membership_check_loaded(c);
    access_state_check_ready(c);
    if (is_joining(c)) {
        problem_add(list, PROBLEM_JOINING, "this node is joining the cluster: %s",
                    cluster_metadata_loaded(c) && cores_are_awaited(c) ? "its other cores are starting"
                    : cluster_node_alive(c, cluster_controller(c))
                        ? "it copies the metadata"
                        : "the controller has not contacted it yet");
    } else if (!has_controller(c)) {
        report_no_controller(c, list);
    } else if (!update_caught_up(cluster_metadata_log(c)->group, &readiness_of(c)->metadata_caught_up)) {
        problem_add(list, PROBLEM_CATCHING_UP, "the metadata is catching up");
    } else if (!cluster_clock_trusted(c)) {
        problem_add(
            list, PROBLEM_STARTING,
            "the cluster time is not known yet; if this lasts, correct the clocks or start all nodes");
    } else if (!cluster_metadata_loaded(c)) {
        problem_add(list, PROBLEM_STARTING, "the nodes are not registered yet");
    } else if (cores_are_awaited(c)) {
        problem_add(list, PROBLEM_STARTING, "the node's other cores are starting");
    } else if (metadata_topic(m, OFFSETS_TOPIC) == NULL) {
        problem_add(list, PROBLEM_STARTING, OFFSETS_TOPIC " is not created yet");
    } else if (cluster_is_checking_role(c)) {
        problem_add(list, PROBLEM_STARTING, "the node is reading its archive, to rule out a promotion");
    } else if (!cluster_access_ready(c)) {
        problem_add(list, PROBLEM_STARTING, "the users and ACLs are not loaded yet");
    } else if (reconciler_of(c)->has_deferred ||
               (!readiness_of(c)->was_ready && reconciler_of(c)->version != metadata_version(m))) {
        problem_add(list, PROBLEM_STARTING, "replicas are being started");
    } else {
        return true;
    }
    return false;
}

/* A copy of the metadata lacks the voters of the metadata log, and a lease needs the current ones. */
bool readiness_disk_is_stalled(const struct cluster *c)
{
    return slow_disk_of(c)->check.is_slow &&
           (catch_up_of(c)->is_slow || (routing_lease_is_denied(c) && cluster_metadata_is_confirmed(c)));
}

void readiness_check(struct cluster *c, struct problem_list *list)
{
    if (cluster_phase(c) != CLUSTER_RUNNING) {
        problem_add(list, PROBLEM_STARTING, "the node is starting or shutting down");
        return;
    }
    check_doubts(c, list);
    if (readiness_disk_is_stalled(c)) {
        problem_add(list, PROBLEM_DISK_STALLED,
                    "the metadata waits for the slow disk, so this node cannot route messages to queues");
    }
    if (!check_contradictions(c, list)) {
        check_failures(c, list);
    }
    if (cluster_metadata_log(c)->has_failed) {
        readiness_of(c)->metadata_caught_up = false; /* The reopened replica must catch up again. */
    } else if (check_metadata(c, list)) {
        check_replicas(c, list);
        readiness_of(c)->was_ready = list->count == 0;
    }
}
