/* Tests pull consumers on three simulated nodes. Pulls and requests go to different nodes. */
#include "node/env/limit_usage.h"
#include "tests/unit/frontend/nats/jetstream/consumers/helper_consumers.h"

TEST_FIXTURE(set_up, close_clients);

TEST(test_filtered_consumer_counts_down_to_zero)
{
    publish("axbxaxx");
    CREATE(DURABLE ",'filter_subjects':['*.a','*.b']");
    assert_int_equal(number(NULL, "num_pending"), 3);
    send_pull("in", "");
    assert_string_equal(receive(1), "a:1.1.1.2");
    assert_pull(ALL, "b:1.3.2.1 a:1.5.3.0 408");
}

TEST(test_concurrent_pulls_report_zero_pending_only_once)
{
    publish("abcd");
    CREATE(DURABLE);
    const char *pull = text("PUB $JS.API.CONSUMER.MSG.NEXT.%s.c in 1\r\n2\r\n", stream);
    nats_client_send(&puller, "%s%s", pull, pull);
    assert_string_equal(receive(4), "a:1.1.1.3 b:1.2.2.2 c:1.3.3.1 d:1.4.4.0");
}

TEST(test_last_attempts_share_a_batch_and_block_nothing)
{
    publish("abc");
    CREATE(DURABLE ",'max_deliver':2");
    assert_pull(ALL, "a:1.1.1.2 b:1.2.2.1 c:1.3.3.0 408");
    assert_true(ack(acks[1], "-NAK") && ack(acks[2], "-NAK"));
    publish("d");
    assert_pull(ALL, "a:2.1.4.1 b:2.2.5.1 d:1.4.6.0 408");
    publish("e");
    assert_pull(ALL, "e:1.5.7.0 408");
}

TEST(test_acknowledgements_settle_at_another_node)
{
    publish("abcde");
    CREATE(DURABLE ",'ack_wait':4" SECONDS ",'max_ack_pending':4");
    assert_pull("{'batch':9,'expires':100000000}", "a:1.1.1.4 b:1.2.2.3 c:1.3.3.2 d:1.4.4.1 408");
    assert_false(ack(acks[1], "+ACKS"));
    assert_true(ack(acks[1], "") && ack(acks[2], "-NAK") && ack(acks[3], "-NAK {'delay':2" SECONDS "}"));
    call("INFO");
    assert_true(number(NULL, "num_pending") == 1 && number(NULL, "num_ack_pending") == 3);
    assert_true(number("ack_floor", "stream_seq") == 1 && number("ack_floor", "consumer_seq") == 1);
    assert_true(number("delivered", "stream_seq") == 4 && number("delivered", "consumer_seq") == 4);
    assert_pull(ALL, "b:2.2.5.1 e:1.5.6.0 408");
    assert_true(ack(acks[2], "+TERM bad"));
    nats_client_publish(&puller, acks[5], "in", NULL, "+NXT");
    assert_string_equal(receive(1), "c:2.3.7.0");
    assert_true(ack(acks[4], "+WPI"));
    assert_pull("{'expires':3" SECONDS "}", "408");
    call("INFO");
    assert_true(number(NULL, "num_ack_pending") == 2 && number(NULL, "num_redelivered") == 1);
}

TEST(test_backoff_sets_the_wait_of_each_delivery)
{
    publish("a");
    CREATE(DURABLE ",'max_deliver':3,'backoff':[1" SECONDS ",3" SECONDS "]");
    assert_pull("{'batch':9,'expires':3" SECONDS "}", "a:1.1.1.0 a:2.1.2.0 408");
    assert_pull("{'batch':9,'expires':6" SECONDS "}", "a:3.1.3.0 408");
}

TEST(test_backoff_may_exceed_the_limit_on_leases)
{
    publish("a");
    CREATE(DURABLE ",'max_deliver':3,'backoff':[1" SECONDS ",200000" SECONDS "]");
    assert_pull("{'batch':9,'expires':3" SECONDS "}", "a:1.1.1.0 a:2.1.2.0 408");
}

