/* Tests the advisories and metrics of consumers on three simulated nodes. */
#include "tests/unit/frontend/nats/jetstream/consumers/helper_consumers.h"

#include "node/partition/internal.h"
#include "node/queue/log/queue_log.h"

TEST_FIXTURE(set_up, close_clients);

TEST(test_advisories_reach_a_subscriber_and_a_stream)
{
    const char *advisories = "$JS.EVENT.ADVISORY.CONSUMER";
    assert_int_equal(request("$JS.API.STREAM.CREATE.dead",
                             text("{'name':'dead','subjects':['%s.*.%s.c']}", advisories, stream)),
                     0);
    publish("ab");
    CREATE(DURABLE ",'max_deliver':2,'ack_wait':1" SECONDS);
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    nats_client_send(&puller, "SUB %s.*.%s.c events\r\n", advisories, stream);
    pass_seconds(2);
    assert_true(ack(acks[2], "+TERM too 'late'"));
    assert_non_null(strstr(
        nats_client_message(&puller),
        text("'consumer':'c','consumer_seq':2,'stream_seq':2,'deliveries':1,'reason':'too \\u0022late")));
    assert_string_equal(puller.subject, text("%s.MSG_TERMINATED.%s.c", advisories, stream));
    send_pull("in", "");
    assert_string_equal(receive(1), "a:2.1.3.0");
    assert_non_null(strstr(nats_client_message(&puller), text("'stream_seq':1,'deliveries':2}")));
    assert_int_equal(request("$JS.API.STREAM.MSG.GET.dead", text("{'seq':2}")), 0);
    assert_string_equal(js_string(json_object_get(response, "message"), "subject"),
                        text("%s.MAX_DELIVERIES.%s.c", advisories, stream));
    assert_int_equal(request(text("$JS.API.STREAM.MSG.GET.%s", stream), text("{'seq':1}")), 0);
    assert_pull(ALL, "404");

    publish("c");
    assert_pull(ALL, "c:1.3.4.0 408");
    nats_client_publish(&api, acks[3], NULL, NULL, "-NAK");
    assert_non_null(
        strstr(nats_client_message(&puller), text("'consumer_seq':4,'stream_seq':3,'deliveries':1}")));
    assert_string_equal(puller.subject, text("%s.MSG_NAKED.%s.c", advisories, stream));
    assert_int_equal(request(text("$JS.API.STREAM.MSG.DELETE.%s", stream), text("{'seq':3,'no_erase':true}")),
                     0);
    assert_non_null(
        strstr(nats_client_message(&puller), text("'stream_seq':3,'deliveries':1,'reason':'Unacknowledged")));
    assert_int_equal(request("$JS.API.STREAM.CREATE.futile",
                             text("{'name':'futile','subjects':['%s.CREATED.>']}", advisories)),
                     10052);
}

TEST(test_purge_causes_no_advisory)
{
    capture_advisories("CREATE", "");
    publish("abbcde");
    CREATE(DURABLE);
    send_pull("in", "6");
    receive(6);
    assert_int_equal(call_stream("PURGE", "", "{'filter':'*.b'}"), 0);
    assert_int_equal(count_messages("d"), 0);
    assert_int_equal(call_stream("MSG.DELETE", "", "{'seq':5,'no_erase':true}"), 0);
    assert_int_equal(call_stream("PURGE", "", "{'seq':2}"), 0);
    assert_int_equal(call_stream("PURGE", "", ""), 0);
    assert_int_equal(count_messages("d"), 1);
    call("INFO");
    assert_int_equal(number(NULL, "num_ack_pending"), 0);
}

TEST(test_rollup_causes_an_advisory_only_for_a_single_message)
{
    assert_int_equal(
        call_stream("UPDATE", "",
                    text("{'name':'%s','subjects':['%s.*'],'allow_rollup_hdrs':true}", stream, stream)),
        0);
    capture_advisories("CREATE", "");
    publish("aabac");
    CREATE(DURABLE);
    send_pull("in", "5");
    receive(5);
    nats_client_request(&api, text("%s.a", stream), "Nats-Rollup: sub\r\n", "");
    assert_int_equal(count_messages("d"), 0);
    assert_int_equal(count_messages(""), 3);
    nats_client_request(&api, text("%s.b", stream), "Nats-Rollup: sub\r\n", "");
    assert_int_equal(count_messages("d"), 1);
}

