/* Tests push consumers on three simulated nodes, with one subscriber at each. */
#include "tests/unit/support/protocols/nats_client.h"

#include "node/app/node_internal.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/service/metadata_view.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

#define MS      "000000"
#define ACKED   "'durable_name':'c','ack_policy':'explicit','deliver_subject':'d'"
#define UNACKED "'ack_policy':'none','deliver_subject':'d'"

enum { NODES = 3, LARGE_BYTES = 100000 };

static struct local_nodes cluster;
static struct nats_client api, subscribers[NODES], *const first = subscribers, *const last = subscribers + 2;
static char stream[16];
static json_t *response;

/* Formats a text in which ' stands for ". The last four results stay valid. */
__attribute__((format(printf, 1, 2))) static const char *text(const char *format, ...)
{
    static char buffers[4][1024];
    static unsigned next;
    char *out = buffers[next++ % 4];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out, sizeof buffers[0], format, arguments);
    va_end(arguments);
    for (char *quote = out; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return out;
}

/* Returns the error's number, or 0. */
static int64_t request(const char *subject, const char *body)
{
    json_decref(response);
    response = json_loads(nats_client_request(&api, subject, NULL, body), 0, NULL);
    assert_non_null(response);
    return js_integer(json_object_get(response, "error"), "err_code");
}

static int64_t configure_named(const char *name, const char *config)
{
    return request(text("$JS.API.CONSUMER.CREATE.%s.%s", stream, name),
                   text("{'stream_name':'%s','config':{%s}}", stream, config));
}
#define configure(config) configure_named("c", config)
#define CREATE(config)    assert_int_equal(configure(config), 0)

static int64_t describe(void)
{
    return request(text("$JS.API.CONSUMER.INFO.%s.c", stream), "");
}

static void pass_ms(uint64_t ms)
{
    run_loop_for(api.wire.env, ms);
}

/* Publishes each letter to the subject STREAM.LETTER. */
static void publish(const char *letters)
{
    for (; *letters != '\0'; letters++)
        assert_int_equal(request(text("%s.%c", stream, *letters), text("%c", *letters)), 0);
}

static void publish_large(unsigned count)
{
    static char body[LARGE_BYTES + 1];
    memset(body, 'x', LARGE_BYTES);
    while (count-- > 0)
        assert_int_equal(request(text("%s.x", stream), body), 0);
}

static void subscribe(struct nats_client *c, const char *arguments)
{
    nats_client_send(c, "SUB %s\r\n", arguments);
    pass_ms(50);
}

/* Describes `count` messages as "LETTER:DELIVERIES.SEQUENCE.CONSUMER_SEQUENCE". It skips status messages. */
static const char *receive(struct nats_client *c, unsigned count)
{
    static char all[4096];
    char *end = all;
    for (struct js_ack_subject a; count > 0;) {
        nats_client_message(c);
        if (!js_ack_subject_parse(c->reply, &a))
            continue;
        assert_string_equal(c->subject, text("%s.%c", stream, c->body[0]));
        end += sprintf(end, " %c:%u.%" PRId64 ".%" PRIu64, c->body[0], a.ref.message.delivery,
                       a.ref.message.offset + 1, a.consumer_sequence);
        count--;
    }
    return all + 1;
}

/* Returns the number of deliveries that have arrived. The last message stays in `c`. */
static unsigned count_arrived(struct nats_client *c)
{
    unsigned count = 0;
    nats_client_send(c, "PING\r\n");
    while (strcmp(nats_client_receive(c), "PONG") != 0)
        count += strncmp(c->reply, "$JS.ACK.", strlen("$JS.ACK.")) == 0;
    return count;
}

static double sum_of(const char *metric)
{
    double sum = 0;
    for (unsigned i = 0; i < NODES; i++)
        sum += local_nodes_metric(&cluster, i, metric);
    return sum;
}