TEST(test_redeliveries_follow_the_order_of_their_naks)
{
    publish("ab");
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    assert_true(ack(acks[2], "-NAK") && ack(acks[1], "-NAK"));
    assert_pull(ALL, "b:2.2.3.0 a:2.1.4.0 408");
}

TEST(test_ack_floor_goes_by_first_deliveries)
{
    publish("abc");
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.2 b:1.2.2.1 c:1.3.3.0 408");
    assert_true(ack(acks[2], "-NAK"));
    assert_pull(ALL, "b:2.2.4.0 408");
    assert_true(ack(acks[1], ""));
    call("INFO");
    assert_int_equal(number("ack_floor", "consumer_seq"), 1);
}

TEST(test_pull_reports_its_unused_credit)
{
    publish("abc");
    CREATE(DURABLE ",'max_batch':9");
    assert_pull("10", "409");
    assert_headers("Exceeded MaxRequestBatch of 9");
    assert_pull("{'min_pending':1}", "400");
    assert_headers("min_pending");
    assert_pull("{'batch':9,'max_bytes':80}", "a:1.1.1.2 409");
    assert_headers(text("MaxBytes\r\nNats-Pending-Messages: 8\r\nNats-Pending-Bytes: %zu\r\n",
                        80 - strlen(acks[1]) - strlen(stream) - 3));
    assert_pull("{'max_bytes':999}", "b:1.2.2.1 409");
    assert_headers("Batch Completed");
    assert_pull("{'batch':5,'expires':2" SECONDS ",'idle_heartbeat':1" SECONDS "}", "c:1.3.3.0 100");
    assert_string_equal(receive(1), "408");
    assert_headers("Nats-Pending-Messages: 4\r\n");
}

TEST(test_pull_without_subscriber_takes_no_message)
{
    CREATE(DURABLE ",'max_waiting':1");
    nats_client_send(&puller, "SUB gone gone\r\n");
    send_pull("gone", "5");
    assert_pull("1", "409");
    assert_headers("MaxWaiting");
    nats_client_send(&puller, "UNSUB gone\r\n");
    nats_client_flush(&puller);
    nats_client_request(&puller, text("$JS.API.CONSUMER.INFO.%s.c", stream), NULL, "");
    assert_non_null(strstr(puller.body, "\"num_waiting\":0"));
    publish("a");
    pass_seconds(1);
    assert_pull(ALL, "a:1.1.1.0 408");
}

TEST(test_deleted_consumer_rejects_acknowledgements)
{
    char old[NATS_CLIENT_LINE_SIZE];
    publish("a");
    CREATE(DURABLE);
    send_pull("in", "2");
    receive(1);
    strcpy(old, acks[1]);
    assert_int_equal(call("DELETE"), 0);
    receive(1);
    assert_headers("409 Consumer Deleted");
    assert_pull(ALL, "503");
    assert_false(ack(old, "+ACK"));
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_int_equal(request(text("$JS.API.CONSUMER.LIST.%s", stream), ""), 0);
    assert_int_equal(js_integer(json_array_get(json_object_get(response, "consumers"), 0), "num_ack_pending"),
                     1);
}

TEST(test_deliver_policy_selects_the_first_message)
{
    static const char *const cases[][2] = {
        {"'by_start_sequence','opt_start_seq':5", "x:1.4.1.1"},
        {"'by_start_sequence','opt_start_seq':2", "a:1.2.1.5"},
        {"'new'", "x:1.8.1.1"},
        {"'last'", "y:1.9.1.2"},
        {"'last','filter_subject':'*.a'", "a:1.2.1.0"},
        {"'by_start_time','opt_start_time':'1980-01-01T00:00:00Z'", "a:1.1.1.14"},
        {"'by_start_time','opt_start_time':'2200-01-01T00:00:00Z'", "x:1.16.1.1"},
    };
    publish("aab");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CREATE(text("'deliver_policy':%s", cases[i][0]));
        publish("xy");
        send_pull("in", "{'no_wait':true}");
        assert_string_equal(receive(1), cases[i][1]);
        assert_int_equal(call("DELETE"), 0);
    }
    int64_t time_us;
    assert_true(js_time_parse("1970-01-01T01:30:02.123998001+01:30", &time_us));
    assert_int_equal(time_us, 2123999);
}

