/* Tests Pulsar's subscriptions and readers on three simulated nodes. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/metadata_archive.h"
#include "node/service/metadata_view.h"
#include "proto/queue/message.h"
#include "proto/queue/subscription_label.h"
#include "proto/util/units.h"
#include "tests/unit/support/pulsar_client.h"
#include "tests/unit/support/transaction_producer.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define TYPE(name)         PULSAR__COMMAND__TYPE__##name
#define SUBSCRIPTION(name) subscription_of(PULSAR__SUBSCRIBE__TYPE__##name)
#define EXPECT(c, ...)     expect_entries(c, (const int64_t[]){__VA_ARGS__, -1})

static struct local_nodes nodes, *const cluster = &nodes;
static struct client admin;
static struct visitor visitor;
static struct test_publisher publisher;
static struct pulsar_client clients[2], *const a = &clients[0], *const b = &clients[1];
static unsigned leader;
static uint64_t ledger; /* Of the last delivery, or at first that of "t". */

static int set_up(void **state)
{
    uint8_t t_id[16], id[16];
    (void)state;
    local_nodes_open_simulated(cluster, 1, 3, pulsar_enable);
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "t", 1, 3, t_id);
    create_topic(&admin, "wide", 2, 3, id);
    leader = find_leader(&admin, "t", 0, 0) - 1;
    client_close(&admin);
    visitor_init(&visitor, cluster, (leader + 1) % 3, NULL);
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    ledger = metadata_topic_by_id(view_metadata(visitor.session.service), t_id)->partitions[0].raft_group_id;
    pulsar_client_open(a, cluster, (leader + 1) % 3);
    pulsar_client_open(b, cluster, (leader + 2) % 3);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    pulsar_client_close(a);
    pulsar_client_close(b);
    publisher_destroy(publisher.publisher);
    local_nodes_close(cluster);
    return 0;
}

static void publish(unsigned count)
{
    test_publish_to_topic(&publisher, "t", count);
    test_publisher_confirm(&publisher);
}

static void publish_with_header(const char *name, int64_t value)
{
    char text[24];
    int size = snprintf(text, sizeof text, "%lld", (long long)value);
    struct record_header header = {name, strlen(name), (unsigned char *)text, (size_t)size};
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic = {.name = "t"},
                                                      .record = {.headers = &header, .header_count = 1}});
    test_publisher_confirm(&publisher);
}

static void publish_delayed(int64_t delay_ms)
{
    publish_with_header(HEADER_DUE, env_wall_ms(cluster->env) + delay_ms);
}

/* Skips the reports of a failover consumer's role. */
static const Pulsar__Command *receive(struct pulsar_client *c)
{
    const Pulsar__Command *command;
    do
        assert_non_null(command = pulsar_client_receive(c));
    while (command->active_change != NULL);
    return command;
}

static const Pulsar__Command *call(struct pulsar_client *c, Pulsar__Command__Type type, const void *body)
{
    pulsar_client_send(c, type, body);
    return receive(c);
}

static Pulsar__Subscribe subscription_of(Pulsar__Subscribe__Type type)
{
    Pulsar__Subscribe s = PULSAR__SUBSCRIBE__INIT;
    s.topic = PULSAR_TEXT("t");
    s.subscription = PULSAR_TEXT("s");
    s.type = type;
    s.has_starts_at_earliest = s.starts_at_earliest = s.has_epoch = true;
    return s;
}

static Pulsar__Subscribe reader_at(Pulsar__MessageId *start)
{
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    s.has_is_durable = true;
    s.is_durable = false;
    s.start = start;
    return s;
}

static Pulsar__MessageId id_of(int64_t entry)
{
    Pulsar__MessageId id = PULSAR__MESSAGE_ID__INIT;
    id.ledger = entry == INT64_MAX ? INT64_MAX : ledger;
    id.entry = (uint64_t)entry;
    return id;
}

static void flow(struct pulsar_client *c, uint32_t permits)
{
    Pulsar__Flow command = PULSAR__FLOW__INIT;
    command.permits = permits;
    pulsar_client_send(c, TYPE(FLOW), &command);
}

