/* raft_io.load: gives libraft the hard state and the snapshot from the journal, and the entries from the log.
 *
 * Normally the log starts at or before the entry after the snapshot, and ends at or after the snapshot. If
 * corruption has broken that, loading takes the simplest safe option:
 *
 * - If the log ends before the snapshot, libraft starts at the end of the log. The entries up to the snapshot
 *   are fetched from a leader again, but not applied twice (restored_index).
 * - If entries are missing, or no starting point, the log is cleared and everything is fetched from a leader.
 *
 * In both cases the replica is first marked as corrupt, which restricts its voting and stops it from
 * campaigning until it is repaired (recovery_repair.h).
 *
 * libraft never receives an entry that compaction has rewritten, because it would send it to followers, which
 * would apply it. Compaction stays below the snapshot, so loading begins after the last such entry. */
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/libraft_instance.h"
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include <stdlib.h>
#include <string.h>

/* ---- entries ---- */

struct loader {
    struct raft_entry *entries;
    size_t n;
    size_t capacity;
    uint64_t start; /* Index of entries[0]. */
    uint64_t snapshot_index;
    /* The first rewritten entry that the snapshot does not cover, where loading has stopped; 0 if none. */
    uint64_t stray_index;
    uint64_t stray_term;
};

static struct raft_buffer copy_to_raft_buffer(struct slice bytes)
{
    struct raft_buffer buffer = {raft_malloc(bytes.size + 1), bytes.size};
    if (bytes.size > 0)
        memcpy(buffer.base, bytes.data, bytes.size);
    return buffer;
}

static void loader_clear(struct loader *loader)
{
    for (size_t i = 0; i < loader->n; i++)
        raft_free(loader->entries[i].buf.base);
    raft_free(loader->entries);
    loader->entries = NULL;
    loader->n = loader->capacity = 0;
}

static int pass_rewritten(struct loader *loader, const struct log_entry *entry)
{
    loader_clear(loader);
    loader->start = log_entry_end_index(entry);
    if (loader->start <= loader->snapshot_index + 1)
        return 0;
    loader->stray_index = entry->index;
    loader->stray_term = entry->term;
    return ERR_CANCELED;
}

/* Allocates each entry separately, because libraft needs quadratic time to compact a shared batch. If
 * raft_start fails, it frees only batches, so each entry is a batch of its own until load_finish. */
static int load_entry(void *data, const struct log_entry *entry)
{
    struct loader *loader = data;
    struct slice bytes = entry->bytes;
    if (log_entry_is_rewritten(entry)) {
        int rv = pass_rewritten(loader, entry);
        slice_unref(&bytes);
        return rv;
    }
    if (loader->n == loader->capacity) {
        loader->capacity = loader->capacity ? loader->capacity * 2 : 64;
        loader->entries = raft_realloc(loader->entries, loader->capacity * sizeof *loader->entries);
    }
    struct raft_entry *into = &loader->entries[loader->n++];
    memset(into, 0, sizeof *into);
    into->term = entry->term;
    into->type = (unsigned short)entry->kind;
    if (entry->kind == LOG_DATA) {
        into->buf = (struct raft_buffer){heap_entry_create(bytes), sizeof(struct slice)};
    } else {
        into->buf = copy_to_raft_buffer(bytes);
        slice_unref(&bytes);
    }
    into->batch = into->buf.base;
    return 0;
}

void load_finish(struct libraft *lr)
{
    struct raft_log *ring = &lr->raft.log;
    for (size_t slot = ring->front; slot != ring->back; slot = (slot + 1) % ring->size)
        ring->entries[slot].batch = NULL;
}

/* ---- choosing the entries to load ---- */

struct load_plan {
    struct raft_snapshot *snapshot; /* NULL if there is no snapshot. */
    uint64_t start;                 /* The first entry to load. */
    uint64_t last;                  /* The last entry to load; start - 1 if there are none. */
};