static struct js_ack_subject next_delivery(void)
{
    struct js_ack_subject a;
    nats_client_message(&puller);
    assert_true(js_ack_subject_parse(puller.reply, &a));
    return a;
}

static void assert_time(const char *object, const char *name, uint64_t time_ns)
{
    int64_t time_us;
    assert_true(js_time_parse(js_string(json_object_get(response, object), name), &time_us));
    assert_int_equal(time_us * 1000, time_ns);
}

/* The burst has batches whose times span several milliseconds. */
TEST(test_message_has_one_time_from_which_a_reader_resumes)
{
    enum { COUNT = 2500 };
    static uint64_t times_ns[COUNT];
    const char *config =
        text("{'name':'%s','subjects':['%s.*'],'allow_direct':true,'republish':{'src':'%s.z','dest':'in'}}",
             stream, stream, stream);
    assert_int_equal(call_stream("UPDATE", "", config), 0);
    for (unsigned i = 0; i < COUNT - 1; i++)
        nats_client_send(&api, "PUB %s.a 0\r\n\r\n", stream);
    publish("z");
    nats_client_message(&puller);
    char republished[NATS_CLIENT_LINE_SIZE];
    strcpy(republished, puller.headers);
    CREATE("'ack_policy':'none'");
    send_pull("in", text("%d", COUNT));
    for (unsigned i = 0; i < COUNT; i++) {
        times_ns[i] = next_delivery().time_ns;
        assert_true(i == 0 || times_ns[i] >= times_ns[i - 1] + 1000);
    }
    call_stream("INFO", "", "");
    assert_time("state", "first_ts", times_ns[0]);
    assert_time("state", "last_ts", times_ns[COUNT - 1]);
    assert_non_null(strstr(republished, js_string(json_object_get(response, "state"), "last_ts")));

    for (unsigned i = 0; i < COUNT - 1; i += 277) {
        char time[40];
        call_stream("MSG.GET", "", text("{'seq':%u}", i + 1));
        assert_time("message", "time", times_ns[i]);
        strcpy(time, js_string(json_object_get(response, "message"), "time"));
        nats_client_request(&api, text("$JS.API.DIRECT.GET.%s", stream), NULL, text("{'seq':%u}", i + 1));
        assert_non_null(strstr(api.headers, time));
        for (unsigned later_ns = 0; later_ns < 2; later_ns++) {
            assert_int_equal(call("DELETE"), 0);
            CREATE(text(DURABLE ",'deliver_policy':'by_start_time','opt_start_time':'%.26s%03uZ'", time,
                        later_ns));
            send_pull("in", "1");
            assert_int_equal(next_delivery().time_ns, times_ns[i + later_ns]);
        }
    }
}

TEST(test_ephemeral_consumer_lives_while_a_pull_waits)
{
    publish("a");
    CREATE("'ack_policy':'none','ack_wait':1" SECONDS);
    assert_pull("{'batch':9,'expires':8" SECONDS "}", "a:1.1.1.0 408");
    pass_seconds(4);
    assert_int_equal(call("INFO"), 0);
    pass_seconds(2);
    assert_int_equal(call("INFO"), 10014);
}