static void subscribe(struct pulsar_client *c, Pulsar__Subscribe s, uint32_t permits)
{
    assert_non_null(call(c, TYPE(SUBSCRIBE), &s)->success);
    flow(c, permits);
}

static Pulsar__Code rejection_of(struct pulsar_client *c, Pulsar__Subscribe s)
{
    const Pulsar__Error *error = call(c, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    return error->code;
}

static const Pulsar__Delivery *expect_delivery(struct pulsar_client *c, int64_t entry)
{
    const Pulsar__Delivery *delivery = receive(c)->delivery;
    assert_non_null(delivery);
    assert_int_equal(delivery->id->entry, entry);
    ledger = delivery->id->ledger;
    return delivery;
}

static void expect_silence(struct pulsar_client *c)
{
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    assert_non_null(call(c, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->pong);
}

/* Expects exactly these messages, without a count of redeliveries. */
static void expect_entries(struct pulsar_client *c, const int64_t *entries)
{
    for (; *entries >= 0; entries++)
        assert_int_equal(expect_delivery(c, *entries)->redelivery_count, 0);
    expect_silence(c);
}

/* Returns true if the receipt reports no error. */
static bool acknowledge_id(struct pulsar_client *c, Pulsar__MessageId id, bool is_cumulative)
{
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.is_cumulative = is_cumulative;
    ack.has_request_id = true;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    const Pulsar__AckResponse *response = call(c, TYPE(ACK), &ack)->ack_response;
    assert_non_null(response);
    return !response->has_code;
}

static bool acknowledge(struct pulsar_client *c, int64_t entry, bool is_cumulative)
{
    return acknowledge_id(c, id_of(entry), is_cumulative);
}

/* A negative entry selects all messages. */
static void redeliver(struct pulsar_client *c, int64_t entry, uint64_t epoch)
{
    Pulsar__Redeliver command = PULSAR__REDELIVER__INIT;
    Pulsar__MessageId id = id_of(entry);
    command.n_ids = entry >= 0;
    command.ids = (Pulsar__MessageId *[]){&id};
    command.has_epoch = true;
    command.epoch = epoch;
    pulsar_client_send(c, TYPE(REDELIVER), &command);
}

static void close_consumer(struct pulsar_client *c)
{
    assert_non_null(
        call(c, TYPE(CLOSE_CONSUMER), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT)->success);
}

static const Pulsar__LastIdResponse *last_id(struct pulsar_client *c)
{
    const Pulsar__Command *response =
        call(c, TYPE(LAST_ID), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
    assert_non_null(response->last_id_response);
    return response->last_id_response;
}

static void seek(struct pulsar_client *c, Pulsar__MessageId *id, int64_t time_ms)
{
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.id = id;
    command.has_publish_time_ms = id == NULL;
    command.publish_time_ms = (uint64_t)time_ms;
    assert_non_null(call(c, TYPE(SEEK), &command)->close_consumer);
    assert_non_null(receive(c)->success);
}

static const Pulsar__Command *unsubscribe(struct pulsar_client *c, uint64_t consumer_id)
{
    Pulsar__Unsubscribe command = PULSAR__UNSUBSCRIBE__INIT;
    command.consumer_id = consumer_id;
    return call(c, TYPE(UNSUBSCRIBE), &command);
}

static bool has_queue(const char *name)
{
    const struct queue_meta *q;
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    return view_queue_by_name(&visitor.session, VHOST_DEFAULT, name, &q) && q != NULL;
}

/* ---- subscriptions ---- */

static void test_exclusive_consumer_gets_its_permits_and_its_successor_the_rest(void **state)
{
    (void)state;
    publish(6);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 5);
    EXPECT(a, 0, 1, 2, 3, 4);
    assert_int_equal(rejection_of(b, SUBSCRIPTION(EXCLUSIVE)), PULSAR__CODE__CONSUMER_BUSY);
    assert_true(acknowledge(a, 1, true) && acknowledge(a, 3, false));
    assert_true(last_id(a)->acknowledged->entry == 1 && last_id(a)->last->entry == 5);
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 2, 4, 5);
    assert_false(acknowledge(b, 4, true));
    assert_int_equal(rejection_of(a, SUBSCRIPTION(FAILOVER)), PULSAR__CODE__CONSUMER_BUSY);
    assert_int_equal(rejection_of(a, SUBSCRIPTION(KEY_SHARED)), PULSAR__CODE__CONSUMER_BUSY);
}

static void test_standby_continues_in_order_after_an_election(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(FAILOVER), 3);
    subscribe(b, SUBSCRIPTION(FAILOVER), 10);
    publish(5);
    EXPECT(a, 0, 1, 2);
    local_nodes_kill_node(cluster, leader);
    assert_true(acknowledge(a, 0, false));
    expect_silence(b);
    pulsar_client_close(a);
    assert_true(pulsar_client_receive(b)->active_change->is_active ||
                pulsar_client_receive(b)->active_change->is_active);
    EXPECT(b, 1, 2, 3, 4);
}

