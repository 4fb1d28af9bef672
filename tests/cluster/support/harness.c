/* Starts, controls and verifies the scenarios of harness.h. */
#include "tests/cluster/support/harness.h"

#include "client/cli/base/connect_profile.h"
#include "client/cli/workload/source.h"
#include "tests/cluster/support/scrape.h"
#include "tests/cluster/support/users.h"
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const char *const readers[] = {"email", "inventory"};

enum { READERS = 2, NODES = 3, TIMEOUT_MS = 60000 };

void wait_until(bool (*condition)(void *data), void *data, int64_t timeout_ms, const char *what)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    while (!condition(data)) {
        if (cli_now_ns() > deadline) {
            fail_msg("timed out after %" PRId64 " ms waiting for: %s", timeout_ms, what);
        }
        cli_sleep_ms(5);
    }
}

static uint64_t choose_seed(void)
{
    const char *given = getenv("SCENARIO_SEED");
    uint64_t seed = given != NULL ? strtoull(given, NULL, 0) : (uint64_t)cli_wall_ms();
    print_message("seed %" PRIu64 " (SCENARIO_SEED replays the test's own choices)\n", seed);
    return seed;
}

unsigned scenario_random(struct scenario *s, unsigned below)
{
    s->seed = s->seed * 6364136223846793005u + 1442695040888963407u;
    return (unsigned)(s->seed >> 33) % below;
}

/* ---- cleanup after a failed test ---- */

/* The running scenario. It is global because cmocka leaves a failed test with longjmp. */
static struct scenario *live;

static void take_down_leftover(void)
{
    struct scenario *s = live;
    if (s == NULL) {
        return;
    }
    live = NULL;
    s->workload.stop = true;
    for (unsigned node = 1; node <= s->cluster.count; node++) {
        char end[LOCAL_END_SIZE];
        if (local_node_state(&s->cluster, node, NULL) == LOCAL_DOWN) {
            fprintf(stderr, "node %u is down: it %s\n", node, local_describe_end(&s->cluster, node, end));
        }
    }
    local_stop(&s->cluster, true, 10000);
    fprintf(stderr, "the failed test's nodes are stopped, their files are in %s\n", s->cluster.directory);
}

static void set_live(struct scenario *s)
{
    static bool registered;
    if (!registered) {
        registered = true;
        atexit(take_down_leftover);
    }
    take_down_leftover();
    live = s;
}

static void check_none_lost(struct scenario *s)
{
    if (!local_check_none_lost(&s->cluster)) {
        fail_msg("%s", s->cluster.error);
    }
}

/* ---- start ---- */

static void start_nodes(struct scenario *s, unsigned count, const struct scenario_options *o)
{
    const char *base = getenv("TMPDIR");
    char directory[1024];
    struct cli_list node_options = {(const char **)(uintptr_t)o->node_options, o->node_option_count};
    snprintf(directory, sizeof(directory), "%s/flotilla-XXXXXX",
             base != NULL && base[0] != 0 ? base : "/tmp");
    assert_non_null(mkdtemp(directory));
    if (!local_create_with_cores(&s->cluster, directory, count, o->cores, 0, &node_options)) {
        fail_msg("%s", s->cluster.error);
    }
    s->cluster.owned = true;
    if (s->topic != NULL) {
        set_live(s);
    }
    if (o->prepare != NULL) {
        o->prepare(s);
    }
    if (o->secure && !(local_secure(&s->cluster) && local_admin_profile(&s->cluster, &s->admin))) {
        fail_msg("%s", s->cluster.error);
    }
    if (o->configure != NULL) {
        o->configure(s);
    }
    for (unsigned node = 1; node <= count; node++) {
        scenario_start_node(s, node);
    }
    if (!local_wait_ready(&s->cluster, TIMEOUT_MS)) {
        fail_msg("%s", s->cluster.error);
    }
    local_bootstrap(&s->cluster, s->bootstrap, sizeof(s->bootstrap));
    assert_int_equal(cli_connect_profile(&s->client, s->bootstrap, &s->admin, NULL, NULL, 0), 0);
}

static void create_topic(struct scenario *s, const struct scenario_options *o)
{
    char error[512] = "";
    if (o->administer != NULL) {
        o->administer(s);
    } else if (flotilla_topic_create(s->client,
                                     &FLOTILLA_TOPIC(.name = o->topic, .partitions = o->partitions,
                                                     .replicas = NODES, .settings = o->config,
                                                     .setting_count = o->config_count),
                                     TIMEOUT_MS, error, sizeof(error)) != 0) {
        fail_msg("cannot create %s: %s", o->topic, error);
    }
}