static unsigned leader_index(void)
{
    const struct service *s = &cluster.nodes[0]->service;
    return view_live_leader(s, metadata_topic(view_metadata(s), stream)->partitions) - 1;
}

static int set_up(void **)
{
    static unsigned count;
    snprintf(stream, sizeof stream, "s%u", count++);
    nats_client_open(&api, &cluster, count % NODES, NULL);
    for (unsigned i = 0; i < NODES; i++)
        nats_client_open(&subscribers[i], &cluster, i, NULL);
    return (int)request(text("$JS.API.STREAM.CREATE.%s", stream),
                        text("{'name':'%s','subjects':['%s.*'],'num_replicas':3}", stream, stream));
}

static int tear_down(void **)
{
    assert_int_equal(request(text("$JS.API.STREAM.DELETE.%s", stream), ""), 0);
    pass_ms(100);
    assert_true(sum_of("flotilla_jetstream_push_consumers") == 0 && sum_of("flotilla_queue_receivers") == 0);
    nats_client_close(&api);
    for (unsigned i = 0; i < NODES; i++)
        nats_client_close(&subscribers[i]);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_delivery_waits_for_a_subscriber_of_exactly_its_subject)
{
    publish("ab");
    CREATE(ACKED);
    subscribe(first, "* 1");
    subscribe(first, "d group 2");
    assert_int_equal(count_arrived(first), 0);
    describe();
    assert_false(js_boolean(response, "push_bound"));
    assert_null(json_object_get(json_object_get(response, "config"), "max_waiting"));

    subscribe(last, "d 1");
    assert_string_equal(receive(last, 2), "a:1.1.1 b:1.2.2");
    assert_string_equal(receive(first, 4), "a:1.1.1 a:1.1.1 b:1.2.2 b:1.2.2");
    describe();
    assert_true(js_boolean(response, "push_bound"));
}

TEST(test_subscribers_on_all_nodes_get_each_message_once)
{
    CREATE(UNACKED);
    for (unsigned i = NODES; i-- > 0;)
        subscribe(&subscribers[i], "d 1");
    publish("ab");
    for (unsigned i = 0; i < NODES; i++)
        assert_string_equal(receive(&subscribers[i], 2), "a:1.1.1 b:1.2.2");
    nats_client_send(first, "UNSUB 1\r\n");
    pass_ms(50);
    publish("c");
    assert_string_equal(receive(last, 1), "c:1.3.3");
    assert_true(sum_of("flotilla_jetstream_push_consumers") == 1);
}

TEST(test_group_is_spread_over_the_nodes)
{
    CREATE(ACKED ",'deliver_group':'g'");
    for (unsigned i = 0; i < NODES; i++)
        subscribe(&subscribers[i], "d g 1");
    for (unsigned i = 0; i < 15; i++)
        publish("abcdef");
    pass_ms(100);
    unsigned total = 0;
    for (unsigned i = 0; i < NODES; i++) {
        unsigned count = count_arrived(&subscribers[i]);
        assert_in_range(count, 5, 60);
        total += count;
    }
    assert_int_equal(total, 90);
}

TEST(test_leaving_subscriber_uses_no_attempt_of_unsent_messages)
{
    publish("abcd");
    CREATE(ACKED ",'max_deliver':1");
    subscribe(first, "d 1\r\nUNSUB 1 2");
    assert_string_equal(receive(first, 2), "a:1.1.1 b:1.2.2");
    subscribe(last, "d 1");
    assert_string_equal(receive(last, 2), "c:1.3.3 d:1.4.4");
}

TEST(test_last_attempts_arrive_together_after_a_subscriber_has_left)
{
    publish("ab");
    CREATE(ACKED ",'max_deliver':2,'ack_wait':1000" MS);
    subscribe(first, "d 1\r\nUNSUB 1 2");
    subscribe(last, "d 1");
    assert_string_equal(receive(last, 1), "a:2.1.3");
    publish("c");
    pass_ms(500);
    assert_int_equal(count_arrived(last), 2);
}

