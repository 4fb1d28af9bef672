/* The start and the end of a term of leadership. */
#include "node/consensus/leader.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_set_aside.h"

/* ---- skipping the offsets of lost records ---- */

static void set_must_skip(struct raft_group *g, bool must_skip)
{
    g->leader.must_skip = must_skip;
    journal_put_must_skip(g->consensus->options.journal, g->id, must_skip);
}

void leader_note_loss(struct raft_group *g)
{
    set_aside_keep(g);
    set_must_skip(g, true);
}

uint64_t leader_term_floor(const struct raft_group *g)
{
    return g->callbacks->term_floor != NULL ? g->callbacks->term_floor(g->data) : 0;
}

static int64_t wanted_end(const struct raft_group *g)
{
    int64_t end = log_end_offset(g->log);
    bool may_have_lost = g->leader.must_skip && g->leader.skip_index == 0;
    return g->callbacks->next_offset != NULL ? g->callbacks->next_offset(g->data, end, may_have_lost) : end;
}

static bool needs_skip(const struct raft_group *g)
{
    return wanted_end(g) > log_end_offset(g->log);
}

static bool is_below_a_floor(const struct raft_group *g)
{
    return g->leader.term < leader_term_floor(g) || needs_skip(g);
}

/* A skip has no producer, so its sequence number is free to name the floor that it satisfies. Its own term
 * could not, because a takeover can carry that beyond the floors of later losses. */
static void name_floor(const struct raft_group *g, unsigned char skip[BATCH_HEADER_SIZE])
{
    struct batch_header header;
    (void)batch_header_decode(skip, BATCH_HEADER_SIZE, BATCH_HEADER_SIZE, &header);
    header.base_sequence = (int32_t)leader_term_floor(g);
    batch_seal(skip, &header);
}

static struct slice make_skip(struct raft_group *g)
{
    unsigned char batch[BATCH_HEADER_SIZE];
    int64_t first = log_end_offset(g->log), end = wanted_end(g);
    LOG(g->consensus->options.logger, LOG_INFO, "the log skips the offsets that lost records may have had",
        "group=%s end_offset=%lld next_offset=%lld", g->name, (long long)first, (long long)end);
    batch_skip_encode(batch, first, end, (int32_t)g->leader.term);
    name_floor(g, batch);
    return slice_copy(batch, sizeof batch);
}

/* Takes the next step between the barrier and readiness. Returns false if the leader must wait. */
static bool advance_skip(struct raft_group *g)
{
    if (libraft_applied_index(g->libraft) < g->leader.skip_index || raft_group_is_interrupted(g) ||
        libraft_is_transferring(g->libraft))
        return false;
    if (g->leader.term < leader_term_floor(g)) {
        g->reload.from_index = RELOAD_KEEPS_ENTRIES; /* Loading raises the term. */
    } else if (needs_skip(g)) {
        ticks_expedite(&g->consensus->ticks, g);
        libraft_append(g->libraft, 1, make_skip);
        g->leader.skip_index = libraft_last_index(g->libraft);
    } else {
        g->leader.is_ready = true;
    }
    return true;
}

/* An only voter cannot step down, so the replica reloads, without discarding an entry. */
void raft_group_check_next_offset(struct raft_group *g)
{
    if (!g->leader.is_ready || g->reload.from_index != 0 || !is_below_a_floor(g))
        return;
    quiescence_wake(g);
    g->reload.from_index = RELOAD_KEEPS_ENTRIES;
    raft_group_advance(g);
}

/* ---- the term ---- */

static void on_barrier_applied(struct raft_group *g, uint64_t index)
{
    if (index != g->leader.barrier_index)
        return;
    g->leader.has_applied_barrier = true;
    g->leader.is_ready = !is_below_a_floor(g);
}

/* libraft rejects the barrier while a transfer from an earlier term is pending; leader_advance retries. */
static void append_barrier(struct raft_group *g)
{
    /* libraft has just sent its first heartbeat, and would send the barrier only after a response or with the
     * next heartbeat. Guard G2 (own-term commit) delays responses until the barrier is on this node's disk,
     * so make the next heartbeat due now. */
    FOLLOWERS_FOREACH (f, &g->followers)
        libraft_expedite_heartbeat(g->libraft, f->node_id);
    g->leader.barrier_index = libraft_last_index(g->libraft) + 1;
    if (!libraft_append_barrier(g->libraft, on_barrier_applied))
        g->leader.barrier_index = 0;
}

static void begin_term(struct raft_group *g)
{
    /* The previous term has failed its requests. */
    ASSERT(g->proposals.batched_count == 0 && list_empty(&g->proposals.unstored) &&
           list_empty(&g->proposals.stored));
    ASSERT(list_empty(&g->reads.current) && list_empty(&g->reads.next));
    ASSERT(g->change.state == CHANGE_NONE);

    g->consensus->counts.elections_won++;
    g->leader.term = libraft_term(g->libraft);
    g->leader.since_ms = env_now_ms(raft_group_env(g));
    g->leader.is_ready = false;
    g->leader.bootstraps = libraft_last_index(g->libraft) <= FIRST_INDEX;
    g->election.campaign_until_ms = 0;
    FOLLOWERS_FOREACH (f, &g->followers) {
        f->last_response_ms = 0;
        f->probe = (struct follower_probe){0};
        f->has_acknowledged = f->was_ready = false;
        f->incarnation = f->proof_index = 0;
    }
    catchup_abort(g, "became leader");
    in_sync_reset(g);
    append_barrier(g);
}

