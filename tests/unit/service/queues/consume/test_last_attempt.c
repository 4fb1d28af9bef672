/* Tests that a message's last attempt is made alone, for consumers and for detached leases, and that an
 * unwritten delivery uses no attempt. */
#include "node/monitor/monitor.h"
#include "node/service/queues/consume/leases.h"
#include "proto/queue/attempts.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11, MESSAGES = 200, POISON = 77 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void publish(unsigned count)
{
    for (unsigned i = 0; i < count; i++) { /* Separate loop iterations spread them over the partitions. */
        test_publish(p, "q", 1);
        test_publisher_confirm(p);
    }
}

static struct queue_stats stats(void)
{
    return visitor_describe(&f.at[f.follower], f.queue_id);
}

static bool holds_poison(void)
{
    for (unsigned i = r->settled; i < r->count; i++)
        if (r->messages[i].number == POISON)
            return true;
    return false;
}

/* The consumer handles all that it has received as one batch, and crashes if that has the poison. */
static void check_crashes_cost_one_message(const char *settings, unsigned attempts)
{
    router_fixture_declare(&f, settings);
    publish(MESSAGES);
    unsigned crashes = 0;
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    for (router_fixture_run(&f, SETTLE_MS); r->count > r->settled; router_fixture_run(&f, SETTLE_MS)) {
        if (holds_poison()) {
            crashes++;
            test_receiver_close(r);
            test_consume(r, &f.at[f.follower], f.queue_id, 0);
        } else {
            test_settle(r, r->count - r->settled, OUTCOME_DONE);
        }
    }
    assert_int_equal(crashes, attempts);
    assert_int_equal(stats().acknowledged, MESSAGES - 1);
    assert_int_equal(stats().dead_lettered, 1);
}

TEST(test_crashing_consumer_loses_only_the_poison)
{
    check_crashes_cost_one_message("max-attempts=5", 5);
}

TEST(test_crashing_consumer_of_partitions_loses_only_the_poison)
{
    check_crashes_cost_one_message("max-attempts=2 partitions=4", 2);
}

TEST(test_poison_with_two_attempts_alone_gets_no_further_one)
{
    check_crashes_cost_one_message("max-attempts=7", 7);
}

TEST(test_deliveries_shrink_near_the_limit)
{
    static const unsigned sizes[] = {MESSAGES, 64, 16, 4, 1};
    router_fixture_declare(&f, "max-attempts=5");
    publish(MESSAGES);
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        test_consume(r, &f.at[f.follower], f.queue_id, 0);
        test_receiver_expect(r, sizes[i]);
        test_receiver_close(r);
    }
}

/* Each consumer completes one message, and is lost before its application has seen the next. */
TEST(test_consumers_that_are_lost_after_one_message_cause_no_dead_letter)
{
    enum { COUNT = 30 };
    router_fixture_declare(&f, "max-attempts=10");
    publish(COUNT);
    for (unsigned i = 0; i < COUNT; i++) {
        test_consume(r, &f.at[f.follower], f.queue_id, 0);
        router_fixture_run(&f, SETTLE_MS);
        assert_true(r->count > 0);
        assert_int_equal(r->messages[0].number, i);
        test_settle(r, 1, OUTCOME_DONE);
        router_fixture_run(&f, SETTLE_MS);
        test_receiver_close(r);
    }
    assert_int_equal(stats().acknowledged, COUNT);
}

/* Leaves the consumer with message 1, while message 0 is ready for its last attempt. */
static void fail_first_of_two(const char *settings, enum message_outcome outcome)
{
    router_fixture_declare(&f, settings);
    publish(2);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 2);
    test_settle(r, 1, outcome);
    router_fixture_run(&f, SETTLE_MS);
}

TEST(test_last_attempt_after_a_reported_failure_stops_nothing)
{
    fail_first_of_two("max-attempts=2 backoff-on=none lease=1h", OUTCOME_RETRY);
    publish(5);
    test_receiver_expect(r, 8);
}

static void fail_three(bool crashes)
{
    test_receiver_expect(r, r->settled + 3);
    if (crashes) {
        test_receiver_close(r);
        test_consume(r, &f.at[f.follower], f.queue_id, 0);
    } else {
        test_settle(r, 3, OUTCOME_RETRY);
    }
}

