/* Every entry into the core, and what must be looked at after it: the core has no state callback, so that
 * after each call raft_group_after asks what has changed, and completes what waited for the call to end
 * (never inside it: the core frees what it is working on). */
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include <stdlib.h>

enum { MAX_HELD = 64, ADDRESS_SIZE = 24 };

/* ---- messages ---- */

static bool is_large(const struct message *message)
{
    return message->m.type == RAFT_IO_INSTALL_SNAPSHOT ||
           (message->m.type == RAFT_IO_APPEND_ENTRIES && message->m.append_entries.n_entries > 0);
}

/* Until the disk is quiet, one with entries or a state is enough: its leader sends them again and again. */
static bool may_hold(const struct raft_group *g, const struct message *message)
{
    bool has_large = false;
    QUEUE_FOREACH (node, &g->held)
        has_large = has_large || is_large(QUEUE_ENTRY(node, struct message, node));
    return g->held_count < MAX_HELD && !(has_large && is_large(message));
}

static void hold_message(struct raft_group *g, struct queue *queue, struct message *message)
{
    if (queue == &g->held && !may_hold(g, message)) {
        message_clear(message);
        return;
    }
    struct message *copy = memory_dup(message, sizeof *message);
    queue_push(queue, &copy->node);
    g->held_count += queue == &g->held;
}

static void drop_queue(struct queue *queue)
{
    while (!queue_empty(queue)) {
        struct message *message = QUEUE_ENTRY(queue_first(queue), struct message, node);
        queue_remove(&message->node);
        message_clear(message);
        free(message);
    }
}

static void note_message(struct raft_group *g, const struct message *message)
{
    int position = raft_group_replica_position(g, (uint32_t)message->m.server_id);
    if (message->m.type == RAFT_IO_APPEND_ENTRIES_RESULT && position >= 0) {
        g->heard_ms[position] = env_now_ms(raft_group_env(g));
        newcomer_note_acknowledged(g, (unsigned)position, &message->m.append_entries_result);
    }
    if (message->m.type == RAFT_IO_APPEND_ENTRIES && message->commit != 0 &&
        message->m.append_entries.term >= g->raft.current_term)
        g->announced_commit = message->commit;
    repair_note(g, message);
}

/* Asks for the core to be closed and loaded again with the log cut at `index`; the message waits for it. */
static void begin_rollback(struct raft_group *g, uint64_t index, struct message *message)
{
    g->reload_from = index;
    hold_message(g, &g->held, message);
}

/* As the core compares them: with every message, so that printf would be too slow. */
static const char *address_of(uint64_t node_id, char buffer[ADDRESS_SIZE])
{
    char *at = buffer + ADDRESS_SIZE - 1;
    for (*at = '\0'; node_id > 0 && at > buffer; node_id /= 10)
        *--at = (char)('0' + node_id % 10);
    return at;
}

/* Hands it to the core, past the G3 queue. */
static void group_deliver(struct raft_group *g, struct message *message)
{
    const char *reason = admission_check_as_leader(g, message);
    if (reason) {
        consensus_reject(g->consensus, (uint32_t)message->m.server_id, g->name, reason);
        message_clear(message);
        return;
    }
    if (contradiction_rejects(g, message)) {
        message_clear(message);
        return;
    }
    guard_window(g, message);
    guard_log_start(g, message);
    uint64_t rollback = guard_configuration_rollback(g, message);
    if (rollback != 0) {
        begin_rollback(g, rollback, message);
        return;
    }
    if (guard_own_term_commit(g, message)) {
        hold_message(g, &g->held_results, message);
        return;
    }
    if (guard_one_vote(g, message) || guard_during_install(g, message) || catchup_intercept(g, message)) {
        message_clear(message);
        return;
    }
    repair_note_refusal(g, message);
    guard_retry_at_once(g, message);
    newcomer_cap(g, message);
    note_message(g, message);
    char address[ADDRESS_SIZE];
    struct raft_message m = message->m; /* the core owns what it points to from here on */
    m.server_address = address_of(m.server_id, address);
    g->current = message;
    g->recv(&g->io, &m);
    g->current = NULL;
    if (m.type == RAFT_IO_APPEND_ENTRIES_RESULT)
        in_sync_note_response(g, (unsigned)raft_group_replica_position(g, (uint32_t)m.server_id));
}

void raft_group_receive(struct raft_group *g, struct message *message)
{
    if (!g->running || raft_group_replica_position(g, (uint32_t)message->m.server_id) < 0 ||
        newcomer_refuses(g, message) || repair_refuses(g, message)) {
        message_clear(message);
        return;
    }
    if (message->m.type == MESSAGE_READ_INDEX || message->m.type == MESSAGE_READ_INDEX_RESULT)
        read_index_receive(g, message);
    else if (message->m.type == MESSAGE_SURVEY || message->m.type == MESSAGE_SURVEY_RESULT)
        survey_receive(g, message);
    else if (guard_term_hold(g, message))
        hold_message(g, &g->held, message);
    else
        group_deliver(g, message);
    raft_group_after(g);
}

