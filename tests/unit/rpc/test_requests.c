/* Tests of requests from node 1 to node 2: responses, failures and flow control. */
#include "tests/unit/rpc/helper_nodes.h"
#include <string.h>

#define ECHO RPC_REQUEST_CONTROLLER
#define HOLD RPC_REQUEST_WATERMARKS

enum { PENDING = 1, HELD_MAX = 8, LONG_MS = 60000 };

/* The requests of type HOLD that node 2 has received. */
static struct rpc_call *held[HELD_MAX];
static unsigned held_count;

struct request {
    struct rpc_request req;
    int status;
    char header[16];
    struct slice payload;
};

static void echo(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct slice payload = slice_ref(request->payload);
    const struct rpc_body body = {.packed_header = request->header,
                                  .packed_header_size = request->header_size,
                                  .payload = &payload,
                                  .payload_count = 1};
    (void)data;
    rpc_respond(call, 0, &body);
}

static void hold(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    (void)data;
    (void)request;
    assert_true(held_count < HELD_MAX);
    held[held_count++] = call;
}

static int set_up(void **state)
{
    nodes_set_up(state);
    struct nodes *s = *state;
    held_count = 0;
    rpc_set_request_handler(s->node[2].rpc, ECHO, echo, NULL);
    rpc_set_request_handler(s->node[2].rpc, HOLD, hold, NULL);
    return 0;
}

TEST_FIXTURE(set_up, nodes_tear_down);

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct request *r = req->data;
    assert_int_equal(r->status, PENDING);
    r->status = status;
    if (response->header_size > 0)
        memcpy(r->header, response->header, response->header_size);
    r->payload = slice_ref(response->payload);
}

static int send_body(struct nodes *s, struct request *r, enum rpc_request_type type, struct rpc_body body,
                     uint64_t timeout_ms)
{
    *r = (struct request){.req.data = r, .status = PENDING};
    return rpc_request_send(s->node[1].rpc, &r->req, 2, type, &body, timeout_ms, on_response);
}

static int send_bytes(struct nodes *s, struct request *r, enum rpc_request_type type, size_t payload_size,
                      uint64_t timeout_ms)
{
    struct slice payload = payload_size > 0 ? filled_slice(payload_size, 0) : slice_none();
    return send_body(s, r, type, (struct rpc_body){.payload = &payload, .payload_count = 1}, timeout_ms);
}

TEST(test_request_with_header_and_payload_is_echoed)
{
    struct nodes *s = *state;
    struct request r;
    const struct slice payload[] = {filled_slice(300000, 'a'), filled_slice(5, 'b')};
    const struct rpc_body body = {
        .packed_header = "hello", .packed_header_size = 5, .payload = payload, .payload_count = 2};
    assert_int_equal(send_body(s, &r, ECHO, body, LONG_MS), 0);
    /* The payload was not copied. */
    assert_ptr_equal(peer_find(s->node[1].rpc, 2)->output.slices[1].data, payload[0].data);
    run_ms(s, 100);
    assert_int_equal(r.status, 0);
    assert_string_equal(r.header, "hello");
    assert_int_equal(r.payload.size, 300005);
    assert_memory_equal(r.payload.data + 299998, "aabbbbb", 7);
    slice_unref(&r.payload);
}

TEST(test_out_of_order_responses_match_their_requests)
{
    struct nodes *s = *state;
    struct request first, second;
    send_bytes(s, &first, HOLD, 0, LONG_MS);
    send_bytes(s, &second, HOLD, 0, LONG_MS);
    run_ms(s, 10);
    rpc_respond(held[1], ERR_NOT_LEADER, NULL);
    rpc_respond(held[0], 0, NULL);
    run_ms(s, 10);
    assert_int_equal(first.status, 0);
    assert_int_equal(second.status, ERR_NOT_LEADER);
}

