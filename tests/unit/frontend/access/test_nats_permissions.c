/* Tests the rights of every operation of NATS and JetStream; see support/permissions/rights.h. */
#include "node/app/node_internal.h"
#include "node/frontend/nats/jetstream/jetstream.h"
#include "node/frontend/nats/operation.h"
#include "tests/unit/support/permissions/rights.h"
#include "tests/unit/support/protocols/nats_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

static const struct nats_row {
    enum nats_verb verb;
    const char *arguments;
    enum acl_operation operation; /* On the subject "t"; 0 if a login suffices. */
    const char *denial;
} nats_rows[] = {
    {NATS_CONNECT, "{}"},
    {NATS_PING, ""},
    {NATS_PONG, ""},
    {NATS_UNSUB, "1"},
    {NATS_PUB, "t 0\r\n", ACL_WRITE, "Publish to \"t\""},
    {NATS_PUB, "$JS.API.INFO t 0\r\n", ACL_WRITE, "Publish with Reply of \"t\""},
    {NATS_HPUB, "t 12 12\r\nNATS/1.0\r\n\r\n", ACL_WRITE, "Publish to \"t\""},
    {NATS_SUB, "t 1", ACL_READ, "Subscription to \"t\""},
    {NATS_SUB, "t g 1", ACL_READ, "Subscription to \"t\" using queue \"g\""},
};

static void check_nats_response(struct access_node *node, const struct nats_row *row, const char *user,
                                const char *expected)
{
    struct nats_client c;
    if (user != NULL)
        nats_client_open(&c, &node->cluster, 0, user);
    else
        nats_client_connect(&c, node->cluster.env, node_port(node->cluster.nodes[0], "nats"), NULL);
    nats_client_send(&c, "%s %s\r\nPING\r\n", nats_verb_name(row->verb), row->arguments);
    assert_string_equal(nats_client_receive(&c), expected);
    if (expected[0] == '-')
        assert_string_equal(nats_client_receive(&c), user != NULL ? "PONG" : "");
    nats_client_close(&c);
}

TEST_FIXTURE(rights_set_up, rights_tear_down);

TEST(test_nats_operation_needs_exactly_its_right)
{
    struct access_node *node = *state;
    const struct resource_names names = {.topic = "t", .group = "g"};
    unsigned verbs = 0;
    for (const struct nats_row *row = nats_rows; row < nats_rows + COUNT(nats_rows); row++) {
        const struct right right = {row->operation, ACL_SUBJECT};
        char denial[128];
        verbs |= 1u << row->verb;
        check_nats_response(node, row, NULL, "-ERR 'Authorization Violation'");
        if (row->operation != 0) {
            snprintf(denial, sizeof(denial), "-ERR 'Permissions Violation for %s'", row->denial);
            grant_all_but(node, &names, right, (struct right){0});
            check_nats_response(node, row, "alice", denial);
            access_node_delete_rules(node, NULL);
            access_node_add_rule(node, rule_for(&names, right));
        }
        if (row->verb != NATS_CONNECT)
            check_nats_response(node, row, "alice", "PONG");
        access_node_delete_rules(node, NULL);
    }
    assert_int_equal(verbs, (1u << NATS_VERBS) - 1);
}

/* clang-format off */
#define CONSUMER_CONFIG "{\"stream_name\":\"t\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":\"explicit\"}}"

