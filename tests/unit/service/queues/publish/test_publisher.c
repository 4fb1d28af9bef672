/* Tests publishers and reply addresses on three simulated nodes. */
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/pace.h"
#include "node/monitor/monitor.h"
#include "node/partition/internal.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queue_router/reply.h"
#include "proto/partitioner.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

enum { MIB = 1024 * 1024 };

static struct record_header header(const char *name, const char *value)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
}

static void publish_with_header(const char *name, const char *value)
{
    const struct record_header h = header(name, value);
    test_publish_one(p,
                     (struct publication){.routing_key = "q", .record = {.headers = &h, .header_count = 1}});
}

static void create_test_topic(uint32_t partitions)
{
    struct client c;
    uint8_t id[TOPIC_ID_SIZE];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", partitions, 3, id);
    client_close(&c);
}

static void reopen_publisher(struct publisher_options options)
{
    publisher_destroy(p->publisher);
    test_publisher_open(p, &f.at[f.follower], options);
}

static uint64_t ready(uint64_t queue_id)
{
    return visitor_describe(&f.at[f.follower], queue_id).ready;
}

static double metric(const char *name)
{
    return local_nodes_metric(cluster, f.follower, name);
}

TEST(test_publish_on_follower_is_delivered_in_order)
{
    router_fixture_declare(&f, "");
    p->padding = 1000;
    test_publish(p, "q", 3000);
    test_publisher_confirm(p);
    assert_int_equal(ready(f.queue_id), 3000);
    test_consume(r, &f.at[f.other_follower], f.queue_id, 0);
    test_receiver_expect_in_order(r, 3000);
    assert_string_equal(r->last_record, "");
    assert_true(metric("flotilla_queue_publishes_confirmed_total") == 3000);
    assert_true(metric("flotilla_queue_publish_bytes") == 0);
}

TEST(test_publish_largest_message_is_delivered)
{
    router_fixture_declare(&f, "");
    p->padding = MESSAGE_BODY_MAX - 4;
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    p->padding++;
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_TOO_LARGE);
    test_consume(r, &f.at[f.other_follower], f.queue_id, 0);
    test_receiver_expect_in_order(r, 1);
}

TEST(test_publish_replaces_reserved_headers)
{
    router_fixture_declare(&f, "");
    visitor_bind(&f.at[0], "amq.direct", "q", "rk");
    const struct record_header headers[] = {header(HEADER_EXCHANGE, "forged"), header("a", "1"),
                                            header("flotilla-relocated", "7"), header(HEADER_KEY, "k"),
                                            header("flotilla-dead-chain", "1@1")};
    test_publish_one(p, (struct publication){.exchange = "amq.direct",
                                             .routing_key = "rk",
                                             .record = {.headers = headers, .header_count = 5}});
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect(r, 1);
    assert_string_equal(r->last_record, "k;a=1;flotilla-exchange=amq.direct;flotilla-routing-key=rk");
}

TEST(test_publish_with_cc_and_bcc_reaches_each_queue_once)
{
    router_fixture_declare(&f, "");
    uint64_t copy = visitor_declare(&f.at[0], "copy", ""), blind = visitor_declare(&f.at[0], "blind", "");
    const struct record_header cc = header(HEADER_CC, "copy");
    test_publish_one(p, (struct publication){.routing_key = "q",
                                             .hidden_keys = (const char *[]){"blind", "q"},
                                             .hidden_key_count = 2,
                                             .record = {.headers = &cc, .header_count = 1}});
    test_publisher_confirm(p);
    assert_true(ready(f.queue_id) == 1 && ready(copy) == 1 && ready(blind) == 1);
}

TEST(test_publish_to_fanout_reaches_each_kind_of_queue)
{
    create_test_topic(2);
    router_fixture_declare(&f, "");
    uint64_t a = visitor_declare(&f.at[0], "a", "topic=t"), b = visitor_declare(&f.at[0], "b", "topic=t");
    uint64_t exclusive = visitor_declare_exclusive(&f.at[f.leader], "x");
    for (const char *const *name = (const char *[]){"q", "a", "b", "x", NULL}; *name != NULL; name++)
        visitor_bind(&f.at[f.leader], "amq.fanout", *name, "");
    for (unsigned i = 0; i < 10; i++)
        test_publish_one(p, (struct publication){.exchange = "amq.fanout", .routing_key = ""});
    test_publisher_confirm(p);
    assert_true(ready(f.queue_id) == 10 && ready(a) == 10 && ready(b) == 10);
    test_consume(r, &f.at[f.leader], exclusive, 0);
    test_receiver_expect_in_order(r, 10);
}

