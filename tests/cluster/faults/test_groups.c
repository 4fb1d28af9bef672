/* Tests consumer groups on real nodes. Every acknowledged record must be processed despite member and
 * coordinator failures. If members join and leave cleanly, no record may be processed twice. */
#include "client/cli/local/local.h"
#include "tests/cluster/support/consumer_workload.h"
#include "tests/cluster/support/harness.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PARTITIONS = 12, RATE = 2000, TIMEOUT_MS = 20000 };

/* A member whose connection is lost on a busy machine keeps its assignment. */
static const char *const patient[] = {"grace.ms", "60000", "session.timeout.ms", "60000", NULL};

struct fixture {
    struct local_cluster cluster;
    struct flotilla_client *client;
    char bootstrap[256];
    struct consumer_workload workload; /* Consumer workload of the current test. */
    bool has_workload;
};

static int set_up(void **state)
{
    struct fixture *s = calloc(1, sizeof(*s));
    char error[512] = "";
    *state = s;
    if (s == NULL || !local_scratch(&s->cluster, NODES)) {
        return -1;
    }
    local_bootstrap(&s->cluster, s->bootstrap, sizeof(s->bootstrap));
    return flotilla_client_create(&s->client, s->bootstrap, NULL, error, sizeof(error));
}

static int tear_down(void **state)
{
    struct fixture *s = *state;
    flotilla_client_destroy(s->client);
    local_destroy(&s->cluster);
    free(s);
    return 0;
}

/* Stops the consumer workload. This also runs after a failure, so leftover members cannot disturb the next
 * test. */
static int stop_workload(void **state)
{
    struct fixture *s = *state;
    if (s->has_workload) {
        consumer_workload_close(&s->workload);
    }
    s->has_workload = false;
    return 0;
}

GROUP_FIXTURE(set_up, tear_down);
TEST_FIXTURE(NULL, stop_workload);

static struct consumer_workload *start_workload(struct fixture *s, const char *topic,
                                                const char *const *options)
{
    char error[512] = "";
    if (flotilla_topic_create(s->client,
                              &FLOTILLA_TOPIC(.name = topic, .partitions = PARTITIONS, .replicas = 3),
                              TIMEOUT_MS, error, sizeof(error)) != 0) {
        fail_msg("%s", error);
    }
    s->workload = (struct consumer_workload){.bootstrap = s->bootstrap,
                                             .topic = topic,
                                             .group = topic,
                                             .partitions = PARTITIONS,
                                             .rate = RATE,
                                             .options = options};
    s->has_workload = true;
    assert_true(consumer_workload_start(&s->workload));
    return &s->workload;
}

static void wait_stable(struct consumer_workload *c)
{
    if (consumer_workload_wait_stable(c, consumer_workload_size(c), cli_now_ns(), TIMEOUT_MS) < 0) {
        fail_msg("%u members are not stable; %s", consumer_workload_size(c), c->error);
    }
}

static int join(struct consumer_workload *c, bool as_process)
{
    int member = consumer_workload_join(c, as_process);
    if (member == CONSUMER_WORKLOAD_NO_MEMBER) {
        fail_msg("%s", c->error);
    }
    return member;
}

static bool has_processed(void *data)
{
    const struct consumer_workload *c = data;
    return c->processed >= c->acknowledged / 2 && c->acknowledged >= RATE / 2;
}

static void finish(struct consumer_workload *c)
{
    uint64_t lost = consumer_workload_finish(c, TIMEOUT_MS);
    print_message("acknowledged %llu, processed %llu, duplicated %llu, lost %llu\n",
                  (unsigned long long)c->acknowledged, (unsigned long long)c->processed,
                  (unsigned long long)c->duplicates, (unsigned long long)lost);
    assert_string_equal(c->error, "");
    assert_true(c->acknowledged > 0);
    assert_int_equal(lost, 0);
}

TEST(test_records_are_processed_once_when_members_join_and_leave_cleanly)
{
    struct consumer_workload *c = start_workload(*state, "in-order", patient);
    static const unsigned sizes[] = {1, 3, 6, 14, 4, 2};
    int members[16];
    unsigned size = 0;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        while (size < sizes[i]) {
            members[size++] = join(c, false);
        }
        while (size > sizes[i]) {
            assert_true(consumer_workload_leave(c, members[--size]));
        }
        wait_stable(c); /* With 14 members and 12 partitions, two members are idle. */
    }
    wait_until(has_processed, c, TIMEOUT_MS, "records are processed");
    finish(c);
    assert_int_equal(c->duplicates, 0);
}

TEST(test_killed_member_is_replaced)
{
    struct consumer_workload *c = start_workload(*state, "killed", NULL);
    join(c, false);
    join(c, false);
    int victim = join(c, true);
    wait_stable(c);
    wait_until(has_processed, c, TIMEOUT_MS, "records are processed");
    consumer_workload_watch(c);
    assert_true(consumer_workload_signal(c, victim, SIGKILL));
    double ms = consumer_workload_wait_taken_over(c, victim, TIMEOUT_MS);
    print_message("taken over after %.0f ms\n", ms);
    assert_true(ms >= 0);
    wait_stable(c);
    finish(c);
}

