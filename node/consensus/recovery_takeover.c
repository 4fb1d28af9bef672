/* Freezes a replica, and makes it the only voter of its Raft group. */
#include "node/consensus/recovery_takeover.h"
#include "node/consensus/raft_group_internal.h"
#include <stdlib.h>

static bool has_fetched_entries(const struct raft_group *g)
{
    return g->fetched.from_index != 0 && log_last_index(g->log) > libraft_last_index(g->libraft);
}

/* ---- freezing ---- */

/* Fetched entries may lie beyond the chosen log. The next catch-up would resume after them, and so keep
 * entries that the new leader has replaced. */
void raft_group_freeze(struct raft_group *g, uint64_t duration_ms)
{
    if (!raft_group_is_usable(g))
        return;
    g->takeover.frozen_until_ms = env_now_ms(raft_group_env(g)) + duration_ms;
    quiescence_wake(g);
    catchup_abort(g, "recovery from a lost majority");
    if (has_fetched_entries(g) && g->reload.from_index == 0) {
        g->reload.from_index = libraft_last_index(g->libraft) + 1;
        g->reload.discards_all = g->reload.from_index == FIRST_INDEX;
        raft_group_wait_journal(g);
    }
    raft_group_advance(g);
}

bool takeover_rejects(struct raft_group *g, const struct message *message)
{
    if (g->takeover.frozen_until_ms == 0)
        return false;
    if (env_now_ms(raft_group_env(g)) < g->takeover.frozen_until_ms &&
        message->term < libraft_term(g->libraft) + RAFT_GROUP_TAKEOVER_TERM_GAP)
        return true;
    g->takeover.frozen_until_ms = 0;
    return false;
}

static bool is_frozen(const struct raft_group *g)
{
    return raft_group_is_usable(g) && env_now_ms(raft_group_env(g)) < g->takeover.frozen_until_ms &&
           !raft_group_leads(g) && !raft_group_is_interrupted(g) && !libraft_is_writing(g->libraft) &&
           !has_fetched_entries(g);
}

/* ---- inspecting ---- */

/* A replica that has not joined is unusable, because its node does not know yet which partitions it has lost.
 */
bool raft_group_position(const struct raft_group *g, struct raft_group_position *position)
{
    if (!raft_group_is_usable(g))
        return false;

    uint64_t last = raft_group_joined(g) ? libraft_last_index(g->libraft) : 0;
    int64_t end_offset = 0;
    if (last != 0)
        end_offset = has_fetched_entries(g) ? -1 : log_end_offset(g->log);

    *position = (struct raft_group_position){
        .last_term = libraft_term_at(g->libraft, last),
        .last_index = last,
        .end_offset = end_offset,
        .is_intact = !raft_group_is_damaged(g) && raft_group_joined(g),
        .is_frozen = is_frozen(g),
    };
    return true;
}

void raft_group_each_unapplied(const struct raft_group *g,
                               void (*each)(void *data, const struct slice *batch), void *data)
{
    const struct libraft *lr = g->libraft;
    struct log_entry entry;
    for (uint64_t index = libraft_applied_index(lr) + 1; libraft_entry_at(lr, index, &entry); index++)
        if (entry.kind == LOG_DATA && index > libraft_restored_index(lr))
            each(data, &entry.bytes);
}

/* ---- taking over ---- */

static void on_appended(struct log_append_req *req, int status)
{
    struct raft_group *g = req->data;
    free(req);
    if (status != 0 || raft_group_is_closing(g) || raft_group_has_failed(g))
        return; /* The log reports its own failure. */

    if (raft_group_restart(g))
        members_report(g);
    raft_group_advance(g);
}

/* Declares the remaining entries to be the complete log. */
static void accept_log(struct raft_group *g, bool is_empty)
{
    repair_accept_log(g);
    catchup_adopt_suffix(g);
    if (is_empty)
        log_reset(g->log, FIRST_INDEX, 0, 0);
    only_replica_fit_snapshot(g);
}

/* Returns the number of entries. The caller releases their bytes. */
static unsigned make_entries(const struct raft_group *g, const struct raft_group_takeover *t,
                             struct log_entry entries[3])
{
    static const uint8_t barrier[8];
    unsigned n = 0;
    if (t->batch != NULL) {
        struct slice batch = slice_copy(t->batch->data, t->batch->size);
        batch_stamp(batch.data, log_end_offset(g->log), (int32_t)t->term);
        entries[n++] = (struct log_entry){.kind = LOG_BARRIER, .bytes = slice_copy(barrier, sizeof barrier)};
        entries[n++] = (struct log_entry){.kind = LOG_DATA, .bytes = batch};
    }
    entries[n++] = (struct log_entry){.kind = LOG_CHANGE,
                                      .bytes = configuration_encode_only_voter(
                                          g->consensus->options.node_id, t->learners, t->learner_count)};
    for (unsigned i = 0; i < n; i++) {
        entries[i].index = log_last_index(g->log) + 1 + i;
        entries[i].term = t->term;
    }
    return n;
}

static void append_entries(struct raft_group *g, const struct raft_group_takeover *t)
{
    struct journal *journal = g->consensus->options.journal;
    struct log_entry entries[3];
    unsigned n = make_entries(g, t, entries);
    journal_put_hard_state(journal, g->id, t->term, 0);
    const struct journal_members members = {
        .term = t->term, .index = entries[n - 1].index, .is_only_voter = true};
    raft_group_await_record(g, journal_put_members(journal, g->id, members));
    struct log_append_req *req = memory_zalloc(sizeof *req);
    req->data = g;
    req->journal_sequence = g->hard_sequence;
    log_append(g->log, req, entries, n, on_appended);
    for (unsigned i = 0; i < n; i++)
        slice_unref(&entries[i].bytes);
}

int raft_group_take_over(struct raft_group *g, const struct raft_group_takeover *t)
{
    if (!is_frozen(g))
        return ERR_CONFLICT;
    bool is_empty = libraft_last_index(g->libraft) == 0;
    if (t->term <= libraft_term(g->libraft) || t->term >= MESSAGE_TERM_MAX || !raft_group_joined(g) ||
        (is_empty && t->batch != NULL))
        return ERR_INVALID_ARGUMENT;
    g->takeover.frozen_until_ms = 0;
    raft_group_stop(g, ACTIVITY_TAKING_OVER);
    if (t->batch == NULL) /* The batch records the loss otherwise. */
        leader_note_loss(g);
    accept_log(g, is_empty);
    LOG(g->consensus->options.logger, LOG_WARN,
        "this replica continues without its lost majority; records from its end on are lost",
        "group=%s end_offset=%lld term=%llu", g->name, (long long)log_end_offset(g->log),
        (unsigned long long)t->term);
    append_entries(g, t);
    return 0;
}
