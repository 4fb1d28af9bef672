/* Tests the core's senders and receivers against a scripted node, on a simulated clock. The node only records
 * the requests for queues, and each test sends the responses. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/core/queues/lease_buffer.h"
#include "client/core/queues/send_buffer.h"
#include "proto/queue/wire_limits.h"
#include "tests/unit/client/helper_network.h"

enum { REQUESTS_MAX = 64, RESULTS_MAX = 4096, LEASE_MS = 10000, PENDING = 1 };
#define CONTINUE FLOTILLA__QUEUES__SETTLE_MODE__CONTINUE
#define FLUSH    FLOTILLA__QUEUES__SETTLE_MODE__FLUSH
#define CANCEL   FLOTILLA__QUEUES__SETTLE_MODE__CANCEL
#define CLOSE    FLOTILLA__QUEUES__SETTLE_MODE__CLOSE

struct request {
    struct broker_session *session;
    struct frame_head head;
    union {
        ProtobufCMessage *message;
        Flotilla__Queues__SendRequest *send;
        Flotilla__Queues__ReceiveRequest *receive;
        Flotilla__Queues__SettleRequest *settle;
    };
    struct bytes payload;
};

static struct fixture {
    struct network n;
    bool is_woken;
    struct send_buffer *sends;
    struct core_sender *sender;
    struct lease_buffer *leases;
    struct core_receiver *receiver;
    struct request requests[REQUESTS_MAX];
    size_t request_count, requests_seen;
    struct request *opened; /* The last QUEUE_RECEIVE. */
    int results[RESULTS_MAX];
    size_t sent, confirmed;
} f;

/* ---- the scripted node ---- */

static void on_queue_frame(struct broker_session *s, const struct frame_head *head, const uint8_t *data)
{
    const ProtobufCMessageDescriptor *type =
        head->type == FRAME_QUEUE_SEND      ? &flotilla__queues__send_request__descriptor
        : head->type == FRAME_QUEUE_RECEIVE ? &flotilla__queues__receive_request__descriptor
                                            : &flotilla__queues__settle_request__descriptor;

    assert_true(f.request_count < REQUESTS_MAX);
    struct request *r = &f.requests[f.request_count++];
    *r = (struct request){.session = s, .head = *head};
    r->message = protobuf_c_message_unpack(type, NULL, head->header_length, data);
    assert_non_null(r->message);
    bytes_append(&r->payload, data + head->header_length, frame_payload_size(head));
}

static void run(uint64_t ms)
{
    for (uint64_t end = f.n.now + ms * MS; f.n.now < end;) {
        if (f.is_woken) {
            f.is_woken = false;
            if (f.sender != NULL)
                core_sender_wake(f.sender);
            if (f.receiver != NULL)
                core_receiver_wake(f.receiver);
        }
        network_run(&f.n, MS);
    }
}

static struct request *next_request(uint16_t type)
{
    for (int ms = 0; ms < 500 && f.requests_seen == f.request_count; ms++)
        run(1);
    assert_true(f.requests_seen < f.request_count);
    assert_int_equal(f.requests[f.requests_seen].head.type, type);
    return &f.requests[f.requests_seen++];
}

static void assert_no_request(void)
{
    run(10);
    assert_int_equal(f.requests_seen, f.request_count);
}

static void respond_with(struct request *r, int error, Flotilla__Queues__SendResult *result)
{
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__Queues__SendResponse m = FLOTILLA__QUEUES__SEND_RESPONSE__INIT;

    status.error = error;
    m.status = &status;
    m.results = &result;
    m.n_results = result != NULL;
    broker_session_send(r->session, r->head.type, FRAME_RESPONSE, r->head.correlation, &m.base, NULL, 0);
    run(2);
}

static void respond(struct request *r, int error)
{
    respond_with(r, error, NULL);
}