TEST(test_invalid_configuration_gets_the_error_of_nats)
{
    static const struct {
        const char *config;
        int64_t error;
    } cases[] = {{"'replay_policy':'slow'", 10025},
                 {"'sample_freq':'-1%'", 10095},
                 {"'priority_groups':['a']", 10012},
                 {"'ack_policy':'some'", 10025},
                 {"'opt_start_seq':1", 10094},
                 {"'num_replicas':5", 10126},
                 {"'num_replicas':-1", 10133},
                 {"'ack_wait':-1", 10183},
                 {"'backoff':[0]", 10184},
                 {"'max_waiting':-1", 10087},
                 {"'max_batch':-1", 10114},
                 {"'max_expires':5", 10115},
                 {"'idle_heartbeat':1" SECONDS, 10088},
                 {"'flow_control':true", 10089},
                 {"'rate_limit_bps':8", 10086},
                 {"'deliver_subject':'x.*'", 10079},
                 {"'deliver_subject':'x','max_waiting':1", 10080},
                 {"'filter_subjects':['a.*','*.b']", 10138},
                 {"'durable_name':'d'", 10017}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        assert_int_equal(configure("", cases[i].config), cases[i].error);
    assert_int_equal(configure("update", DURABLE), 10149);
    CREATE(DURABLE);
    assert_int_equal(configure("create", DURABLE ",'max_deliver':-1,'max_waiting':512"), 0);
    assert_int_equal(configure("create", DURABLE ",'max_deliver':2"), 10148);
    assert_int_equal(configure("update", DURABLE ",'max_waiting':1"), 10012);
    CREATE(DURABLE ",'num_replicas':1,'mem_storage':true,'ack_wait':86400000000001");
    assert_true(number("config", "num_replicas") == 1 && number("config", "ack_wait") == 86400000000001);
}

TEST(test_delayed_nak_keeps_its_place_under_max_ack_pending)
{
    publish("ab");
    CREATE(DURABLE ",'max_ack_pending':1");
    send_pull("in", "");
    assert_string_equal(receive(1), "a:1.1.1.1");
    assert_true(ack(acks[1], "-NAK 1s500ms"));
    assert_pull("{'expires':1" SECONDS "}", "408");
    send_pull("in", ALL);
    assert_string_equal(receive(1), "a:2.1.2.1");
    assert_true(ack(acks[1], ""));
    assert_string_equal(receive(9), "b:1.2.3.0 408");
}

TEST(test_ack_policy_all_settles_the_earlier_messages)
{
    publish("axaaxx");
    CREATE("'durable_name':'c','ack_policy':'all','filter_subject':'*.a','headers_only':true");
    send_pull("in", "3");
    assert_string_equal(receive(3), ":1.1.1.2 :1.3.2.1 :1.4.3.0");
    assert_string_equal(puller.headers, "NATS/1.0\r\nNats-Msg-Size: 1\r\n\r\n");
    assert_true(ack(acks[3], ""));
    call("INFO");
    assert_true(number(NULL, "num_ack_pending") == 1 && number("delivered", "stream_seq") == 4);
    assert_true(number("ack_floor", "stream_seq") == 3 && number("ack_floor", "consumer_seq") == 2);
}

TEST(test_changed_filter_applies_from_the_last_delivery_on)
{
    publish("babb");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    send_pull("in", "");
    assert_string_equal(receive(1), "a:1.2.1.0");
    CREATE(DURABLE ",'filter_subject':'*.b'");
    assert_int_equal(number(NULL, "num_pending"), 2);
    assert_pull(ALL, "b:1.3.2.1 b:1.4.3.0 408");
}

TEST(test_changed_filter_ignores_an_empty_pull_without_wait)
{
    publish("b");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    assert_pull("{'no_wait':true}", "404");
    CREATE(DURABLE ",'filter_subject':'*.b'");
    assert_pull(ALL, "b:1.1.1.0 408");
}

TEST(test_lowered_max_ack_pending_allows_redeliveries)
{
    publish("abc");
    CREATE(DURABLE);
    send_pull("in", "2");
    assert_string_equal(receive(2), "a:1.1.1.2 b:1.2.2.1");
    CREATE(DURABLE ",'max_ack_pending':1");
    assert_true(ack(acks[2], "-NAK"));
    send_pull("in", "");
    assert_string_equal(receive(1), "b:2.2.3.1");
}

TEST(test_last_per_subject_starts_with_each_subject_once)
{
    publish("abacbx");
    assert_int_equal(configure("", "'deliver_policy':'last_per_subject'"), 10094);
    CREATE(DURABLE ",'deliver_policy':'last_per_subject','filter_subjects':['*.a','*.b','*.c']");
    assert_int_equal(number(NULL, "num_pending"), 3);
    publish("aa");
    assert_pull(ALL, "a:1.3.1.4 c:1.4.2.3 b:1.5.3.2 a:1.7.4.1 a:1.8.5.0 408");
}

/* Returns the result of a creation at the first node, and stores that of a concurrent one at another. */
static int64_t create_two(const char *config, int64_t *other)
{
    const char *body = text("{'stream_name':'%s','config':{'ack_policy':'explicit'%s}}", stream, config);
    nats_client_publish(&puller, text("$JS.API.CONSUMER.CREATE.%s", stream), "in", NULL, body);
    int64_t own = request(text("$JS.API.CONSUMER.CREATE.%s", stream), body);
    json_t *json = json_loads(nats_client_message(&puller), 0, NULL);
    *other = js_integer(json_object_get(json, "error"), "err_code");
    json_decref(json);
    return own;
}

TEST(test_work_queue_accepts_one_of_two_conflicting_consumers)
{
    int64_t other, own;
    strcat(stream, "w");
    assert_int_equal(request(text("$JS.API.STREAM.CREATE.%s", stream),
                             text("{'name':'%s','retention':'workqueue','max_consumers':3,'consumer_limits':{"
                                  "'max_ack_pending':5}}",
                                  stream)),
                     0);
    assert_int_equal(configure("", "'ack_policy':'all'"), 10098);
    assert_int_equal(configure("", DURABLE ",'deliver_policy':'new'"), 10101);
    assert_int_equal(configure("", DURABLE ",'max_ack_pending':6"), 10121);
    own = create_two(",'filter_subject':'a.*'", &other);
    assert_int_equal(own + other, 10100);
    assert_int_equal(configure("", DURABLE), 10099);
    CREATE(DURABLE ",'filter_subject':'b'");
    assert_int_equal(number("config", "max_ack_pending"), 5);
    assert_int_equal(configure("", DURABLE ",'filter_subject':'*.x'"), 10100);
    own = create_two(",'filter_subject':'c'", &other);
    assert_int_equal(own + other, 10026);
}

TEST(test_latest_before_beyond_the_end_skips_no_new_message)
{
    const struct queue_setting settings[] = {
        {"topic", stream}, {"start", "earliest"}, {"latest-before", "100"}};
    const struct queue_setting policy = {"nats.ack_policy", "\"all\""};
    struct session session;
    struct definition_req req = {0};
    publish("aa");
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, text("%s:c", stream), settings,
                                              .setting_count = 3,
                                              .management = {"nats", RULE_NUMBERS_DELIVERIES, &policy, 1}},
                  on_altered);
    pass_seconds(1);
    assert_pull(ALL, "a:1.2.1.0 408");
    publish("b");
    assert_pull(ALL, "b:1.3.2.0 408");
}

