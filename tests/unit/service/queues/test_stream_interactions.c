/* Tests where the index by subject meets transactions, dead letters, consumers and failing disks, on three
 * simulated nodes. Set SEED to vary the run. */
#include "node/partition/transactions.h"
#include "node/queue/stream/index_internal.h"
#include "node/service/admin/admin.h"
#include "node/service/data/partition_query.h"
#include "node/service/metadata_view.h"
#include "node/service/removal/stream_query.h"
#include "proto/util/memory.h"
#include "tests/unit/support/router_fixture.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0];
static struct test_producer producer;
static struct call_outcome outcome, answer;
static struct stream_result result;
static uint64_t seed = 144;

static const struct topic_meta *topic(void)
{
    return view_visible_topic(&f.at[0].session, "t", 1);
}

static struct partition *replica(unsigned node)
{
    return broker_partition(f.at[node].session.service->broker, topic()->partitions[0].raft_group_id);
}

static struct partition *leader(void)
{
    return replica(await_partition_leader(cluster, "t", 0));
}

static struct stream_index *index_of(struct partition *partition)
{
    return container_of(partition_gate_of(partition), struct stream_index, gate);
}

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static int try_configure(const char *name, const char *value)
{
    const struct topic_config_entry entry = {.name = name, .value = value};
    struct admin_req req = {0};
    admin_alter_topic(&f.at[0].session, &req,
                      &(struct topic_spec){.name = "t", .config = &entry, .config_count = 1}, on_changed);
    return await_call(cluster, &outcome);
}

static void configure(const char *name, const char *value)
{
    assert_int_equal(try_configure(name, value), 0);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        AWAIT(replica(i) != NULL && topic_config_equal(partition_config(replica(i)), &topic()->config));
}

/* Dead letters can reach a topic only as that of a stream queue. */
static int set_up(void **state)
{
    router_fixture_open(&f, seed++, false);
    *state = &f;
    visitor_declare(&f.at[0], "t", "stream=true");
    configure("retention.messages", "1000");
    test_publisher_open(p, &f.at[0], (struct publisher_options){0});
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void put(const char *subject, bool rolls_up)
{
    const struct record_header header = {HEADER_ROLLUP, strlen(HEADER_ROLLUP), (const void *)"all", 3};
    test_publish_one(p, (struct publication){.routing_key = subject,
                                             .record = {.headers = &header, .header_count = rolls_up},
                                             .topic = {.name = "t"}});
}

static void on_result(struct stream_call *call, int status, const struct stream_result *found)
{
    (void)call;
    answer = (struct call_outcome){true, status};
    result = *found;
}

static void start_call(struct stream_request request)
{
    static struct stream_call calls[2];
    static unsigned count;
    answer.is_done = false;
    assert_int_equal(stream_call_start(leader(), &calls[count++ % 2], &request, on_result), 0);
}

static uint64_t count_messages(void)
{
    start_call((struct stream_request){.action = STREAM_STATE});
    assert_int_equal(await_call(cluster, &answer), 0);
    return result.state.messages;
}

static void stall_leader(bool stalls)
{
    struct stream_index *x = index_of(leader());
    x->pager.is_loading = stalls;
    index_wake(x);
}

/* ---- transactions ---- */

static void send_in_transaction(unsigned count)
{
    test_producer_open(&producer, cluster, "shop", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&producer, 600000), 0);
    while (count-- > 0)
        assert_int_equal(test_producer_send(&producer, "t", 0), 0);
}

static void end_transaction(bool commits)
{
    assert_int_equal(test_producer_end(&producer, commits), 0);
    AWAIT(partition_last_stable_offset(leader()) == partition_high_watermark(leader()));
}

TEST(test_only_committed_transactions_displace_messages)
{
    configure("retention.messages", "2");
    put("a", false);
    test_publisher_confirm(p);
    send_in_transaction(3);
    assert_int_equal(count_messages(), 1);
    end_transaction(false);
    assert_true(count_messages() == 1 && result.state.first_offset == 0);
    send_in_transaction(3);
    end_transaction(true);
    assert_true(count_messages() == 2 && result.state.first_offset == 6);
    assert_int_equal(partition_first_offset(leader()), 6);
}

TEST(test_read_behind_open_transaction_is_not_stale)
{
    const struct stream_request last = {STREAM_LAST, .filters = "key", .filters_size = 4};
    put("key", false);
    test_publisher_confirm(p);
    send_in_transaction(1);
    start_call(last);
    assert_true(await_call(cluster, &answer) == 0 && result.offset == 0);

    put("key", false);
    test_publisher_confirm(p);
    start_call(last);
    router_fixture_run(&f, 500);
    assert_false(answer.is_done && result.offset == 0);
    assert_int_equal(count_messages(), 1); /* Other calls pass the waiting one. */
    end_transaction(false);
    AWAIT(result.offset == 2);
}