/* A replica that may not campaign gets no libraft ticks. Without them libraft would keep a silent leader for
 * ever, and reject every vote request. */
static void forget_silent_leader(struct raft_group *g)
{
    struct raft *r = &g->raft;
    if (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id != 0 &&
        env_now_ms(raft_group_env(g)) >=
            r->election_timer_start + r->follower_state.randomized_election_timeout)
        r->follower_state.current_leader.id = 0;
}

void raft_group_tick(struct raft_group *g)
{
    if (!g->running)
        return;
    survey_tick(g);
    election_tick(g);
    repair_tick(g);
    in_sync_check(g);
    if (g->raft.state != RAFT_LEADER && (g->damaged || survey_blocks_campaign(g)))
        forget_silent_leader(g);
    else if (!guard_tick_gate(g))
        g->tick(&g->io);
    raft_group_after(g);
}

/* ---- roles ---- */

static void on_barrier(struct raft_barrier *req, int status)
{
    struct raft_group *g = req->data;
    if (status == 0 && req->index == g->barrier_index)
        g->ready = true;
    free(req);
}

/* The core has just sent everybody a heartbeat, and sends those it has not heard of yet nothing more until
 * the next one is due. The barrier would wait for their answers, which G2 holds until it is on this disk. */
static void make_followers_due(struct raft_group *g)
{
    for (unsigned i = 0; i < g->raft.configuration.n; i++)
        g->raft.leader_state.progress[i].last_send = 0;
}

/* The core refuses it while a transfer of an earlier leadership is pending there, which it ends by itself. */
static void append_barrier(struct raft_group *g)
{
    struct raft_barrier *barrier = memory_zalloc(sizeof *barrier);
    barrier->data = g;
    g->barrier_index = raft_last_index(&g->raft) + 1;
    make_followers_due(g);
    if (raft_barrier(&g->raft, barrier, on_barrier) != 0) {
        g->barrier_index = 0;
        free(barrier);
    }
}

static void become_leader(struct raft_group *g)
{
    g->consensus->counts.elections_won++;
    g->lead_term = g->raft.current_term;
    g->leads_since_ms = env_now_ms(raft_group_env(g));
    g->ready = false;
    g->campaign_until_ms = 0;
    for (unsigned i = 0; i < g->replica_count; i++) {
        g->heard_ms[i] = 0;
        g->probes[i] = (struct probe){0};
    }
    if (g->catchup)
        catchup_abort(g, "became leader");
    newcomer_note_leading(g);
    in_sync_reset(g);
    append_barrier(g);
}

static void lose_leadership(struct raft_group *g)
{
    uint64_t term = g->lead_term;
    bool was_ready = g->ready;
    g->lead_term = 0;
    g->barrier_index = 0;
    g->ready = false;
    proposals_fail(g);
    read_index_fail(g);
    if (was_ready)
        leaders_resign(g->consensus, g->id, term);
}

static bool advance_role(struct raft_group *g)
{
    bool leads = raft_group_leads(g);
    if (g->lead_term != 0 && (!leads || g->lead_term != g->raft.current_term)) {
        lose_leadership(g);
        return true;
    }
    if (leads && g->lead_term == 0) {
        become_leader(g);
        return true;
    }
    if (leads && g->barrier_index == 0 && g->raft.transfer == NULL) {
        append_barrier(g);
        return g->barrier_index != 0;
    }
    return false;
}

static const char *role_name(enum raft_group_role role)
{
    static const char *const names[] = {"follower", "candidate", "leader", "failed"};
    return names[role];
}

/* Tells the rooms above and the peers what has changed. */
static void tell_role(struct raft_group *g)
{
    if (!g->running)
        return;
    enum raft_group_role role = raft_group_role(g);
    uint64_t term = g->raft.current_term;
    uint32_t leader = raft_group_leader(g);
    if (role != RAFT_GROUP_LEADER && leader != 0 && (leader != g->told_leader || term != g->told_term))
        leaders_set(g->consensus, g->id, leader, term);
    g->told_leader = leader;
    if (role == g->told_role && term == g->told_term && g->ready == g->told_ready)
        return;
    if (role == RAFT_GROUP_CANDIDATE && g->told_role != RAFT_GROUP_CANDIDATE)
        g->consensus->counts.elections_begun++;
    ticks_soon(&g->consensus->ticks, g);
    bool became_ready = g->ready && !(g->told_ready && term == g->told_term);
    g->told_role = role;
    g->told_term = term;
    g->told_ready = g->ready;
    LOG(g->consensus->options.logger, role == RAFT_GROUP_CANDIDATE ? LOG_DEBUG : LOG_INFO, "role",
        "group=%s role=%s term=%llu ready=%d last=%llu commit=%llu", g->name, role_name(role),
        (unsigned long long)term, g->ready, (unsigned long long)raft_last_index((struct raft *)&g->raft),
        (unsigned long long)g->raft.commit_index);
    if (became_ready)
        in_sync_start(g);
    if (g->callbacks->role_changed)
        g->callbacks->role_changed(g->data, role, term, g->ready);
}