TEST(test_members_that_do_not_read_pause_the_consumer)
{
    enum { COUNT = 300 };
    CREATE(UNACKED ",'deliver_group':'g'");
    struct nats_client *members[] = {first, last};
    for (unsigned i = 0; i < 2; i++) {
        subscribe(members[i], "d g 1");
        env_stream_read_stop(members[i]->wire.stream);
    }
    publish_large(COUNT);
    describe();
    assert_true(js_integer(response, "num_pending") > COUNT / 2);
    unsigned total = 0;
    for (unsigned i = 2;
         i-- > 0;) { /* The remote member takes the rest, while the local one is still full. */
        env_stream_read_start(members[i]->wire.stream, members[i]->wire.callbacks, members[i]->wire.data);
        pass_ms(3000);
        total += count_arrived(members[i]);
        assert_true(total > COUNT / 2);
    }
    assert_int_equal(total, COUNT);
}

TEST(test_heartbeat_has_the_last_sequences_at_any_node)
{
    publish("xab");
    CREATE(UNACKED ",'idle_heartbeat':200" MS ",'filter_subjects':['*.a','*.b']");
    subscribe(first, "d 1\r\nUNSUB 1 2");
    assert_string_equal(receive(first, 2), "a:1.2.1 b:1.3.2");
    subscribe(last, "d 1");
    nats_client_message(last);
    assert_string_equal(last->subject, "d");
    assert_string_equal(
        last->headers, "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 2\r\nNats-Last-Stream: 3\r\n\r\n");
}

TEST(test_flow_control_stalls_until_a_response_at_any_node)
{
    publish_large(30);
    subscribe(first, "d 1");
    CREATE(UNACKED ",'idle_heartbeat':200" MS ",'flow_control':true");
    do
        nats_client_message(first);
    while (strstr(first->headers, "100 FlowControl Request") == NULL);
    char *reply = strdup(first->reply);
    pass_ms(1000);
    assert_int_equal(count_arrived(first), 10); /* The request follows half of the window. */
    assert_non_null(strstr(first->headers, text("Nats-Consumer-Stalled: %s\r\n", reply)));
    nats_client_publish(last, reply, NULL, NULL, "");
    free(reply);
    pass_ms(1000);
    assert_int_equal(count_arrived(first), 9);
}

TEST(test_rate_limit_follows_its_burst)
{
    publish_large(40);
    CREATE(UNACKED ",'rate_limit_bps':8000000");
    uint64_t start_ms = env_now_ms(first->wire.env);
    subscribe(first, "d 1");
    receive(first, 40);
    assert_in_range(env_now_ms(first->wire.env) - start_ms, 2700, 3200);
}

TEST(test_ephemeral_consumer_lives_while_it_has_a_subscriber)
{
    subscribe(last, "d 1");
    CREATE(UNACKED ",'inactive_threshold':1000" MS);
    pass_ms(40000);
    assert_int_equal(describe(), 0);
    nats_client_send(last, "UNSUB 1\r\n");
    pass_ms(800);
    assert_int_equal(describe(), 0);
    pass_ms(700);
    assert_int_equal(describe(), 10014);
}

TEST(test_ephemeral_consumer_outlives_a_freeze_of_its_subscribers_node)
{
    subscribe(last, "d 1");
    CREATE(UNACKED);
    pass_ms(1000);
    sim_host_freeze(cluster.hosts[NODES - 1]);
    sim_run_for(cluster.sim, 20 * NS_PER_S);
    sim_host_thaw(cluster.hosts[NODES - 1]);
    pass_ms(15000);
    publish("a");
    assert_string_equal(nats_client_message(last), "a");
}