static void put_if_new(const char *subject)
{
    test_publish_one(p, (struct publication){.routing_key = subject,
                                             .topic = {.name = "t", .has_expected_subject_end = true}});
}

static void on_queried(struct partition_query *query, int status)
{
    (void)query;
    outcome = (struct call_outcome){true, status};
}

TEST(test_long_transaction_is_named_as_the_cause)
{
    const struct stream_request requests[] = {{STREAM_LAST, .end_offset = INT64_MAX},
                                              {STREAM_NEXT, .end_offset = INT64_MAX},
                                              {STREAM_GET, .offset = 2},
                                              {STREAM_LAST_OFFSETS, .end_offset = INT64_MAX},
                                              {STREAM_PURGE, .end_offset = INT64_MAX}};
    send_in_transaction(1);
    put("a", false);
    put_if_new("b");
    put("c", false);
    assert_int_equal(test_publisher_await(p), 0);
    assert_true(p->status[0] == 0 && p->status[1] == ERR_INVALID_TRANSACTION_STATE);
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        start_call(requests[i]);
        assert_int_equal(await_call(cluster, &answer), ERR_INVALID_TRANSACTION_STATE);
    }
    for (enum stream_action action = STREAM_DELETE; action <= STREAM_PURGE; action++) {
        struct partition_query query = {.topic = "t"};
        const struct stream_request request = {action, .offset = 2, .end_offset = INT64_MAX};
        stream_query_start(&f.at[0].session, &query, &request, on_queried);
        assert_int_equal(await_call(cluster, &outcome), ERR_INVALID_TRANSACTION_STATE);
    }
    end_transaction(false);
    router_fixture_run(&f, 3000);
    assert_int_equal(count_messages(), 2);

    send_in_transaction(1); /* A short one only delays the publish. */
    put_if_new("b");
    router_fixture_run(&f, 300);
    end_transaction(false);
    assert_int_equal(test_publisher_await(p), 0);
}