TEST(test_queue_settings_survive_an_update_that_omits_them)
{
    static const struct queue_setting changes[] = {
        {"max-attempts", "2"}, {"dead-letter", "queue"}, {"backoff-min", "2s"}};
    struct session session;
    struct definition_req req = {0};
    CREATE(DURABLE ",'max_ack_pending':7");
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    queue_alter(&session, &req, VHOST_DEFAULT, text("%s:c", stream), changes, 3, on_altered);
    pass_seconds(1);
    CREATE(DURABLE ",'description':'new'");
    assert_true(number("config", "max_deliver") == 2 && number("config", "max_ack_pending") == 1000);

    publish("a");
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_true(ack(acks[1], "-NAK"));
    assert_pull(ALL, "404");
    assert_pull("{'batch':9,'no_wait':true,'expires':9" SECONDS "}", "a:2.1.2.0 408");
    assert_true(ack(acks[1], "-NAK"));
    pass_seconds(2);
    assert_non_null(metadata_queue(view_metadata(session.service), VHOST_DEFAULT, text("%s:c.dead", stream)));
}

TEST(test_waiting_pull_follows_a_late_nak_of_another_connection)
{
    publish("ab");
    CREATE(DURABLE ",'max_deliver':2,'ack_wait':60" SECONDS);
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    assert_true(ack(acks[1], "-NAK"));
    send_pull("in", "");
    pass_seconds(1);
    uint64_t start_ms = now_ms();
    assert_true(ack(acks[2], "-NAK"));
    assert_string_equal(receive(1), "a:2.1.3.0");
    assert_true(ack(acks[1], "-NAK"));
    send_pull("in", "{'expires':5" SECONDS "}");
    assert_string_equal(receive(1), "b:2.2.4.0");
    assert_in_range(now_ms() - start_ms, 0, 500);
}