TEST(test_deletion_is_reported_to_subscribers_without_heartbeats)
{
    subscribe(first, "d 1");
    subscribe(last, "d 1");
    subscribe(&subscribers[1], "e 1");
    CREATE(UNACKED);
    assert_int_equal(configure_named("e", "'deliver_subject':'e','idle_heartbeat':60000" MS), 0);
    assert_int_equal(request(text("$JS.API.CONSUMER.DELETE.%s.e", stream), ""), 0);
    assert_int_equal(request(text("$JS.API.CONSUMER.DELETE.%s.c", stream), ""), 0);
    assert_non_null(strstr(nats_client_receive(first), "consumer has been deleted"));
    assert_non_null(strstr(nats_client_receive(last), "consumer has been deleted"));
    for (unsigned i = 0; i < NODES; i++)
        nats_client_flush(&subscribers[i]);
}

TEST(test_deliver_subject_changes_only_without_subscribers)
{
    const char *changed = "'durable_name':'c','ack_policy':'explicit','deliver_subject':'e'";
    publish("ab");
    CREATE(ACKED);
    subscribe(first, "d 1");
    receive(first, 2);
    assert_int_equal(configure(changed), 10013);
    nats_client_send(first, "UNSUB 1\r\n");
    subscribe(last, "e 1");
    CREATE(changed);
    pass_ms(200);
    assert_int_equal(count_arrived(last), 2);
    assert_int_equal(configure("'durable_name':'c','ack_policy':'explicit'"), 10012);
    nats_client_request(&api, text("$JS.API.CONSUMER.MSG.NEXT.%s.c", stream), NULL, "");
    assert_non_null(strstr(api.headers, "409 Consumer is push based"));
}

TEST(test_captured_or_reserved_deliver_subject_is_rejected)
{
    assert_int_equal(request("$JS.API.STREAM.CREATE.other", text("{'name':'other'}")), 0);
    assert_int_equal(configure(text("'deliver_subject':'%s.d'", stream)), 10081);
    assert_int_equal(configure("'deliver_subject':'other'"), 10112);
    assert_int_equal(configure("'deliver_subject':'$JS.API.STREAM.DELETE.other'"), 10112);
    assert_int_equal(configure("'deliver_subject':'d.*'"), 10079);
}

TEST(test_stream_has_more_watchers_than_a_page)
{
    enum { COUNT = 300 };
    subscribe(last, "d 1");
    for (unsigned i = 0; i < COUNT; i++)
        assert_int_equal(configure_named(text("w%u", i), UNACKED), 0);
    publish("a");
    pass_ms(1000);
    assert_int_equal(count_arrived(last), COUNT);
    nats_client_send(last, "UNSUB 1\r\n");
    pass_ms(10000);
    request(text("$JS.API.CONSUMER.NAMES.%s", stream), "");
    assert_int_equal(js_integer(response, "total"), 0);
}

TEST(test_sequences_continue_through_an_election)
{
    unsigned leader = leader_index();
    struct nats_client *c = &subscribers[(leader + 1) % NODES];
    nats_client_close(&api);
    nats_client_close(&subscribers[leader]);
    nats_client_open(&api, &cluster, (leader + 2) % NODES, NULL);
    subscribe(c, "d 1");
    CREATE(UNACKED ",'max_deliver':1,'idle_heartbeat':200" MS);
    publish("ab");
    local_nodes_stop_node(&cluster, leader, false);
    publish("cd");
    assert_string_equal(receive(c, 4), "a:1.1.1 b:1.2.2 c:1.3.3 d:1.4.4");
    pass_ms(20000);
    assert_int_equal(count_arrived(c), 0);
    assert_non_null(strstr(c->headers, "Nats-Last-Consumer: 4\r\n"));
    assert_int_equal(describe(), 0);
    local_nodes_start_node(&cluster, leader);
    pass_ms(2000);
    nats_client_open(&subscribers[leader], &cluster, leader, NULL);
}

int main(int argc, char **argv)
{
    local_nodes_open_simulated(&cluster, 1, NODES, nats_enable);
    int failed = test_main(argc, argv);
    json_decref(response);
    local_nodes_close(&cluster);
    return failed;
}
