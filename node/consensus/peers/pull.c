/* Matches the responses to CatchupRequests, and times them out. */
#include "node/consensus/peers/pull.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

/* Each chunk is synced in one operation that delays all other writes to the disk, so chunks are small. */
enum { CHUNK_BYTES = 1 << 20, SMALL_CHUNK_BYTES = 1 << 12 };

size_t pull_chunk_bytes(const struct raft_peers *peers)
{
    return env_threshold(peers->options.env, THRESHOLD_CATCHUP_CHUNK, CHUNK_BYTES, SMALL_CHUNK_BYTES);
}

static void on_timeout(struct env_timer *timer)
{
    struct peer_pull *pull = container_of(timer, struct peer_pull, timer);
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    response.error = ERR_TIMED_OUT;
    list_remove(&pull->node);
    pull->cb(pull, &response, &(struct slice){0});
}

int pull_start(struct raft_peers *peers, struct peer_pull *pull, uint32_t peer,
               const Flotilla__CatchupRequest *request, uint64_t timeout_ms, pull_cb *cb)
{
    pull->peer = peer;
    pull->correlation = ++peers->last_correlation;
    pull->cb = cb;
    const struct rpc_message frame = {
        .type = FRAME_PEER_CATCHUP, .correlation = pull->correlation, .body.header = &request->base};
    int status = rpc_send(peers->options.rpc, peer, &frame);
    if (status != 0)
        return status;
    list_push(&peers->pulls, &pull->node);
    env_timer_start(peers->options.env, &pull->timer, timeout_ms * NS_PER_MS, on_timeout);
    return 0;
}

void pull_stop(struct raft_peers *peers, struct peer_pull *pull)
{
    if (!env_timer_running(&pull->timer))
        return;
    list_remove(&pull->node);
    env_timer_stop(peers->options.env, &pull->timer);
}

void pull_receive_response(struct raft_peers *peers, uint32_t from, const struct frame *frame,
                           struct arena *arena)
{
    Flotilla__CatchupResponse *response =
        flotilla__catchup_response__unpack(arena_allocator(arena), frame->head.header_length, frame->header);
    LIST_FOR_EACH (node, &peers->pulls) {
        struct peer_pull *pull = LIST_ITEM(node, struct peer_pull, node);
        if (response != NULL && pull->correlation == frame->head.correlation && pull->peer == from) {
            pull_stop(peers, pull);
            pull->cb(pull, response, &frame->payload);
            return;
        }
    }
}
