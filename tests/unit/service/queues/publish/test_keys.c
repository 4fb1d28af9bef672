/* Tests idempotency keys through the operations of the HTTP API, on three simulated nodes. */
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/queue/dedup/idempotency_key.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, IDS = 12, DUPLICATE = 1, MINUTE_MS = 60000 };

static struct router_fixture fixture, *const f = &fixture;
static struct local_nodes *const cluster = &fixture.cluster;
static struct call_outcome outcome;
static json_t *result;
static unsigned calls;

static int set_up(void **state)
{
    router_fixture_open(*state = f, unit_seed(), false);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->small_thresholds |= 1u << THRESHOLD_ID_CHUNK;
    return 0;
}

static int tear_down(void **state)
{
    json_decref(result);
    result = NULL;
    return router_fixture_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

static void on_done(void *data, unsigned status, json_t *body)
{
    (void)data;
    json_decref(result);
    result = json_incref(body);
    outcome = (struct call_outcome){true, status >= 400 ? problem_error(body) : 0};
}

/* Calls the nodes in turn, and repeats the call after a temporary error, as a client would. */
static int call(const char *operation, json_t *arguments)
{
    struct error reason;
    if (!operation_accepts(operation_by_id(operation), arguments, &reason))
        fail_msg("%s", reason.message);
    int status;
    for (int attempt = 0; attempt == 0 || (error_class_of(status) != ERROR_BAD_ARGUMENT && status != 0);
         attempt++) {
        struct visitor v;
        assert_in_range(attempt, 0, 20);
        router_fixture_run(f, attempt > 0 ? 200 : 0);
        visitor_init(&v, cluster, calls++ % NODES, NULL);
        outcome = (struct call_outcome){0};
        api_call_start(monitoring_of(v.session.service), operation_by_id(operation), &v.session,
                       json_deep_copy(arguments), 0, on_done, NULL);
        status = await_call(cluster, &outcome);
    }
    json_decref(arguments);
    return status;
}

static json_int_t number(const char *name)
{
    assert_non_null(json_object_get(result, name));
    return json_integer_value(json_object_get(result, name));
}

static bool result_has(const char *text)
{
    char *dump = json_dumps(result, JSON_COMPACT);
    const bool has = strstr(dump, text) != NULL;
    free(dump);
    return has;
}

static void grow(const char *topic, int partitions)
{
    assert_int_equal(call("alterTopic", json_pack("{ss si}", "topic", topic, "partitions", partitions)), 0);
}

/* Each way to send with an idempotency key. The queue "q" gets all messages. */
static const struct destination {
    const char *operation, *argument, *name, *setting;
    bool is_topic;
} destinations[] =
    {
        {"publishToQueue", "queue", "q", "dedup-window", false},
        {"publishToExchange", "exchange", "e", "dedup-window", false},
        {"submitRequest", "queue", "q", "dedup-window", false},
        {"produceRecord", "topic", "t", "dedup.window.ms", true},
},
  *const to_queue = &destinations[0], *const to_topic = &destinations[3];

#define FOR_EACH_DESTINATION(d)                                                                              \
    for (const struct destination *d = destinations; d <= to_topic; remove_destination(d++))

/* `setting` may be NULL. */
static void create(const struct destination *d, int partitions, const char *setting, const char *value)
{
    json_t *settings = setting != NULL ? json_pack("{ss}", setting, value) : json_object();
    if (d->is_topic) {
        assert_int_equal(call("createTopic", json_pack("{ss si so}", "name", "t", "partitions", partitions,
                                                       "settings", settings)),
                         0);
        assert_int_equal(call("putQueue", json_pack("{ss s{ss}}", "queue", "q", "settings", "topic", "t")),
                         0);
        return;
    }
    json_object_set_new(settings, "partitions", json_sprintf("%d", partitions));
    assert_int_equal(call("putQueue", json_pack("{ss so}", "queue", "q", "settings", settings)), 0);
    assert_int_equal(call("putExchange", json_pack("{ss ss}", "exchange", "e", "type", "fanout")), 0);
    assert_int_equal(call("bind", json_pack("{ss ss}", "exchange", "e", "destination", "q")), 0);
}

static void remove_destination(const struct destination *d)
{
    assert_int_equal(call("deleteQueue", json_pack("{ss}", "queue", "q")), 0);
    if (d->is_topic)
        assert_int_equal(call("deleteTopic", json_pack("{ss}", "topic", "t")), 0);
}

/* Returns 0, DUPLICATE or an error. `key` may be NULL. */
static int send_one(const struct destination *d, const char *prefix, int id, const char *key,
                    const char *value)
{
    int status = call(d->operation,
                      json_pack("{ss so ss* ss s{ss so}}", d->argument, d->name, ARGUMENT_IDEMPOTENCY_KEY,
                                json_sprintf("%s%d", prefix, id), "key", key, "value", value, "headers",
                                "correlation-id", "order", "call", json_sprintf("%u", calls)));
    return status != 0 ? status : json_is_true(json_object_get(result, "duplicate"));
}

static const char *key_of(int id)
{
    static const char *const keys[] = {NULL, "a", "b", "c", "d"};
    return keys[id % 5];
}

/* Sends each id with a key that depends on `shift`. */
static void send_all(const struct destination *d, const char *prefix, int shift, const char *value,
                     int expected)
{
    for (int id = 0; id < IDS; id++)
        assert_int_equal(send_one(d, prefix, id, key_of(id + shift), value), expected);
}

static void assert_totals(json_int_t published, json_int_t duplicates)
{
    router_fixture_run(f, 100);
    assert_int_equal(call("getQueue", json_pack("{ss}", "queue", "q")), 0);
    assert_int_equal(number("published"), published);
    assert_int_equal(number("duplicates"), duplicates);
}

static void restart_all(void)
{
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(cluster, i, true);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(cluster, i);
    router_fixture_run(f, 3000);
}

TEST(test_key_with_another_content_is_rejected_in_every_partition)
{
    for (int partitions = 1; partitions <= 4; partitions += 3) {
        FOR_EACH_DESTINATION(d)
        {
            create(d, partitions, NULL, NULL);
            send_all(d, "", 0, "first", 0);
            send_all(d, "", 0, "second", ERR_ID_REUSED);
            assert_true(result_has(d->setting));
            send_all(d, "", 1, "first", ERR_ID_REUSED);
            send_all(d, "", 0, "first", DUPLICATE); /* Its headers differ. */
            assert_totals(IDS, IDS);
        }
    }
}

TEST(test_job_key_is_a_duplicate_with_any_content)
{
    FOR_EACH_DESTINATION(d)
    {
        create(d, 4, NULL, NULL);
        send_all(d, KEY_PREFIX_OF_JOB, 0, "first", 0);
        send_all(d, KEY_PREFIX_OF_JOB, 1, "second", DUPLICATE);
        assert_totals(IDS, IDS);
    }
}

TEST(test_job_key_outlasts_other_keys_a_shorter_window_and_a_restart)
{
    create(to_queue, 2, "dedup-window", "1m");
    assert_int_equal(call("createTopic", json_pack("{ss si}", "name", "t", "partitions", 2)), 0);
    for (const struct destination *d = to_queue; d <= to_topic; d += to_topic - to_queue) {
        send_all(d, KEY_PREFIX_OF_JOB, 0, "first", 0);
        send_all(d, "", 0, "first", 0);
    }
    restart_all();
    router_fixture_run(f, TOPIC_KEY_WINDOW_MS + MINUTE_MS);
    for (const struct destination *d = to_queue; d <= to_topic; d += to_topic - to_queue) {
        send_all(d, KEY_PREFIX_OF_JOB, 1, "second", DUPLICATE);
        send_all(d, "", 1, "second", 0);
    }
}

TEST(test_job_window_covers_the_default_attempts)
{
    enum { HANDLER_TIMEOUT_MS = 5 * MINUTE_MS }; /* The default of the libraries. */
    struct queue_settings defaults;
    struct error error;
    assert_int_equal(queue_settings_parse(&defaults, NULL, 0, &error), 0);
    assert_in_range(defaults.max_attempts * (HANDLER_TIMEOUT_MS + defaults.backoff_max_ms), MINUTE_MS,
                    JOB_KEY_WINDOW_MS);
}

TEST(test_chosen_window_drops_by_the_id_alone)
{
    FOR_EACH_DESTINATION(d)
    {
        create(d, 1, d->setting, d->is_topic ? "60000" : "1m");
        send_all(d, "", 0, "first", 0);
        send_all(d, "", 1, "second", DUPLICATE);
        assert_totals(IDS, IDS);
    }
}

TEST(test_repetition_is_stored_once_after_the_topic_has_grown)
{
    static const char *const prefixes[] = {"", KEY_PREFIX_OF_JOB, KEY_PREFIX_OF_CALL};
    static const int counts[] = {1, 2, 5, 6};
    create(to_topic, 1, NULL, NULL);
    int sent = 0, repeated = 0;
    for (size_t step = 0; step < sizeof counts / sizeof *counts; step++) {
        if (step > 0)
            grow("t", counts[step]);
        if (step == 2)
            restart_all();
        for (int id = 0; id < sent; id++, repeated++)
            assert_int_equal(send_one(to_topic, prefixes[id % 3], id, key_of(id), "v"), DUPLICATE);
        for (int end = sent + 15; sent < end; sent++)
            assert_int_equal(send_one(to_topic, prefixes[sent % 3], sent, key_of(sent), "v"), 0);
    }
    assert_totals(sent, repeated);
}

TEST(test_key_of_a_rejected_message_stays_free)
{
    create(to_queue, 4, "max-length", "0");
    assert_int_equal(
        call("alterQueue", json_pack("{ss s{ss}}", "queue", "q", "settings", "overflow", "reject-publish")),
        0);
    json_t *messages = json_array();
    for (int id = 0; id < IDS; id++)
        json_array_append_new(messages, json_pack("{so ss* ss}", "idempotency_key", json_sprintf("%d", id),
                                                  "key", key_of(id), "value", "first"));
    assert_int_equal(call("publishBatchToQueue", json_pack("{ss so}", "queue", "q", "messages", messages)),
                     0);
    assert_false(result_has("\"duplicate\""));
    assert_int_equal(
        call("alterQueue", json_pack("{ss s{ss}}", "queue", "q", "settings", "max-length", "1000")), 0);
    send_all(to_queue, "", 1, "second", 0);
    send_all(to_queue, "", 1, "second", DUPLICATE);
    send_all(to_queue, "", 0, "first", ERR_ID_REUSED);
}

TEST(test_batch_reports_counts_and_traces_its_own_repetitions)
{
    create(to_queue, 4, NULL, NULL);
    json_t *messages = json_array();
    static const char *const keys[] = {"a", "a", "a", "a"}, *const values[] = {"v", "v", "w", "v"};
    for (int i = 0; i < 4; i++)
        json_array_append_new(messages, json_pack("{ss ss ss}", "idempotency_key", "order", "key", keys[i],
                                                  "value", values[i]));
    assert_int_equal(call("publishBatchToQueue", json_pack("{ss so}", "queue", "q", "messages", messages)),
                     0);
    assert_true(result_has("[{\"duplicate\":false},{\"duplicate\":true},{\"problem\":"));
    assert_true(result_has("id_reused") && result_has("},{\"duplicate\":true}]"));
    assert_totals(1, 2);
    assert_int_equal(call("getTrace", json_pack("{ss}", "id", "order")), 0);
    assert_true(result_has("duplicate_dropped"));
}

TEST(test_trace_of_an_attached_queue_shows_the_duplicate)
{
    create(to_topic, 1, NULL, NULL);
    assert_int_equal(send_one(to_topic, "", 1, NULL, "v"), 0);
    assert_int_equal(send_one(to_topic, "", 1, NULL, "v"), DUPLICATE);
    router_fixture_run(f, 1000);
    assert_int_equal(call("getTrace", json_pack("{ss}", "id", "order")), 0);
    assert_true(result_has("duplicate_dropped"));
}
