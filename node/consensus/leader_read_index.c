/* The leader's and the follower's side of ReadIndex rounds. */
#include "node/consensus/leader_read_index.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "proto/util/units.h"
#include <string.h>

void read_index_init(struct reads *reads)
{
    list_init(&reads->current);
    list_init(&reads->next);
}

static void finish(struct raft_group *g, struct read_index_req *req, int status)
{
    list_remove(&req->node);
    env_timer_stop(raft_group_env(g), &req->timer);
    req->cb(req, status);
}

static void finish_all(struct raft_group *g, struct list *queue, int status)
{
    struct list finished;
    list_move(queue, &finished);
    while (!list_empty(&finished))
        finish(g, LIST_ITEM(list_first(&finished), struct read_index_req, node), status);
}

void read_index_fail(struct raft_group *g)
{
    finish_all(g, &g->reads.current, ERR_NOT_LEADER);
    finish_all(g, &g->reads.next, ERR_NOT_LEADER);
}

static void send_round(struct raft_group *g, uint32_t to, enum message_type type, uint64_t term,
                       uint64_t round)
{
    struct message message = {.type = type, .peer = to, .term = term, .read_round = round};
    raft_outbox_send(g, &message);
}

static bool confirms_reads(const struct raft_group *g, const struct follower *f)
{
    return f->is_voter || env_sabotaged(raft_group_env(g), SABOTAGE_LEARNER_CONFIRMS_READS);
}

static bool has_majority(const struct raft_group *g)
{
    if (env_sabotaged(raft_group_env(g), SABOTAGE_STALE_LEADER_READS))
        return true;
    unsigned confirmed = 1; /* the leader itself */
    FOLLOWERS_FOREACH (f, &g->followers)
        confirmed += confirms_reads(g, f) && f->read_round == g->reads.round;
    return members_is_majority(&g->members, confirmed);
}

static void start_round(struct raft_group *g)
{
    ASSERT(list_empty(&g->reads.current)); /* At most one round runs. */

    g->reads.round++;
    list_move(&g->reads.next, &g->reads.current);
    FOLLOWERS_FOREACH (f, &g->followers)
        if (confirms_reads(g, f))
            send_round(g, f->node_id, MESSAGE_READ_INDEX, g->leader.term, g->reads.round);
}

/* Completes rounds for as long as they have a majority. A single replica has one immediately. */
static void advance(struct raft_group *g)
{
    while (!list_empty(&g->reads.current) && has_majority(g)) {
        finish_all(g, &g->reads.current, 0);
        if (!list_empty(&g->reads.next))
            start_round(g);
    }
}

static void on_timeout(struct env_timer *timer)
{
    struct read_index_req *req = container_of(timer, struct read_index_req, timer);
    struct raft_group *g = req->private_;
    finish(g, req, ERR_NOT_LEADER);
    if (list_empty(&g->reads.current) && !list_empty(&g->reads.next) && raft_group_is_ready_leader(g)) {
        start_round(g);
        advance(g);
    }
}

static void on_iteration_end(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, reads.start_task);
    if (!raft_group_is_ready_leader(g) || !list_empty(&g->reads.current) || list_empty(&g->reads.next))
        return;
    start_round(g);
    advance(g);
}

int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status))
{
    if (!raft_group_is_ready_leader(g) || raft_inbox_is_holding(&g->inbox) || raft_group_is_closing(g))
        return ERR_NOT_LEADER;
    req->cb = cb;
    req->private_ = g;
    memset(&req->timer, 0, sizeof req->timer);
    list_push(&g->reads.next, &req->node);
    env_timer_start(raft_group_env(g), &req->timer, raft_clock_timeout_ms(&g->consensus->peers) * NS_PER_MS,
                    on_timeout);
    env_defer(raft_group_env(g), &g->reads.start_task, on_iteration_end);
    return 0;
}

void read_index_receive(struct raft_group *g, const struct message *message)
{
    uint32_t from = message->peer;
    if (message->type == MESSAGE_READ_INDEX) {
        /* A message in the hold queue means that this replica has already received a newer term, so it must
         * not confirm the leader. */
        if (message->term == libraft_term(g->libraft) && !raft_inbox_is_holding(&g->inbox))
            send_round(g, from, MESSAGE_READ_INDEX_RESULT, message->term, message->read_round);
        return;
    }
    if (!raft_group_is_ready_leader(g) || message->term != g->leader.term ||
        message->read_round != g->reads.round)
        return;
    followers_find(&g->followers, from)->read_round = message->read_round;
    advance(g);
}