TEST(test_advisory_respects_the_configuration_of_its_stream)
{
    capture_advisories("CREATE", "");
    capture_advisories("UPDATE", ",'sealed':true");
    publish("a");
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_true(ack(acks[1], "+TERM"));
    assert_int_equal(count_messages("d"), 0);
    const char *body = text("{'name':'%st','subjects':['$JS.EVENT.ADVISORY.*.*.t.*'],'subject_transform':{'"
                            "src':'>','dest':'x.>'}}",
                            stream);
    assert_int_equal(call_stream("CREATE", "t", body), 10052);
}

#define AWAITING "'retention':'interest','discard':'new','max_msgs':9"

/* Defines the stream STREAM`suffix`, which captures advisories about STREAM`source`. Returns the error. */
static int64_t define_capture(const char *operation, const char *suffix, const char *source,
                              const char *fields)
{
    return call_stream(operation, suffix,
                       text("{'name':'%s%s','subjects':['$JS.EVENT.ADVISORY.CONSUMER.*.%s%s.c'],%s}", stream,
                            suffix, stream, source, fields));
}

TEST(test_cycle_of_streams_that_await_their_consumers_is_rejected)
{
    assert_int_equal(define_capture("CREATE", "a", "a", AWAITING), 10052);
    assert_int_equal(define_capture("CREATE", "a", "b", AWAITING), 0);
    assert_int_equal(define_capture("CREATE", "b", "c", AWAITING), 10052);
    assert_int_equal(define_capture("CREATE", "c", "a", AWAITING), 10052);
    assert_int_equal(define_capture("CREATE", "b", "a", "'retention':'interest'"), 0);
    assert_int_equal(define_capture("UPDATE", "b", "a", AWAITING), 10052);
    assert_int_equal(call_stream("UPDATE", "b", text("{'name':'%sb'," AWAITING "}", stream)), 0);
}

TEST(test_lowered_limit_per_subject_applies_to_a_work_queue)
{
    strcat(stream, "w");
    for (int limit = 3; limit > 0; limit -= 2) {
        const char *body = text("{'name':'%s','subjects':['%s.*'],'retention':'workqueue','discard':'new',"
                                "'discard_new_per_subject':true,'max_msgs_per_subject':%d}",
                                stream, stream, limit);
        assert_int_equal(call_stream(limit == 3 ? "CREATE" : "UPDATE", "", body), 0);
        if (limit == 3)
            publish("aaa");
        pass_seconds(1);
        assert_int_equal(count_messages(""), limit);
    }
}

TEST(test_advisory_above_max_msg_size_is_not_stored)
{
    capture_advisories("CREATE", ",'max_msg_size':300");
    publish("ab");
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    assert_true(ack(acks[1], text("+TERM %0120d", 0)));
    assert_int_equal(count_messages("d"), 0);
    assert_true(ack(acks[2], "+TERM"));
    assert_int_equal(count_messages("d"), 1);
}

TEST(test_lowered_max_deliver_applies_to_a_waiting_message)
{
    capture_advisories("CREATE", "");
    publish("a");
    CREATE(DURABLE ",'max_deliver':5,'ack_wait':1" SECONDS);
    for (unsigned i = 0; i < 2; i++) {
        send_pull("in", "");
        receive(1);
    }
    pass_seconds(2);
    publish("b");
    CREATE(DURABLE ",'max_deliver':2");
    assert_pull(ALL, "b:1.2.3.0 408");
    assert_int_equal(count_messages("d"), 1);
}

