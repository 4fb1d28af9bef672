/* Tests detached leases on three simulated nodes. */
#include "node/cluster/served_time.h"
#include "node/env/limit_usage.h"
#include "node/service/access/access_admin.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/consume/leases.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11, WAITERS = 200 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct recorded_delivery messages[RECORDED_MAX];
static unsigned received, accepted_max, completed;
static int last_status;

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, true);
    received = completed = 0;
    accepted_max = RECORDED_MAX;
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static bool on_deliver(void *data, const struct delivery *d)
{
    (void)data;
    if (received == accepted_max)
        return false;
    messages[received++] = (struct recorded_delivery){message_number(&d->record), d->ref, d->failures};
    return true;
}

static void on_done(void *data, int status)
{
    (void)data;
    completed++;
    last_status = status;
}

static struct lease_receive request(uint32_t max_messages, uint64_t wait_ms)
{
    return (struct lease_receive){f.queue_id,   max_messages,          SIZE_MAX,       wait_ms,
                                  LEASE_MAX_MS, .deliver = on_deliver, .done = on_done};
}

static void start(struct lease_receive *req)
{
    assert_int_equal(lease_receive(&f.at[f.follower].session, req), 0);
}

/* Returns the number of ready messages that remain. */
static uint64_t receive(struct lease_receive req)
{
    completed = 0;
    start(&req);
    AWAIT(completed == 1);
    assert_int_equal(last_status, 0);
    return req.remaining;
}

static int acknowledge(const struct visitor *v, struct message_ref ref, lease_cb done)
{
    return lease_settle(&v->session, &(struct lease_settlement){{f.queue_id, ref}, .outcome = OUTCOME_DONE},
                        done, NULL);
}

static void publish(unsigned count)
{
    test_publish(&f.publishers[0], "q", count);
    test_publisher_confirm(&f.publishers[0]);
}

static uint64_t requests_sent(unsigned node)
{
    return f.at[node].session.service->queue_router->last_id;
}

TEST(test_receive_covers_all_partitions_and_settlements_share_frames)
{
    router_fixture_declare(&f, "partitions=3");
    for (int i = 0; i < 6; i++)
        publish(175);
    assert_int_equal(receive(request(LEASE_RECEIVE_MAX, 0)), 6 * 175 - LEASE_RECEIVE_MAX);
    assert_int_equal(received, LEASE_RECEIVE_MAX);
    uint64_t before = requests_sent(f.other_follower);
    completed = 0;
    for (unsigned i = 0; i < received; i++)
        assert_int_equal(acknowledge(&f.at[f.other_follower], messages[i].ref, i % 2 ? on_done : NULL), 0);
    AWAIT(completed == received / 2);
    assert_int_equal(requests_sent(f.other_follower) - before, 3);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).acknowledged, received);
}

TEST(test_message_wakes_one_of_many_waiters)
{
    static struct lease_receive waiters[WAITERS];
    router_fixture_declare(&f, "");
    for (int i = 0; i < WAITERS; i++) {
        waiters[i] = request(10, 20000);
        start(&waiters[i]);
    }
    router_fixture_run(&f, SETTLE_MS);
    uint64_t before = requests_sent(f.follower);
    publish(1);
    router_fixture_run(&f, SETTLE_MS);
    assert_true(completed == 1 && waiters[0].count == 1);
    assert_in_range(requests_sent(f.follower) - before, 2, 4); /* An append and a take. */

    local_nodes_stop_node(cluster, f.leader, false);
    publish(10 * (WAITERS - 1));
    AWAIT(completed == WAITERS);
    assert_int_equal(last_status, 0);
}

TEST(test_abandoned_and_declined_messages_return_uncounted)
{
    router_fixture_declare(&f, "partitions=2");
    publish(2);
    publish(2);
    accepted_max = 1;
    for (uint64_t delay_ns = 0; completed == 0; delay_ns += 100000) {
        struct lease_receive req = request(10, 0);
        start(&req);
        sim_run_for(cluster->sim, delay_ns);
        if (completed == 0)
            lease_receive_stop(&req);
    }
    accepted_max = RECORDED_MAX;
    struct lease_receive small = request(10, 0);
    small.max_bytes = 1;
    receive(small);
    assert_int_equal(received, 2);
    receive(request(10, 0));
    assert_int_equal(received, 4);
    for (unsigned i = 0; i < received; i++)
        assert_true(messages[i].ref.delivery == 1 && messages[i].failures == 0);
}

TEST(test_lease_of_zero_ends_immediately)
{
    router_fixture_declare(&f, "backoff-min=1ms");
    publish(1);
    struct lease_receive req = request(10, 100);
    req.lease_ms = 0;
    receive(req);
    receive(req);
    assert_true(received == 2 && messages[1].ref.delivery == 2 && messages[1].failures == 1);
    for (unsigned i = 0; i < 2; i++) {
        completed = 0;
        assert_int_equal(acknowledge(&f.at[0], messages[i].ref, on_done), 0);
        AWAIT(completed == 1);
        assert_int_equal(last_status, i == 0 ? ERR_LEASE_LOST : 0);
    }
}

static bool exists_after(uint64_t ms)
{
    router_fixture_run(&f, ms);
    return view_queue(&f.at[f.leader].session, f.queue_id) != NULL;
}