static void mark_corrupt(struct libraft *lr, const char *why)
{
    LOG(lr->consensus->options.logger, LOG_ERROR, "replica is corrupt and will be repaired from a leader",
        "group=%s cause=\"%s\"", lr->group->name, why);
    corruption_note(raft_group_env(lr->group), CORRUPTION_FOUND, "a log, which lacks entries",
                    lr->group->name);
    replica_states_note_damage(&lr->group->states, INTEGRITY_CORRUPT);
    journal_put_corrupt(lr->consensus->options.journal, lr->group->id, true);
}

static void plan_empty(struct libraft *lr, struct load_plan *plan)
{
    snapshot_destroy(plan->snapshot);
    *plan = (struct load_plan){.snapshot = NULL, .start = 1, .last = 0};
    lr->restored_index = 0;
    if (libraft_loads_nothing(lr) && !lr->group->reload.discards_all)
        return; /* Keep the entries that a catch-up has fetched. */
    if (log_first_index(lr->group->log) == 1 && log_last_index(lr->group->log) == 0)
        return;
    if (!lr->group->reload.discards_all && lr->group->repair.known_end_index != 0)
        repair_note_end(lr->group, log_last_term(lr->group->log), log_last_index(lr->group->log));
    log_reset(lr->group->log, 1, 0, 0);
}

/* ---- entries fetched by a catch-up ----
 *
 * These entries were never acknowledged and may amount to gigabytes, so they are not loaded. They stay in the
 * log, and the next catch-up resumes after them. */

static bool ends_with_fetched(const struct libraft *lr)
{
    return lr->group->fetched.from_index != 0 &&
           lr->group->fetched.from_index <= log_last_index(lr->group->log);
}

static uint64_t own_last_index(const struct libraft *lr)
{
    return ends_with_fetched(lr) ? lr->group->fetched.from_index - 1 : log_last_index(lr->group->log);
}

static uint64_t own_last_term(const struct libraft *lr)
{
    return ends_with_fetched(lr) ? lr->group->fetched.prev_term : log_last_term(lr->group->log);
}

bool libraft_loads_nothing(const struct libraft *lr)
{
    return lr->group->reload.discards_all ||
           (ends_with_fetched(lr) && lr->group->fetched.from_index <= log_first_index(lr->group->log));
}

/* Moves libraft's snapshot position back to the end of the log. The state machine keeps the later state. */
static void plan_before_snapshot(struct libraft *lr, struct load_plan *plan)
{
    lr->restored_index = plan->snapshot->index;
    plan->snapshot->index = own_last_index(lr);
    plan->snapshot->term = own_last_term(lr);
    if (plan->snapshot->configuration_index > plan->snapshot->index)
        plan->snapshot->configuration_index = plan->snapshot->index;
}

/* Returns the first index to load. About a quarter of the memory budget goes to entries before the snapshot,
 * so that a follower that lags slightly needs no catch-up. These reads block the loop, so a node with many
 * replicas makes them only for the first ones. */
static uint64_t tail_start(const struct libraft *lr, uint64_t snapshot_index)
{
    enum { ALL_TAILS_BYTES = 32 << 20 };
    uint64_t first = log_first_index(lr->group->log);
    uint64_t count = log_last_index(lr->group->log) - first + 1;
    if (count == 0 || lr->consensus->entry_bytes > ALL_TAILS_BYTES)
        return snapshot_index + 1;
    uint64_t average = log_size_bytes(lr->group->log) / count + 1;
    uint64_t tail = entry_memory_budget(lr) / 4 / average;
    uint64_t available = snapshot_index >= first ? snapshot_index - first + 1 : 0;
    uint64_t start = snapshot_index + 1 - (tail < available ? tail : available);
    /* Gaps count as many entries without a size, so the average can be far too low. */
    uint64_t lowest = log_index_before(lr->group->log, snapshot_index, entry_memory_budget(lr) / 2);
    return start > lowest ? start : lowest;
}

