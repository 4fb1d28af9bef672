/* Opening a replica: recovers its log, writes the first entry if it is new, and starts libraft. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/corruption.h"
#include <stdlib.h>
#include <string.h>

static const char only_voter_advice[] =
    "the log is corrupt, and no other node votes in it; copy the data directory, then accept the loss of the "
    "later changes with flotillad --force-recover; see docs/how-to/repair-corruption.md";

/* A replica may always enter a later term. One that is new or corrupt takes its term from the others, and so
 * does one that merely opens: a takeover may follow, which would add its gap to the floor. */
static void raise_term_to_floor(struct raft_group *g)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group state;
    journal_get(journal, g->id, &state);
    if ((g->leader.must_skip || g->reload.count > 0) && state.term < leader_term_floor(g) &&
        !raft_group_is_damaged(g) && log_last_index(g->log) > FIRST_INDEX)
        raft_group_await_record(g, journal_put_hard_state(journal, g->id, leader_term_floor(g), 0));
}

int raft_group_start(struct raft_group *g, struct error *error)
{
    struct journal_group state;
    raise_term_to_floor(g);
    libraft_init(g->libraft);
    journal_get(g->consensus->options.journal, g->id, &state);
    if (libraft_loads_nothing(g->libraft) || state.snapshot.size == 0)
        g->callbacks->restore(g->data, NULL, 0, 0);
    sm_move(&g->states.activity, ACTIVITY_RUNNING);
    ticks_expedite(&g->consensus->ticks, g);
    int rv = libraft_start(g->libraft);
    g->reload.discards_all = false;
    if (rv == 0) {
        members_reload(g);
        contradiction_load_commit(g);
        return 0;
    }

    const char *reason = libraft_error(g->libraft);
    if (raft_group_failure(g, NULL) == ERR_UNSUPPORTED_VERSION)
        rv = raft_group_failure(g, &reason);
    error_set(error, rv, "can't load the replica of %s: %s", g->name, reason);
    if (rv == ERR_CORRUPT)
        error_append(error, "; to rebuild it from its leader, move %s away", g->life.directory);

    raft_group_stop(g, ACTIVITY_STOPPED);
    return rv;
}

bool raft_group_restart(struct raft_group *g)
{
    struct error error;
    if (raft_group_start(g, &error) == 0)
        return true;

    raft_group_fail(g, error.code, "%s", error_describe(&error));
    return false;
}

/* Ends the opening, and calls the owner. `error` is NULL on success. */
static void finish_open(struct raft_group *g, const struct error *error)
{
    deleted_range_note_opened(g, error != NULL ? error->code : 0);
    if (error != NULL) {
        /* The open callback reports this error in place of any earlier failure. */
        env_task_stop(raft_group_env(g), &g->life.fail_task);
        free(g->life.failure);
        g->life.failure = error_clone(error);
    }
    if (error != NULL || raft_group_is_damaged(g) || log_last_index(g->log) > FIRST_INDEX)
        set_aside_watch(g);

    const bool close_waits = sm_is(&g->states.lifecycle, LIFECYCLE_OPEN_CANCELED);
    sm_move(&g->states.lifecycle, close_waits ? LIFECYCLE_CLOSING : LIFECYCLE_OPEN);
    g->life.opened(g->data, g, error);
    if (close_waits)
        raft_group_close_now(g);
    else if (!raft_group_is_closing(g))
        raft_group_advance(g);
}

static void fail_open(struct raft_group *g, int status, const char *message)
{
    struct error error;
    error_set(&error, status, "%s", message);
    finish_open(g, &error);
}

/* Leaves the replica stopped if it needs the entries in a hole to start. Returns false if it does not. */
static bool await_patch(struct raft_group *g, const struct log_recovery *recovery)
{
    uint64_t index = patch_blocking_index(g);
    if (index == 0)
        return false;
    patch_stop_replica(g, recovery);
    if (only_replica_awaits_operator(g, index))
        fail_open(g, ERR_CORRUPT, only_voter_advice);
    else
        finish_open(g, NULL);
    return true;
}

