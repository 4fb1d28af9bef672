/* Tests the last attempts of consumers that do not ask for their isolation, as in AMQP and STOMP. */
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 12, MESSAGES = 40 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_receiver *const r = &f.receivers[0];
static bool is_drained;

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void fill(const char *settings)
{
    router_fixture_declare(&f, settings);
    test_publish(&f.publishers[0], "q", MESSAGES);
    test_publisher_confirm(&f.publishers[0]);
}

/* Returns the number of dead letters after a worker has died this often in its first job. */
static uint64_t crash(unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        test_receiver_open(r, &f.at[f.follower], (struct receiver_options){f.queue_id, .is_consumer = true});
        router_fixture_run(&f, SETTLE_MS);
        test_receiver_close(r);
    }
    router_fixture_run(&f, 2000);
    return visitor_describe(&f.at[0], f.queue_id).dead_lettered;
}

TEST(test_crash_loop_buries_one_message)
{
    fill("");
    assert_int_equal(crash(10), 1);
}

TEST(test_quorum_queue_buries_the_whole_prefetch_like_rabbitmq)
{
    fill("amqp-type=quorum max-attempts=3");
    assert_int_equal(crash(3), MESSAGES);
}

static void on_drained(void *data)
{
    (void)data;
    is_drained = true;
}

TEST(test_drain_does_not_wait_for_the_settlement_of_a_last_attempt)
{
    fill("max-attempts=2");
    assert_int_equal(crash(1), 0);
    test_receiver_open(r, &f.at[f.follower],
                       (struct receiver_options){f.queue_id, .is_consumer = true, .has_credit = true});
    for (unsigned i = 1; i <= MESSAGES; i++) {
        for (unsigned repetition = 0; repetition < 2; repetition++) {
            is_drained = false;
            source_set_credit(receiver_source(r->receiver), MESSAGES);
            source_drain(receiver_source(r->receiver), on_drained);
            AWAIT(is_drained);
            assert_int_equal(r->count, i);
        }
        test_settle(r, 1, OUTCOME_DONE);
        test_receiver_flush(r);
    }
}
