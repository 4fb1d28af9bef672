/* Tests that consumers get a producer's batches as entries, under its ids and times. */
#include "node/env/limit_usage.h"
#include "proto/queue/message.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

#define ALPHABET "abcdefghijklmnopqrstuvwxyz"
enum { COMPLETE = 0, ALL_LETTERS = (1 << 26) - 1 };

/* Sends a batch through `b`, with a message for each one-letter key, and returns its id. */
static Pulsar__MessageId send_at(const char *keys, int64_t time_ms)
{
    struct bytes payload = {0}, frame = {0};
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    Pulsar__BatchItem item = PULSAR__BATCH_ITEM__INIT;
    metadata.producer_name = PULSAR_BYTES("p");
    metadata.publish_time_ms = (uint64_t)time_ms;
    metadata.has_batch_size = item.has_key = true;
    for (; *keys != '\0'; keys++, metadata.batch_size++) {
        item.key = (ProtobufCBinaryData){1, (uint8_t *)PULSAR_TEXT(keys)};
        pulsar_put_sized(&payload, &item);
    }
    pulsar_put_frame(&frame, TYPE(SEND), &(Pulsar__Send)PULSAR__SEND__INIT, &metadata, payload.data,
                     payload.size);
    pulsar_client_write(b, &frame);
    bytes_close(&payload);
    assert_non_null(receive(b)->send_receipt);
    return *b->frame.command->send_receipt->id;
}

static Pulsar__MessageId send_batch(const char *keys)
{
    return send_at(keys, env_wall_ms(cluster->env));
}

static const Pulsar__Delivery *expect_batch(struct pulsar_client *c, Pulsar__MessageId id, int64_t ack_set)
{
    const Pulsar__Delivery *d = receive(c)->delivery;
    assert_non_null(d);
    assert_int_equal(d->id->ledger, id.ledger);
    assert_int_equal(d->id->entry, id.entry);
    assert_int_equal(c->frame.metadata->batch_size, pulsar_entry_of(&id).end - pulsar_entry_of(&id).first);
    assert_int_equal(d->n_ack_set > 0 ? d->ack_set[0] : COMPLETE, ack_set);
    return d;
}

static Pulsar__MessageId leaving(Pulsar__MessageId id, int64_t unacknowledged)
{
    static int64_t ack_set;
    ack_set = unacknowledged;
    id.n_ack_set = 1;
    id.ack_set = &ack_set;
    return id;
}

static int set_up_producer(void **state)
{
    set_up(state);
    open_producer(b, "t");
    return 0;
}

TEST_FIXTURE(set_up_producer, tear_down);

TEST(test_batch_exceeds_the_permits_of_one_shared_consumer)
{
    Pulsar__MessageId first = send_batch("abcde"), second = send_batch("abc"), third = send_batch("a");
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    subscribe(b, SUBSCRIPTION(SHARED), 1);
    flow(a, 1);
    bool is_first = receive(a)->delivery->id->entry == first.entry;
    assert_int_equal(a->frame.command->delivery->n_ack_set, 0);
    expect_batch(b, is_first ? second : first, COMPLETE);
    flow(a, is_first ? 4 : 2);
    expect_silence(a);
    flow(a, 1);
    expect_batch(a, third, COMPLETE);
}

TEST(test_limit_on_unacknowledged_messages_is_announced_and_cuts_no_batch)
{
    struct env *env = sim_host_env(cluster->hosts[(leader + 1) % 3]);
    limit_override(env, LIMIT_UNACKNOWLEDGED_MESSAGES, 4);
    Pulsar__MessageId first = send_batch("aaa"), second = send_batch("aaa");
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    expect_batch(a, first, COMPLETE);
    sim_run_for(cluster->sim, 3 * NS_PER_S);
    expect_silence(a);
    assert_int_equal(limit_used(env, LIMIT_UNACKNOWLEDGED_MESSAGES), 4);
    assert_true(*limit_hits(env, LIMIT_UNACKNOWLEDGED_MESSAGES) > 0);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&first};
    pulsar_client_send(a, TYPE(ACK), &ack);
    expect_batch(a, second, COMPLETE);
    close_consumer(a);
    assert_int_equal(limit_used(env, LIMIT_UNACKNOWLEDGED_MESSAGES), 0);
}

TEST(test_acknowledgement_spares_the_rest_that_the_queue_could_not_lease)
{
    limit_override(sim_host_env(cluster->hosts[leader]), LIMIT_PARTITION_RANGES, 8); /* 32 messages. */
    Pulsar__MessageId id = send_batch(memset((char[35]){0}, 'a', 34));
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    for (unsigned i = 0; i < 32; i++)
        assert_non_null(receive(a)->delivery);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 32);
    Pulsar__MessageId last;
    do
        last = *receive(a)->delivery->id;
    while (pulsar_entry_of(&last).end < 32);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge_id(a, last, true));
    flow(a, 1);
    expect_batch(a, id, INT64_C(3) << 32);
}

