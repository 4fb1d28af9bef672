/* Measures the cost of security: throughput compared with an open cluster, failover, and a storm of logins.
 */
#include "tests/bench/cluster/benchmarks.h"

#include "tests/bench/cluster/login_storm.h"
#include "tests/bench/cluster/measure.h"
#include "tests/cluster/support/scrape.h"
#include "tests/cluster/support/users.h"
#include <stdatomic.h>
#include <stdlib.h>

enum { FILL_SECONDS = 60, STORM_RATE = 1000, STORM_SECONDS_MAX = 600, LEAD_IN_MS = 1000 };
static const double THROUGHPUT_RATIO_MIN = 0.7;

enum mode { PLAIN, SECURE, MODES };
enum direction { PRODUCE, CONSUME, DIRECTIONS };
enum quantity { THROUGHPUT, NODE_CPU, CLIENT_CPU, QUANTITIES };

struct comparison {
    const struct security_benchmark *plan;
    double values[DIRECTIONS][QUANTITIES][MODES][SECURITY_ROUNDS_MAX];
};

/* ---- throughput ---- */

/* Replaces the administrator's client, for which no ACL is consulted, by an ordinary user's. */
static bool become_user(struct bench_cluster *b)
{
    if (!user_create(&b->local, b->client, "bench", "bench-", NULL, 0, &b->target.profile)) {
        cli_error(b->command, "cannot create a user: %s", b->local.error);
        return false;
    }
    flotilla_client_destroy(b->client);
    b->client = cli_connect(b->command, &b->target, NULL);
    return b->client != NULL;
}

static void record(struct comparison *c, enum direction direction, enum mode mode, unsigned round,
                   const struct bench_load_result *result, const struct bench_costs *costs)
{
    double gigabytes = result->bytes_per_s * result->seconds / 1e9;
    c->values[direction][THROUGHPUT][mode][round] = result->bytes_per_s / 1e6;
    c->values[direction][NODE_CPU][mode][round] = costs->server_cpu_seconds / gigabytes;
    c->values[direction][CLIENT_CPU][mode][round] = costs->client_cpu_seconds / gigabytes;
    fprintf(stderr, "round %u, %s: %s %.0f MB/s\n", round + 1, mode == SECURE ? "secure" : "plain",
            direction == PRODUCE ? "produced" : "consumed", result->bytes_per_s / 1e6);
}

static bool produce_and_consume(struct bench_cluster *b, struct comparison *c, enum mode mode, unsigned round)
{
    struct bench_load load = c->plan->load;
    struct bench_load_result produced, consumed;
    char topic[64];
    load.seconds = FILL_SECONDS;
    if (!bench_create_unique_topic(b, "security", load.partitions, topic, sizeof(topic)) ||
        (mode == SECURE && !become_user(b))) {
        return false;
    }
    struct bench_costs producing = bench_costs_begin(b);
    bool ok = bench_produce(b->client, topic, &load, &produced);
    bench_costs_end(&producing, b);
    bench_load_close(&produced);
    struct bench_costs consuming = bench_costs_begin(b);
    if (!ok || !bench_consume(b->client, topic, 0, &consumed)) {
        cli_error(b->command, "cannot %s: %s", ok ? "consume" : "produce",
                  ok ? consumed.error : produced.error);
        return false;
    }
    bench_costs_end(&consuming, b);
    record(c, PRODUCE, mode, round, &produced, &producing);
    record(c, CONSUME, mode, round, &consumed, &consuming);
    return true;
}

static int compare_doubles(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return x < y ? -1 : x > y;
}

static double median(double *values, unsigned count)
{
    qsort(values, count, sizeof(*values), compare_doubles);
    return (values[(count - 1) / 2] + values[count / 2]) / 2;
}

static void report_comparison(struct comparison *c, struct bench_report *r)
{
    static const char *const directions[DIRECTIONS] = {"produce", "consume"};
    static const char *const names[QUANTITIES] = {"throughput", "CPU time of all nodes",
                                                  "CPU time of the client"};
    for (int d = 0; d < DIRECTIONS; d++) {
        for (int q = 0; q < QUANTITIES; q++) {
            const char *unit = q == THROUGHPUT ? "MB/s" : "s/GB";
            double plain = median(c->values[d][q][PLAIN], c->plan->rounds);
            double secure = median(c->values[d][q][SECURE], c->plan->rounds);
            bench_add(r, plain, unit, "%s, plain: %s", directions[d], names[q]);
            struct bench_figure *f = bench_add(r, secure, unit, "%s, secure: %s", directions[d], names[q]);
            bench_set_ratio(f, secure / plain, "plain");
            if (q == THROUGHPUT) {
                bench_target_at_least(f, THROUGHPUT_RATIO_MIN);
            }
        }
    }
}