TEST(test_late_settlement_removes_an_exhausted_message)
{
    static const char *const cases[][3] = {{"workqueue", "explicit", "+TERM"}, {"interest", "all", "+ACK"}};
    for (size_t i = 0; i < 2; i++) {
        strcat(stream, "w");
        assert_int_equal(call_stream("CREATE", "",
                                     text("{'name':'%s','subjects':['%s.*'],'retention':'%s'}", stream,
                                          stream, cases[i][0])),
                         0);
        CREATE(
            text("'durable_name':'c','ack_policy':'%s','max_deliver':1,'ack_wait':1" SECONDS, cases[i][1]));
        publish("abc");
        for (unsigned k = 0; k < 3; k++) {
            send_pull("in", "");
            receive(1);
            pass_seconds(2);
        }
        assert_int_equal(count_messages(""), 3);
        assert_true(ack(acks[2], cases[i][2]));
        assert_int_equal(count_messages(""), i == 0 ? 2 : 1);
    }
}

TEST(test_advisory_outlives_a_dead_letter_that_the_stream_removes)
{
    static const struct queue_setting full[] = {{"max-length", "1"}, {"overflow", "reject-publish"}};
    static const struct queue_setting changes[] = {{"dead-letter", "queue"}, {"dead-letter-queue", "full"}};
    struct session session;
    struct definition_req req = {0};
    capture_advisories("CREATE", ",'max_msgs':1,'discard':'new'");
    CREATE(DURABLE);
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, "full", full, .setting_count = 2}, on_altered);
    pass_seconds(1);
    queue_alter(&session, &req, VHOST_DEFAULT, text("%s:c", stream), changes, 2, on_altered);
    publish("ab");
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    pass_seconds(1);
    assert_true(ack(acks[1], "+TERM") && count_messages("d") == 1 && ack(acks[2], "+TERM"));
    pass_seconds(1);
    assert_int_equal(call_stream("PURGE", "", ""), 0);
    pass_seconds(5);
    capture_advisories("UPDATE", "");
    pass_seconds(10);
    assert_int_equal(count_messages("d"), 2);
}

static void create_stream_with(const char *retention)
{
    strcat(stream, "w");
    const char *body = text("{'name':'%s','subjects':['%s.*'],'retention':'%s','num_replicas':3}", stream,
                            stream, retention);
    assert_int_equal(call_stream("CREATE", "", body), 0);
}

static struct partition *replica_at(unsigned index)
{
    const struct service *s = &cluster.nodes[index]->service;
    return broker_partition(s->broker, metadata_topic(view_metadata(s), stream)->partitions[0].raft_group_id);
}

/* Returns the index of the stream's leader, and connects the clients to the other nodes. */
static unsigned avoid_leader(void)
{
    const struct service *s = &cluster.nodes[0]->service;
    uint32_t leader_id = view_live_leader(s, metadata_topic(view_metadata(s), stream)->partitions);
    close_clients(NULL);
    open_clients(leader_id);
    return leader_id - 1;
}

static int reject_entry(struct queue_log *log, const void *entry, size_t size)
{
    (void)log, (void)entry, (void)size;
    return ERR_NO_SPACE;
}

/* From now on, the leader commits its removals but not the reaction of its queues. */
static void block_queue_entries(unsigned leader)
{
    static struct queue_log_ops ops;
    struct queue_log *log = replica_at(leader)->extension_state;
    ops = *log->ops;
    ops.propose = reject_entry;
    log->ops = &ops;
}

static void fail_over(unsigned leader)
{
    pass_seconds(1);
    local_nodes_stop_node(&cluster, leader, false);
    pass_seconds(5);
    local_nodes_start_node(&cluster, leader);
    pass_seconds(5);
}

TEST(test_failover_after_a_purge_reports_only_the_deleted_message)
{
    capture_advisories("CREATE", "");
    publish("abcbde");
    CREATE(DURABLE ",'ack_wait':600" SECONDS);
    unsigned leader = avoid_leader();
    send_pull("in", "6");
    receive(6);
    block_queue_entries(leader);
    assert_int_equal(call_stream("PURGE", "", "{'filter':'*.b'}"), 0);
    assert_int_equal(call_stream("MSG.DELETE", "", "{'seq':3,'no_erase':true}"), 0);
    assert_int_equal(call_stream("PURGE", "", "{'seq':2}"), 0);
    fail_over(leader);
    assert_int_equal(count_messages("d"), 1);
    call("INFO");
    assert_int_equal(number(NULL, "num_ack_pending"), 2);

    assert_int_equal(call_stream("MSG.DELETE", "", "{'seq':5,'no_erase':true}"), 0);
    assert_int_equal(count_messages("d"), 2);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(partition_silent_removals(replica_at(i))->runs, 0);
}

