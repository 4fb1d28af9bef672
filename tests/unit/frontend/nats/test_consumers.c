/* Tests pull consumers on three simulated nodes. Pulls and requests go to different nodes. */
#include "tests/unit/support/nats_client.h"

#include "node/app/node_internal.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/fields.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions.h"
#include <inttypes.h>
#include <setjmp.h>
#include <stdio.h>

#include <cmocka.h>

#define SECONDS "000000000"
#define DURABLE "'durable_name':'c','ack_policy':'explicit'"
#define ALL     "{'batch':100,'no_wait':true}"

static struct local_nodes cluster;
static struct nats_client api, puller;
static char stream[16];
static json_t *response;
static char acks[64][NATS_CLIENT_LINE_SIZE]; /* The last reply subject of each stream sequence. */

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

static int64_t number(const char *object, const char *name)
{
    return js_integer(object != NULL ? json_object_get(response, object) : response, name);
}

/* Returns the error's number, or 0. */
static int64_t request(const char *subject, const char *body)
{
    json_decref(response);
    response = json_loads(nats_client_request(&api, subject, NULL, body), 0, NULL);
    assert_non_null(response);
    return number("error", "err_code");
}

static int64_t call(const char *operation)
{
    return request(text("$JS.API.CONSUMER.%s.%s.c", operation, stream), "");
}

static int64_t configure(const char *action, const char *config)
{
    return request(text("$JS.API.CONSUMER.CREATE.%s.c", stream),
                   text("{'stream_name':'%s','action':'%s','config':{%s}}", stream, action, config));
}
#define CREATE(config) assert_int_equal(configure("", config), 0)

/* Publishes each letter to the subject STREAM.LETTER. */
static void publish(const char *letters)
{
    for (; *letters != '\0'; letters++)
        assert_int_equal(request(text("%s.%c", stream, *letters), text("%c", *letters)), 0);
}

static void send_pull(const char *inbox, const char *body)
{
    nats_client_publish(&puller, text("$JS.API.CONSUMER.MSG.NEXT.%s.c", stream), inbox, NULL,
                        text("%s", body));
}

/* Describes `count` messages, or those up to a status, as
 * "BODY:DELIVERIES.SEQUENCE.CONSUMER_SEQUENCE.PENDING". */
static const char *receive(unsigned count)
{
    static char all[1024];
    char *end = all;
    for (struct js_ack_subject a; count > 0; count--) {
        nats_client_message(&puller);
        if (!js_ack_subject_parse(puller.reply, &a)) {
            sprintf(end, " %.3s", puller.headers + strlen("NATS/1.0 "));
            break;
        }
        assert_in_range(a.ref.message.offset + 1, 0, sizeof acks / sizeof *acks - 1);
        strcpy(acks[a.ref.message.offset + 1], puller.reply);
        end += sprintf(end, " %s:%u.%" PRId64 ".%" PRIu64 ".%" PRIu64, puller.body, a.ref.message.delivery,
                       a.ref.message.offset + 1, a.consumer_sequence, a.pending);
    }
    return all + 1;
}
#define assert_pull(body, expected) (send_pull("in", body), assert_string_equal(receive(100), expected))
#define assert_headers(part)        assert_non_null(strstr(puller.headers, part))

static bool ack(const char *subject, const char *body)
{
    nats_client_request(&api, subject, NULL, text("%s", body));
    return api.headers[0] == '\0';
}

static void pass_seconds(uint64_t seconds)
{
    run_loop_for(api.wire.env, seconds * 1000);
}

static void open_clients(unsigned api_index)
{
    nats_client_open(&api, &cluster, api_index % 3, NULL);
    nats_client_open(&puller, &cluster, (api_index + 1) % 3, NULL);
    nats_client_send(&puller, "SUB in in\r\n");
}

static int set_up(void **state)
{
    (void)state;
    static unsigned count;
    snprintf(stream, sizeof stream, "s%u", count++);
    open_clients(count);
    return (int)request(text("$JS.API.STREAM.CREATE.%s", stream),
                        text("{'name':'%s','subjects':['%s.*'],'num_replicas':3}", stream, stream));
}

