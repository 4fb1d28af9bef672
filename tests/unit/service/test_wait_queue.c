/* Tests that the wait queues retry waiters in their order of arrival. The clock is simulated. */
#include "node/service/wait_queue.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { WAITERS = 4, GROUP = 7, OTHER_GROUP = 8 };

struct fixture;

struct call {
    struct waiter waiter;
    struct fixture *fixture;
    char name;
    uint64_t group_id;
    bool is_served;
};

struct fixture {
    struct sim *sim;
    struct wait_queues queues;
    struct call waiters[WAITERS];
    bool has_leader;
    char retried[64]; /* Names of the retried calls, in order. */
};

static void on_retry(struct waiter *p)
{
    struct call *w = container_of(p, struct call, waiter);
    struct fixture *f = w->fixture;
    size_t n = strlen(f->retried);
    assert_true(n + 1 < sizeof(f->retried));
    f->retried[n] = w->name;
    if (f->has_leader)
        w->is_served = true;
    else
        wait_queue_add(&f->queues, p, w->group_id);
}

/* Creates calls a, b and c for one partition and call d for another. They arrive in that order. */
static int set_up(void **state)
{
    static struct fixture f;
    f = (struct fixture){.sim = sim_create(1)};
    wait_queues_init(&f.queues, sim_host_env(sim_host_create(f.sim, "node")));
    for (unsigned i = 0; i < WAITERS; i++) {
        struct call *w = &f.waiters[i];
        *w = (struct call){
            .fixture = &f, .name = (char)('a' + i), .group_id = i == WAITERS - 1 ? OTHER_GROUP : GROUP};
        waiter_init(&f.queues, &w->waiter, true, on_retry);
    }
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    wait_queues_close(&f->queues);
    sim_destroy(f->sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void add_all(struct fixture *f)
{
    for (unsigned i = 0; i < WAITERS; i++)
        wait_queue_add(&f->queues, &f->waiters[i].waiter, f->waiters[i].group_id);
}

static void poll_once(struct fixture *f)
{
    memset(f->retried, 0, sizeof(f->retried));
    sim_run_for(f->sim, WAIT_QUEUE_POLL_MS * UINT64_C(1000000) * 11 / 10);
}

static void elect_leader(struct fixture *f)
{
    memset(f->retried, 0, sizeof(f->retried));
    f->has_leader = true;
    wait_queue_wake(&f->queues, GROUP);
    wait_queue_wake(&f->queues, OTHER_GROUP);
    sim_run_for(f->sim, UINT64_C(1000000));
    for (unsigned i = 0; i < WAITERS; i++)
        assert_true(f->waiters[i].is_served);
}

TEST(test_ordered_request_is_not_retried_while_earlier_one_waits)
{
    struct fixture *f = *state;
    add_all(f);
    for (unsigned i = 0; i < 3; i++) {
        poll_once(f);
        assert_string_equal(f->retried, "ad");
    }
    elect_leader(f);
    assert_string_equal(f->retried, "abcd");
}

TEST(test_unordered_request_is_retried_while_earlier_one_waits)
{
    struct fixture *f = *state;
    f->waiters[2].waiter.ordered = false;
    add_all(f);
    poll_once(f);
    assert_string_equal(f->retried, "acd");
    elect_leader(f);
    assert_string_equal(f->retried, "abcd");
}

/* A call that its partition rejected can enter the queue after calls that arrived later. */
TEST(test_requests_are_retried_in_arrival_order_even_if_queued_out_of_order)
{
    struct fixture *f = *state;
    for (unsigned i = WAITERS; i-- > 0;)
        wait_queue_add(&f->queues, &f->waiters[i].waiter, f->waiters[i].group_id);
    assert_false(wait_queue_must_follow(&f->queues, &f->waiters[0].waiter, GROUP));
    assert_true(wait_queue_must_follow(&f->queues, &f->waiters[1].waiter, GROUP));
    assert_false(wait_queue_must_follow(&f->queues, &f->waiters[3].waiter, OTHER_GROUP));
    poll_once(f);
    assert_string_equal(f->retried, "da");
    elect_leader(f);
    assert_string_equal(f->retried, "abcd");
}

TEST(test_second_request_is_retried_after_first_is_removed)
{
    struct fixture *f = *state;
    add_all(f);
    wait_queue_remove(&f->waiters[0].waiter);
    poll_once(f);
    assert_string_equal(f->retried, "bd");
    f->waiters[0].is_served = true;
    elect_leader(f);
    assert_string_equal(f->retried, "bcd");
}

TEST(test_waking_one_partition_retries_only_its_requests)
{
    struct fixture *f = *state;
    add_all(f);
    wait_queue_wake(&f->queues, OTHER_GROUP);
    wait_queue_wake(&f->queues, OTHER_GROUP);
    wait_queue_wake(&f->queues, OTHER_GROUP + 1);
    sim_run_for(f->sim, UINT64_C(1000000));
    assert_string_equal(f->retried, "d");
    elect_leader(f);
}

/* Each call waits for a different partition, as after the failure of a node that led all of them. */
TEST(test_retries_are_less_frequent_when_thousands_of_partitions_wait)
{
    struct fixture *f = *state;
    enum { MANY = 4000 };
    struct call *many = calloc(MANY, sizeof(*many));
    for (unsigned i = 0; i < MANY; i++) {
        many[i] = (struct call){.fixture = f, .name = i == 0 ? 'a' : 0, .group_id = 100 + i};
        waiter_init(&f->queues, &many[i].waiter, true, on_retry);
        assert_false(wait_queue_must_follow(&f->queues, &many[i].waiter, many[i].group_id));
        wait_queue_add(&f->queues, &many[i].waiter, many[i].group_id);
    }
    sim_run_for(f->sim, 100 * UINT64_C(1000000));
    assert_string_equal(f->retried, "aa"); /* The normal poll interval would give 20 retries. */
    for (unsigned i = 0; i < MANY; i++)
        wait_queue_remove(&many[i].waiter);
    free(many);
}