/* When the frozen member resumes, its commits are rejected and it rejoins as a new member. */
TEST(test_frozen_member_is_replaced_and_rejoins)
{
    static const char *const options[] = {"session.timeout.ms", "1500", NULL};
    struct consumer_workload *c = start_workload(*state, "frozen", options);
    join(c, false);
    int victim = join(c, true);
    wait_stable(c);
    wait_until(has_processed, c, TIMEOUT_MS, "records are processed");
    consumer_workload_watch(c);
    assert_true(consumer_workload_signal(c, victim, SIGSTOP));
    double ms = consumer_workload_wait_taken_over(c, victim, TIMEOUT_MS);
    print_message("taken over after %.0f ms\n", ms);
    assert_true(ms >= 0);
    assert_true(consumer_workload_signal(c, victim, SIGCONT));
    wait_stable(c);
    finish(c);
}

static unsigned coordinator(struct fixture *s, const char *group)
{
    const struct flotilla_topic_info *info = NULL;
    assert_int_equal(flotilla_topic_describe(s->client, "__consumer_offsets", TIMEOUT_MS, &info, NULL, 0), 0);
    unsigned node =
        info->partitions[flotilla_group_partition(group, (int32_t)info->partition_count)]->leader_id;
    flotilla_result_free(info);
    return node;
}

/* ---- tests with individual consumers ---- */

struct reader {
    struct flotilla_consumer *consumer;
    unsigned events[3]; /* Event counts, indexed by enum flotilla_rebalance. */
    long records;
};

static void count_rebalance(void *data, struct flotilla_consumer *consumer, enum flotilla_rebalance event,
                            const struct flotilla_partition *const *partitions, size_t count)
{
    struct reader *r = data;
    (void)consumer, (void)partitions, (void)count;
    r->events[event]++;
}

static void open_reader(struct reader *r, struct fixture *s, const char *topic, const char *pattern,
                        const char *const *options)
{
    struct flotilla_options *o = flotilla_options_create();
    char error[512] = "";
    memset(r, 0, sizeof(*r));
    for (; *options != NULL; options += 2) {
        assert_int_equal(flotilla_options_set(o, options[0], options[1], error, sizeof(error)), 0);
    }
    assert_int_equal(flotilla_consumer_create(&r->consumer, s->client, o, error, sizeof(error)), 0);
    assert_int_equal(
        flotilla_consumer_join(r->consumer,
                               &FLOTILLA_SUBSCRIPTION(.topics = &topic, .topic_count = topic != NULL,
                                                      .pattern = pattern, .rebalance_cb = count_rebalance,
                                                      .data = r),
                               error, sizeof(error)),
        0);
    flotilla_options_destroy(o);
}

static void drain_reader(struct reader *r)
{
    struct flotilla_batch *batch;
    for (int status;
         (status = flotilla_consumer_poll(r->consumer, 0, &batch, NULL, 0)) != FLOTILLA_ERR_TIMED_OUT;) {
        assert_int_equal(status, 0);
        while (flotilla_batch_next(batch) != NULL) {
            r->records++;
        }
        flotilla_batch_release(batch);
    }
}

struct expected_assignment {
    struct reader *readers;
    size_t count;
    size_t partitions; /* Expected total number of partitions assigned to the readers. */
};

static bool is_assigned(void *data)
{
    const struct expected_assignment *s = data;
    size_t owned = 0;
    bool stable = true;
    for (size_t i = 0; i < s->count; i++) {
        const struct flotilla_membership *m = NULL;
        assert_int_equal(flotilla_consumer_membership(s->readers[i].consumer, &m, NULL, 0), 0);
        drain_reader(&s->readers[i]); /* Runs the callbacks for that membership. */
        owned += m->partition_count;
        stable &= m->is_stable != 0;
        flotilla_result_free(m);
    }
    return stable && owned == s->partitions;
}

static void wait_assigned(struct reader *readers, size_t count, size_t partitions)
{
    struct expected_assignment s = {readers, count, partitions};
    wait_until(is_assigned, &s, TIMEOUT_MS, "every partition has a reader");
}

static void make_topic(struct fixture *s, const char *topic, uint32_t partitions)
{
    char error[512] = "";
    if (flotilla_topic_create(s->client,
                              &FLOTILLA_TOPIC(.name = topic, .partitions = partitions, .replicas = 3),
                              TIMEOUT_MS, error, sizeof(error)) != 0) {
        fail_msg("%s", error);
    }
}