/* The rows run in this order on the stream "t" and its consumer "c". */
static const struct jetstream_row {
    const char *subject, *body;
    struct right rights[RIGHTS_MAX];
    const char *success; /* Part of the response if and only if the request is allowed. */
} jetstream_rows[] = {
    {"$JS.API.STREAM.CREATE.t", "{\"name\":\"t\"}", {TOPIC(DESCRIBE), TOPIC(CREATE), SUBJECT(READ)}, "created"},
    {"$JS.API.STREAM.UPDATE.t", "{\"name\":\"t\",\"allow_direct\":true}",
     {TOPIC(DESCRIBE), TOPIC(ALTER_CONFIGS), SUBJECT(READ)}, "created"},
    {"t", "secret", {TOPIC(WRITE)}, "\"seq\":1"},
    {"$JS.API.INFO", "", {TOPIC(DESCRIBE)}, "\"streams\":1"},
    {"$JS.API.STREAM.NAMES", "", {TOPIC(DESCRIBE)}, "\"total\":1"},
    {"$JS.API.STREAM.LIST", "", {TOPIC(DESCRIBE)}, "\"total\":1"},
    {"$JS.API.STREAM.INFO.t", "", {TOPIC(DESCRIBE)}, "created"},
    {"$JS.API.STREAM.INFO.t", "{\"subjects_filter\":\">\"}", {TOPIC(READ)}, "\"t\":1"},
    {"$JS.API.STREAM.MSG.GET.t", "{\"seq\":1}", {TOPIC(READ)}, "data"},
    {"$JS.API.DIRECT.GET.t", "{\"seq\":1}", {TOPIC(READ)}, "secret"},
    {"$JS.API.CONSUMER.CREATE.t.c", CONSUMER_CONFIG, {TOPIC(READ), QUEUE(CREATE), QUEUE(DESCRIBE)}, "created"},
    {"$JS.API.CONSUMER.INFO.t.c", "", {TOPIC(DESCRIBE), QUEUE(DESCRIBE)}, "created"},
    {"$JS.API.CONSUMER.NAMES.t", "", {TOPIC(DESCRIBE), QUEUE(DESCRIBE)}, "\"total\":1"},
    {"$JS.API.CONSUMER.LIST.t", "", {TOPIC(DESCRIBE), QUEUE(DESCRIBE)}, "\"total\":1"},
    {"$JS.API.CONSUMER.CREATE.t.c", "{\"stream_name\":\"t\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":\"explicit\",\"max_batch\":9}}",
     {TOPIC(DESCRIBE), QUEUE(ALTER)}, "created"},
    {"$JS.API.CONSUMER.CREATE.t.c", "{\"stream_name\":\"t\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":\"explicit\",\"filter_subject\":\"t\"}}",
     {TOPIC(READ), QUEUE(ALTER)}, "created"},
    {"$JS.API.CONSUMER.MSG.NEXT.t.c", "", {TOPIC(READ), QUEUE(READ)}, "secret"},
    {"$JS.ACK.t.c.1.1.1.2.0", "+ACK", {TOPIC(READ), QUEUE(READ)}, ""},
    {"$JS.API.CONSUMER.DELETE.t.c", "", {TOPIC(DESCRIBE), QUEUE(DELETE)}, "success"},
    {"$JS.API.CONSUMER.DURABLE.CREATE.t.c", CONSUMER_CONFIG, {TOPIC(READ), QUEUE(CREATE), QUEUE(DESCRIBE)}, "created"},
    {"t", "second", {TOPIC(WRITE)}, "\"seq\":2"},
    {"$JS.API.STREAM.MSG.DELETE.t", "{\"seq\":2}", {TOPIC(DELETE)}, "success"},
    {"$JS.API.STREAM.PURGE.t", "", {TOPIC(DELETE)}, "\"purged\":1"},
    {"$JS.API.STREAM.DELETE.t", "", {TOPIC(DELETE)}, "success"},
};
/* clang-format on */

static void check_jetstream_response(struct access_node *node, struct nats_client *c,
                                     const struct jetstream_row *row, bool is_allowed)
{
    const char *response = nats_client_request(c, row->subject, NULL, row->body);
    bool has_status = strncmp(c->headers, "NATS/1.0 ", strlen("NATS/1.0 ")) == 0;
    if ((!has_status && strstr(response, row->success) != NULL) != is_allowed)
        fail_msg("%s must be %s: %s", row->subject, is_allowed ? "allowed" : "denied", response);
    access_node_delete_rules(node, NULL);
}

TEST(test_jetstream_request_needs_exactly_its_rights)
{
    struct access_node *node = *state;
    const struct resource_names names = {.topic = "t", .group = "g", .share_queue = "t:c"};
    struct nats_client c;
    nats_client_open(&c, &node->cluster, 0, "alice");
    for (const struct jetstream_row *row = jetstream_rows; row < jetstream_rows + COUNT(jetstream_rows);
         row++) {
        struct acl rules[RIGHTS_MAX + 1];
        size_t count = 0;
        for (; count < RIGHTS_MAX && row->rights[count].operation != 0; count++) {
            rules[count] = rule_for(&names, row->rights[count]);
            grant_all_but(node, &names, row->rights[count], (struct right)CLUSTER(CREATE));
            check_jetstream_response(node, &c, row, false);
        }
        if (row->subject[0] != '$') /* nats_rows covers the right that every publish needs. */
            rules[count++] = alice_may(ACL_WRITE, ACL_SUBJECT, row->subject);
        access_node_add_rules(node, rules, count);
        check_jetstream_response(node, &c, row, true);
    }
    nats_client_close(&c);
}

