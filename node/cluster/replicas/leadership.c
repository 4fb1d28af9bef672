/* The leadership policy. A partition should be led by its first replica that is alive, is not draining and
 * has no slow disk.
 *
 * The current leader transfers leadership to that replica once the replica has been connected and in sync for
 * some time. Only a few transfers run concurrently, so a restarted node with thousands of partitions does not
 * cause a burst of elections. */
#include "node/cluster/replicas/leadership.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/replicas/replica_events.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    CHECK_MS = 500,
    CHECK_JITTER_MS = 100,
    MOVES_MAX = 8,
    SLOW_DISK_MOVES_MAX = 64, /* Clients are waiting for these transfers. */
};
static const uint64_t in_sync_ns = 1000 * NS_PER_MS;
static const uint64_t link_up_ns = 2000 * NS_PER_MS;
/* Minimum time as leader before a transfer. The previous leader may be about to stop, so leadership must not
 * return to it immediately. */
static const uint64_t settled_ns = 2000 * NS_PER_MS;
static const uint64_t failed_pause_ns = 3000 * NS_PER_MS;

/* ---- one transfer ---- */

/* A leadership transfer in flight. It is allocated separately because its callback can fire after the cluster
 * has closed. */
struct requested_transfer {
    struct list node;
    struct cluster *cluster; /* NULL after the cluster has closed. */
    uint64_t raft_group_id;
};

static struct leader_state *find_leader_state(struct cluster *c, uint64_t raft_group_id)
{
    if (raft_group_id == METADATA_GROUP_ID) {
        return &leadership_of(c)->metadata_log;
    }
    struct replica *replica = NULL;
    HASH_FIND(hh, reconciler_of(c)->replicas, &raft_group_id, sizeof raft_group_id, replica);
    return replica == NULL ? NULL : &replica->led;
}

static void on_transferred(void *data, int status)
{
    struct requested_transfer *t = data;
    struct cluster *c = t->cluster;
    uint64_t id = t->raft_group_id;
    list_remove(&t->node);
    free(t);
    if (c == NULL) {
        return;
    }

    ASSERT(leadership_of(c)->transfer_count > 0);
    leadership_of(c)->transfer_count--;
    leadership_of(c)->leads_only_own = false;
    struct leader_state *led = find_leader_state(c, id);
    if (led != NULL) {
        *led = (struct leader_state){.was_moved = status == 0};
    }
    if (status != 0) {
        leadership_of(c)->transfers_failed_total++;
        if (led != NULL) {
            led->not_before_ns = env_now_ns(cluster_env(c)) + failed_pause_ns;
        }
        LOG(cluster_logger(c), LOG_DEBUG, "leadership transfer failed", "group_id=%" PRIu64 " error=%s", id,
            error_name(status));
    }
    cluster_wake(c);
}

bool leadership_move(struct cluster *c, struct raft_group *group, struct leader_state *led, uint32_t target)
{
    if (!leadership_may_go_to(c, target)) {
        return false;
    }
    struct requested_transfer *t = memory_zalloc(sizeof *t);
    t->cluster = c;
    t->raft_group_id = raft_group_id(group);
    list_push(&leadership_of(c)->transfers, &t->node);
    leadership_of(c)->transfer_count++;
    led->is_moving = true;
    if (raft_group_transfer(group, target, on_transferred, t) == 0) {
        leadership_of(c)->transfers_total++;
        return true;
    }
    leadership_of(c)->transfer_count--;
    led->is_moving = false;
    list_remove(&t->node);
    free(t);
    return false;
}

/* ---- the policy ---- */

/* Returns true if any other replica would be a better leader, because this node is draining or its disk is
 * full. A leader with a full disk rejects all writes, while the other replicas could commit without it. That
 * does not apply to a group of two, whose majority includes this node. */
static bool is_unfit(const struct cluster *c, const struct raft_group *group)
{
    unsigned count;
    (void)raft_group_voters(group, &count);
    return cluster_node_draining(c, cluster_self(c)) || (count > 2 && raft_group_disk_is_full(group));
}

bool leadership_may_go_to(const struct cluster *c, uint32_t node_id)
{
    return cluster_node_alive(c, node_id) && !rpc_peer_status(cluster_options(c)->rpc, node_id).is_stopping;
}