/* The core tells with its heartbeats what is committed: the next one of whoever can commit more is made due.
 */
static void tell_commits(struct raft_group *g)
{
    bool due = false;
    for (unsigned i = 0; g->ready && i < g->replica_count; i++) {
        struct raft_progress *progress = raft_group_progress(g, g->replicas[i]);
        if (progress == NULL || g->replicas[i] == g->consensus->options.node_id)
            continue;
        uint64_t known =
            progress->match_index < g->raft.commit_index ? progress->match_index : g->raft.commit_index;
        if (known == g->told_commits[i])
            continue;
        g->told_commits[i] = known;
        progress->last_send = 0;
        due = true;
    }
    if (due) {
        g->tick(&g->io);
        g->again = true;
    }
}

/* ---- after ---- */

static bool release_append(struct raft_group *g)
{
    if (queue_empty(&g->appends))
        return false;
    bool newest = env_sabotaged(raft_group_env(g), SABOTAGE_COMPLETED_OUT_OF_ORDER);
    struct append_op *op =
        QUEUE_ENTRY(newest ? g->appends.prev : queue_first(&g->appends), struct append_op, node);
    if (op->durable ? guard_release_step(g, op) : !quorum_is_elsewhere(g, op))
        return false;
    raft_io_append_released(g, op);
    return true;
}

static bool deliver_first(struct raft_group *g, struct queue *queue)
{
    struct message *message = QUEUE_ENTRY(queue_first(queue), struct message, node);
    queue_remove(&message->node);
    g->held_count -= queue == &g->held;
    group_deliver(g, message);
    free(message);
    return true;
}

static bool deliver_held(struct raft_group *g)
{
    if (!queue_empty(&g->held_results) && (g->raft.state != RAFT_LEADER || raft_group_barrier_is_stored(g)))
        return deliver_first(g, &g->held_results);
    if (!queue_empty(&g->held) && g->inflight == 0 && g->reload_from == 0)
        return deliver_first(g, &g->held);
    return false;
}

/* A reload, asked for by G9, a repair or a catch-up: once the disk is quiet, the core is closed, the log cut,
 * and the core loaded again. */
static bool advance_reload(struct raft_group *g)
{
    if (g->reload_from == 0 || g->inflight > 0)
        return false;
    if (g->start_empty && journal_durable(g->consensus->options.journal) < g->damaged_sequence)
        return false; /* first it must be known for good that this replica may not vote */
    uint64_t from = g->reload_from;
    g->reload_from = 0;
    LOG(g->consensus->options.logger, LOG_WARN, "loading the core again", "group=%s from=%llu", g->name,
        (unsigned long long)from);
    raft_group_stop_core(g);
    if (g->start_empty)
        log_reset(g->log, 1, 0, 0);
    else if (from <= log_last_index(g->log))
        log_truncate_suffix(g->log, from);
    char message[256] = "";
    int rv = raft_group_start_core(g, message, sizeof message);
    if (rv != 0)
        raft_group_fail(g, rv, message);
    return true;
}

static bool advance(struct raft_group *g)
{
    if (!g->running)
        return false;
    if (g->raft.state == RAFT_UNAVAILABLE) {
        const char *reason = raft_errmsg(&g->raft);
        raft_group_fail(g, ERR_UNKNOWN, reason[0] ? reason : "a leader contradicts what is committed here");
        return false;
    }
    return outbox_complete_sends(g) || snapshot_complete(g) || advance_role(g) || release_append(g) ||
           deliver_held(g) || advance_reload(g);
}

void raft_group_after(struct raft_group *g)
{
    if (g->busy) {
        g->again = true;
        return;
    }
    g->busy = true;
    do {
        g->again = false;
        while (g->failed_status == 0 && advance(g))
            ;
        proposals_settle(g);
        transfer_advance(g);
        newcomer_advance(g);
        repair_advance(g);
        contradiction_advance(g);
        tell_role(g);
        if (g->told_commits != NULL)
            tell_commits(g);
    } while (g->again && g->failed_status == 0);
    g->busy = false;
    if (!g->running || g->failed_status != 0) {
        drop_queue(&g->held);
        drop_queue(&g->held_results);
        g->held_count = 0;
    }
    if (g->close_asked)
        raft_group_close_now(g);
}

void raft_group_wait_journal(struct raft_group *g)
{
    if (queue_empty(&g->waiting))
        queue_push(&g->consensus->waiting, &g->waiting);
}

void raft_group_journal_durable(struct raft_group *g, uint64_t sequence)
{
    if (sequence < g->hard_sequence || sequence < g->damaged_sequence ||
        (g->put.req && sequence < g->put.sequence))
        raft_group_wait_journal(g);
    outbox_flush(g);
    catchup_journal_durable(g);
    raft_group_after(g);
}