static void test_redelivery_keeps_the_order_and_takes_the_new_epoch(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 100);
    publish(3);
    EXPECT(a, 0, 1, 2);
    assert_true(acknowledge(a, 1, false));
    for (unsigned epoch = 1; epoch < 12; epoch++) { /* The new message is at another stage each time. */
        test_publish_to_topic(&publisher, "t", 1);
        sim_run_for(cluster->sim, epoch * epoch * 50000);
        redeliver(a, -1, epoch);
        const Pulsar__Delivery *first;
        while ((first = receive(a)->delivery)->epoch != epoch)
            continue;
        assert_int_equal(first->id->entry, 0);
        for (unsigned entry = 2; entry < publisher.sent; entry++)
            assert_int_equal(expect_delivery(a, entry)->epoch, epoch);
        flow(a, 20);
    }
    expect_silence(a);
}

static void test_only_negative_acknowledgements_count_as_redeliveries(void **state)
{
    (void)state;
    publish(2);
    subscribe(a, SUBSCRIPTION(SHARED), 100);
    EXPECT(a, 0, 1);
    for (unsigned count = 1; count < 15; count++) {
        redeliver(a, 1, 0);
        assert_int_equal(expect_delivery(a, 1)->redelivery_count, count);
    }
    subscribe(b, SUBSCRIPTION(SHARED), 100);
    pulsar_client_close(a);
    assert_int_equal(expect_delivery(b, 0)->redelivery_count, 0);
    assert_int_equal(expect_delivery(b, 1)->redelivery_count, 14);
    assert_int_equal(
        local_nodes_metric(cluster, (leader + 1) % 3, "flotilla_pulsar_redelivery_requests_total"), 14);
}

static void test_lower_priority_level_gets_only_what_the_best_one_has_no_permits_for(void **state)
{
    (void)state;
    Pulsar__Subscribe low = SUBSCRIPTION(SHARED);
    low.has_priority_level = true;
    low.priority_level = 1;
    subscribe(a, low, 10);
    subscribe(b, SUBSCRIPTION(SHARED), 3);
    expect_silence(b);
    publish(5);
    EXPECT(b, 0, 1, 2);
    EXPECT(a, 3, 4);
}

static void test_acknowledgement_counts_from_any_consumer_unless_it_is_early(void **state)
{
    (void)state;
    publish(7);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 6);
    EXPECT(a, 0, 1, 2, 3, 4, 5);
    close_consumer(a);
    subscribe(b, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge(b, 1, true));
    assert_false(acknowledge(b, 6, false));
    close_consumer(b);
    subscribe(a, SUBSCRIPTION(SHARED), 4);
    EXPECT(a, 2, 3, 4, 5);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    Pulsar__MessageId batch = id_of(2);
    batch.n_ack_set = 1;
    batch.has_batch_size = true;
    batch.ack_set = (int64_t[]){2};
    batch.batch_size = 3;
    assert_true(acknowledge_id(b, batch, false));
    close_consumer(a);
    flow(b, 10);
    EXPECT(b, 3, 5, 6);
}

static void on_altered(struct definition_req *req, int status)
{
    assert_int_equal(status, ERR_INVALID_CONFIG);
    req->data = req;
}