/* The last attempts begin under a new leader. */
static void check_latest_failure_decides(bool crashes_last)
{
    router_fixture_declare(&f, "max-attempts=3 backoff-on=none lease=1h");
    publish(3);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    fail_three(!crashes_last);
    test_receiver_expect(r, r->settled + 3);
    if (!crashes_last)
        test_settle(r, 3, OUTCOME_RETRY);
    test_receiver_close(r);
    router_fixture_run(&f, SETTLE_MS);
    local_nodes_stop_node(cluster, f.leader, false);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, crashes_last ? 1 : 3);
    assert_int_equal(r->messages[0].failures, 2);
}

TEST(test_crash_after_a_reported_failure_isolates_across_an_election)
{
    check_latest_failure_decides(true);
}

TEST(test_reported_failure_after_a_crash_isolates_nothing_across_an_election)
{
    check_latest_failure_decides(false);
}

static void extend_for(unsigned index, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        assert_int_equal(receiver_settle(r->receiver, r->messages[index].ref, OUTCOME_EXTEND, -1, NULL), 0);
        router_fixture_run(&f, 1000);
    }
}

TEST(test_last_attempt_outwaits_its_lease_and_stops_no_other_consumer)
{
    fail_first_of_two("max-attempts=2 backoff-on=none lease=3s", OUTCOME_UNRESPONSIVE);
    test_receiver_open(
        second, &f.at[f.leader],
        (struct receiver_options){.queue_id = f.queue_id, .is_consumer = true, .isolates_attempts = true});
    second->acknowledges = true;
    publish(5);
    extend_for(1, 10);
    assert_true(r->count == 2 && second->count == 5);
    test_settle(r, 1, OUTCOME_DONE);
    test_receiver_expect(r, 3);
    router_fixture_run(&f, 2500);
    assert_true(r->messages[2].failures == 1 && r->lost == 0);
}

TEST(test_long_jobs_stop_a_consumer_only_for_a_while)
{
    fail_first_of_two("max-attempts=2 backoff-on=none lease=1h", OUTCOME_UNRESPONSIVE);
    publish(1);
    test_receiver_expect(r, 2);
    router_fixture_run(&f, 320 * 1000);
    test_receiver_expect(r, 3);
    router_fixture_run(&f, 320 * 1000);
    test_receiver_expect(r, 4);
}

TEST(test_slow_consumer_gets_every_last_attempt_in_time)
{
    router_fixture_declare(&f, "max-attempts=2 backoff-on=none lease=1s");
    publish(20);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    for (router_fixture_run(&f, 400); r->count > r->settled; router_fixture_run(&f, 400))
        test_settle(r, 1, OUTCOME_DONE);
    assert_int_equal(stats().acknowledged, 20);
}

static unsigned received;
static bool is_received;

static bool on_deliver(void *data, const struct delivery *d)
{
    (void)data, (void)d;
    received++;
    return true;
}

static void on_received(void *data, int status)
{
    (void)data;
    assert_int_equal(status, 0);
    is_received = true;
}

static void on_ended(void *data, int status)
{
    (void)data, (void)status;
    is_received = true;
}

static unsigned receive(int64_t lease_ms)
{
    struct lease_receive req = {
        f.queue_id,         100, SIZE_MAX, 0, lease_ms, .isolates_attempts = true, .deliver = on_deliver,
        .done = on_received};
    received = 0;
    is_received = false;
    assert_int_equal(lease_receive(&f.at[f.follower].session, &req), 0);
    AWAIT(is_received);
    return received;
}

TEST(test_receive_has_one_last_attempt_or_none)
{
    router_fixture_declare(&f, "max-attempts=2 backoff-on=none partitions=3");
    publish(12);
    assert_int_equal(receive(100), 12);
    router_fixture_run(&f, SETTLE_MS);
    for (unsigned i = 0; i < 12; i++)
        assert_int_equal(receive(LEASE_MAX_MS), 1);
}

/* ---- named workers ---- */

struct worker_receive {
    struct lease_receive req;
    unsigned count;
    struct message_ref refs[MESSAGES];
    bool has_poison, is_done;
};

static bool on_worker_delivery(void *data, const struct delivery *d)
{
    struct worker_receive *w = data;
    w->refs[w->count++] = d->ref;
    w->has_poison |= message_number(&d->record) == 0;
    return true;
}

static void on_worker_received(void *data, int status)
{
    assert_int_equal(status, 0);
    ((struct worker_receive *)data)->is_done = true;
}

