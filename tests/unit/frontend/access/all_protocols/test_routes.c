/* Tests the list of a topic's receivers, the denial of a team, and the adoption of stopped routes. */
#include "node/service/queue_access.h"
#include "node/service/queue_router/router.h"
#include "proto/util/units.h"
#include "tests/unit/frontend/access/all_protocols/fixture.h"

#define SUBSCRIBED   MAKE("own#", "") "bind {'exchange':'news','destination':'own#'};"
#define DELETE_ALICE "!deleteUser {'user':'alice'};"
#define FIFO_SUBSCRIPTION                                                                                    \
    "!putExchange {'exchange':'f.fifo','type':'x-sns'};" MAKE(                                               \
        "own.fifo",                                                                                          \
        "'order':'key','dedup-window':'5m'") "bind {'exchange':'f.fifo','destination':'own.fifo'};"
#define ADOPT_FIFO    "!adoptRoute {'queue':'own.fifo','exchange':'f.fifo'};"
#define TEAM          "User:Scope:own"
#define ALERT_WAIT_MS 8000
#define STEP_NS       UINT64_C(100000)

static char listed[8192];

/* Returns a line for each route in a list. */
static const char *lines_of(const json_t *list)
{
    static const char *const members[] = {"kind", "from", "to", "owner", "state"};
    char *at = listed;
    const json_t *route;
    for (size_t i = 0; (route = json_array_get(json_object_get(list, "items"), i)) != NULL; i++) {
        for (size_t k = 0; k < COUNT(members); k++) {
            const char *text = json_string_value(json_object_get(route, members[k]));
            at += sprintf(at, "%s%c", text != NULL ? text : "-", k + 1 < COUNT(members) ? ' ' : '\n');
        }
    }
    strcpy(at, json_is_true(json_object_get(list, "omitted")) ? "omitted\n" : "");
    return listed;
}

/* `member` is that of the result which has the list, or NULL. */
static const char *ask(struct client *c, const char *operation, const char *arguments, const char *member)
{
    json_t *result;
    assert_int_equal(client_run(c, &result, operation, "%s", arguments), 0);
    lines_of(member != NULL ? json_object_get(result, member) : result);
    json_decref(result);
    return listed;
}

static const char *receivers(struct client *c)
{
    return ask(c, "getTopic", "{'topic':'src','figures':true}", "receivers");
}

static const char *stopped(void)
{
    return ask(&node.admin, "listRoutes", "{'state':'stopped'}", NULL);
}

static size_t count_messages(const char *queue)
{
    json_t *result;
    assert_int_equal(client_run(&node.admin, &result, "browseQueue", "{'queue':'%s'}", queue), 0);
    size_t count = json_array_size(json_object_get(result, "messages"));
    json_decref(result);
    return count;
}

static size_t count_items(const char *operation, const char *member, const char *prefix)
{
    json_t *result;
    const json_t *item;
    size_t count = 0;
    assert_int_equal(client_run(&node.admin, &result, operation, "{}"), 0);
    for (size_t i = 0; (item = json_array_get(json_object_get(result, "items"), i)) != NULL; i++)
        count += strncmp(json_string_value(json_object_get(item, member)), prefix, strlen(prefix)) == 0;
    json_decref(result);
    return count;
}

static size_t count_held_queues(void)
{
    return count_items("listQueues", "name", "amq.flotilla.held.");
}

static void expect_alerts(size_t count)
{
    pass_ms(ALERT_WAIT_MS);
    assert_int_equal(count_items("listAlerts", "code", "route_stopped"), count);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_routes_stopped"), count);
}

static void allow_bob(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    access_node_add_rule(&node,
                         (struct acl){resource, ACL_LITERAL, name, "User:bob", "*", operation, ACL_ALLOW});
}

/* ---- the list ---- */

TEST_FIXTURE(set_up, tear_down);