TEST(test_publish_over_topic_limit_fails_alone)
{
    create_test_topic(1);
    router_fixture_declare(&f, "topic=t");
    for (unsigned i = 0; i < 5; i++) {
        p->padding = i == 2 ? 2 * MIB : MIB / 2;
        test_publish_to_topic(p, "t", 1);
    }
    test_publisher_await(p);
    for (unsigned i = 0; i < 5; i++)
        assert_int_equal(p->status[i], i == 2 ? ERR_TOO_LARGE : 0);
    assert_int_equal(ready(f.queue_id), 4);
}

TEST(test_publish_with_key_selects_kafka_partition)
{
    router_fixture_declare(&f, "partitions=4");
    char keys[16][4];
    for (unsigned i = 0; i < 16; i++) {
        snprintf(keys[i], sizeof keys[i], "k%u", i);
        publish_with_header(HEADER_KEY, keys[i]);
    }
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect(r, 16);
    for (unsigned i = 0; i < 16; i++) {
        const char *key = keys[r->messages[i].number];
        assert_int_equal(r->messages[i].ref.partition, partition_for_key(key, strlen(key), 4));
    }
}

TEST(test_publish_without_route_is_returned_if_mandatory)
{
    router_fixture_declare(&f, "");
    test_publish_one(p, (struct publication){.routing_key = "absent", .is_mandatory = true});
    test_publish(p, "q", 1);
    test_publish(p, "absent", 1);
    test_publish_one(p, (struct publication){.exchange = "absent", .routing_key = "q"});
    test_publish(p, "q", 1);
    test_publisher_await(p);
    const int expected[] = {ERR_NO_ROUTE, 0, 0, ERR_UNKNOWN_EXCHANGE, 0};
    assert_memory_equal(p->status, expected, sizeof expected);
    assert_int_equal(ready(f.queue_id), 2);
    assert_true(metric("flotilla_queue_publishes_unroutable_total") == 2);
}

TEST(test_publish_on_stale_node_catches_up_and_keeps_order)
{
    router_fixture_declare(&f, "");
    visitor_declare(&f.at[0], "late", "");
    sim_host_isolate(cluster->hosts[f.follower]);
    visitor_bind(&f.at[f.leader], "amq.direct", "q", "rk");
    test_publish_one(
        p, (struct publication){.exchange = "amq.direct", .routing_key = "rk", .is_mandatory = true});
    test_publish(p, "q", 1);
    router_fixture_run(&f, SETTLE_MS);
    sim_heal_all(cluster->sim);
    test_publisher_confirm(p);
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect_in_order(r, 2);
}

TEST(test_publisher_that_stops_at_error_discards_later_messages)
{
    router_fixture_declare(&f, "");
    session_set_user(&f.at[f.follower].session, "alice");
    reopen_publisher((struct publisher_options){.stops_at_error = true});
    test_publish(p, "q", 1);
    const struct record_header user = header(HEADER_USER, "mallory");
    test_publish_one(p, (struct publication){.routing_key = "q",
                                             .record = {.headers = &user, .header_count = 1},
                                             .has_user_property = true});
    test_publish(p, "q", 1);
    test_publisher_await(p);
    const int expected[] = {0, ERR_INVALID_ARGUMENT, ERR_CANCELED};
    assert_memory_equal(p->status, expected, sizeof expected);
    assert_int_equal(ready(f.queue_id), 1);
}

TEST(test_publish_with_delay_is_delayed_unless_ordered)
{
    router_fixture_declare(&f, "");
    visitor_declare(&f.at[0], "ordered", "order=key");
    test_publish_one(p, (struct publication){.routing_key = "q", .delay_ms = 5000});
    test_publish_one(p, (struct publication){.routing_key = "ordered", .delay_ms = 5000});
    assert_int_equal(test_publisher_await(p), ERR_INVALID_ARGUMENT);
    test_consume(r, &f.at[0], f.queue_id, 0);
    router_fixture_run(&f, 4000);
    assert_int_equal(r->count, 0);
    test_receiver_expect_in_order(r, 1);
}

