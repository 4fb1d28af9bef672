/* A group's only replica has nobody to be repaired from: to refuse its vote would only make a loss total. It
 * goes on with what is left of its log.
 *
 * The state machine's state is that of the newest snapshot, which may be later. So the snapshot is made one
 * of the log's end, before anything new takes the place of what was lost and has to be applied; or, when
 * nothing is left that it could continue, the log begins anew behind the snapshot. */
#include "node/consensus/raft_group_internal.h"

static void accept_damage(struct raft_group *g)
{
    LOG(g->consensus->options.logger, LOG_ERROR,
        "single replica goes on with what is left of its damaged log", "group=%s", g->name);
    g->repair.is_corrupt = g->uninitialized.is_wiped = false;
    journal_put_damaged(g->consensus->options.journal, g->id, false);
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
    if (last < log_first_index(g->log) || log_first_index(g->log) > record->index + 1) {
        log_reset(g->log, record->index + 1, record->term, record->next_offset);
    } else if (last < record->index) {
        record->index = last;
        record->term = log_last_term(g->log);
        record->next_offset = log_end_offset(g->log);
        if (record->configuration_index > last)
            record->configuration_index = last;
        put_snapshot(g, record);
    }
}

void only_replica_note_opened(struct raft_group *g)
{
    struct journal_group state;
    if (g->replica_count != 1)
        return;
    if (g->repair.is_corrupt)
        accept_damage(g);
    journal_get(g->consensus->options.journal, g->id, &state);
    if (state.snapshot.size == 0)
        return;
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    if (!record)
        return; /* the core's start says so */
    fit_to_log(g, record);
    flotilla__snapshot_record__free_unpacked(record, NULL);
}
