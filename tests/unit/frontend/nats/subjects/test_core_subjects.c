/* Tests subjects on three simulated nodes that enforce access control. */
#include "node/app/node_internal.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "node/service/access/access_admin.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 5, SUBSCRIBERS = 1024, CORES = 3 };

struct subscriber {
    struct subject_subscription *subscription;
    unsigned received;
    char subject[32];
    struct subscriber *victim; /* A delivery ends this subscription. */
};

static struct router_fixture f;
static struct visitor alice, *const at = f.at, at_core[2][CORES];
static struct subscriber subscribers[SUBSCRIBERS];
static unsigned subscriber_count, ended_waits;
static struct call_outcome outcome;

static void run(uint64_t ms)
{
    router_fixture_run(&f, ms);
}

static void unsubscribe(struct subscriber *s)
{
    if (s != NULL && s->subscription != NULL) {
        subject_unsubscribe(s->subscription);
        s->subscription = NULL;
    }
}

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, true);
    run(1000);
    visitor_init(&alice, &f.cluster, 1, "alice");
    memset(subscribers, 0, sizeof subscribers);
    subscriber_count = ended_waits = 0;
    *state = &f;
    return 0;
}

static void use_cores(struct node_config *config)
{
    config->cores = CORES;
}

static int set_up_cores(void **state)
{
    memset(&f, 0, sizeof f);
    local_nodes_open_simulated(&f.cluster, SEED, 2, use_cores);
    run(1000);
    for (unsigned i = 0; i < 2 * CORES; i++) {
        struct node *n = f.cluster.cores[i / CORES][i % CORES];
        session_init(&at_core[i / CORES][i % CORES].session, &n->service.sessions,
                     &n->listeners.items[0].advertised, "127.0.0.1:1");
    }
    memset(subscribers, 0, sizeof subscribers);
    subscriber_count = 0;
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    for (unsigned i = 0; i < subscriber_count; i++)
        unsubscribe(&subscribers[i]);
    return router_fixture_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

static void on_message(void *data, const struct subject_message *m)
{
    struct subscriber *s = data;
    s->received++;
    snprintf(s->subject, sizeof s->subject, "%s", m->subject);
    unsubscribe(s->victim);
}

static int try_options(struct visitor *v, struct subject_subscription_options options)
{
    assert_true(subscriber_count < SUBSCRIBERS);
    struct subscriber *s = options.data = &subscribers[subscriber_count++];
    options.deliver = on_message;
    return subject_subscribe(&v->session, &options, &s->subscription);
}
#define TRY(v, ...) try_options(v, (struct subject_subscription_options){.pattern = __VA_ARGS__})

static struct subscriber *subscribe(struct visitor *v, const char *pattern, const char *group)
{
    assert_int_equal(TRY(v, pattern, group), 0);
    run(2);
    return &subscribers[subscriber_count - 1];
}

static int publish(struct visitor *v, const char *subject)
{
    int rv = subject_publish(&v->session, &(struct subject_message){.subject = subject});
    run(1);
    return rv;
}

static unsigned metric(unsigned node, const char *name)
{
    return (unsigned)local_nodes_metric(&f.cluster, node, name);
}

static void on_wait_ended(struct subject_wait *wait)
{
    (void)wait;
    ended_waits++;
}

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static int add_rule(enum acl_permission permission, enum acl_operation operation, const char *prefix)
{
    struct admin_req req = {0};
    const struct acl rule = {ACL_SUBJECT,  ACL_PREFIXED, prefix,    "User:alice",
                             ACL_WILDCARD, operation,    permission};
    admin_create_acls(&at[0].session, &req, &rule, 1, on_changed);
    int rv = await_call(&f.cluster, &outcome);
    run(200);
    return rv;
}

TEST_WITH(test_syntax, NULL, NULL)
{
    static const char *const invalid[] = {"", ".", "a.", ".a", "a..b", "a b", "a\r", ">.a"};
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++)
        assert_false(subject_pattern_is_valid(invalid[i]));
    assert_true(subject_pattern_is_valid("*.a.>") && subject_is_valid("a*.>b"));
    assert_false(subject_is_valid("a.*"));
    assert_true(subject_matches("a.>", "a.b.c") && subject_matches("*.b", "a.b"));
    assert_false(subject_matches("a.>", "a") || subject_matches("*", "a.b") || subject_matches("a", "*"));
    assert_true(subject_patterns_overlap("a.*", "*.b") && subject_patterns_overlap("a.b.c", "*.>"));
    assert_false(subject_patterns_overlap("a.*", "a.b.>") || subject_patterns_overlap("a.>", "ab.>"));
}

