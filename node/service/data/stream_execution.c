#include "node/service/data/stream_execution.h"

#include "node/env/decode_pool.h"
#include "node/rpc/access_order.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/session/access.h"
#include "node/session/pools.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

/* A larger batch, or a compressed one, is decoded by a worker. */
enum { INLINE_BATCH_BYTES = 256 * 1024 };

struct stream_execution {
    const struct session *session;
    enum stream_action action;
    query_execution_cb cb;
    void *data;

    enum { FAILING, CALLING, DECODING } stage;
    int status;
    struct env_task failure;
    struct stream_call call;
    struct audited_change *audit;
    struct decode_job job;
    struct slice batch;
    struct fair_hold memory; /* Of `batch` and `record`, while a worker decodes. */
    struct bytes record;     /* As a batch of its own. */
    Flotilla__Query__Response response;
    Flotilla__Query__StreamResponse stream;
};

static bool finds_message(enum stream_action action)
{
    return action == STREAM_GET || action == STREAM_LAST || action == STREAM_NEXT;
}

enum acl_operation stream_action_right(enum stream_action action)
{
    if (action == STREAM_DELETE || action == STREAM_PURGE)
        return ACL_DELETE;
    return finds_message(action) || action == STREAM_SUBJECTS || action == STREAM_LAST_OFFSETS ? ACL_READ
                                                                                               : ACL_DESCRIBE;
}

static void release(struct stream_execution *e, int status)
{
    access_change_end(e->audit, status);
    bytes_close(&e->record);
    fair_hold_close(&e->memory);
    free(e);
}

static void finish(struct stream_execution *e, int status)
{
    e->response.batch = (ProtobufCBinaryData){e->record.size, e->record.data};
    if (status == 0 && stream_action_right(e->action) == ACL_READ)
        session_charge(e->session, QUOTA_FETCH, e->record.size + e->stream.items.len);
    /* The sender knows that the topic has an index, so this node's metadata is behind. */
    e->cb(e->data, status == ERR_UNKNOWN_TOPIC ? ERR_LEADER_NOT_AVAILABLE : status, &e->response);
    release(e, status);
}

/* ---- the message ---- */

