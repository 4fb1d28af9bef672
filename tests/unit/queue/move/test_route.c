/* Tests the routing function for every origin, and what the mover makes of its verdicts. */
#include "tests/unit/queue/move/world.h"

#include "node/env/limit_usage.h"
#include "node/queue/move/move_table.h"
#include "node/queue/routing/route.h"
#include <stdio.h>

#define FANOUT   "max-length=0;dead-letter-exchange=amq.fanout"
#define DIRECT   "max-length=0;dead-letter-exchange=amq.direct"
#define DENY_ALL "redrive-allow-policy={\"redrivePermission\":\"denyAll\"}"
#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof name - 1, (const unsigned char *)value, sizeof value - 1                                \
    }

static int setup(void **state)
{
    *state = world_start(1);
    return 0;
}

static int teardown(void **state)
{
    world_stop(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

/* ---- every rule, for every origin ---- */

struct probe {
    struct queue_meta queue; /* Copies that a probe may change, of an ordinary queue and its topic. */
    struct topic_meta topic;
    struct record record;
    struct route_request request;
    struct world *world;
};

static bool permits_nothing(void *data, const struct queue_meta *q)
{
    (void)data, (void)q;
    return false;
}

static uint32_t spread(void *data)
{
    (void)data;
    return 0;
}

static bool is_undecided(struct probe *p)
{
    char key[256] = "a";
    const char *keys[] = {key};
    struct route_result route = {0};
    for (unsigned word = 1; word < 125; word++)
        strcat(key, ".a");
    p->request.input = (struct routing_input){VHOST_DEFAULT, "amq.topic", keys, 1, .record = &p->record};
    assert_int_equal(route_message(&route, &p->request), 0);
    bool result = route.count == 1 && route.targets[0].rule == ROUTE_DECIDED;
    route_close(&route);
    return result;
}

/* Sets up what the rule is about, and returns true if the rule has had its effect. The switch has no default,
 * so a new rule needs a case. */
static bool has_effect(struct probe *p, enum route_rule rule)
{
    static const struct record_header due = HEADER(HEADER_DUE, "1000"), id = HEADER(HEADER_DEDUP_ID, "1");
    const struct queue_meta *q = &p->queue;
    switch (rule) {
    case ROUTE_DECIDED:
        return is_undecided(p);
    case ROUTE_POLICY:
        p->request.permits = permits_nothing;
        break;
    case ROUTE_INBOX:
        q = metadata_queue(p->world->metadata, VHOST_DEFAULT, "attached");
        break;
    case ROUTE_INBOX_ORDER:
        q = metadata_queue(p->world->metadata, VHOST_DEFAULT, "attached");
        p->record.key = (const unsigned char *)"";
        break;
    case ROUTE_NO_DELAY:
        p->queue.settings.ordered_by_key = true;
        p->record = (struct record){.headers = &due, .header_count = 1};
        break;
    case ROUTE_BODY_BYTES:
        p->queue.settings.max_message_bytes = 1;
        break;
    case ROUTE_QUEUE_DELAY:
        p->queue.settings.delay_ms = 7;
        return route_to_queue(&p->request, q, 0).delay_ms == 7;
    case ROUTE_CONTRACT:
        return route_to_queue(&p->request, q, 0).checks_contract;
    case ROUTE_DEDUP:
        p->queue.settings.dedup_window_ms = 7;
        p->record = (struct record){.headers = &id, .header_count = 1};
        return route_to_queue(&p->request, q, 0).dedup_window_ms == 7;
    case ROUTE_INTERNAL_TOPIC:
        p->topic.internal = true;
        q = NULL;
        break;
    case ROUTE_COMPACTION_KEY:
        p->topic.config.cleanup = TOPIC_CLEANUP_COMPACT;
        q = NULL;
        break;
    case ROUTE_BATCH_BYTES:
        p->topic.config.max_message_bytes = 1;
        q = NULL;
        break;
    case ROUTE_RETENTION_BYTES:
        p->topic.config.captures_subjects = true;
        p->topic.config.retention_bytes = 1;
        q = NULL;
        break;
    case ROUTE_NO_RULE:
    case ROUTE_RULES:
        fail();
    }
    struct error error = {0};
    const struct route_target t =
        q != NULL ? route_to_queue(&p->request, q, 0) : route_to_topic(&p->request, &p->topic);
    if (t.verdict == ROUTE_ACCEPT)
        return false;
    assert_int_equal(t.rule, rule);
    assert_true(route_explain(&p->request, &t, &p->topic, &error) < 0 && error.message[0] != '\0');
    assert_int_not_equal(route_rules[rule].obstacle, OBSTACLE_NONE);
    return true;
}

TEST(test_each_rule_holds_for_each_origin_unless_exempt)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "attached", "topic=t;order=key");
    world_create_queue(w, "q", "");
    w->creator = 7;
    for (unsigned i = 0; i < 500; i++) {
        char pattern[256], *end = stpcpy(pattern, "#");
        for (unsigned word = 0; word < 123; word++)
            end = stpcpy(end, word < 9 && (i >> word & 1) ? ".a" : word % 2 == 0 ? ".*" : ".#");
        strcpy(end, ".b");
        world_bind(w, "amq.topic", "q", pattern);
    }
    const struct queue_meta *q = metadata_queue(w->metadata, VHOST_DEFAULT, "q");
    for (enum route_rule rule = ROUTE_NO_RULE + 1; rule < ROUTE_RULES; rule++) {
        for (unsigned origin = FROM_PUBLISHER; origin <= FROM_REDRIVE; origin *= 2) {
            struct probe p = {*q,
                              *metadata_topic_by_id(w->metadata, q->topic_id),
                              {.value = (const unsigned char *)"body", .value_size = 4},
                              {world_rig(w, "q")->leader->log.env, w->metadata, origin, .spread = spread,
                               .record = &p.record},
                              w};
            if (has_effect(&p, rule) != ((route_rules[rule].exempt_origins & origin) == 0))
                fail_msg("rule %d is wrong for origin %u", rule, origin);
        }
    }
}