static void test_delay_applies_only_to_shared_consumers(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_delayed(3000);
    publish(1);
    EXPECT(a, 0, 1);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 2);
    EXPECT(a, 1);
    EXPECT(a, 0);

    struct definition_req req = {0};
    queue_alter(&visitor.session, &req, VHOST_DEFAULT, "pulsar:t:s",
                &(struct queue_setting){SUBSCRIPTION_LABEL, NULL}, 1, on_altered);
    AWAIT(req.data != NULL);
}

static void test_cumulative_acknowledgement_skips_a_message_that_was_delayed(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_delayed(1000);
    publish(1);
    EXPECT(a, 1, 0);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0);
}

static void test_consumer_whose_acknowledgements_skip_too_much_gets_an_error(void **state)
{
    enum { COUNT = 32770 };
    struct record_header due = {HEADER_DUE, strlen(HEADER_DUE), (const unsigned char *)"1", 1};
    (void)state;
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    close_consumer(a);
    for (unsigned i = 1; i <= COUNT; i++) {
        test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                          .topic = {.name = "t"},
                                                          .record = {.headers = &due, .header_count = 1}});
        if (publisher.sent < RECORDED_MAX && i < COUNT)
            continue;
        test_publisher_confirm(&publisher);
        publisher_destroy(publisher.publisher);
        test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    }
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    subscribe(a, s, COUNT);
    for (unsigned i = 0; i < COUNT; i++)
        expect_delivery(a, i);
    assert_true(acknowledge(a, COUNT - 3, true));
    Pulsar__MessageId id = id_of(COUNT - 1);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.is_cumulative = true;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(ACK), &ack);
    assert_non_null(call(a, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->close_consumer);
    assert_non_null(receive(a)->pong);
    const Pulsar__Error *error = call(a, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, "individually"));
}

static void test_failover_successor_gets_what_a_connected_predecessor_holds(void **state)
{
    (void)state;
    Pulsar__Subscribe s = SUBSCRIPTION(FAILOVER);
    s.has_priority_level = true;
    s.priority_level = 1;
    subscribe(a, s, 10);
    publish(3);
    EXPECT(a, 0, 1, 2);
    assert_true(acknowledge(a, 0, true));
    subscribe(b, SUBSCRIPTION(FAILOVER), 10);
    EXPECT(b, 1, 2);
    expect_silence(a);
}

/* Leaves the message 0 waiting in an ordered subscription, and gives 1 to an exclusive consumer. */
static void pass_a_delayed_message(void)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    publish_delayed(20000);
    expect_silence(a);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish(1);
    EXPECT(a, 1);
}

static void test_late_cumulative_acknowledgement_skips_a_waiting_message(void **state)
{
    (void)state;
    pass_a_delayed_message();
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge(a, 1, true));
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    flow(a, 10);
    publish(1);
    EXPECT(a, 0, 2);
}

static void test_cumulative_acknowledgement_skips_a_message_that_the_client_drops(void **state)
{
    (void)state;
    pass_a_delayed_message();
    assert_true(acknowledge(a, 1, true));
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    publish(1);
    EXPECT(a, 0, 2);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0, 2);
    assert_true(acknowledge(a, 2, true));
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0);
}

static void test_cumulative_acknowledgement_skips_what_a_priority_has_overtaken(void **state)
{
    (void)state;
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest priorities=2");
    publish(1);
    publish_with_header(HEADER_PRIORITY, 1);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 1, 0);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0);
}

static void test_ordered_consumer_that_loses_a_message_is_disconnected(void **state)
{
    (void)state;
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest consumer-timeout=20s");
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish(1);
    EXPECT(a, 0);
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    assert_non_null(receive(a)->close_consumer);
}

static void test_seek_disconnects_all_consumers(void **state)
{
    (void)state;
    publish(2);
    sim_run_for(cluster->sim, NS_PER_S);
    int64_t between_ms = env_wall_ms(cluster->env);
    sim_run_for(cluster->sim, NS_PER_S);
    publish(2);
    subscribe(b, SUBSCRIPTION(SHARED), 3);
    EXPECT(b, 0, 1, 2);
    assert_true(acknowledge(b, 2, false));
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    seek(a, NULL, between_ms);
    assert_non_null(receive(b)->close_consumer);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 2, 3);
    Pulsar__MessageId id = id_of(0);
    id.n_ack_set = 1;
    id.ack_set = (int64_t[]){6};
    seek(b, &id, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    EXPECT(b, 1, 2, 3);
    unsigned node = (leader + 2) % 3;
    assert_int_equal(local_nodes_metric(cluster, node, "flotilla_pulsar_seeks_total"), 1);
    assert_int_equal(local_nodes_metric(cluster, node, "flotilla_pulsar_consumer_disconnects_total"), 2);
}