static void start_replica(struct raft_group *g)
{
    struct error error;
    if (raft_group_is_closing(g)) {
        fail_open(g, ERR_CANCELED, "closed while opening");
        return;
    }
    int rv = raft_group_start(g, &error);
    if (rv == ERR_CORRUPT && !raft_group_has_failed(g) && await_patch(g, NULL))
        return;
    if (rv == 0)
        election_campaign_if_preferred(g);
    finish_open(g, rv != 0 ? &error : NULL);
}

static void on_bootstrapped(struct log_append_req *req, int status)
{
    struct raft_group *g = container_of(req, struct raft_group, life.bootstrap_req);
    if (!raft_group_is_opening(g))
        return;

    if (status != 0) {
        raft_group_stop(g, ACTIVITY_STOPPED);
        fail_open(g, status, "can't write the replica's first entry");
    } else {
        finish_open(g, NULL);
    }
}

/* Starts libraft without waiting for the first entry to be durable. If a power failure loses that entry, the
 * replica recreates it, and no later entry can become durable before it. */
static void start_new_replica(struct raft_group *g)
{
    struct error error;
    int rv = raft_group_start(g, &error);
    if (rv != 0)
        finish_open(g, &error);
    else
        election_campaign_if_preferred(g);
}

static void store_first_term(struct raft_group *g)
{
    raft_group_await_record(
        g, journal_put_hard_state(g->consensus->options.journal, g->id, g->life.first_term, 0));
}

/* The log and the journal sync independently, so a crash can keep entry 1 and lose the first term. */
static bool has_lost_first_term(const struct raft_group *g, uint64_t term)
{
    return term <= BOOTSTRAP_TERM && g->life.first_term > BOOTSTRAP_TERM &&
           log_last_term(g->log) == BOOTSTRAP_TERM;
}

/* Writes entry 1: the configuration in term 1, which is identical on all initial replicas. No votes are cast
 * in that term, so the journal need not store it until the first vote. */
static void bootstrap(struct raft_group *g, uint64_t term)
{
    const struct node_set *voters = &g->members.assumed;
    if (term < g->life.first_term)
        store_first_term(g);
    else if (term == 0)
        journal_put_hard_state_lazy(g->consensus->options.journal, g->id, BOOTSTRAP_TERM, 0);
    struct log_entry entry = {.index = 1,
                              .term = BOOTSTRAP_TERM,
                              .kind = LOG_CHANGE,
                              .bytes = configuration_encode_voters(voters->ids, voters->count)};
    log_append(g->log, &g->life.bootstrap_req, &entry, 1, on_bootstrapped);
    slice_unref(&entry.bytes);
    start_new_replica(g);
}

/* Marks the replica as corrupt if its log has a newer term than the journal. This cannot happen normally,
 * because a term is written to the journal before its first entry is written to the log (except for the
 * bootstrap term). It means that the journal was truncated, was restored from an old copy or has lost a
 * write, so this node's recent votes are unknown. */
static void check_journal(struct raft_group *g, const struct journal_group *state)
{
    uint64_t term = log_last_term(g->log);
    if (g->repair.known_end_term > term)
        term = g->repair.known_end_term;
    if ((raft_group_is_damaged(g) && g->repair.known_end_index == 0 && !doubt_exists(g)) ||
        term <= BOOTSTRAP_TERM || term <= state->term)
        return;
    LOG(g->consensus->options.logger, LOG_ERROR,
        "the journal is older than the replica's log: treated as corrupt, because votes may be lost",
        "group=%s journal_term=%llu log_term=%llu", g->name, (unsigned long long)state->term,
        (unsigned long long)term);
    corruption_note(raft_group_env(g), CORRUPTION_FOUND, "the journal, which is older than a log", g->name);
    replica_states_note_damage(&g->states, INTEGRITY_CORRUPT);
    g->repair.known_end_index = 0;
    journal_put_corrupt(g->consensus->options.journal, g->id, true);
}