static void push(struct request *r, uint16_t type, const ProtobufCMessage *m,
                 const struct record_header *header)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};

    batch_builder_add(&builder, 1, NULL, 0, "body", 4, header, header != NULL);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){0}, &batch), 0);
    broker_session_send(r->session, type, 0, 0, m, batch.data, batch.size);
    batch_builder_close(&builder);
    bytes_close(&batch);
    run(2);
}

/* Delivers the message at `offset`, or reports that its lease has ended. */
static void push_lease(int64_t offset, bool is_lost)
{
    uint32_t zero = 0, one = 1;
    Flotilla__Queues__Refs refs = {
        PROTOBUF_C_MESSAGE_INIT(&flotilla__queues__refs__descriptor), 1, &zero, 1, &offset, 1, &one};
    Flotilla__Queues__Messages messages = FLOTILLA__QUEUES__MESSAGES__INIT;
    Flotilla__Queues__Deliver m = FLOTILLA__QUEUES__DELIVER__INIT;

    messages.refs = &refs;
    messages.failures = &zero;
    messages.n_failures = 1;
    m.receiver = f.opened->receive->receiver;
    m.lease_ms = LEASE_MS;
    m.messages = is_lost ? NULL : &messages;
    m.lost = is_lost ? &refs : NULL;
    push(f.opened, FRAME_QUEUE_DELIVER, &m.base, NULL);
}

static void deliver(int64_t first, int64_t end)
{
    for (int64_t offset = first; offset < end; offset++)
        push_lease(offset, false);
}

/* ---- the application ---- */

static void wake(void *data)
{
    (void)data;
    f.is_woken = true;
}

static uint64_t now_ns(void *data)
{
    (void)data;
    return f.n.now;
}

static const struct queue_hooks hooks = {NULL, wake, now_ns};

static int set_up(void **)
{
    memset(&f, 0, sizeof(f));
    network_init(&f.n, 1, NULL);
    f.n.broker.on_queue_frame = on_queue_frame;
    return 0;
}