TEST(test_bucket_rejects_transactions)
{
    send_in_transaction(1);
    configure("retention.subject.messages", "1");
    put("a", false);
    test_publisher_confirm(p);
    start_call((struct stream_request){STREAM_SUBJECTS, .end_offset = INT64_MAX});
    assert_int_equal(await_call(cluster, &answer), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(test_producer_send(&producer, "t", 0), ERR_INVALID_ARGUMENT);
    end_transaction(false);
    assert_int_equal(count_messages(), 1);
    configure("retention.subject.messages", "-1");
    configure("retention.rollup", "true");
    send_in_transaction(0);
    assert_int_equal(test_producer_send(&producer, "t", 0), ERR_INVALID_ARGUMENT);
}

/* ---- dead letters ---- */

static void check_oversized_dead_letter(const char *discard)
{
    configure("retention.bytes", "2000");
    configure("retention.discard", discard);
    uint64_t id = visitor_declare(&f.at[0], "q", "dead-letter-queue=t");
    p->padding = 3000;
    test_publish(p, "q", 1);
    p->padding = 0;
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    test_consume(r, &f.at[0], id, 0);
    test_receiver_expect(r, 2);
    test_settle(r, 2, OUTCOME_DEAD);
    AWAIT(partition_high_watermark(leader()) > 0);
    configure("retention.bytes", "10000");
    AWAIT(partition_high_watermark(leader()) == 2);
    assert_int_equal(count_messages(), 2);
}

TEST(test_oversized_dead_letter_lets_others_pass)
{
    check_oversized_dead_letter("new");
}

TEST(test_oversized_dead_letter_is_not_displaced)
{
    check_oversized_dead_letter("old");
}

TEST(test_dead_letters_enter_as_far_as_they_fit)
{
    configure("retention.messages", "3");
    configure("retention.discard", "new");
    uint64_t id = visitor_declare(&f.at[0], "q", "dead-letter-queue=t");
    test_publish(p, "q", 8);
    test_publisher_confirm(p);
    test_consume(r, &f.at[0], id, 0);
    test_receiver_expect(r, 8);
    test_settle(r, 8, OUTCOME_DEAD);
    for (int64_t end = 3; end <= 9; end += 3) {
        AWAIT(partition_high_watermark(leader()) >= (end < 8 ? end : 8));
        router_fixture_run(&f, 2000);
        assert_int_equal(count_messages(), end < 8 ? 3 : 2);
        start_call((struct stream_request){STREAM_PURGE, .end_offset = INT64_MAX});
        assert_int_equal(await_call(cluster, &answer), 0);
    }
    assert_int_equal(partition_high_watermark(leader()), 8);
}

static void on_declared(struct definition_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

TEST(test_topic_that_awaits_its_queues_is_no_target_of_dead_letters)
{
    const struct topic_config_entry entries[] = {{.name = "retention.policy", .value = "interest"},
                                                 {.name = "retention.discard", .value = "new"}};
    configure("retention.discard", "new");
    assert_int_equal(try_configure("retention.policy", "interest"), ERR_INVALID_CONFIG);
    configure("retention.discard", "old");
    configure("retention.policy", "workqueue");
    assert_int_equal(try_configure("retention.discard", "new-per-subject"), ERR_INVALID_CONFIG);

    struct admin_req creation = {0};
    admin_create_topic(
        &f.at[0].session, &creation,
        &(struct topic_spec){.name = "u", .partitions = 1, .config = entries, .config_count = 2}, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    const struct queue_setting set[] = {{"stream", "true"}, {"topic", "u"}};
    const struct queue_declaration stream = {
        .vhost = VHOST_DEFAULT, .name = "s", .settings = set, .setting_count = 2};
    struct definition_req req = {0};
    queue_declare(&f.at[0].session, &req, &stream, on_declared);
    assert_int_equal(await_call(cluster, &outcome), ERR_INVALID_CONFIG);
}

/* ---- an index that is behind ---- */

TEST(test_stalled_index_confirms_nothing_beyond_a_limit)
{
    configure("retention.messages", "1");
    assert_int_equal(count_messages(), 0);
    stall_leader(true);
    put("a", false);
    put("a", false);
    router_fixture_run(&f, 5000);
    unsigned completed = p->completed;
    int64_t end = partition_high_watermark(leader());
    struct test_publisher *other = &f.publishers[1];
    test_publisher_open(other, &f.at[1], (struct publisher_options){0});
    test_publish_one(other, (struct publication){.routing_key = "b", .topic = {.name = "t"}});
    router_fixture_run(&f, 5000);
    int64_t later_end = partition_high_watermark(leader());
    stall_leader(false);
    assert_true(completed == 0 && later_end == end);
    test_publisher_confirm(p);
    test_publisher_confirm(other);
    assert_true(count_messages() == 1 && result.state.end_offset == 3);
}

TEST(test_nothing_is_appended_during_a_rebuild)
{
    configure("retention.messages", "1");
    put("a", false);
    test_publisher_confirm(p);
    intake_rebuild(index_of(leader()), PAGE_SIZE_SMALL, NULL);
    stall_leader(true);
    put("a", false);
    router_fixture_run(&f, 5000);
    int64_t end = partition_high_watermark(leader());
    stall_leader(false);
    assert_int_equal(end, 1);
    test_publisher_confirm(p);
    assert_int_equal(partition_first_offset(leader()), 1);
}

static int64_t fetched_offset; /* Of the first record, or -1. */

static void on_fetched(struct fetch_req *req, int status)
{
    struct batch_reader reader;
    struct record record;
    const struct slice *first = &req->read.slices[0];
    fetched_offset = -1;
    if (req->read.n > 0 && batch_reader_init(&reader, first->data, first->size, first->size) == 0) {
        fetched_offset = batch_reader_next(&reader, &record) == 1 ? record.offset : -1;
        batch_reader_close(&reader);
    }
    for (unsigned i = 0; i < req->read.n; i++)
        slice_unref(&req->read.slices[i]);
    outcome = (struct call_outcome){true, status};
}

static void start_fetch(unsigned node, int64_t offset)
{
    static struct fetch_req req;
    req = (struct fetch_req){.isolation = {.is_filtered = true}};
    outcome.is_done = false;
    (replica(node) == leader() ? partition_fetch : partition_fetch_follower)(replica(node), &req, offset,
                                                                             1 << 20, NULL, on_fetched);
}

TEST(test_fetch_gets_no_expired_message_before_its_removal)
{
    configure("retention.ms", "20000");
    put("old", false);
    test_publisher_confirm(p);
    router_fixture_run(&f, 19000);
    put("new", false);
    test_publisher_confirm(p);
    stall_leader(true);
    router_fixture_run(&f, 2000);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++) {
        start_fetch(i, 0);
        assert_int_equal(await_call(cluster, &outcome), ERR_NOT_LEADER);
        start_fetch(i, 1);
        assert_true(await_call(cluster, &outcome) == 0 && fetched_offset == 1);
    }
    start_fetch(await_partition_leader(cluster, "t", 0), 0);
    router_fixture_run(&f, 100);
    stall_leader(false);
    assert_true(await_call(cluster, &outcome) == 0 && fetched_offset == 1);
}

TEST(test_change_of_the_storage_type_counts_the_bytes_again)
{
    put("a", false);
    test_publisher_confirm(p);
    assert_int_equal(count_messages(), 1);
    uint64_t file_bytes = result.state.bytes;
    struct admin_req req = {0};
    admin_alter_topic(
        &f.at[0].session, &req,
        &(struct topic_spec){.name = "t", .management = {"test", .rules = RULE_COUNTS_MEMORY_SIZE}},
        on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    configure("retention.messages", "1000"); /* Waits for the replicas. */
    assert_true(count_messages() == 1 && result.state.bytes < file_bytes);
}

static void put_keys(const char *prefix, unsigned first, unsigned end)
{
    for (unsigned i = first; i < end; i++) {
        char subject[32];
        snprintf(subject, sizeof subject, "%s.%u", prefix, i);
        put(subject, false);
    }
    test_publisher_confirm(p);
}

static void expect_counts(uint64_t queue_id, uint64_t ready, uint64_t deleted)
{
    const struct queue_stats stats = visitor_describe(&f.at[0], queue_id);
    assert_int_equal(stats.ready, ready);
    assert_int_equal(stats.removed[QUEUE_RULE_DELETED], deleted);
    assert_false(stats.is_estimate || stats.has_estimated_totals);
}

static void on_transferred(void *data, int status)
{
    (void)data;
    outcome = (struct call_outcome){true, status};
}

static const struct queue_log_ops *real_ops;
static unsigned examined; /* Counting a record checks that it still exists. */

static int64_t count_examined(const struct queue_log *log, int64_t offset)
{
    examined++;
    return real_ops->skip_removed(log, offset);
}

static void elect_observed_leader(void)
{
    static struct queue_log_ops ops;
    const unsigned old = await_partition_leader(cluster, "t", 0), next = (old + 1) % LOCAL_NODES_MAX;
    struct queue_log *log = index_of(replica(next))->log;
    real_ops = log->ops;
    ops = *real_ops;
    ops.skip_removed = count_examined;
    log->ops = &ops;
    examined = 0;
    assert_int_equal(raft_group_transfer(partition_group(replica(old)), next + 1, on_transferred, NULL), 0);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_filtered_count_survives_elections_and_removals)
{
    enum { KEYS = 1000, UPDATES = 5 };
    configure("retention.messages", "100000");
    configure("retention.subject.messages", "1");
    uint64_t id = visitor_declare(&f.at[0], "q", "topic=t subjects=a.* count-backlog=true");
    put_keys("a", 0, KEYS);
    put_keys("b", 0, KEYS);
    expect_counts(id, KEYS, 0);
    for (unsigned i = 0; i < 3; i++) {
        put("b.500", false); /* It is in flight during the election. */
        if (i > 0)
            elect_observed_leader();
        expect_counts(id, KEYS, i * UPDATES);
        test_consume(r, &f.at[0], id, 2);
        test_receiver_expect(r, 2);
        test_receiver_close(r);
        put_keys("a", i * UPDATES, (i + 1) * UPDATES);
        put_keys("b", i * UPDATES, (i + 1) * UPDATES);
        expect_counts(id, KEYS, (i + 1) * UPDATES);
        assert_in_range(examined, i > 0, KEYS / 4);
    }
    put_keys("a", 0, 1); /* It replaces a record that an earlier leader has appended as an update. */
    expect_counts(id, KEYS, 3 * UPDATES + 1);
    start_call(stream_request_of(STREAM_PURGE, NULL));
    assert_int_equal(await_call(cluster, &answer), 0);
    expect_counts(id, 0, KEYS + 3 * UPDATES + 1);
}

TEST(test_consumer_gets_no_expired_message_while_index_is_behind)
{
    uint64_t id = visitor_declare(&f.at[0], "q", "topic=t");
    configure("retention.ms", "2000");
    put("a", false);
    test_publisher_confirm(p);
    stall_leader(true);
    router_fixture_run(&f, 2500);
    test_consume(r, &f.at[0], id, 0);
    router_fixture_run(&f, 500);
    stall_leader(false);
    put("a", false);
    test_receiver_expect(r, 1);
    assert_int_equal(r->messages[0].ref.offset, 1);
}

TEST(test_ignored_rollup_stays_ignored_after_a_rebuild)
{
    put("a", false);
    put("b", true);
    test_publisher_confirm(p);
    configure("retention.rollup", "true");
    assert_int_equal(count_messages(), 2);
    unsigned old = await_partition_leader(cluster, "t", 0);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        intake_rebuild(index_of(replica(i)), PAGE_SIZE_SMALL, NULL);
    assert_int_equal(count_messages(), 2);
    sim_host_isolate(cluster->hosts[old]);
    AWAIT(await_partition_leader(cluster, "t", 0) != old);
    assert_int_equal(count_messages(), 2);
    sim_heal_all(cluster->sim);
    put("c", true);
    test_publisher_confirm(p);
    assert_int_equal(count_messages(), 1);
}

TEST(test_index_recovers_from_full_disks)
{
    char subject[200];
    configure("retention.messages", "300");
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        index_of(replica(i))->shared->cache.limit_bytes = 12 * PAGE_SIZE_SMALL;
    for (unsigned i = 0; i < 600; i++) {
        snprintf(subject, sizeof subject, "%0150u", i);
        put(subject, false);
        sim_run_for(cluster->sim, 20000);
        for (unsigned node = 0; i == 400 && node < LOCAL_NODES_MAX; node++)
            sim_disk_capacity(cluster->hosts[node], 1);
    }
    router_fixture_run(&f, 5000);
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++)
        sim_disk_capacity(cluster->hosts[node], UINT64_C(1) << 40);
    test_publisher_await(p);
    router_fixture_run(&f, 10000);
    int64_t end = partition_high_watermark(leader()), kept = end < 300 ? end : 300;
    assert_int_equal(count_messages(), kept);
    assert_int_equal(partition_first_offset(leader()), end - kept);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        AWAIT(index_of(replica(i))->catalog.messages == (uint64_t)kept);
}

TEST(test_failing_file_stops_no_other_index)
{
    char text[4200];
    configure("retention.discard", "new"); /* Without a limit, the publishers do not wait for the index. */
    configure("retention.messages", "-1");
    put("a", false);
    test_publisher_confirm(p);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++) {
        struct stream_index *x = index_of(replica(i));
        x->shared->cache.limit_bytes = 12 * PAGE_SIZE_SMALL;
        snprintf(text, sizeof text, "%s/subjects.pages", x->log->directory);
        assert_int_equal(env_dir_create(x->log->env, x->log->directory), 0);
        assert_int_equal(env_dir_create(x->log->env, text), 0);
    }
    const struct topic_config_entry entry = {.name = "retention.messages", .value = "1000"};
    struct admin_req req = {0};
    visitor_declare(&f.at[0], "u", "stream=true");
    admin_alter_topic(&f.at[0].session, &req,
                      &(struct topic_spec){.name = "u", .config = &entry, .config_count = 1}, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    for (unsigned i = 0; i < 600; i++) {
        snprintf(text, sizeof text, "%0150u", i);
        test_publish_one(p,
                         (struct publication){.routing_key = text, .topic = {.name = i < 300 ? "t" : "u"}});
        if (i % 300 == 299)
            test_publisher_confirm(p);
    }
    uint64_t id = view_visible_topic(&f.at[0].session, "u", 1)->partitions[0].raft_group_id;
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++) {
        const struct stream_index *x = index_of(broker_partition(f.at[i].session.service->broker, id));
        AWAIT(x->catalog.messages == 300 && x->shared->cache.write_errors > 0);
        assert_true(x->shared->cache.dirty_bytes <= 32 * PAGE_SIZE_SMALL);
    }
}

/* Gives the leader the state of a restart with a checkpoint of an earlier term. */
static void load_old_checkpoint(int64_t end_offset)
{
    struct stream_index *x = index_of(leader());
    x->intake.loaded_end_offset = end_offset;
    x->intake.loaded_term = x->term - 1;
    x->term = 0;
    index_follow_term(x);
}

TEST(test_checkpoint_of_lost_records_stays_invalid)
{
    const struct stream_indexes *shared = index_of(leader())->shared;
    assert_int_equal(count_messages(), 0);
    load_old_checkpoint(2);
    for (unsigned i = 0; i < 3; i++)
        put("a", false);
    test_publisher_confirm(p);
    assert_true(count_messages() == 3 && shared->rebuilds == 1);
    load_old_checkpoint(2); /* A power loss has undone its removal, and the log has grown beyond it. */
    assert_true(count_messages() == 3 && shared->rebuilds == 2);
}

int main(int argc, char **argv)
{
    if (getenv("SEED") != NULL)
        seed = strtoull(getenv("SEED"), NULL, 0);
    printf("seed %llu\n", (unsigned long long)seed);
    return test_main(argc, argv);
}