struct scenario *scenario_start_with(const struct scenario_options *o)
{
    struct scenario *s = calloc(1, sizeof(*s));
    assert_non_null(s);
    s->seed = choose_seed();
    s->topic = o->topic;
    start_nodes(s, NODES, o);
    create_topic(s, o);
    if (o->secure && o->administer == NULL &&
        !user_create(&s->cluster, s->client, "workload", o->topic, readers, READERS, &s->user)) {
        fail_msg("%s", s->cluster.error);
    }
    s->workload = (struct workload){.bootstrap = s->bootstrap,
                                    .profile = &s->user,
                                    .topic = o->topic,
                                    .count = o->count,
                                    .rate = o->rate,
                                    .source = workload_orders,
                                    .readers = readers,
                                    .reader_count = READERS,
                                    .idle_timeout_ms = 20000};
    assert_true(workload_start(&s->workload));
    return s;
}

struct scenario *scenario_start(const char *topic, uint32_t partitions, uint64_t count, uint64_t rate)
{
    struct scenario_options options = {
        .topic = topic, .partitions = partitions, .count = count, .rate = rate};
    return scenario_start_with(&options);
}

struct scenario *scenario_start_further(unsigned nodes, const struct scenario_options *o)
{
    struct scenario *s = calloc(1, sizeof(*s));
    assert_non_null(s);
    s->verified = true;
    start_nodes(s, nodes, o);
    print_message("a further cluster runs in %s\n", s->cluster.directory);
    return s;
}

/* ---- load ---- */

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void scenario_wait_acknowledged(struct scenario *s, uint64_t count)
{
    uint64_t seen = s->workload.verifier.acknowledged, since = cli_now_ns();
    while (s->workload.verifier.acknowledged < min_u64(count, s->workload.count)) {
        uint64_t now = cli_now_ns(), acknowledged = s->workload.verifier.acknowledged;
        if (acknowledged != seen) {
            seen = acknowledged;
            since = now;
        }
        if (s->workload.stop || now - since > TIMEOUT_MS * 1000000ull) {
            fail_msg("stuck at %" PRIu64 " of %" PRIu64 " acknowledged: %s; nodes' logs are in %s", seen,
                     count, s->workload.error, s->cluster.directory);
        }
        cli_sleep_ms(2);
    }
}

void scenario_end_load(struct scenario *s)
{
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 2000);
    workload_stop_producing(&s->workload);
}

/* ---- verification ---- */

static struct verifier_result check_reader(const struct verifier *verifier,
                                           const struct verifier_reader *reader, const char *error)
{
    struct verifier_result v = verifier_check(verifier, reader);
    print_message("%s: acknowledged %" PRIu64 " read %" PRIu64 " lost %" PRIu64 " duplicated %" PRIu64
                  " out of order %" PRIu64 " altered %" PRIu64 " %s\n",
                  reader->name, v.acknowledged, v.read, v.lost, v.duplicated, v.out_of_order, v.altered,
                  error);
    return v;
}

static void require_clean(struct scenario *s, struct verifier_result v)
{
    if (!verifier_is_clean(&v)) {
        fail_msg("a guarantee was violated; nodes' files are in %s", s->cluster.directory);
    }
}

void scenario_verify(struct scenario *s)
{
    scenario_wait_acknowledged(s, s->workload.count);
    workload_join(&s->workload);
    for (unsigned i = 0; i < READERS; i++) {
        require_clean(s, check_reader(&s->workload.verifier, &s->workload.reader[i].verifier,
                                      s->workload.reader[i].error));
    }
    assert_int_equal(s->workload.verifier.acknowledged, s->workload.count);
    s->verified = true;
}

struct audit {
    struct scenario *scenario;
    char scratch[1024];
};

static const void *audit_expected(void *data, uint64_t number, size_t *size)
{
    struct audit *a = data;
    const struct workload_source *source = &a->scenario->workload.source;
    const void *key, *value;
    size_t key_size;
    source->message(source->data, number, &key, &key_size, &value, size, a->scratch, sizeof(a->scratch));
    return value;
}

static void audit_batch(struct audit *a, struct flotilla_batch *batch, struct verifier_reader *reader)
{
    const struct flotilla_record *record;
    while ((record = flotilla_batch_next(batch)) != NULL) {
        verifier_read(reader, record, audit_expected, a);
    }
    flotilla_batch_release(batch);
}

