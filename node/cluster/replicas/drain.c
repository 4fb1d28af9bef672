/* Transfers all leaderships of this node to other replicas before a planned stop, many at a time.
 *
 * The other cores of its host are stopping too, so they receive none.
 *
 * The node then waits until the new leaders are ready. A new leader must commit its first entry on a majority
 * of disks. A node that closed its files during that time could not be part of the majority, and its final
 * syncs would slow down any node that shares its disk. */
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/replicas/replica_events.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum {
    MOVES_MAX = 64,
    STEP_MS = 20,
    /* Limits the wait for new leaders, so that a partition without a majority cannot block the stop. */
    SETTLE_MS = 1000,
};

struct drain_scan {
    struct cluster *cluster;
    uint64_t now;
    unsigned leads;   /* Number of Raft groups that this node leads. */
    unsigned movable; /* Number of led groups that can be transferred to a live replica. */
    /* Number of transferred groups whose new leader has not committed an entry yet. */
    unsigned settling;
};

/* Returns the first replica that is in sync and not draining, or else the first that is in sync, or else
 * 0. A slow disk and a node that has just returned are the last choices, even if a better one must first be
 * awaited. */
static uint32_t best_target(const struct cluster *c, struct raft_group *group)
{
    unsigned count;
    const uint32_t *replicas = raft_group_voters(group, &count);
    uint32_t second_best = 0;
    for (unsigned i = 0; i < count; i++) {
        if (nodes_share_host(replicas[i], cluster_self(c)) || !leadership_may_go_to(c, replicas[i]) ||
            !raft_group_replica_can_take_over(group, replicas[i]) ||
            leadership_avoids_returned(c, group, replicas[i])) {
            continue;
        }
        if (cluster_node_disk_is_slow(c, replicas[i]) && leadership_has_fast_successor(c, group)) {
            continue;
        }
        if (!cluster_node_draining(c, replicas[i])) {
            return replicas[i];
        }
        second_best = second_best != 0 ? second_best : replicas[i];
    }
    return second_best;
}

static bool has_live_peer(const struct cluster *c, struct raft_group *group)
{
    unsigned count;
    const uint32_t *replicas = raft_group_voters(group, &count);
    for (unsigned i = 0; i < count; i++) {
        if (!nodes_share_host(replicas[i], cluster_self(c)) && leadership_may_go_to(c, replicas[i])) {
            return true;
        }
    }
    return false;
}

static void visit(struct drain_scan *scan, struct raft_group *group, struct leader_state *led)
{
    struct cluster *c = scan->cluster;
    if (group == NULL || raft_group_role(group) == RAFT_GROUP_FAILED) {
        return;
    }
    if (raft_group_role(group) != RAFT_GROUP_LEADER) {
        scan->settling += (led->is_moving || led->was_moved) && !raft_group_caught_up(group);
        return;
    }
    scan->leads++;
    /* If leadership returned after a transfer, the other node is stopping too. Another transfer would only
     * pass it back and forth. */
    bool came_back = led->was_moved;
    if (came_back || !has_live_peer(c, group)) {
        return;
    }
    scan->movable++;
    if (led->is_moving || !raft_group_is_ready_leader(group)) {
        return;
    }
    if (leadership_of(c)->transfer_count >= MOVES_MAX) {
        /* The last pass must count all leaderships. */
        leadership_of(c)->next_due_group =
            scan->now < leadership_of(c)->transfer_all.deadline_ns ? raft_group_id(group) : 0;
        return;
    }
    uint32_t target = best_target(c, group);
    if (target != 0) {
        (void)leadership_move(c, group, led, target);
    }
}

/* Stops at a replica whose transfer must wait for a slot. */
static void visit_from(struct drain_scan *scan, struct replica *replica)
{
    struct cluster *c = scan->cluster;
    leadership_of(c)->next_due_group = 0;
    for (; replica != NULL && leadership_of(c)->next_due_group == 0; replica = replica->hh.next) {
        if (replica->state == REPLICA_RUNNING) {
            visit(scan,
                  cluster_options(c)->replicas->group(cluster_options(c)->replicas_data,
                                                      replica->raft_group_id),
                  &replica->led);
        }
    }
}

/* A pass after each transfer would be quadratic, so it continues where the last one has stopped. */
static void visit_all(struct drain_scan *scan)
{
    struct cluster *c = scan->cluster;
    struct replica *due;
    HASH_FIND(hh, reconciler_of(c)->replicas, &leadership_of(c)->next_due_group, sizeof(uint64_t), due);
    if (due != NULL && scan->now < leadership_of(c)->transfer_all.deadline_ns) {
        visit_from(scan, due);
        scan->movable++; /* Only a complete pass may end the drain. */
        return;
    }
    visit_from(scan, reconciler_of(c)->replicas);
    /* Transfer the metadata log last, so that this node can serve controller requests as long as possible. */
    if (scan->movable == 0) {
        visit(scan, cluster_metadata_log(c)->group, &leadership_of(c)->metadata_log);
    } else if (cluster_metadata_log(c)->is_ready) {
        scan->leads++;
    }
}

static void on_timer(struct env_timer *timer)
{
    transfer_all_step(container_of(timer, struct known_leadership, transfer_all_timer)->cluster);
}

static bool should_continue(struct transfer_all *h, const struct drain_scan *scan)
{
    if (scan->movable > 0) {
        h->settled_by_ns = scan->now + SETTLE_MS * NS_PER_MS;
    }
    return (scan->movable > 0 || (scan->settling > 0 && scan->now < h->settled_by_ns)) &&
           scan->now < h->deadline_ns;
}

void transfer_all_step(struct cluster *c)
{
    struct transfer_all *h = &leadership_of(c)->transfer_all;
    if (!h->is_active) {
        return;
    }
    struct drain_scan scan = {.cluster = c, .now = env_now_ns(cluster_env(c))};
    if (cluster_phase(c) == CLUSTER_RUNNING) {
        visit_all(&scan);
    }
    if (should_continue(h, &scan)) {
        env_timer_start(cluster_env(c), &leadership_of(c)->transfer_all_timer, STEP_MS * NS_PER_MS, on_timer);
        return;
    }
    h->is_active = false;
    env_timer_stop(cluster_env(c), &leadership_of(c)->transfer_all_timer);
    h->cb(h->data, scan.leads);
}

static void reset_moved_flags(struct cluster *c)
{
    struct replica *replica;
    struct replica *next;
    HASH_ITER (hh, reconciler_of(c)->replicas, replica, next) {
        replica->led.was_moved = false;
    }
    leadership_of(c)->metadata_log.was_moved = false;
}

void cluster_transfer_leaderships(struct cluster *c, uint64_t timeout_ms,
                                  void (*cb)(void *data, unsigned still_leads), void *data)
{
    reset_moved_flags(c);
    leadership_of(c)->transfer_all = (struct transfer_all){
        .is_active = true,
        .deadline_ns = env_now_ns(cluster_env(c)) + timeout_ms * NS_PER_MS,
        .cb = cb,
        .data = data,
    };
    env_timer_start(cluster_env(c), &leadership_of(c)->transfer_all_timer, 0, on_timer);
}