TEST(test_expires_begins_after_the_last_lease_and_waiting_poll)
{
    router_fixture_declare(&f, "expires=1s");
    publish(1);
    receive(request(1, 0));
    assert_true(exists_after(4000));
    assert_int_equal(acknowledge(&f.at[f.follower], messages[0].ref, NULL), 0);
    receive(request(1, 4000));
    assert_true(exists_after(900));
    assert_false(exists_after(600));
}

TEST(test_expires_pauses_while_any_node_is_frozen)
{
    router_fixture_declare(&f, "expires=3s");
    for (unsigned i = 0; i < cluster->count; i++) {
        sim_host_freeze(cluster->hosts[i]);
        router_fixture_run(&f, 12000);
        sim_host_thaw(cluster->hosts[i]);
        assert_true(exists_after(2000));
        receive(request(1, 0));
    }
    assert_false(exists_after(10000));
}

TEST(test_expires_continues_without_a_node_that_has_exited)
{
    router_fixture_declare(&f, "expires=1s");
    local_nodes_kill_node(cluster, f.other_follower);
    assert_false(exists_after(3000));
}

TEST(test_expires_continues_without_a_node_that_stays_silent)
{
    router_fixture_declare(&f, "expires=1s");
    sim_host_isolate(cluster->hosts[f.other_follower]);
    assert_true(exists_after(SILENT_NODE_WAIT_MS));
    assert_false(exists_after(10000));
    sim_heal_all(cluster->sim);
}

static void on_rule_added(struct admin_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void add_rule(struct acl rule)
{
    struct call_outcome outcome = {0};
    struct admin_req req = {.data = &outcome};
    admin_create_acls(&f.at[f.follower].session, &req, &rule, 1, on_rule_added);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_revoked_right_ends_a_waiter_and_rejects_calls)
{
    struct visitor alice;
    router_fixture_declare(&f, "");
    visitor_init(&alice, cluster, f.follower, "alice");
    struct acl rule = alice_may(ACL_READ, ACL_QUEUE, "q");
    add_rule(rule);
    struct lease_receive req = request(1, 20000);
    assert_int_equal(lease_receive(&alice.session, &req), 0);
    rule.permission = ACL_DENY;
    add_rule(rule);
    AWAIT(completed == 1);
    assert_int_equal(last_status, ERR_QUEUE_DENIED);
    assert_int_equal(lease_receive(&alice.session, &req), ERR_QUEUE_DENIED);
    assert_int_equal(acknowledge(&alice, (struct message_ref){.delivery = 1}, NULL), ERR_QUEUE_DENIED);
}

TEST(test_requests_without_a_leader_are_bounded_and_time_out)
{
    router_fixture_declare(&f, "");
    local_nodes_stop_node(cluster, f.leader, false);
    local_nodes_stop_node(cluster, f.other_follower, false);
    struct lease_receive req = request(1, 0);
    start(&req);
    router_fixture_run(&f, SETTLE_MS);
    unsigned count = 1;
    int status;
    while ((status = acknowledge(&f.at[f.follower], (struct message_ref){.delivery = 1}, on_done)) == 0)
        assert_true(++count < 1000000);
    assert_int_equal(status, ERR_OVERLOADED);
    assert_non_null(strstr(lease_error_text(f.at[f.follower].session.service, status), "settlement_bytes"));
    const struct lease_settlement own = {
        {f.queue_id, {.delivery = 1}}, OUTCOME_DONE, .completes_delivery = true};
    assert_int_equal(lease_settle(&f.at[f.follower].session, &own, NULL, NULL), 0);
    AWAIT(completed == 1);
    assert_int_equal(last_status, ERR_LEADER_NOT_AVAILABLE);
    AWAIT(completed == count);
    assert_int_equal(last_status, ERR_TIMED_OUT);
}

TEST(test_receive_at_a_limit_names_it)
{
    router_fixture_declare(&f, "");
    limit_override(local_nodes_env(cluster, f.follower), LIMIT_RECEIVES, 1);
    struct lease_receive waiting = request(1, 1000), rejected = waiting;
    start(&waiting);
    assert_int_equal(lease_receive(&f.at[f.follower].session, &rejected), ERR_OVERLOADED);
    assert_non_null(strstr(rejected.message, "the limit receives "));
    lease_receive_stop(&waiting);
}

TEST_WITH(test_receipt_parses_only_in_its_own_form, NULL, NULL)
{
    const struct lease_ref largest = {UINT64_MAX, {UINT32_MAX, UINT32_MAX - 1, INT64_MAX}};
    const char *const invalid[] = {"",         "1-0-0",    "1-0-0-0",        "1-0-0-1x",
                                   " 1-0-0-1", "1-0--1-1", "1-100000000-0-1"};
    char receipt[LEASE_RECEIPT_SIZE];
    struct lease_ref ref;
    lease_receipt_format(largest, receipt);
    /* Clients hold receipts across an upgrade. */
    assert_string_equal(receipt, "ffffffffffffffff-ffffffff-7fffffffffffffff-fffffffe");
    assert_true(lease_receipt_parse(receipt, &ref));
    assert_memory_equal(&ref, &largest, sizeof ref);
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++)
        assert_false(lease_receipt_parse(invalid[i], &ref));
}
