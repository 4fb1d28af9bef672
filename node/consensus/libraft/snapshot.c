/* Snapshots. One is a record in the journal: the state machine's state, and where in the log it stands. The
 * records that it covers stay in the log's files. */
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include <string.h>

/* ---- the record ---- */

/* The fsm's part of the record was packed by fsm.c; index, term and configuration are the core's. */
static struct slice snapshot_pack(const struct raft_snapshot *snapshot)
{
    ASSERT(snapshot->n_bufs == 1);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, snapshot->bufs[0].len, snapshot->bufs[0].base);
    ASSERT(record); /* checked when it came in */
    struct raft_buffer configuration = configuration_encode(&snapshot->configuration);
    free(record->configuration.data);
    record->index = snapshot->index;
    record->term = snapshot->term;
    record->configuration_index = snapshot->configuration_index;
    record->configuration = (ProtobufCBinaryData){configuration.len, configuration.base};
    struct buf *b = buf_create(flotilla__snapshot_record__get_packed_size(record));
    flotilla__snapshot_record__pack(record, b->data);
    record->configuration = (ProtobufCBinaryData){0, NULL};
    flotilla__snapshot_record__free_unpacked(record, NULL);
    raft_free(configuration.base);
    return (struct slice){b, b->data, b->capacity};
}

static struct raft_snapshot *snapshot_create(const Flotilla__SnapshotRecord *record)
{
    struct raft_configuration configuration;
    if (record->index == 0 || record->term == 0 ||
        configuration_decode(record->configuration.data, record->configuration.len, &configuration) != 0)
        return NULL;
    Flotilla__SnapshotRecord state = FLOTILLA__SNAPSHOT_RECORD__INIT;
    state.next_offset = record->next_offset;
    state.log_start_offset = record->log_start_offset;
    state.state = record->state;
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

struct raft_snapshot *snapshot_from_journal(struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    if (state.snapshot.size == 0)
        return NULL;
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    struct raft_snapshot *snapshot = record ? snapshot_create(record) : NULL;
    if (record)
        flotilla__snapshot_record__free_unpacked(record, NULL);
    if (!snapshot)
        LOG(g->consensus->options.logger, LOG_ERROR, "the journal's snapshot record can't be read",
            "group=%s", g->name);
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

/* ---- the core puts and gets them ---- */

static void note_snapshot(struct raft_group *g, uint64_t index, uint64_t sequence)
{
    if (journal_durable(g->consensus->options.journal) >= g->snapshot_sequence)
        g->snapshot_durable_index = g->snapshot_index;
    g->snapshot_index = index;
    g->snapshot_sequence = sequence;
}

/* Never before the log reaches it: a state without what comes behind it would look like damage. */
static void record_snapshot(struct raft_group *g)
{
    struct journal *journal = g->consensus->options.journal;
    if (!g->put.record.owner || (!g->put.install && g->stored_index < g->put.index))
        return;
    uint64_t sequence = g->put.install ? journal_put_snapshot(journal, g->id, g->put.record)
                                       : journal_put_snapshot_lazy(journal, g->id, g->put.record);
    slice_unref(&g->put.record);
    note_snapshot(g, g->put.index, sequence);
    g->put.sequence = g->put.install ? sequence : 0;
}

int snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                 const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct raft_group *g = io->impl;
    bool install = trailing == 0;
    g->put.req = req;
    g->put.cb = cb;
    g->put.install = install;
    g->put.index = snapshot->index;
    g->put.sequence = 0;
    g->put.record = snapshot_pack(snapshot);
    g->inflight++;
    record_snapshot(g);
    if (install) {
        ASSERT(log_last_index(g->log) == snapshot->index); /* catchup.c has fetched everything */
        g->next_index = snapshot->index + 1;
        g->stored_index = snapshot->index;
        guard_match_accept(g);
        catchup_forget_fetched(g); /* together with the snapshot, which covers it */
        raft_group_wait_journal(g);
    }
    return 0;
}

static bool complete_put(struct raft_group *g)
{
    record_snapshot(g);
    if (!g->put.req || g->put.record.owner ||
        journal_durable(g->consensus->options.journal) < g->put.sequence)
        return false;
    struct raft_io_snapshot_put *req = g->put.req;
    g->put.req = NULL;
    g->inflight--;
    g->put.cb(req,
              g->put.install && env_sabotaged(raft_group_env(g), SABOTAGE_INSTALL_FAILS) ? RAFT_IOERR : 0);
    if (g->put.install)
        guard_configuration_installed(g, g->put.index);
    return true;
}

int snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req, raft_io_snapshot_get_cb cb)
{
    struct raft_group *g = io->impl;
    g->gets = memory_realloc(g->gets, (g->n_gets + 1) * sizeof *g->gets);
    g->gets[g->n_gets].req = req;
    g->gets[g->n_gets].cb = cb;
    g->n_gets++;
    return 0;
}

/* The core wants to send the snapshot with each append to whoever is behind, be it dead. */
static bool somebody_takes_snapshot(struct raft_group *g)
{
    for (unsigned i = 0; i < g->replica_count; i++) {
        const struct raft_progress *progress = raft_group_progress(g, g->replicas[i]);
        if (progress && progress->state == PROGRESS_SNAPSHOT &&
            rpc_peer_is_up(g->consensus->rpc, g->replicas[i]))
            return true;
    }
    return false;
}

static bool complete_get(struct raft_group *g)
{
    if (g->n_gets == 0)
        return false;
    struct raft_io_snapshot_get *req = g->gets[--g->n_gets].req;
    raft_io_snapshot_get_cb cb = g->gets[g->n_gets].cb;
    if (!somebody_takes_snapshot(g)) {
        cb(req, NULL, RAFT_NOCONNECTION);
        return true;
    }
    struct raft_snapshot *snapshot = snapshot_from_journal(g);
    cb(req, snapshot, snapshot ? 0 : RAFT_NOTFOUND);
    return true;
}

bool snapshot_complete(struct raft_group *g)
{
    return complete_put(g) || complete_get(g);
}

void snapshot_cancel(struct raft_group *g)
{
    if (g->put.req) {
        struct raft_io_snapshot_put *req = g->put.req;
        g->put.req = NULL;
        slice_unref(&g->put.record);
        g->put.cb(req, RAFT_CANCELED);
    }
    while (g->n_gets > 0) {
        g->n_gets--;
        g->gets[g->n_gets].cb(g->gets[g->n_gets].req, NULL, RAFT_CANCELED);
    }
}