TEST(test_topic_lists_every_way_that_its_records_take)
{
    static const struct path consumer_of_stream = {"", nats, CONSUMER("'deliver_subject':'own.push'")},
                             subscription = {"", pulsar, "s"};
    run(readers, "putExchange {'exchange':'own.x','type':'direct','alternate':'own.rest'};"
                 "putExchange {'exchange':'own.rest','type':'fanout'};"
                 "bind {'exchange':'own.rest','destination':'own.x','to_exchange':true};"
                 "!bind {'exchange':'own.x','destination':'news','to_exchange':true};" SUBSCRIBED MAKE(
                     "own.stream", "'stream':'true'") BIND("own.x", "own.stream"));
    run(readers,
        MAKE("own.q",
             "'topic':'src','dead-letter':'exchange','dead-letter-exchange':'own.x'") "!alterQueue "
                                                                                      "{'queue':'own0','"
                                                                                      "settings':{'webhook-"
                                                                                      "url':'http://"
                                                                                      "hooks.test/" SECRET
                                                                                      "?t=" SECRET "'}};"
                                                                                      "!alterTopic "
                                                                                      "{'topic':'src','"
                                                                                      "settings':{'subjects."
                                                                                      "republish':'src "
                                                                                      "copy'}};"
                                                                                      "resetGroup "
                                                                                      "{'group':'own.g','"
                                                                                      "topic':'src','to':'"
                                                                                      "end'};"
                                                                                      "!resetGroup "
                                                                                      "{'group':'late','"
                                                                                      "topic':'own.stream','"
                                                                                      "to':'end'};" MAKE(
                                                                                          "own.unrelated",
                                                                                          ""));
    open_path(1, &consumer_of_stream);
    pass_ms(500);
    open_path(2, &subscription);
    pass_ms(500);
    assert_string_equal(receivers(&node.admin), "group own.stream late admin running\n"
                                                "group src own.g alice running\n"
                                                "queue src own.q alice running\n"
                                                "queue src src:c1 alice running\n"
                                                "queue src pulsar:src:s alice running\n"
                                                "republish src copy admin running\n"
                                                "dead_letters own.q own.x alice running\n"
                                                "push src:c1 own.push alice running\n"
                                                "alternate own.x own.rest alice running\n"
                                                "binding own.x news admin running\n"
                                                "binding own.x own.stream alice running\n"
                                                "binding own.rest own.x alice running\n"
                                                "subscription news own0 alice running\n"
                                                "stream own.stream own.stream alice running\n"
                                                "webhook own0 http://hooks.test admin running\n");
}

TEST(test_list_names_only_what_the_user_may_describe)
{
    struct client bob;
    access_node_connect(&node, &bob, "bob");
    allow_bob(ACL_DESCRIBE, ACL_TOPIC, "src");
    assert_string_equal(receivers(&bob), "");
    run(readers, "resetGroup {'group':'own.g','topic':'src','to':'end'};");
    assert_string_equal(receivers(&bob), "omitted\n");
    allow_bob(ACL_DESCRIBE, ACL_GROUP, "own.g");
    assert_string_equal(receivers(&bob), "group src own.g - running\n");
    run(readers, MAKE("own#", "'topic':'src'," WEBHOOK));
    assert_string_equal(receivers(&bob), "group src own.g - running\nomitted\n");
    assert_string_equal(ask(&bob, "listRoutes", "{}", NULL), "");
    allow_bob(ACL_DESCRIBE, ACL_QUEUE, "own0");
    assert_string_equal(ask(&bob, "listRoutes", "{'owner':'alice'}", NULL), "");
    allow_bob(ACL_READ, ACL_QUEUE, "own0");
    assert_string_equal(ask(&bob, "listRoutes", "{'owner':'alice'}", NULL),
                        "queue src own0 alice running\nwebhook own0 http://hooks.test alice running\n");
    client_close(&bob);
}

/* ---- teams ---- */

static bool may_read(const char *user, const char *queue)
{
    struct session session;
    session_init_delegated(&session, &node.cluster.nodes[0]->server.service->sessions, user, "",
                           "127.0.0.1:1");
    return permits_in_vhost(&session, ACL_READ, ACL_QUEUE, "/", queue);
}