TEST(test_publish_sends_one_copy_to_each_interested_node)
{
    struct subscriber *a = subscribe(&at[1], "a.*", NULL), *b = subscribe(&at[1], "a.*", NULL),
                      *c = subscribe(&at[1], "a.>", "g");
    subscribe(&at[2], "b", NULL);
    assert_int_equal(publish(&at[0], "a.x"), 0);
    assert_true(a->received == 1 && b->received == 1 && c->received == 1);
    assert_int_equal(metric(0, "flotilla_subject_forwarded_total"), 1);
    unsubscribe(a);
    unsubscribe(c);
    run(1);
    assert_true(subject_respond(at[0].session.service, "a.x", &(struct subject_message){.subject = "own"}));
    run(1);
    assert_string_equal(b->subject, "own");
    unsubscribe(b);
    run(1);
    assert_int_equal(publish(&at[0], "a.x"), ERR_NO_ROUTE);
}

TEST(test_delivery_may_end_subscriptions)
{
    struct subscriber *a = subscribe(&at[0], "a", NULL), *b = subscribe(&at[0], "a", NULL),
                      *c = subscribe(&at[0], "*", "g");
    a->victim = b;
    c->victim = c;
    publish(&at[0], "a");
    publish(&at[0], "a");
    assert_true(a->received == 2 && b->received == 0 && c->received == 1);
}

TEST(test_group_is_fair_and_prefers_local_members)
{
    subscribe(&at[1], "*", "g");
    for (unsigned i = 0; i < 3; i++)
        subscribe(&at[2], "a", "g");
    assert_int_equal(TRY(&at[0], "a", "g", .skips_own_session = true), 0);
    for (unsigned i = 0; i < 400; i++)
        publish(&at[0], "a");
    for (unsigned i = 0; i < 4; i++)
        assert_in_range(subscribers[i].received, 60, 140);
    struct subscriber *local = subscribe(&at[0], "a", "g");
    for (unsigned i = 0; i < 20; i++)
        publish(&at[0], "a");
    assert_int_equal(local->received, 20);
    assert_int_equal(metric(0, "flotilla_subject_forwarded_total"), 400);
}

TEST_WITH(test_group_is_even_among_the_cores_of_the_publishers_host, set_up_cores, tear_down)
{
    static const unsigned core_of_member[] = {0, 1, 1, 2};
    for (unsigned i = 0; i < 4; i++)
        subscribe(&at_core[0][core_of_member[i]], "a", "g");
    struct subscriber *remote = subscribe(&at_core[1][1], "a", "g");
    for (unsigned i = 0; i < 400; i++)
        publish(&at_core[0][0], "a");
    run(10);
    for (unsigned i = 0; i < 4; i++)
        assert_int_equal(subscribers[i].received, 100);
    for (unsigned i = 0; i < 20; i++)
        publish(&at_core[1][0], "a");
    run(10);
    assert_int_equal(remote->received, 20);
}

/* The messages are in flight when the function returns. */
static void publish_burst(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(subject_publish(&at_core[0][0].session, &(struct subject_message){.subject = "a"}),
                         0);
}

