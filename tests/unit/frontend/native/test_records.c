/* Tests producing, fetching and offset lookups over the native protocol. */
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

GROUP_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_fetch_returns_produced_records)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    int64_t offset;
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "records", 1, 1, id);
    assert_int_equal(produce(&c, id, 0, "value", 1000, -1, &offset), 0);
    assert_int_equal(offset, 0);
    assert_int_equal(read_back(&c, id, 0, 0, "value"), 1000);
    assert_int_equal(produce(&c, id, 0, "more", 5, 1, &offset), 0);
    assert_int_equal(offset, 1000);
    assert_int_equal(read_back(&c, id, 0, 1000, "more"), 5);
    client_close(&c);
}

/* Pipelined requests must get offsets in the order in which they were sent. */
TEST(test_pipelined_produces_are_stored_in_order)
{
    struct local_nodes *cluster = *state;
    enum { REQUESTS = 200 };
    struct client c;
    uint8_t id[16];
    uint64_t first = 0;
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "pipeline", 1, 1, id);
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "p", 3, env_wall_ms(cluster->env));
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.acks = -1;
    for (int i = 0; i < REQUESTS; i++) {
        uint64_t correlation = client_send(&c, FRAME_PRODUCE, &request.base, batch.data, batch.size);
        first = first == 0 ? correlation : first;
    }
    for (uint64_t i = 0; i < REQUESTS; i++) {
        struct received *r = client_wait(&c, first + i);
        Flotilla__ProduceResponse *p = received_unpack(r, &flotilla__produce_response__descriptor);
        assert_int_equal(p->status->error, 0);
        assert_int_equal(p->base_offset, 3 * i);
        flotilla__produce_response__free_unpacked(p, NULL);
        received_free(r);
    }
    bytes_close(&batch);
    client_close(&c);
}

static int64_t list_offset(struct client *c, const uint8_t *id, int64_t timestamp_ms)
{
    Flotilla__ListOffsetRequest request = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.timestamp_ms = timestamp_ms;
    Flotilla__ListOffsetResponse *response = client_call(c, FRAME_LIST_OFFSET, &request.base, NULL, 0,
                                                         &flotilla__list_offset_response__descriptor);
    assert_int_equal(response->status->error, 0);
    int64_t offset = response->offset;
    flotilla__list_offset_response__free_unpacked(response, NULL);
    return offset;
}

TEST(test_produce_without_acks_is_stored_without_response)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "offsets", 1, 1, id);
    assert_int_equal(list_offset(&c, id, -1), 0);
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "p", 10, env_wall_ms(cluster->env));
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.acks = 0;
    uint64_t unacknowledged = client_send(&c, FRAME_PRODUCE, &request.base, batch.data, batch.size);
    bytes_close(&batch);
    assert_int_equal(produce(&c, id, 0, "q", 2, -1, NULL), 0);
    assert_int_equal(list_offset(&c, id, -1), 12);
    assert_int_equal(list_offset(&c, id, -2), 0);
    assert_int_equal(list_offset(&c, id, 1000), 0);
    LIST_FOR_EACH (node, &c.received) {
        assert_int_not_equal(LIST_ITEM(node, struct received, node)->head.correlation, unacknowledged);
    }
    client_close(&c);
}

TEST(test_init_producer_returns_unique_ids)
{
    struct local_nodes *cluster = *state;
    struct client c;
    int64_t ids[2];
    local_nodes_connect(cluster, 0, &c);
    for (int i = 0; i < 2; i++) {
        Flotilla__InitProducerRequest request = FLOTILLA__INIT_PRODUCER_REQUEST__INIT;
        Flotilla__InitProducerResponse *response = client_call(
            &c, FRAME_INIT_PRODUCER, &request.base, NULL, 0, &flotilla__init_producer_response__descriptor);
        assert_int_equal(response->status->error, 0);
        ids[i] = response->producer_id;
        flotilla__init_producer_response__free_unpacked(response, NULL);
    }
    assert_int_not_equal(ids[0], ids[1]);
    client_close(&c);
}
