/* The core's side of a receiver: it keeps a receiver open on one node, and sends the settlements.
 *
 *    DETACHED --QUEUE_RECEIVE--> OPENING --> OPEN --CANCEL--> CANCELED --CLOSE--> ENDED
 *
 * A lost connection or a retriable error leads back to DETACHED, and any other error to ENDED. At most one
 * request other than a heartbeat is in flight, so the settlements of one round trip share the next request.
 */
#include "client/core/queues/lease_buffer.h"
#include "client/core/queues/stream.h"
#include "proto/queue/wire_limits.h"
#include "proto/util/memory.h"

/* With the longest error texts, a request stays below a node's limit on a frame's header. */
enum { SETTLE_GROUPS_MAX = 512 };

enum receiver_state { RECEIVER_DETACHED, RECEIVER_OPENING, RECEIVER_OPEN, RECEIVER_CANCELED, RECEIVER_ENDED };

struct core_receiver {
    struct core_stream stream;
    struct lease_buffer *leases;
    uint32_t prefetch;
    uint32_t lease_ms;
    char *filter;
    uint32_t key_affinity;
    bool is_failover;
    enum receiver_state state;
    uint64_t open_deadline_ns; /* UINT64_MAX once the receiver has opened for the first time. */
    uint64_t failing_since_ns;
    uint64_t retry_ns;
    uint64_t heartbeat_ns;  /* The time by which an open receiver must send its next QUEUE_SETTLE. */
    struct error rejection; /* Why the node has rejected the last attempt to open. Its code may be 0. */

    struct bytes unsent;  /* An array of struct settlement. */
    bool has_uncommitted; /* True if the application has settlements here or at the node, and no flush. */
    struct settle_frame *frame; /* Space for encoding a request; NULL until the first one. */
    struct core_request request;
    Flotilla__Queues__SettleMode mode; /* This field and the next describe the QUEUE_SETTLE in flight. */
    uint64_t flush;
};

static size_t unsent_count(const struct core_receiver *r)
{
    return r->unsent.size / sizeof(struct settlement);
}

static void remove_unsent(struct core_receiver *r, size_t count)
{
    struct settlement *settlements = (void *)r->unsent.data;

    if (count == 0)
        return;
    for (size_t i = 0; i < count; i++)
        free(settlements[i].error);
    r->unsent.size -= count * sizeof(*settlements);
    memmove(settlements, settlements + count, r->unsent.size);
}

static struct lease_demand drain(struct core_receiver *r)
{
    struct lease_demand demand = lease_buffer_drain(r->leases, &r->unsent);
    const struct settlement *settlements = (const void *)r->unsent.data;

    for (size_t i = 0; i < unsent_count(r) && !r->has_uncommitted; i++)
        r->has_uncommitted = settlements[i].outcome != OUTCOME_UNSENT;
    return demand;
}

/* ---- detaching ---- */

/* Closes the receiver on its node, if that has not happened yet. */
static void detach(struct core_receiver *r)
{
    struct core *core = r->stream.core;
    Flotilla__Queues__SettleRequest m = FLOTILLA__QUEUES__SETTLE_REQUEST__INIT;

    m.receiver = r->stream.id;
    m.mode = FLOTILLA__QUEUES__SETTLE_MODE__CLOSE;
    core_request_abandon(&r->request);
    core_stream_notify(&r->stream, FRAME_QUEUE_SETTLE, &m.base);
    core_stream_detach(&r->stream);
    remove_unsent(r, unsent_count(r));
    lease_buffer_on_detached(r->leases, r->has_uncommitted);
    r->has_uncommitted = false;
    r->state = RECEIVER_DETACHED;
    core_work_queue(core, &r->stream.work);
}

static void end(struct core_receiver *r, int status, const char *message)
{
    detach(r);
    r->state = RECEIVER_ENDED;
    lease_buffer_on_ended(r->leases, status, message);
}

/* Handles an error after which the node does not have the receiver. */
static void on_closed_by_node(struct core_receiver *r, const Flotilla__Status *status)
{
    struct core *core = r->stream.core;

    core_stream_detach(&r->stream);
    if (!core_error_is_retriable(status->error) && status->error != ERR_NOT_FOUND &&
        !core_awaits_primary(core, status->error, status->message)) {
        end(r, status->error < 0 ? status->error : ERR_PROTOCOL, status->message);
        return;
    }
    core_log(core, FLOTILLA_LOG_INFO, "msg=\"reopening a receiver\" queue=%s error=%s",
             lease_buffer_queue(r->leases), error_name(status->error));
    (void)error_set(&r->rejection, status->error, "%s", status->message);
    if (r->failing_since_ns == 0)
        r->failing_since_ns = core->now;
    r->retry_ns = core->now + core_backoff_ns(core, r->failing_since_ns);
    detach(r);
}

