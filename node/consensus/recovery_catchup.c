/* The follower's side of a catch-up: requests chunks, verifies them and appends them to the log. */
#include "node/consensus/recovery_catchup.h"
#include "node/consensus/full_follower.h"
#include "node/consensus/libraft_guards.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/wire/catchup_parse.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { RESPONSE_TIMEOUT_MS = 5000, SPACE_POLL_MS = 500 };

/* The append of one chunk. It outlives an abort, because the log always calls back. */
struct catchup_append {
    struct log_append_req req;
    struct catchup *catchup; /* NULL after an abort. */
    size_t bytes;
    bool is_first; /* The log had no records before. */
};

/* The states to which `advance` leads. */
#define NEXT_STEPS (SM_BIT(CATCHUP_PAUSED) | SM_BIT(CATCHUP_AWAITING_JOURNAL) | SM_BIT(CATCHUP_QUEUED))

static const struct sm_state states[] = {
    [CATCHUP_PAUSED] = {"paused", NEXT_STEPS},
    [CATCHUP_AWAITING_JOURNAL] = {"awaiting the journal", NEXT_STEPS},
    [CATCHUP_QUEUED] = {"queued", SM_BIT(CATCHUP_THROTTLED) | SM_BIT(CATCHUP_PAUSED)},
    [CATCHUP_THROTTLED] = {"throttled", SM_BIT(CATCHUP_FETCHING)},
    [CATCHUP_FETCHING] = {"fetching", SM_BIT(CATCHUP_STORING) | NEXT_STEPS},
    [CATCHUP_STORING] = {"storing", SM_BIT(CATCHUP_PAUSED)},
};

static void check_catchup(const struct state_machine *m)
{
    const struct catchup *u = container_of(m, struct catchup, sm);
    ASSERT(u->group->catchup == u);
    ASSERT(sm_is(m, CATCHUP_PAUSED) == env_timer_running(&u->timer));
    ASSERT(sm_is(m, CATCHUP_QUEUED) == !list_empty(&u->node));
    ASSERT(sm_is(m, CATCHUP_STORING) == (u->append != NULL));

    /* A node fetches one chunk at a time. */
    if (sm_is_any(m, SM_BIT(CATCHUP_THROTTLED) | SM_BIT(CATCHUP_FETCHING) | SM_BIT(CATCHUP_STORING)))
        ASSERT(u->group->consensus->catchup_active == u);
}

static const struct sm_type catchup_type = SM_TYPE("catch-up", states, check_catchup);

/* ---- scheduling: one chunk at a time, for the partition with the fewest spare replicas ---- */

static void request(struct catchup *u);
static void advance_after(struct catchup *u, uint64_t delay_ns);
static void schedule_chunk(struct consensus *c);

/* Returns how many more in-sync replicas the partition has than a majority needs, not counting this one. At 0
 * or less, one more failure stops the partition and puts acknowledged records at risk. An unknown in-sync set
 * counts as empty. */
static int spare_replicas(const struct raft_group *g)
{
    const struct consensus *c = g->consensus;
    const struct members *m = &g->members;
    int in_sync = 0, voters = (int)m->voter_count;
    for (unsigned i = 0; i < m->voter_count; i++)
        in_sync += m->ids[i] != c->options.node_id && leaders_lists_in_sync(&c->peers, g->id, m->ids[i]);
    /* A learner of a partition that has all its voters restores no redundancy, so it goes last. */
    return in_sync == voters ? NODE_SET_MAX : in_sync - (voters / 2 + 1);
}

static void on_admitted(struct throttle_req *permit)
{
    request(container_of(permit, struct catchup, permit));
}

/* A chunk stays in memory until it is written, so a node with a full disk fetches only for the metadata log,
 * which may order a deletion, and for a partition that has no majority without this replica. */
static bool must_wait_for_space(const struct catchup *u)
{
    return u->spare_replicas >= 0 && !u->group->snapshot_replaces_log &&
           consensus_disk_is_full(u->group->consensus);
}