static void note_recovery(struct raft_group *g, const struct log_recovery *recovery,
                          const struct journal_group *state)
{
    char quoted[300];
    if (state->wiped)
        sm_move(&g->states.integrity, INTEGRITY_WIPED);
    else if (state->corrupt || recovery->corrupt)
        sm_move(&g->states.integrity, INTEGRITY_CORRUPT);
    else
        sm_move(&g->states.integrity, INTEGRITY_INTACT);

    g->repair.known_end_term = state->known_end_term;
    g->repair.known_end_index = state->corrupt ? state->known_end_index : 0;
    if (!recovery->corrupt)
        return;
    LOG(g->consensus->options.logger, LOG_ERROR, "the replica's log is corrupt",
        "group=%s index=%llu reason=%s", g->name, (unsigned long long)recovery->corrupt_index,
        logger_quote(quoted, sizeof quoted, recovery->corruption));
    if (!state->corrupt)
        journal_put_corrupt(g->consensus->options.journal, g->id, true);
}

/* Returns true if the replica has no entries, and is not known to have lost any. */
static bool is_blank(const struct raft_group *g, const struct journal_group *state)
{
    return !raft_group_is_damaged(g) && log_first_index(g->log) == FIRST_INDEX &&
           log_last_index(g->log) < FIRST_INDEX && state->snapshot.size == 0;
}

static int open_log(struct raft_group *g);

void raft_group_open_log(struct raft_group *g)
{
    int rv = open_log(g);
    if (rv != 0)
        fail_open(g, rv, "can't open the replica's log again");
}

struct reopening {
    struct raft_group *group;
    uint64_t missing_index;
};

static void on_log_closed(void *data)
{
    const struct reopening r = *(struct reopening *)data;
    free(data);
    only_replica_expect_entry(r.group, r.missing_index);
    raft_group_open_log(r.group);
}

/* Only the recovery of a log can block it at a hole. */
static void reopen_with_tail_hole(struct raft_group *g)
{
    struct log *log = g->log;
    struct reopening *r = memory_alloc(sizeof *r);
    *r = (struct reopening){g, log_last_index(log) + 1};
    g->log = NULL;
    log_close(log, false, on_log_closed, r);
}

static void on_log_open(struct log_open_req *req, int status, struct log *log,
                        const struct log_recovery *recovery)
{
    struct raft_group *g = container_of(req, struct raft_group, life.open_req);
    struct journal_group state;
    if (status == ERR_NO_SPACE && deleted_range_free_unopened(g))
        return;
    if (status != 0) {
        fail_open(g, status, error_describe(recovery->error));
        return;
    }
    g->log = log;
    journal_get(g->consensus->options.journal, g->id, &state);
    g->fetched.from_index = state.fetched_from;
    g->fetched.prev_term = state.fetched_after_term;
    if (log_is_blocked(log) && await_patch(g, recovery))
        return;
    if (only_replica_may_lack_tail(g)) {
        reopen_with_tail_hole(g);
        return;
    }
    note_recovery(g, recovery, &state);
    doubt_note_opened(g);
    if (!only_replica_check_state(g)) {
        fail_open(g, ERR_CORRUPT, only_voter_advice);
        return;
    }
    check_journal(g, &state);
    bool may_bootstrap = !is_blank(g, &state) || uninitialized_note_blank(g, &state);
    only_replica_note_opened(g);
    uninitialized_note_opened(g, state.snapshot.size > 0);
    if (!raft_group_is_closing(g) && has_lost_first_term(g, state.term))
        store_first_term(g);
    if (!raft_group_is_closing(g) && may_bootstrap && is_blank(g, &state))
        bootstrap(g, state.term);
    else
        start_replica(g);
}

static void on_log_failed(void *data, int status)
{
    raft_group_fail(data, status,
                    status == ERR_CORRUPT
                        ? "a read found corruption in the replica's log"
                        : "the disk failed: a read, write or sync of the replica's log returned an error");
}