TEST(test_publish_to_full_queue_rejects_the_excess)
{
    router_fixture_declare(&f, "max-length=3 overflow=reject-publish");
    test_publish(p, "q", 5);
    test_publisher_await(p);
    assert_non_null(strstr(p->error, "raise its max-length"));
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect_in_order(r, 3);
    test_publish(p, "q", 1);
    test_publisher_await(p);
    const int expected[] = {0, 0, 0, ERR_QUEUE_FULL, ERR_QUEUE_FULL, 0};
    assert_memory_equal(p->status, expected, sizeof expected);
    test_receiver_expect(r, 4);
    assert_int_equal(r->messages[3].number, 5);
}

TEST(test_publish_to_full_queue_dead_letters_the_excess)
{
    router_fixture_declare(&f, "max-length=2 overflow=reject-publish-dlx dead-letter-queue=dead");
    uint64_t dead = visitor_declare(&f.at[0], "dead", "");
    test_publish(p, "q", 3);
    test_publisher_await(p);
    const int expected[] = {0, 0, ERR_QUEUE_FULL};
    assert_memory_equal(p->status, expected, sizeof expected);
    test_consume(r, &f.at[0], dead, 0);
    test_receiver_expect(r, 1);
    assert_int_equal(r->messages[0].number, 2);
}

TEST(test_publish_behind_waiting_dead_letters_names_the_limit)
{
    visitor_declare(&f.at[0], "full", "max-length=0 overflow=reject-publish");
    router_fixture_declare(&f, "ttl=10ms max-length=2 overflow=reject-publish dead-letter-queue=full");
    test_publish(p, "q", 2);
    test_publisher_confirm(p);
    router_fixture_run(&f, 1500);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).waiting, 2);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_QUEUE_FULL);
    assert_non_null(strstr(p->error, "max-length or max-bytes with dead letters that wait"));

    for (unsigned node = 0; node < 3; node++)
        limit_override(local_nodes_env(cluster, node), LIMIT_WAITING_DEAD_LETTERS, 2);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_QUEUE_FULL);
    assert_non_null(strstr(p->error, "waiting_dead_letters"));
}

TEST(test_publish_with_repeated_id_is_stored_once)
{
    router_fixture_declare(&f, "dedup-window=1m partitions=3");
    publish_with_header(HEADER_MESSAGE_ID, "a");
    publish_with_header(HEADER_MESSAGE_ID, "a");
    publish_with_header(HEADER_MESSAGE_ID, "b");
    test_publisher_confirm(p);
    publish_with_header(HEADER_MESSAGE_ID, "b");
    test_publisher_confirm(p);
    const bool expected[] = {false, true, false, true};
    assert_memory_equal(p->is_duplicate, expected, sizeof expected);
    assert_int_equal(ready(f.queue_id), 2);
}

TEST(test_publish_that_repeats_a_rejected_id_is_not_confirmed)
{
    router_fixture_declare(&f, "dedup-window=1m max-length=1 overflow=reject-publish");
    publish_with_header(HEADER_MESSAGE_ID, "a");
    test_publisher_confirm(p);
    publish_with_header(HEADER_MESSAGE_ID, "b");
    publish_with_header(HEADER_MESSAGE_ID, "b");
    test_publisher_await(p);
    assert_int_equal(p->status[1], ERR_QUEUE_FULL);
    assert_int_equal(p->status[2], ERR_QUEUE_FULL);
}

static void find_disk_alert(void *message, const struct alert *alert)
{
    if (strcmp(alert->rule->code, "disk_full") == 0)
        strcpy(message, alert->message);
}