static void start_as(struct worker_receive *w, const struct session *session, const char *worker,
                     uint32_t limit, uint64_t wait_ms)
{
    *w = (struct worker_receive){.req = {f.queue_id, limit, SIZE_MAX, wait_ms, LEASE_FROM_SETTINGS,
                                         .isolates_attempts = true, .worker = worker, .data = w,
                                         .deliver = on_worker_delivery, .done = on_worker_received}};
    assert_int_equal(lease_receive(session, &w->req), 0);
}

static struct worker_receive receive_as(const struct session *session, const char *worker, uint32_t limit)
{
    struct worker_receive w;
    start_as(&w, session, worker, limit, 500);
    AWAIT(w.is_done);
    return w;
}

static void settle_detached(struct message_ref ref, enum message_outcome outcome)
{
    const struct lease_settlement s = {{f.queue_id, ref}, outcome, .delay_ms = LEASE_FROM_SETTINGS};
    assert_int_equal(lease_settle(&f.at[f.follower].session, &s, NULL, NULL), 0);
}

/* Makes `count` messages ready for their second attempt. */
static void publish_suspects(unsigned count)
{
    publish(count);
    assert_int_equal(receive(10), count);
    router_fixture_run(&f, SETTLE_MS);
}

/* The worker polls at all nodes concurrently, and forgets its messages if one of them is the poison. */
TEST(test_crashing_named_worker_loses_only_the_poison)
{
    enum { COUNT = 8, NODES = 3 };
    static struct worker_receive polls[NODES];
    router_fixture_declare(&f, "max-attempts=3 backoff-on=none lease=3s partitions=3");
    publish(COUNT);
    for (unsigned round = 0; round < 100 && stats().acknowledged + stats().dead_lettered < COUNT; round++) {
        for (unsigned n = 0; n < NODES; n++)
            start_as(&polls[n], &f.at[n].session, "w", COUNT, 1000);
        AWAIT(polls[0].is_done && polls[1].is_done && polls[2].is_done);
        bool crashes = polls[0].has_poison || polls[1].has_poison || polls[2].has_poison;
        for (unsigned n = 0; n < NODES && !crashes; n++)
            for (unsigned i = 0; i < polls[n].count; i++)
                settle_detached(polls[n].refs[i], OUTCOME_DONE);
        router_fixture_run(&f, crashes ? 4000 : SETTLE_MS);
    }
    assert_int_equal(stats().acknowledged, COUNT - 1);
    assert_int_equal(stats().dead_lettered, 1);
}

TEST(test_last_attempt_blocks_only_its_worker_across_an_election_until_it_is_overdue)
{
    router_fixture_declare(&f, "max-attempts=2 backoff-on=none lease=1h");
    const struct session *session = &f.at[f.follower].session;
    struct session other_user = *session;
    session_set_user(&other_user, "bob");
    publish_suspects(1);
    assert_int_equal(receive_as(&f.at[f.leader].session, "w", 9).count, 1);
    local_nodes_stop_node(cluster, f.leader, false);
    publish(3);
    assert_int_equal(receive_as(session, "w", 9).count, 0);
    assert_int_equal(receive_as(session, "v", 1).count, 1);
    assert_int_equal(receive_as(&other_user, "w", 1).count, 1);
    router_fixture_run(&f, 305 * 1000);
    const struct worker_receive late = receive_as(session, "w", 9);
    assert_true(late.count == 1 && late.refs[0].delivery == 1);
}

TEST(test_last_attempt_waits_for_its_named_worker_and_keeps_its_full_lease)
{
    struct worker_receive waiting;
    router_fixture_declare(&f, "max-attempts=2 backoff-on=none lease=10s");
    const struct session *session = &f.at[f.follower].session;
    publish(1);
    const struct worker_receive job = receive_as(session, "w", 1);
    publish_suspects(1);
    start_as(&waiting, session, "w", 9, 20000);
    router_fixture_run(&f, 4000);
    publish(1);
    const struct worker_receive other = receive_as(session, "v", 9);
    assert_true(!waiting.is_done && other.count == 1 && other.refs[0].delivery == 1);
    settle_detached(other.refs[0], OUTCOME_DONE);
    settle_detached(job.refs[0], OUTCOME_DONE);
    AWAIT(waiting.is_done);
    assert_true(waiting.count == 1 && waiting.refs[0].delivery == 2);
    router_fixture_run(&f, 9000);
    assert_int_equal(stats().dead_lettered, 0);
}