static bool is_healthy_successor(const struct cluster *c, const struct raft_group *group, uint32_t node_id)
{
    return node_id != cluster_self(c) && raft_group_replica_in_sync(group, node_id) &&
           leadership_may_go_to(c, node_id) && !cluster_node_draining(c, node_id) &&
           !cluster_node_disk_is_slow(c, node_id);
}

bool leadership_has_fast_successor(const struct cluster *c, const struct raft_group *group)
{
    unsigned count;
    const uint32_t *voters = raft_group_voters(group, &count);
    for (unsigned i = 0; i < count; i++) {
        if (is_healthy_successor(c, group, voters[i])) {
            return true;
        }
    }
    return false;
}

bool cluster_is_connected_for(const struct cluster *c, uint32_t node_id, uint64_t duration_ns)
{
    const struct peer_state *peer = cluster_peer_state(c, node_id);
    return peer != NULL && peer->up_since_ns != 0 &&
           env_now_ns(cluster_env(c)) - peer->up_since_ns >= duration_ns;
}

/* A node may have returned with a new IP address. Clients then have the old one in a DNS cache, or wait for a
 * connection to it to time out. */
static bool clients_find(const struct cluster *c, uint32_t node_id)
{
    uint64_t delay_ms = cluster_options(c)->leader_return_delay_ms;
    return delay_ms == 0 || env_sabotaged(cluster_env(c), SABOTAGE_RETURN_UNDELAYED) ||
           cluster_is_connected_for(c, node_id, delay_ms * NS_PER_MS);
}

static bool can_serve(const struct cluster *c, const struct raft_group *group, uint32_t node_id)
{
    return clients_find(c, node_id) &&
           !consensus_peer_is_loading(cluster_options(c)->consensus, node_id, raft_group_id(group));
}

/* Returns the first other voter that is healthy, is in sync and can serve, or 0. */
static uint32_t find_successor(const struct cluster *c, const struct raft_group *group)
{
    unsigned count;
    const uint32_t *voters = raft_group_voters(group, &count);
    for (unsigned i = 0; i < count; i++) {
        if (is_healthy_successor(c, group, voters[i]) && can_serve(c, group, voters[i])) {
            return voters[i];
        }
    }
    return 0;
}

bool leadership_avoids_returned(const struct cluster *c, const struct raft_group *group, uint32_t node_id)
{
    return !can_serve(c, group, node_id) && find_successor(c, group) != 0;
}

void cluster_yield_leadership(struct cluster *c, uint64_t raft_group_id)
{
    struct leader_state *led = find_leader_state(c, raft_group_id);
    if (cluster_phase(c) == CLUSTER_CLOSING || led == NULL || led->is_moving ||
        env_now_ns(cluster_env(c)) < led->not_before_ns ||
        leadership_of(c)->transfer_count >= SLOW_DISK_MOVES_MAX || leadership_of(c)->transfer_all.is_active) {
        return;
    }
    struct raft_group *group =
        cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, raft_group_id);
    uint32_t target = group != NULL && raft_group_is_ready_leader(group) ? find_successor(c, group) : 0;
    if (target != 0 && cluster_is_connected_for(c, target, link_up_ns)) {
        (void)leadership_move(c, group, led, target);
    }
}

static bool must_step_down(const struct cluster *c, const struct raft_group *group)
{
    return is_unfit(c, group) || raft_group_can_avoid_slow_disk(group);
}

/* A sibling has the same disk. It is a better leader only than a surplus core, which is draining alone. */
static bool shares_fate(const struct cluster *c, uint32_t node_id)
{
    return node_id == cluster_self(c) ||
           (nodes_share_host(node_id, cluster_self(c)) && !cluster_node_draining(c, cluster_self(c)));
}

/* Returns the first of `nodes` that is alive, is not draining and has no slow disk, or this node if there is
 * none. If this node must give up the leadership, it skips nodes that are not in sync instead of waiting for
 * them. */