TEST(test_id_of_a_redelivery_covers_no_message_that_the_client_still_holds)
{
    Pulsar__MessageId id = send_batch("aaa");
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 100);
    expect_batch(a, id, COMPLETE);
    redeliver(a, 2, 0);
    assert_int_equal(receive(a)->delivery->id->entry, ENTRY(2));
}

TEST(test_cumulative_acknowledgement_skips_more_than_one_step_reads)
{
    for (unsigned i = 0; i < 5; i++)
        send_batch(memset((char[2001]){0}, 'a', 2000));
    Pulsar__MessageId last = send_batch("aaa");
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge_id(a, leaving(last, 4), true));
    local_nodes_kill_node(cluster, leader);
    flow(a, 10);
    expect_batch(a, last, 4);
}

TEST(test_redelivery_keeps_the_id_and_omits_acknowledged_indexes)
{
    Pulsar__MessageId id = send_batch("abcde");
    subscribe(a, SUBSCRIPTION(SHARED), 100);
    expect_batch(a, id, COMPLETE);
    assert_true(acknowledge_id(a, leaving(id, 0xa), false));
    Pulsar__Redeliver command = PULSAR__REDELIVER__INIT;
    command.n_ids = 1;
    command.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(REDELIVER), &command);
    assert_int_equal(expect_batch(a, id, 0xa)->redelivery_count, 1);
    close_consumer(a);
    publish(2);
    subscribe(b, SUBSCRIPTION(EXCLUSIVE), 1);
    expect_batch(b, id, 0xa);
    expect_silence(b); /* The search for the batch's end must not bring more than the permits allow. */
    flow(b, 3);
    EXPECT(b, 5, 6);
}

static void redeliver_batch(Pulsar__MessageId id)
{
    Pulsar__Redeliver command = PULSAR__REDELIVER__INIT;
    command.n_ids = 1;
    command.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(REDELIVER), &command);
}

TEST(test_redelivery_count_survives_the_acknowledgement_of_another_index)
{
    Pulsar__MessageId id = send_batch("abc");
    subscribe(a, SUBSCRIPTION(SHARED), 100);
    expect_batch(a, id, COMPLETE);
    redeliver_batch(id);
    assert_int_equal(expect_batch(a, id, COMPLETE)->redelivery_count, 1);
    assert_true(acknowledge_id(a, leaving(id, 0x5), false));
    redeliver_batch(id);
    assert_int_equal(expect_batch(a, id, 0x5)->redelivery_count, 2);
}

/* Returns a complete batch in each phase of the redelivery of another, which lacks one of three messages. */
static void expect_priority_despite_gap(int64_t ack_set, uint32_t spare_permits)
{
    Pulsar__MessageId partial = send_batch("abc"), complete = send_batch("abc");
    Pulsar__Subscribe lower = SUBSCRIPTION(SHARED);
    lower.has_priority_level = true;
    lower.priority_level = 1;
    subscribe(a, SUBSCRIPTION(SHARED), 6 + 2 + spare_permits);
    expect_batch(a, partial, COMPLETE);
    expect_batch(a, complete, COMPLETE);
    subscribe(b, lower, 100);
    assert_true(acknowledge_id(a, leaving(partial, ack_set), false));
    sim_network_latency(cluster->sim, NS_PER_MS, NS_PER_MS);
    for (uint64_t interval_ns = 0; interval_ns < 15 * NS_PER_MS; interval_ns += NS_PER_MS / 2) {
        redeliver_batch(partial);
        sim_run_for(cluster->sim, interval_ns);
        flow(a, 3 + 2);
        sim_run_for(cluster->sim, NS_PER_MS / 10);
        redeliver_batch(complete);
        expect_silence(b);
        expect_batch(a, partial, ack_set);
        expect_batch(a, complete, COMPLETE);
    }
}

TEST(test_consumer_keeps_its_priority_while_its_gaps_are_checked)
{
    expect_priority_despite_gap(0x5, 0);
}

TEST(test_consumer_keeps_its_priority_while_a_batch_lacks_its_end)
{
    expect_priority_despite_gap(0x3, 100);
}

TEST(test_producers_id_acknowledges_its_batch_through_any_consumer)
{
    Pulsar__MessageId ids[4];
    for (unsigned i = 0; i < 4; i++)
        ids[i] = send_batch("abc");
    subscribe(a, SUBSCRIPTION(SHARED), 100);
    for (unsigned i = 0; i < 4; i++)
        expect_batch(a, ids[i], COMPLETE);
    assert_true(acknowledge_id(a, ids[3], false));
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    assert_true(acknowledge_id(b, ids[1], false));
    flow(b, 100);
    expect_batch(b, ids[0], COMPLETE);
    expect_batch(b, ids[2], COMPLETE);
    expect_silence(b);
}