TEST_WITH(test_group_message_whose_member_has_left_reaches_another_once, set_up_cores, tear_down)
{
    struct subscriber *first = subscribe(&at_core[0][1], "a", "g"),
                      *second = subscribe(&at_core[0][2], "a", "g"),
                      *last = subscribe(&at_core[1][0], "a", "g");
    const unsigned bystanders = subscriber_count;
    subscribe(&at_core[0][0], "a", NULL);
    subscribe(&at_core[0][1], "a", NULL);
    subscribe(&at_core[1][0], "a", NULL);
    subscribe(&at_core[0][1], "a", "f");
    subscribe(&at_core[1][0], "a", "h");
    assert_int_equal(TRY(&at_core[0][0], "a", "g", .skips_own_session = true), 0);
    run(10);
    publish_burst(10);
    unsubscribe(first);
    second->victim = second;
    run(50);
    assert_int_equal(second->received, 1);
    assert_int_equal(last->received, 9);
    for (unsigned i = bystanders; i < subscriber_count - 1; i++)
        assert_int_equal(subscribers[i].received, 10);
    assert_int_equal(subscribers[subscriber_count - 1].received, 0);
    assert_int_equal(metric(0, "flotilla_subject_group_abandoned_total"), 0);

    publish_burst(3);
    unsubscribe(last);
    struct subscriber *own = subscribe(&at_core[0][0], "a", "g");
    run(50);
    assert_int_equal(own->received, 3);
}

TEST_WITH(test_group_message_without_any_member_is_counted, set_up_cores, tear_down)
{
    struct subscriber *only = subscribe(&at_core[1][0], "a", "g");
    publish_burst(3);
    unsubscribe(only);
    run(50);
    assert_int_equal(metric(1, "flotilla_subject_group_returned_total"), 3);
    assert_int_equal(metric(0, "flotilla_subject_group_abandoned_total"), 3);
}

static bool is_lagging(void *data)
{
    return ((struct subscriber *)data)->received < 2;
}

static bool meets_lag(struct visitor *v, const char *subject)
{
    publish(v, subject);
    run(4);
    return subject_take_lag(v->session.service);
}

TEST_WITH(test_lagging_subscriber_slows_the_publishers_of_its_host, set_up_cores, tear_down)
{
    struct visitor *sibling = &at_core[0][0], *remote = &at_core[1][0];
    assert_int_equal(TRY(&at_core[0][1], "a", .is_lagging = is_lagging), 0);
    assert_int_equal(TRY(&at_core[0][1], "b", .is_lagging = is_lagging), 0);
    assert_int_equal(TRY(&at_core[0][1], "c", "g", .is_lagging = is_lagging), 0);
    run(10);
    assert_true(meets_lag(&at_core[0][1], "a"));
    assert_false(meets_lag(sibling, "a")); /* This message causes the report. */
    assert_true(meets_lag(sibling, "a"));
    assert_false(meets_lag(sibling, "c"));
    assert_true(meets_lag(sibling, "c"));
    assert_true(meets_lag(sibling, "c")); /* The subscriber has caught up, and withdraws the report. */
    assert_false(meets_lag(sibling, "c"));
    assert_false(meets_lag(remote, "b") || meets_lag(remote, "b"));
    assert_int_equal(TRY(&at_core[0][1], "d", .is_lagging = is_lagging), 0);
    run(10);
    assert_false(meets_lag(sibling, "d"));
    run(300);
    assert_false(meets_lag(sibling, "d"));
}

TEST(test_interest_follows_reachability_and_restarts)
{
    struct subscriber *a = subscribe(&at[1], "a", NULL), *b = subscribe(&at[1], "b", NULL);
    sim_host_isolate(f.cluster.hosts[1]);
    run(4000);
    assert_int_equal(publish(&at[0], "a"), ERR_NO_ROUTE);
    unsubscribe(b);
    sim_host_rejoin(f.cluster.hosts[1]);
    local_nodes_kill_node(&f.cluster, 2);
    sim_host_restart(f.cluster.hosts[2]);
    local_nodes_start_node(&f.cluster, 2);
    run(4000);
    visitor_init(&at[2], &f.cluster, 2, LOCAL_NODES_ADMIN);
    assert_int_equal(publish(&at[0], "b"), ERR_NO_ROUTE);
    publish(&at[0], "a");
    publish(&at[2], "a");
    assert_int_equal(a->received, 2);
}

