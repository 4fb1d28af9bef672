/* The core's side of a sender: it sends the send buffer's batches through one node, and reports their
 * results.
 *
 * Invariant: batches are sent and reported in order. After a lost connection, all batches that are not
 * reported yet are sent again, oldest first.
 *
 * A node that is cut off from the others keeps its connections but confirms nothing, so the sender changes
 * its node after a timeout. The cause can also be a queue without a leader. The sender therefore first waits
 * for the batches in flight, which could be stored twice if it sent them again. */
#include "client/core/queues/message.h"
#include "client/core/queues/replies.h"
#include "client/core/queues/stream.h"
#include "proto/util/memory.h"

enum {
    /* A batch that is not full is taken only while fewer batches than this are unreported. Under load, it
     * therefore fills during a round trip, and an idle sender adds no delay. */
    PARTIAL_BATCHES_MAX = 4,
    /* This stays below a node's default connection-bytes, so a blocked sender does not keep the node from
     * reading settlements. */
    IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024,
};

struct core_sender {
    struct core_stream stream;
    struct send_buffer *buffer;
    uint32_t timeout_ms;
    struct send_batch_list batches; /* The unreported batches, oldest first. */
    size_t batch_count;
    struct send_batch *next_to_send; /* The first batch that the current connection has not got, or NULL. */
    size_t in_flight_bytes;
    /* The node is stopping. It closes the connection after its last response, and the sender waits for that.
     */
    bool is_node_stopping;
    bool has_timed_out; /* A batch has timed out on this node, which has not stored a later one. */
    struct replies replies;
};

/* ---- results ---- */

static void report(struct core_sender *s, const struct send_batch *b, uint32_t first, uint32_t end,
                   struct flotilla_confirmation result)
{
    const struct send_entry *entries = (const void *)b->entries.data;
    struct flotilla_statistics *totals = &s->stream.core->totals;

    if (end > first && (result.status == 0 || result.status == ERR_TIMED_OUT))
        s->has_timed_out = result.status != 0 && s->stream.endpoint != NULL;
    *(result.status == 0 ? &totals->records_acknowledged : &totals->records_failed) += end - first;
    for (uint32_t i = first; i < end; i++) {
        result.opaque = entries[i].opaque;
        if (entries[i].reply_id != 0)
            replies_on_sent(&s->replies, entries[i].reply_id, result.status, result.message);
        else if (entries[i].confirmed != NULL)
            entries[i].confirmed(entries[i].data, &result);
        else if (result.status != 0)
            send_buffer_note_failure(s->buffer, result.status, result.message);
    }
}

/* Removes the oldest batch. */
static void complete(struct core_sender *s, struct send_batch *b)
{
    if (s->next_to_send == b)
        s->next_to_send = TAILQ_NEXT(b, link);
    else
        s->in_flight_bytes -= b->charged_bytes;
    core_request_abandon(&b->request);
    TAILQ_REMOVE(&s->batches, b, link);
    s->batch_count--;
    send_buffer_complete(s->buffer, b);
}

/* Returns the status that the application gets. An error must not rule out what an earlier attempt stored. */
static int final_status(const struct send_batch *b, int status)
{
    bool is_definite = status != 0 && error_class_of(status) != ERROR_OUTCOME_UNKNOWN;

    return is_definite && b->is_unknown ? ERR_OUTCOME_UNKNOWN : status;
}

static void fail_batch(struct core_sender *s, struct send_batch *b, int status, const char *message)
{
    report(s, b, 0, b->count, (struct flotilla_confirmation){final_status(b, status), message, 0, NULL});
    complete(s, b);
}

static bool results_are_valid(const Flotilla__Queues__SendResponse *m, uint32_t count)
{
    uint64_t end = 0;

    for (size_t i = 0; i < m->n_results; i++) {
        if (m->results[i]->first < end || m->results[i]->error > 0)
            return false;
        end = (uint64_t)m->results[i]->first + m->results[i]->count;
    }
    return end <= count && (m->status == NULL || m->status->error <= 0);
}

/* Returns NULL if the response is malformed. */
static const Flotilla__Queues__SendResponse *unpack_response(struct core *core, const struct send_batch *b)
{
    const Flotilla__Queues__SendResponse *m = flotilla__queues__send_response__unpack(
        arena_allocator(&core->arena), b->response.size, b->response.data);

    return m != NULL && results_are_valid(m, b->count) ? m : NULL;
}

static bool reports_shutdown(const Flotilla__Queues__SendResponse *m)
{
    for (size_t i = 0; i < m->n_results; i++)
        if (m->results[i]->error == ERR_SHUTTING_DOWN)
            return true;
    return m->status != NULL && m->status->error == ERR_SHUTTING_DOWN;
}

