/* Tests the field `republish` of streams on simulated nodes. JSON is written with single quotes. */
#include "node/env/limit_usage.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/nats_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define EXPECT(text, part) expect_at(text, part, __LINE__)
#define OK                 "{\"config\":"
#define COPY               "'subjects':['s.>'],'republish':{'src':'s.*','dest':'copy.{{wildcard(1)}}'}"

static struct access_node node;
static struct local_nodes *const cluster = &node.cluster;
static struct nats_client client, subscriber;

static void expect_at(const char *text, const char *part, int line)
{
    if (strstr(text, part) == NULL)
        fail_msg("line %d: expected %s in %.900s", line, part, text);
}

static const char *configure(const char *verb, const char *name, const char *fields)
{
    char subject[64], body[512];
    snprintf(subject, sizeof subject, "$JS.API.STREAM.%s.%s", verb, name);
    snprintf(body, sizeof body, "{'name':'%s',%s}", name, fields);
    for (char *c = body; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return nats_client_request(&client, subject, NULL, body);
}

/* Creates the stream S, connects both clients to nodes that do not lead it, and returns the leader's index.
 */
static unsigned start(void)
{
    local_nodes_open_simulated(cluster, unit_seed(), 3, nats_enable);
    local_nodes_connect(cluster, 0, &node.admin);
    nats_client_open(&client, cluster, 0, NULL);
    EXPECT(configure("CREATE", "S", COPY), OK);
    unsigned leader = find_leader(&node.admin, "S", 0, 0) - 1;
    nats_client_close(&client);
    nats_client_open(&client, cluster, (leader + 1) % 3, NULL);
    nats_client_open(&subscriber, cluster, (leader + 2) % 3, NULL);
    nats_client_send(&subscriber, "SUB copy.> 1\r\n");
    nats_client_flush(&subscriber);
    return leader;
}

static int tear_down(void **)
{
    nats_client_close(&client);
    nats_client_close(&subscriber);
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

TEST(test_copy_dropped_at_the_limit_is_counted_and_its_message_is_stored)
{
    enum { BURST = 20 };
    unsigned leader = start(), received = 0;
    limit_override(local_nodes_env(cluster, leader), LIMIT_REPUBLISH_BYTES, 1);
    for (unsigned i = 0; i < BURST; i++)
        nats_client_publish(&client, "s.a", NULL, NULL, "burst");
    run_loop_for(cluster->env, 2000);
    EXPECT(nats_client_request(&client, "s.a", NULL, "last"), "\"seq\":21");
    while (strcmp(nats_client_message(&subscriber), "last") != 0)
        received++;
    assert_in_range(received, 1, BURST - 1);
    assert_int_equal(local_nodes_metric(cluster, leader, "flotilla_stream_republish_drops_total"),
                     BURST - received);
}

TEST(test_matching_message_is_republished_with_its_position)
{
    start();
    nats_client_request(&client, "s.a", "Color: red\r\n", "one");
    nats_client_request(&client, "s.a.b", NULL, "no match");
    EXPECT(nats_client_request(&client, "s.a", "Nats-Expected-Last-Sequence: 0\r\n", "rejected"), "10071");
    assert_string_equal(nats_client_message(&subscriber), "one");
    assert_string_equal(subscriber.subject, "copy.a");
    EXPECT(subscriber.headers, "Color: red\r\nNats-Stream: S\r\nNats-Subject: s.a\r\nNats-Sequence: 1\r\n");
    EXPECT(subscriber.headers, "Nats-Last-Sequence: 0\r\n");

    EXPECT(
        configure(
            "UPDATE", "S",
            "'subjects':['s.>'],'max_msgs_per_subject':1,'republish':{'dest':'copy.>','headers_only':true}"),
        "\"republish\":{\"src\":\">\",\"dest\":\"copy.>\",\"headers_only\":true}");
    nats_client_request(&client, "s.a", NULL, "three");
    assert_string_equal(nats_client_message(&subscriber), "");
    assert_string_equal(subscriber.subject, "copy.s.a");
    EXPECT(subscriber.headers, "Nats-Last-Sequence: 1\r\nNats-Msg-Size: 5\r\n");

    char subject[2000] = "s."; /* It makes the leader read the log again, for larger pages. */
    memset(subject + 2, 'x', sizeof subject - 3);
    nats_client_request(&client, subject, NULL, "");
    nats_client_message(&subscriber);
    EXPECT(subscriber.headers, "Nats-Sequence: 4\r\n");

    EXPECT(configure("UPDATE", "S", "'subjects':['s.>']"), OK);
    nats_client_request(&client, "s.a", NULL, "");
    sim_run_for(cluster->sim, NS_PER_S);
    nats_client_flush(&subscriber);
}

TEST(test_no_stream_may_capture_a_destination)
{
    start();
    EXPECT(configure("CREATE", "T", "'subjects':['t.>'],'republish':{'src':'t.*','dest':'t.x.$1'}"), "cycle");
    EXPECT(configure("CREATE", "T", "'subjects':['t.>'],'republish':{'src':'t.*','dest':'s.$1'}"), "10052");
    EXPECT(configure("CREATE", "T", "'subjects':['copy.a']"), "republish");
    EXPECT(configure("CREATE", "T", "'republish':{'src':'*','dest':'u.$2'}"), "republish is invalid");
    EXPECT(configure("CREATE", "T", "'subjects':['copy.a.b']"), OK);
    EXPECT(configure("CREATE", "S", COPY), OK);
}

TEST(test_only_committed_messages_are_republished_and_none_twice)
{
    enum { MESSAGES = 100 };
    unsigned leader = start();
    struct nats_client local = {0};
    nats_client_open(&local, cluster, leader, NULL);
    nats_client_send(&local, "SUB copy.lost 1\r\n");
    nats_client_flush(&local);
    for (int i = 1; i <= MESSAGES; i++) {
        nats_client_send(&client, "PUB s.a 0\r\n\r\n");
        sim_run_for(cluster->sim, NS_PER_MS / 5);
        if (i == MESSAGES / 2) {
            sim_host_isolate(cluster->hosts[leader]);
            nats_client_publish(&local, "s.lost", NULL, NULL, "");
        }
    }
    sim_run_for(cluster->sim, 15 * NS_PER_S);
    nats_client_send(&local, "PING\r\n");
    assert_null(strstr(nats_client_receive(&local), "MSG"));
    nats_client_close(&local);
    nats_client_request(&client, "s.a", NULL, "last");
    for (int last = 0; last <= MESSAGES;) {
        nats_client_message(&subscriber);
        int sequence = atoi(strstr(subscriber.headers, "Nats-Sequence: ") + strlen("Nats-Sequence: "));
        int previous = atoi(strstr(subscriber.headers, "Last-Sequence: ") + strlen("Last-Sequence: "));
        assert_true(sequence > last && previous == sequence - 1);
        last = sequence;
    }
    assert_string_equal(subscriber.body, "last");
}

TEST(test_republishing_needs_the_rights_to_read_and_to_write)
{
    struct acl rules[] = {alice_may(ACL_READ, ACL_SUBJECT, "s."),
                          alice_may(ACL_WRITE, ACL_SUBJECT, "copy."),
                          alice_may(ACL_WRITE, ACL_SUBJECT, "copy.b.secret"),
                          alice_may(ACL_ALL, ACL_TOPIC, "S"),
                          alice_may(ACL_CREATE, ACL_TOPIC, "T"),
                          alice_may(ACL_DESCRIBE, ACL_TOPIC, "T")};
    rules[0].pattern = rules[1].pattern = ACL_PREFIXED;
    rules[2].permission = ACL_DENY;
    access_node_open(&node, unit_seed() | 1, nats_enable);
    access_node_add_rules(&node, rules, sizeof rules / sizeof *rules);
    nats_client_open(&client, cluster, 0, "alice");
    nats_client_open(&subscriber, cluster, 0, "bob");
    EXPECT(configure("CREATE", "S", "'subjects':['s.a'],'republish':{'dest':'other.>'}"), "403");
    EXPECT(configure("CREATE", "S", "'subjects':['s.a'],'republish':{'dest':'copy.b.>'}"), "403");
    EXPECT(configure("CREATE", "T", "'subjects':['s.b'],'republish':{'dest':'copy.a.>'}"), "403");
    EXPECT(configure("CREATE", "T", "'subjects':['s.b']"), OK);
    EXPECT(configure("CREATE", "S", "'subjects':['s.a'],'republish':{'dest':'copy.a.>'}"), OK);
}