TEST_WITH(test_restarted_static_member_keeps_assignment, NULL, NULL)
{
    static const char *const options[][5] = {{"group", "static", "group.instance.id", "a", NULL},
                                             {"group", "static", "group.instance.id", "b", NULL}};
    struct fixture *s = *state;
    struct reader readers[2];
    make_topic(s, "static", 4);
    open_reader(&readers[0], s, "static", NULL, options[0]);
    open_reader(&readers[1], s, "static", NULL, options[1]);
    wait_assigned(readers, 2, 4);
    unsigned before = readers[0].events[FLOTILLA_ASSIGNED] + readers[0].events[FLOTILLA_REVOKED];
    flotilla_consumer_destroy(readers[1].consumer);
    open_reader(&readers[1], s, "static", NULL, options[1]);
    wait_assigned(readers, 2, 4);
    assert_int_equal(readers[0].events[FLOTILLA_ASSIGNED] + readers[0].events[FLOTILLA_REVOKED], before);
    assert_int_equal(flotilla_consumer_leave(readers[1].consumer, TIMEOUT_MS, NULL, 0), 0);
    wait_assigned(readers, 1, 4);
    flotilla_consumer_destroy(readers[1].consumer);
    flotilla_consumer_destroy(readers[0].consumer);
}

TEST_WITH(test_pattern_subscription_gets_new_partitions, NULL, NULL)
{
    static const char *const options[] = {"group", "pattern", NULL};
    struct fixture *s = *state;
    struct reader readers[2];
    make_topic(s, "pick.one", 2);
    open_reader(&readers[0], s, NULL, "pick.*", options);
    open_reader(&readers[1], s, NULL, "pick.*", options);
    wait_assigned(readers, 2, 2);
    make_topic(s, "pick.two", 3);
    wait_assigned(readers, 2, 5);
    assert_int_equal(flotilla_topic_alter(s->client, &FLOTILLA_TOPIC(.name = "pick.one", .partitions = 4),
                                          TIMEOUT_MS, NULL, 0),
                     0);
    wait_assigned(readers, 2, 7);
    flotilla_consumer_destroy(readers[1].consumer);
    wait_assigned(readers, 1, 7);
    flotilla_consumer_destroy(readers[0].consumer);
}

/* In at-most-once mode, a batch is committed before the poll returns it. */
TEST_WITH(test_at_most_once_consumer_commits_before_delivery, NULL, NULL)
{
    static const char *const options[] = {"group", "most", "processing", "at-most-once", NULL};
    struct fixture *s = *state;
    struct reader r;
    struct flotilla_producer *producer;
    make_topic(s, "most", 1);
    assert_int_equal(flotilla_producer_create(&producer, s->client, NULL, NULL, NULL, NULL, 0), 0);
    for (int i = 0; i < 10; i++) {
        assert_int_equal(flotilla_produce_sync(producer, "most", 0,
                                               &FLOTILLA_NEW_RECORD(.value = "x", .value_size = 1), NULL,
                                               NULL, 0),
                         0);
    }
    flotilla_producer_destroy(producer);
    open_reader(&r, s, "most", NULL, options);
    struct flotilla_batch *batch;
    flotilla_consumer_poll(r.consumer, TIMEOUT_MS, &batch, NULL, 0);
    assert_non_null(batch);
    const struct flotilla_offsets *offsets = NULL;
    assert_int_equal(flotilla_group_offsets(s->client, "most", "most", TIMEOUT_MS, &offsets, NULL, 0), 0);
    assert_int_equal(offsets->count, 1);
    assert_true(offsets->offsets[0]->offset > flotilla_batch_offset(batch));
    flotilla_result_free(offsets);
    flotilla_batch_release(batch);
    flotilla_consumer_destroy(r.consumer);
    /* The batch was not read, so the member has moved the offset back. */
    assert_int_equal(flotilla_group_offsets(s->client, "most", "most", TIMEOUT_MS, &offsets, NULL, 0), 0);
    assert_int_equal(offsets->offsets[0]->offset, 0);
    flotilla_result_free(offsets);
}

TEST(test_coordinator_kill_causes_no_rebalance)
{
    struct fixture *s = *state;
    struct consumer_workload *c = start_workload(s, "coordinator", patient);
    for (int i = 0; i < 3; i++) {
        join(c, false);
    }
    wait_stable(c);
    wait_until(has_processed, c, TIMEOUT_MS, "records are processed");
    unsigned rebalances = consumer_workload_rebalances(c), node = coordinator(s, c->group);
    assert_true(local_signal(&s->cluster, node, SIGKILL));
    assert_true(consumer_workload_wait_commit(c, cli_now_ns(), TIMEOUT_MS) >= 0);
    wait_stable(c);
    assert_true(local_wait_down(&s->cluster, node, TIMEOUT_MS));
    assert_true(local_start_node(&s->cluster, node));
    assert_true(local_wait_ready(&s->cluster, 30000));
    assert_true(consumer_workload_wait_commit(c, cli_now_ns(), TIMEOUT_MS) >= 0);
    wait_stable(c);
    assert_int_equal(consumer_workload_rebalances(c), rebalances);
    finish(c);
    assert_int_equal(c->duplicates, 0);
}
