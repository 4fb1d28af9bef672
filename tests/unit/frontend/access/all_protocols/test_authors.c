/* Tests which definitions stop when their author loses a right, and which go on (decision 56). */
#include "node/frontend/common/connection.h"
#include "node/monitor/monitor.h"
#include "node/service/queue_access.h"
#include "proto/util/units.h"
#include "tests/unit/frontend/access/all_protocols/fixture.h"
#include "tests/unit/monitoring_of.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_subscription_of_another_user_needs_the_source_too)
{
    static const struct path shared[] = {{"", stomp, "/topic/news\ndurable:true"}, {"", pulsar, "s"}};
    for (size_t i = 0; i < COUNT(shared); i++) {
        consumer = LOCAL_NODES_ADMIN;
        open_path(i, &shared[i]);
        consumer = "alice";
        pass_ms(500);
        close_reader(&readers[i]);
        memset(&readers[i], 0, sizeof readers[i]);
        pass_ms(500);
        open_path(i, &shared[i]);
    }
    send_secret();
    assert_true(was_reached(&readers[0]) && was_reached(&readers[1]));
    bytes_clear(&readers[0].stomp.input);
    bytes_clear(&readers[1].pulsar.input);
    revoke_sources();
    send_secret();
    assert_false(was_reached(&readers[0]) || was_reached(&readers[1]));
}

static size_t count_messages(const char *queue)
{
    json_t *result;
    assert_int_equal(client_run(&node.admin, &result, "browseQueue", "{'queue':'%s'}", queue), 0);
    size_t count = json_array_size(json_object_get(result, "messages"));
    json_decref(result);
    return count;
}

TEST(test_worker_needs_no_right_on_a_source_that_another_user_has_chosen)
{
    static const struct path bound = {"", native, RECEIVE("own#"),
                                      .setup = "!" MAKE("own#", "") "!" BIND("amq.topic", "own#")},
                             attached = {"", native, RECEIVE("own#"), .setup = "!" ATTACHED};
    open_path(0, &bound);
    open_path(1, &attached);
    revoke_sources();
    send_secret();
    assert_true(was_reached(&readers[0]) && was_reached(&readers[1]));
    deny_sources();
    assert_int_equal(client_run(&alice, NULL, "browseQueue", "{'queue':'own1'}"), ERR_QUEUE_DENIED);
}

TEST(test_routes_of_a_user_who_has_left_still_serve_the_others)
{
    run(&readers[0], CHAINED);
    run(&readers[1], BOUND("'ttl':'1ms'"));
    access_node_delete_rules(&node, NULL);
    run(readers, "!deleteUser {'user':'alice'};");
    send_secret();
    assert_int_equal(count_messages("own0"), 1);
    assert_int_equal(count_messages("own1.dead"), 1);
}

static void count_withheld_alert(void *count, const struct alert *alert)
{
    *(unsigned *)count += strcmp(alert->rule->code, "messages_withheld") == 0;
}