/* ---- the message that bindings see ---- */

static void bind_by(struct world *w, const char *queue, const char *arguments)
{
    world_create_queue(w, queue, "");
    world_bind_with(w, "amq.headers", queue, "", arguments);
}

TEST(test_bindings_see_the_first_and_the_last_death)
{
    struct world *w = *state;
    world_create_queue(w, "q", "dead-letter-queue=second");
    world_create_queue(w, "second", "max-length=0;dead-letter-exchange=amq.headers");
    bind_by(w, "first", "x-match=all-with-x;x-first-death-queue=q;x-first-death-reason=rejected");
    bind_by(w, "last", "x-match=all-with-x;x-last-death-queue=second;x-last-death-reason=maxlen");
    bind_by(w, "any", "x-death;x-match=all-with-x");
    bind_by(w, "neither", "x-match=any-with-x;x-last-death-queue=q;x-first-death-reason=maxlen");
    world_publish(w, "q", 0, 2, false);
    world_reject(w, "q", "");
    world_settle(w);
    assert_string_equal(world_ids(w, "first"), "0-1");
    assert_string_equal(world_ids(w, "last"), "0-1");
    assert_string_equal(world_ids(w, "any"), "0-1");
    assert_string_equal(world_ids(w, "neither"), "");
    assert_null(world_last_header(w, "last", "x-last-death-queue"));
}

/* ---- declines ---- */

static void subscribe(struct world *w, const char *user, const char *queue, const char *settings)
{
    w->user = user;
    world_create_queue(w, queue, settings);
    world_bind(w, "amq.fanout", queue, "");
}

static void let_die_with(struct world *w, const char *user, const char *settings)
{
    w->user = user;
    world_create_queue(w, "q", settings);
    world_publish(w, "q", 0, 3, false);
    world_run(w, 300);
}

static void let_die(struct world *w, const char *user)
{
    let_die_with(w, user, FANOUT);
}

TEST(test_subscribers_decline_by_policy_and_size_and_stop_no_other)
{
    struct world *w = *state;
    subscribe(w, "reader", "closed", DENY_ALL);
    subscribe(w, "team", "small", "max-message-bytes=5;dead-letter=drop");
    subscribe(w, "team", "tasks", "");
    let_die(w, "team");
    assert_string_equal(world_ids(w, "tasks"), "0-2");
    assert_string_equal(world_ids(w, "closed"), "");
    assert_string_equal(world_ids(w, "small"), "");
    assert_int_equal(world_moving(w, "q"), 0);
    assert_int_equal(w->declines, 6);
}

TEST(test_copy_that_is_too_large_becomes_a_dead_letter_of_its_subscriber)
{
    struct world *w = *state;
    subscribe(w, "reader", "small", "max-message-bytes=5");
    subscribe(w, "team", "tasks", "");
    let_die(w, "team");
    assert_string_equal(world_ids(w, "tasks"), "0-2");
    assert_int_equal(w->requested_keeper, world_queue_id(w, "small"));
    w->user = "reader";
    world_create_queue(w, "small.dead", "");
    world_publish(w, "q", 3, 2, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "small.dead"), "0-4");
    assert_string_equal(world_ids(w, "tasks"), "0-4");
    assert_string_equal(world_ids(w, "small"), "");
    assert_int_equal(w->declines, 0);
}