TEST(test_original_replay_keeps_the_gaps_until_it_has_caught_up)
{
    publish("a");
    pass_seconds(2);
    publish("xb");
    pass_seconds(1);
    publish("c");
    CREATE(DURABLE ",'replay_policy':'original','filter_subjects':['*.a','*.b','*.c']");
    assert_string_equal(js_string(json_object_get(response, "config"), "replay_policy"), "original");
    assert_int_equal(configure("", DURABLE), 10012);
    pass_seconds(5);
    send_pull("in", "5");
    assert_string_equal(receive(1), "a:1.1.1.2");
    uint64_t start_ms = now_ms();
    assert_true(ack(acks[1], "-NAK"));
    assert_string_equal(receive(1), "a:2.1.2.2");
    assert_in_range(now_ms() - start_ms, 0, 100);
    assert_string_equal(receive(1), "b:1.3.3.1");
    assert_in_range(now_ms() - start_ms, 1950, 2200);
    assert_string_equal(receive(1), "c:1.4.4.0");
    assert_in_range(now_ms() - start_ms, 2950, 3200);
    publish("a");
    assert_string_equal(receive(1), "a:1.5.5.0");
    assert_in_range(now_ms() - start_ms, 2950, 3300);
}

TEST(test_stream_rejects_a_consumer_beyond_the_limit_of_a_topic)
{
    enum { GROUP = 128 };
    assert_int_equal(limit_spec(LIMIT_TOPIC_QUEUES)->value, TOPIC_QUEUES_MAX);
    static struct definition_req reqs[GROUP];
    const struct queue_setting topic = {"topic", stream};
    struct session session;
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    for (unsigned node = 0; node < 3; node++)
        limit_override(local_nodes_env(&cluster, node), LIMIT_TOPIC_QUEUES, GROUP);
    for (unsigned i = 1; i < GROUP; i++) {
        const struct queue_declaration d = {VHOST_DEFAULT, text("%s:%u", stream, i), &topic,
                                            .setting_count = 1};
        queue_declare(&session, &reqs[i % GROUP], &d, on_altered);
        if ((i + 1) % GROUP == 0)
            pass_seconds(1);
    }
    CREATE(DURABLE);
    const char *watcher = text("{'stream_name':'%s','config':{'deliver_subject':'watch'}}", stream);
    assert_int_equal(request(text("$JS.API.CONSUMER.CREATE.%s", stream), watcher), 10026);
    assert_non_null(strstr(js_string(json_object_get(response, "error"), "description"), "topic_queues"));
    CREATE(DURABLE ",'max_deliver':3");
    publish("a");
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_int_equal(call("DELETE"), 0);
    CREATE(DURABLE);
    assert_int_equal(call_stream("DELETE", "", ""), 0);
}