/* The order of the two modes alternates, so that neither always runs after the other's writes. */
static bool compare_throughput(const struct cli_command *command, const struct security_benchmark *plan,
                               struct bench_report *r)
{
    struct comparison c = {.plan = plan};
    bool ok = true;
    for (unsigned round = 0; ok && round < plan->rounds; round++) {
        for (unsigned i = 0; ok && i < MODES; i++) {
            enum mode mode = (enum mode)((round + i) % MODES);
            struct bench_cluster b;
            ok = bench_cluster_open_scratch(&b, command, mode == SECURE) &&
                 produce_and_consume(&b, &c, mode, round);
            bench_cluster_close(&b);
        }
    }
    if (ok) {
        report_comparison(&c, r);
    }
    return ok;
}

/* ---- the login storm ---- */

struct producer {
    struct bench_cluster *cluster;
    char topic[64];
    struct bench_load load;
    struct bench_load_result result;
    bool ok;
};

static void *producer_main(void *argument)
{
    struct producer *p = argument;
    p->ok = bench_produce(p->cluster->client, p->topic, &p->load, &p->result);
    return NULL;
}

/* Sets `count` to the number of elections that all nodes have started. */
static bool count_elections(struct bench_cluster *b, double *count)
{
    *count = 0;
    for (unsigned i = 0; i < b->local.count; i++) {
        double value = scrape_metric(&b->local.nodes[i], &b->target.profile, "flotilla_raft_elections_total");
        if (value < 0) {
            cli_error(b->command, "cannot read the metrics of node %u", i + 1);
            return false;
        }
        *count += value;
    }
    return true;
}

static bool run_storm(struct bench_cluster *b, unsigned clients, struct bench_report *r)
{
    struct client_profile user;
    struct login_storm_result storm;
    double before, after;
    if (!user_create(&b->local, b->client, "storm", "bench-", NULL, 0, &user)) {
        cli_error(b->command, "cannot create a user: %s", b->local.error);
        return false;
    }
    cli_sleep_ms(LEAD_IN_MS);
    if (!count_elections(b, &before)) {
        return false;
    }
    if (!login_storm(&b->local.nodes[0], &user, clients, &storm)) {
        cli_error(b->command, "cannot open %u connections; raise the limit on open files (ulimit -Hn)",
                  clients);
        return false;
    }
    cli_sleep_ms(LEAD_IN_MS); /* Closing the connections could cause an election too. */
    if (!count_elections(b, &after)) {
        return false;
    }
    bench_add(r, storm.seconds, "s", "%u logins at once: time until the last one", clients);
    bench_target_at_most(
        bench_add(r, storm.failed_attempts, "attempts", "%u logins at once: failures", clients), 0);
    bench_target_at_most(bench_add(r, after - before, "elections", "%u logins at once: elections", clients),
                         0);
    if (storm.missing > 0) {
        cli_error(b->command, "%u clients could not log in", storm.missing);
    }
    return storm.missing == 0;
}

static bool measure_storm(struct bench_cluster *b, const struct security_benchmark *plan,
                          struct bench_report *r)
{
    _Atomic bool done = false;
    struct producer p = {.cluster = b, .load = plan->load};
    pthread_t thread;
    p.load.rate = STORM_RATE;
    p.load.seconds = STORM_SECONDS_MAX;
    p.load.until = &done;
    if (!bench_create_unique_topic(b, "storm", p.load.partitions, p.topic, sizeof(p.topic)) ||
        pthread_create(&thread, NULL, producer_main, &p) != 0) {
        return false;
    }
    bool ok = run_storm(b, plan->clients, r);
    done = true;
    pthread_join(thread, NULL);
    if (!p.ok) {
        cli_error(b->command, "the producer failed during the logins: %s", p.result.error);
    } else if (ok) {
        bench_add(r, samples_ms(&p.result.acknowledged, 1), "ms",
                  "%u logins at once: longest latency of a producer of %d records/s", plan->clients,
                  STORM_RATE);
    }
    bench_load_close(&p.result);
    return ok && p.ok;
}

bool bench_security(const struct cli_command *command, const struct security_benchmark *plan,
                    struct bench_report *r)
{
    /* Latency is measured first, because the disk is slow for a while after gigabytes of writes. */
    struct bench_cluster b;
    bool ok = bench_cluster_open_scratch(&b, command, true) && measure_storm(&b, plan, r) &&
              measure_failover(&b, r, BENCH_KILL, plan->kills);
    bench_cluster_close(&b);
    return ok && compare_throughput(command, plan, r);
}