TEST(test_wait_for_interest_waits_once_for_a_frozen_node)
{
    struct subject_wait wait = {.cb = on_wait_ended};
    struct service *s = at[0].session.service;
    assert_false(subject_wait_for_interest(s, &wait));
    sim_host_freeze(f.cluster.hosts[2]);
    TRY(&at[0], "a");
    assert_true(subject_wait_for_interest(s, &wait));
    run(100);
    assert_int_equal(ended_waits, 0);
    run(500);
    TRY(&at[0], "b");
    assert_true(subject_wait_for_interest(s, &wait));
    run(2);
    assert_int_equal(ended_waits, 2);
    assert_true(subject_has_subscribers(at[1].session.service, "b"));
    sim_host_thaw(f.cluster.hosts[2]);
}

static bool publish_large_and_wait(struct subject_wait *wait)
{
    static unsigned char body[SUBJECT_MESSAGE_MAX_BYTES];
    assert_int_equal(
        subject_publish(&at[0].session, &(struct subject_message){"a", .data = body, .size = sizeof body}),
        0);
    return subject_wait_for_space(at[0].session.service, wait);
}

static unsigned fill_link(struct subject_wait *wait)
{
    unsigned count = 1;
    while (!publish_large_and_wait(wait))
        assert_true(++count < 10);
    return count;
}

TEST(test_congested_link_pauses_its_publishers_until_it_stalls)
{
    struct subject_wait wait = {.cb = on_wait_ended}, other = wait;
    struct subscriber *a = subscribe(&at[1], "a", NULL);
    subscribe(&at[2], "b", NULL);
    unsigned count = fill_link(&wait);
    run(300);
    assert_int_equal(a->received, count);
    assert_int_equal(ended_waits, 1);

    sim_host_freeze(f.cluster.hosts[1]);
    fill_link(&wait);
    publish(&at[0], "b");
    assert_false(subject_wait_for_space(at[0].session.service, &other));
    run(600);
    assert_int_equal(ended_waits, 2);
    for (unsigned i = 0; i < 64; i++)
        assert_false(publish_large_and_wait(&wait));
    assert_in_range(metric(0, "flotilla_subject_dropped_total"), 1, 4);
    local_nodes_kill_node(&f.cluster, 1);
    a->subscription = NULL;
    run(100);
    assert_int_equal(publish(&at[0], "a"), ERR_NO_ROUTE);
}

TEST(test_subscribe_beyond_the_memory_limit_is_rejected)
{
    char pattern[SUBJECT_MAX + 1];
    do {
        char *end = pattern + sprintf(pattern, "%04u", subscriber_count);
        while (end < pattern + SUBJECT_MAX)
            end = stpcpy(end, ".a");
    } while (TRY(&at[0], pattern) == 0);
    assert_int_equal(TRY(&at[0], pattern), ERR_OVERLOADED);
    unsubscribe(&subscribers[0]);
    assert_int_equal(TRY(&at[0], pattern), 0);
    local_nodes_kill_node(&f.cluster, 1); /* Their copies would only make the test slower. */
    local_nodes_kill_node(&f.cluster, 2);
}

TEST(test_wildcard_gets_only_readable_subjects)
{
    assert_int_equal(TRY(&alice, ">"), ERR_SUBJECT_DENIED);
    assert_int_equal(add_rule(ACL_DENY, ACL_READ, "a.>"), ERR_INVALID_ARGUMENT);
    assert_int_equal(add_rule(ACL_ALLOW, ACL_READ, "a."), 0);
    assert_int_equal(TRY(&alice, "b.*"), ERR_SUBJECT_DENIED);
    assert_int_equal(publish(&alice, "a.x"), ERR_SUBJECT_DENIED);
    struct subscriber *all = subscribe(&alice, ">", NULL), *member = subscribe(&alice, ">", "g");
    assert_int_equal(publish(&at[0], "a.x"), 0);
    assert_int_equal(publish(&at[0], "b.x"), ERR_NO_ROUTE);
    assert_int_equal(publish(&at[0], "_INBOX.one.1"), ERR_NO_ROUTE);
    assert_int_equal(add_rule(ACL_DENY, ACL_READ, "a.x"), 0);
    struct subscriber *worker = subscribe(&at[2], "a.x", "g");
    for (unsigned i = 0; i < 20; i++)
        publish(&at[i % 2], "a.x");
    assert_true(all->received == 1 && member->received == 1 && worker->received == 20);
}

