/* Recovery of a Raft group's only replica whose log was truncated, because the operator has given up its tail
 * (patch.h), or is marked as corrupt for another reason. It continues with the entries that remain. A
 * possible loss in the WAL becomes such a tail first (decision 69).
 *
 * The state machine is restored from the newest snapshot, which may be beyond the end of that log. The
 * snapshot's position is then moved back to the end of the log, so that the new entries that replace the lost
 * ones are applied. If no usable entries remain, the log restarts after the snapshot.
 *
 * With remote storage, the log restarts at the end of the remote log if it would not reach that. Any earlier,
 * offsets would have two different records. Any later, the gap would cost all remote records.
 *
 * With `snapshot_replaces_log`, a lost entry means lost state, such as a topic and with it all of its
 * records. Such a replica continues by itself only if its snapshot covers the lost entries. */
#include "node/consensus/raft_group_internal.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/minmax.h"

static void accept_corruption(struct raft_group *g)
{
    LOG(g->consensus->options.logger, LOG_ERROR,
        "the only replica continues with the intact part of its corrupt log", "group=%s", g->name);
    leader_note_loss(g);
    g->repair.is_corrupt = g->uninitialized.is_wiped = false;
    journal_put_corrupt(g->consensus->options.journal, g->id, false);
}

static void put_snapshot(struct raft_group *g, const Flotilla__SnapshotRecord *record)
{
    struct buf *b = buf_create(flotilla__snapshot_record__get_packed_size(record));
    struct slice packed = slice_of(b, b->data, b->capacity);
    flotilla__snapshot_record__pack(record, b->data);
    journal_put_snapshot(g->consensus->options.journal, g->id, packed);
    slice_unref(&packed);
    buf_unref(b);
}

static void fit_to_log(struct raft_group *g, Flotilla__SnapshotRecord *record)
{
    uint64_t last = log_last_index(g->log);
    bool is_usable = last >= log_first_index(g->log) && log_first_index(g->log) <= record->index + 1;
    int64_t remote_end = g->callbacks->remote_end != NULL
                             ? g->callbacks->remote_end(record->state.data, record->state.len)
                             : 0;
    if (remote_end > 0 && (!is_usable || log_end_offset(g->log) < remote_end)) {
        record->next_offset = remote_end;
        put_snapshot(g, record);
        log_reset(g->log, record->index + 1, record->term, record->next_offset);
    } else if (!is_usable || (g->snapshot_replaces_log && last < record->index)) {
        log_reset(g->log, record->index + 1, record->term, record->next_offset);
    } else if (last < record->index) {
        leader_note_loss(g);
        record->index = last;
        record->term = log_last_term(g->log);
        record->next_offset = log_end_offset(g->log);
        if (record->configuration_index > last)
            record->configuration_index = last;
        put_snapshot(g, record);
    }
}

/* Returns NULL if there is no snapshot, or if it is unreadable, which libraft's start reports. */
static Flotilla__SnapshotRecord *unpack_snapshot(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    return state.snapshot.size == 0
               ? NULL
               : flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
}

void only_replica_fit_snapshot(struct raft_group *g)
{
    Flotilla__SnapshotRecord *record = unpack_snapshot(g);
    if (!record)
        return;
    fit_to_log(g, record);
    flotilla__snapshot_record__free_unpacked(record, NULL);
}

bool only_replica_awaits_operator(const struct raft_group *g, uint64_t index)
{
    return g->snapshot_replaces_log && members_is_only_voter(g) && g->survey.mark != JOURNAL_MARK_RECOVER &&
           index > patch_snapshot_position(g).index;
}

/* Returns true if the snapshot or the remaining log reaches the position where the corrupt log ended. */
static bool has_complete_state(const struct raft_group *g)
{
    uint64_t end = g->repair.known_end_index;
    Flotilla__SnapshotRecord *record = unpack_snapshot(g);
    bool is_complete = end != 0 && (log_last_index(g->log) >= end || (record && record->index >= end));
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return is_complete;
}

bool only_replica_check_state(struct raft_group *g)
{
    if (!g->snapshot_replaces_log || !g->repair.is_corrupt || !members_is_only_voter(g))
        return true;
    if (!has_complete_state(g))
        return g->survey.mark == JOURNAL_MARK_RECOVER;
    LOG(g->consensus->options.logger, LOG_WARN,
        "the only replica has discarded its corrupt entries without losing any state", "group=%s", g->name);
    g->repair = (struct repair){.sequence = journal_put_corrupt(g->consensus->options.journal, g->id, false)};
    return true;
}

static bool has_wal_mark(const struct journal_group *state)
{
    return state->mark == JOURNAL_MARK_WAL_DAMAGED || state->mark == JOURNAL_MARK_WAL_LOSS;
}

static void clear_mark(struct raft_group *g)
{
    g->survey.mark = JOURNAL_MARK_NONE;
    journal_put_mark(g->consensus->options.journal, g->id, g->survey.mark);
}

bool only_replica_may_lack_tail(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    return has_wal_mark(&state) && state.corrupt && members_is_only_voter(g);
}

void only_replica_expect_entry(struct raft_group *g, uint64_t index)
{
    journal_put_durable_index(g->consensus->options.journal, g->id, index);
    clear_mark(g);
}

bool only_replica_continues(const struct raft_group *g)
{
    bool awaits_survey =
        g->snapshot_replaces_log && g->repair.is_corrupt && g->survey.mark == JOURNAL_MARK_RECOVER;
    return members_is_only_voter(g) && !awaits_survey;
}

/* The record becomes durable together with `must_skip`, and stays until the metadata has the loss. An earlier
 * cut that is still unreported becomes part of this one. */
static void record_cut(struct raft_group *g)
{
    struct journal *journal = g->consensus->options.journal;
    const struct journal_cut earlier = journal_get_cut(journal, g->id);
    struct journal_cut cut = {env_random(raft_group_env(g)) | 1, -1};
    if (log_last_index(g->log) >= log_first_index(g->log))
        cut.offset = log_end_offset(g->log);
    if (earlier.id != 0)
        cut.offset = min_i64(cut.offset, earlier.offset);
    journal_put_cut(journal, g->id, cut);
}

void only_replica_note_opened(struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    if (has_wal_mark(&state))
        clear_mark(g);
    if (!only_replica_continues(g))
        return;

    const bool was_accepted = g->leader.must_skip;
    if (g->repair.is_corrupt)
        accept_corruption(g);
    only_replica_fit_snapshot(g);
    if (g->leader.must_skip && !was_accepted && g->callbacks->next_offset != NULL)
        record_cut(g);
}