TEST(test_backlog_of_transient_queue_fills_the_disk_and_arrives)
{
    router_fixture_declare(&f, "");
    uint64_t queue_id = visitor_declare_exclusive(&f.at[f.leader], "x");
    sim_disk_capacity(cluster->hosts[f.leader], 160 * MIB);
    router_fixture_run(&f, 10000); /* The node measures its disk. */
    p->padding = MIB;
    do
        test_publish(p, "x", 1);
    while (test_publisher_await(p) == 0);
    assert_int_equal(p->status[p->sent - 1], ERR_READ_ONLY);
    assert_true(local_nodes_metric(cluster, f.leader, "flotilla_queue_transient_disk_bytes") > 32 * MIB);

    char message[ALERT_MESSAGE_SIZE] = "";
    router_fixture_run(&f, 10000);
    monitor_each_alert(monitoring_of(f.at[f.follower].session.service)->monitor, &f.at[f.follower].session,
                       find_disk_alert, message);
    assert_non_null(strstr(message, "the largest data: queue 'x' in vhost '/'"));
    assert_non_null(strstr(message, "`flotilla queue purge x --vhost / --all`"));

    test_consume(r, &f.at[f.leader], queue_id, 0);
    test_receiver_expect_in_order(r, p->sent - 1);
    test_settle(r, p->sent - 1, OUTCOME_DONE);
    router_fixture_run(&f, 2000);
    assert_int_equal(local_nodes_metric(cluster, f.leader, "flotilla_queue_transient_disk_bytes"), 0);
    test_publish(p, "x", 1);
    assert_int_equal(test_publisher_await(p), 0);
}

TEST(test_publish_to_deleted_queue_succeeds)
{
    router_fixture_declare(&f, "replicas=1");
    sim_host_freeze(cluster->hosts[f.leader]);
    test_publish(p, "q", 2);
    struct call_outcome outcome = {0};
    struct inspect_req req = {.data = &outcome};
    queue_delete_if(&f.at[f.other_follower].session, &req, f.queue_id, false, false, on_inspected);
    assert_int_equal(await_call(cluster, &outcome), 0);
    test_publisher_confirm(p);
    sim_host_thaw(cluster->hosts[f.leader]);
}

TEST(test_publish_after_timeout_continues_without_duplicates)
{
    router_fixture_declare(&f, "replicas=1");
    reopen_publisher((struct publisher_options){.timeout_ms = 2000});
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    local_nodes_stop_node(cluster, f.leader, false);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_TIMED_OUT);
    AWAIT(metric("flotilla_queue_publish_bytes") == 0);
    local_nodes_start_node(cluster, f.leader);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_publish(p, "q", 2);
    assert_int_equal(test_publisher_await(p), 0);
    test_receiver_expect(r, 3);
    assert_true(r->messages[1].number == 2 && r->messages[2].number == 3);
}

TEST(test_publish_after_lost_batch_starts_new_epoch)
{
    router_fixture_declare(&f, "replicas=1");
    reopen_publisher((struct publisher_options){.timeout_ms = 500});
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    local_nodes_disable_relays(cluster);
    sim_link_cut(cluster->hosts[f.follower], cluster->hosts[f.leader]);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), ERR_TIMED_OUT);
    router_fixture_run(&f, 2000);
    sim_link_reset(cluster->hosts[f.follower], cluster->hosts[f.leader]);
    sim_heal_all(cluster->sim);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), 0);
    test_receiver_expect(r, 2);
    assert_int_equal(r->messages[1].number, 2);
}

TEST(test_publisher_of_stalled_queue_is_full_and_others_continue)
{
    router_fixture_declare(&f, "replicas=1");
    uint64_t healthy = visitor_declare_exclusive(&f.at[f.follower], "healthy");
    local_nodes_stop_node(cluster, f.leader, false);
    for (unsigned i = 1; i < FIXTURE_PUBLISHERS; i++) {
        struct test_publisher *stalled = &f.publishers[i];
        test_publisher_open(stalled, &f.at[f.follower], (struct publisher_options){0});
        stalled->padding = MIB;
        while (!publisher_is_full(stalled->publisher))
            test_publish(stalled, "q", 1);
    }
    assert_int_equal(f.publishers[FIXTURE_PUBLISHERS - 1].sent, 1);
    assert_false(publisher_is_full(p->publisher));
    test_publish(p, "healthy", 1);
    test_publisher_confirm(p);
    assert_true(p->writable_calls == 1 && ready(healthy) == 1);

    local_nodes_start_node(cluster, f.leader);
    for (unsigned i = 1; i < FIXTURE_PUBLISHERS; i++) {
        test_publisher_confirm(&f.publishers[i]);
        assert_int_equal(f.publishers[i].writable_calls, 1);
    }
}