static void plan_load(struct libraft *lr, struct load_plan *plan)
{
    uint64_t first = log_first_index(lr->group->log);
    uint64_t last = own_last_index(lr);
    bool empty = last < first;
    bool nothing = libraft_loads_nothing(lr);
    plan->snapshot = nothing ? NULL : snapshot_from_journal(lr);
    lr->restored_index = 0;
    if (nothing || (!plan->snapshot && (empty || first != 1)) ||
        (plan->snapshot && ((empty && last < plan->snapshot->index) || first > plan->snapshot->index + 1))) {
        bool is_new = sm_is(&lr->group->states.joining, JOINING_LATE_VOTER) && !nothing &&
                      log_last_index(lr->group->log) == 0;
        if (!raft_group_is_damaged(lr->group) && !is_new)
            mark_corrupt(lr, "entries between the snapshot and the log are missing");
        plan_empty(lr, plan);
        return;
    }
    if (plan->snapshot && last < plan->snapshot->index) {
        if (!raft_group_is_damaged(lr->group))
            mark_corrupt(lr, "the log ends before the snapshot");
        plan_before_snapshot(lr, plan);
    }
    plan->start = plan->snapshot ? tail_start(lr, plan->snapshot->index) : 1;
    plan->last = last;
    /* Entries before the snapshot are optional. A hole after it fails the load. */
    struct log_hole hole;
    while (plan->snapshot && log_next_hole(lr->group->log, plan->start, &hole) &&
           hole.end_index <= plan->snapshot->index + 1)
        plan->start = hole.end_index;
}

/* ---- raft_io.load ---- */

static void load_term(struct libraft *lr, const struct load_plan *plan, raft_term *term, raft_id *voted_for)
{
    struct journal_group state;
    journal_get(lr->consensus->options.journal, lr->group->id, &state);
    uint64_t seen = log_last_term(lr->group->log);
    if (plan->snapshot && plan->snapshot->term > seen)
        seen = plan->snapshot->term;
    *term = state.term;
    *voted_for = env_sabotaged(lr->env, SABOTAGE_VOTE_FORGOTTEN) ? 0 : state.vote;
    if (seen > state.term) {
        /* The log has a newer term than the journal. That term was never durable in the journal, so this node
         * has not sent a vote in it. */
        *term = seen;
        *voted_for = 0;
    }
}

/* Writes the term and vote to the journal. A new replica's bootstrap term needs no synchronous write; see
 * bootstrap in raft_group_open.c. */
static void put_hard_state(struct libraft *lr, uint64_t term, uint64_t vote)
{
    struct journal *journal = lr->consensus->options.journal;
    struct journal_group recorded;
    journal_get(journal, lr->group->id, &recorded);
    lr->hard_term = term;
    if (term != BOOTSTRAP_TERM || vote != 0 || recorded.term != BOOTSTRAP_TERM)
        lr->group->hard_sequence = journal_put_hard_state(journal, lr->group->id, term, vote);
}

static const struct raft_configuration *newest_configuration(const struct load_plan *plan,
                                                             const struct loader *loader,
                                                             struct raft_configuration *decoded)
{
    for (size_t i = loader->n; i > 0; i--) {
        const struct raft_entry *entry = &loader->entries[i - 1];
        if (entry->type == RAFT_CHANGE && configuration_decode(entry->buf.base, entry->buf.len, decoded) == 0)
            return decoded;
    }
    raft_configuration_init(decoded);
    return plan->snapshot ? &plan->snapshot->configuration : decoded;
}

static bool contents_fit(const struct load_plan *plan, const struct loader *loader)
{
    if (plan->last + 1 - plan->start != loader->n)
        return false;
    if (!plan->snapshot)
        return loader->n == 0 || loader->entries[0].type == RAFT_CHANGE;
    if (plan->snapshot->index < plan->start)
        return true;
    return loader->entries[plan->snapshot->index - plan->start].term == plan->snapshot->term;
}

