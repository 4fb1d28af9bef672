/* The serving side of a catch-up: sends complete batches, unchanged, from the segment files. It serves only
 * committed entries. Those have the same index, term and offsets on all replicas, so a leader change or a
 * compaction during the catch-up is harmless. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery/catchup.h"
#include "proto/crc32c.h"
#include <stdlib.h>

enum { MAX_CHUNK_BYTES = 8 << 20 };

struct range_read {
    struct log_range_req req;
    struct consensus *consensus;
    const struct log *log;
    int64_t cleaned_offset; /* From before the read, which may still get a file that is being replaced. */
    uint64_t raft_group_id;
    uint32_t to;
    uint64_t correlation;
};

static void send_response(struct consensus *c, uint32_t to, uint64_t correlation,
                          Flotilla__CatchupResponse *response, struct slice *payload)
{
    const struct rpc_message message = {
        .type = FRAME_PEER_CATCHUP,
        .flags = FRAME_RESPONSE,
        .correlation = correlation,
        .body = {.header = &response->base, .payload = payload, .payload_count = payload != NULL},
    };
    rpc_send(c->rpc, to, &message);
}

static void on_range(struct log_range_req *req, int status)
{
    struct range_read *s = container_of(req, struct range_read, req);
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    response.error = status;
    if (status == 0) {
        (void)learner_rate_account(s->consensus, s->raft_group_id, s->to, req->bytes.size);
        response.first_index = req->first_index;
        response.last_index = req->last_index;
        response.cleaned_offset = s->cleaned_offset;
        response.horizon_offset = log_cleaning(s->log).horizon_offset;
        response.first_term = req->previous_term;
        response.first_offset = req->first_offset;
    }
    send_response(s->consensus, s->to, s->correlation, &response, status == 0 ? &req->bytes : NULL);
    free(s);
}

/* Responds to a request for a deleted range with the position at which the log now starts. The first retained
 * batch was read only to obtain its index, its offset and the previous term. */
static void on_first_range(struct log_range_req *req, int status)
{
    struct range_read *s = container_of(req, struct range_read, req);
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    response.error = status == 0 ? ERR_NOT_FOUND : status;
    if (status == 0) {
        response.first_index = req->first_index;
        response.first_term = req->previous_term;
        response.first_offset = req->first_offset;
        slice_unref(&req->bytes);
    }
    send_response(s->consensus, s->to, s->correlation, &response, NULL);
    free(s);
}

static int serve_snapshot(struct raft_group *g, uint32_t from, uint64_t correlation,
                          const Flotilla__CatchupRequest *request)
{
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    struct slice chunk = large_snapshot_read(g, from, request);
    if (chunk.size == 0)
        return ERR_NOT_FOUND;
    response.snapshot_crc = crc32c(0, chunk.data, chunk.size);
    send_response(g->consensus, from, correlation, &response, &chunk);
    return 0;
}

static int serve(struct raft_group *g, uint32_t from, uint64_t correlation,
                 const Flotilla__CatchupRequest *request)
{
    if (!g->running || !raft_group_has_replica(g, from))
        return ERR_NOT_REPLICA;
    if (request->snapshot_index != 0)
        return serve_snapshot(g, from, correlation, request);
    uint64_t first = log_first_index(g->log);
    uint64_t to = request->to_index < libraft_commit_index(g->libraft) ? request->to_index
                                                                       : libraft_commit_index(g->libraft);
    size_t max_bytes = request->max_bytes < MAX_CHUNK_BYTES ? request->max_bytes : MAX_CHUNK_BYTES;
    if (request->from_index == 0 || request->from_index > to)
        return ERR_INVALID_ARGUMENT;
    size_t allowed = learner_rate_account(g->consensus, g->id, from, 0);
    if (allowed == 0)
        return ERR_OVERLOADED;
    max_bytes = max_bytes < allowed ? max_bytes : allowed;
    struct range_read *s = memory_zalloc(sizeof *s);
    s->raft_group_id = g->id;
    s->consensus = g->consensus;
    s->log = g->log;
    s->cleaned_offset = log_cleaning(g->log).cleaned_offset;
    s->to = from;
    s->correlation = correlation;
    bool gone = request->from_index < first;
    int rv = gone ? log_read_range(g->log, &s->req, first, first, 1, on_first_range)
                  : log_read_range(g->log, &s->req, request->from_index, to, max_bytes, on_range);
    if (rv != 0)
        free(s);
    return rv;
}

void catchup_receive_request(struct consensus *c, uint32_t from, const struct frame *frame)
{
    Flotilla__CatchupRequest *request = flotilla__catchup_request__unpack(
        arena_allocator(&c->arena), frame->head.header_length, frame->header);
    if (!request) {
        consensus_reject(c, from, NULL, "malformed catch-up request");
        return;
    }
    struct raft_group *g = consensus_group(c, request->raft_group_id);
    int rv = g ? serve(g, from, frame->head.correlation, request) : ERR_NOT_REPLICA;
    if (rv == 0)
        return;
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    response.error = rv;
    send_response(c, from, frame->head.correlation, &response, NULL);
}