static uint64_t disk_read_bytes(void)
{
    return sim_disk_read_bytes(cluster.hosts[0]) + sim_disk_read_bytes(cluster.hosts[1]) +
           sim_disk_read_bytes(cluster.hosts[2]);
}

TEST(test_filtered_consumer_reads_only_its_subject)
{
    static char body[50000];
    memset(body, 'x', sizeof body - 1);
    for (unsigned i = 0; i < 60; i++)
        assert_int_equal(request(text("%s.x", stream), body), 0);
    publish("a");
    close_clients(state);
    for (unsigned node = 0; node < 3; node++) { /* Empties the caches. */
        local_nodes_stop_node(&cluster, node, true);
        local_nodes_start_node(&cluster, node);
    }
    pass_seconds(10);
    open_clients(0);
    assert_int_equal(count_messages(""), 61);
    const uint64_t before = disk_read_bytes();
    CREATE(DURABLE ",'filter_subject':'*.a'");
    assert_pull(ALL, "a:1.61.1.0 408");
    assert_in_range(disk_read_bytes() - before, 0, 10 * sizeof body);
}

/* A work queue removes the holes that a cursor passes, which the other subjects must not be taken for. */
TEST(test_filtered_consumer_removes_no_other_subject)
{
    assert_int_equal(call_stream("DELETE", "", ""), 0);
    assert_int_equal(
        call_stream("CREATE", "",
                    text("{'name':'%s','subjects':['%s.*'],'retention':'workqueue'}", stream, stream)),
        0);
    publish("xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxaxa");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    assert_pull(ALL, "a:1.51.1.1 a:1.53.2.0 408");
    assert_int_equal(count_messages(""), 53);
}

/* Returns the id of the stream's leader. */
static uint32_t connect_to_followers(void **state)
{
    const struct service *s = &cluster.nodes[0]->service;
    uint32_t leader_id = view_live_leader(s, metadata_topic(view_metadata(s), stream)->partitions);
    close_clients(state);
    open_clients(leader_id);
    return leader_id;
}

TEST(test_late_nak_succeeds_during_an_election)
{
    publish("a");
    CREATE(DURABLE);
    uint32_t leader_id = connect_to_followers(state);
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_true(ack(acks[1], "+ACK"));
    struct sim_host *leader = cluster.hosts[leader_id - 1];
    for (unsigned i = 0; i < 2; i++)
        sim_link_cut(leader, cluster.hosts[(leader_id + i) % 3]);
    bool has_succeeded = ack(acks[1], "-NAK");
    for (unsigned i = 0; i < 2; i++)
        sim_link_heal(leader, cluster.hosts[(leader_id + i) % 3]);
    pass_seconds(5);
    assert_true(has_succeeded);
}

TEST(test_pull_and_acknowledgement_survive_an_election)
{
    publish("a");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    uint32_t leader_id = connect_to_followers(state);
    send_pull("in", "3");
    assert_string_equal(receive(1), "a:1.1.1.0");
    local_nodes_stop_node(&cluster, leader_id - 1, false);
    assert_true(ack(acks[1], "+ACK"));
    publish("xa");
    assert_string_equal(receive(1), "a:1.3.2.0");
    call("INFO");
    assert_int_equal(number(NULL, "num_ack_pending"), 1);

    local_nodes_start_node(&cluster, leader_id - 1);
    pass_seconds(1);
    local_nodes_stop_node(&cluster, (leader_id + 1) % 3, true);
    receive(1);
    assert_headers("409 Server Shutdown");
}

int main(int argc, char **argv)
{
    local_nodes_open_simulated(&cluster, 1, 3, nats_enable);
    int failed = test_main(argc, argv);
    json_decref(response);
    local_nodes_close(&cluster);
    return failed;
}