static void expect_withheld_alert(void)
{
    const struct session admin = access_node_session(&node, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    unsigned count = 0;
    sim_run_for(node.cluster.sim, 15 * NS_PER_S);
    assert_int_equal(
        monitor_each_alert(monitoring_of(admin.service)->monitor, &admin, count_withheld_alert, &count), 0);
    assert_int_equal(count, 1);
}

TEST(test_administrator_takes_over_definitions_with_their_messages)
{
    static const struct path hook = {"", .setup = BOUND(WEBHOOK)};
    open_path(0, &hook);
    run(&readers[1], BOUND(""));
    for (int i = 0; i < 20; i++) /* The check of so many bindings is cached. */
        assert_int_equal(client_run(&alice, NULL, "bind",
                                    "{'exchange':'amq.direct','destination':'own1','routing_key':'%d'}", i),
                         0);
    run(readers, "browseQueue {'queue':'own1'};");
    run(&readers[2], CHAINED);
    run(&readers[3], MAKE("own#.dead", "") BOUND("'ttl':'1ms'"));
    revoke_sources();
    send_secret();
    assert_int_equal(client_run(&alice, NULL, "browseQueue", "{'queue':'own1'}"), ERR_QUEUE_DENIED);
    assert_non_null(strstr(alice.message, "exchange 'amq.topic'"));
    assert_int_equal(count_messages("own3.dead") + was_reached(readers), 0);
    assert_true(local_nodes_metric(&node.cluster, 0, "flotilla_access_withheld_total") >= 2);
    expect_withheld_alert();

    run(readers,
        "!alterQueue {'queue':'own0','settings':{" WEBHOOK "}};!" BIND(
            "amq.topic",
            "own1") "browseQueue {'queue':'own1'};"
                    "!alterQueue {'queue':'own3','settings':{'dead-letter':'queue'}};"
                    "!bind "
                    "{'exchange':'amq.topic','destination':'own2','to_exchange':true,'routing_key':'news'};");
    pass_ms(3000);
    assert_int_equal(count_messages("own1") + count_messages("own3.dead") + was_reached(readers), 3);
    send_secret();
    assert_int_equal(count_messages("own2"), 1);
}

/* A subject is a part of its message: it contains the key of a key-value entry, for example. */
TEST(test_log_of_the_api_omits_the_subject_of_a_withheld_message)
{
    json_t *log;
    run(readers, "createTopic {'name':'own#','partitions':1,'settings':{'subjects':'news.a'}};");
    revoke_sources();
    send_secret();
    assert_int_equal(client_run(&node.admin, &log, "getNodeLog", "{'node':1}"), 0);
    char *text = json_dumps(log, 0);
    assert_non_null(strstr(text, "a message is withheld"));
    assert_null(strstr(text, "news.a"));
    free(text);
    json_decref(log);
}

#define POLICY                                                                                               \
    "putPolicy {'policy':'p','apply_to':'all','pattern':'given0|amq.topic','settings':"                      \
    "{'alternate':'own0','ttl':'1ms','dead-letter-queue':'own0'}};"

TEST(test_policy_does_not_forward_to_its_former_author)
{
    static const struct acl all[] = {{ACL_QUEUE, ACL_LITERAL, "*", "User:alice", "*", ACL_ALL, ACL_ALLOW},
                                     {ACL_EXCHANGE, ACL_LITERAL, "*", "User:alice", "*", ACL_ALL, ACL_ALLOW}};
    access_node_add_rules(&node, all, COUNT(all));
    run(readers, GIVEN BEHIND_EXCHANGE POLICY);
    for (int round = 0; round < 2; round++) {
        run(readers, PUBLISH("amq.topic", "news") PUBLISH("amq.topic", "other"));
        pass_ms(2000);
        assert_int_equal(count_messages("own0"), 2);
        deny_sources();
    }
}

static const struct path subscribed = {
    "", sqs, "Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:000000000000:own#", .setup = MAKE("own#", "")};

/* Alice defines one route of each kind, and `revoke` must stop them all. */
static void expect_routes_to_stop(void (*revoke)(void))
{
    static const struct path hook = {"", .setup = BOUND(WEBHOOK)};
    run(&readers[0], GIVEN BEHIND_EXCHANGE POLICY);
    run(&readers[1], MAKE("own#", "") "bind {'exchange':'news','destination':'own#'};");
    run(&readers[2], CHAINED);
    open_path(3, &hook);
    for (int round = 0; round < 2; round++) {
        run(readers, PUBLISH("amq.topic", "news") PUBLISH("amq.topic", "other") PUBLISH("news", ""));
        pass_ms(2000);
        assert_int_equal(count_messages("own0"), 2);
        assert_int_equal(count_messages("own1"), 1);
        assert_int_equal(count_messages("own2"), 1);
        assert_int_equal(was_reached(&readers[3]), round == 0);
        bytes_clear(&readers[3].posted);
        if (round == 0)
            revoke();
    }
}

static void demote(void)
{
    run(readers, "!unassignRole {'role':'admin','user':'alice'};");
}

TEST(test_routes_of_an_administrator_stop_at_its_demotion)
{
    revoke_sources();
    access_node_add_rule(&node, acl_membership("User:alice", "admin"));
    expect_routes_to_stop(demote);
}

static void use_token_with(const char *role)
{
    revoke_sources();
    session_set_roles(
        &LIST_ITEM(node.cluster.nodes[0]->server.connections.prev, struct connection, node)->session, role);
}

TEST(test_denial_of_the_author_overrides_the_role_of_its_token)
{
    use_token_with("admin");
    expect_routes_to_stop(deny_sources);
}

static void delete_role(void)
{
    run(readers, "!deleteRole {'role':'team'};");
}

TEST(test_routes_stop_when_the_role_of_a_token_loses_its_rights)
{
    static const struct acl team[] = {{ACL_QUEUE, ACL_LITERAL, "*", "Role:team", "*", ACL_ALL, ACL_ALLOW},
                                      {ACL_EXCHANGE, ACL_LITERAL, "*", "Role:team", "*", ACL_ALL, ACL_ALLOW}};
    access_node_add_rules(&node, team, COUNT(team));
    use_token_with("team");
    expect_routes_to_stop(delete_role);
}

TEST(test_policy_of_an_administrator_needs_no_right_on_its_sources)
{
    revoke_sources();
    access_node_add_rule(&node, alice_may(ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME));
    run(readers, GIVEN BEHIND_EXCHANGE POLICY PUBLISH("amq.topic", "news") PUBLISH("amq.topic", "other"));
    pass_ms(2000);
    assert_int_equal(count_messages("own0"), 2);
}

TEST(test_operator_is_no_administrator_of_definitions)
{
    access_node_add_rule(&node, acl_membership("User:alice", "operator"));
    open_path(1, &subscribed);
    run(readers, PUBLISH("news", ""));
    test_policy_does_not_forward_to_its_former_author(state);
    run(readers, PUBLISH("news", ""));
    assert_int_equal(count_messages("own1"), 1);
}

TEST(test_routes_of_a_deleted_administrator_still_reach_public_targets)
{
    static const struct acl public[] = {
        {ACL_EXCHANGE, ACL_PREFIXED, "own", "User:*", "*", ACL_WRITE, ACL_ALLOW},
        {ACL_QUEUE, ACL_PREFIXED, "own1.", "User:*", "*", ACL_READ, ACL_ALLOW}};
    access_node_delete_rules(&node, NULL);
    access_node_add_rules(&node, public, COUNT(public));
    access_node_add_rule(&node, acl_membership("User:alice", "admin"));
    run(&readers[0], CHAINED);
    run(&readers[1], MAKE("own#.dead", "") BOUND("'ttl':'1ms'"));
    run(readers, "!deleteUser {'user':'alice'};");
    for (int round = 0; round < 2; round++) {
        send_secret();
        assert_int_equal(count_messages("own0"), 1);
        assert_int_equal(count_messages("own1.dead"), 1);
        deny_sources();
    }
}

TEST(test_delegate_does_not_read_a_lost_source_through_its_users)
{
    static const struct acl delegation = {ACL_SCOPE, ACL_LITERAL, "own",    "User:alice",
                                          "*",       ACL_ALTER,   ACL_ALLOW};
    struct session user;
    access_node_add_rule(&node, delegation);
    run(&readers[0], BOUND(""));
    run(&readers[1], ATTACHED "createAcls {'rules':[{'principal':'User:own.app','operation':'read',"
                              "'resource':'queue','name':'own','pattern':'prefixed'}]};");
    session_init_delegated(&user, &node.cluster.nodes[0]->server.service->sessions, "own.app", "",
                           "127.0.0.1:1");
    for (int round = 0; round < 3; round++) {
        if (round == 1)
            revoke_sources();
        if (round == 2)
            run(readers, "!deleteUser {'user':'alice'};");
        assert_int_equal(permits_in_vhost(&user, ACL_READ, ACL_QUEUE, "/", "own0"), round != 1);
        assert_int_equal(permits_in_vhost(&user, ACL_READ, ACL_QUEUE, "/", "own1"), round != 1);
    }
}

TEST(test_move_task_ends_with_its_user)
{
    for (int i = 0; i < 6; i++)
        run(readers, "publishToQueue {'queue':'given','value':'v'};");
    run(readers,
        MAKE("own",
             "") "startRedrive {'queue':'given','id':'0000000000000001','to':'own','rate':1};" REPLACE_ALICE);
    pass_ms(9000);
    assert_true(count_messages("own") < 3);
    assert_int_equal(count_messages("own") + count_messages("given"), 6);
}

TEST(test_temporary_topic_has_no_other_address)
{
    static const struct path owner = {"", stomp, "/temp-topic/t"};
    json_t *bindings;
    struct subscriber *r = open_path(0, &owner);
    pass_ms(500);
    assert_int_equal(client_run(&node.admin, &bindings, "listBindings", "{'source':'amq.direct'}"), 0);
    char *text = json_dumps(bindings, 0);
    sscanf(strstr(text, TEMPORARY_TOPIC_PREFIX), "%99[^\"]", r->saved);
    free(text);
    json_decref(bindings);
    run(r, BEHIND_EXCHANGE
        "!putPolicy {'policy':'p','apply_to':'all','pattern':'direct','settings':{'alternate':'own0'}};");
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            client_run(&node.admin, NULL, "bind",
                       "{'exchange':'amq.direct','destination':'own0','routing_key':'%s','to_exchange':%s}",
                       r->saved, i == 0 ? "true" : "false"),
            ERR_QUEUE_LOCKED);
    run(r, PUBLISH("amq.direct", "~"));
    pass_ms(500);
    assert_true(was_reached(r));
    stomp_client_send(&r->stomp, "UNSUBSCRIBE\nid:0\n\n");
    pass_ms(500);
    run(r, PUBLISH("amq.direct", "~") PUBLISH("amq.direct", "other"));
    assert_int_equal(count_messages("own0"), 1);
}