TEST(test_published_wildcard_needs_its_own_right)
{
    struct access_node *node = *state;
    struct acl rules[] = {alice_may(ACL_WRITE, ACL_SUBJECT, "a.b"), alice_may(ACL_WRITE, ACL_SUBJECT, "c.")};
    rules[1].pattern = ACL_PREFIXED;
    access_node_add_rules(node, rules, COUNT(rules));
    check_nats_response(node, &(struct nats_row){NATS_PUB, "c.> 0\r\n"}, "alice", "PONG");
    static const char *const denied[] = {"a.*", "*.b", "*", ">", "_INBOX.>"};
    for (size_t i = 0; i < COUNT(denied); i++) {
        char arguments[32], denial[128];
        snprintf(arguments, sizeof arguments, "%s 0\r\n", denied[i]);
        snprintf(denial, sizeof denial, "-ERR 'Permissions Violation for Publish to \"%s\"'", denied[i]);
        check_nats_response(node, &(struct nats_row){NATS_PUB, arguments}, "alice", denial);
    }
}

TEST(test_deliver_subject_gives_no_right)
{
    struct access_node *node = *state;
    const char *config =
        "{\"stream_name\":\"t\",\"config\":{\"durable_name\":\"c\",\"deliver_subject\":\"d\"}}";
    struct nats_client admin, alice;
    nats_client_open(&admin, &node->cluster, 0, LOCAL_NODES_ADMIN);
    nats_client_open(&alice, &node->cluster, 0, "alice");
    nats_client_request(&admin, "$JS.API.STREAM.CREATE.t", NULL, "{\"name\":\"t\"}");
    const struct acl rules[] = {alice_may(ACL_READ, ACL_TOPIC, "t"), alice_may(ACL_CREATE, ACL_QUEUE, "t:c"),
                                alice_may(ACL_DESCRIBE, ACL_QUEUE, "t:c"),
                                alice_may(ACL_READ, ACL_SUBJECT, "d")};
    access_node_add_rules(node, rules, COUNT(rules));
    assert_non_null(strstr(nats_client_request(&alice, "$JS.API.CONSUMER.CREATE.t.c", NULL, config),
                           "write on subject 'd'"));
    access_node_add_rule(node, alice_may(ACL_WRITE, ACL_SUBJECT, "d"));
    assert_non_null(
        strstr(nats_client_request(&alice, "$JS.API.CONSUMER.CREATE.t.c", NULL, config), "created"));

    /* Without the right to read the queue, alice neither starts the delivery nor gets a copy of another's. */
    nats_client_send(&alice, "SUB d 1\r\n");
    nats_client_flush(&alice);
    nats_client_request(&admin, "t", NULL, "secret");
    run_loop_for(node->cluster.env, 100);
    nats_client_send(&admin, "SUB d 1\r\nUNSUB 1 1\r\n");
    assert_string_equal(nats_client_message(&admin), "secret");
    nats_client_flush(&alice);
    nats_client_request(&admin, "t", NULL, "allowed");
    access_node_add_rule(node, alice_may(ACL_READ, ACL_QUEUE, "t:c"));
    assert_string_equal(nats_client_message(&alice), "allowed");
    nats_client_close(&admin);
    nats_client_close(&alice);
}

static void check_jetstream_has_row(const char *name)
{
    char prefix[64];
    snprintf(prefix, sizeof(prefix), "$JS.API.%s", name);
    for (size_t i = 0; i < COUNT(jetstream_rows); i++)
        if (strncmp(jetstream_rows[i].subject, prefix, strlen(prefix)) == 0)
            return;
    fail_msg("%s has no row in this test", prefix);
}

TEST(test_subscriber_gets_no_forged_identity)
{
    struct access_node *node = *state;
    struct nats_client c;
    access_node_add_rule(node, alice_may(ACL_ALL, ACL_SUBJECT, "t"));
    nats_client_open(&c, &node->cluster, 0, "alice");
    nats_client_send(&c, "SUB t 1\r\n");
    nats_client_publish(&c, "t", NULL,
                        "flotilla-user: admin\r\nA: 1\r\nFlotilla_User :admin\r\nflotilla-user: alice\r\n"
                        "nats-request-info: {}\r\n",
                        "body");
    assert_string_equal(nats_client_message(&c), "body");
    assert_string_equal(c.headers, "NATS/1.0\r\nA: 1\r\nflotilla-user: alice\r\n\r\n");
    nats_client_close(&c);
}

TEST_WITH(test_every_request_type_has_a_documented_rule, NULL, NULL)
{
    for (enum nats_verb verb = 0; verb < NATS_VERBS; verb++)
        check_is_documented(nats_verb_name(verb));
    for (size_t i = 0; jetstream_operation_name(i) != NULL; i++) {
        check_jetstream_has_row(jetstream_operation_name(i));
        check_is_documented(jetstream_operation_name(i));
    }
}