static int tear_down(void **)
{
    if (f.sender != NULL) {
        core_sender_destroy(f.sender);
        send_buffer_destroy(f.sends);
    }
    if (f.receiver != NULL) {
        core_receiver_destroy(f.receiver);
        lease_buffer_destroy(f.leases);
    }
    network_close(&f.n);
    for (size_t i = 0; i < f.request_count; i++) {
        protobuf_c_message_free_unpacked(f.requests[i].message, NULL);
        bytes_close(&f.requests[i].payload);
    }
    for (size_t i = 0; i < f.sent; i++)
        assert_int_not_equal(f.results[i], PENDING);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_confirmed(void *data, const struct flotilla_confirmation *c)
{
    (void)data;
    assert_ptr_equal(c->opaque, &f.results[f.confirmed]);
    f.results[f.confirmed++] = c->status;
}

static void on_replied(void *data, int status, const char *error, const struct flotilla_message *reply)
{
    (void)error;
    assert_int_equal(*(int *)data, PENDING);
    assert_int_equal(reply != NULL, status == 0);
    *(int *)data = status;
}

/* Sends a message, or a request if `reply_timeout_ms` is not 0. Its result goes to the next of f.results. */
static int send_content(const struct flotilla_outgoing *content, uint64_t reply_timeout_ms)
{
    const struct send_message m = {
        .exchange = "",
        .routing_key = "jobs",
        .content = content,
        .confirmed = reply_timeout_ms == 0 ? on_confirmed : NULL,
        .replied = reply_timeout_ms != 0 ? on_replied : NULL,
        .reply_timeout_ns = reply_timeout_ms * MS,
        .data = &f.results[f.sent],
        .opaque = &f.results[f.sent],
    };
    const char *reason;

    if (f.sender == NULL) {
        f.sends = send_buffer_create(&f.n.settings, &hooks);
        f.sender = core_sender_create(f.n.core, &f.n.settings, f.sends);
    }
    int rc = send_buffer_add(f.sends, &m, 0, &reason);
    if (rc == 0)
        f.results[f.sent++] = PENDING;
    return rc;
}

static struct request *send_batch(int count, uint64_t reply_timeout_ms)
{
    for (int i = 0; i < count; i++)
        assert_int_equal(
            send_content(&(struct flotilla_outgoing){.body = "x", .body_size = 1}, reply_timeout_ms), 0);
    return next_request(FRAME_QUEUE_SEND);
}

static void start_receiver(void)
{
    f.leases = lease_buffer_create("jobs", &f.n.settings, &hooks);
    f.receiver = core_receiver_create(f.n.core, &f.n.settings, f.leases, 5000 * MS);
}

static void accept_receiver(void)
{
    f.opened = next_request(FRAME_QUEUE_RECEIVE);
    respond(f.opened, 0);
}

static void open_receiver(void)
{
    start_receiver();
    accept_receiver();
}

static const struct flotilla_message *take(int64_t offset)
{
    const struct flotilla_message *m;

    assert_int_equal(lease_buffer_take(f.leases, 0, &m, NULL), 0);
    assert_int_equal(m->offset, offset);
    return m;
}

static void assert_take_fails(int status)
{
    const struct flotilla_message *m;

    assert_int_equal(lease_buffer_take(f.leases, 0, &m, NULL), status);
}

static int ack(const struct flotilla_message *m)
{
    return lease_buffer_settle(m, OUTCOME_DONE, -1, NULL);
}

/* Returns the next QUEUE_SETTLE, which must settle the offsets from `first` up to `end` in one group. */
static struct request *next_settle(Flotilla__Queues__SettleMode mode, enum message_outcome outcome,
                                   int64_t first, int64_t end)
{
    struct request *r = next_request(FRAME_QUEUE_SETTLE);

    assert_int_equal(r->settle->mode, mode);
    assert_int_equal(r->settle->n_settlements, end > first);
    for (int64_t offset = first; offset < end; offset++) {
        const Flotilla__Queues__Settlement *s = r->settle->settlements[0];
        assert_int_equal(s->outcome, outcome);
        assert_int_equal(s->refs->n_offsets, end - first);
        assert_int_equal(s->refs->offsets[offset - first], offset);
    }
    return r;
}

/* ---- senders ---- */

TEST(test_sender_with_batches_in_flight_fills_the_next_batch)
{
    struct request *first = send_batch(1, 0);
    for (int i = 0; i < 3; i++)
        send_batch(1, 0);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(send_content(&(struct flotilla_outgoing){0}, 0), 0);
        assert_no_request();
    }
    respond(first, 0);
    struct request *r = next_request(FRAME_QUEUE_SEND);
    assert_int_equal(r->send->n_routes, 1);
    assert_int_equal(r->send->routes[0]->count, 100);
}

TEST(test_sender_reports_results_in_order_and_for_each_message)
{
    Flotilla__Queues__SendResult full = FLOTILLA__QUEUES__SEND_RESULT__INIT;
    struct request *first = send_batch(3, 0), *second = send_batch(1, 0);
    respond(second, ERR_TOO_LARGE);
    assert_int_equal(f.confirmed, 0);
    full.first = full.count = 1;
    full.error = ERR_QUEUE_FULL;
    respond_with(first, 0, &full);
    assert_memory_equal(f.results, ((int[]){0, ERR_QUEUE_FULL, 0, ERR_TOO_LARGE}), 4 * sizeof(int));
}

TEST(test_sender_with_a_result_outside_its_batch_reports_an_unknown_outcome)
{
    Flotilla__Queues__SendResult beyond = FLOTILLA__QUEUES__SEND_RESULT__INIT;
    beyond.first = UINT32_MAX;
    beyond.count = 2;
    respond_with(send_batch(1, 0), 0, &beyond);
    assert_int_equal(f.results[0], ERR_OUTCOME_UNKNOWN);
}