static void report_response(struct core_sender *s, struct send_batch *b,
                            const Flotilla__Queues__SendResponse *m)
{
    static const struct flotilla_confirmation stored = {.message = ""};
    uint32_t next = 0;

    if (m->status != NULL && m->status->error != 0) {
        fail_batch(s, b, m->status->error, m->status->message);
        return;
    }
    for (size_t i = 0; i < m->n_results; i++) {
        const Flotilla__Queues__SendResult *r = m->results[i];
        report(s, b, next, r->first, stored);
        next = r->first + r->count;
        report(s, b, r->first, next,
               (struct flotilla_confirmation){final_status(b, r->error), r->message, r->is_duplicate, NULL});
    }
    report(s, b, next, b->count, stored);
    complete(s, b);
}

static void report_responses(struct core_sender *s)
{
    struct core *core = s->stream.core;
    struct send_batch *b;

    while ((b = TAILQ_FIRST(&s->batches)) != NULL && b->has_response) {
        const Flotilla__Queues__SendResponse *m = unpack_response(core, b);
        if (m == NULL)
            fail_batch(s, b, ERR_OUTCOME_UNKNOWN, "the node sent a malformed response");
        else
            report_response(s, b, m);
    }
}

static void on_response(struct core *core, struct core_request *request, int status,
                        const struct core_frame *frame)
{
    struct send_batch *b = container_of(request, struct send_batch, request);
    struct core_sender *s = b->owner;

    core_work_queue(core, &s->stream.work);
    if (status != 0) {
        b->is_unknown = true;
        return;
    }
    bytes_clear(&b->response);
    bytes_append(&b->response, frame->header, frame->head.header_length);
    const Flotilla__Queues__SendResponse *m = unpack_response(core, b);
    b->has_response = m == NULL || !reports_shutdown(m);
    if (!b->has_response) {
        b->is_unknown |= m->n_results > 0;
        s->is_node_stopping = true;
    }
    report_responses(s);
}

void core_sender_on_reply(struct core_endpoint *e, const struct core_frame *frame)
{
    const Flotilla__Queues__Reply *m = flotilla__queues__reply__unpack(
        arena_allocator(&e->core->arena), frame->head.header_length, frame->header);
    struct core_stream *stream = m != NULL ? core_stream_find(e, FRAME_QUEUE_REPLY, m->sender) : NULL;
    struct message_reader reader;
    struct flotilla_message reply;

    if (message_reader_init(&reader, NULL, frame->payload, frame->payload_size) != 0 || m == NULL ||
        message_reader_next(&reader, &reply) != 1) {
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed reply");
    } else if (stream != NULL) {
        replies_on_reply(&container_of(stream, struct core_sender, stream)->replies, &reply);
        core_work_queue(e->core, &stream->work);
    }
    message_reader_close(&reader);
}

/* ---- sending ---- */

static void take_batches(struct core_sender *s, bool takes_partial)
{
    static const struct batch_options plain = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct send_batch_list taken = TAILQ_HEAD_INITIALIZER(taken);
    struct pending_reply_list requests = TAILQ_HEAD_INITIALIZER(requests);

    send_buffer_take(s->buffer, takes_partial, &taken, &requests);
    replies_add(&s->replies, &requests);
    for (struct send_batch *b = TAILQ_FIRST(&taken); b != NULL; b = TAILQ_NEXT(b, link)) {
        b->owner = s;
        b->request.done = on_response;
        b->wire = core_wire_create();
        /* This cannot fail, because the batch is small and is not compressed. */
        batch_builder_finish_into(&b->builder, &plain, &b->wire->bytes);
        s->batch_count++;
    }
    if (s->next_to_send == NULL)
        s->next_to_send = TAILQ_FIRST(&taken);
    TAILQ_CONCAT(&s->batches, &taken, link);
}

static void send_batch(struct core_sender *s, struct send_batch *b)
{
    struct core *core = s->stream.core;
    Flotilla__Queues__SendRequest m = FLOTILLA__QUEUES__SEND_REQUEST__INIT;

    m.sender = s->stream.id;
    m.vhost = core->settings.vhost;
    m.timeout_ms = s->timeout_ms;
    m.routes = (void *)b->routes.data;
    m.n_routes = b->routes.size / sizeof(m.routes[0]);
    core->totals.batches_sent++;
    core->totals.batches_repeated += b->is_unknown;
    s->in_flight_bytes += b->charged_bytes;
    s->next_to_send = TAILQ_NEXT(b, link);
    core_endpoint_request(s->stream.endpoint, &b->request, FRAME_QUEUE_SEND, &m.base, b->wire);
}

static void close_on_node(struct core_sender *s)
{
    Flotilla__Queues__SendRequest m = FLOTILLA__QUEUES__SEND_REQUEST__INIT;

    m.sender = s->stream.id;
    m.close = true;
    core_stream_notify(&s->stream, FRAME_QUEUE_SEND, &m.base);
}