static void on_next_chunk(struct env_timer *timer)
{
    struct consensus *c = container_of(timer, struct consensus, catchup_timer);
    struct catchup *u = LIST_ITEM(list_first(&c->catchups_waiting), struct catchup, node);
    enum throttle_priority priority = u->spare_replicas <= 0 ? THROTTLE_URGENT : THROTTLE_NORMAL;
    list_remove(&u->node);
    if (must_wait_for_space(u)) {
        advance_after(u, SPACE_POLL_MS * NS_PER_MS);
        schedule_chunk(c);
        return;
    }

    ASSERT(c->catchup_active == NULL);
    c->catchup_active = u;
    sm_move(&u->sm, CATCHUP_THROTTLED);
    if (throttle_acquire(c->options.throttle, &u->permit, priority, pull_chunk_bytes(&c->peers), on_admitted))
        request(u);
}

static void schedule_chunk(struct consensus *c)
{
    if (c->catchup_active == NULL && !list_empty(&c->catchups_waiting))
        env_timer_start(c->options.env, &c->catchup_timer, 0, on_next_chunk);
}

/* Queues the catch-up for its next chunk. Catch-ups with the same number of spare replicas are served
 * round-robin. */
static void queue_chunk(struct catchup *u)
{
    struct consensus *c = u->group->consensus;
    struct list *before = list_last(&c->catchups_waiting);
    u->spare_replicas = spare_replicas(u->group);
    while (before != &c->catchups_waiting &&
           LIST_ITEM(before, struct catchup, node)->spare_replicas > u->spare_replicas)
        before = before->prev;
    list_push_front(before, &u->node);

    sm_move(&u->sm, CATCHUP_QUEUED);
    schedule_chunk(c);
}

static void end_chunk(struct catchup *u, size_t bytes)
{
    struct consensus *c = u->group->consensus;
    if (c->catchup_active != u)
        return;
    throttle_release(c->options.throttle, &u->permit, bytes);
    c->catchup_active = NULL;
    schedule_chunk(c);
}

void catchup_tick(struct raft_group *g)
{
    if (g->catchup && sm_is(&g->catchup->sm, CATCHUP_STORING) && raft_group_disk_is_full(g))
        end_chunk(g->catchup, 0);
}

static uint64_t target_index(const struct catchup *u)
{
    return u->install.install_snapshot.last_index;
}

static void catchup_free(struct catchup *u)
{
    struct raft_group *g = u->group;
    list_remove(&u->node);
    end_chunk(u, 0);
    if (list_empty(&g->consensus->catchups_waiting))
        env_timer_stop(raft_group_env(g), &g->consensus->catchup_timer);
    env_timer_stop(raft_group_env(g), &u->timer);
    pull_stop(&g->consensus->peers, &u->pull);
    if (u->append)
        u->append->catchup = NULL;
    message_clear(&u->install);
    g->catchup = NULL;
    free(u);
}

/* The fetched entries stay in the log after libraft's last entry. They are committed, but this replica has
 * not acknowledged them. The next catch-up resumes after them, and an ordinary append replaces them. */
void catchup_abort(struct raft_group *g, const char *why)
{
    if (!g->catchup)
        return;
    LOG(g->consensus->options.logger, LOG_INFO, "catch-up aborted", "group=%s at=%llu cause=\"%s\"", g->name,
        (unsigned long long)g->catchup->next, why);
    catchup_free(g->catchup);
}

void catchup_peer_lost(struct raft_group *g, uint32_t node_id)
{
    if (g->catchup && g->catchup->from == node_id)
        catchup_abort(g, "link lost");
}

/* ---- finishing ---- */

/* Passes the InstallSnapshot to libraft, now that all entries that it covers are durable. */
static void deliver_install(struct catchup *u)
{
    struct raft_group *g = u->group;
    struct message install = message_move(&u->install);
    g->consensus->counts.catchups_done++;
    LOG(g->consensus->options.logger, LOG_INFO, "catch-up done", "group=%s index=%llu bytes=%llu", g->name,
        (unsigned long long)target_index(u), (unsigned long long)u->bytes);
    catchup_free(u);
    raft_inbox_receive(g, &install);
}

static void on_step(struct env_timer *timer);

static void advance_after(struct catchup *u, uint64_t delay_ns)
{
    env_timer_start(raft_group_env(u->group), &u->timer, delay_ns, on_step);
    sm_move(&u->sm, CATCHUP_PAUSED);
}

static bool fetched_record_is_durable(const struct raft_group *g)
{
    return journal_durable(g->consensus->options.journal) >= g->fetched.sequence;
}

