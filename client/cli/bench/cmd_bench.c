/* The commands `flotilla bench produce`, `consume` and `e2e`, which measure a running cluster. */
#include "client/cli/bench/load.h"
#include "client/cli/local/guard.h"
#include "client/cli/util/connect.h"

#include <inttypes.h>
#include <string.h>

enum mode { PRODUCE, CONSUME, E2E };
enum { PARTITIONS = 12, RECORD_BYTES = 1024, DURATION_MS = 5000, E2E_RATE = 10000, FILL_BYTES = 1 << 30 };

struct benchmark {
    const struct cli_command *command;
    enum mode mode;
    struct cli_target target;
    struct bench_load load;
    const char *existing_topic; /* The value of --topic, or NULL. */
    struct flotilla_client *client;
    pthread_mutex_t lock; /* Protects `topic`, which the cleanup after Ctrl-C reads. */
    char topic[64];       /* The temporary topic, or "" until it exists. */
};

/* Returns CLI_OK to continue, or an exit status after printing an error. */
static int check(const struct benchmark *b)
{
    const struct bench_load *load = &b->load;
    if (load->one_in_flight && load->rate > 0) {
        cli_error(b->command, "give either --rate or --one-in-flight");
        return CLI_USAGE;
    }
    if (b->existing_topic != NULL && (load->partitions != PARTITIONS || load->record_size != RECORD_BYTES ||
                                      load->has_keys || strcmp(load->acks, "all") != 0)) {
        cli_error(b->command,
                  "--topic reads existing records; omit --partitions, --record-size, --keys and --acks");
        return CLI_USAGE;
    }
    if (load->one_in_flight && strcmp(load->acks, "0") == 0) {
        cli_error(b->command, "--one-in-flight needs acknowledgements: omit --acks 0");
        return CLI_USAGE;
    }
    struct flotilla_options *library = flotilla_options_create();
    bool ok = cli_set(b->command, library, "acks", load->acks);
    flotilla_options_destroy(library);
    return ok ? CLI_OK : CLI_USAGE;
}

static int parse(struct benchmark *b, int argc, char **argv)
{
    int64_t partitions = PARTITIONS, record_size = RECORD_BYTES, duration_ms = DURATION_MS;
    int64_t rate = b->mode == E2E ? E2E_RATE : 0;
    struct cli_option options[] = {
        {"one-in-flight", '1', CLI_FLAG, &b->load.one_in_flight, NULL, "wait for each acknowledgement", 0, 0},
        {"rate", 0, CLI_NUMBER, &rate, "N", "records per second, regardless of response times", 1, 10000000},
        {"duration", 'd', CLI_DURATION, &duration_ms, "TIME",
         b->mode == CONSUME ? "longest time to fill the topic, and to read it" : "duration of the load", 100,
         3600000},
        {"record-size", 's', CLI_SIZE, &record_size, "SIZE", "size of each record's value", 8, 1 << 20},
        {"partitions", 'p', CLI_NUMBER, &partitions, "N", "partitions of the temporary topic", 1, 10000},
        {"keys", 'K', CLI_FLAG, &b->load.has_keys, NULL, "give each record a unique key and partition by key",
         0, 0},
        {"acks", 'a', CLI_TEXT, &b->load.acks, "all|1|0",
         "wait for a majority of replicas, only the leader, or no acknowledgement", 0, 0},
        CLI_TARGET_OPTIONS(b->target),
    };
    /* Only `produce` has --one-in-flight, and `consume` has --topic instead of --rate. */
    size_t first = b->mode == PRODUCE ? 0 : 1;
    if (b->mode == CONSUME) {
        options[1] =
            (struct cli_option){"topic",  't',
                                CLI_TEXT, &b->existing_topic,
                                "NAME",   "read this topic instead of a temporary one of up to 1 GiB",
                                0,        0};
    }
    char **rest = NULL;
    int count = 0;
    int status =
        cli_parse(b->command, options + first, CLI_COUNT(options) - first, argc, argv, &rest, 0, &count, 0);
    b->load.partitions = (uint32_t)partitions;
    b->load.record_size = (size_t)record_size;
    b->load.seconds = (double)duration_ms / 1000;
    b->load.rate = (uint64_t)rate;
    b->load.bytes = b->mode == CONSUME ? FILL_BYTES : 0;
    if (status != CLI_OK) {
        return status;
    }

    return check(b);
}

/* Returns an exit status. */
static int create_topic(struct benchmark *b)
{
    char name[sizeof(b->topic)], error[512] = "";
    snprintf(name, sizeof(name), "bench-%" PRIx64, cli_now_ns());
    pthread_mutex_lock(&b->lock);
    int status =
        flotilla_topic_create(b->client, &FLOTILLA_TOPIC(.name = name, .partitions = b->load.partitions),
                              (int)b->target.timeout_ms, error, sizeof(error));
    if (status == 0) {
        memcpy(b->topic, name, sizeof(name));
        cli_line(stderr, "measuring %s with the temporary topic %s", cli_bootstrap(&b->target), name);
    }
    pthread_mutex_unlock(&b->lock);
    return status == 0 ? CLI_OK : cli_failed(b->command, &b->target, status, error);
}

/* Returns false after printing an error. */
static bool delete_topic(struct benchmark *b)
{
    char error[512] = "";
    if (b->topic[0] != 0 &&
        flotilla_topic_delete(b->client, b->topic, (int)b->target.timeout_ms, error, sizeof(error)) != 0) {
        cli_error(b->command, "cannot delete the temporary topic: %s; run `flotilla topic delete %s`", error,
                  b->topic);
        return false;
    }
    return true;
}