static int close_clients(void **state)
{
    (void)state;
    nats_client_close(&api);
    nats_client_close(&puller);
    return 0;
}

static void test_filtered_consumer_counts_down_to_zero(void **state)
{
    (void)state;
    publish("axbxaxx");
    CREATE(DURABLE ",'filter_subjects':['*.a','*.b']");
    assert_int_equal(number(NULL, "num_pending"), 3);
    send_pull("in", "");
    assert_string_equal(receive(1), "a:1.1.1.2");
    assert_pull(ALL, "b:1.3.2.1 a:1.5.3.0 408");
}

static void test_concurrent_pulls_report_zero_pending_only_once(void **state)
{
    (void)state;
    publish("abcd");
    CREATE(DURABLE);
    const char *pull = text("PUB $JS.API.CONSUMER.MSG.NEXT.%s.c in 1\r\n2\r\n", stream);
    nats_client_send(&puller, "%s%s", pull, pull);
    assert_string_equal(receive(4), "a:1.1.1.3 b:1.2.2.2 c:1.3.3.1 d:1.4.4.0");
}

static void test_last_attempt_waits_for_the_client_and_ends_its_batch(void **state)
{
    (void)state;
    publish("abc");
    CREATE(DURABLE ",'max_deliver':2");
    assert_pull(ALL, "a:1.1.1.2 b:1.2.2.1 c:1.3.3.0 408");
    nats_client_publish(&puller, acks[1], NULL, NULL, "-NAK");
    nats_client_publish(&puller, acks[2], NULL, NULL, "-NAK");
    assert_pull("{'batch':9,'expires':20" SECONDS "}", "408");
    nats_client_publish(&puller, acks[3], NULL, NULL, "");
    assert_pull("{'batch':9,'expires':20" SECONDS "}", "a:2.1.4.0 408");
    assert_pull(ALL, "404");
    nats_client_publish(&puller, acks[1], NULL, NULL, "");
    assert_pull(ALL, "b:2.2.5.0 408");
}

/* A client that consumes continuously sends its next pull before it has acknowledged the last message. */
static void test_acknowledgement_of_a_last_attempt_resumes_the_next_pull(void **state)
{
    (void)state;
    publish("ab");
    CREATE(DURABLE ",'max_deliver':2");
    assert_pull(ALL, "a:1.1.1.1 b:1.2.2.0 408");
    assert_true(ack(acks[1], "-NAK") && ack(acks[2], "-NAK"));
    assert_pull("{'batch':9,'expires':20" SECONDS "}", "a:2.1.3.0 408");
    uint64_t start_ms = env_now_ms(api.wire.env);
    send_pull("in", "{'batch':9,'expires':20" SECONDS "}");
    run_loop_for(api.wire.env, 20);
    nats_client_publish(&puller, acks[1], NULL, NULL, "");
    assert_string_equal(receive(1), "b:2.2.4.0");
    assert_in_range(env_now_ms(api.wire.env) - start_ms, 20,
                    99); /* The pull would check again after 100 ms. */
}

static void test_last_attempt_follows_acknowledgements_of_another_connection(void **state)
{
    (void)state;
    publish("abc");
    CREATE(DURABLE ",'max_deliver':2");
    assert_pull(ALL, "a:1.1.1.2 b:1.2.2.1 c:1.3.3.0 408");
    assert_true(ack(acks[1], "-NAK") && ack(acks[2], ""));
    assert_pull(ALL, "404");
    assert_true(ack(acks[3], ""));
    assert_pull(ALL, "a:2.1.4.0 408");
    publish("d");
    assert_pull(ALL, "404");
    assert_true(ack(acks[1], ""));
    assert_pull(ALL, "d:1.4.5.0 408");
}