TEST(test_inbox_stays_reserved_while_its_owner_reconnects)
{
    struct visitor bob, moved_bob;
    visitor_init(&bob, &f.cluster, 0, "bob");
    visitor_init(&moved_bob, &f.cluster, 1, "bob");
    unsubscribe(subscribe(&bob, "_INBOX.bob.*", NULL));
    unsubscribe(subscribe(&at[2], "_INBOX.bob.>", NULL));
    run(10);
    assert_int_equal(TRY(&alice, "_INBOX.bob.1"), ERR_SUBJECT_DENIED);
    for (unsigned i = 0; i < 1000; i++) { /* These exceed the limit of one user. */
        char inbox[SUBJECT_MAX];
        snprintf(inbox, sizeof inbox, "_INBOX.%01000u", i);
        assert_int_equal(TRY(&alice, inbox), 0);
        unsubscribe(&subscribers[--subscriber_count]);
    }
    assert_int_equal(TRY(&alice, "_INBOX.bob.>"), ERR_SUBJECT_DENIED);
    unsubscribe(subscribe(&moved_bob, "_INBOX.bob.*", NULL));
    run(121000);
    assert_int_equal(TRY(&alice, "_INBOX.bob.>"), 0);
}

TEST(test_inbox_needs_no_rule_and_is_private)
{
    struct subscriber *own = subscribe(&alice, "_INBOX.one.*", NULL),
                      *other = subscribe(&at[0], "_INBOX.two.*", NULL);
    publish(&at[0], "_INBOX.one.1");
    publish(&alice, "_INBOX.two.1");
    assert_true(own->received == 1 && other->received == 1);
    assert_int_equal(TRY(&alice, "_INBOX.one.more"), 0);
    assert_int_equal(TRY(&alice, "_INBOX.two.>"), ERR_SUBJECT_DENIED);
    assert_int_equal(TRY(&alice, "_INBOX.*.1"), ERR_SUBJECT_DENIED);
    assert_int_equal(subject_authorize_publish(&alice.session, "_INBOX.two.1", "orders"), ERR_SUBJECT_DENIED);
    assert_int_equal(add_rule(ACL_ALLOW, ACL_READ, "_INBOX."), 0);
    assert_int_equal(TRY(&alice, "_INBOX.two.>"), 0);
    assert_int_equal(add_rule(ACL_DENY, ACL_WRITE, "_INBOX."), 0);
    assert_int_equal(publish(&alice, "_INBOX.two.1"), ERR_SUBJECT_DENIED);
}

TEST(test_user_has_a_limited_number_of_overlapping_subscriptions)
{
    enum { SUBJECT_OVERLAPS_MAX = 32768 };
    static struct subject_subscription *repeated[SUBJECT_OVERLAPS_MAX + 1];
    const struct subject_subscription_options options = {.pattern = "a.*"};
    for (unsigned i = 0; i <= SUBJECT_OVERLAPS_MAX; i++)
        assert_int_equal(subject_subscribe(&at[0].session, &options, &repeated[i]), 0);
    assert_int_equal(TRY(&at[0], "a.*"), ERR_TOO_LARGE);
    assert_int_equal(TRY(&at[0], "*.*.>"), ERR_TOO_LARGE);
    assert_int_equal(TRY(&at[0], "1.2.3.4.5.6.7.8.*"), ERR_TOO_LARGE);
    assert_int_equal(TRY(&at[0], "b.*.>"), 0);
    for (unsigned i = 0; i <= SUBJECT_OVERLAPS_MAX; i++)
        subject_unsubscribe(repeated[i]);
    assert_int_equal(TRY(&at[0], "*.*.>"), 0);
}
