/* The state machine of a leadership transfer. */
#include "node/consensus/leader_transfer.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/units.h"

static void finish(struct raft_group *g, int status)
{
    void (*cb)(void *, int) = g->transfer.cb;
    ASSERT(g->transfer.state != TRANSFER_NONE); /* The callback runs once. */

    g->transfer.state = TRANSFER_NONE;
    g->transfer.cb = NULL;
    env_timer_stop(raft_group_env(g), &g->transfer.timer);
    if (cb)
        cb(g->transfer.data, status);
}

void transfer_abort(struct raft_group *g, int status)
{
    if (g->transfer.state != TRANSFER_NONE)
        finish(g, status);
}

/* libraft learns of the new leader only after this node's pending writes (guard G3), so the leader's
 * announcement counts too. */
static bool another_leads(const struct raft_group *g)
{
    uint64_t term;
    uint32_t leader = consensus_leader_of(g->consensus, g->id, &term);
    if (leader == 0 || term <= g->transfer.term)
        leader = raft_group_leader(g);
    return leader != 0 && leader != g->consensus->options.node_id;
}

static void on_timeout(struct env_timer *timer);

static void on_ended(struct raft_group *g)
{
    if (g->transfer.state == TRANSFER_SENT)
        g->transfer.state = TRANSFER_ENDED;
}

static void start_timer(struct raft_group *g)
{
    env_timer_start(raft_group_env(g), &g->transfer.timer,
                    raft_clock_timeout_ms(&g->consensus->peers) * NS_PER_MS, on_timeout);
}

/* libraft does not check this, and a TimeoutNow to a follower that lacks entries wastes an election. */
static bool target_has_all_entries(const struct raft_group *g)
{
    return g->proposals.batched_count == 0 && !raft_inbox_is_holding(&g->inbox) &&
           libraft_match_index(g->libraft, g->transfer.target) == libraft_last_index(g->libraft);
}

/* Returns true once every proposal has its result. A leader with a full disk may be unable to commit its last
 * entries, so it leaves them to its successor. */
static bool is_drained(const struct raft_group *g)
{
    return (!libraft_awaits_append(g->libraft) &&
            libraft_applied_index(g->libraft) == libraft_last_index(g->libraft)) ||
           raft_group_disk_is_full(g);
}

static void send_timeout_now(struct raft_group *g)
{
    g->transfer.state = TRANSFER_SENT;
    start_timer(g);
    if (!libraft_transfer(g->libraft, g->transfer.target, on_ended))
        finish(g, ERR_NOT_LEADER);
    g->drive.needs_pass = true;
}

static void on_timeout(struct env_timer *timer)
{
    struct raft_group *g = container_of(timer, struct raft_group, transfer.timer);
    if (g->transfer.state == TRANSFER_DRAINING && raft_group_leads(g) && target_has_all_entries(g) &&
        libraft_is_writing(g->libraft))
        send_timeout_now(g);
    else
        finish(g, another_leads(g) ? 0 : ERR_TIMED_OUT);
    raft_group_advance(g); /* Resume the paused proposals. */
}

void transfer_advance(struct raft_group *g)
{
    if (g->transfer.state == TRANSFER_ENDED ||
        (g->transfer.state == TRANSFER_SENT && raft_inbox_is_holding(&g->inbox) && another_leads(g))) {
        finish(g, another_leads(g) ? 0 : ERR_TIMED_OUT);
        return;
    }
    if (g->transfer.state != TRANSFER_DRAINING)
        return;
    if (!raft_group_leads(g)) {
        finish(g, another_leads(g) ? 0 : ERR_NOT_LEADER);
        return;
    }
    if (target_has_all_entries(g) && is_drained(g))
        send_timeout_now(g);
}

static uint32_t most_caught_up(struct raft_group *g)
{
    uint32_t best = 0;
    uint64_t best_match = 0;
    FOLLOWERS_FOREACH (f, &g->followers) {
        uint64_t match = libraft_match_index(g->libraft, f->node_id);
        if (f->is_voter && match > best_match && raft_group_replica_in_sync(g, f->node_id)) {
            best = f->node_id;
            best_match = match;
        }
    }
    return best;
}

static void on_begin(struct env_task *task)
{
    raft_group_advance(container_of(task, struct raft_group, transfer.start_task));
}

int raft_group_transfer(struct raft_group *g, uint32_t node_id, void (*cb)(void *data, int status),
                        void *data)
{
    if (!raft_group_is_ready_leader(g) || g->transfer.state != TRANSFER_NONE ||
        libraft_is_transferring(g->libraft) || g->change.state != CHANGE_NONE || raft_group_is_closing(g))
        return ERR_NOT_LEADER;
    if (node_id == g->consensus->options.node_id || (node_id != 0 && !raft_group_has_voter(g, node_id)))
        return ERR_INVALID_ARGUMENT;
    uint32_t target = node_id != 0 ? node_id : most_caught_up(g);
    if (target == 0 || !rpc_peer_is_up(g->consensus->rpc, target))
        return ERR_UNREACHABLE;
    g->transfer.state = TRANSFER_DRAINING;
    g->transfer.target = target;
    g->transfer.term = libraft_term(g->libraft);
    g->transfer.cb = cb;
    g->transfer.data = data;
    start_timer(g);
    env_defer(raft_group_env(g), &g->transfer.start_task, on_begin);
    return 0;
}