/* [any thread] */
static int extract_record(struct stream_execution *e, struct slice batch, size_t max_bytes)
{
    static const struct batch_options options = {
        .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_reader reader;
    struct record r;
    int rv = batch_reader_init(&reader, batch.data, batch.size, max_bytes);
    if (rv != 0)
        return rv;
    while ((rv = batch_reader_next(&reader, &r)) > 0 && r.offset != e->stream.offset)
        ;
    if (rv > 0) {
        struct batch_builder builder = {0};
        batch_builder_add(&builder, r.timestamp_ms, r.key, r.key_size, r.value, r.value_size, r.headers,
                          r.header_count);
        batch_builder_finish_into(&builder, &options, &e->record);
        batch_builder_close(&builder);
        e->stream.extra_us = r.extra_us;
    }
    batch_reader_close(&reader);
    /* A missing record has just been removed and freed. The next attempt finds the new result. */
    return rv > 0 ? 0 : rv < 0 ? rv : ERR_LEADER_NOT_AVAILABLE;
}

static void decode(struct decode_job *job)
{
    struct stream_execution *e = container_of(job, struct stream_execution, job);
    e->status = extract_record(e, e->batch, job->max_bytes);
    decode_job_exceeded(job, e->status);
}

static void on_decoded(struct decode_job *job)
{
    struct stream_execution *e = container_of(job, struct stream_execution, job);
    slice_unref(&e->batch);
    finish(e, e->status);
}

static void take_message(struct stream_execution *e, struct slice batch)
{
    struct batch_header header;
    int status = batch_header_decode(batch.data, batch.size, batch.size, &header);
    if (status != 0) {
        finish(e, status);
    } else if (batch_codec_of(&header) == BATCH_NONE && batch.size <= INLINE_BATCH_BYTES) {
        finish(e, extract_record(e, batch, batch.size));
    } else if (!session_overdraw(e->session, POOL_QUERY_BYTES, 2 * batch.size, &e->memory)) {
        finish(e, ERR_OVERLOADED);
    } else {
        e->stage = DECODING;
        e->batch = slice_ref(batch);
        decode_job_start(e->session->service->env, &e->job, turn_owner_of(e->session->account), decode,
                         on_decoded);
    }
}

/* ---- the call ---- */

static void on_result(struct stream_call *call, int status, const struct stream_result *result)
{
    struct stream_execution *e = call->data;
    if (status != 0) {
        finish(e, status);
        return;
    }
    const struct stream_state *state = &result->state;
    e->response.start_offset = state->first_offset;
    e->response.end_offset = state->end_offset;
    e->response.size_bytes = state->bytes;
    e->stream.first_time_us = state->first_time_us;
    e->stream.last_time_us = state->last_time_us;
    e->response.next_offset = result->next_offset;
    e->response.stream = &e->stream;
    e->stream.messages = state->messages;
    e->stream.subjects = state->subjects;
    e->stream.deleted = state->deleted;
    e->stream.count = result->count;
    e->stream.offset = result->offset;
    if (finds_message(e->action)) {
        take_message(e, result->batch);
    } else {
        e->stream.items = (ProtobufCBinaryData){result->items.size, result->items.data};
        finish(e, 0);
    }
}

static void audit(struct stream_execution *e, const struct partition_id *id, const struct stream_request *r)
{
    const struct topic_meta *topic =
        metadata_public_topic_by_id(view_metadata(e->session->service), id->topic);
    char detail[AUDITED_DETAIL_SIZE];
    if (r->action == STREAM_DELETE)
        snprintf(detail, sizeof detail, "offset=%" PRId64, r->offset);
    else
        snprintf(detail, sizeof detail, "before=%" PRId64 " keep=%" PRIu64 " subject=%.400s", r->end_offset,
                 r->keep, r->filters_size > 0 ? r->filters : ">");
    e->audit = access_change_begin(e->session, "delete-records", "topic", topic->name, detail);
}

static int start(struct stream_execution *e, const struct partition_id *id,
                 const Flotilla__Query__StreamRequest *r)
{
    struct topic_access access = {.operation = stream_action_right(e->action)};
    struct route route;
    struct partition *partition;
    int status = partition_router_resolve(e->session, id, &access, LEADER_EPOCH_ANY, &route, &partition);
    /* The number of purged messages reveals which subjects the topic has. */
    if (status == 0 && e->action == STREAM_PURGE && r->filters.len > 0)
        status = partition_router_resolve(e->session, id, &(struct topic_access){.operation = ACL_READ},
                                          LEADER_EPOCH_ANY, &route, &partition);
    if (status != 0)
        return status;
    if (access.operation == ACL_READ && rpc_access_is_behind(e->session->service->rpc))
        return ERR_LEADER_NOT_AVAILABLE; /* The sender retries. */
    if (access.operation == ACL_READ && session_turn_ms(e->session, QUOTA_FETCH) > 0)
        return ERR_OVERLOADED;
    if (finds_message(e->action) && !session_overdraw(e->session, POOL_QUERY_BYTES, 0, NULL))
        return ERR_OVERLOADED;
    const struct stream_request request = {.action = e->action,
                                           .filters = (const char *)r->filters.data,
                                           .filters_size = r->filters.len,
                                           .offset = r->offset,
                                           .end_offset = r->end_offset,
                                           .keep = r->keep,
                                           .skip = r->skip,
                                           .limit = r->limit,
                                           .erases = r->erases};
    e->call.data = e;
    status = stream_call_start(partition, &e->call, &request, on_result);
    if (status == 0 && access.operation == ACL_DELETE)
        audit(e, id, &request);
    return status;
}

static void on_failure(struct env_task *task)
{
    struct stream_execution *e = container_of(task, struct stream_execution, failure);
    finish(e, e->status);
}

struct stream_execution *stream_execute(const struct session *session, const struct partition_id *id,
                                        const Flotilla__Query__StreamRequest *request, query_execution_cb cb,
                                        void *data)
{
    struct stream_execution *e = memory_alloc(sizeof *e);
    *e = (struct stream_execution){.session = session,
                                   .action = (enum stream_action)request->action,
                                   .cb = cb,
                                   .data = data,
                                   .response = FLOTILLA__QUERY__RESPONSE__INIT,
                                   .stream = FLOTILLA__QUERY__STREAM_RESPONSE__INIT};
    e->status = start(e, id, request);
    e->stage = e->status == 0 ? CALLING : FAILING;
    if (e->stage == FAILING)
        env_defer(session->service->env, &e->failure, on_failure);
    return e;
}

bool stream_execution_try_stop(struct stream_execution *e)
{
    if (e->stage == DECODING && !decode_job_try_stop(&e->job)) {
        e->action = STREAM_STATE; /* The service may be gone before the job ends, so nothing is charged. */
        fair_hold_close(&e->memory);
        return false;
    }
    if (e->stage == DECODING)
        slice_unref(&e->batch);
    else if (e->stage == CALLING)
        stream_call_stop(&e->call);
    else
        env_task_stop(e->session->service->env, &e->failure);
    release(e, ERR_OUTCOME_UNKNOWN);
    return true;
}