TEST(test_response_after_timeout_is_ignored)
{
    struct nodes *s = *state;
    struct request r;
    send_bytes(s, &r, HOLD, 0, 50);
    run_ms(s, 60);
    assert_int_equal(r.status, ERR_TIMED_OUT);
    rpc_respond(held[0], 0, NULL);
    run_ms(s, 10);
    assert_int_equal(r.status, ERR_TIMED_OUT);
}

TEST(test_request_fails_immediately_when_link_breaks)
{
    struct nodes *s = *state;
    struct request r;
    send_bytes(s, &r, HOLD, 0, LONG_MS);
    run_ms(s, 10);
    node_close(s, &s->node[2]);
    assert_int_equal(r.status, ERR_CONNECTION_LOST);
    assert_int_equal(send_bytes(s, &r, ECHO, 1, LONG_MS), ERR_UNREACHABLE);
    rpc_respond(held[0], 0, NULL); /* Responding is allowed after the close. */
}

TEST(test_close_cancels_pending_request)
{
    struct nodes *s = *state;
    struct request r;
    send_bytes(s, &r, HOLD, 0, LONG_MS);
    node_close(s, &s->node[1]);
    assert_int_equal(r.status, ERR_CANCELED);
}

TEST(test_response_is_dropped_if_requester_has_restarted)
{
    struct nodes *s = *state;
    struct request before, after;
    send_bytes(s, &before, HOLD, 0, LONG_MS);
    run_ms(s, 10);
    node_restart(s, &s->node[1]);
    run_ms(s, 2000);
    assert_int_equal(send_bytes(s, &after, HOLD, 0, LONG_MS), 0);
    assert_int_equal(after.req.correlation, before.req.correlation);
    run_ms(s, 10);
    rpc_respond(held[0], ERR_TOPIC_EXISTS, NULL);
    rpc_respond(held[1], 0, NULL);
    run_ms(s, 10);
    assert_int_equal(after.status, 0);
}

TEST(test_request_without_handler_gets_error)
{
    struct nodes *s = *state;
    struct request removed, unknown;
    rpc_set_request_handler(s->node[2].rpc, ECHO, NULL, NULL);
    send_bytes(s, &removed, ECHO, 0, LONG_MS);
    send_bytes(s, &unknown, RPC_REQUEST_TYPE_END, 0, LONG_MS);
    run_ms(s, 10);
    assert_int_equal(removed.status, ERR_SHUTTING_DOWN);
    assert_int_equal(unknown.status, ERR_UNSUPPORTED);
}

TEST(test_oversized_body_is_rejected_without_closing_link)
{
    struct nodes *s = *state;
    struct request r;
    const struct slice oversized = {.size = FRAME_MAX_SIZE}; /* The data is never read. */
    const struct rpc_body payload = {.payload = &oversized, .payload_count = 1};
    const struct rpc_body header = {.packed_header = "", .packed_header_size = FRAME_MAX_HEADER_SIZE};
    assert_int_equal(send_body(s, &r, ECHO, payload, LONG_MS), ERR_TOO_LARGE);
    assert_int_equal(send_body(s, &r, ECHO, header, LONG_MS), ERR_TOO_LARGE);
    send_bytes(s, &r, HOLD, 0, LONG_MS);
    run_ms(s, 10);
    rpc_respond(held[0], 0, &payload);
    run_ms(s, 10);
    assert_int_equal(r.status, ERR_TOO_LARGE);
    assert_int_equal(s->node[1].downs[2], 0);
}

/* Checks the sender's flow control. Node 1 must be configured to allow exactly two outstanding requests of
 * `size` bytes. */