struct verifier_result scenario_reread(struct scenario *s, const char *topic, const struct verifier *verifier)
{
    struct audit a = {.scenario = s};
    struct verifier_reader reader;
    struct flotilla_consumer *consumer = NULL;
    char name[300], error[512] = "";
    uint64_t progress = cli_now_ns();
    snprintf(name, sizeof(name), "audit of %s", topic);
    verifier_reader_init(&reader, name, verifier->count);
    assert_int_equal(flotilla_consumer_create(&consumer, s->client, NULL, error, sizeof(error)), 0);
    assert_int_equal(flotilla_consumer_subscribe(consumer, topic, FLOTILLA_PARTITION_ALL,
                                                 FLOTILLA_START_BEGINNING, 0, error, sizeof(error)),
                     0);
    while (reader.distinct < verifier->acknowledged && cli_now_ns() - progress < 20000000000u) {
        struct flotilla_batch *batch;
        int status = flotilla_consumer_poll(consumer, 50, &batch, error, sizeof(error));
        if (status != 0 && status != FLOTILLA_ERR_TIMED_OUT) {
            fail_msg("rereading the topic failed: %s; nodes' files are in %s", error, s->cluster.directory);
        }
        if (batch != NULL) {
            progress = cli_now_ns();
            audit_batch(&a, batch, &reader);
        }
    }
    flotilla_consumer_destroy(consumer);
    struct verifier_result result = check_reader(verifier, &reader, "");
    verifier_reader_close(&reader);
    return result;
}

void scenario_audit_topic(struct scenario *s, const char *topic, const struct verifier *verifier)
{
    require_clean(s, scenario_reread(s, topic, verifier));
}

void scenario_audit(struct scenario *s)
{
    assert_true(s->verified);
    scenario_audit_topic(s, s->topic, &s->workload.verifier);
}

/* ---- end ---- */

/* Fails the test if a node has logged a failed assertion or a sanitizer report. */
static void check_logs(struct scenario *s)
{
    static const char *const fatal_messages[] = {"assertion failed",     "has crashed with",
                                                 "runtime error:",       "ERROR: AddressSanitizer",
                                                 "ERROR: LeakSanitizer", "ThreadSanitizer:"};
    for (unsigned node = 1; node <= s->cluster.count; node++) {
        for (size_t i = 0; i < sizeof(fatal_messages) / sizeof(fatal_messages[0]); i++) {
            if (scenario_log_has(s, node, 0, fatal_messages[i])) {
                fail_msg("node %u: \"%s\" in %s/node-%u/log", node, fatal_messages[i], s->cluster.directory,
                         node);
            }
        }
    }
}

void scenario_end(struct scenario *s)
{
    if (!s->verified) {
        scenario_verify(s);
    }
    local_stop(&s->cluster, false, 10000);
    check_logs(s);
    check_none_lost(s);
    if (s->topic != NULL) {
        live = NULL;
        workload_close(&s->workload);
    }
    flotilla_client_destroy(s->client);
    if (!local_destroy(&s->cluster)) {
        fail_msg("%s", s->cluster.error);
    }
    free(s);
}

/* ---- waiting ---- */

static bool topic_settled(struct scenario *s)
{
    const struct flotilla_topic_info *info = NULL;
    bool settled = true;
    if (flotilla_topic_describe(s->client, s->topic, 2000, &info, NULL, 0) != 0) {
        return false;
    }
    for (size_t i = 0; i < info->partition_count; i++) {
        settled = settled && info->partitions[i]->leader_id != 0 &&
                  info->partitions[i]->in_sync_count == info->partitions[i]->replica_count;
    }
    flotilla_result_free(info);
    return settled;
}

static bool settled(void *data)
{
    struct scenario *s = data;
    check_none_lost(s);
    /* One check takes several requests in a row, which are slow under a sanitizer. */
    return local_wait_ready(&s->cluster, TIMEOUT_MS / 4) && topic_settled(s);
}

void scenario_wait_settled(struct scenario *s)
{
    wait_until(settled, s, TIMEOUT_MS, "every partition led and in sync on all nodes");
}

unsigned scenario_leader(struct scenario *s, uint32_t partition)
{
    const struct flotilla_topic_info *info = NULL;
    uint64_t deadline = cli_now_ns() + TIMEOUT_MS * 1000000ull;
    while (cli_now_ns() < deadline) {
        if (flotilla_topic_describe(s->client, s->topic, 2000, &info, NULL, 0) == 0) {
            unsigned leader = info->partitions[partition]->leader_id;
            flotilla_result_free(info);
            if (leader != 0) {
                return leader;
            }
        }
        cli_sleep_ms(5);
    }
    fail_msg("partition %u of %s has no leader", partition, s->topic);
    return 0;
}

struct wanted_leader {
    struct scenario *scenario;
    unsigned node;
};

static bool leads(void *data)
{
    const struct wanted_leader *w = data;
    return scenario_leader(w->scenario, 0) == w->node;
}

void scenario_wait_leader(struct scenario *s, unsigned node)
{
    struct wanted_leader w = {s, node};
    wait_until(leads, &w, TIMEOUT_MS, "leadership comes to the wanted node");
}