TEST(test_last_attempt_does_not_expire_while_it_waits_for_its_named_worker)
{
    struct worker_receive waiting;
    router_fixture_declare(&f, "max-attempts=2 backoff-on=none lease=1s");
    const struct session *session = &f.at[f.follower].session;
    publish(1);
    const struct worker_receive job = receive_as(session, "w", 1);
    publish_suspects(1);
    start_as(&waiting, session, "w", 9, 5000);
    for (; !waiting.is_done; router_fixture_run(&f, 300))
        settle_detached(job.refs[0], OUTCOME_EXTEND);
    assert_int_equal(waiting.count, 0);
    const struct worker_receive other = receive_as(session, "v", 9);
    assert_true(other.count == 1 && other.refs[0].delivery == 2);
}

/* ---- unwritten deliveries ---- */

static bool is_true(const void *flag)
{
    return *(const bool *)flag;
}

TEST(test_receive_of_a_closed_connection_uses_no_attempt)
{
    router_fixture_declare(&f, "max-attempts=1");
    for (uint64_t attempt = 0; attempt < 2; attempt++) {
        bool has_hung_up = false;
        struct session session = f.at[f.follower].session;
        session.has_hung_up = is_true;
        session.transport = &has_hung_up;
        struct lease_receive req = {
            f.queue_id, 1, SIZE_MAX, 10000, 100, .attempt = attempt, .deliver = on_deliver, .done = on_ended};
        received = 0;
        is_received = false;
        assert_int_equal(lease_receive(&session, &req), 0);
        router_fixture_run(&f, SETTLE_MS);
        has_hung_up = true;
        publish(1);
        router_fixture_run(&f, 1000);
        assert_true(is_received && received == 0);
        assert_int_equal(receive(LEASE_MAX_MS), 1);
    }
}

TEST(test_dropped_output_uses_no_attempt)
{
    struct visitor client = f.at[0];
    router_fixture_declare(&f, "max-attempts=1");
    test_consume(r, &client, f.queue_id, 0);
    for (unsigned i = 1; i <= 5; i++) {
        publish(1);
        test_receiver_expect(r, i);
        client.session.queued_bytes += 100;
    }
    client.session.written_bytes = 101; /* A part of the second message. */
    client.session.is_leaving = true;
    publish(1);
    test_receiver_expect(r, 5);
    client.session.is_output_dropped = true;
    test_receiver_close(r);
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect(r, 4);
    for (unsigned i = 0; i < 4; i++)
        assert_true(r->messages[i].number == i + 2 && r->messages[i].ref.delivery == 1);
    assert_int_equal(stats().dead_lettered, 2);
}

/* ---- alerts ---- */

static void count_alert(void *data, const struct alert *alert)
{
    bool is_dropped = strcmp(alert->rule->code, "messages_dropped") == 0 && strcmp(alert->name, "q") == 0;
    bool is_unroutable =
        strcmp(alert->rule->code, "messages_unroutable") == 0 && strstr(alert->message, "absent") == NULL;
    *(unsigned *)data += is_dropped + 10u * is_unroutable;
}

static unsigned alerts_after(uint64_t ms)
{
    unsigned count = 0;
    router_fixture_run(&f, ms);
    assert_int_equal(monitor_each_alert(monitoring_of(f.at[0].session.service)->monitor, &f.at[0].session,
                                        count_alert, &count),
                     0);
    return count;
}

TEST(test_drop_at_the_limit_or_without_a_route_fires_an_alert)
{
    router_fixture_declare(&f, "max-attempts=1 dead-letter=drop lease=1h");
    publish(2);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 2);
    test_settle(r, 1, OUTCOME_DEAD);
    assert_int_equal(alerts_after(10000), 0);
    test_settle(r, 1, OUTCOME_RETRY);
    assert_int_equal(alerts_after(10000), 1);
    test_publish(p, "absent", 1);
    assert_int_equal(alerts_after(10000), 11);
    assert_int_equal(alerts_after(90000), 0);
}

static void on_deleted(struct definition_req *req, int status)
{
    *(bool *)req->data = status == 0;
}

TEST(test_drop_alert_outlives_its_queue)
{
    bool is_deleted = false;
    struct definition_req req = {.data = &is_deleted};
    router_fixture_declare(&f, "max-attempts=1 dead-letter=drop lease=1h");
    publish(1);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 1);
    test_settle(r, 1, OUTCOME_RETRY);
    router_fixture_run(&f, SETTLE_MS);
    queue_delete(&f.at[0].session, &req, VHOST_DEFAULT, "q", on_deleted);
    assert_int_equal(alerts_after(10000), 1);
    assert_true(is_deleted);
}