TEST(test_publish_on_full_disk_waits_or_fails)
{
    router_fixture_declare(&f, "replicas=1");
    struct test_publisher *waiting = &f.publishers[1];
    test_publisher_open(waiting, &f.at[f.follower],
                        (struct publisher_options){.blocked = test_publisher_on_blocked});
    sim_disk_capacity(cluster->hosts[f.leader], 128 * MIB);
    router_fixture_run(&f, 10000); /* The node measures its disk. */
    p->padding = waiting->padding = MIB / 4;
    do
        test_publish(p, "q", 1);
    while (test_publisher_await(p) == 0);
    assert_int_equal(p->status[p->sent - 1], ERR_READ_ONLY);
    test_publish(waiting, "q", 2);
    AWAIT(waiting->is_blocked);
    test_publish(p, "q", 1); /* The blocked messages do not hold it back. */
    assert_int_equal(test_publisher_await(p), ERR_READ_ONLY);
    sim_disk_capacity(cluster->hosts[f.leader], UINT64_C(1) << 40);
    test_publisher_confirm(waiting);
    assert_false(waiting->is_blocked);
    assert_int_equal(ready(f.queue_id), p->sent - 2 + 2);
}

TEST(test_inbox_at_limit_on_definitions_is_retried_with_pauses)
{
    enum { QUEUES = 4 };
    static const char *const names[QUEUES] = {"a", "b", "c", "d"};
    create_test_topic(1);
    for (unsigned i = 0; i < QUEUES; i++) {
        visitor_declare(&f.at[0], names[i], "topic=t");
        test_publisher_open(&f.publishers[i], &f.at[0], (struct publisher_options){0});
    }
    struct env *env = local_nodes_env(cluster, 0);
    limit_override(env, LIMIT_DEFINITION_BYTES, 1);
    for (unsigned i = 0; i < QUEUES; i++)
        test_publish(&f.publishers[i], names[i], 1);
    for (unsigned i = 0; i < QUEUES; i++)
        test_publisher_confirm(&f.publishers[i]);
    assert_in_range(*limit_hits(env, LIMIT_DEFINITION_BYTES), 1, 100);
}

static int rejection;

static int reject_batch(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error)
{
    (void)data, (void)log_id, (void)purpose, (void)size;
    return rejection != 0 ? error_set(error, rejection, "limit and remedy") : 0;
}

TEST(test_publish_that_leader_keeps_rejecting_gets_the_reason)
{
    static const struct {
        int rejection, reported;
        bool is_repeated, blocks;
    } cases[] = {{ERR_LIMIT_REACHED, ERR_LIMIT_REACHED, false, false},
                 {ERR_QUEUE_STATE_FULL, ERR_LIMIT_REACHED, false, false},
                 {ERR_NO_SPACE, ERR_READ_ONLY, false, true},
                 {ERR_OVERLOADED, ERR_OVERLOADED, true, true},
                 {ERR_NOT_ENOUGH_REPLICAS, ERR_NOT_ENOUGH_REPLICAS, true, true}};
    router_fixture_declare(&f, "");
    struct test_publisher *waiting = &f.publishers[1];
    test_publisher_open(waiting, &f.at[f.follower],
                        (struct publisher_options){.blocked = test_publisher_on_blocked});
    for (unsigned i = 0; i < cluster->count; i++)
        cluster->nodes[i]->service.broker->options.admit = reject_batch;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t stored = ready(f.queue_id);
        router_fixture_run(&f, 1500); /* A pipelined batch would have an unknown outcome. */
        rejection = cases[i].rejection;
        test_publish(waiting, "q", 1);
        test_publish(p, "q", 1);
        router_fixture_run(&f, 2000);
        assert_int_equal(p->completed < p->sent, cases[i].is_repeated);
        router_fixture_run(&f, cases[i].is_repeated ? LOG_STALL_MS : 0);
        assert_int_equal(test_publisher_await(p), cases[i].reported);
        assert_string_equal(p->error, "limit and remedy");
        assert_int_equal(waiting->is_blocked, cases[i].blocks);
        rejection = 0;
        test_publish(p, "q", 1);
        assert_int_equal(test_publisher_await(p), 0);
        assert_int_equal(test_publisher_await(waiting), cases[i].blocks ? 0 : cases[i].reported);
        assert_int_equal(ready(f.queue_id), stored + 1 + cases[i].blocks);
    }
}

