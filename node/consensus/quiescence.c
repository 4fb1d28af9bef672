/* The agreement of a Raft group's replicas to become quiescent, and their wake-ups. */
#include "node/consensus/quiescence.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

/* A leader asks after this many election timeouts without an append or a wake-up. */
enum { IDLE_TIMEOUTS = 2 };

bool raft_group_is_quiescent(const struct raft_group *g)
{
    return g->quiescence.state == QUIESCENCE_QUIESCENT;
}

/* Returns true if the replica has stored and applied its entire log, and no module waits for a tick. */
static bool is_settled(const struct raft_group *g)
{
    const struct libraft *lr = g->libraft;
    return !g->stays_awake && raft_group_caught_up(g) &&
           libraft_applied_index(lr) == libraft_last_index(lr) && !libraft_is_writing(lr) &&
           !libraft_is_transferring(lr) && g->transfer.state == TRANSFER_NONE &&
           g->change.state == CHANGE_NONE && !raft_group_is_interrupted(g) && !survey_is_active(g) &&
           !doubt_exists(g) && !raft_group_disk_is_full(g);
}

static bool is_in_state(const struct raft_group *g, uint32_t leader, uint64_t term, uint64_t index)
{
    return is_settled(g) && libraft_leader(g->libraft) == leader && libraft_term(g->libraft) == term &&
           libraft_last_index(g->libraft) == index;
}

static bool is_leader(const struct raft_group *g)
{
    return g->quiescence.leader == g->consensus->options.node_id;
}

static void send_to(struct raft_group *g, uint32_t node_id, enum quiescence_message_type type)
{
    const struct quiescence *q = &g->quiescence;
    const struct quiescence_message message = {
        .type = type, .raft_group_id = g->id, .term = q->term, .index = q->index, .round = q->round};
    presence_send(&g->consensus->peers, node_id, &message);
}

static void become_quiescent(struct raft_group *g)
{
    ASSERT(raft_group_is_running(g));
    ASSERT(g->quiescence.term == libraft_term(g->libraft));
    ASSERT(g->quiescence.index == libraft_last_index(g->libraft));

    g->quiescence.state = QUIESCENCE_QUIESCENT;
    g->consensus->counts.quiescences++;
    ticks_remove(&g->consensus->ticks, g);
    contradiction_save_commit(g); /* Its rate limit may have postponed this until the next event. */
}

/* ---- contact ---- */

static uint64_t later(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms > b_ms ? a_ms : b_ms;
}

uint64_t quiescence_follower_contact_ms(const struct raft_group *g, const struct follower *f)
{
    if (f->quiescence != FOLLOWER_QUIESCENT)
        return f->last_response_ms;
    return later(f->last_response_ms, presence_contact_ms(&g->consensus->peers, f->node_id));
}

uint64_t quiescence_leader_contact_ms(const struct raft_group *g)
{
    if (!raft_group_is_quiescent(g))
        return g->follower_reads.leader_contact_ms;
    return later(g->follower_reads.leader_contact_ms,
                 presence_contact_ms(&g->consensus->peers, g->quiescence.leader));
}

/* ---- waking ---- */

static void become_awake(struct raft_group *g)
{
    if (raft_group_is_quiescent(g))
        ticks_add(&g->consensus->ticks, g);
    g->quiescence.state = QUIESCENCE_AWAKE;
    g->tick.idle_since_ms = env_now_ms(raft_group_env(g));
}

static void release_follower(struct raft_group *g, struct follower *f)
{
    if (f->quiescence != FOLLOWER_AWAKE)
        send_to(g, f->node_id, QUIESCENCE_WAKE_UP);
    f->last_response_ms = quiescence_follower_contact_ms(g, f);
    f->quiescence = FOLLOWER_AWAKE;
}

static void wake_leader(struct raft_group *g)
{
    FOLLOWERS_FOREACH (f, &g->followers)
        release_follower(g, f);
    if (raft_group_is_quiescent(g) && raft_group_leads(g))
        libraft_restart_quorum_check(g->libraft);
    become_awake(g);
}