TEST(test_last_copy_waits_unless_a_publisher_would_lose_it_to_another_user)
{
    static const struct {
        const char *user, *settings;
        bool waits;
    } cases[] = {
        {"reader", FANOUT, false},
        {"team", FANOUT, true},
        {"reader", DIRECT, true},
        {"reader",
         "ttl=1ms;overflow=reject-publish;dead-letter-strategy=at-least-once;dead-letter-exchange=amq.fanout",
         true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct world *w = world_start(1);
        subscribe(w, cases[i].user, "small", "max-message-bytes=5;dead-letter=drop");
        world_bind(w, "amq.direct", "small", "q");
        let_die_with(w, "team", cases[i].settings);
        assert_int_equal(world_moving(w, "q"), cases[i].waits ? 3 : 0);
        world_alter_queue(w, "small", "max-message-bytes=100");
        world_settle(w);
        assert_string_equal(world_ids(w, "small"), cases[i].waits ? "0-2" : "");
        assert_int_equal(w->declines, cases[i].waits ? 0 : 3);
        world_stop(w);
    }
}

TEST(test_only_subscriber_over_its_quota_holds_no_dead_letter)
{
    struct world *w = *state;
    subscribe(w, "reader", "analytics", "");
    w->log_over_quota = world_rig(w, "analytics")->leader->log.id;
    let_die(w, "team");
    world_settle(w);
    assert_int_equal(w->declines, 3);
    assert_int_equal(rig_describe(world_rig(w, "q"))->dead_lettered, 0);
}

TEST(test_copy_of_another_user_does_not_replace_the_owners)
{
    struct world *w = *state;
    subscribe(w, "reader", "analytics", "");
    subscribe(w, "team", "small", "max-message-bytes=5;dead-letter=drop");
    let_die(w, "team");
    world_alter_queue(w, "small", "max-message-bytes=100");
    world_settle(w);
    assert_string_equal(world_ids(w, "small"), "0-2");
    assert_string_equal(world_ids(w, "analytics"), "0-2");
    assert_int_equal(w->declines, 0);
}

TEST(test_subscriber_over_its_quota_declines_until_it_has_room)
{
    struct world *w = *state;
    subscribe(w, "reader", "analytics", "");
    subscribe(w, "team", "tasks", "");
    w->log_over_quota = world_rig(w, "analytics")->leader->log.id;
    let_die(w, "team");
    world_publish(w, "q", 3, 3000, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "tasks"), "0-3002");
    assert_int_equal(w->declines, 3003);
    w->log_over_quota = 0;
    world_run(w, 1000);
    world_publish(w, "q", 3003, 1, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "analytics"), "3003");
}

TEST(test_last_copy_waits_for_the_quota_of_another_user)
{
    struct world *w = *state;
    subscribe(w, "reader", "analytics", "");
    w->log_over_quota = world_rig(w, "analytics")->leader->log.id;
    world_bind(w, "amq.direct", "analytics", "q");
    let_die_with(w, "team", DIRECT);
    world_publish(w, "q", 3, 3, false);
    world_run(w, 1000);
    w->log_over_quota = 0;
    world_settle(w);
    assert_string_equal(world_ids(w, "analytics"), "0-5");
    assert_int_equal(w->declines, 0);
}

TEST(test_waiting_copy_is_not_dropped_for_a_queue_that_has_declined)
{
    struct world *w = *state;
    subscribe(w, "reader", "small", "max-message-bytes=5;dead-letter=drop");
    subscribe(w, "reader", "late", "");
    world_log(w, "late", 0)->has_no_leader = true;
    let_die(w, "team");
    world_run(w, 1500);
    world_publish(w, "q", 3, 1, false); /* The target has stalled, so this copy gets no leg. */
    world_run(w, 100);
    world_alter_queue(w, "small", "max-message-bytes=100");
    world_alter_queue(w, "late", "max-message-bytes=5;dead-letter=drop");
    world_log(w, "late", 0)->has_no_leader = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "late"), "0-2");
    assert_string_equal(world_ids(w, "small"), "3");
    assert_int_equal(w->declines, 5);
}

/* Subscribes as many queues as the limit allows copies. */
static void exhaust(enum limit_id id, struct world *w, const char *user)
{
    w->omits_engines = true;
    for (unsigned i = 0; i < limit_value(NULL, id); i++) {
        char name[32];
        snprintf(name, sizeof name, "tmp%u", i);
        subscribe(w, user, name, "");
    }
    w->omits_engines = false;
}

TEST(test_queues_beyond_the_limit_on_copies_decline_but_not_those_of_other_users)
{
    struct world *w = *state;
    w->user = "team";
    world_create_queue(w, "q", FANOUT);
    exhaust(LIMIT_MESSAGE_COPIES, w, "greedy");
    subscribe(w, "modest", "audit", "");
    subscribe(w, "team", "tasks", "");
    world_publish(w, "q", 0, 1, false);
    world_run(w, 100);
    assert_string_equal(world_ids(w, "tasks"), "0");
    assert_string_equal(world_ids(w, "audit"), "0");
    assert_int_equal(w->declines, 3);
}
