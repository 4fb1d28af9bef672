/* Calls every function of the public API repeatedly while nodes are killed, frozen and stopped. Each call
 * must return within its timeout, with success or an expected error, and must succeed once all nodes are
 * back. */
#include "client/cli/cluster/node_control.h"
#include "client/cli/local/local.h"
#include "flotilla.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    TIMEOUT_MS = 3000,
    MARGIN_MS = 12000, /* Extra time allowed for a call on a busy machine. */
    READY_MS = 30000,
    RECOVERY_MS = 60000,
    CALLS_MAX = 16,
    LEAVE_EVERY = 4,                /* The group member leaves once in this many rounds. */
    CLEAN_ROUNDS = LEAVE_EVERY + 1, /* Consecutive error-free rounds required after the faults. */
};

#define TOPIC "calls"

struct worker;
typedef void (*round_fn)(struct worker *w);

struct worker {
    const char *name;
    round_fn round;
    struct flotilla_client *client;
    struct flotilla_producer *producer;
    struct flotilla_consumer *consumer;
    unsigned rounds;
    bool round_failed;
    struct call {
        const char *name;
        unsigned count, failed;
        double worst_ms;
    } calls[CALLS_MAX];
    char error[512];     /* Error message of the current call. */
    char violation[640]; /* First violation that the worker found, or "". */
    _Atomic bool *faults_ended, *stop;
    _Atomic bool done; /* True after CLEAN_ROUNDS consecutive rounds without an error. */
    pthread_t thread;
};

/* ---- checking results ---- */

static struct call *call_of(struct worker *w, const char *name)
{
    struct call *c = w->calls;
    while (c->name != NULL && strcmp(c->name, name) != 0)
        c++;
    assert_true(c < w->calls + CALLS_MAX);
    c->name = name;
    return c;
}

/* Returns true if the injected faults can cause this error. */
static bool is_expected_error(int status)
{
    enum flotilla_error_class class = flotilla_error_class_of(status);
    return class == FLOTILLA_CLASS_RETRIABLE || class == FLOTILLA_CLASS_OUTCOME_UNKNOWN ||
           class == FLOTILLA_CLASS_FENCED || status == FLOTILLA_ERR_UNKNOWN_TOPIC ||
           status == FLOTILLA_ERR_UNKNOWN_GROUP || status == FLOTILLA_ERR_NOT_FOUND;
}

static bool check_call(struct worker *w, const char *name, uint64_t since_ns, int status)
{
    struct call *c = call_of(w, name);
    double ms = (double)(cli_now_ns() - since_ns) / 1e6;
    c->count++;
    c->failed += status != 0;
    c->worst_ms = ms > c->worst_ms ? ms : c->worst_ms;
    w->round_failed |= status != 0;
    if (w->violation[0] == '\0' && ms > TIMEOUT_MS + MARGIN_MS)
        snprintf(w->violation, sizeof(w->violation), "%s took %.0f ms, its timeout is %d ms", name, ms,
                 TIMEOUT_MS);
    if (w->violation[0] == '\0' && status != 0 && !is_expected_error(status))
        snprintf(w->violation, sizeof(w->violation), "%s: %s: %s", name, flotilla_error_name(status),
                 w->error);
    w->error[0] = '\0';
    return status == 0;
}