/* With `resets`, the node repeats the acknowledgement on a new link. Otherwise the old link delivers it. */
static void acknowledge_across_a_seek(bool resets)
{
    publish(2);
    subscribe(a, SUBSCRIPTION(SHARED), 2);
    EXPECT(a, 0, 1);
    subscribe(b, SUBSCRIPTION(SHARED), 0);
    struct sim_host *absent = cluster->hosts[(leader + 1) % 3];
    sim_link_cut(absent, cluster->hosts[leader]);
    sim_link_cut(cluster->hosts[leader], absent);
    if (resets)
        sim_link_reset(absent, cluster->hosts[leader]);
    Pulsar__MessageId id = id_of(0);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(ACK), &ack);
    seek(b, &id, 0);
    subscribe(b, SUBSCRIPTION(SHARED), 10);
    expect_delivery(b, 0);
    expect_delivery(b, 1);
    sim_heal_all(cluster->sim);
    sim_run_for(cluster->sim, 10 * NS_PER_S);
    redeliver(b, -1, 0);
    expect_delivery(b, 0);
    expect_delivery(b, 1);
    assert_non_null(receive(a)->close_consumer);
}

static void test_acknowledgement_repeated_after_a_seek_has_no_effect(void **state)
{
    (void)state;
    acknowledge_across_a_seek(true);
}

static void test_acknowledgement_overtaken_by_a_seek_has_no_effect(void **state)
{
    (void)state;
    acknowledge_across_a_seek(false);
}

static void test_unsubscribe_needs_all_partitions_and_no_other_consumer(void **state)
{
    (void)state;
    Pulsar__Subscribe s[] = {SUBSCRIPTION(SHARED), SUBSCRIPTION(SHARED)};
    s[0].topic = PULSAR_TEXT("wide-partition-0");
    s[1].topic = PULSAR_TEXT("wide-partition-1");
    s[1].consumer_id = 1;
    subscribe(a, s[0], 0);
    subscribe(b, s[0], 0);
    assert_int_equal(unsubscribe(a, 0)->error->code, PULSAR__CODE__CONSUMER_BUSY);
    close_consumer(b);
    assert_non_null(unsubscribe(a, 0)->success);
    subscribe(a, s[0], 0);
    close_consumer(a);
    subscribe(b, s[1], 0);
    assert_non_null(unsubscribe(b, 1)->success);
    assert_true(has_queue("pulsar:wide:s"));
    subscribe(a, s[0], 0);
    assert_non_null(unsubscribe(a, 0)->success);
    assert_false(has_queue("pulsar:wide:s"));
    expect_silence(a);
}

static void test_option_that_cannot_be_honoured_is_rejected(void **state)
{
    (void)state;
    Pulsar__Subscribe s[] = {SUBSCRIPTION(KEY_SHARED), SUBSCRIPTION(SHARED), reader_at(NULL),
                             SUBSCRIPTION(SHARED), SUBSCRIPTION(SHARED)};
    Pulsar__KeySharing sticky = PULSAR__KEY_SHARING__INIT;
    sticky.has_fixed_ranges = true;
    s[0].key_sharing = &sticky;
    s[1].has_is_replicated = s[1].is_replicated = true;
    s[2].type = PULSAR__SUBSCRIBE__TYPE__SHARED;
    s[3].subscription = memset((char[300]){0}, 's', 299);
    s[4].subscription = PULSAR_TEXT("taken");
    visitor_declare(&visitor, "pulsar:t:taken", "topic=wide");
    for (size_t i = 0; i < sizeof s / sizeof s[0]; i++)
        assert_int_equal(rejection_of(a, s[i]), PULSAR__CODE__NOT_ALLOWED);
}

/* ---- readers ---- */