TEST(test_full_queue_does_not_hide_failure_of_another_queue)
{
    router_fixture_declare(&f, "replicas=1 max-length=0 overflow=reject-publish");
    unsigned stalled = visitor_find_leader(&f.at[0], visitor_declare(&f.at[0], "other", "replicas=1"));
    assert_int_not_equal(stalled, f.leader);
    cluster->nodes[stalled]->service.broker->options.admit = reject_batch;
    rejection = ERR_OVERLOADED;
    test_publish_one(p, (struct publication){.routing_key = "q",
                                             .hidden_keys = (const char *[]){"other"},
                                             .hidden_key_count = 1});
    assert_int_equal(test_publisher_await(p), ERR_OVERLOADED);
}

TEST(test_batch_is_not_stored_again_after_its_producer_expired)
{
    enum { EXPIRY_MS = 4000 };
    router_fixture_declare(&f, "replicas=1");
    struct broker *leader = cluster->nodes[f.leader]->service.broker;
    leader->options.producer_expiry_ms = cluster->nodes[f.follower]->config.producer_expiry_ms = EXPIRY_MS;
    const struct metadata *m = cluster_metadata(leader->cluster);
    struct partition *log = broker_partition(
        leader,
        metadata_topic_by_id(m, metadata_queue_by_id(m, f.queue_id)->topic_id)->partitions[0].raft_group_id);
    local_nodes_disable_relays(cluster);
    for (unsigned round = 0; round < 2; round++) { /* Only the first has sequence 0. */
        int64_t end = log->high_watermark;
        test_publish(p, "q", 1);
        while (log->high_watermark == end)
            sim_run_for(cluster->sim, 1000);
        sim_link_cut(cluster->hosts[f.leader], cluster->hosts[f.follower]);
        sim_link_reset(cluster->hosts[f.leader], cluster->hosts[f.follower]);
        router_fixture_run(&f, EXPIRY_MS + SETTLE_MS);
        producers_expire_idle(log);
        AWAIT(producer_table_own_count(log->producers) == 0);
        sim_heal_all(cluster->sim);
        int status = test_publisher_await(p);
        assert_int_equal(ready(f.queue_id), p->sent);
        assert_int_equal(status, ERR_TIMED_OUT);
        test_publish(p, "q", 1);
        assert_int_equal(test_publisher_await(p), 0);
    }
}

TEST(test_publisher_destroyed_still_stores_its_messages)
{
    router_fixture_declare(&f, "");
    test_publish(p, "absent", 1);
    test_publish(p, "q", 2);
    publisher_destroy(p->publisher);
    p->publisher = NULL;
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect(r, 2);
    assert_int_equal(p->completed, 0);
}

static void count_reply(void *data, const struct record *reply)
{
    unsigned *count = data;
    assert_int_equal(message_number(reply), (*count)++);
}

TEST(test_reply_reaches_address_on_another_node_until_it_closes)
{
    router_fixture_declare(&f, "");
    unsigned count = 0;
    struct reply_address *address = reply_address_open(&f.at[f.leader].session, count_reply, &count);
    char name[QUEUE_NAME_MAX + 1];
    snprintf(name, sizeof name, "%s", reply_address_name(address));
    p->padding = MIB;
    for (unsigned i = 0; i < 40; i++) { /* More than may be in flight. */
        test_publish(p, name, 1);
        AWAIT(count == p->sent);
    }
    reply_address_close(address);
    test_publish(p, name, 1);
    test_publish(p, REPLY_ADDRESS_PREFIX "malformed", 1);
    test_publisher_confirm(p);
    AWAIT(local_nodes_metric(cluster, f.leader, "flotilla_queue_replies_dropped_total") == 1);
    assert_true(count == 40 && metric("flotilla_queue_replies_dropped_total") == 1);
}

TEST(test_reply_dropped_at_the_limit_is_counted)
{
    enum { BURST = 5 };
    router_fixture_declare(&f, "");
    unsigned count = 0;
    struct reply_address *address = reply_address_open(&f.at[f.leader].session, count_reply, &count);
    for (unsigned i = 0; i < cluster->count; i++)
        limit_override(local_nodes_env(cluster, i), LIMIT_REPLY_BYTES, 1);
    test_publish(p, reply_address_name(address), BURST);
    test_publisher_confirm(p);
    AWAIT(count == 1);
    assert_int_equal(metric("flotilla_queue_replies_dropped_total"), BURST - 1);
    reply_address_close(address);
}

