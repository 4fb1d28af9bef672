/* Tests native subscriptions: their start and end, credit-based flow control, and concurrent streams on one
 * connection. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

/* Subscribes to partition 0 of the topic and returns the error code. */
static int subscribe(struct client *c, const uint8_t *id, uint64_t subscription, int64_t offset,
                     uint64_t credit)
{
    Flotilla__SubscribeRequest request = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    request.subscription = subscription;
    request.topic_id = topic_id_field(id);
    request.offset = offset;
    request.credit_bytes = credit;
    return client_call_status(c, FRAME_SUBSCRIBE, &request.base);
}

/* Receives and checks pushes until the stream's first `count` records have arrived. */
static void take_pushes(struct client *c, const char *prefix, unsigned count)
{
    unsigned next = 0;
    while (next < count) {
        struct received *r = client_wait_type(c, FRAME_PUSH);
        Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
        assert_int_equal(push->status->error, 0);
        next = check_batches(&r->payload, prefix, next);
        assert_int_equal(push->next_offset, next);
        assert_true(push->high_watermark >= push->next_offset);
        flotilla__push__free_unpacked(push, NULL);
        received_free(r);
    }
    assert_int_equal(next, count);
}

static void assert_ends_with(struct client *c, uint64_t subscription, int error)
{
    struct received *r = client_wait_type(c, FRAME_PUSH);
    Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
    assert_int_equal(push->subscription, subscription);
    assert_int_equal(push->status->error, error);
    flotilla__push__free_unpacked(push, NULL);
    received_free(r);
}

GROUP_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_subscription_receives_records_until_unsubscribed)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "stream", 1, 1, id);
    assert_int_equal(subscribe(&c, id, 5, 0, 1 << 20), 0);
    assert_int_equal(subscribe(&c, id, 5, 0, 1 << 20), ERR_EXISTS);
    /* The subscribe request succeeds. The error follows once the node has confirmed its leadership. */
    assert_int_equal(subscribe(&c, id, 6, 100, 1 << 20), 0);
    assert_ends_with(&c, 6, ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(subscribe(&c, id, 7, -1, 1 << 20), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(produce(&c, id, 0, "s", 100, -1, NULL), 0);
    take_pushes(&c, "s", 100);
    Flotilla__UnsubscribeRequest request = FLOTILLA__UNSUBSCRIBE_REQUEST__INIT;
    request.subscription = 5;
    assert_int_equal(client_call_status(&c, FRAME_UNSUBSCRIBE, &request.base), 0);
    assert_int_equal(client_call_status(&c, FRAME_UNSUBSCRIBE, &request.base), ERR_NOT_FOUND);
    client_close(&c);
}

/* One batch may exceed the credit. Further batches are pushed only after the client grants more. */
TEST(test_pushes_stop_when_credit_is_exhausted)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "credit", 1, 1, id);
    for (int i = 0; i < 20; i++)
        assert_int_equal(produce(&c, id, 0, "c", 10, -1, NULL), 0);
    assert_int_equal(subscribe(&c, id, 1, 0, 1), 0);
    take_pushes(&c, "c", 10);
    client_ping(&c);
    LIST_FOR_EACH (node, &c.received) {
        assert_int_not_equal(LIST_ITEM(node, struct received, node)->head.type, FRAME_PUSH);
    }
    Flotilla__Credit credit = FLOTILLA__CREDIT__INIT;
    credit.subscription = 1;
    credit.bytes = UINT64_MAX;
    client_send(&c, FRAME_CREDIT, &credit.base, NULL, 0);
    for (int i = 1; i < 20;) { /* Values are not checked, because every batch restarts at c-0. */
        struct received *r = client_wait_type(&c, FRAME_PUSH);
        Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
        i = (int)push->next_offset / 10;
        flotilla__push__free_unpacked(push, NULL);
        received_free(r);
    }
    client_close(&c);
}

/* Sends all SUBSCRIBE requests in one write, so the node reads them all before it responds to any. Partition
 * i gets the subscription id `first` + i. */
static void subscribe_together(struct client *c, const uint8_t *id, uint32_t partitions, uint64_t first)
{
    unsigned char bytes[512];
    size_t used = 0;
    Flotilla__SubscribeRequest request = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.credit_bytes = UINT64_MAX;
    for (uint32_t i = 0; i < partitions; i++) {
        request.partition = i;
        request.subscription = first + i;
        size_t header_size = flotilla__subscribe_request__get_packed_size(&request);
        assert_true(used + FRAME_HEAD_SIZE + header_size <= sizeof(bytes));
        frame_head_encode(bytes + used, FRAME_SUBSCRIBE, 0, ++c->correlation, header_size, 0);
        used += FRAME_HEAD_SIZE;
        used += flotilla__subscribe_request__pack(&request, bytes + used);
    }
    client_send_bytes(c, bytes, used);
}

/* Reads `total` records from each of two partitions. Returns the offset of the slower stream at the moment
 * when the faster one finished. */
static int64_t read_two_streams(struct client *c, const uint8_t *id, uint64_t first, int64_t total)
{
    int64_t at[2] = {0, 0}, behind = -1;
    subscribe_together(c, id, 2, first);
    while (at[0] < total || at[1] < total) {
        struct received *r = client_wait_type(c, FRAME_PUSH);
        Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
        uint64_t stream = push->subscription - first;
        assert_int_equal(push->status->error, 0);
        assert_true(stream < 2);
        assert_true(r->payload.size <= 1024 * 1024);
        at[stream] = push->next_offset;
        if (push->next_offset == total && behind < 0)
            behind = at[1 - stream];
        flotilla__push__free_unpacked(push, NULL);
        received_free(r);
    }
    return behind;
}

/* Two long streams on one connection advance concurrently: neither waits for the other to finish. Their
 * speeds can differ, because each has its own disk read in flight and cached records are read faster. On a
 * busy machine one read may stall for a whole attempt, so the test retries. */
TEST(test_two_subscriptions_on_one_connection_advance_concurrently)
{
    struct local_nodes *cluster = *state;
    enum { BATCHES = 80, RECORDS = 5000, TOTAL = BATCHES * RECORDS, ATTEMPTS = 20 };
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "streams", 2, 1, id);
    for (int i = 0; i < 2 * BATCHES; i++)
        assert_int_equal(produce(&c, id, (uint32_t)i % 2, "a-rather-long-value", RECORDS, -1, NULL), 0);
    bool together = false;
    for (uint64_t attempt = 0; attempt < ATTEMPTS && !together; attempt++)
        together = read_two_streams(&c, id, 2 * attempt, TOTAL) > TOTAL / 8;
    assert_true(together);
    client_close(&c);
}

TEST(test_subscription_without_memory_waits_and_then_continues)
{
    struct local_nodes *cluster = *state;
    struct server *server = &cluster->nodes[0]->server;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "memory", 1, 1, id);
    assert_int_equal(produce(&c, id, 0, "m", 10, -1, NULL), 0);
    server->unsent_bytes += server->config->clients_bytes; /* Other connections use up the memory. */
    assert_int_equal(subscribe(&c, id, 1, 0, 1 << 20), 0);
    run_loop_for(cluster->env, 2 * READ_TICKET_WAIT_MS);
    server->unsent_bytes -= server->config->clients_bytes;
    assert_true(list_empty(&c.received));
    take_pushes(&c, "m", 10);
    client_close(&c);
}