static void test_reader_continues_across_an_election_and_redelivers(void **state)
{
    (void)state;
    publish(3);
    Pulsar__MessageId start = id_of(1);
    subscribe(a, reader_at(&start), 100);
    EXPECT(a, 1, 2);
    local_nodes_kill_node(cluster, leader);
    publish(2);
    EXPECT(a, 3, 4);
    assert_true(acknowledge(a, 1, true) && acknowledge(a, 3, false));
    redeliver(a, -1, 0);
    EXPECT(a, 2, 4);
    assert_false(has_queue("pulsar:t:s"));
}

static void test_reader_keeps_its_seek_and_the_id_of_a_batch(void **state)
{
    (void)state;
    publish(3);
    Pulsar__MessageId latest = id_of(INT64_MAX), id = id_of(1);
    subscribe(a, reader_at(&latest), 100);
    assert_true(last_id(a)->last->entry == 2 && last_id(a)->acknowledged->entry == 2);
    seek(a, NULL, 0);
    subscribe(b, reader_at(&latest), 100);
    EXPECT(b, 0, 1, 2);
    seek(b, &id, 0);
    id.has_batch_index = true;
    id.batch_index = 1;
    subscribe(a, reader_at(&id), 100);
    assert_int_equal(expect_delivery(a, 1)->ack_set[0], 2);
    assert_int_equal(a->frame.metadata->batch_size, 2);
    assert_int_equal(load_be32((unsigned char *)a->frame.payload + a->frame.payload_size - 4), 2);
    assert_int_equal(last_id(a)->last->batch_index, 1);
}

static void on_forged(struct definition_req *req, int status)
{
    assert_int_equal(status, ERR_RESERVED_NAME);
    req->data = req;
}

static void test_client_cannot_declare_the_queue_of_a_readers_seek(void **state)
{
    (void)state;
    subscribe(a, reader_at(NULL), 0);
    seek(a, NULL, 0);
    sim_run_for(cluster->sim, SETTLE_MS * NS_PER_MS);
    const struct queue_meta *q = NULL;
    for (uint64_t id = 1; q == NULL && id < 1000; id++)
        q = metadata_queue_by_id(view_metadata(visitor.session.service), id);
    assert_non_null(q);
    char name[QUEUE_NAME_MAX + 1];
    strcpy(name, q->name);
    subscribe(a, reader_at(NULL), 0);
    struct definition_req req = {0};
    queue_declare(&visitor.session, &req, &(struct queue_declaration){VHOST_DEFAULT, .name = name},
                  on_forged);
    AWAIT(req.data != NULL);
}

static void test_last_id_skips_markers_and_aborted_records(void **state)
{
    struct test_producer producer;
    (void)state;
    subscribe(a, reader_at(NULL), 0);
    assert_int_equal(last_id(a)->last->entry, -1);
    publish(1);
    test_producer_open(&producer, cluster, "x", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(last_id(a)->last->entry, 0);
    assert_int_equal(test_producer_end(&producer, false), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == 3);
    assert_int_equal(last_id(a)->last->entry, 0);
    flow(a, 10);
    EXPECT(a, 0);
    Pulsar__MessageId latest = id_of(INT64_MAX);
    subscribe(b, reader_at(&latest), 0);
    assert_int_equal(last_id(b)->acknowledged->entry, 0);
}

static void open_producer(struct pulsar_client *c, const char *topic)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT(topic);
    assert_non_null(call(c, TYPE(PRODUCER), &producer)->producer_success);
}

/* Sends one batch of empty messages with a key. */
static void send_empty(struct pulsar_client *c, unsigned count)
{
    struct bytes payload = {0}, frame = {0};
    Pulsar__BatchItem item = PULSAR__BATCH_ITEM__INIT;
    item.has_key = true;
    item.key = (ProtobufCBinaryData){1, (uint8_t[]){'k'}};
    size_t size = pulsar__batch_item__get_packed_size(&item);
    for (unsigned i = 0; i < count; i++) {
        bytes_put_u32(&payload, (uint32_t)size);
        pulsar__batch_item__pack(&item, bytes_extend(&payload, size));
    }
    pulsar_put_send(&frame, 0, 0, count, &payload);
    pulsar_client_write(c, &frame);
    bytes_close(&payload);
    assert_non_null(receive(c)->send_receipt);
}