TEST(test_failover_after_an_acknowledgement_causes_no_advisory)
{
    for (size_t i = 0; i < 2; i++) {
        create_stream_with(i == 0 ? "workqueue" : "interest");
        capture_advisories("CREATE", "");
        CREATE(DURABLE ",'ack_wait':600" SECONDS);
        publish("ab");
        unsigned leader = avoid_leader();
        assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
        block_queue_entries(leader);
        nats_client_publish(&api, acks[2], NULL, NULL, "+ACK");
        assert_int_equal(count_messages(""), 1);
        fail_over(leader);
        assert_int_equal(count_messages("d"), 0);
    }
}

/* The advisories wait, because their stream is full. */
TEST(test_settlement_during_the_advisory_removes_the_message)
{
    static const char *const cases[][3] = {
        {"workqueue", "explicit", "+ACK"}, {"workqueue", "explicit", "+TERM"}, {"interest", "all", "+ACK"}};
    for (size_t i = 0; i < 3; i++) {
        create_stream_with(cases[i][0]);
        capture_advisories("CREATE", ",'max_msgs':1,'discard':'new'");
        CREATE(
            text("'durable_name':'c','ack_policy':'%s','max_deliver':1,'ack_wait':1" SECONDS, cases[i][1]));
        publish("abcd");
        unsigned leader = avoid_leader();
        for (unsigned k = 0; k < 4; k++) {
            send_pull("in", "");
            receive(1);
            pass_seconds(2);
        }
        assert_true(ack(acks[3], cases[i][2]));
        if (i == 0)
            fail_over(leader);
        capture_advisories("UPDATE", "");
        pass_seconds(10);
        assert_int_equal(count_messages("d"), 4);
        assert_int_equal(count_messages(""), i < 2 ? 3 : 1);
    }
}

TEST(test_sampled_acknowledgement_reaches_a_subscriber_and_a_stream)
{
    char subject[64];
    snprintf(subject, sizeof subject, "$JS.EVENT.METRIC.CONSUMER.ACK.%s.c", stream);
    assert_int_equal(call_stream("CREATE", "d", text("{'name':'%sd','subjects':['%s']}", stream, subject)),
                     0);
    publish("abc");
    CREATE(DURABLE ",'sample_freq':'100%'");
    assert_string_equal(js_string(json_object_get(response, "config"), "sample_freq"), "100%");
    nats_client_send(&puller, "SUB %s events\r\n", subject);
    assert_pull(ALL, "a:1.1.1.2 b:1.2.2.1 c:1.3.3.0 408");
    pass_seconds(2);
    assert_true(ack(acks[1], "+TERM"));
    nats_client_publish(&api, acks[2], NULL, NULL, "");
    json_t *metric = json_loads(nats_client_message(&puller), 0, NULL);
    assert_string_equal(js_string(metric, "type"), "io.nats.jetstream.metric.v1.consumer_ack");
    assert_true(js_integer(metric, "stream_seq") == 2 && js_integer(metric, "deliveries") == 1);
    assert_in_range(js_integer(metric, "ack_time") / 1000000, 1950, 2200);
    json_decref(metric);
    assert_true(ack(acks[2], ""));
    CREATE(DURABLE ",'sample_freq':'0'");
    assert_true(ack(acks[3], ""));
    assert_int_equal(count_messages("d"), 1);

    enum { COUNT = 50 };
    nats_client_send(&puller, "UNSUB events\r\n");
    CREATE(DURABLE ",'sample_freq':'50'");
    for (unsigned i = 0; i < COUNT; i++) {
        publish("a");
        send_pull("in", "");
        receive(1);
        assert_true(ack(puller.reply, ""));
    }
    assert_in_range(count_messages("d") - 1, 5, COUNT - 5);
}

int main(int argc, char **argv)
{
    local_nodes_open_simulated(&cluster, 1, 3, nats_enable);
    int failed = test_main(argc, argv);
    json_decref(response);
    local_nodes_close(&cluster);
    return failed;
}