/* ---- frames from the node ---- */

static void postpone_heartbeat(struct core_receiver *r)
{
    r->heartbeat_ns = r->stream.core->now + QUEUE_HEARTBEAT_MS * CORE_MS;
}

static void on_opened(struct core_receiver *r)
{
    postpone_heartbeat(r);
    r->state = RECEIVER_OPEN;
    r->open_deadline_ns = UINT64_MAX;
    r->failing_since_ns = 0;
    core_stream_watch(&r->stream, true);
    lease_buffer_on_opened(r->leases);
}

static void on_settled(struct core_receiver *r)
{
    if (r->mode == FLOTILLA__QUEUES__SETTLE_MODE__FLUSH) {
        r->has_uncommitted = false;
        lease_buffer_on_flushed(r->leases, r->flush);
    } else if (r->mode == FLOTILLA__QUEUES__SETTLE_MODE__CANCEL) {
        r->state = RECEIVER_CANCELED;
    } else if (r->mode == FLOTILLA__QUEUES__SETTLE_MODE__CLOSE) {
        r->has_uncommitted = false;
        core_stream_detach(&r->stream);
        end(r, ERR_CLOSED, "the receiver is closed");
    }
}

static void on_response(struct core *core, struct core_request *request, int status,
                        const struct core_frame *frame)
{
    struct core_receiver *r = container_of(request, struct core_receiver, request);

    core_work_queue(core, &r->stream.work);
    if (status != 0)
        return;
    const Flotilla__Status *result = core_status_unpack(core, frame->header, frame->head.header_length);
    if (result->error != 0)
        on_closed_by_node(r, result);
    else if (r->state == RECEIVER_OPENING)
        on_opened(r);
    else
        on_settled(r);
}

/* Returns false if the frame is malformed. */
static bool on_deliver(struct core_receiver *r, const Flotilla__Queues__Deliver *m,
                       const struct core_frame *frame)
{
    struct core *core = r->stream.core;
    struct message_reader reader;

    if (m->status != NULL && m->status->error != 0) {
        on_closed_by_node(r, m->status);
        return true;
    }
    if (r->state == RECEIVER_OPENING || (m->lost != NULL && !message_refs_are_valid(m->lost)))
        return false;
    if (m->messages != NULL) {
        int64_t lease_ms = m->lease_ms < UINT32_MAX ? (int64_t)m->lease_ms : UINT32_MAX;
        int count = message_reader_init(&reader, m->messages, frame->payload, frame->payload_size);
        if (count == 0)
            count = lease_buffer_add(r->leases, &reader, lease_ms, core->now);
        message_reader_close(&reader);
        if (count < 0)
            return false;
        core->totals.batches_received++;
        core->totals.records_received += (uint64_t)count;
    }
    if (m->lost != NULL)
        lease_buffer_on_lost(r->leases, m->lost);
    core_work_queue(core, &r->stream.work);
    return true;
}

void core_receiver_on_deliver(struct core_endpoint *e, const struct core_frame *frame)
{
    const Flotilla__Queues__Deliver *m = flotilla__queues__deliver__unpack(
        arena_allocator(&e->core->arena), frame->head.header_length, frame->header);
    struct core_stream *stream = m != NULL ? core_stream_find(e, FRAME_QUEUE_DELIVER, m->receiver) : NULL;

    if (m == NULL ||
        (stream != NULL && !on_deliver(container_of(stream, struct core_receiver, stream), m, frame)))
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed delivery");
}

/* ---- settling ---- */

/* The memory of one QUEUE_SETTLE request. Consecutive settlements with the same outcome form a group. */
struct settle_frame {
    Flotilla__Queues__Settlement *pointers[SETTLE_GROUPS_MAX];
    Flotilla__Queues__Settlement groups[SETTLE_GROUPS_MAX];
    Flotilla__Queues__Refs refs[SETTLE_GROUPS_MAX];
    uint32_t partitions[QUEUE_SETTLE_MAX_MESSAGES];
    uint32_t deliveries[QUEUE_SETTLE_MAX_MESSAGES];
    int64_t offsets[QUEUE_SETTLE_MAX_MESSAGES];
};

