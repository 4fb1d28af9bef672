/* Copies a peer's snapshot to a stopped replica; see recovery_adoption.h. */
#include "node/consensus/recovery_adoption.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/crc32c.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

enum { TIMEOUT_MS = 5000 };

static struct journal_group journal_state(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    return state;
}

struct slice adoption_read(const struct raft_group *g, const Flotilla__CatchupRequest *request, uint32_t *crc)
{
    const struct slice record = journal_state(g).snapshot;
    const size_t position = request->snapshot_position;
    if (patch_snapshot_position(g).index != request->snapshot_index || position >= record.size)
        return slice_none();

    *crc = crc32c(0, record.data, record.size);
    return slice_copy(record.data + position,
                      min_size(record.size - position, pull_chunk_bytes(&g->consensus->peers)));
}

/* The journal's indexes may describe entries that a corrupt replica no longer has. */
bool adoption_is_possible(const struct raft_group *g, uint64_t index)
{
    const struct journal_group state = journal_state(g);
    return !state.corrupt && state.fetched_from == 0 &&
           index <= max_u64(g->patching.end_index, max_u64(state.commit_index, state.recorded_durable_index));
}

/* Returns true if the log, which reaches `index`, has the committed entry of `term` there. By the Log
 * Matching Property, it then has all entries that the snapshot covers. A blocked log cannot look the entry
 * up. */
static bool has_entry(const struct raft_group *g, uint64_t index, uint64_t term)
{
    const struct journal_group state = journal_state(g);
    if (index <= state.commit_index)
        return term <= state.commit_term;

    /* The leader of a term has written all entries up to the last one of that term. */
    if (g->patching.end_index != 0)
        return g->patching.end_term == term && g->patching.end_index >= index;
    return state.commit_term == term && state.term == term;
}

/* Returns the sequence of the put, or 0. */
static uint64_t store(const struct adoption *a)
{
    const struct raft_group *g = a->group;
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, a->record.size, a->record.data);
    bool fits = record != NULL && record->index == a->index && has_entry(g, record->index, record->term);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    if (!fits)
        return 0;

    LOG(g->consensus->options.logger, LOG_WARN, "adopting a snapshot that covers corrupt entries",
        "group=%s index=%" PRIu64 " peer=%" PRIu32, g->name, a->index, a->pull.peer);
    struct slice packed = slice_copy(a->record.data, a->record.size);
    uint64_t sequence = journal_put_snapshot(g->consensus->options.journal, g->id, packed);
    slice_unref(&packed);
    return sequence;
}

static void on_chunk(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *chunk);

static int request_chunk(struct adoption *a, uint32_t peer)
{
    Flotilla__CatchupRequest request = FLOTILLA__CATCHUP_REQUEST__INIT;
    request.raft_group_id = a->group->id;
    request.snapshot_index = a->index;
    request.snapshot_position = (uint32_t)a->record.size;
    request.is_patch = true;
    return pull_start(&a->group->consensus->peers, &a->pull, peer, &request, TIMEOUT_MS, on_chunk);
}

static void on_chunk(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *chunk)
{
    struct adoption *a = container_of(pull, struct adoption, pull);
    if (response->error != 0 || chunk->size == 0 || chunk->size > UINT32_MAX - a->record.size) {
        a->cb(a, 0);
        return;
    }

    bytes_append(&a->record, chunk->data, chunk->size);
    a->crc = crc32c(a->crc, chunk->data, chunk->size);
    a->group->consensus->counts.catchup_bytes += chunk->size;
    if (a->crc == response->snapshot_crc)
        a->cb(a, store(a));
    else if (request_chunk(a, pull->peer) != 0)
        a->cb(a, 0);
}

int adoption_start(struct adoption *a, struct raft_group *g, uint32_t peer, uint64_t index,
                   void (*cb)(struct adoption *adoption, uint64_t sequence))
{
    adoption_close(a);
    *a = (struct adoption){.group = g, .index = index, .cb = cb};
    return request_chunk(a, peer);
}

void adoption_close(struct adoption *a)
{
    if (a->group != NULL)
        pull_stop(&a->group->consensus->peers, &a->pull);
    bytes_close(&a->record);
    *a = (struct adoption){0};
}
