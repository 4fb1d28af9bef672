/* Fetches a corrupt range of the log from another replica. */
#include "node/consensus/recovery/patch.h"
#include "node/consensus/raft_group_internal.h"
#include "node/storage/log/log_patch.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { TIMEOUT_MS = 1000 }; /* Readers wait for it. */

struct patch_fetch {
    struct peer_pull pull;
    struct raft_group *group;
    uint64_t from_index, to_index;
    size_t size;
    unsigned asked; /* Number of members that have been tried. */
    uint32_t peer;
    struct bytes batches;
};

static void end_fetch(struct raft_group *g)
{
    pull_stop(g->consensus, &g->patch->pull);
    bytes_close(&g->patch->batches);
    free(g->patch);
    g->patch = NULL;
}

void patch_fetch_abort(struct raft_group *g)
{
    if (g->patch == NULL)
        return;
    end_fetch(g);
    log_patch_abort(g->log);
}

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload);

static bool request(struct patch_fetch *f, uint64_t from_index)
{
    struct consensus *c = f->group->consensus;
    Flotilla__CatchupRequest message = FLOTILLA__CATCHUP_REQUEST__INIT;
    message.raft_group_id = f->group->id;
    message.from_index = from_index;
    message.to_index = f->to_index;
    message.max_bytes = (uint32_t)min_size(f->size, pull_chunk_bytes(c));
    return f->peer != c->options.node_id &&
           pull_start(c, &f->pull, f->peer, &message, TIMEOUT_MS, on_response) == 0;
}

static bool ask_next_member(struct patch_fetch *f)
{
    bytes_clear(&f->batches);
    while (f->asked < f->group->members.count) {
        f->peer = f->group->members.ids[f->asked++];
        if (request(f, f->from_index))
            return true;
    }
    return false;
}

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *chunk)
{
    struct patch_fetch *f = container_of(pull, struct patch_fetch, pull);
    struct raft_group *g = f->group;
    if (response->error == 0 && chunk->size > 0) {
        bytes_append(&f->batches, chunk->data, chunk->size);
        g->consensus->counts.catchup_bytes += chunk->size;
        if (f->batches.size < f->size && response->last_index < f->to_index &&
            request(f, response->last_index + 1))
            return;
        if (log_patch_offer(g->log, f->batches.data, f->batches.size)) {
            g->consensus->counts.patches++;
            end_fetch(g);
            return;
        }
    }
    if (!ask_next_member(f))
        patch_fetch_abort(g);
}

bool patch_fetch_start(void *group, uint64_t from_index, uint64_t to_index, size_t size)
{
    struct raft_group *g = group;
    if (!g->running)
        return false;
    g->patch = memory_alloc(sizeof *g->patch);
    *g->patch =
        (struct patch_fetch){.group = g, .from_index = from_index, .to_index = to_index, .size = size};
    if (!ask_next_member(g->patch))
        end_fetch(g);
    return g->patch != NULL;
}