static bool share_group(const struct settlement *a, const struct settlement *b)
{
    return a->outcome == b->outcome && a->delay_ms == b->delay_ms && a->error == NULL && b->error == NULL;
}

static void start_group(struct settle_frame *f, size_t group, size_t first, const struct settlement *s)
{
    flotilla__queues__refs__init(&f->refs[group]);
    f->refs[group].partitions = &f->partitions[first];
    f->refs[group].deliveries = &f->deliveries[first];
    f->refs[group].offsets = &f->offsets[first];
    flotilla__queues__settlement__init(&f->groups[group]);
    f->groups[group].refs = &f->refs[group];
    f->groups[group].outcome = s->outcome;
    f->groups[group].delay_ms = s->delay_ms;
    if (s->error != NULL)
        f->groups[group].error = s->error;
    f->pointers[group] = &f->groups[group];
}

/* Encodes the oldest unsent settlements that fit into one request. Returns their number. */
static size_t encode_settlements(const struct core_receiver *r, struct settle_frame *f,
                                 Flotilla__Queues__SettleRequest *m)
{
    const struct settlement *s = (const void *)r->unsent.data;
    size_t i = 0;

    m->settlements = f->pointers;
    for (; i < unsent_count(r) && i < QUEUE_SETTLE_MAX_MESSAGES; i++) {
        if (i == 0 || !share_group(&s[i - 1], &s[i])) {
            if (m->n_settlements == SETTLE_GROUPS_MAX)
                break;
            start_group(f, m->n_settlements++, i, &s[i]);
        }
        Flotilla__Queues__Refs *refs = &f->refs[m->n_settlements - 1];
        refs->n_partitions = refs->n_deliveries = ++refs->n_offsets;
        f->partitions[i] = s[i].ref.partition;
        f->deliveries[i] = s[i].ref.delivery;
        f->offsets[i] = s[i].ref.offset;
    }
    return i;
}

/* CLOSE waits for CANCEL, so that the messages which were on their way can be returned as unsent. */
static Flotilla__Queues__SettleMode select_mode(const struct core_receiver *r,
                                                const struct lease_demand *demand, bool sends_all)
{
    if (demand->is_stopped && r->state == RECEIVER_OPEN)
        return FLOTILLA__QUEUES__SETTLE_MODE__CANCEL;
    if (sends_all && demand->flush != 0)
        return FLOTILLA__QUEUES__SETTLE_MODE__FLUSH;
    if (sends_all && demand->is_closing)
        return FLOTILLA__QUEUES__SETTLE_MODE__CLOSE;
    return FLOTILLA__QUEUES__SETTLE_MODE__CONTINUE;
}

static void send_settlements(struct core_receiver *r)
{
    const struct lease_demand demand = drain(r);
    Flotilla__Queues__SettleRequest m = FLOTILLA__QUEUES__SETTLE_REQUEST__INIT;

    if (unsent_count(r) == 0 && select_mode(r, &demand, true) == FLOTILLA__QUEUES__SETTLE_MODE__CONTINUE)
        return;
    if (r->frame == NULL)
        r->frame = memory_zalloc(sizeof(*r->frame));
    size_t count = encode_settlements(r, r->frame, &m);
    m.receiver = r->stream.id;
    m.mode = r->mode = select_mode(r, &demand, count == unsent_count(r));
    r->flush = demand.flush;
    core_endpoint_request(r->stream.endpoint, &r->request, FRAME_QUEUE_SETTLE, &m.base, NULL);
    remove_unsent(r, count);
    postpone_heartbeat(r);
}

/* A heartbeat does not wait for the request in flight, because a flush can last as long as an outage. */
static void send_heartbeat(struct core_receiver *r)
{
    Flotilla__Queues__SettleRequest m = FLOTILLA__QUEUES__SETTLE_REQUEST__INIT;

    m.receiver = r->stream.id;
    m.mode = FLOTILLA__QUEUES__SETTLE_MODE__CONTINUE;
    core_stream_notify(&r->stream, FRAME_QUEUE_SETTLE, &m.base);
    postpone_heartbeat(r);
}

/* ---- opening ---- */