static void advance(struct catchup *u)
{
    enum { DURABLE_POLL_NS = 10 * NS_PER_MS };
    struct raft_group *g = u->group;
    if (!fetched_record_is_durable(g)) {
        sm_move(&u->sm, CATCHUP_AWAITING_JOURNAL);
        raft_group_wait_journal(g);
        return;
    }
    if (u->next <= target_index(u)) {
        queue_chunk(u);
        return;
    }
    if (log_durable_index(g->log) < target_index(u)) {
        /* The last append of an earlier catch-up is still in flight. */
        advance_after(u, DURABLE_POLL_NS);
        return;
    }
    if (log_last_term(g->log) != u->install.install_snapshot.last_term)
        catchup_abort(g, "the fetched range ends in a different term than the snapshot");
    else
        deliver_install(u);
}

static void on_step(struct env_timer *timer)
{
    advance(container_of(timer, struct catchup, timer));
}

void catchup_journal_durable(struct raft_group *g)
{
    if (g->catchup && sm_is(&g->catchup->sm, CATCHUP_AWAITING_JOURNAL))
        advance(g->catchup);
}

/* ---- fetching ---- */

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload);

static void request(struct catchup *u)
{
    struct raft_group *g = u->group;
    struct consensus *c = g->consensus;
    Flotilla__CatchupRequest message = FLOTILLA__CATCHUP_REQUEST__INIT;
    message.raft_group_id = g->id;
    message.from_index = u->next;
    message.to_index = target_index(u);
    message.max_bytes = (uint32_t)pull_chunk_bytes(&c->peers);

    sm_move(&u->sm, CATCHUP_FETCHING);
    if (pull_start(&c->peers, &u->pull, u->from, &message, RESPONSE_TIMEOUT_MS, on_response) != 0)
        catchup_abort(g, "leader not reachable");
}

static void on_append_durable(struct log_append_req *req, int status)
{
    struct catchup_append *append = container_of(req, struct catchup_append, req);
    struct catchup *u = append->catchup;
    uint64_t bytes = append->bytes;
    bool is_first = append->is_first;
    free(append);
    if (!u)
        return;
    u->append = NULL;
    if (status != 0) {
        catchup_abort(u->group, "the log failed");
        return;
    }
    if (is_first)
        log_inherit_cleaning(u->group->log, u->source);
    /* Schedule this catch-up first, so it is back in the queue before end_chunk lets the next one be
     * chosen. */
    advance_after(u, 0);
    end_chunk(u, bytes);
}

static void append_range(struct catchup *u, const struct log_entry *entries, unsigned n, size_t bytes)
{
    struct catchup_append *append = memory_zalloc(sizeof *append);
    append->catchup = u;
    append->bytes = bytes;
    u->append = append;
    sm_move(&u->sm, CATCHUP_STORING);

    u->next = log_entry_end_index(&entries[n - 1]);
    u->bytes += bytes;
    if (u->next <= target_index(u))
        env_threshold_exceeded(raft_group_env(u->group), THRESHOLD_CATCHUP_CHUNK);
    u->group->consensus->counts.catchup_bytes += bytes;
    append->is_first = !log_has_records(u->group->log);
    raft_group_await_record(u->group, log_prepare_copy(u->group->log, u->source));
    append->req.journal_sequence = u->group->hard_sequence;
    append->req.drop_behind = true;
    log_append(u->group->log, &append->req, entries, n, on_append_durable);
}

/* Removes this replica's entries from `index` on, because they conflict with committed ones. libraft also has
 * them in memory, so it must be reloaded. */
static void roll_back(struct catchup *u, uint64_t index)
{
    struct raft_group *g = u->group;
    catchup_abort(g, "the local log conflicts with committed entries");
    g->reload.from_index = index;
    raft_group_advance(g);
}

static void reject_response(struct catchup *u, const char *reason)
{
    raft_peers_reject(&u->group->consensus->peers, u->from, u->group->name, reason);
    catchup_abort(u->group, reason);
}

static void reject_batches(struct catchup *u)
{
    reject_response(u, "catch-up response has invalid batches");
}

/* Returns true if the entries lie within the snapshot's index and term, and their configurations are
 * well-formed. */
static bool entries_are_valid(const struct catchup *u, const struct log_entry *entries, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const struct log_entry *e = &entries[i];
        if (e->index > target_index(u) || e->term == 0 || e->term > u->install.install_snapshot.last_term)
            return false;
        if (e->kind == LOG_CHANGE && !configuration_is_well_formed(e->bytes))
            return false;
    }
    return true;
}