/* Keeps the lock, so that the topic cannot be created before the process exits. */
static void on_interrupt(void *data)
{
    struct benchmark *b = data;
    pthread_mutex_lock(&b->lock);
    delete_topic(b);
}

static json_t *latency_json(struct samples *s)
{
    if (s->count == 0) {
        return json_null();
    }
    return json_pack("{sf sf sf sf}", "p50", samples_ms(s, 0.5), "p99", samples_ms(s, 0.99), "p999",
                     samples_ms(s, 0.999), "max", samples_ms(s, 1));
}

static void print_json(struct bench_load_result *r)
{
    json_t *root =
        json_pack("{sI sf sf sf so so}", "records", (json_int_t)r->records, "seconds", r->seconds,
                  "records_per_s", r->records_per_s, "bytes_per_s", r->bytes_per_s, "ack_latency_ms",
                  latency_json(&r->acknowledged), "end_to_end_latency_ms", latency_json(&r->received));
    json_dumpf(root, stdout, JSON_COMPACT | JSON_REAL_PRECISION(10));
    putchar('\n');
    json_decref(root);
}

static void print_latency(const char *label, struct samples *s)
{
    if (s->count > 0) {
        printf("%-24s p50 %.2f ms, p99 %.2f ms, p99.9 %.2f ms, max %.2f ms\n", label, samples_ms(s, 0.5),
               samples_ms(s, 0.99), samples_ms(s, 0.999), samples_ms(s, 1));
    }
}

static void print_text(enum mode mode, struct bench_load_result *r)
{
    char records[32], rate[32];
    printf("%s %s records in %.1f s: %s records/s, %.1f MB/s\n", mode == CONSUME ? "consumed" : "produced",
           cli_count(records, sizeof(records), r->records), r->seconds,
           cli_count(rate, sizeof(rate), (uint64_t)r->records_per_s), r->bytes_per_s / 1e6);
    print_latency("acknowledgement latency:", &r->acknowledged);
    print_latency("end-to-end latency:", &r->received);
}

static bool run_load(struct benchmark *b, struct bench_load_result *result)
{
    if (b->existing_topic != NULL) {
        return bench_consume(b->client, b->existing_topic, b->load.seconds, result);
    }
    if (b->mode == E2E) {
        return bench_e2e(b->client, b->topic, &b->load, result);
    }
    return bench_produce(b->client, b->topic, &b->load, result) &&
           (b->mode == PRODUCE || bench_consume(b->client, b->topic, b->load.seconds, result));
}

/* Returns an exit status. */
static int measure(struct benchmark *b)
{
    struct bench_load_result result;
    int status = b->existing_topic != NULL
                     ? cli_find_topic(b->command, &b->target, b->client, b->existing_topic, -1, NULL)
                     : create_topic(b);
    if (status != CLI_OK) {
        return status;
    }

    if (!run_load(b, &result)) {
        cli_error(b->command, "%s",
                  result.error[0] != 0
                      ? result.error
                      : "the cluster did not respond in time; check it with `flotilla cluster status`");
        status = CLI_FAILED;
    } else if (b->target.json) {
        print_json(&result);
    } else {
        print_text(b->mode, &result);
    }
    bench_load_close(&result);
    return status;
}

static int run(const struct cli_command *self, enum mode mode, int argc, char **argv)
{
    struct benchmark b = {.command = self,
                          .mode = mode,
                          .target = CLI_TARGET_DEFAULT,
                          .load = {.acks = "all"},
                          .lock = PTHREAD_MUTEX_INITIALIZER};
    struct guard guard = {0};
    int status = parse(&b, argc, argv);
    if (status != CLI_OK) {
        return status;
    }

    if (!cli_resolve(self, &b.target)) {
        return CLI_USAGE;
    }
    if (!guard_start(&guard, on_interrupt, &b)) {
        cli_error(self, "cannot start threads");
        return CLI_FAILED;
    }
    b.client = cli_connect(self, &b.target, NULL);
    status = b.client != NULL ? measure(&b) : CLI_USAGE;
    guard_stop(&guard);
    status = delete_topic(&b) ? status : CLI_FAILED;
    flotilla_client_destroy(b.client);
    return status;
}

static int run_produce(const struct cli_command *self, int argc, char **argv)
{
    return run(self, PRODUCE, argc, argv);
}

static int run_consume(const struct cli_command *self, int argc, char **argv)
{
    return run(self, CONSUME, argc, argv);
}

static int run_e2e(const struct cli_command *self, int argc, char **argv)
{
    return run(self, E2E, argc, argv);
}

const struct cli_command bench_commands[] = {
    {
        .name = "bench produce",
        .arguments = "",
        .summary = "Measure sustained throughput, or latency with one record in flight",
        .examples = "  flotilla bench produce --record-size 100\n  flotilla bench produce --one-in-flight",
        .run = run_produce,
    },
    {
        .name = "bench consume",
        .arguments = "",
        .summary = "Measure how fast a topic can be read from the beginning",
        .examples = "  flotilla bench consume\n  flotilla bench consume --topic orders",
        .run = run_consume,
    },
    {
        .name = "bench e2e",
        .arguments = "",
        .summary = "Measure acknowledgement and end-to-end latency at a fixed rate",
        .examples = "  flotilla bench e2e --rate 1000 --duration 1m",
        .run = run_e2e,
    },
    {0},
};
