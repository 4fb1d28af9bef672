/* Recovery of a Raft group's only replica whose log was truncated, because the operator has given up its tail
 * (recovery_patch.h), or is marked as corrupt for another reason. It continues with the entries that remain.
 * A possible loss in the WAL becomes such a tail first (decision 1).
 *
 * The state machine is restored from the newest snapshot, which may be beyond the end of that log. The
 * snapshot's position is then moved back to the end of the log, so that the new entries that replace the lost
 * ones are applied. If no usable entries remain, the log restarts after the snapshot.
 *
 * If the journal has lost the newest snapshot, entries after the remaining one may be deleted or rewritten.
 * The snapshot's position is then moved past them, which keeps their records and loses their effect on the
 * state.
 *
 * With remote storage, the log restarts at the end of the remote log if it would not reach that. Any earlier,
 * offsets would have two different records. Any later, the gap would cost all remote records.
 *
 * With `snapshot_replaces_log`, a lost entry means lost state, such as a topic and with it all of its
 * records. Such a replica continues by itself only if its snapshot covers the lost entries. */
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/corruption.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/minmax.h"

static void accept_corruption(struct raft_group *g)
{
    LOG(g->consensus->options.logger, LOG_ERROR,
        "the only replica continues with the intact part of its corrupt log", "group=%s", g->name);
    leader_note_loss(g);
    sm_move(&g->states.integrity, INTEGRITY_INTACT);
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
    if (!g->snapshot_replaces_log || !raft_group_is_damaged(g) || !members_is_only_voter(g))
        return true;
    if (!has_complete_state(g))
        return g->survey.mark == JOURNAL_MARK_RECOVER;
    LOG(g->consensus->options.logger, LOG_WARN,
        "the only replica has discarded its corrupt entries without losing any state", "group=%s", g->name);
    repair_accept_log(g);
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
    struct journal *journal = g->consensus->options.journal;
    struct journal_group state;
    journal_get(journal, g->id, &state);
    /* An old journal may not know the replica, which would count as empty once its tail is given up. */
    if (state.term == 0)
        journal_put_hard_state(journal, g->id, BOOTSTRAP_TERM, 0);

    journal_put_durable_index(journal, g->id, index);
    clear_mark(g);
}

bool only_replica_continues(const struct raft_group *g)
{
    bool awaits_survey =
        g->snapshot_replaces_log && raft_group_is_damaged(g) && g->survey.mark == JOURNAL_MARK_RECOVER;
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

/* ---- a snapshot that is too old for the log ---- */

struct advance {
    Flotilla__SnapshotRecord record; /* It is moved to each entry that cannot be applied. */
    int64_t offset;                  /* After the entries so far. */
    uint64_t next_index, configuration_index;
};

static int advance_over(void *data, const struct log_entry *entry)
{
    struct advance *a = data;
    struct slice bytes = entry->bytes;
    struct batch_header header;
    struct batch_gap gap;
    if (entry->kind == LOG_CHANGE)
        a->configuration_index = entry->index;
    else if (entry->kind == LOG_GAP && batch_gap_decode(bytes.data, bytes.size, &gap))
        a->offset = gap.end_offset;
    else if (entry->kind == LOG_DATA && batch_header_decode(bytes.data, bytes.size, bytes.size, &header) == 0)
        a->offset = batch_next_offset(&header);

    /* The term before the log's first entry is unknown here, so the snapshot covers that entry too. */
    bool follows_deleted = entry->index > a->next_index;
    a->next_index = log_entry_end_index(entry);
    if (follows_deleted || log_entry_is_rewritten(entry)) {
        a->record.index = a->next_index - 1;
        a->record.term = entry->term;
        a->record.next_offset = a->offset;
        a->record.configuration_index = a->configuration_index;
    }
    slice_unref(&bytes);
    return 0;
}

/* A hole ends the search, and is patched before the next one. */
static bool advance_snapshot(struct raft_group *g, const Flotilla__SnapshotRecord *old)
{
    struct advance a = {*old, log_start_offset(g->log), old->index + 1,
                        max_u64(old->configuration_index, FIRST_INDEX)};
    (void)log_load(g->log, max_u64(a.next_index, log_first_index(g->log)), log_last_index(g->log),
                   advance_over, &a);
    if (a.record.index <= old->index)
        return false;

    LOG(g->consensus->options.logger, LOG_ERROR,
        "the only replica has lost its snapshot: it keeps its records, and continues with an older state",
        "group=%s index=%llu end_index=%llu", g->name, (unsigned long long)old->index + 1,
        (unsigned long long)a.record.index + 1);
    corruption_note(raft_group_env(g), CORRUPTION_FOUND, "the journal, which is older than a log", g->name);
    struct slice configuration = configuration_encode_voters(&g->consensus->options.node_id, 1);
    a.record.configuration = (ProtobufCBinaryData){configuration.size, configuration.data};
    put_snapshot(g, &a.record);
    slice_unref(&configuration);

    leader_note_loss(g);
    if (g->callbacks->next_offset != NULL)
        record_cut(g);
    return true;
}

/* Remote records that the log does not continue take precedence; see fit_to_log. */
static bool leaves_remote_gap(const struct raft_group *g, const Flotilla__SnapshotRecord *record)
{
    int64_t end = g->callbacks->remote_end != NULL
                      ? g->callbacks->remote_end(record->state.data, record->state.len)
                      : 0;
    return end > 0 && end < log_start_offset(g->log);
}

bool only_replica_advance_snapshot(struct raft_group *g)
{
    static const Flotilla__SnapshotRecord none = FLOTILLA__SNAPSHOT_RECORD__INIT;
    /* An old journal may not know of other voters, whose state must not differ from this one. */
    if (g->snapshot_replaces_log || !members_is_only_voter(g) || g->members.assumed.count != 1)
        return false;

    Flotilla__SnapshotRecord *record = unpack_snapshot(g);
    const Flotilla__SnapshotRecord *old = record != NULL ? record : &none;
    bool has_advanced = !leaves_remote_gap(g, old) && advance_snapshot(g, old);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return has_advanced;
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
    if (raft_group_is_damaged(g))
        accept_corruption(g);
    if (log_first_index(g->log) > patch_snapshot_position(g).index + 1)
        (void)only_replica_advance_snapshot(g);
    only_replica_fit_snapshot(g);
    if (g->leader.must_skip && !was_accepted && g->callbacks->next_offset != NULL)
        record_cut(g);
}