/* Advances u->next past the entries that libraft already has, and returns how many elements of `entries` it
 * has passed completely. It stops early at an entry with a different term. */
static unsigned pass_known_entries(struct catchup *u, const struct log_entry *entries, unsigned n)
{
    const struct libraft *lr = u->group->libraft;
    unsigned passed = 0;
    while (passed < n && u->next <= libraft_last_index(lr) &&
           libraft_term_at(lr, u->next) == entries[passed].term)
        passed += ++u->next == log_entry_end_index(&entries[passed]);
    return passed;
}

/* Returns true if the entries continue the log, which may end inside the first if that is a gap. */
static bool fit_to_log(struct catchup *u, struct log_entry *entries, unsigned n)
{
    const struct log *log = u->group->log;
    if (entries[0].index < u->next && !catchup_begin_gap_at(&entries[0], u->next, log_end_offset(log)))
        return false;
    return log_continues(log, entries, n) == n;
}

/* Returns true if the entry ends with the snapshot at the latest. The leader may have compacted beyond the
 * snapshot since it sent it, so a gap is shortened. */
static bool fit_to_snapshot(const struct catchup *u, struct log_entry *last)
{
    if (log_entry_end_index(last) <= target_index(u) + 1)
        return true;
    const struct slice *data = &u->install.install_snapshot.data;
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, data->size, data->data);
    bool fits = catchup_end_gap_at(last, target_index(u) + 1, record->next_offset);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return fits;
}

void catchup_discard_log(struct raft_group *g, const char *why)
{
    catchup_abort(g, why);
    uint64_t last = libraft_last_index(g->libraft);
    repair_note_end(g, libraft_term_at(g->libraft, last), last);
    g->reload.discards_all = true;
    g->reload.from_index = 1;
    raft_group_wait_journal(g);
    raft_group_advance(g);
}

/* Discards the log and continues at the given position. */
static void start_over(struct catchup *u, uint64_t index, uint64_t previous_term, int64_t offset,
                       const char *why)
{
    struct raft_group *g = u->group;
    if (libraft_last_index(g->libraft) == 0) {
        log_reset(g->log, index, previous_term, offset);
        u->next = index;
        end_chunk(u, 0);
        queue_chunk(u);
        return;
    }
    catchup_discard_log(g, why);
}

static bool would_revive_keys(const struct catchup *u)
{
    return !log_can_copy(u->group->log, u->source) &&
           !env_sabotaged(raft_group_env(u->group), SABOTAGE_HORIZON_BY_TIME);
}

/* Compares the entries that libraft already has, and appends the others. */
static void take_entries(struct catchup *u, struct log_entry *entries, unsigned n, size_t bytes)
{
    struct raft_group *g = u->group;
    for (unsigned i = 0; i < n; i++) {
        if (contradiction_rejects_fetched(g, u->from, &entries[i])) {
            catchup_abort(g, "the leader's entries contradict committed ones");
            return;
        }
    }
    unsigned skip = pass_known_entries(u, entries, n);
    if (skip == n) {
        end_chunk(u, bytes);
        advance(u);
    } else if (u->next <= libraft_last_index(g->libraft)) {
        roll_back(u, u->next);
    } else if (would_revive_keys(u)) {
        start_over(u, FIRST_INDEX, 0, 0, "the leader has removed tombstones that this replica needs");
    } else if (fit_to_log(u, entries + skip, n - skip)) {
        append_range(u, entries + skip, n - skip, bytes);
    } else {
        reject_batches(u);
    }
}

/* `first_index` is below the requested index if that lies inside a gap. */
static void take_payload(struct catchup *u, uint64_t first_index, const struct slice *payload)
{
    struct raft_group *g = u->group;
    struct log_entry *entries;
    bool appends = first_index == log_last_index(g->log) + 1;
    int n = catchup_parse(payload, first_index, appends ? log_end_offset(g->log) : -1,
                          g->consensus->options.max_batch_bytes, &entries);
    if (n <= 0 || log_entry_end_index(&entries[0]) <= u->next ||
        !entries_are_valid(u, entries, (unsigned)n) || !fit_to_snapshot(u, &entries[n - 1]))
        reject_batches(u);
    else
        take_entries(u, entries, (unsigned)n, payload->size);
    for (int i = 0; i < n; i++)
        slice_unref(&entries[i].bytes);
    if (n >= 0)
        free(entries);
}

