/* The serving side of a catch-up: sends complete batches, unchanged, from the segment files. It serves only
 * committed entries. Those have the same index, term and offsets on all replicas, so a leader change or a
 * compaction during the catch-up is harmless. A patch (recovery_patch.h) gets any durable entry. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_adoption.h"
#include "node/consensus/recovery_catchup.h"
#include "proto/crc32c.h"
#include "proto/util/minmax.h"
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
    uint64_t patched_index;          /* The first requested entry if it is for a patch, or else 0. */
    const struct log_behind *behind; /* The result, if the entry is behind the hole that blocks the log. */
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

/* Corrects the description of a blocked log, which seems to end at its hole. Returns the response's error. */
static int describe_behind(const struct raft_group *g, const struct range_read *s,
                           Flotilla__PatchSource *source)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    source->hole_end_offset = 0;
    source->hole_end_index = source->hole_last_term = 0;
    if (s->behind->batch.size == 0)
        return patch_describe_hole(s->behind->hole, s->patched_index, source);

    /* The requester compares this term with its own, to rule out that the entry is the one that it needs. */
    source->last_term = g->patching.end_index != 0 ? g->patching.end_term : state.term;
    return 0;
}

/* Responds to a read. A patch also needs to know the replica, which may have changed or closed meanwhile. */
static void respond(struct range_read *s, Flotilla__CatchupResponse *response, struct slice *payload)
{
    const struct raft_group *g = consensus_group(s->consensus, s->raft_group_id);
    Flotilla__PatchSource source = FLOTILLA__PATCH_SOURCE__INIT;
    if (s->patched_index != 0 && g != NULL && g->log == s->log && !raft_group_has_failed(g) &&
        !raft_group_is_closing(g)) {
        int status = patch_describe_source(g, s->patched_index, &source);
        if (s->behind != NULL)
            response->error = describe_behind(g, s, &source);
        else if (response->error == ERR_CORRUPT)
            response->error = status != 0 ? status : ERR_NOT_READY;
        response->source = &source;
    }
    send_response(s->consensus, s->to, s->correlation, response, payload);
    free(s);
}

static void on_range(struct log_range_req *req, int status)
{
    struct range_read *s = container_of(req, struct range_read, req);
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;

    /* The entry was deleted during the read. To a patch, ERR_NOT_FOUND without the log's start would mean
     * that the log ends before the entry. */
    response.error = status == ERR_NOT_FOUND && s->patched_index != 0 ? ERR_NOT_READY : status;
    if (status == 0) {
        (void)learner_rate_account(s->consensus, s->raft_group_id, s->to, req->bytes.size);
        response.first_index = req->first_index;
        response.last_index = req->last_index;
        response.cleaned_offset = s->cleaned_offset;
        response.horizon_offset = log_cleaning(s->log).horizon_offset;
        response.first_term = req->previous_term;
        response.first_offset = req->first_offset;
    }
    struct slice payload = req->bytes;
    respond(s, &response, status == 0 ? &payload : NULL);
}

/* Responds to a request for a deleted range with the position at which the log now starts. */
static void respond_with_start(struct range_read *s, uint64_t index, int64_t offset, uint64_t previous_term)
{
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    response.error = ERR_NOT_FOUND;
    response.first_index = index;
    response.first_offset = offset;
    response.first_term = previous_term;
    respond(s, &response, NULL);
}

/* The first retained batch was read only to obtain its position. */
static void on_first_range(struct log_range_req *req, int status)
{
    if (status != 0) {
        on_range(req, status);
        return;
    }

    slice_unref(&req->bytes);
    respond_with_start(container_of(req, struct range_read, req), req->first_index, req->first_offset,
                       req->previous_term);
}

static void on_behind(void *data, int status, struct log_behind *result)
{
    struct range_read *s = data;
    s->behind = status != ERR_NOT_READY ? result : NULL;
    s->req = (struct log_range_req){.bytes = result->batch,
                                    .first_index = result->first_index,
                                    .last_index = result->last_index,
                                    .previous_term = result->previous_term,
                                    .first_offset = result->first_offset};
    on_range(&s->req, status == 0 ? 0 : ERR_CORRUPT);
}

static int serve_snapshot(struct raft_group *g, uint32_t from, uint64_t correlation,
                          const Flotilla__CatchupRequest *request)
{
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    struct slice chunk = request->is_patch ? adoption_read(g, request, &response.snapshot_crc)
                                           : large_snapshot_read(g, from, request);
    if (chunk.size == 0)
        return ERR_NOT_FOUND;
    if (!request->is_patch)
        response.snapshot_crc = crc32c(0, chunk.data, chunk.size);
    send_response(g->consensus, from, correlation, &response, &chunk);
    return 0;
}

