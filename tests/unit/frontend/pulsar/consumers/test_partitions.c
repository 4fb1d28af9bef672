/* Tests that Pulsar's subscriptions exist per partition, and how clients learn of new partitions and topics.
 */
#include "node/service/admin/admin.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

#define PREFIX "persistent://public/default/"

static void run(const char *operation, const char *arguments)
{
    local_nodes_connect(cluster, 0, &admin);
    assert_int_equal(client_run(&admin, NULL, operation, "%s", arguments), 0);
    client_close(&admin);
}

static void on_changed(struct admin_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = req;
}

static void set_partitions(const char *topic, uint32_t count)
{
    struct admin_req req = {0};
    bool exists = view_visible_topic(&visitor.session, topic, strlen(topic)) != NULL;
    (exists ? admin_alter_topic : admin_create_topic)(
        &visitor.session, &req, &(struct topic_spec){.name = topic, .partitions = count}, on_changed);
    AWAIT(req.data != NULL);
}

static void subscribe_to(const char *topic, bool starts_at_earliest)
{
    Pulsar__Subscribe s = SUBSCRIPTION(SHARED);
    s.topic = PULSAR_TEXT(topic);
    s.starts_at_earliest = starts_at_earliest;
    subscribe(a, s, 10);
}

static struct queue_stats stats_of_wide(void)
{
    return visitor_describe(
        &visitor, metadata_queue(view_metadata(visitor.session.service), VHOST_DEFAULT, "pulsar:wide:s")->id);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_second_partition_starts_at_earliest_after_latest)
{
    open_producer(b, "wide-partition-1");
    send_empty(b, 1);
    subscribe_to("wide-partition-0", false);
    close_consumer(a);
    subscribe_to("wide-partition-1", true);
    EXPECT(a, 0);
}

TEST(test_partition_has_no_messages_before_its_first_consumer)
{
    subscribe_to("wide-partition-0", true);
    close_consumer(a);
    open_producer(b, "wide-partition-1");
    send_empty(b, 2);
    assert_int_equal(stats_of_wide().ready, 0);
    run("trimTopic", "{'topic': 'wide', 'to': 'end'}");
    send_empty(b, 1);
    subscribe_to("wide-partition-1", false);
    send_empty(b, 1);
    EXPECT(a, 3);
    struct queue_stats stats = stats_of_wide();
    assert_int_equal(stats.published, 1);
    assert_int_equal(stats.lost + stats.purged, 0);
}

TEST(test_unsubscribe_of_the_only_subscribed_partition_deletes_the_queue)
{
    subscribe_to("wide-partition-1", true);
    assert_non_null(call(a, TYPE(UNSUBSCRIBE), &(Pulsar__Unsubscribe)PULSAR__UNSUBSCRIBE__INIT)->success);
    assert_false(has_queue("pulsar:wide:s"));
}

TEST(test_initial_subscription_of_a_producer_keeps_its_partition)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT("wide-partition-1");
    producer.initial_subscription = PULSAR_TEXT("s");
    assert_non_null(call(b, TYPE(PRODUCER), &producer)->producer_success);
    send_empty(b, 1);
    subscribe_to(producer.topic, false);
    EXPECT(a, 0);
}

TEST(test_growth_from_one_partition_ends_the_clients_and_keeps_the_messages)
{
    subscribe_to("t", false);
    open_producer(b, "t");
    set_partitions("t", 2);
    assert_non_null(receive(a)->close_consumer);
    assert_non_null(receive(b)->close_producer);
    assert_int_equal(rejection_of(a, SUBSCRIPTION(SHARED)), PULSAR__CODE__TOPIC_NOT_FOUND);
    open_producer(b, "t-partition-1");
    send_empty(b, 1);
    subscribe_to("t-partition-1", false);
    set_partitions("t", 3);
    EXPECT(a, 0);
}

static const Pulsar__Command *watch(uint64_t id, const char *pattern)
{
    Pulsar__WatchTopics request = PULSAR__WATCH_TOPICS__INIT;
    request.watcher_id = id;
    request.namespace_name = PULSAR_TEXT("public/default");
    request.pattern = PULSAR_TEXT(pattern);
    return call(b, TYPE(WATCH_TOPICS), &request);
}

static void expect_change(size_t added, size_t deleted, const char *first)
{
    const Pulsar__TopicsChange *change = receive(b)->topics_change;
    assert_non_null(change);
    assert_int_equal(change->n_added, added);
    assert_int_equal(change->n_deleted, deleted);
    assert_string_equal(added > 0 ? change->added[0] : change->deleted[0], first);
}

TEST(test_watcher_gets_the_changes_of_matching_topics)
{
    assert_int_equal(watch(0, PREFIX "(?!t).*")->error->code, PULSAR__CODE__NOT_ALLOWED);
    assert_int_equal(watch(0, "\\Q" PREFIX "t\\E")->watch_topics_response->n_topics, 1);
    assert_int_equal(watch(0, "(?i)persistent://.*/W[a-z]+")->watch_topics_response->n_topics, 2);
    set_partitions("other", 1);
    set_partitions("x__y__west", 1);
    set_partitions("west", 1);
    expect_change(1, 0, PREFIX "west");
    set_partitions("west", 2);
    expect_change(0, 1, PREFIX "west");
    expect_change(2, 0, PREFIX "west-partition-0");
    set_partitions("west", 3);
    expect_change(1, 0, PREFIX "west-partition-2");
    run("deleteTopic", "{'topic': 'west'}");
    expect_change(0, 3, PREFIX "west-partition-0");
    assert_non_null(
        call(b, TYPE(CLOSE_WATCHER), &(Pulsar__CloseWatcher)PULSAR__CLOSE_WATCHER__INIT)->success);
    set_partitions("west", 1);
    expect_silence(b);
}

TEST(test_watch_fails_if_its_pattern_cannot_decide_a_name)
{
    char name[201] = {0};
    set_partitions(memset(name, 'a', sizeof name - 1), 1);
    assert_non_null(watch(0, ".*.+.*.+.*.+.*.+z|.*/a*")->error);
}