TEST(test_denial_of_a_team_stops_what_others_have_defined_for_it)
{
    static const struct path hook = {"", .setup = "!" MAKE("own#", "'topic':'src'," WEBHOOK)};
    static const char *const queues[] = {"own0", "own1", "own5", "src"};
    access_node_add_rule(&node,
                         (struct acl){ACL_QUEUE, ACL_LITERAL, "*", "User:*", "*", ACL_READ, ACL_ALLOW});
    open_path(0, &hook);
    run(&readers[1], "!" MAKE("own#", "") "!" BIND("amq.topic", "own#"));
    for (int i = 0; i < 20; i++) /* The check of so many bindings is cached. */
        assert_int_equal(client_run(&node.admin, NULL, "bind",
                                    "{'exchange':'amq.direct','destination':'own1','routing_key':'%d'}", i),
                         0);
    run(&readers[2],
        "!" MAKE("own#", "") "!" MAKE("first", "'topic':'src','ttl':'1ms','dead-letter-queue':'own#'"));
    run(&readers[3], "!" MAKE("own#", "") "!bind {'exchange':'news','destination':'own#'};");
    run(&readers[4], BEHIND_EXCHANGE
        "!bind {'exchange':'amq.topic','destination':'own#','to_exchange':true,'routing_key':'news'};");
    run(&readers[5], "!" MAKE("own#", "'stream':'true','topic':'src'") "!" MAKE("src", "'topic':'src'"));
    for (int round = 0; round < 2; round++) {
        send_secret();
        assert_int_equal(was_reached(readers), round == 0);
        assert_int_equal(count_messages("own2") + count_messages("own3") + count_messages("own4"), 3);
        for (size_t i = 0; i < COUNT(queues); i++) {
            assert_int_equal(may_read("own.second", queues[i]), round == 0);
            assert_int_equal(may_read("bob", queues[i]), round == 0 || strcmp(queues[i], "src") == 0);
        }
        bytes_clear(&readers[0].posted);
        deny_sources_to(TEAM);
    }
    assert_string_equal(stopped(), "dead_letters first own2 admin stopped\n"
                                   "queue src own0 admin stopped\n"
                                   "webhook own0 http://hooks.test admin stopped\n"
                                   "stream src own5 admin stopped\n"
                                   "binding amq.topic own1 admin stopped\n"
                                   "binding amq.topic own4 admin stopped\n"
                                   "subscription news own3 admin stopped\n");
    expect_alerts(7);
    assert_int_equal(client_run(&node.admin, NULL, "adoptRoute", "{'queue':'own0'}"), ERR_QUEUE_DENIED);
    assert_int_equal(client_run(&node.admin, NULL, "adoptRoute", "{'queue':'own3','exchange':'news'}"),
                     ERR_QUEUE_DENIED);

    run(readers, "!deleteAcls {'principal':'" TEAM
                 "','permission':'any','operation':'any','resource':'any','pattern':'any'};");
    expect_alerts(0);
    assert_true(was_reached(readers));
    assert_int_equal(count_messages("own2"), 2);
}

TEST(test_rule_of_a_scope_that_could_not_apply_is_rejected)
{
    static const char *const rules[][2] = {{TEAM, "allow"}, {"User:Scope:a*", "deny"}, {TEAM ".eu", "deny"}};
    deny_sources_to(TEAM);
    for (size_t i = 0; i < COUNT(rules); i++)
        assert_int_equal(client_run(&node.admin, NULL, "createAcls",
                                    "{'rules':[{'principal':'%s','permission':'%s','operation':'read',"
                                    "'resource':'topic','name':'src'}]}",
                                    rules[i][0], rules[i][1]),
                         ERR_INVALID_ARGUMENT);
}

/* ---- deleted users ---- */

/* Alice reads the source through a role, which her deletion takes away, and the targets by rules that stay.
 */
TEST(test_deletion_stops_no_route_between_queues)
{
    static const struct acl role = {ACL_EXCHANGE, ACL_LITERAL, "*", "Role:team", "*", ACL_READ, ACL_ALLOW};
    revoke_sources();
    access_node_add_rule(&node, role);
    access_node_add_rule(&node, acl_membership("User:alice", "team"));
    run(&readers[0], CHAINED);
    run(&readers[1], MAKE("own#.dead", "") BOUND("'ttl':'1ms'"));
    run(readers, REPLACE_ALICE);
    send_secret();
    assert_int_equal(count_messages("own0") + count_messages("own1.dead"), 2);
    assert_string_equal(stopped(), "");
}