static void test_empty_value_in_a_compacted_topic_is_a_tombstone(void **state)
{
    uint8_t id[16];
    (void)state;
    local_nodes_connect(cluster, 0, &admin);
    create_configured_topic(&admin, "table", 1, 3, "'cleanup.policy': 'compact'", id);
    client_close(&admin);
    for (unsigned i = 0; i < 2; i++) {
        Pulsar__Subscribe s = reader_at(NULL);
        s.topic = PULSAR_TEXT(i == 0 ? "table" : "t");
        open_producer(&clients[i], s.topic);
        send_empty(&clients[i], 1);
        subscribe(&clients[i], s, 1);
        expect_delivery(&clients[i], 0);
        assert_int_equal(clients[i].frame.metadata->value_is_null, i == 0);
    }
}

static void test_go_reader_gets_the_batch_at_its_start_as_one_entry(void **state)
{
    (void)state;
    open_producer(b, "t");
    send_empty(b, 3);
    pulsar_client_close(a);
    pulsar_client_connect(a, local_nodes_env(cluster, leader), PULSAR_TEST_PORT, NULL);
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
    connect.client_version = PULSAR_TEXT("Pulsar-Go-v0.20.0");
    connect.has_protocol_version = true;
    connect.protocol_version = 20;
    assert_non_null(call(a, TYPE(CONNECT), &connect)->connected);
    Pulsar__MessageId id = id_of(0);
    subscribe(a, reader_at(&id), 0);
    pulsar_client_send(a, TYPE(LAST_ID), &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
    expect_silence(a);
    flow(a, 1);
    assert_int_equal(receive(a)->last_id_response->last->batch_index, 2);
    assert_int_equal(expect_delivery(a, 0)->ack_set[0], 7);
    assert_int_equal(a->frame.metadata->batch_size, 3);
    send_empty(b, 2);
    flow(a, 3); /* The batch has taken two of them in advance. */
    EXPECT(a, 3);
    assert_int_equal(last_id(a)->last->entry, 4);

    id.has_batch_index = true;
    id.batch_index = 1;
    seek(a, &id, 0);
    id = id_of(0);
    subscribe(a, reader_at(&id), 10);
    EXPECT(a, 0, 3, 4);
    seek(a, NULL, INT64_MAX);
    subscribe(a, reader_at(&id), 10);
    assert_int_equal(last_id(a)->last->entry, 4); /* No delivery will come. */
    subscribe(b, reader_at(&id), 10);
    EXPECT(b, 0, 1, 2, 3, 4);
}

static void on_deleted(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
    op->data = op;
}

static void test_ids_of_a_deleted_topic_precede_those_of_its_successor(void **state)
{
    uint8_t topic_id[16];
    struct cluster_op op = {0};
    (void)state;
    subscribe(a, reader_at(NULL), 10);
    open_producer(b, "t");
    publish(2);
    EXPECT(a, 0, 1);
    Pulsar__MessageId old = id_of(1);
    cluster_delete_topic(visitor.session.service->cluster, &op, "t", 0, on_deleted);
    AWAIT(op.data != NULL);
    assert_non_null(receive(a)->close_consumer);
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "t", 1, 3, topic_id);
    find_leader(&admin, "t", 0, 0);
    client_close(&admin);
    publish(3);
    subscribe(a, reader_at(&old), 10);
    EXPECT(a, 0, 1, 2);
    assert_true(ledger > old.ledger && last_id(a)->last->ledger == ledger);
    close_consumer(a);

    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0, 1, 2);
    assert_true(acknowledge_id(a, old, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0, 1, 2);
    seek(a, &old, 0);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0, 1, 2);

    struct bytes payload = {0}, frame = {0};
    bytes_put_u32(&payload, 0);
    pulsar_put_send(&frame, 0, 0, 0, &payload);
    pulsar_client_write(b, &frame);
    bytes_close(&payload);
    assert_non_null(receive(b)->close_producer); /* Its receipt would have the old ledger. */
    open_producer(b, "t");
    send_empty(b, 1);
    assert_int_equal(b->frame.command->send_receipt->id->ledger, ledger);
}