TEST(test_sender_after_a_lost_connection_repeats_unconfirmed_batches_in_order)
{
    struct request *first = send_batch(1, 0);
    send_batch(2, 0);
    send_batch(3, 0);
    respond(first, 0);
    uint32_t node = first->session->node;
    network_kill(&f.n, node);
    struct request *second = next_request(FRAME_QUEUE_SEND), *third = next_request(FRAME_QUEUE_SEND);
    assert_int_not_equal(second->session->node, node);
    assert_int_equal(second->send->routes[0]->count, 2);
    assert_int_equal(third->send->routes[0]->count, 3);
    respond(second, 0);
    respond(third, ERR_QUEUE_FULL);
    assert_int_equal(f.results[2], 0);
    assert_int_equal(f.results[3], ERR_OUTCOME_UNKNOWN); /* The first attempt may have stored it. */
}

TEST(test_sender_on_a_stopping_node_awaits_its_earlier_responses)
{
    struct request *first = send_batch(1, 0), *second = send_batch(2, 0);
    respond(second, ERR_SHUTTING_DOWN);
    assert_int_equal(send_content(&(struct flotilla_outgoing){0}, 0), 0);
    assert_no_request();
    respond(first, 0);
    network_kill(&f.n, first->session->node);
    assert_int_equal(next_request(FRAME_QUEUE_SEND)->send->routes[0]->count, 2);
    assert_int_equal(next_request(FRAME_QUEUE_SEND)->send->routes[0]->count, 1);
    assert_int_equal(f.confirmed, 1);
}

TEST(test_sender_at_the_delivery_timeout_distinguishes_sent_from_unsent)
{
    f.n.settings.delivery_timeout_ms = 1000;
    send_batch(1, 0);
    network_kill_all(&f.n);
    run(100);
    assert_int_equal(send_content(&(struct flotilla_outgoing){0}, 0), 0);
    run(1100);
    assert_int_equal(f.results[0], ERR_TIMED_OUT);
    assert_int_equal(f.results[1], ERR_UNREACHABLE);
}

TEST(test_sender_after_a_timeout_changes_its_node_and_repeats_nothing)
{
    f.n.settings.delivery_timeout_ms = 1000;
    uint32_t silent = send_batch(1, 0)->session->node;
    run(300);
    struct request *second = send_batch(2, 0);
    run(800);
    assert_int_equal(f.results[0], ERR_TIMED_OUT);
    assert_int_equal(send_content(&(struct flotilla_outgoing){0}, 0), 0);
    assert_no_request(); /* The new message must not overtake the second batch. */
    respond(second, ERR_TIMED_OUT);
    struct request *a = next_request(FRAME_QUEUE_SEND), *b = next_request(FRAME_QUEUE_SEND);
    struct request *close = a->send->close ? a : b, *third = a->send->close ? b : a;
    assert_true(close->send->close);
    assert_int_equal(close->session->node, silent);
    assert_int_not_equal(third->session->node, silent);
    assert_int_equal(third->send->routes[0]->count, 1);
    respond(third, 0);
    assert_int_equal(f.results[3], 0);
    assert_no_request();
}

TEST(test_sender_after_a_timeout_keeps_the_only_reachable_node)
{
    f.n.settings.delivery_timeout_ms = 1000;
    uint32_t silent = send_batch(1, 0)->session->node;
    for (uint32_t node = 1; node <= BROKER_NODES; node++)
        if (node != silent)
            network_kill(&f.n, node);
    run(1100);
    struct request *second = send_batch(1, 0);
    assert_false(second->send->close);
    respond(second, 0);
    assert_memory_equal(f.results, ((int[]){ERR_TIMED_OUT, 0}), 2 * sizeof(int));
}