TEST(test_endpoints_of_a_deleted_user_wait_for_their_adoption)
{
    static const struct path hook = {"", .setup = BOUND(WEBHOOK)},
                             endpoint = {"", sqs, "Protocol=http&Endpoint=http://hooks.test/#"};
    char queue[QUEUE_NAME_MAX + 1];
    open_path(0, &hook);
    run(&readers[1], SUBSCRIBED);
    open_path(2, &endpoint);
    pass_ms(2000);
    assert_non_null(strstr(ask(&node.admin, "deleteUser", "{'user':'alice','dry_run':true}", "routes"),
                           "webhook own0 http://hooks.test alice running\n"));
    assert_non_null(strstr(listed, "subscription news own1 alice running\n"));
    sscanf(strstr(listed, "news.sns-"), "%255s", queue);
    expect_alerts(0);

    run(readers, REPLACE_ALICE);
    assert_true(local_nodes_has_logged(&node.cluster, 0, "webhook of queue own0"));
    assert_string_equal(ask(&node.admin, "deleteUser", "{'user':'alice','dry_run':true}", "routes"), "");
    send_secret();
    expect_alerts(4);
    assert_int_equal(was_reached(&readers[0]) + count_messages("own1") + was_reached(&readers[2]), 0);

    run(readers, "!adoptRoute {'queue':'own0'};!adoptRoute {'queue':'own1','exchange':'news'};");
    assert_int_equal(client_run(&node.admin, NULL, "adoptRoute", "{'queue':'%s'}", queue), 0);
    expect_alerts(0);
    assert_int_equal(was_reached(&readers[0]) + count_messages("own1") + was_reached(&readers[2]), 3);
    assert_int_equal(count_held_queues(), 1);
    sim_run_for(node.cluster.sim, 301 * NS_PER_S);
    assert_int_equal(count_held_queues(), 0);
    assert_int_equal(count_messages("own1"), 1);
}

TEST(test_dead_letters_and_fifo_messages_are_held_too)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_EXCHANGE, "f.fifo"));
    run(&readers[0], SUBSCRIBED FIFO_SUBSCRIPTION
        "!" MAKE("first", "'ttl':'1ms','dead-letter':'exchange','dead-letter-exchange':'news'"));
    run(&readers[1], SUBSCRIBED DELETE_ALICE "!publishToQueue {'queue':'first','value':'v'};");
    for (int i = 0; i < 4; i++) /* Each one is repeated. */
        assert_int_equal(client_run(&node.admin, NULL, "publishToExchange",
                                    "{'exchange':'f.fifo','key':'k','value':'%d','headers':{'" HEADER_DEDUP_ID
                                    "':'%d'}}",
                                    i / 2, i / 2),
                         0);
    pass_ms(5000);
    assert_int_equal(count_messages("own0") + count_messages("own1") + count_messages("own.fifo"), 0);
    assert_int_equal(count_messages("first"), 0);
    run(readers,
        "!adoptRoute {'queue':'own0','exchange':'news'};!bind {'exchange':'news','destination':'own1'};"
        "!adoptRoute {'queue':'own.fifo','exchange':'f.fifo'};");
    pass_ms(3000);
    assert_int_equal(count_messages("own0"), 1);
    assert_int_equal(count_messages("own1"), 1);
    assert_int_equal(count_messages("own.fifo"), 2);
}

/* Repeats the message until it is confirmed, as the SDKs do. Returns the number of failures. */
static unsigned publish_in_order(unsigned number)
{
    unsigned failures = 0;
    while (client_run(&node.admin, NULL, "publishToExchange",
                      "{'exchange':'f.fifo','key':'k','value':'<%u>','headers':{'" HEADER_DEDUP_ID "':'%u'}}",
                      number, number) != 0)
        assert_true(++failures < 10);
    return failures;
}

static void expect_order(unsigned count)
{
    json_t *result;
    char value[16];
    pass_ms(3000);
    assert_int_equal(client_run(&node.admin, &result, "browseQueue", "{'queue':'own.fifo'}"), 0);
    const json_t *messages = json_object_get(result, "messages");
    assert_int_equal(json_array_size(messages), count);
    for (unsigned i = 0; i < count; i++) {
        char *text = json_dumps(json_array_get(messages, i), 0);
        snprintf(value, sizeof value, "<%u>", i);
        assert_non_null(strstr(text, value));
        free(text);
    }
    json_decref(result);
}

static void hold_fifo_messages(unsigned count)
{
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_EXCHANGE, "f.fifo"));
    run(readers, FIFO_SUBSCRIPTION DELETE_ALICE);
    for (unsigned i = 0; i < count; i++)
        publish_in_order(i);
}

TEST(test_fifo_messages_do_not_overtake_the_held_ones)
{
    hold_fifo_messages(3);
    run(readers, ADOPT_FIFO);
    for (unsigned i = 3; i < 8; i++) {
        publish_in_order(i);
        pass_ms(400);
    }
    expect_order(8);
    sim_run_for(node.cluster.sim, 301 * NS_PER_S);
    assert_int_equal(count_held_queues(), 0);
    publish_in_order(8);
    expect_order(9);
}

static bool is_removing(void *router)
{
    return !list_empty(&((struct queue_router *)router)->removals);
}