TEST(test_cumulative_acknowledgement_ends_before_or_within_a_batch)
{
    Pulsar__MessageId first = send_batch("ab"), second = send_batch("abc"), before = second;
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    expect_batch(a, first, COMPLETE);
    expect_batch(a, second, COMPLETE);
    before.entry--;
    assert_true(acknowledge_id(a, before, true));
    redeliver(a, -1, 0);
    expect_batch(a, second, COMPLETE);
    assert_true(acknowledge_id(a, leaving(second, 4), true));
    redeliver(a, -1, 0);
    expect_batch(a, second, 4);
    assert_true(last_id(a)->acknowledged->entry < second.entry);
    assert_true(acknowledge_id(a, second, true));
    assert_int_equal(last_id(a)->acknowledged->entry, second.entry);
}

/* Returns the offsets that the client gets under their own ids, as bits. */
static uint32_t receive_parts(struct pulsar_client *c)
{
    sim_run_for(cluster->sim, NS_PER_S);
    uint32_t got = 0;
    pulsar_client_send(c, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT);
    for (const Pulsar__Delivery *d; (d = receive(c)->delivery) != NULL;)
        got |= 1u << pulsar_entry_of(d->id).first;
    return got;
}

/* Gives `a` its part of the batch, and returns that of `b`, which has no permits. */
static uint32_t divide_alphabet(void)
{
    subscribe(b, SUBSCRIPTION(KEY_SHARED), 0);
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 100);
    const uint32_t own = receive_parts(a), other = ALL_LETTERS - own;
    assert_true(own != 0 && other != 0);
    return other;
}

TEST(test_id_of_a_divided_batch_covers_its_parts_once_they_are_delivered)
{
    Pulsar__MessageId id = send_batch(ALPHABET);
    const uint32_t other = divide_alphabet();
    assert_false(acknowledge_id(a, id, false));
    flow(b, 100);
    assert_int_equal(receive_parts(b), other);
    assert_true(acknowledge_id(a, id, false));
    close_consumer(b);
    redeliver(a, -1, 0);
    expect_silence(a);
}

/* Acknowledges a complete delivery after a reconnect has divided the batch. */
static void acknowledge_after_division(bool leaves_one)
{
    Pulsar__MessageId id = send_batch(ALPHABET);
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 1);
    expect_batch(a, id, COMPLETE);
    close_consumer(a);
    const uint32_t other = divide_alphabet(), left = leaves_one ? 1u << __builtin_ctz(~other) : 0;
    assert_true(acknowledge_id(a, leaves_one ? leaving(id, left) : id, false));
    close_consumer(a);
    flow(b, 100);
    assert_int_equal(receive_parts(b), left);
}

TEST(test_id_from_before_a_reconnect_covers_the_divided_batch)
{
    acknowledge_after_division(false);
}

TEST(test_ack_set_from_before_a_reconnect_covers_exactly_its_indexes)
{
    acknowledge_after_division(true);
}

TEST(test_producers_id_removes_an_undelivered_batch_with_several_keys)
{
    Pulsar__MessageId first = send_batch("abc"), second = send_batch("abc");
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 0);
    assert_true(acknowledge_id(a, first, false));
    flow(a, 100);
    expect_batch(a, second, COMPLETE);
}

TEST(test_reader_that_starts_in_a_divided_batch_continues_with_its_ids)
{
    send_batch("abc");
    for (int64_t offset = 0; offset < 3; offset++) {
        Pulsar__MessageId start = id_of(offset);
        subscribe(a, reader_at(&start), 100);
        for (int64_t next = offset; next < 3; next++)
            expect_delivery(a, next);
        assert_int_equal(last_id(a)->last->entry, ENTRY(2));
    }
    Pulsar__MessageId id = send_batch("abc");
    expect_batch(a, id, COMPLETE);
    assert_int_equal(last_id(a)->last->entry, id.entry);
}

TEST(test_last_id_is_not_below_those_of_a_divided_batch)
{
    Pulsar__MessageId id = send_batch("abc");
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 0);
    assert_int_equal(last_id(a)->last->entry, id.entry);
    subscribe(b, SUBSCRIPTION(KEY_SHARED), 0);
    assert_int_equal(last_id(a)->last->entry, ENTRY(2));
}