/* libraft assumes that the loaded entries are durable. Only a new replica's first entry may still be in
 * flight; see start_new_replica in raft_group_open.c. */
static int load_entries(struct libraft *lr, struct load_plan *plan, struct loader *loader)
{
    if (plan->last < plan->start)
        return 0;
    if (plan->last > 1 && plan->last > log_durable_index(lr->group->log))
        return ERR_NOT_FOUND;
    loader->start = plan->start;
    loader->snapshot_index = plan->snapshot ? plan->snapshot->index : 0;
    int rv = log_load(lr->group->log, plan->start, plan->last, load_entry, loader);
    plan->start = loader->start;
    return rv;
}

/* Returns true if rewritten entries above the snapshot can only have come from a catch-up. An append that
 * replaces fetched entries clears their mark and truncates the log concurrently, so a crash can leave them in
 * the log without the mark. */
static bool strays_were_fetched(const struct libraft *lr, const struct load_plan *plan)
{
    struct journal_group state;
    journal_get(lr->consensus->options.journal, lr->group->id, &state);
    return !members_is_only_voter(lr->group) && (plan->snapshot || state.snapshot.size == 0);
}

static int load_around_holes(struct libraft *lr, struct load_plan *plan, struct loader *loader)
{
    int rv;
    do {
        loader_clear(loader);
        snapshot_destroy(plan->snapshot);
        plan_load(lr, plan);
        rv = load_entries(lr, plan, loader);
    } while (rv == ERR_CONFLICT && patch_blocking_index(lr->group) == 0);
    return rv == ERR_CONFLICT ? ERR_CORRUPT : rv;
}

static int plan_and_load(struct libraft *lr, struct load_plan *plan, struct loader *loader)
{
    int rv = load_around_holes(lr, plan, loader);
    if (loader->stray_index == 0)
        return rv;
    if (only_replica_advance_snapshot(lr->group)) {
        loader->stray_index = 0;
        return plan_and_load(lr, plan, loader);
    }
    if (!strays_were_fetched(lr, plan))
        return ERR_CORRUPT;
    /* A rewritten entry never begins a term, so its predecessor has the same one. */
    catchup_mark_fetched(lr->group, loader->stray_index, loader->stray_term);
    return load_around_holes(lr, plan, loader);
}

int raft_io_load(struct raft_io *io, raft_term *term, raft_id *voted_for, struct raft_snapshot **snapshot,
                 raft_index *start_index, struct raft_entry *entries[], size_t *n_entries)
{
    struct libraft *lr = io->impl;
    struct load_plan plan = {.snapshot = NULL};
    struct loader loader = {.entries = NULL};
    struct raft_configuration decoded;
    int rv = plan_and_load(lr, &plan, &loader);
    if (rv != 0 || !contents_fit(&plan, &loader)) {
        loader_clear(&loader);
        snapshot_destroy(plan.snapshot);
        if (rv == 0 || rv == ERR_CORRUPT)
            snprintf(io->errmsg, sizeof io->errmsg, "the log of %s does not fit its snapshot",
                     lr->group->name);
        else
            snprintf(io->errmsg, sizeof io->errmsg, "its log can't be read: %s", error_text(rv));
        return rv == ERR_CORRUPT || rv == 0 ? RAFT_CORRUPT : RAFT_IOERR;
    }
    load_term(lr, &plan, term, voted_for);
    if (guard_single_voter(lr, newest_configuration(&plan, &loader, &decoded))) {
        *term += 1;
        *voted_for = 0;
    }
    raft_configuration_close(&decoded);
    put_hard_state(lr, *term, *voted_for);
    *snapshot = plan.snapshot;
    *start_index = plan.start;
    *entries = loader.entries;
    *n_entries = loader.n;
    lr->next_index = plan.last + 1;
    lr->stored_index = plan.last;
    lr->snapshot_index = lr->snapshot_durable_index = plan.snapshot ? plan.snapshot->index : 0;
    lr->snapshot_sequence = 0;
    return 0;
}