static void adopt_and_stay_idle(void **state)
{
    set_up(state);
    hold_fifo_messages(1);
    run(readers, ADOPT_FIFO);
    sim_run_for(node.cluster.sim, 290 * NS_PER_S);
}

/* Runs with one seed repeat each other. Their publishes begin earlier and earlier, until one prevents the
 * deletion. */
TEST_WITH(test_fifo_message_that_meets_the_deletion_of_the_held_queue_arrives, NULL, NULL)
{
    setenv("SEED", "1", false);
    adopt_and_stay_idle(state);
    const uint64_t idle_ns = sim_now_ns(node.cluster.sim);
    assert_true(sim_run_until(node.cluster.sim, 20 * NS_PER_S, is_removing,
                              node.cluster.nodes[0]->service.queue_router));
    uint64_t wait_ns = sim_now_ns(node.cluster.sim) - idle_ns + 2 * STEP_NS;
    tear_down(state);

    unsigned failures = 0;
    for (bool is_deleted = true; is_deleted; wait_ns -= STEP_NS) {
        adopt_and_stay_idle(state);
        sim_run_for(node.cluster.sim, wait_ns);
        failures += publish_in_order(1);
        publish_in_order(2);
        expect_order(3);
        is_deleted = count_held_queues() == 0;
        tear_down(state);
    }
    assert_int_not_equal(failures, 0);
}

TEST(test_deletion_through_kafka_names_the_routes_that_it_stops)
{
    struct kafka_client c;
    run(readers, MAKE("own#", WEBHOOK));
    access_node_connect_kafka(&node, &c, LOCAL_NODES_ADMIN);
    for (int mechanism = 1; mechanism <= 2; mechanism++) { /* The user ends with its last credential. */
        kafka_client_call_text(&c, KAFKA_API_ALTER_USERS, 0, "deletions.name=alice deletions.mechanism=%d",
                               mechanism);
        assert_int_equal(local_nodes_has_logged(&node.cluster, 0, "webhook of queue own0"), mechanism == 2);
    }
    assert_string_equal(stopped(), "webhook own0 http://hooks.test alice stopped\n");
    kafka_client_close(&c);
}

TEST(test_held_copies_end_with_their_subscription)
{
    run(readers, SUBSCRIBED DELETE_ALICE PUBLISH("news", ""));
    assert_int_equal(count_held_queues(), 1);
    run(readers, "!unbind {'exchange':'news','destination':'own0'};");
    pass_ms(3000);
    assert_int_equal(count_held_queues() + count_messages("own0"), 0);
}

TEST(test_adoption_needs_each_right_of_the_creation)
{
    static const struct {
        const char *arguments;
        struct acl rights[2];
    } cases[] = {
        {"{'queue':'own0'}",
         {{ACL_QUEUE, ACL_LITERAL, "own0", "User:bob", "*", ACL_READ, ACL_ALLOW},
          {ACL_QUEUE, ACL_LITERAL, "own0", "User:bob", "*", ACL_ALTER, ACL_ALLOW}}},
        {"{'queue':'own1','exchange':'news'}",
         {{ACL_EXCHANGE, ACL_LITERAL, "news", "User:bob", "*", ACL_READ, ACL_ALLOW},
          {ACL_QUEUE, ACL_LITERAL, "own1", "User:bob", "*", ACL_WRITE, ACL_ALLOW}}},
    };
    struct client bob;
    run(&readers[0], MAKE("own#", WEBHOOK));
    run(&readers[1], SUBSCRIBED DELETE_ALICE);
    access_node_connect(&node, &bob, "bob");
    for (size_t i = 0; i < COUNT(cases); i++) {
        for (size_t k = 0; k < 2; k++) {
            access_node_add_rule(&node, cases[i].rights[k]);
            int status = client_run(&bob, NULL, "adoptRoute", "%s", cases[i].arguments);
            assert_true(status == ERR_QUEUE_DENIED || status == ERR_EXCHANGE_DENIED);
            access_node_delete_rules(&node, &cases[i].rights[k]);
        }
        access_node_add_rules(&node, cases[i].rights, 2);
        assert_int_equal(client_run(&bob, NULL, "adoptRoute", "%s", cases[i].arguments), 0);
    }
    assert_string_equal(ask(&node.admin, "listRoutes", "{'owner':'bob'}", NULL),
                        "webhook own0 http://hooks.test bob running\nsubscription news own1 bob running\n");
    client_close(&bob);
}