/* A checkpoint can find the disk full long after the last append. */
static void on_log_out_of_space(void *data)
{
    quiescence_wake(data);
}

struct log_options raft_group_log_options(struct raft_group *g)
{
    const struct consensus_options *o = &g->consensus->options;
    return (struct log_options){
        .env = o->env,
        .logger = o->logger,
        .flusher = o->flusher,
        .journal = o->journal,
        .reserve = o->reserve,
        .cache = o->log_cache,
        .wal = g->life.bypasses_wal ? NULL : o->wal,
        .raft_group_id = g->id,
        .name = g->name,
        .directory = g->life.directory,
        .segment_bytes = g->life.segment_bytes,
        .segment_ms = g->life.segment_ms,
        .cache_bytes = g->life.cache_bytes,
        .max_batch_bytes = o->max_batch_bytes,
        .failed = on_log_failed,
        .out_of_space = on_log_out_of_space,
        .needs_patch = patch_fetch_start,
        .patched = patch_note_filled,
        .data = g,
    };
}

static int open_log(struct raft_group *g)
{
    const struct log_options options = raft_group_log_options(g);
    if (id_map_find(&g->consensus->truncations, g->id) == NULL)
        return log_open(&options, &g->life.open_req, on_log_open);
    id_map_remove(&g->consensus->truncations, g->id);
    return log_open_truncating(&options, &g->life.open_req, on_log_open);
}

static struct raft_group *group_create(struct consensus *c, const struct raft_group_options *o,
                                       const struct node_set *voters)
{
    struct raft_group *g = memory_zalloc(sizeof *g);
    g->consensus = c;
    g->id = o->raft_group_id;
    g->name = memory_strdup(o->name);
    g->callbacks = o->callbacks;
    g->data = o->data;
    g->detects_wiped_disk = o->detects_wiped_disk;
    g->snapshot_replaces_log = o->snapshot_replaces_log;
    g->stays_awake = o->stays_awake;
    g->leader.pushes_commits = o->pushes_commits;
    g->survey.began_ms = env_now_ms(c->options.env);
    g->life = (struct lifecycle){.directory = memory_strdup(o->directory),
                                 .segment_bytes = o->segment_bytes,
                                 .segment_ms = o->segment_ms,
                                 .cache_bytes = o->cache_bytes,
                                 .bypasses_wal = o->bypasses_wal,
                                 .first_term = o->first_term};
    g->entry_memory_bytes =
        o->entry_memory_bytes != 0 ? o->entry_memory_bytes : c->options.entry_memory_bytes;

    replica_states_init(&g->states);
    g->libraft = libraft_create(g);
    members_init(g, voters, o->joins);
    raft_inbox_init(&g->inbox);
    raft_outbox_init(&g->outbox);
    election_init(&g->election, o->campaign_immediately);
    proposals_init(&g->proposals);
    read_index_init(&g->reads);
    list_init(&g->waiting);
    list_init(&g->large_snapshots.pins);
    list_push(&c->groups, &g->node);
    id_map_add(&c->groups_by_id, g->id, g);
    ticks_add(&c->ticks, g);
    return g;
}

int raft_group_open(struct consensus *c, const struct raft_group_options *o, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, const struct error *error))
{
    if (consensus_group(c, o->raft_group_id))
        return ERR_EXISTS;
    struct node_set voters;
    if (!node_set_parse(&voters, o->replicas, o->replica_count) || voters.count == 0)
        return ERR_INVALID_ARGUMENT;
    struct journal_group state;
    journal_get(c->options.journal, o->raft_group_id, &state);
    if (state.mark == JOURNAL_MARK_CONTRADICTED)
        return RAFT_GROUP_CONTRADICTED;
    struct raft_group *g = group_create(c, o, &voters);
    g->survey.mark = state.mark;
    g->leader.must_skip = state.must_skip || state.mark == JOURNAL_MARK_RECOVER;
    g->life.opened = cb;
    int rv = open_log(g);
    if (rv != 0)
        raft_group_free(g);
    else
        *group = g;
    return rv;
}