static void clear_term(struct raft_leader *leader)
{
    leader->term = 0;
    leader->barrier_index = leader->skip_index = 0;
    leader->has_applied_barrier = leader->is_ready = false;
}

static void step_down(struct raft_group *g)
{
    struct raft_leader former = g->leader;
    clear_term(&g->leader); /* Cleared first, because the callbacks below may check it. */
    change_stop(g);
    proposals_fail(g);
    read_index_fail(g);
    if (former.is_ready)
        leaders_resign(&g->consensus->peers, g->id, former.term);
}

void leader_resign(struct raft_group *g)
{
    if (g->leader.is_ready)
        leaders_resign(&g->consensus->peers, g->id, g->leader.term);
    clear_term(&g->leader);
}

static void check_leader(const struct raft_leader *leader)
{
    ASSERT(!leader->is_ready || leader->has_applied_barrier);
    ASSERT(!leader->has_applied_barrier || leader->barrier_index != 0);
    ASSERT(leader->barrier_index == 0 || leader->term != 0);
}

bool leader_advance(struct raft_group *g)
{
    check_leader(&g->leader);

    bool leads = raft_group_leads(g);
    if (g->leader.term != 0 && (!leads || g->leader.term != libraft_term(g->libraft))) {
        step_down(g);
        return true;
    }
    if (leads && g->leader.term == 0) {
        begin_term(g);
        return true;
    }
    if (leads && g->leader.barrier_index == 0 && !libraft_is_transferring(g->libraft)) {
        append_barrier(g);
        return g->leader.barrier_index != 0;
    }
    /* A follower that has caught up has the log of a leader, which skips by its flag or to the floor. */
    if (g->leader.must_skip && g->callbacks->next_offset != NULL && raft_group_caught_up(g))
        set_must_skip(g, false);
    return g->leader.has_applied_barrier && !g->leader.is_ready && advance_skip(g);
}

/* A leader learns of its successor's term only after its pending writes (guard G3), and its clients would
 * wait as long. A change of members waits for the leader's disk too, and prevents a transfer. */
bool leader_abdicate(struct raft_group *g)
{
    if (!raft_group_leads(g) || !libraft_is_writing(g->libraft))
        return false;
    bool is_replaced = g->transfer.state == TRANSFER_SENT && raft_inbox_is_holding(&g->inbox);
    if (!is_replaced && !(g->change.state != CHANGE_NONE && raft_group_can_avoid_slow_disk(g)))
        return false;
    libraft_step_down(g->libraft);
    return !raft_group_leads(g);
}

static bool wants_commits(const struct raft_group *g, const struct follower *f)
{
    return g->leader.pushes_commits ||
           (f->subscribed_until_ms != 0 && env_now_ms(raft_group_env(g)) < f->subscribed_until_ms);
}

/* Returns the commit index that the follower waits for, or 0. A wiped follower is repaired only after it has
 * learned that its proof entry is committed (recovery_uninitialized.c). */
static uint64_t awaited_commit(const struct raft_group *g, const struct follower *f)
{
    uint64_t commit = libraft_commit_index(g->libraft);
    uint64_t proof = f->proof_index <= commit ? f->proof_index : 0;
    if (!wants_commits(g, f))
        return proof;
    uint64_t match = libraft_match_index(g->libraft, f->node_id);
    /* A follower with a slow disk applies entries before it acknowledges them (libraft_quorum.c). */
    uint64_t committable =
        match < commit && !consensus_disk_is_slow(g->consensus, f->node_id) ? match : commit;
    return committable > proof ? committable : proof;
}

void leader_push_commit(struct raft_group *g)
{
    if (!g->leader.is_ready || !raft_group_leads(g))
        return;
    bool is_due = false;
    FOLLOWERS_FOREACH (f, &g->followers) {
        uint64_t commit = awaited_commit(g, f);
        if (commit == 0 || commit == f->pushed_commit)
            continue;
        f->pushed_commit = commit;
        libraft_expedite_heartbeat(g->libraft, f->node_id);
        is_due = true;
    }
    if (is_due) {
        quiescence_wake(g); /* The tick must not see the stale timer of a quiescent leader. */
        libraft_tick(g->libraft);
        g->drive.needs_pass = true;
    }
}

void leader_reset_follower(struct raft_group *g, uint32_t node_id)
{
    struct follower *f = followers_find(&g->followers, node_id);
    /* The next probe may start at the same index as an earlier one, and must not inherit its backoff. */
    if (f != NULL)
        f->probe = (struct follower_probe){0};
    if (libraft_reset_progress(g->libraft, node_id))
        ticks_expedite(&g->consensus->ticks, g);
}