TEST(test_publish_without_route_on_cut_off_node_is_not_confirmed)
{
    router_fixture_declare(&f, "");
    reopen_publisher((struct publisher_options){.timeout_ms = 5000});
    sim_host_isolate(cluster->hosts[f.follower]);
    visitor_bind(&f.at[f.leader], "amq.direct", "q", "rk");
    test_publish_one(p, (struct publication){.exchange = "amq.direct", .routing_key = "rk"});
    assert_int_equal(test_publisher_await(p), ERR_TIMED_OUT);
    sim_heal_all(cluster->sim);
}

TEST(test_publish_whose_copies_exceed_the_limit_is_rejected)
{
    router_fixture_declare(&f, "");
    for (char name[] = "a"; name[0] < 'a' + 16; name[0]++) {
        visitor_declare_exclusive(&f.at[f.follower], name);
        visitor_bind(&f.at[f.follower], "amq.fanout", name, "");
    }
    visitor_bind(&f.at[f.follower], "amq.fanout", "q", "");
    p->padding = MESSAGE_BODY_MAX - 64;
    test_publish_one(p, (struct publication){.exchange = "amq.fanout", .routing_key = ""});
    assert_true(metric("flotilla_queue_publish_bytes") < MIB);
    assert_int_equal(test_publisher_await(p), ERR_TOO_LARGE);
}

TEST(test_dead_letter_without_route_is_dropped_after_catch_up)
{
    router_fixture_declare(&f, "max-length=0 dead-letter-exchange=amq.fanout");
    test_publish(p, "q", 3);
    test_publisher_confirm(p);
    router_fixture_run(&f, SETTLE_MS);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).dropped, 3);
}

static void on_bound(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

/* Binds distinct patterns that match every key, until the virtual host accepts no more. */
static void bind_costly_patterns(void)
{
    int status = 0;
    for (unsigned i = 0; i < 125 && status == 0; i++) {
        char pattern[QUEUE_NAME_MAX + 1], *end = stpcpy(pattern, "#.#.#");
        for (unsigned word = 0; word < 125; word++)
            end = stpcpy(end, word == i ? ".*" : ".#");
        struct call_outcome outcome = {0};
        struct definition_req req = {.data = &outcome};
        binding_add(&f.at[0].session, &req, VHOST_DEFAULT,
                    &(struct binding_meta){"amq.topic", "q", .routing_key = pattern}, on_bound);
        status = await_call(cluster, &outcome);
    }
    assert_int_equal(status, ERR_TOO_LARGE);
}

static uint64_t publish_costly_messages(enum sabotage sabotage)
{
    struct env *env = local_nodes_env(cluster, f.follower);
    env->sabotage = sabotage;
    for (unsigned i = 0; i < 40; i++)
        test_publish_one(p, (struct publication){.exchange = "amq.topic", .routing_key = "a.b.c"});
    test_publisher_confirm(p);
    env->sabotage = SABOTAGE_NONE;
    return pace_peak_cost(env);
}

TEST(test_costly_routing_takes_turns_up_to_a_limit)
{
    const char *keys[1000];
    router_fixture_declare(&f, "");
    bind_costly_patterns();
    assert_true(publish_costly_messages(SABOTAGE_NONE) < 3 * PACE_ITERATION_COST);
    assert_int_equal(ready(f.queue_id), 40);
    assert_true(publish_costly_messages(SABOTAGE_WORK_UNLIMITED) > 10 * PACE_ITERATION_COST);
    for (unsigned i = 0; i < 1000; i++)
        keys[i] = i < 900 ? "" : "a.b.c"; /* No pattern matches the former. */
    test_publish_one(
        p, (struct publication){
               .exchange = "amq.topic", .routing_key = "", .hidden_keys = keys, .hidden_key_count = 1000});
    assert_int_equal(test_publisher_await(p), ERR_TOO_LARGE);
    assert_int_equal(ready(f.queue_id), 80);
}
