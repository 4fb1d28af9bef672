/* Tests that a copy which its queue declines becomes a dead letter, or fails the publish (decision 39). The
 * queue "small" takes no message, and "q" takes all. */
#include "node/service/access/access_admin.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define SMALL "max-message-bytes=1 "

enum { SEED = 7 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct visitor alice, *admin;
static struct call_outcome outcome;
static struct publication message;

static void on_granted(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void on_defined(struct definition_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void on_committed(void *data, int status, const char *text)
{
    (void)data, (void)text;
    outcome = (struct call_outcome){true, status};
}

static void grant(const struct acl *rules, size_t count)
{
    struct admin_req req = {0};
    admin_create_acls(&admin->session, &req, rules, count, on_granted);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static int set_up(void **state)
{
    static const unsigned char body[8];
    static const struct record_header id = {"message-id", 10, (const unsigned char *)"7", 1};
    router_fixture_open(&f, SEED, true);
    router_fixture_declare(&f, "");
    admin = &f.at[f.follower];
    visitor_init(&alice, cluster, f.follower, "alice");
    grant((const struct acl[]){alice_may(ACL_ALL, ACL_QUEUE, "small"), alice_may(ACL_ALL, ACL_EXCHANGE, "*")},
          2);
    message = (struct publication){
        "amq.fanout", "k",
        .record = {.value = body, .value_size = sizeof body, .headers = &id, .header_count = 1}};
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static uint64_t subscribe(struct visitor *v, const char *queue, const char *settings)
{
    const uint64_t id = visitor_declare(v, queue, settings);
    visitor_bind(v, message.exchange, queue, "k");
    return id;
}

static int publish(void)
{
    p->sent++;
    publisher_send(p->publisher, &message);
    return test_publisher_await(p);
}

static int commit(void)
{
    struct queue_transaction *t = queue_transaction_create(
        &admin->session, &(struct queue_transaction_options){"/", .committed = on_committed});
    assert_int_equal(queue_transaction_send(t, &message), 0);
    queue_transaction_commit(t);
    int status = await_call(cluster, &outcome);
    queue_transaction_destroy(t);
    return status;
}

static uint64_t id_of(const char *queue)
{
    const struct queue_meta *q =
        metadata_queue(cluster_metadata(admin->session.service->cluster), "/", queue);
    return q != NULL ? q->id : 0;
}

static uint64_t ready(const char *queue)
{
    return id_of(queue) != 0 ? visitor_describe(admin, id_of(queue)).ready : 0;
}

TEST(test_declined_copy_is_a_dead_letter_of_its_queue)
{
    const uint64_t small = subscribe(&alice, "small", SMALL);
    assert_int_equal(publish(), 0);
    assert_int_equal(ready("small.dead"), 1);
    const struct queue_stats stats = visitor_describe(admin, small);
    assert_true(stats.published == 1 && stats.dead_lettered == 1 && stats.removed[QUEUE_RULE_DECLINED] == 0);

    struct test_receiver *r = &f.receivers[0];
    test_consume(r, admin, id_of("small.dead"), 1);
    test_receiver_expect(r, 1);
    assert_non_null(strstr(r->last_record, "message-id=7"));
    assert_non_null(strstr(r->last_record, "flotilla-death=queue=small&reason=rejected"));
}

TEST(test_declined_copy_is_kept_beside_other_queues_behind_each_type_of_exchange)
{
    static const char *const exchanges[] = {"amq.fanout", "amq.topic", "amq.direct", "amq.headers"};
    visitor_declare(&alice, "small", SMALL);
    visitor_declare(admin, "keyed", "order=key");
    message.delay_ms = 1;
    for (size_t i = 0; i < sizeof exchanges / sizeof *exchanges; i++) {
        message.exchange = exchanges[i];
        visitor_bind(&alice, message.exchange, "small", "k");
        visitor_bind(admin, message.exchange, "keyed", "k");
        visitor_bind(admin, message.exchange, "q", "k");
        assert_int_equal(commit(), 0);
        assert_int_equal(publish(), 0);
        assert_int_equal(ready("small.dead"), 2 * (i + 1));
        assert_int_equal(ready("keyed.dead"), 2 * (i + 1));
        assert_int_equal(visitor_describe(admin, f.queue_id).published, 2 * (i + 1));
    }
}

TEST(test_publisher_that_gets_an_error_leaves_no_dead_letter)
{
    subscribe(admin, "small", SMALL);
    message.is_mandatory = true;
    assert_int_equal(publish(), ERR_NO_ROUTE);
    message = (struct publication){"amq.direct", "k", .record = message.record};
    visitor_bind(admin, "amq.direct", "small", "k");
    assert_int_equal(publish(), ERR_TOO_LARGE);
    assert_int_equal(id_of("small.dead"), 0);
}

TEST(test_declined_copy_follows_the_settings_unless_it_would_return)
{
    static const struct {
        const char *settings, *keeper;
    } cases[] = {
        {"dead-letter-queue=named", "named"},
        {"dead-letter-exchange=amq.direct dead-letter-routing-key=parked", "parked"},
        {"dead-letter-exchange=amq.direct dead-letter-routing-key=nowhere", "s2.dead"},
        {"dead-letter-exchange=amq.direct dead-letter-routing-key=retry", "s3.dead"},
        {"dead-letter-queue=retry", "s4.dead"},
        {"amqp-type=classic dead-letter=drop", "s5.dead"},
        {"amqp-type=quorum dead-letter-on=exhausted", "s6.dead"},
    };
    enum { CASES = sizeof cases / sizeof *cases };
    visitor_declare(admin, "parked", "");
    visitor_bind(admin, "amq.direct", "parked", "parked");
    visitor_declare(admin, "retry", "ttl=1h dead-letter-exchange=amq.fanout");
    visitor_bind(admin, "amq.direct", "retry", "retry");
    for (size_t i = 0; i < CASES; i++) {
        char name[8], settings[128];
        snprintf(name, sizeof name, "s%zu", i);
        snprintf(settings, sizeof settings, SMALL "%s", cases[i].settings);
        subscribe(admin, name, settings);
    }
    assert_int_equal(publish(), 0);
    for (size_t i = 0; i < CASES; i++)
        if (ready(cases[i].keeper) != 1)
            fail_msg("with %s, the dead letter is not in %s", cases[i].settings, cases[i].keeper);
    assert_int_equal(ready("retry"), 0);
}

TEST(test_own_queue_that_drops_fails_the_publish_unless_another_has_the_message)
{
    const uint64_t small = subscribe(admin, "small", SMALL "dead-letter=drop");
    assert_int_equal(publish(), ERR_TOO_LARGE);
    assert_int_equal(commit(), ERR_TOO_LARGE);
    visitor_bind(admin, message.exchange, "q", "");
    assert_int_equal(publish(), 0);
    assert_int_equal(visitor_describe(admin, small).removed[QUEUE_RULE_DECLINED], 1);
    assert_int_equal(id_of("small.dead"), 0);
}

TEST(test_queue_of_another_user_that_drops_fails_no_publish)
{
    const uint64_t small = subscribe(&alice, "small", SMALL "dead-letter=drop");
    assert_int_equal(publish(), 0);
    assert_int_equal(visitor_describe(admin, small).removed[QUEUE_RULE_DECLINED], 1);
}

TEST(test_declined_copy_enters_no_queue_that_its_owner_may_not_write)
{
    visitor_declare(admin, "small.dead", "");
    const uint64_t small = subscribe(&alice, "small", SMALL "amqp-type=classic dead-letter=drop");
    assert_int_equal(publish(), 0);
    assert_int_equal(ready("small.dead"), 0);
    assert_int_equal(visitor_describe(admin, small).removed[QUEUE_RULE_DECLINED], 1);
}

TEST(test_making_a_queue_decline_needs_the_right_to_read_it)
{
    const struct queue_setting limit = {"max-message-bytes", "1"};
    struct definition_req req = {0};
    grant((const struct acl[]){alice_may(ACL_ALTER, ACL_QUEUE, "q")}, 1);
    queue_alter(&alice.session, &req, VHOST_DEFAULT, "q", &limit, 1, on_defined);
    assert_int_equal(await_call(cluster, &outcome), ERR_QUEUE_DENIED);
    grant((const struct acl[]){alice_may(ACL_READ, ACL_QUEUE, "q")}, 1);
    queue_alter(&alice.session, &req, VHOST_DEFAULT, "q", &limit, 1, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_letters_of_two_queues_are_no_duplicates_but_a_retry_is)
{
    visitor_declare(admin, "shared", "dedup-window=1m");
    subscribe(admin, "a", SMALL "dead-letter-queue=shared");
    subscribe(admin, "b", SMALL "dead-letter-queue=shared");
    subscribe(admin, "c", SMALL);
    message.has_idempotency_key = true;
    assert_int_equal(publish(), 0);
    assert_int_equal(publish(), 0);
    assert_int_equal(ready("shared"), 2);
    assert_int_equal(ready("c.dead"), 1);
}