TEST(test_send_buffer_rejects_invalid_messages_and_limits_its_memory)
{
    static const char body[40000];
    const struct flotilla_outgoing large = {.body = body, .body_size = sizeof(body)};
    f.n.settings.buffer_bytes = 64 * 1024;
    assert_int_equal(send_content(&(struct flotilla_outgoing){.delay_ms = 1, .due_ms = 1}, 0),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(send_content(&(struct flotilla_outgoing){.priority = 256}, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(send_content(&(struct flotilla_outgoing){.body_size = 1}, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(send_content(&large, 0), 0);
    assert_int_equal(send_content(&large, 0), ERR_OVERLOADED);
    respond(next_request(FRAME_QUEUE_SEND), 0);
    assert_int_equal(send_content(&large, 0), 0);
}

static void push_reply(struct request *r, const char *id)
{
    Flotilla__Queues__Reply m = FLOTILLA__QUEUES__REPLY__INIT;

    m.sender = r->send->sender;
    push(r, FRAME_QUEUE_REPLY, &m.base,
         &(struct record_header){HEADER_CORRELATION_ID, strlen(HEADER_CORRELATION_ID),
                                 (const unsigned char *)id, strlen(id)});
}

TEST(test_requests_end_once_by_their_reply_or_their_timeout)
{
    struct request *r = send_batch(3, 1000);
    assert_true(r->send->routes[0]->wants_reply);
    push_reply(r, "3"); /* A reply can precede the confirmation. */
    respond(r, 0);
    push_reply(r, "3");
    push_reply(r, "junk");
    push_reply(r, "1");
    run(1000);
    push_reply(r, "2");
    assert_memory_equal(f.results, ((int[]){0, ERR_TIMED_OUT, 0}), 3 * sizeof(int));
}

TEST(test_request_on_a_frozen_node_fails_only_if_it_was_confirmed)
{
    struct request *first = send_batch(1, 60000);
    respond(first, 0);
    f.n.frozen[first->session->node] = true;
    run(1500);
    assert_int_equal(f.results[0], ERR_OUTCOME_UNKNOWN);
    network_cut(&f.n, send_batch(1, 60000)->session->node);
    push_reply(next_request(FRAME_QUEUE_SEND), "2");
    assert_int_equal(f.results[1], 0);
}

/* ---- receivers ---- */

TEST(test_receiver_coalesces_the_settlements_of_a_round_trip)
{
    open_receiver();
    deliver(0, 5);
    assert_int_equal(ack(take(0)), 0);
    struct request *first = next_settle(CONTINUE, OUTCOME_DONE, 0, 1);
    for (int i = 1; i < 5; i++) {
        assert_int_equal(ack(take(i)), 0);
        assert_no_request();
    }
    respond(first, 0);
    next_settle(CONTINUE, OUTCOME_DONE, 1, 5);
}

TEST(test_prefetched_message_that_waits_is_extended_or_returned)
{
    open_receiver();
    deliver(0, 4);
    take(0);
    run(LEASE_MS / 5);
    assert_no_request();
    take(1);
    respond(next_settle(CONTINUE, OUTCOME_EXTEND, 1, 2), 0);
    run(LEASE_MS / 4);
    assert_no_request();
    run(LEASE_MS / 20);
    next_settle(CONTINUE, OUTCOME_UNSENT, 2, 4);
    assert_take_fails(ERR_TIMED_OUT);
}

TEST(test_lost_lease_is_hidden_if_prefetched_and_reported_if_held)
{
    open_receiver();
    deliver(0, 3);
    const struct flotilla_message *held = take(0);
    push_lease(1, true);
    respond(next_settle(CONTINUE, OUTCOME_UNSENT, 1, 2), 0);
    take(2);
    push_lease(0, true);
    assert_int_equal(lease_buffer_settle(held, OUTCOME_EXTEND, -1, NULL), ERR_LEASE_LOST);
    assert_int_equal(ack(held), ERR_LEASE_LOST);
    next_settle(CONTINUE, OUTCOME_DONE, 0, 1); /* The node needs it to free the prefetch. */
}

TEST(test_receiver_after_a_lost_connection_reopens_without_its_messages)
{
    f.n.settings.max_messages = 10;
    open_receiver();
    assert_int_equal(f.opened->receive->prefetch, 10);
    deliver(0, 3);
    const struct flotilla_message *held = take(0);
    network_kill(&f.n, f.opened->session->node);
    accept_receiver();
    assert_int_equal(f.opened->receive->max_messages, 9);
    assert_take_fails(ERR_TIMED_OUT);
    assert_int_equal(ack(held), ERR_LEASE_LOST);
    assert_no_request();
    deliver(0, 1);
    assert_int_equal(ack(take(0)), 0);
}

TEST(test_receiver_sends_heartbeats_during_a_request_and_reopens_after_a_timeout)
{
    Flotilla__Status status = FLOTILLA__STATUS__INIT;
    Flotilla__Queues__Deliver closed = FLOTILLA__QUEUES__DELIVER__INIT;

    open_receiver();
    deliver(0, 1);
    assert_int_equal(ack(take(0)), 0);
    next_settle(CONTINUE, OUTCOME_DONE, 0, 1);
    for (int i = 0; i < 2; i++) {
        run(QUEUE_HEARTBEAT_MS - 100);
        assert_no_request();
        respond(next_settle(CONTINUE, OUTCOME_DONE, 0, 0), 0);
    }
    status.error = ERR_TIMED_OUT;
    closed.status = &status;
    closed.receiver = f.opened->receive->receiver;
    push(f.opened, FRAME_QUEUE_DELIVER, &closed.base, NULL);
    accept_receiver();
}

TEST(test_flush_reports_settlements_that_a_lost_connection_left_uncommitted)
{
    open_receiver();
    deliver(0, 2);
    ack(take(0));
    assert_int_equal(lease_buffer_flush(f.leases, 0, NULL), ERR_TIMED_OUT);
    respond(next_settle(FLUSH, OUTCOME_DONE, 0, 1), 0);
    ack(take(1));
    respond(next_settle(CONTINUE, OUTCOME_DONE, 1, 2), 0);
    network_kill(&f.n, f.opened->session->node);
    respond(next_request(FRAME_QUEUE_RECEIVE), ERR_UNKNOWN_QUEUE);
    assert_take_fails(ERR_UNKNOWN_QUEUE);
    assert_int_equal(lease_buffer_flush(f.leases, 0, NULL), ERR_LEASE_LOST);
    assert_int_equal(lease_buffer_flush(f.leases, 0, NULL), 0);
}

TEST(test_closing_receiver_returns_messages_that_arrive_before_the_cancellation)
{
    open_receiver();
    deliver(0, 2);
    assert_false(lease_buffer_close(f.leases, 0));
    struct request *cancel = next_settle(CANCEL, OUTCOME_UNSENT, 0, 2);
    deliver(2, 3);
    assert_take_fails(ERR_CLOSED);
    respond(cancel, 0);
    respond(next_settle(CLOSE, OUTCOME_UNSENT, 2, 3), 0);
    assert_true(lease_buffer_close(f.leases, 0));
    assert_no_request();
}

TEST(test_receiver_that_cannot_open_retries_until_its_timeout_and_then_closes)
{
    start_receiver();
    respond(next_request(FRAME_QUEUE_RECEIVE), ERR_OVERLOADED);
    next_request(FRAME_QUEUE_RECEIVE);
    run(5000);
    assert_int_equal(lease_buffer_await_open(f.leases, NULL), ERR_OVERLOADED);
    next_settle(CLOSE, 0, 0, 0);
}

TEST(test_malformed_delivery_closes_the_connection)
{
    Flotilla__Queues__Messages without_refs = FLOTILLA__QUEUES__MESSAGES__INIT;
    Flotilla__Queues__Deliver m = FLOTILLA__QUEUES__DELIVER__INIT;
    open_receiver();
    m.receiver = f.opened->receive->receiver;
    m.messages = &without_refs;
    push(f.opened, FRAME_QUEUE_DELIVER, &m.base, NULL);
    assert_take_fails(ERR_TIMED_OUT);
    next_request(FRAME_QUEUE_RECEIVE);
}