static bool response_is_in_range(const struct catchup *u, const Flotilla__CatchupResponse *r)
{
    return r->error <= 0 && r->first_index <= MESSAGE_INDEX_MAX &&
           !message_term_jumps(u->install.term, r->first_term) && r->first_term <= MESSAGE_TERM_MAX &&
           r->first_offset >= 0 && r->first_offset <= MESSAGE_OFFSET_MAX && r->cleaned_offset >= 0 &&
           r->horizon_offset >= 0;
}

/* Waits while the leader's rate is used up (leader_learner_rate.h). Other catch-ups continue meanwhile. */
static void retry_later(struct catchup *u)
{
    enum { RETRY_MS = 100 };
    advance_after(u, RETRY_MS * NS_PER_MS);
    end_chunk(u, 0);
}

/* If this log has the entry before the leader's first one, the Log Matching Property confirms all that the
 * leader has deleted. The log then stays, because it may have the last intact copy of a later entry. */
static void pass_deleted_range(struct catchup *u, const Flotilla__CatchupResponse *response)
{
    if (response->first_term != 0 &&
        libraft_term_at(u->group->libraft, response->first_index - 1) == response->first_term) {
        u->next = response->first_index;
        end_chunk(u, 0);
        advance(u);
        return;
    }
    start_over(u, response->first_index, response->first_term, response->first_offset,
               "the leader has deleted the requested range");
}

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload)
{
    struct catchup *u = container_of(pull, struct catchup, pull);
    u->source = (struct log_cleaning){.cleaned_offset = response->cleaned_offset,
                                      .horizon_offset = response->horizon_offset};
    if (!response_is_in_range(u, response))
        reject_response(u, "catch-up response out of range");
    else if (response->error == ERR_NOT_FOUND && response->first_index > u->next)
        pass_deleted_range(u, response);
    else if (response->error == ERR_OVERLOADED)
        retry_later(u);
    else if (response->error != 0 || response->first_index > u->next)
        catchup_abort(u->group, response->error ? error_name(response->error)
                                                : "the response is for a different range");
    else
        take_payload(u, response->first_index, payload);
}

/* ---- starting ---- */

static bool needs_data(struct raft_group *g, const struct install_snapshot *s)
{
    uint64_t term = libraft_term_at(g->libraft, s->last_index);
    if (libraft_snapshot_index(g->libraft) >= s->last_index || (term != 0 && term >= s->last_term))
        return false; /* libraft already has all these entries, and acknowledges them. */
    return !(log_last_index(g->log) == s->last_index && log_last_term(g->log) == s->last_term &&
             log_durable_index(g->log) >= s->last_index && libraft_last_index(g->libraft) < s->last_index);
}

static bool snapshot_is_valid(const struct install_snapshot *s)
{
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, s->data.size, s->data.data);
    bool valid = record && record->next_offset >= 0 && record->next_offset <= MESSAGE_OFFSET_MAX;
    if (record)
        flotilla__snapshot_record__free_unpacked(record, NULL);
    return valid;
}

static void keep_blocked_state(struct raft_group *g, const struct install_snapshot *s)
{
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, s->data.size, s->data.data);
    bytes_clear(&g->inbox.blocked_state);
    if (record->state.len > 0)
        bytes_append(&g->inbox.blocked_state, record->state.data, record->state.len);
    flotilla__snapshot_record__free_unpacked(record, NULL);
}

struct slice raft_group_blocked_state(const struct raft_group *g)
{
    const struct bytes *state = &g->inbox.blocked_state;
    return (struct slice){NULL, state->data, raft_group_disk_is_full(g) ? state->size : 0};
}

/* Resets the log to start after the snapshot, without fetching anything. This runs only if the simulator has
 * disabled guard G8 (install). */
static void skip_fetch(struct raft_group *g, const struct install_snapshot *s)
{
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, s->data.size, s->data.data);
    log_reset(g->log, s->last_index + 1, s->last_term, record->next_offset);
    flotilla__snapshot_record__free_unpacked(record, NULL);
}

/* Returns the first index to fetch: the one after the entries of an earlier catch-up, or else the one after
 * this replica's commit index. */