static uint32_t choose_leader_node(const struct cluster *c, const struct raft_group *group,
                                   const uint32_t *nodes, unsigned count)
{
    bool leaves = must_step_down(c, group);
    uint32_t last_resort = cluster_self(c);
    for (unsigned i = 0; i < count; i++) {
        if (!leadership_may_go_to(c, nodes[i]) || cluster_node_draining(c, nodes[i]) ||
            (leaves && (shares_fate(c, nodes[i]) || !raft_group_replica_can_take_over(group, nodes[i]) ||
                        leadership_avoids_returned(c, group, nodes[i])))) {
            continue;
        }
        if (nodes[i] == cluster_self(c) || !cluster_node_disk_is_slow(c, nodes[i])) {
            return nodes[i];
        }
        if (is_unfit(c, group) && !leadership_has_fast_successor(c, group)) {
            last_resort = nodes[i];
        }
    }
    return last_resort;
}

/* The outcome of the last transfer stays, because drain.c needs it if the leadership returns. */
static void reset_leader_state(struct leader_state *led)
{
    *led = (struct leader_state){
        .is_moving = led->is_moving, .was_moved = led->was_moved, .not_before_ns = led->not_before_ns};
}

/* Updates `led`, and returns true if the leadership should be transferred to `target` now. */
static bool is_due(struct cluster *c, struct raft_group *group, struct leader_state *led, uint32_t target,
                   uint64_t now)
{
    if (led->since_ns == 0) {
        led->since_ns = now;
    }
    bool leaves = must_step_down(c, group);
    bool in_sync = target != cluster_self(c) && raft_group_replica_in_sync(group, target) &&
                   (leaves || !slow_disk_is_suspected(c, target));
    if (led->target != target || !in_sync || led->target_in_sync_ns == 0) {
        led->target = target;
        led->target_in_sync_ns = in_sync ? now : 0;
    }
    if (!in_sync || led->is_moving || now < led->not_before_ns) {
        return false;
    }
    if (leaves) {
        return true;
    }
    return now - led->target_in_sync_ns >= in_sync_ns && now - led->since_ns >= settled_ns &&
           cluster_is_connected_for(c, target, link_up_ns) && can_serve(c, group, target);
}

static void check_replica(struct cluster *c, struct replica *replica, uint64_t now)
{
    struct raft_group *group =
        cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, replica->raft_group_id);
    if (group == NULL) {
        return;
    }
    if (!raft_group_is_ready_leader(group)) {
        reset_leader_state(&replica->led);
        return;
    }
    unsigned count;
    const uint32_t *replicas = raft_group_voters(group, &count);
    uint32_t target = choose_leader_node(c, group, replicas, count);
    if (replicas[0] != cluster_self(c)) {
        leadership_of(c)->leads_only_own = false;
    }
    unsigned moves_max = slow_disk_of(c)->check.is_slow ? SLOW_DISK_MOVES_MAX : MOVES_MAX;
    if (!is_due(c, group, &replica->led, target, now)) {
        return;
    }
    if (leadership_of(c)->transfer_count < moves_max) {
        (void)leadership_move(c, group, &replica->led, target);
    } else if (leadership_of(c)->next_due_group == 0) {
        leadership_of(c)->next_due_group = replica->raft_group_id;
    }
}

/* Continues where the last check ran out of slots. A pass after each transfer would be quadratic. */
static void continue_transfers(struct cluster *c)
{
    struct known_leadership *l = leadership_of(c);
    struct replica *replica;
    HASH_FIND(hh, reconciler_of(c)->replicas, &l->next_due_group, sizeof l->next_due_group, replica);
    for (l->next_due_group = 0; replica != NULL && l->next_due_group == 0; replica = replica->hh.next) {
        if (replica->state == REPLICA_RUNNING) {
            check_replica(c, replica, env_now_ns(cluster_env(c)));
        }
    }
}

void leadership_note_change(struct cluster *c, uint64_t raft_group_id)
{
    struct replica *replica;
    HASH_FIND(hh, reconciler_of(c)->replicas, &raft_group_id, sizeof raft_group_id, replica);
    struct raft_group *group =
        replica != NULL && replica->state == REPLICA_RUNNING
            ? cluster_options(c)->replicas->group(cluster_options(c)->replicas_data, raft_group_id)
            : NULL;
    if (group == NULL) {
        return;
    }
    unsigned count;
    const uint32_t *voters = raft_group_voters(group, &count);
    if (consensus_leader_of(cluster_options(c)->consensus, raft_group_id, NULL) != cluster_self(c) &&
        !raft_group_is_ready_leader(group)) {
        reset_leader_state(&replica->led);
    } else if (count == 0 || voters[0] != cluster_self(c)) {
        leadership_of(c)->leads_only_own = false;
    }
}