static void try_open(struct core_receiver *r, uint32_t remaining)
{
    struct core *core = r->stream.core;
    Flotilla__Queues__ReceiveRequest m = FLOTILLA__QUEUES__RECEIVE_REQUEST__INIT;
    const char *message;

    if (!core_stream_attach(&r->stream)) {
        int rc = core_access_error(core, NULL, NULL, &message);
        if (rc != 0)
            end(r, rc, message);
        return;
    }
    m.receiver = r->stream.id;
    m.vhost = core->settings.vhost;
    m.queue = (char *)(uintptr_t)lease_buffer_queue(r->leases);
    m.prefetch = remaining > 0 && remaining < r->prefetch ? remaining : r->prefetch;
    m.lease_ms = r->lease_ms;
    m.max_messages = remaining;
    m.filter = r->filter;
    m.key_affinity = r->key_affinity;
    m.is_failover = r->is_failover;
    r->state = RECEIVER_OPENING;
    core_endpoint_request(r->stream.endpoint, &r->request, FRAME_QUEUE_RECEIVE, &m.base, NULL);
}

static void give_up_opening(struct core_receiver *r)
{
    struct error error;

    if (r->rejection.code != 0)
        (void)error_copy(&error, &r->rejection);
    else if (r->state == RECEIVER_OPENING)
        (void)error_set(&error, ERR_TIMED_OUT, "its leader does not respond");
    else
        (void)core_describe_unreachable(r->stream.core, &error);

    error_wrap(&error, "gave up opening queue '%s'", lease_buffer_queue(r->leases));
    end(r, error.code, error.message);
}

/* Runs while the node does not have the receiver open, so no settlement can be pending. */
static void run_unopened(struct core_receiver *r)
{
    const struct lease_demand demand = drain(r);
    uint64_t now = r->stream.core->now;

    if (demand.flush != 0)
        lease_buffer_on_flushed(r->leases, demand.flush);
    if (demand.is_stopped)
        end(r, ERR_CLOSED, "the receiver is closed");
    else if (now >= r->open_deadline_ns)
        give_up_opening(r);
    else if (r->state == RECEIVER_DETACHED && now >= r->retry_ns)
        try_open(r, demand.remaining);
}

static void run(struct core *core, struct core_work *work)
{
    struct core_receiver *r = container_of(work, struct core_receiver, stream.work);
    uint64_t next_ns = UINT64_MAX;

    if (core_stream_is_lost(&r->stream))
        detach(r);
    if (r->state == RECEIVER_OPEN || r->state == RECEIVER_CANCELED) {
        next_ns = lease_buffer_expire(r->leases, core->now);
        if (r->request.endpoint == NULL)
            send_settlements(r);
        if (core->now >= r->heartbeat_ns)
            send_heartbeat(r);
        next_ns = r->heartbeat_ns < next_ns ? r->heartbeat_ns : next_ns;
    } else if (r->state != RECEIVER_ENDED) {
        run_unopened(r);
        next_ns =
            r->retry_ns > core->now && r->retry_ns < r->open_deadline_ns ? r->retry_ns : r->open_deadline_ns;
    }
    core_stream_wake_at(&r->stream, r->state != RECEIVER_ENDED ? next_ns : UINT64_MAX);
}

/* ---- life cycle ---- */

struct core_receiver *core_receiver_create(struct core *core, const struct client_settings *settings,
                                           struct lease_buffer *leases, uint64_t timeout_ns)
{
    struct core_receiver *r = memory_zalloc(sizeof(*r));

    core_stream_init(&r->stream, core, FRAME_QUEUE_DELIVER, run);
    r->leases = leases;
    r->prefetch = (uint32_t)settings->prefetch_messages;
    r->lease_ms = (uint32_t)settings->lease_ms;
    r->filter = memory_strdup(settings->filter);
    r->key_affinity = (uint32_t)settings->key_affinity;
    r->is_failover = settings->failover != 0;
    r->open_deadline_ns = core->now + timeout_ns;
    r->request.done = on_response;
    core_receiver_wake(r);
    return r;
}

void core_receiver_wake(struct core_receiver *r)
{
    core_work_queue(r->stream.core, &r->stream.work);
    core_run(r->stream.core);
}

void core_receiver_destroy(struct core_receiver *r)
{
    struct core *core = r->stream.core;

    if (r->state != RECEIVER_ENDED)
        end(r, ERR_CANCELED, "the receiver was destroyed");
    core_stream_close(&r->stream);
    bytes_close(&r->unsent);
    free(r->frame);
    free(r->filter);
    free(r);
    core_run(core);
}