/* The silence of an absent leader counts towards the election timeout, so quiescence does not delay a
 * failover. */
static void resume_election_timer(struct raft_group *g)
{
    const struct consensus *c = g->consensus;
    uint64_t now_ms = env_now_ms(c->options.env),
             contact_ms = presence_contact_ms(&c->peers, g->quiescence.leader);
    if (!presence_is_present(&c->peers, g->quiescence.leader) &&
        now_ms - contact_ms >= raft_clock_timeout_ms(&c->peers))
        election_leader_is_silent(g, (now_ms - contact_ms) / c->peers.clock.slowdown);
    else
        libraft_set_election_timer(g->libraft, raft_clock_ms(&c->peers));
}

static void wake_follower(struct raft_group *g)
{
    g->follower_reads.leader_contact_ms = quiescence_leader_contact_ms(g);
    if (libraft_leader(g->libraft) == g->quiescence.leader)
        resume_election_timer(g);
    become_awake(g);
}

void quiescence_wake(struct raft_group *g)
{
    if (g->quiescence.state == QUIESCENCE_AWAKE)
        return;
    if (is_leader(g)) {
        wake_leader(g);
        return;
    }
    send_to(g, g->quiescence.leader, QUIESCENCE_WAKE_UP);
    wake_follower(g);
}

void quiescence_advance(struct raft_group *g)
{
    const struct quiescence *q = &g->quiescence;
    if (q->state != QUIESCENCE_AWAKE && !is_in_state(g, q->leader, q->term, q->index))
        quiescence_wake(g);
}

void quiescence_note_message(struct raft_group *g, const struct message *message)
{
    if (message->type == MESSAGE_REQUEST_VOTE && is_leader(g))
        quiescence_wake(g);
}

static bool followers_are_settled(const struct raft_group *g);

/* Removes an absent follower from the in-sync set of a quiescent leader, which is all that waking would
 * achieve. Every node loss would otherwise wake all Raft groups, just when the elections need the CPU.
 * Returns false if the leader must wake. */
static bool continue_without(struct raft_group *g, uint32_t node_id)
{
    struct follower *f = followers_find(&g->followers, node_id);
    if (f == NULL || !raft_group_is_quiescent(g) || !raft_group_is_ready_leader(g) ||
        presence_is_present(&g->consensus->peers, node_id))
        return false;
    release_follower(g, f);
    if (f->lag.is_in_sync)
        in_sync_start(g);
    return followers_are_settled(g);
}

void quiescence_peer_changed(struct consensus *c, uint32_t node_id)
{
    bool wakes_followers =
        presence_is_present(&c->peers, node_id) || !env_sabotaged(c->options.env, SABOTAGE_QUIET_FOREVER);
    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (is_leader(g) ? raft_group_has_replica(g, node_id) && !continue_without(g, node_id)
                         : g->quiescence.leader == node_id && wakes_followers)
            quiescence_wake(g);
    }
}

/* ---- the leader ---- */

/* Returns true if the present replicas are a majority and have the entire log, and the published in-sync set
 * needs no further update. An absent follower may lag, because its return wakes the leader. */
static bool followers_are_settled(const struct raft_group *g)
{
    unsigned present = 1; /* the leader itself */
    FOLLOWERS_FOREACH (f, &g->followers) {
        bool is_present = presence_is_present(&g->consensus->peers, f->node_id);
        if (is_present && libraft_match_index(g->libraft, f->node_id) != libraft_last_index(g->libraft))
            return false;
        if (is_present && f->incarnation != 0)
            return false; /* Only a further response can show that the wiped replica is repaired. */
        if (f->lag.is_in_sync != (is_present && raft_peers_can_store(&g->consensus->peers, f->node_id)))
            return false;
        present += is_present && f->is_voter;
    }
    return members_is_majority(&g->members, present);
}

