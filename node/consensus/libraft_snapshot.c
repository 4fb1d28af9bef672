/* raft_io's snapshots. A snapshot is a record in the journal that holds the state machine's state and its log
 * position. The record batches that it covers stay in the log's segment files. */
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/libraft_instance.h"
#include "node/env/sabotage.h"
#include <string.h>

/* ---- the journal record ---- */

/* Adds libraft's index, term and configuration to the record that libraft_fsm.c has packed. */
static struct slice snapshot_pack(const struct raft_snapshot *snapshot)
{
    ASSERT(snapshot->n_bufs == 1);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, snapshot->bufs[0].len, snapshot->bufs[0].base);
    ASSERT(record); /* The record was created here, or checked when it was received. */
    struct slice configuration = configuration_encode(&snapshot->configuration);
    free(record->configuration.data);
    record->index = snapshot->index;
    record->term = snapshot->term;
    record->configuration_index = snapshot->configuration_index;
    record->configuration = (ProtobufCBinaryData){configuration.size, configuration.data};
    struct buf *b = buf_create(flotilla__snapshot_record__get_packed_size(record));
    flotilla__snapshot_record__pack(record, b->data);
    record->configuration = (ProtobufCBinaryData){0, NULL};
    flotilla__snapshot_record__free_unpacked(record, NULL);
    slice_unref(&configuration);
    return (struct slice){b, b->data, b->capacity};
}

static struct raft_snapshot *snapshot_create(const Flotilla__SnapshotRecord *record)
{
    struct raft_configuration configuration;
    if (record->index == 0 || record->term == 0 ||
        configuration_decode(record->configuration.data, record->configuration.len, &configuration) != 0)
        return NULL;
    /* This reverses snapshot_pack. Unknown fields stay, so that libraft_fsm.c can reject them. */
    Flotilla__SnapshotRecord state = *record;
    state.index = state.term = state.configuration_index = 0;
    state.configuration = (ProtobufCBinaryData){0, NULL};
    struct raft_snapshot *snapshot = raft_calloc(1, sizeof *snapshot);
    snapshot->index = record->index;
    snapshot->term = record->term;
    snapshot->configuration = configuration;
    snapshot->configuration_index = record->configuration_index;
    snapshot->n_bufs = 1;
    snapshot->bufs = raft_malloc(sizeof *snapshot->bufs);
    snapshot->bufs->len = flotilla__snapshot_record__get_packed_size(&state);
    snapshot->bufs->base = raft_malloc(snapshot->bufs->len + 1);
    flotilla__snapshot_record__pack(&state, snapshot->bufs->base);
    return snapshot;
}

struct raft_snapshot *snapshot_from_journal(struct libraft *lr)
{
    struct journal_group state;
    journal_get(lr->consensus->options.journal, lr->group->id, &state);
    if (state.snapshot.size == 0)
        return NULL;
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    struct raft_snapshot *snapshot = record ? snapshot_create(record) : NULL;
    if (record)
        flotilla__snapshot_record__free_unpacked(record, NULL);
    if (!snapshot)
        LOG(lr->consensus->options.logger, LOG_ERROR, "the journal's snapshot record can't be read",
            "group=%s", lr->group->name);
    return snapshot;
}

void snapshot_destroy(struct raft_snapshot *snapshot)
{
    if (!snapshot)
        return;
    raft_configuration_close(&snapshot->configuration);
    raft_free(snapshot->bufs->base);
    raft_free(snapshot->bufs);
    raft_free(snapshot);
}

/* ---- raft_io.snapshot_put and snapshot_get ---- */

uint64_t libraft_durable_snapshot_index(struct libraft *lr)
{
    if (journal_durable(lr->consensus->options.journal) >= lr->snapshot_sequence)
        lr->snapshot_durable_index = lr->snapshot_index;
    return lr->snapshot_durable_index;
}

static void note_snapshot(struct libraft *lr, uint64_t index, uint64_t sequence)
{
    libraft_durable_snapshot_index(lr); /* Remember the previous snapshot if it has become durable. */
    lr->snapshot_index = index;
    lr->snapshot_sequence = sequence;
}

/* Writes the pending snapshot to the journal once the log is durable up to its index. After a crash, a
 * snapshot beyond the end of the log would be mistaken for corruption. */
static void record_snapshot(struct libraft *lr)
{
    struct journal *journal = lr->consensus->options.journal;
    if (!lr->put.record.owner || (!lr->put.install && lr->stored_index < lr->put.index))
        return;
    uint64_t sequence = lr->put.install ? journal_put_snapshot(journal, lr->group->id, lr->put.record)
                                        : journal_put_snapshot_lazy(journal, lr->group->id, lr->put.record);
    slice_unref(&lr->put.record);
    note_snapshot(lr, lr->put.index, sequence);
    lr->put.sequence = lr->put.install ? sequence : 0;
}

int snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                 const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct libraft *lr = io->impl;
    bool install = trailing == 0;
    lr->put.req = req;
    lr->put.cb = cb;
    lr->put.install = install;
    lr->put.index = snapshot->index;
    lr->put.sequence = 0;
    lr->put.record = snapshot_pack(snapshot);
    lr->put.buffers = install ? snapshot->bufs : NULL;
    lr->inflight++;
    if (install)
        members_record(lr->group, (struct journal_members){.term = snapshot->term,
                                                           .index = snapshot->configuration_index});
    record_snapshot(lr);
    if (install) {
        /* recovery_catchup.c has fetched all entries. */
        ASSERT(log_last_index(lr->group->log) == snapshot->index);
        lr->next_index = snapshot->index + 1;
        lr->stored_index = snapshot->index;
        guard_match_accept(lr);
        catchup_adopt_suffix(lr->group); /* The snapshot now covers the fetched entries. */
        raft_group_wait_journal(lr->group);
    }
    return 0;
}

/* If libraft discards a received snapshot, it frees the buffer but not the array that holds it. */
static void end_put(struct libraft *lr, int status)
{
    struct raft_io_snapshot_put *req = lr->put.req;
    lr->put.req = NULL;
    lr->put.cb(req, status);
    raft_free(lr->put.buffers);
    lr->put.buffers = NULL;
}

static bool complete_put(struct libraft *lr)
{
    record_snapshot(lr);
    if (!lr->put.req || lr->put.record.owner ||
        journal_durable(lr->consensus->options.journal) < lr->put.sequence)
        return false;
    lr->inflight--;
    end_put(lr, lr->put.install && env_sabotaged(lr->env, SABOTAGE_INSTALL_FAILS) ? RAFT_IOERR : 0);
    if (lr->put.install) {
        guard_configuration_installed(lr);
        members_reload(lr->group);
    } else {
        entry_memory_strip_oldest(lr);
    }
    return true;
}

bool snapshot_take_idle(struct libraft *lr)
{
    struct raft *r = &lr->raft;
    struct raft_snapshot snapshot = {.index = r->last_applied,
                                     .term = libraft_term_at(lr, r->last_applied),
                                     .configuration = r->configuration,
                                     .configuration_index = r->configuration_index};
    ASSERT(!libraft_is_storing_snapshot(lr) && lr->stored_index >= snapshot.index);
    if (r->log.snapshot.last_index == snapshot.index)
        return true;
    if (lr->fsm.snapshot(&lr->fsm, &snapshot.bufs, &snapshot.n_bufs) != 0)
        return false;
    struct slice record = snapshot_pack(&snapshot);
    note_snapshot(lr, snapshot.index,
                  journal_put_snapshot_lazy(lr->consensus->options.journal, lr->group->id, record));
    slice_unref(&record);
    raft_free(snapshot.bufs->base);
    raft_free(snapshot.bufs);
    r->log.snapshot.last_index = snapshot.index;
    r->log.snapshot.last_term = snapshot.term;
    return true;
}

int snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req, raft_io_snapshot_get_cb cb)
{
    struct libraft *lr = io->impl;
    lr->gets = memory_realloc(lr->gets, (lr->n_gets + 1) * sizeof *lr->gets);
    lr->gets[lr->n_gets].req = req;
    lr->gets[lr->n_gets].cb = cb;
    lr->n_gets++;
    return 0;
}

/* Returns true if a connected follower needs the snapshot. libraft requests it with each append, even for a
 * follower that is down. */
static bool live_follower_needs_snapshot(const struct libraft *lr)
{
    FOLLOWERS_FOREACH (f, &lr->group->followers) {
        const struct raft_progress *progress = instance_progress(lr, f->node_id);
        if (progress && progress->state == PROGRESS_SNAPSHOT &&
            rpc_peer_is_up(lr->consensus->rpc, f->node_id))
            return true;
    }
    return false;
}

static bool complete_get(struct libraft *lr)
{
    if (lr->n_gets == 0)
        return false;
    struct raft_io_snapshot_get *req = lr->gets[--lr->n_gets].req;
    raft_io_snapshot_get_cb cb = lr->gets[lr->n_gets].cb;
    if (!live_follower_needs_snapshot(lr)) {
        cb(req, NULL, RAFT_NOCONNECTION);
        return true;
    }
    struct raft_snapshot *snapshot = snapshot_from_journal(lr);
    cb(req, snapshot, snapshot ? 0 : RAFT_NOTFOUND);
    return true;
}

bool libraft_complete_snapshot(struct libraft *lr)
{
    return complete_put(lr) || complete_get(lr);
}

bool libraft_is_storing_snapshot(const struct libraft *lr)
{
    return lr->raft.snapshot.put.data != NULL;
}

bool libraft_awaits_journal(const struct libraft *lr, uint64_t sequence)
{
    return lr->put.req && sequence < lr->put.sequence;
}

void snapshot_abort(struct libraft *lr)
{
    if (lr->put.req) {
        slice_unref(&lr->put.record);
        end_put(lr, RAFT_CANCELED);
    }
    while (lr->n_gets > 0) {
        lr->n_gets--;
        lr->gets[lr->n_gets].cb(lr->gets[lr->n_gets].req, NULL, RAFT_CANCELED);
    }
}