TEST(test_id_of_a_complete_delivery_still_covers_the_divided_batch)
{
    Pulsar__MessageId id = send_batch(ALPHABET);
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 1);
    expect_batch(a, id, COMPLETE);
    subscribe(b, SUBSCRIPTION(KEY_SHARED), 0);
    redeliver(a, -1, 0);
    assert_true(acknowledge_id(a, id, false));
    flow(a, 100);
    flow(b, 100);
    expect_silence(a);
    expect_silence(b);
}

TEST(test_batch_with_several_keys_keeps_its_id_after_an_acknowledged_index)
{
    Pulsar__MessageId id = send_batch("abcde");
    subscribe(a, SUBSCRIPTION(KEY_SHARED), 100);
    expect_batch(a, id, COMPLETE);
    assert_true(acknowledge_id(a, leaving(id, 0xa), false));
    redeliver(a, -1, 0);
    expect_batch(a, id, 0xa);
}

TEST(test_limit_below_the_size_of_a_batch_divides_it)
{
    send_batch("abc");
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest max-in-flight=2");
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 2);
    EXPECT(a, 0, 1);
    assert_true(acknowledge(a, 0, false));
    flow(a, 1);
    EXPECT(a, 2);
}

static void publish_as_part(const char *place)
{
    struct record_header header = {HEADER_BATCH, strlen(HEADER_BATCH), (const unsigned char *)place,
                                   strlen(place)};
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic = {.name = "t"},
                                                      .record = {.headers = &header, .header_count = 1},
                                                      .own_header_count = 1});
    test_publisher_confirm(&publisher);
}

TEST_WITH(test_batch_header_without_its_neighbors_hides_no_message, set_up, tear_down)
{
    publish_as_part("0/3");
    publish(2);
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    EXPECT(a, 0, 1, 2);
}

TEST_WITH(test_redelivery_leaves_the_start_of_an_incomplete_batch_waiting, set_up, tear_down)
{
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    publish(1);
    publish_as_part("0/3");
    publish_as_part("1/3");
    EXPECT(a, 0);
    redeliver(a, -1, 0);
    expect_delivery(a, 0);
    publish_as_part("2/3");
    const Pulsar__Delivery *d = receive(a)->delivery;
    assert_true(d->n_ack_set == 0 && a->frame.metadata->batch_size == 3);
}

TEST(test_reader_and_seek_start_at_a_producers_id)
{
    Pulsar__MessageId next = send_batch("ab"), id = send_batch("abc"), rest = leaving(id, 6);
    next.entry++;
    subscribe(a, reader_at(&next), 1);
    expect_batch(a, id, COMPLETE);
    id.has_batch_index = true;
    id.batch_index = 1;
    subscribe(a, reader_at(&id), 1);
    expect_batch(a, id, COMPLETE);
    assert_true(last_id(a)->last->entry == id.entry && last_id(a)->last->batch_index == 2);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    seek(b, &id, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 1);
    expect_batch(b, id, COMPLETE);
    seek(b, &rest, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 1);
    expect_batch(b, id, 6);
}

TEST(test_consumers_that_a_seek_has_closed_acknowledge_nothing)
{
    Pulsar__MessageId first = send_batch("ab"), second = send_batch("ab");
    subscribe(a, SUBSCRIPTION(FAILOVER), 0);
    subscribe(b, SUBSCRIPTION(FAILOVER), 0);
    seek(a, &first, 0);
    assert_false(acknowledge_id(a, second, true));
    assert_non_null(receive(b)->close_consumer);
    assert_false(acknowledge_id(b, second, true));
    subscribe(a, SUBSCRIPTION(FAILOVER), 100);
    expect_batch(a, first, COMPLETE);
    expect_batch(a, second, COMPLETE);
}

TEST(test_seek_goes_by_the_delivered_publish_time)
{
    const int64_t past_ms = env_wall_ms(cluster->env) - 60000;
    send_at("ab", past_ms);
    Pulsar__MessageId second = send_at("ab", past_ms + 1), from_wrong_clock = send_at("ab", 1000);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    seek(a, NULL, past_ms + 1);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    expect_batch(a, second, COMPLETE);
    assert_int_equal(a->frame.metadata->publish_time_ms, past_ms + 1);
    expect_batch(a, from_wrong_clock, COMPLETE);
    assert_true((int64_t)a->frame.metadata->publish_time_ms > past_ms + 1);
}

TEST(test_failed_seek_has_a_code_that_no_client_retries)
{
    subscribe(a, reader_at(NULL), 0);
    pulsar_client_close(b);
    local_nodes_kill_node(cluster, leader);
    local_nodes_kill_node(cluster, (leader + 2) % 3);
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.has_publish_time_ms = true;
    assert_int_equal(call(a, TYPE(SEEK), &command)->error->code, PULSAR__CODE__UNKNOWN);
}