static void begin_round(struct raft_group *g)
{
    g->quiescence = (struct quiescence){.state = QUIESCENCE_ASKING,
                                        .leader = g->consensus->options.node_id,
                                        .term = libraft_term(g->libraft),
                                        .index = libraft_last_index(g->libraft),
                                        .round = g->quiescence.round + 1};
    FOLLOWERS_FOREACH (f, &g->followers)
        if (presence_is_present(&g->consensus->peers, f->node_id))
            f->quiescence = FOLLOWER_ASKED;
}

static void send_requests(struct raft_group *g)
{
    g->quiescence.asked_ms = env_now_ms(raft_group_env(g));
    FOLLOWERS_FOREACH (f, &g->followers)
        if (f->quiescence == FOLLOWER_ASKED)
            send_to(g, f->node_id, QUIESCENCE_REQUEST);
}

static void finish_round_if_accepted(struct raft_group *g)
{
    FOLLOWERS_FOREACH (f, &g->followers)
        if (f->quiescence == FOLLOWER_ASKED)
            return;
    /* A follower that was slow to accept may have left the in-sync set. Only a tick can add it again. */
    if (followers_are_settled(g))
        become_quiescent(g);
    else
        quiescence_wake(g);
}

void quiescence_tick(struct raft_group *g)
{
    const struct quiescence *q = &g->quiescence;
    uint64_t now_ms = env_now_ms(raft_group_env(g)), timeout_ms = g->consensus->options.election_timeout_ms;
    if (q->state == QUIESCENCE_ASKING && now_ms - q->asked_ms >= raft_clock_timeout_ms(&g->consensus->peers))
        send_requests(g);
    if (q->state != QUIESCENCE_AWAKE || !raft_group_is_ready_leader(g) ||
        ticks_idle_ms(g) < IDLE_TIMEOUTS * timeout_ms || !is_settled(g))
        return;
    if (followers_are_settled(g)) {
        begin_round(g);
        send_requests(g);
        finish_round_if_accepted(g);
    } else if (env_sabotaged(raft_group_env(g), SABOTAGE_QUIET_TOO_EARLY)) {
        begin_round(g);
        become_quiescent(g);
    }
}

static void receive_acceptance(struct raft_group *g, struct follower *f, const struct quiescence_message *m)
{
    const struct quiescence *q = &g->quiescence;
    if (q->state != QUIESCENCE_ASKING || f->quiescence != FOLLOWER_ASKED || m->term != q->term ||
        m->round != q->round)
        return;
    f->quiescence = FOLLOWER_QUIESCENT;
    finish_round_if_accepted(g);
}

/* ---- the follower ---- */

/* A follower declines by not responding. */
static void receive_request(struct raft_group *g, uint32_t from, const struct quiescence_message *m)
{
    struct quiescence *q = &g->quiescence;
    if (!is_in_state(g, from, m->term, m->index) || !presence_is_present(&g->consensus->peers, from))
        return;
    *q = (struct quiescence){
        .state = q->state, .leader = from, .term = m->term, .index = m->index, .round = m->round};
    if (!raft_group_is_quiescent(g))
        become_quiescent(g);
    send_to(g, from, QUIESCENCE_ACCEPT);
}

/* ---- dispatch ---- */

static void receive_wake_up(struct raft_group *g, uint32_t from)
{
    if (is_leader(g))
        quiescence_wake(g);
    else if (raft_group_is_quiescent(g) && from == g->quiescence.leader)
        wake_follower(g);
}

void quiescence_receive(struct raft_group *g, uint32_t from, const struct quiescence_message *message)
{
    struct follower *f = followers_find(&g->followers, from);
    if (f == NULL)
        return; /* The sender has been removed, or this replica has not learned of it yet. */
    if (message->type == QUIESCENCE_REQUEST)
        receive_request(g, from, message);
    else if (message->type == QUIESCENCE_ACCEPT)
        receive_acceptance(g, f, message);
    else
        receive_wake_up(g, from);
}