static void detach(struct core_sender *s)
{
    core_stream_detach(&s->stream);
    for (struct send_batch *b = TAILQ_FIRST(&s->batches); b != s->next_to_send; b = TAILQ_NEXT(b, link)) {
        b->is_unknown |= b->has_response;
        b->has_response = false;
    }
    s->next_to_send = TAILQ_FIRST(&s->batches);
    s->in_flight_bytes = 0;
    s->is_node_stopping = s->has_timed_out = false;
    replies_fail(&s->replies, false, ERR_OUTCOME_UNKNOWN,
                 "the request was stored, but the connection on which its reply would arrive was lost");
}

static void fail_all(struct core_sender *s, int status, const char *message)
{
    take_batches(s, true);
    while (!TAILQ_EMPTY(&s->batches))
        fail_batch(s, TAILQ_FIRST(&s->batches), status, message);
}

/* Moves to another node if one is connected. Returns false if the batches in flight must complete first. */
static bool change_node(struct core_sender *s)
{
    struct core_endpoint *other = core_stream_other_node(&s->stream);

    if (other == NULL)
        return true;
    if (s->next_to_send != TAILQ_FIRST(&s->batches))
        return false;
    close_on_node(s);
    detach(s);
    core_stream_attach_to(&s->stream, other);
    return true;
}

static void send_batches(struct core_sender *s)
{
    const char *message;

    if (s->next_to_send == NULL || (s->has_timed_out && !change_node(s)))
        return;
    if (s->stream.endpoint == NULL && !core_stream_attach(&s->stream)) {
        int rc = core_access_error(s->stream.core, NULL, NULL, &message);
        if (rc != 0)
            fail_all(s, rc, message);
        return;
    }
    while (s->next_to_send != NULL && s->in_flight_bytes < IN_FLIGHT_BYTES_MAX && !s->is_node_stopping)
        send_batch(s, s->next_to_send);
}

/* ---- timeouts ---- */

static uint64_t next_deadline_ns(const struct core_sender *s)
{
    const struct send_batch *b = TAILQ_FIRST(&s->batches);

    return b != NULL ? b->created_ns + s->timeout_ms * CORE_MS : UINT64_MAX;
}

static void expire_oldest(struct core_sender *s)
{
    struct send_batch *b = TAILQ_FIRST(&s->batches);
    const struct core_endpoint *e = s->stream.endpoint;
    struct error error;

    if (e != NULL)
        (void)error_set(&error, ERR_TIMED_OUT,
                        "%s:%u has not confirmed it; check that the queue has a leader", e->host, e->port);
    else
        (void)core_describe_unreachable(s->stream.core, &error);
    error_wrap(&error, "gave up on the message after %u ms", s->timeout_ms);

    fail_batch(s, b, b->is_unknown ? ERR_TIMED_OUT : error.code, error.message);
    report_responses(s);
}

/* Connects to the other nodes once a batch has used half of its timeout, so that one is ready at the timeout.
 * Returns the time of the next check. */
static uint64_t prepare_for_timeout(struct core_sender *s)
{
    uint64_t deadline_ns = next_deadline_ns(s);

    if (deadline_ns == UINT64_MAX || s->stream.endpoint == NULL)
        return deadline_ns;
    uint64_t halfway_ns = deadline_ns - s->timeout_ms * CORE_MS / 2;
    if (halfway_ns > s->stream.core->now)
        return halfway_ns;
    core_stream_seek_other_nodes(&s->stream);
    return deadline_ns;
}

static void run(struct core *core, struct core_work *work)
{
    struct core_sender *s = container_of(work, struct core_sender, stream.work);

    if (core_stream_is_lost(&s->stream))
        detach(s);
    while (next_deadline_ns(s) <= core->now)
        expire_oldest(s);
    take_batches(s, s->batch_count < PARTIAL_BATCHES_MAX);
    send_batches(s);
    core_stream_watch(&s->stream, s->replies.count > 0 || s->is_node_stopping);
    core_stream_wake_at(&s->stream, prepare_for_timeout(s));
}

/* ---- life cycle ---- */

struct core_sender *core_sender_create(struct core *core, const struct client_settings *settings,
                                       struct send_buffer *buffer)
{
    struct core_sender *s = memory_zalloc(sizeof(*s));

    core_stream_init(&s->stream, core, FRAME_QUEUE_REPLY, run);
    s->buffer = buffer;
    s->timeout_ms = (uint32_t)settings->delivery_timeout_ms;
    TAILQ_INIT(&s->batches);
    replies_init(&s->replies, core);
    return s;
}

void core_sender_wake(struct core_sender *s)
{
    core_work_queue(s->stream.core, &s->stream.work);
    core_run(s->stream.core);
}

void core_sender_destroy(struct core_sender *s)
{
    static const char reason[] = "the sender was destroyed";
    struct core *core = s->stream.core;

    fail_all(s, ERR_CANCELED, reason);
    replies_fail(&s->replies, true, ERR_CANCELED, reason);
    close_on_node(s);
    core_stream_close(&s->stream);
    free(s);
    core_run(core);
}