unsigned scenario_preferred_leader(struct scenario *s)
{
    const struct flotilla_topic_info *info = NULL;
    assert_int_equal(flotilla_topic_describe(s->client, s->topic, TIMEOUT_MS, &info, NULL, 0), 0);
    unsigned node = info->partitions[0]->replicas[0];
    flotilla_result_free(info);
    scenario_wait_leader(s, node);
    return node;
}

/* ---- nodes ---- */

void scenario_kill(struct scenario *s, unsigned node)
{
    if (!local_signal(&s->cluster, node, SIGKILL) || !local_wait_down(&s->cluster, node, TIMEOUT_MS)) {
        fail_msg("%s", s->cluster.error);
    }
}

void scenario_start_node(struct scenario *s, unsigned node)
{
    check_none_lost(s);
    const char *network = s->networks[node - 1];
    char option[64];
    snprintf(option, sizeof(option), "--net=%s", network != NULL ? network : "");
    const char *const wrapper[] = {network != NULL ? "nsenter" : NULL, option, NULL};
    if (!local_start_node_under(&s->cluster, node, wrapper)) {
        fail_msg("%s", s->cluster.error);
    }
}

struct probed_node {
    const struct local_node *node;
    const struct client_profile *profile;
    const char *path;
};

static bool responds_ok(void *data)
{
    const struct probed_node *n = data;
    int status = 0;
    free(scrape(n->node, n->profile, n->path, &status));
    return status == 200;
}

void scenario_wait_endpoint(struct scenario *s, unsigned node, const char *path)
{
    struct probed_node probed = {&s->cluster.nodes[node - 1], &s->admin, path};
    char what[64];
    snprintf(what, sizeof(what), "%s of node %u succeeds", path, node);
    wait_until(responds_ok, &probed, TIMEOUT_MS, what);
}

void scenario_repair(struct scenario *s, unsigned node, const char *option, const char *message)
{
    const char *const with_option[] = {"sh", "-c", "exec \"$@\" \"$0\"", option, NULL};
    long from = scenario_log_size(s, node);
    assert_true(local_start_node_under(&s->cluster, node, with_option));
    scenario_wait_log(s, node, from, message);
    assert_true(local_wait_down(&s->cluster, node, TIMEOUT_MS));
}

void scenario_restart_node(struct scenario *s, unsigned node)
{
    scenario_start_node(s, node);
    /* A leader updates its in-sync set on its next tick. After a very quick restart the set can still list
     * this node although its log is gone, so the node itself must report that it has caught up. */
    scenario_wait_endpoint(s, node, "/readyz");
    scenario_wait_settled(s);
}

void scenario_stop_node(struct scenario *s, unsigned node)
{
    if (!local_signal(&s->cluster, node, SIGTERM) || !local_wait_down(&s->cluster, node, TIMEOUT_MS)) {
        fail_msg("%s", s->cluster.error);
    }
}

double scenario_metric(struct scenario *s, unsigned node, const char *series)
{
    double sum = 0;
    for (unsigned i = 0; i < NODES; i++) {
        if (node == 0 || node == i + 1) {
            double value = scrape_metric(&s->cluster.nodes[i], &s->admin, series);
            sum += value > 0 ? value : 0;
        }
    }
    return sum;
}

/* ---- node logs ---- */

static char *read_log(struct scenario *s, unsigned node, long from, size_t *size)
{
    char path[4300];
    local_node_path(&s->cluster, node, "log", path, sizeof(path));
    FILE *f = fopen(path, "re");
    *size = 0;
    if (f == NULL) {
        return NULL;
    }
    fseek(f, 0, SEEK_END);
    long end = ftell(f);
    char *text = end > from ? malloc((size_t)(end - from)) : NULL;
    if (text != NULL && fseek(f, from, SEEK_SET) == 0) {
        *size = fread(text, 1, (size_t)(end - from), f);
    }
    fclose(f);
    return text;
}

long scenario_log_size(struct scenario *s, unsigned node)
{
    size_t size;
    free(read_log(s, node, 0, &size));
    return (long)size;
}

bool scenario_log_has(struct scenario *s, unsigned node, long from, const char *text)
{
    size_t size;
    char *log = read_log(s, node, from, &size);
    bool found = log != NULL && memmem(log, size, text, strlen(text)) != NULL;
    free(log);
    return found;
}

struct wanted_line {
    struct scenario *scenario;
    unsigned node;
    long from;
    const char *text;
};

static bool log_has_line(void *data)
{
    const struct wanted_line *w = data;
    return scenario_log_has(w->scenario, w->node, w->from, w->text);
}

void scenario_wait_log(struct scenario *s, unsigned node, long from, const char *text)
{
    struct wanted_line w = {s, node, from, text};
    char what[256];
    snprintf(what, sizeof(what), "node %u logs \"%s\"", node, text);
    wait_until(log_has_line, &w, TIMEOUT_MS, what);
}