static uint64_t start_index(struct raft_group *g, uint64_t target)
{
    uint64_t raft_last = libraft_last_index(g->libraft);
    if (raft_last == 0 && log_first_index(g->log) > target + 1)
        /* The earlier catch-up used a leader that had deleted more entries than this one. */
        log_reset(g->log, 1, 0, 0);
    else if (log_last_index(g->log) > target && target > raft_last)
        log_truncate_suffix(g->log, target + 1); /* Inside a gap, the log then ends before the target. */
    if (log_last_index(g->log) > raft_last)
        return log_last_index(g->log) + 1;
    return libraft_commit_index(g->libraft) + 1;
}

/* The record must be durable before any fetched entries are appended, so that they are not loaded into
 * libraft after a crash. */
void catchup_mark_fetched(struct raft_group *g, uint64_t from_index, uint64_t prev_term)
{
    if (g->fetched.from_index == from_index)
        return;
    g->fetched.from_index = from_index;
    g->fetched.prev_term = prev_term;
    g->fetched.sequence = journal_put_fetched(g->consensus->options.journal, g->id, from_index, prev_term);
}

/* Outgoing messages wait until this journal record is durable. Otherwise, after a crash, acknowledged entries
 * could still be marked as fetched, and would not be loaded. */
void catchup_adopt_suffix(struct raft_group *g)
{
    if (g->fetched.from_index == 0)
        return;
    g->fetched.from_index = g->fetched.prev_term = 0;
    g->hard_sequence = journal_put_fetched(g->consensus->options.journal, g->id, 0, 0);
    raft_group_wait_journal(g);
}

static void start(struct raft_group *g, struct message *message)
{
    struct catchup *u = memory_zalloc(sizeof *u);
    sm_init(&u->sm, &catchup_type);
    list_init(&u->node);
    u->group = g;
    u->from = message->peer;
    u->install = message_move(message);
    u->next = start_index(g, target_index(u));
    g->catchup = u;
    uint64_t last = libraft_last_index(g->libraft);
    catchup_mark_fetched(g, last + 1, libraft_term_at(g->libraft, last));
    LOG(g->consensus->options.logger, LOG_INFO, "catch-up from files", "group=%s leader=%u from=%llu to=%llu",
        g->name, u->from, (unsigned long long)u->next, (unsigned long long)target_index(u));
    advance_after(u, 0);
}

/* Continues the catch-up towards a newer snapshot. An older one is ignored. */
static void retarget(struct catchup *u, struct message *message)
{
    if (message->install_snapshot.last_index < target_index(u))
        return;
    message_clear(&u->install);
    u->install = message_move(message);
}

bool catchup_intercept(struct raft_group *g, struct message *message)
{
    const struct install_snapshot *s = &message->install_snapshot;
    if (g->catchup && message->term > g->catchup->install.term)
        catchup_abort(g, "newer term");
    if (g->catchup && message->type == MESSAGE_APPEND_ENTRIES && message->append_entries.n_entries > 0)
        return true; /* libraft's log and the log on disk differ until the install. */
    if (g->reload.discards_all && message->type == MESSAGE_APPEND_ENTRIES)
        return true; /* The recorded end of the log must cover every entry that is acknowledged. */
    if (message->type != MESSAGE_INSTALL_SNAPSHOT || message->term < libraft_term(g->libraft))
        return false;
    if (!snapshot_is_valid(s)) {
        raft_peers_reject(&g->consensus->peers, message->peer, g->name, "invalid snapshot record");
        return true;
    }
    if (g->callbacks->remote_end != NULL && raft_group_disk_is_full(g))
        keep_blocked_state(g, s);
    if (!needs_data(g, s))
        return false;
    if (libraft_is_writing(g->libraft) || libraft_is_storing_snapshot(g->libraft) ||
        libraft_state(g->libraft) == LIBRAFT_LEADER || g->reload.from_index != 0)
        return true; /* The leader will resend the snapshot. */
    /* A catch-up marks all entries after libraft's last one as fetched. Conflicting ones that a crash brings
     * back would then count as committed. */
    if (!g->catchup && log_is_removing(g->log))
        return true;
    if (!g->catchup && !guard_install(g->libraft)) {
        skip_fetch(g, s);
        return false;
    }
    if (g->catchup && g->catchup->from == message->peer)
        retarget(g->catchup, message);
    else if (!g->catchup)
        start(g, message);
    else
        return true;
    return true;
}