static void assert_sender_limits(struct nodes *s, size_t size)
{
    struct request r[3], other = {.req.data = &other, .status = PENDING};
    assert_int_equal(send_bytes(s, &r[0], HOLD, size, LONG_MS), 0);
    assert_int_equal(send_bytes(s, &r[1], HOLD, size, LONG_MS), 0);
    assert_int_equal(send_bytes(s, &r[2], HOLD, 1, LONG_MS), ERR_OVERLOADED);
    assert_int_equal(s->node[1].rpc->counts.outbound_rejections, 1);
    assert_int_equal(count_log_lines(s, "peer=2 direction=outbound requests=2"), 1);
    /* The limit applies to each peer separately. */
    assert_int_equal(
        rpc_request_send(s->node[1].rpc, &other.req, 3, HOLD, &(struct rpc_body){0}, LONG_MS, on_response),
        0);
    run_ms(s, 10);
    rpc_respond(held[0], 0, NULL);
    run_ms(s, 10);
    assert_int_equal(send_bytes(s, &r[2], HOLD, 1, LONG_MS), 0);
    node_close(s, &s->node[1]);
}

TEST(test_sender_rejects_requests_while_too_many_are_outstanding)
{
    struct nodes *s = *state;
    s->node[1].rpc->options.requests_max = 2;
    assert_sender_limits(s, 1);
}

TEST(test_sender_rejects_requests_while_too_many_bytes_are_outstanding)
{
    struct nodes *s = *state;
    s->node[1].rpc->options.request_bytes_max = 1000;
    assert_sender_limits(s, 600);
}

/* Checks the receiver's flow control. Node 2 must be configured to allow exactly two outstanding requests of
 * `size` bytes. They still count after a timeout or a reconnect, because the handler has not responded to
 * them. */
static void assert_receiver_limits(struct nodes *s, size_t size)
{
    struct request r[3];
    send_bytes(s, &r[0], HOLD, size, 20);
    send_bytes(s, &r[1], HOLD, size, 20);
    run_ms(s, 30);
    sim_link_reset(s->node[1].host, s->node[2].host);
    run_ms(s, 1000);
    assert_int_equal(send_bytes(s, &r[2], HOLD, 1, LONG_MS), 0);
    run_ms(s, 10);
    assert_int_equal(r[2].status, ERR_OVERLOADED);
    assert_int_equal(held_count, 2);
    assert_int_equal(s->node[2].rpc->counts.inbound_rejections, 1);
    assert_int_equal(count_log_lines(s, "peer=1 direction=inbound requests=2"), 1);
    rpc_respond(held[0], 0, NULL);
    send_bytes(s, &r[2], ECHO, 0, LONG_MS);
    run_ms(s, 10);
    assert_int_equal(r[2].status, 0);
}

TEST(test_receiver_rejects_requests_while_too_many_are_outstanding)
{
    struct nodes *s = *state;
    s->node[2].rpc->options.requests_max = 2;
    assert_receiver_limits(s, 1);
}

TEST(test_receiver_rejects_requests_while_too_many_bytes_are_outstanding)
{
    struct nodes *s = *state;
    s->node[2].rpc->options.request_bytes_max = 1000;
    assert_receiver_limits(s, 600);
}

TEST(test_envelope_with_out_of_range_field_is_rejected)
{
    struct nodes *s = *state;
    Flotilla__PeerForward request = FLOTILLA__PEER_FORWARD__INIT;
    Flotilla__PeerForwardResponse response = FLOTILLA__PEER_FORWARD_RESPONSE__INIT;
    request.type = UINT16_MAX + 1;
    response.error = 1;
    const struct rpc_message forged[] = {
        {.type = FRAME_PEER_FORWARD, .body.header = &request.base},
        {.type = FRAME_PEER_FORWARD, .flags = FRAME_RESPONSE, .body.header = &response.base},
        {.type = FRAME_PEER_FORWARD, .body = {.packed_header = "\xff", .packed_header_size = 1}},
    };
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(rpc_send(s->node[1].rpc, 2, &forged[i]), 0);
    run_ms(s, 10);
    assert_int_equal(s->node[2].rpc->counts.invalid_messages, 3);
}