static struct range_read *range_read_create(const struct raft_group *g, uint32_t from, uint64_t correlation)
{
    struct range_read *s = memory_alloc(sizeof *s);
    *s = (struct range_read){.consensus = g->consensus,
                             .log = g->log,
                             .cleaned_offset = log_cleaning(g->log).cleaned_offset,
                             .raft_group_id = g->id,
                             .to = from,
                             .correlation = correlation};
    return s;
}

static int read_range(struct raft_group *g, struct range_read *s, uint64_t from, uint64_t to,
                      size_t max_bytes)
{
    const uint64_t first = log_first_index(g->log);
    struct log_hole hole;

    /* The patch of a hole at the start may itself wait for the requester. */
    if (from < first && log_next_hole(g->log, first, &hole) && hole.first_index == first) {
        respond_with_start(s, first, hole.first_offset, hole.previous_term);
        return 0;
    }

    int rv = from < first ? log_read_range(g->log, &s->req, first, first, 1, on_first_range)
                          : log_read_range(g->log, &s->req, from, to, max_bytes, on_range);
    if (rv != 0)
        free(s);
    return rv;
}

/* It responds at once at a known hole, because two replicas could otherwise wait for each other's patch. */
static int serve_patch(struct raft_group *g, uint32_t from, uint64_t correlation,
                       const Flotilla__CatchupRequest *request)
{
    Flotilla__CatchupResponse response = FLOTILLA__CATCHUP_RESPONSE__INIT;
    Flotilla__PatchSource source = FLOTILLA__PATCH_SOURCE__INIT;
    if ((!raft_group_is_running(g) && !raft_group_awaits_patch(g)) || raft_group_has_failed(g) ||
        raft_group_is_closing(g))
        return ERR_NOT_READY;
    if (request->snapshot_index != 0)
        return serve_snapshot(g, from, correlation, request);
    if (request->from_index == 0 || request->from_index > request->to_index)
        return ERR_INVALID_ARGUMENT;
    struct range_read *s = range_read_create(g, from, correlation);
    s->patched_index = request->from_index;
    int status = patch_describe_source(g, request->from_index, &source);
    /* The patch that would unblock this log may itself wait for the requester. */
    if (status == ERR_NOT_READY && log_read_behind(g->log, request->from_index, on_behind, s) == 0)
        return 0;

    if (status != 0)
        response.error = ERR_CORRUPT;
    else if (request->from_index > log_durable_index(g->log))
        response.error = request->from_index > log_last_index(g->log) ? ERR_NOT_FOUND : ERR_NOT_READY;
    else
        return read_range(g, s, request->from_index, min_u64(request->to_index, log_durable_index(g->log)),
                          min_size(request->max_bytes, MAX_CHUNK_BYTES));
    respond(s, &response, NULL);
    return 0;
}

static int serve(struct raft_group *g, uint32_t from, uint64_t correlation,
                 const Flotilla__CatchupRequest *request)
{
    if (request->is_patch)
        return serve_patch(g, from, correlation, request);
    if (!raft_group_is_running(g) || !raft_group_has_replica(g, from))
        return ERR_NOT_REPLICA;
    if (request->snapshot_index != 0)
        return serve_snapshot(g, from, correlation, request);
    uint64_t to = request->to_index < libraft_commit_index(g->libraft) ? request->to_index
                                                                       : libraft_commit_index(g->libraft);
    size_t max_bytes = request->max_bytes < MAX_CHUNK_BYTES ? request->max_bytes : MAX_CHUNK_BYTES;
    if (request->from_index == 0 || request->from_index > to)
        return ERR_INVALID_ARGUMENT;
    size_t allowed = learner_rate_account(g->consensus, g->id, from, 0);
    if (allowed == 0)
        return ERR_OVERLOADED;
    return read_range(g, range_read_create(g, from, correlation), request->from_index, to,
                      min_size(max_bytes, allowed));
}

void catchup_receive_request(struct consensus *c, uint32_t from, const struct frame *frame)
{
    Flotilla__CatchupRequest *request = flotilla__catchup_request__unpack(
        arena_allocator(&c->arena), frame->head.header_length, frame->header);
    if (!request) {
        raft_peers_reject(&c->peers, from, NULL, "malformed catch-up request");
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