static void test_ids_from_before_a_restore_precede_all_messages(void **state)
{
    (void)state;
    publish(2);
    Pulsar__MessageId old = id_of(1);
    ((struct archive_meta *)metadata_archive(view_metadata(visitor.session.service)))->lineage++;
    subscribe(a, reader_at(&old), 10);
    EXPECT(a, 0, 1);
    assert_true(ledger > old.ledger);
}

/* The sanitizers check this one. */
static void test_node_stops_with_pending_requests(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(SHARED), 1);
    subscribe(b, reader_at(NULL), 1);
    local_nodes_kill_node(cluster, leader);
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.has_publish_time_ms = true;
    for (unsigned i = 0; i < 2; i++) {
        pulsar_client_send(&clients[i], TYPE(LAST_ID),
                           &(Pulsar__ConsumerRequest)PULSAR__CONSUMER_REQUEST__INIT);
        pulsar_client_send(&clients[i], TYPE(SEEK), &command);
    }
    sim_run_for(cluster->sim, NS_PER_MS);
}

static void test_record_too_large_for_clients_fails_the_consumer_with_its_offset(void **state)
{
    static unsigned char text[64 * 1024];
    uint8_t id[16];
    (void)state;
    local_nodes_connect(cluster, 0, &admin);
    create_configured_topic(&admin, "large", 1, 1, "'max.message.bytes': '20000000'", id);
    find_leader(&admin, "large", 0, 0);
    client_close(&admin);
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    s.topic = PULSAR_TEXT("large");
    subscribe(a, s, 10);
    struct record_header header = {"h", 1, memset(text, 'x', sizeof text), sizeof text};
    publisher.padding = MESSAGE_BODY_MAX - 4;
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic = {.name = "large"},
                                                      .record = {.headers = &header, .header_count = 1}});
    test_publisher_confirm(&publisher);
    assert_non_null(receive(a)->close_consumer);
    const Pulsar__Error *error = call(a, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, "offset 0"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_exclusive_consumer_gets_its_permits_and_its_successor_the_rest),
        TEST(test_standby_continues_in_order_after_an_election),
        TEST(test_redelivery_keeps_the_order_and_takes_the_new_epoch),
        TEST(test_only_negative_acknowledgements_count_as_redeliveries),
        TEST(test_lower_priority_level_gets_only_what_the_best_one_has_no_permits_for),
        TEST(test_acknowledgement_counts_from_any_consumer_unless_it_is_early),
        TEST(test_delay_applies_only_to_shared_consumers),
        TEST(test_cumulative_acknowledgement_skips_a_message_that_was_delayed),
        TEST(test_consumer_whose_acknowledgements_skip_too_much_gets_an_error),
        TEST(test_failover_successor_gets_what_a_connected_predecessor_holds),
        TEST(test_late_cumulative_acknowledgement_skips_a_waiting_message),
        TEST(test_cumulative_acknowledgement_skips_a_message_that_the_client_drops),
        TEST(test_cumulative_acknowledgement_skips_what_a_priority_has_overtaken),
        TEST(test_ordered_consumer_that_loses_a_message_is_disconnected),
        TEST(test_seek_disconnects_all_consumers),
        TEST(test_acknowledgement_repeated_after_a_seek_has_no_effect),
        TEST(test_acknowledgement_overtaken_by_a_seek_has_no_effect),
        TEST(test_unsubscribe_needs_all_partitions_and_no_other_consumer),
        TEST(test_option_that_cannot_be_honoured_is_rejected),
        TEST(test_reader_continues_across_an_election_and_redelivers),
        TEST(test_reader_keeps_its_seek_and_the_id_of_a_batch),
        TEST(test_client_cannot_declare_the_queue_of_a_readers_seek),
        TEST(test_last_id_skips_markers_and_aborted_records),
        TEST(test_empty_value_in_a_compacted_topic_is_a_tombstone),
        TEST(test_go_reader_gets_the_batch_at_its_start_as_one_entry),
        TEST(test_ids_of_a_deleted_topic_precede_those_of_its_successor),
        TEST(test_ids_from_before_a_restore_precede_all_messages),
        TEST(test_node_stops_with_pending_requests),
        TEST(test_record_too_large_for_clients_fails_the_consumer_with_its_offset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
