/* Tests that a denial reaches the application promptly, causes few retries, and ends when the right is
 * granted. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"
#include "tests/unit/client/helper_producer.h"
#include <string.h>

#define TYPE(name) (UINT64_C(1) << FRAME_##name)

enum { DENIED_SECONDS = 10 };

static const char *const in_a_group[] = {"group", "g1", NULL};

static void deny(struct network *n, uint64_t types, int error)
{
    n->broker.access.denied_types = types;
    n->broker.access.denial = error;
}

/* Grants all rights, and waits until the client no longer relies on the denial. */
static void grant(struct network *n)
{
    deny(n, 0, 0);
    network_run(n, 1000 * MS);
}

static uint64_t requests_sent(const struct network *n)
{
    struct flotilla_statistics statistics;

    core_statistics(n->core, &statistics);
    return statistics.requests;
}

/* ---- producers ---- */

TEST(test_denied_batches_fail_without_breaking_sequence)
{
    struct producer *p = producer_start(1, NULL);

    producer_send(p, 0);
    producer_await(p, 1, 20);
    deny(&p->n, TYPE(PRODUCE), ERR_TOPIC_DENIED);
    for (int i = 0; i < 3; i++) {
        producer_send(p, 100 + i);
        producer_await(p, 2 + i, 20);
        assert_int_equal(p->r.status[100 + i], ERR_TOPIC_DENIED);
    }
    assert_int_equal(p->n.broker.access.denials, 3);
    deny(&p->n, 0, 0);
    producer_send_range(p, 1, 5);
    producer_await(p, 8, 20);
    producer_check_log(p, 0, 0, 5);
    producer_stop(p);
}

TEST(test_producer_recovers_after_denied_producer_id)
{
    struct producer *p = producer_create(1, NULL);

    deny(&p->n, TYPE(INIT_PRODUCER), ERR_CLUSTER_DENIED);
    producer_open(p);
    for (int i = 0; i < 100; i++) {
        producer_send(p, 100 + i);
        producer_await(p, 1 + i, 20);
        assert_int_equal(p->r.status[100 + i], ERR_CLUSTER_DENIED);
        network_run(&p->n, 20 * MS);
    }
    assert_in_range(p->n.broker.access.denials, 2, 3);
    grant(&p->n);
    producer_send(p, 0);
    producer_await(p, 101, 20);
    producer_check_log(p, 0, 0, 1);
    producer_stop(p);
}

TEST(test_produce_fails_until_topic_may_be_described)
{
    struct producer *p = producer_create(1, NULL);

    deny(&p->n, TYPE(METADATA), ERR_TOPIC_DENIED);
    producer_open(p);
    assert_int_equal(network_produce(&p->n, 0, 0), ERR_TOPIC_DENIED);
    grant(&p->n);
    assert_int_equal(network_produce(&p->n, 0, 0), ERR_OVERLOADED); /* block.ms is 0. */
    network_run(&p->n, 20 * MS);
    producer_send(p, 0);
    producer_await(p, 1, 20);
    producer_check_log(p, 0, 0, 1);

    /* A later denial arrives with the periodic refresh. */
    deny(&p->n, TYPE(METADATA) | TYPE(PRODUCE), ERR_TOPIC_DENIED);
    network_run(&p->n, 35000 * MS);
    producer_send(p, 100);
    producer_await(p, 2, 20);
    assert_int_equal(p->r.status[100], ERR_TOPIC_DENIED);
    grant(&p->n);
    producer_send(p, 1);
    producer_await(p, 3, 20);
    producer_check_log(p, 0, 0, 2);
    producer_stop(p);
}

/* ---- consumers ---- */

static void run(struct consumer *c, unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 10) {
        network_run(&c->n, 10 * MS);
        consumer_take_all(c);
    }
}

/* Checks that the consumer reports `error` promptly and once, and then sends at most `per_second` requests.
 */
static void check_denied(struct consumer *c, int error, uint64_t per_second)
{
    run(c, 50);
    assert_int_equal(c->errors, 1);
    assert_int_equal(c->last_error, error);
    uint64_t before = requests_sent(&c->n);
    run(c, DENIED_SECONDS * 1000);
    assert_int_equal(c->errors, 1);
    assert_in_range(requests_sent(&c->n) - before, 1, DENIED_SECONDS * per_second);
}

TEST(test_subscription_starts_after_each_kind_of_denial)
{
    static const struct {
        uint64_t types;
        int error;
        int32_t partition;
    } cases[] = {
        {TYPE(METADATA), ERR_TOPIC_DENIED, FLOTILLA_PARTITION_ALL},
        {TYPE(METADATA), ERR_TOPIC_DENIED, 0},
        {TYPE(FETCH_OFFSETS), ERR_GROUP_DENIED, 0},
        {TYPE(LIST_OFFSET), ERR_TOPIC_DENIED, 0},
        {TYPE(SUBSCRIBE), ERR_TOPIC_DENIED, 0},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct consumer *c = consumer_start(1, in_a_group);
        deny(&c->n, cases[i].types, cases[i].error);
        consumer_append(c, 0, 5);
        core_consumer_subscribe(c->n.consumer, "orders", cases[i].partition, FLOTILLA_START_COMMITTED, 0);
        check_denied(c, cases[i].error, 2 * BROKER_NODES);
        assert_int_equal(c->count, 0);
        grant(&c->n);
        consumer_await(c, &c->count, 5);
        consumer_stop(c);
    }
}

