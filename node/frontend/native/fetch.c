/* Handles FETCH and LIST_OFFSET. */
#include "node/frontend/native/dispatch.h"
#include "node/service/data/fetch.h"
#include "node/service/data/positions.h"
#include "proto/error.h"

enum { DEFAULT_BYTES = 1024 * 1024, WAIT_MAX_MS = 60000 };

struct native_fetch {
    struct fetch_call call;
    struct fetch_partition partition;
};

static void respond_fetched(struct request *r, const struct fetch_call *call)
{
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__FetchResponse response = FLOTILLA__FETCH_RESPONSE__INIT;
    response.status = &status;
    response.high_watermark = call->partitions->readable_end;
    response.log_start_offset = call->partitions->log_start_offset;
    response.next_offset = call->partitions->next_offset;
    histogram_record(&native_frontend(r->server)->fetch_ns, env_clock_ns(r->server->env) - r->started_ns);
    request_respond_payload(r, &response.base, call->chunks, call->chunk_count);
}

/* Checks a result that exceeds the memory reserved for it, which happens when the first batch exceeds
 * max_bytes. Returns 0 if it may be sent. Otherwise releases the records and returns the error. */
static int check_excess(const struct request *r, struct fetch_call *call)
{
    size_t reserved_bytes = connection_fetch_bytes(r->connection, call->max_bytes);
    int status = call->partitions->size_bytes > reserved_bytes ? request_check_output(r) : 0;
    for (unsigned i = 0; status != 0 && i < call->chunk_count; i++)
        slice_unref(&call->chunks[i]);
    return status;
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct request *r = call->data;
    if (status == ERR_CANCELED) {
        request_finish(r);
        return;
    }
    quota_gate_block(&native_connection_of(r->connection)->fetch_gate, call->throttle_ms);
    status = call->partitions->status != 0 ? call->partitions->status : check_excess(r, call);
    if (status == 0)
        respond_fetched(r, call);
    else
        request_fail_routed(r, status, NULL, &call->partitions->route);
}

static void start_fetch(struct request *r)
{
    const Flotilla__FetchRequest *m = r->message;
    struct native_fetch *fetch = request_state(r, sizeof(*fetch));
    size_t max_bytes = m->max_bytes == 0 ? DEFAULT_BYTES : m->max_bytes;
    fetch->partition = (struct fetch_partition){.id = partition_id_of(m->topic_id.data, m->partition),
                                                .expected_epoch = LEADER_EPOCH_ANY,
                                                .offset = m->offset,
                                                .max_bytes = max_bytes};
    fetch->call =
        (struct fetch_call){.partitions = &fetch->partition,
                            .partition_count = 1,
                            .max_bytes = max_bytes,
                            .isolation = {.read_committed = !m->read_uncommitted, .is_filtered = true},
                            .min_bytes = m->min_bytes,
                            .max_wait_ms = m->max_wait_ms < WAIT_MAX_MS ? m->max_wait_ms : WAIT_MAX_MS};
    request_fetch(r, &fetch->call, on_fetched);
}

void native_fetch(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__FetchRequest *m = (const Flotilla__FetchRequest *)message;
    if (!request_check_topic_id(r, &m->topic_id))
        return;
    request_reserve_records(r, m->max_bytes == 0 ? DEFAULT_BYTES : m->max_bytes);
    quota_gate_enter(&native_connection_of(r->connection)->fetch_gate, r, start_fetch);
}

static void on_listed(struct list_offset_call *call, int status)
{
    if (status != 0) {
        request_fail_routed(call->data, status, NULL, &call->partition.route);
        return;
    }
    Flotilla__Status ok = status_make(0, NULL);
    Flotilla__ListOffsetResponse response = FLOTILLA__LIST_OFFSET_RESPONSE__INIT;
    response.status = &ok;
    response.offset = call->offset;
    response.timestamp_ms = call->timestamp_ms;
    response.leader_epoch = call->leader_epoch;
    response.end_offset = call->end_offset;
    request_respond(call->data, &response.base);
}

static void cancel_list(struct request *r)
{
    struct list_offset_call *call = r->state;
    async_cancel(&call->async);
}

void native_list_offset(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ListOffsetRequest *m = (const Flotilla__ListOffsetRequest *)message;
    if (m->timestamp_ms < POSITION_MAX_TIMESTAMP) {
        request_fail(
            r, ERR_INVALID_ARGUMENT,
            "timestamp_ms must be a time in milliseconds, or -1 (end), -2 (start), -3 (greatest timestamp)");
        return;
    }
    if (!request_check_topic_id(r, &m->topic_id))
        return;
    struct list_offset_call *call = request_state(r, sizeof(*call));
    partition_call_init(&call->partition, partition_id_of(m->topic_id.data, m->partition));
    call->data = r;
    call->target_ms = m->timestamp_ms;
    call->isolation.read_committed = !m->read_uncommitted;
    r->cancel = cancel_list;
    service_list_offset(request_session(r), call, on_listed);
}