/* Transfers the leadership of the metadata log only if this node must give it up. The metadata log has no
 * preferred leader. */
static void check_metadata_log(struct cluster *c, uint64_t now)
{
    struct leader_state *led = &leadership_of(c)->metadata_log;
    if (!cluster_metadata_log(c)->is_ready) {
        reset_leader_state(led);
        return;
    }
    unsigned count;
    const uint32_t *voters = raft_group_voters(cluster_metadata_log(c)->group, &count);
    uint32_t target = cluster_self(c);
    if (must_step_down(c, cluster_metadata_log(c)->group)) {
        target = choose_leader_node(c, cluster_metadata_log(c)->group, voters, count);
    }
    if (is_due(c, cluster_metadata_log(c)->group, led, target, now)) {
        (void)leadership_move(c, cluster_metadata_log(c)->group, led, target);
    }
}

static void check_replicas(struct cluster *c, uint64_t now)
{
    struct replica *replica;
    struct replica *next;
    leadership_of(c)->leads_only_own = true;
    leadership_of(c)->next_due_group = 0;
    HASH_ITER (hh, reconciler_of(c)->replicas, replica, next) {
        if (replica->state == REPLICA_RUNNING) {
            check_replica(c, replica, now);
        }
    }
}

/* Skips the partitions if the policy cannot move any of them, so that idle ones cost no CPU time. */
static void check_all(struct cluster *c)
{
    uint64_t now = env_now_ns(cluster_env(c));
    if (!leadership_of(c)->leads_only_own || cluster_node_draining(c, cluster_self(c)) ||
        slow_disk_of(c)->check.is_slow || consensus_disk_is_full(cluster_options(c)->consensus)) {
        check_replicas(c, now);
    }
    check_metadata_log(c, now);
}

void leadership_step(struct cluster *c)
{
    struct known_leadership *l = leadership_of(c);
    bool draining = cluster_node_draining(c, cluster_self(c));
    if (!l->needs_check && draining == l->was_draining) {
        if (l->next_due_group != 0 && !l->transfer_all.is_active) {
            continue_transfers(c);
        }
        return;
    }
    l->needs_check = false;
    l->was_draining = draining;
    if (!l->transfer_all.is_active) {
        check_all(c);
    }
}

static void on_timer(struct env_timer *timer);

static void start_timer(struct cluster *c)
{
    uint64_t delay_ms = CHECK_MS - CHECK_JITTER_MS + env_random(cluster_env(c)) % (2 * CHECK_JITTER_MS);
    env_timer_start(cluster_env(c), &leadership_of(c)->timer, delay_ms * NS_PER_MS, on_timer);
}

static void on_timer(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct known_leadership, timer)->cluster;
    leadership_of(c)->needs_check = true;
    start_timer(c);
    /* This periodic wakeup also drives the module's other time-based retries. */
    cluster_wake(c);
}

void leadership_start(struct cluster *c)
{
    start_timer(c);
}

void leadership_stop(struct cluster *c)
{
    struct known_leadership *l = leadership_of(c);
    env_timer_stop(cluster_env(c), &l->timer);
    env_timer_stop(cluster_env(c), &l->transfer_all_timer);
    l->transfer_all.is_active = false;
    while (!list_empty(&l->transfers)) {
        struct requested_transfer *t = LIST_ITEM(list_first(&l->transfers), struct requested_transfer, node);
        list_remove(&t->node);
        t->cluster = NULL;
    }
    l->transfer_count = 0;
}

void leadership_request_check(struct cluster *c)
{
    leadership_of(c)->needs_check = true;
    cluster_wake(c);
}

void cluster_leader_changed(struct cluster *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term)
{
    (void)node_id;
    (void)term;
    leadership_note_change(c, raft_group_id);
    cluster_wake(c);
}