TEST(test_stream_resumes_at_its_position_after_revocation)
{
    struct consumer *c = consumer_start(1, NULL);

    consumer_append(c, 0, 5);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 5);
    for (int round = 1; round <= 2; round++) {
        deny(&c->n, TYPE(SUBSCRIBE), ERR_TOPIC_DENIED);
        consumer_append(c, 0, 5);
        c->errors = 0;
        check_denied(c, ERR_TOPIC_DENIED, 1);
        assert_non_null(strstr(c->message, "orders/0"));
        grant(&c->n);
        consumer_await(c, &c->count, 5 + 5 * round);
    }
    consumer_stop(c);
}

TEST(test_denied_automatic_commit_is_reported_once_and_repeated)
{
    struct consumer *c = consumer_start(1, in_a_group);

    consumer_append(c, 0, 5);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->count, 5);
    deny(&c->n, TYPE(COMMIT_OFFSETS), ERR_GROUP_DENIED);
    consumer_commit(c);
    consumer_commit(c);
    consumer_take_all(c);
    assert_int_equal(c->n.broker.access.denials, 2);
    assert_int_equal(c->errors, 1);
    assert_int_equal(c->last_error, ERR_GROUP_DENIED);
    deny(&c->n, 0, 0);
    consumer_commit(c);
    assert_int_equal(c->n.broker.partitions[0].committed[1], 5);
    consumer_stop(c);
}

TEST(test_batch_is_delivered_again_after_denied_at_most_once_commit)
{
    struct consumer *c = consumer_start(1, in_a_group);

    consumer_append(c, 0, 5);
    consumer_append(c, 0, 5);
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    network_run(&c->n, 20 * MS);
    struct flotilla_batch *batch = inbox_poll(c->n.inbox, 0);
    assert_false(core_consumer_redeliver(c->n.consumer, batch, ERR_TIMED_OUT, "slow"));
    assert_true(core_consumer_redeliver(c->n.consumer, batch, ERR_GROUP_DENIED, "denied"));
    flotilla_batch_release(batch);
    run(c, 900);
    assert_int_equal(c->last_error, ERR_GROUP_DENIED);
    assert_int_equal(c->count, 0);
    consumer_await(c, &c->count, 10);
    consumer_stop(c);
}

/* ---- group members ---- */

static struct consumer *join(void)
{
    static const char *const topics[] = {"orders"};
    struct consumer *c = consumer_start(1, in_a_group);

    core_consumer_join(c->n.consumer,
                       &(struct core_join){.topics = topics, .topic_count = 1, .queues_rebalances = true});
    return c;
}

TEST(test_member_joins_once_group_is_granted)
{
    struct consumer *c = join();

    deny(&c->n, TYPE(JOIN_GROUP), ERR_GROUP_DENIED);
    check_denied(c, ERR_GROUP_DENIED, 1);
    grant(&c->n);
    assert_int_equal(c->n.broker.member_count, 1);
    consumer_stop(c);
}

TEST(test_member_loses_partitions_when_group_is_revoked)
{
    struct consumer *c = join();
    struct broker_member *member = &c->n.broker.members[0];

    run(c, 20);
    broker_member_push(&c->n.broker, member, 1);
    run(c, 20);
    deny(&c->n, TYPE(JOIN_GROUP) | TYPE(GROUP_HEARTBEAT), ERR_GROUP_DENIED);
    broker_member_fence(&c->n.broker, member, ERR_GROUP_DENIED);
    check_denied(c, ERR_GROUP_DENIED, 1);
    assert_int_equal(c->events[FLOTILLA_LOST], 1);
    grant(&c->n);
    consumer_append(c, 0, 5);
    consumer_await(c, &c->count, 5);
    consumer_stop(c);
}

TEST(test_member_reports_denied_topic_in_new_assignment)
{
    struct consumer *c = join();

    run(c, 20);
    deny(&c->n, TYPE(METADATA) | TYPE(SUBSCRIBE), ERR_TOPIC_DENIED);
    run(c, 31000);
    broker_member_push(&c->n.broker, &c->n.broker.members[0], 1);
    check_denied(c, ERR_TOPIC_DENIED, 2 * BROKER_NODES + 6); /* Includes five or six heartbeats. */
    grant(&c->n);
    consumer_append(c, 0, 5);
    consumer_await(c, &c->count, 5);
    consumer_stop(c);
}
