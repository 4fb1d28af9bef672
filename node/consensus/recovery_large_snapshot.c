/* Transfers a large snapshot in chunks. */
#include "node/consensus/recovery_large_snapshot.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "proto/crc32c.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { CHUNK_BYTES = 1 << 20, SMALL_CHUNK_BYTES = 1 << 10, TIMEOUT_MS = 5000 };

static size_t chunk_bytes(const struct raft_group *g)
{
    return env_threshold(raft_group_env(g), THRESHOLD_CATCHUP_CHUNK, CHUNK_BYTES, SMALL_CHUNK_BYTES);
}

/* ---- the sender ---- */

/* Keeps a snapshot for one peer, because a busy leader may replace it faster than it can be fetched. */
struct snapshot_pin {
    struct list node;
    struct env *env;
    uint32_t peer;
    uint64_t index;
    struct slice record;
    struct env_timer timer;
};

static struct slice stored_record(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    return state.snapshot;
}

static void unpin(struct env_timer *timer)
{
    struct snapshot_pin *pin = container_of(timer, struct snapshot_pin, timer);
    env_timer_stop(pin->env, timer);
    list_remove(&pin->node);
    slice_unref(&pin->record);
    free(pin);
}

static struct snapshot_pin *find_pin(const struct raft_group *g, uint32_t peer, uint64_t index)
{
    LIST_FOR_EACH (node, &g->large_snapshots.pins) {
        struct snapshot_pin *pin = LIST_ITEM(node, struct snapshot_pin, node);
        if (pin->peer == peer && pin->index == index)
            return pin;
    }
    return NULL;
}

void large_snapshot_announce(struct raft_group *g, uint32_t peer, struct install_snapshot *s)
{
    enum { FIRST_REQUEST_MS = 1500 };
    if (s->data.size <= chunk_bytes(g))
        return;
    struct snapshot_pin *pin = find_pin(g, peer, s->last_index);
    if (pin == NULL) {
        pin = memory_alloc(sizeof *pin);
        *pin = (struct snapshot_pin){.env = raft_group_env(g),
                                     .peer = peer,
                                     .index = s->last_index,
                                     .record = slice_ref(stored_record(g))};
        list_push(&g->large_snapshots.pins, &pin->node);
    }
    env_timer_start(pin->env, &pin->timer, FIRST_REQUEST_MS * NS_PER_MS, unpin);
    s->data = slice_none();
    s->fetch_size = (uint32_t)pin->record.size;
}

struct slice large_snapshot_read(struct raft_group *g, uint32_t peer, const Flotilla__CatchupRequest *request)
{
    struct snapshot_pin *pin = find_pin(g, peer, request->snapshot_index);
    size_t position = request->snapshot_position;
    if (pin == NULL || position >= pin->record.size)
        return slice_none();
    size_t size = min_size(pin->record.size - position, chunk_bytes(g));
    env_timer_start(pin->env, &pin->timer, position + size < pin->record.size ? TIMEOUT_MS * NS_PER_MS : 0,
                    unpin);
    if (env_sabotaged(pin->env, SABOTAGE_SNAPSHOT_CHUNK_REPEATED))
        position = 0;
    return slice_copy(pin->record.data + position, size);
}

/* ---- the receiver ---- */

struct snapshot_fetch {
    struct peer_pull pull;
    struct raft_group *group;
    struct message install;
    struct bytes record; /* It grows with the chunks, so a forged size allocates nothing. */
};

static void end_fetch(struct raft_group *g)
{
    struct snapshot_fetch *f = g->large_snapshots.fetch;
    if (f == NULL)
        return;
    g->consensus->snapshot_fetch_bytes -= f->install.install_snapshot.fetch_size;
    g->large_snapshots.fetch = NULL;
    pull_stop(&g->consensus->peers, &f->pull);
    message_clear(&f->install);
    bytes_close(&f->record);
    free(f);
}

static void on_chunk(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *payload);

static void request_chunk(struct snapshot_fetch *f)
{
    Flotilla__CatchupRequest request = FLOTILLA__CATCHUP_REQUEST__INIT;
    request.raft_group_id = f->group->id;
    request.snapshot_index = f->install.install_snapshot.last_index;
    request.snapshot_position = (uint32_t)f->record.size;
    if (pull_start(&f->group->consensus->peers, &f->pull, f->install.peer, &request, TIMEOUT_MS, on_chunk) !=
        0)
        end_fetch(f->group);
}

static void on_chunk(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *chunk)
{
    struct snapshot_fetch *f = container_of(pull, struct snapshot_fetch, pull);
    struct raft_group *g = f->group;
    size_t missing = f->install.install_snapshot.fetch_size - f->record.size;
    if (chunk->size == 0 || chunk->size > missing || f->install.term < libraft_term(g->libraft) ||
        crc32c(0, chunk->data, chunk->size) != response->snapshot_crc) {
        end_fetch(g);
        return;
    }
    bytes_append(&f->record, chunk->data, chunk->size);
    g->consensus->counts.catchup_bytes += chunk->size;
    if (chunk->size < missing) {
        request_chunk(f);
        return;
    }
    struct message install = message_move(&f->install);
    install.install_snapshot.data = slice_copy(f->record.data, f->record.size);
    install.install_snapshot.fetch_size = 0;
    end_fetch(g);
    raft_inbox_receive(g, &install);
}

static bool is_held_by_catchup(const struct raft_group *g, const struct message *message)
{
    return g->catchup != NULL && g->catchup->install.term == message->term &&
           g->catchup->install.install_snapshot.last_index >= message->install_snapshot.last_index;
}

bool large_snapshot_intercept(struct raft_group *g, struct message *message)
{
    struct consensus *c = g->consensus;
    if (message->type != MESSAGE_INSTALL_SNAPSHOT || message->install_snapshot.fetch_size == 0)
        return false;
    if (g->large_snapshots.fetch != NULL && g->large_snapshots.fetch->install.term < message->term)
        end_fetch(g);
    /* A snapshot above the budget is fetched alone. */
    uint64_t bytes = c->snapshot_fetch_bytes + message->install_snapshot.fetch_size;
    if (g->large_snapshots.fetch != NULL || message->term < libraft_term(g->libraft) ||
        is_held_by_catchup(g, message) ||
        (c->snapshot_fetch_bytes > 0 && !limit_admits(c->options.env, LIMIT_SNAPSHOT_FETCH_BYTES, bytes)))
        return true;
    struct snapshot_fetch *f = g->large_snapshots.fetch = memory_zalloc(sizeof *f);
    c->snapshot_fetch_bytes = bytes;
    f->group = g;
    f->install = message_move(message);
    request_chunk(f);
    return true;
}

void large_snapshot_stop(struct raft_group *g)
{
    end_fetch(g);
    while (!list_empty(&g->large_snapshots.pins))
        unpin(&LIST_ITEM(list_first(&g->large_snapshots.pins), struct snapshot_pin, node)->timer);
}