static void test_acknowledgements_settle_at_another_node(void **state)
{
    (void)state;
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

static void test_backoff_sets_the_wait_of_each_delivery(void **state)
{
    (void)state;
    publish("a");
    CREATE(DURABLE ",'max_deliver':3,'backoff':[1" SECONDS ",3" SECONDS "]");
    assert_pull("{'batch':9,'expires':3" SECONDS "}", "a:1.1.1.0 a:2.1.2.0 408");
    assert_pull("{'batch':9,'expires':6" SECONDS "}", "a:3.1.3.0 408");
}

static void test_pull_reports_its_unused_credit(void **state)
{
    (void)state;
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

static void test_pull_without_subscriber_takes_no_message(void **state)
{
    (void)state;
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

static void test_recreated_consumer_rejects_old_acknowledgements(void **state)
{
    (void)state;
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
    CREATE(DURABLE);
    assert_pull(ALL, "a:1.1.1.0 408");
    assert_false(ack(old, "+ACK"));
    assert_int_equal(request(text("$JS.API.CONSUMER.LIST.%s", stream), ""), 0);
    assert_int_equal(js_integer(json_array_get(json_object_get(response, "consumers"), 0), "num_ack_pending"),
                     1);
}

static void test_deliver_policy_selects_the_first_message(void **state)
{
    (void)state;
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
    int64_t time_ms;
    assert_true(js_time_parse("1970-01-01T01:30:02.123999+01:30", &time_ms));
    assert_int_equal(time_ms, 2123);
}

static void test_ephemeral_consumer_lives_while_a_pull_waits(void **state)
{
    (void)state;
    publish("a");
    CREATE("'ack_policy':'none','ack_wait':1" SECONDS);
    assert_pull("{'batch':9,'expires':8" SECONDS "}", "a:1.1.1.0 408");
    pass_seconds(4);
    assert_int_equal(call("INFO"), 0);
    pass_seconds(2);
    assert_int_equal(call("INFO"), 10014);
}

static void test_invalid_configuration_gets_the_error_of_nats(void **state)
{
    (void)state;
    static const struct {
        const char *config;
        int64_t error;
    } cases[] = {{"'replay_policy':'original'", 10012},
                 {"'sample_freq':'10%'", 10012},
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

static void test_delayed_nak_keeps_its_place_under_max_ack_pending(void **state)
{
    (void)state;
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

static void test_ack_policy_all_settles_the_earlier_messages(void **state)
{
    (void)state;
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

static void test_changed_filter_applies_from_the_last_delivery_on(void **state)
{
    (void)state;
    publish("babb");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    send_pull("in", "");
    assert_string_equal(receive(1), "a:1.2.1.0");
    CREATE(DURABLE ",'filter_subject':'*.b'");
    assert_int_equal(number(NULL, "num_pending"), 2);
    assert_pull(ALL, "b:1.3.2.1 b:1.4.3.0 408");
}

static void test_last_per_subject_starts_with_each_subject_once(void **state)
{
    (void)state;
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

static void test_work_queue_accepts_one_of_two_conflicting_consumers(void **state)
{
    (void)state;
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

static void test_advisories_reach_a_subscriber_and_a_stream(void **state)
{
    (void)state;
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

static int64_t call_stream(const char *operation, const char *suffix, const char *body)
{
    return request(text("$JS.API.STREAM.%s.%s%s", operation, stream, suffix), text("%s", body));
}

static int64_t count_messages(const char *suffix)
{
    pass_seconds(1);
    assert_int_equal(call_stream("INFO", suffix, ""), 0);
    return number("state", "messages");
}

/* Creates or updates the stream STREAMd, which captures the advisories of the consumer. */
static void capture_advisories(const char *operation, const char *fields)
{
    const char *body =
        text("{'name':'%sd','subjects':['$JS.EVENT.ADVISORY.CONSUMER.*.%s.c']%s}", stream, stream, fields);
    assert_int_equal(call_stream(operation, "d", body), 0);
}

static void test_purge_causes_no_advisory(void **state)
{
    (void)state;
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

static void test_rollup_causes_an_advisory_only_for_a_single_message(void **state)
{
    (void)state;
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

static void test_advisory_respects_the_configuration_of_its_stream(void **state)
{
    (void)state;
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

static void test_lowered_max_deliver_applies_to_a_waiting_message(void **state)
{
    (void)state;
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

static void test_late_settlement_removes_an_exhausted_message(void **state)
{
    (void)state;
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

static void on_altered(struct definition_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

static void test_latest_before_beyond_the_end_skips_no_new_message(void **state)
{
    (void)state;
    const struct queue_setting settings[] = {{"topic", stream},
                                             {"start", "earliest"},
                                             {"latest-before", "100"},
                                             {"label.nats.ack_policy", "\"all\""}};
    struct session session;
    struct definition_req req = {0};
    publish("aa");
    session_init_internal(&session, &cluster.nodes[0]->service);
    queue_declare(
        &session, &req,
        &(struct queue_declaration){VHOST_DEFAULT, text("%s:c", stream), settings, .setting_count = 4},
        on_altered);
    pass_seconds(1);
    assert_pull(ALL, "a:1.2.1.0 408");
    publish("b");
    assert_pull(ALL, "b:1.3.2.0 408");
}

static void test_advisory_outlives_a_dead_letter_that_the_stream_removes(void **state)
{
    (void)state;
    static const struct queue_setting full[] = {{"max-length", "1"}, {"overflow", "reject-publish"}};
    static const struct queue_setting changes[] = {{"dead-letter", "queue"}, {"dead-letter-queue", "full"}};
    struct session session;
    struct definition_req req = {0};
    capture_advisories("CREATE", ",'max_msgs':1,'discard':'new'");
    CREATE(DURABLE);
    session_init_internal(&session, &cluster.nodes[0]->service);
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

static void test_queue_settings_survive_an_update_that_omits_them(void **state)
{
    (void)state;
    static const struct queue_setting changes[] = {
        {"max-attempts", "2"}, {"dead-letter", "queue"}, {"backoff-min", "2s"}};
    struct session session;
    struct definition_req req = {0};
    CREATE(DURABLE ",'max_ack_pending':7");
    session_init_internal(&session, &cluster.nodes[0]->service);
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

static void test_pull_and_acknowledgement_survive_an_election(void **state)
{
    publish("a");
    CREATE(DURABLE ",'filter_subject':'*.a'");
    const struct service *s = &cluster.nodes[0]->service;
    uint32_t leader_id = view_live_leader(s, metadata_topic(view_metadata(s), stream)->partitions);
    close_clients(state);
    open_clients(leader_id);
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

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, close_clients)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_filtered_consumer_counts_down_to_zero),
        TEST(test_concurrent_pulls_report_zero_pending_only_once),
        TEST(test_last_attempt_waits_for_the_client_and_ends_its_batch),
        TEST(test_acknowledgement_of_a_last_attempt_resumes_the_next_pull),
        TEST(test_last_attempt_follows_acknowledgements_of_another_connection),
        TEST(test_acknowledgements_settle_at_another_node),
        TEST(test_backoff_sets_the_wait_of_each_delivery),
        TEST(test_pull_reports_its_unused_credit),
        TEST(test_pull_without_subscriber_takes_no_message),
        TEST(test_recreated_consumer_rejects_old_acknowledgements),
        TEST(test_deliver_policy_selects_the_first_message),
        TEST(test_ephemeral_consumer_lives_while_a_pull_waits),
        TEST(test_invalid_configuration_gets_the_error_of_nats),
        TEST(test_delayed_nak_keeps_its_place_under_max_ack_pending),
        TEST(test_ack_policy_all_settles_the_earlier_messages),
        TEST(test_changed_filter_applies_from_the_last_delivery_on),
        TEST(test_last_per_subject_starts_with_each_subject_once),
        TEST(test_work_queue_accepts_one_of_two_conflicting_consumers),
        TEST(test_advisories_reach_a_subscriber_and_a_stream),
        TEST(test_purge_causes_no_advisory),
        TEST(test_rollup_causes_an_advisory_only_for_a_single_message),
        TEST(test_advisory_respects_the_configuration_of_its_stream),
        TEST(test_lowered_max_deliver_applies_to_a_waiting_message),
        TEST(test_late_settlement_removes_an_exhausted_message),
        TEST(test_latest_before_beyond_the_end_skips_no_new_message),
        TEST(test_advisory_outlives_a_dead_letter_that_the_stream_removes),
        TEST(test_queue_settings_survive_an_update_that_omits_them),
        TEST(test_pull_and_acknowledgement_survive_an_election),
    };
    local_nodes_open_simulated(&cluster, 1, 3, nats_enable);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    json_decref(response);
    local_nodes_close(&cluster);
    return failed;
}