#define ERROR_OF(w) (w)->error, sizeof((w)->error)
#define CALL(w, function, ...)                                                                               \
    __extension__({                                                                                          \
        uint64_t call_began_ns = cli_now_ns();                                                               \
        check_call(w, #function, call_began_ns, function(__VA_ARGS__));                                      \
    })

/* ---- administration ---- */

static void topics_round(struct worker *w)
{
    const char *const config[] = {"retention.ms", "3600000"};
    const struct flotilla_topics *list = NULL;
    const struct flotilla_topic_info *info = NULL;
    char name[32];
    snprintf(name, sizeof(name), "topic-%u", w->rounds);
    CALL(w, flotilla_topic_list, w->client, TIMEOUT_MS, &list, ERROR_OF(w));
    flotilla_result_free(list);
    if (!CALL(w, flotilla_topic_create, w->client,
              &FLOTILLA_TOPIC(.name = name, .partitions = 1, .replicas = NODES), TIMEOUT_MS, ERROR_OF(w)))
        return;
    CALL(w, flotilla_topic_describe, w->client, name, TIMEOUT_MS, &info, ERROR_OF(w));
    flotilla_result_free(info);
    CALL(w, flotilla_topic_trim, w->client, name, 0, FLOTILLA_OFFSET_END, TIMEOUT_MS, NULL, ERROR_OF(w));
    CALL(w, flotilla_topic_alter, w->client,
         &FLOTILLA_TOPIC(.name = name, .partitions = 2, .settings = config, .setting_count = 1), TIMEOUT_MS,
         ERROR_OF(w));
    CALL(w, flotilla_topic_delete, w->client, name, TIMEOUT_MS, ERROR_OF(w));
}

static void groups_round(struct worker *w)
{
    const struct flotilla_offsets *offsets = NULL;
    int64_t end = 0;
    bool committed = CALL(w, flotilla_group_commit, w->client, "admin",
                          &FLOTILLA_COMMIT(.topic = TOPIC, .offset = w->rounds), TIMEOUT_MS, ERROR_OF(w));
    CALL(w, flotilla_group_offsets, w->client, "admin", NULL, TIMEOUT_MS, &offsets, ERROR_OF(w));
    flotilla_result_free(offsets);
    CALL(w, flotilla_call_all, w->client, "listGroups", "{\"figures\": true}", TIMEOUT_MS, NULL, ERROR_OF(w));
    CALL(w, flotilla_offset_list, w->client, TOPIC, 0, FLOTILLA_OFFSET_END, TIMEOUT_MS, &end, ERROR_OF(w));
    if (committed)
        CALL(w, flotilla_call, w->client, "deleteGroup", "{\"group\": \"admin\"}", TIMEOUT_MS, NULL,
             ERROR_OF(w));
}

static void cluster_round(struct worker *w)
{
    const char *info = NULL;
    CALL(w, flotilla_cluster_status, w->client, TIMEOUT_MS, &info, ERROR_OF(w));
    flotilla_result_free(info);
    uint32_t node = 1 + w->rounds % NODES;
    static const char *const on_node[] = {"undrainNode", "getDecommission", "getThrottle"};
    char arguments[32];
    snprintf(arguments, sizeof(arguments), "{\"node\":%u}", node);
    for (size_t i = 0; i < sizeof(on_node) / sizeof(on_node[0]); i++)
        CALL(w, flotilla_call, w->client, on_node[i], arguments, TIMEOUT_MS, NULL, ERROR_OF(w));
    CALL(w, flotilla_call, w->client, "getBalance", "{\"plan\":true}", TIMEOUT_MS, NULL, ERROR_OF(w));
    const char *result = NULL;
    CALL(w, flotilla_call, w->client, "listAlerts", NULL, TIMEOUT_MS, &result, ERROR_OF(w));
    flotilla_result_free(result);
    CALL(w, flotilla_call_all, w->client, "listConnections", "{}", TIMEOUT_MS, &result, ERROR_OF(w));
    flotilla_result_free(result);
    CALL(w, cli_node_control, w->client, node, "info", NULL, 0, TIMEOUT_MS, NULL);
    const char *session = NULL, *quotas = NULL;
    CALL(w, flotilla_call, w->client, "whoami", NULL, TIMEOUT_MS, &session, ERROR_OF(w));
    flotilla_result_free(session);
    CALL(w, flotilla_call_all, w->client, "listQuotas", NULL, TIMEOUT_MS, &quotas, ERROR_OF(w));
    flotilla_result_free(quotas);
}

/* ---- producing ---- */

static void producer_round(struct worker *w)
{
    int64_t offset = -1;
    CALL(w, flotilla_produce_sync, w->producer, TOPIC, 0,
         &FLOTILLA_NEW_RECORD(.key = "k", .key_size = 1, .value = "value", .value_size = 5), &offset,
         ERROR_OF(w));
    for (int i = 0; i < 10; i++)
        CALL(w, flotilla_produce, w->producer, TOPIC, FLOTILLA_PARTITION_ANY,
             &FLOTILLA_NEW_RECORD(.value = "value", .value_size = 5), ERROR_OF(w));
    flotilla_producer_poll(w->producer, 0, NULL, 0);
    CALL(w, flotilla_producer_flush, w->producer, TIMEOUT_MS + 1000, ERROR_OF(w));
}

/* ---- consuming ---- */

/* Polls five times. A timeout is not a failure. */
static void poll_batches(struct worker *w)
{
    for (int i = 0; i < 5; i++) {
        uint64_t since_ns = cli_now_ns();
        struct flotilla_batch *batch;
        int status = flotilla_consumer_poll(w->consumer, 20, &batch, ERROR_OF(w));
        while (batch != NULL && flotilla_batch_next(batch) != NULL)
            ;
        flotilla_batch_release(batch);
        check_call(w, "flotilla_consumer_poll", since_ns, status != FLOTILLA_ERR_TIMED_OUT ? status : 0);
    }
}

static void join(struct worker *w)
{
    static const char *const topics[] = {TOPIC};
    CALL(w, flotilla_consumer_join, w->consumer, &FLOTILLA_SUBSCRIPTION(.topics = topics, .topic_count = 1),
         ERROR_OF(w));
}

static void on_committed(void *data, int status, const char *message)
{
    (void)data, (void)status, (void)message;
}

static void commit_one(struct worker *w)
{
    const struct flotilla_membership *m = NULL;
    CALL(w, flotilla_consumer_membership, w->consumer, &m, ERROR_OF(w));
    int32_t partition = m != NULL && m->partition_count > 0 ? m->partitions[0]->partition : -1;
    flotilla_result_free(m);
    int64_t at = partition >= 0 ? flotilla_consumer_position(w->consumer, TOPIC, partition) : -1;
    if (at < 0)
        w->round_failed = true; /* The commit was not attempted, so the round does not count as clean. */
    else
        CALL(w, flotilla_consumer_commit_offset, w->consumer,
             &FLOTILLA_COMMIT(.topic = TOPIC, .partition = partition, .offset = at, .metadata = "by hand"),
             TIMEOUT_MS, ERROR_OF(w));
    if (at >= 0)
        CALL(w, flotilla_consumer_seek, w->consumer, TOPIC, partition, FLOTILLA_START_OFFSET, at,
             ERROR_OF(w));
}

static void member_round(struct worker *w)
{
    poll_batches(w);
    CALL(w, flotilla_consumer_commit, w->consumer, TIMEOUT_MS, ERROR_OF(w));
    CALL(w, flotilla_consumer_commit_async, w->consumer, on_committed, NULL, ERROR_OF(w));
    commit_one(w);
    if (w->rounds % LEAVE_EVERY == LEAVE_EVERY - 1) {
        CALL(w, flotilla_consumer_leave, w->consumer, TIMEOUT_MS, ERROR_OF(w));
        join(w);
    }
}

static void reader_round(struct worker *w)
{
    CALL(w, flotilla_consumer_subscribe, w->consumer, TOPIC, 0, FLOTILLA_START_BEGINNING, 0, ERROR_OF(w));
    uint64_t since_ns = cli_now_ns();
    int status = FLOTILLA_ERR_TIMED_OUT;
    while (status != 0 && cli_now_ns() - since_ns < TIMEOUT_MS * 1000000ull) {
        poll_batches(w);
        status = flotilla_consumer_wait(w->consumer, TOPIC, 0, 1, 0, NULL, 0);
    }
    check_call(w, "flotilla_consumer_wait", since_ns, status);
    CALL(w, flotilla_consumer_pause, w->consumer, TOPIC, 0, ERROR_OF(w));
    CALL(w, flotilla_consumer_resume, w->consumer, TOPIC, 0, ERROR_OF(w));
    w->round_failed |= flotilla_consumer_lag(w->consumer, TOPIC, 0) < 0 ||
                       flotilla_consumer_high_watermark(w->consumer, TOPIC, 0) < 1;
    CALL(w, flotilla_consumer_unsubscribe, w->consumer, TOPIC, 0, ERROR_OF(w));
}

/* ---- workers ---- */

static void *work(void *argument)
{
    struct worker *w = argument;
    unsigned clean = 0;
    while (!*w->stop) {
        bool faults_had_ended = *w->faults_ended;
        w->round_failed = false;
        w->round(w);
        w->rounds++;
        clean = faults_had_ended && !w->round_failed ? clean + 1 : 0;
        if (clean == CLEAN_ROUNDS)
            w->done = true;
    }
    return NULL;
}

static void open_worker(struct worker *w, const char *bootstrap)
{
    struct flotilla_options *o = flotilla_options_create();
    char error[256] = "";
    flotilla_options_set(o, "delivery.timeout.ms", "3000", NULL, 0);
    flotilla_options_set(o, "group", w->name, NULL, 0);
    int status = flotilla_client_create(&w->client, bootstrap, o, error, sizeof(error));
    if (status == 0 && w->round == producer_round)
        status = flotilla_producer_create(&w->producer, w->client, o, NULL, NULL, error, sizeof(error));
    if (status == 0 && (w->round == member_round || w->round == reader_round))
        status = flotilla_consumer_create(&w->consumer, w->client, o, error, sizeof(error));
    flotilla_options_destroy(o);
    if (status != 0)
        fail_msg("%s: %s", w->name, error);
    if (w->round == member_round)
        join(w);
}

static void close_worker(struct worker *w)
{
    flotilla_producer_destroy(w->producer);
    flotilla_consumer_destroy(w->consumer);
    flotilla_client_destroy(w->client);
    for (const struct call *c = w->calls; c->name != NULL; c++)
        print_message("%-34s %6u calls, %4u failed, at most %5.0f ms\n", c->name, c->count, c->failed,
                      c->worst_ms);
}

/* ---- the cluster ---- */

static void inject_signal(struct local_cluster *c, unsigned node, int signal, int64_t for_ms)
{
    print_message("signal %d to node %u\n", signal, node);
    assert_true(local_signal(c, node, signal));
    cli_sleep_ms(for_ms); /* The workers keep making calls during the fault. */
    if (signal == SIGSTOP)
        assert_true(local_signal(c, node, SIGCONT));
    else
        assert_true(local_wait_down(c, node, READY_MS) && local_start_node(c, node));
    assert_true(local_wait_ready(c, READY_MS));
}

static void wait_for(const struct worker *workers, size_t count)
{
    uint64_t deadline_ns = cli_now_ns() + RECOVERY_MS * 1000000ull;
    for (size_t i = 0; i < count; i++) {
        while (!workers[i].done && workers[i].violation[0] == '\0' && cli_now_ns() < deadline_ns)
            cli_sleep_ms(10);
        if (!workers[i].done && workers[i].violation[0] == '\0')
            print_error("%s: calls still fail although all nodes are back\n", workers[i].name);
    }
}

TEST(test_api_calls_return_in_time_during_node_faults)
{
    static const struct {
        const char *name;
        round_fn round;
    } kinds[] = {{"topics", topics_round},     {"groups", groups_round}, {"cluster", cluster_round},
                 {"producer", producer_round}, {"member", member_round}, {"reader", reader_round}};
    enum { WORKERS = sizeof(kinds) / sizeof(kinds[0]) };
    struct worker workers[WORKERS] = {0};
    struct local_cluster *c = *state;
    _Atomic bool faults_ended = false, stop = false;
    char bootstrap[256];
    local_bootstrap(c, bootstrap, sizeof(bootstrap));
    for (size_t i = 0; i < WORKERS; i++) {
        workers[i].name = kinds[i].name;
        workers[i].round = kinds[i].round;
        workers[i].faults_ended = &faults_ended;
        workers[i].stop = &stop;
        open_worker(&workers[i], bootstrap);
    }
    assert_int_equal(flotilla_topic_create(workers[0].client,
                                           &FLOTILLA_TOPIC(.name = TOPIC, .partitions = 3, .replicas = NODES),
                                           READY_MS, NULL, 0),
                     0);
    for (size_t i = 0; i < WORKERS; i++)
        assert_int_equal(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
    inject_signal(c, 1, SIGKILL, 300);
    inject_signal(c, 2, SIGSTOP, 1200);
    inject_signal(c, 3, SIGTERM, 300);
    inject_signal(c, 2, SIGKILL, 0);
    faults_ended = true;
    wait_for(workers, WORKERS);
    stop = true;
    for (size_t i = 0; i < WORKERS; i++)
        pthread_join(workers[i].thread, NULL);
    bool all = true;
    for (size_t i = 0; i < WORKERS; i++) {
        if (workers[i].violation[0] != '\0')
            print_error("%s: %s\n", workers[i].name, workers[i].violation);
        all &= workers[i].violation[0] == '\0' && workers[i].done;
        close_worker(&workers[i]);
    }
    assert_true(all);
}

static int open_cluster(void **state)
{
    struct local_cluster *c = calloc(1, sizeof(*c));
    *state = c;
    return c != NULL && local_scratch(c, NODES) ? 0 : -1;
}

static int close_cluster(void **state)
{
    local_destroy(*state);
    free(*state);
    return 0;
}

TEST_FIXTURE(open_cluster, close_cluster);
