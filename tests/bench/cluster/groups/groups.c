/* The churn benchmark. While a producer writes, a consumer group is resized gracefully to 1, 2, 3, 6, 12, 3
 * and 1 members. Then one member is killed, one is frozen, and the coordinator's node is killed. */
#include "tests/bench/cluster/groups/groups.h"
#include "tests/cluster/support/consumer_workload.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

enum {
    PARTITIONS = 12,
    RATE = 5000,
    STEADY_MS = 1000, /* Pause between group sizes, which lets every new owner start reading. */
    STABLE_TIMEOUT_MS = 20000,
    TAKEOVER_TIMEOUT_MS = 60000,
    FINISH_TIMEOUT_MS = 60000,
};

struct churn {
    struct bench_cluster *b;
    struct bench_report *r;
    struct consumer_workload workload;
    char topic[64];
    struct samples stable; /* Time from each join or leave until the assignment is stable. */
    struct samples moved;  /* Longest delivery gaps of the partitions that changed owner. */
    struct samples stayed;
};

static bool failed(struct churn *c, const char *label)
{
    cli_error(c->b->command, "groups: %s%s%s", label, c->workload.error[0] != 0 ? ": " : "",
              c->workload.error);
    return false;
}

static void add_ms(struct samples *s, double ms)
{
    samples_add(s, ms > 0 ? (uint64_t)(ms * 1e6) : 0);
}

/* ---- graceful joins and leaves ---- */

static bool last_member(const struct consumer_workload *workload, int *member)
{
    for (int i = CONSUMER_WORKLOAD_MEMBERS_MAX - 1; i >= 0; i--) {
        if (workload->member[i].is_used) {
            *member = i;
            return true;
        }
    }
    return false;
}

/* Adds or removes one member and times the rebalance, so changes never overlap. Returns false after printing
 * an error. */
static bool join_or_leave(struct churn *c, bool join)
{
    int member = 0;
    consumer_workload_watch(&c->workload);
    uint64_t since = cli_now_ns();
    if (join ? consumer_workload_join(&c->workload, false) == CONSUMER_WORKLOAD_NO_MEMBER
             : !last_member(&c->workload, &member) || !consumer_workload_leave(&c->workload, member)) {
        return failed(c, join ? "a member could not be started" : "a member did not leave gracefully");
    }
    double ms = consumer_workload_wait_stable(&c->workload, consumer_workload_size(&c->workload), since,
                                              STABLE_TIMEOUT_MS);
    if (ms < 0) {
        return failed(c, "the assignment did not become stable");
    }
    add_ms(&c->stable, ms);
    cli_sleep_ms(STEADY_MS / 4);
    struct consumer_workload_gaps s;
    consumer_workload_get_gaps(&c->workload, &s);
    for (unsigned i = 0; i < s.moved; i++) {
        add_ms(&c->moved, s.moved_ms[i]);
    }
    for (unsigned i = 0; i < s.stayed; i++) {
        add_ms(&c->stayed, s.stayed_ms[i]);
    }
    return true;
}

static bool resize_group(struct churn *c, unsigned members)
{
    while (consumer_workload_size(&c->workload) != members) {
        if (!join_or_leave(c, consumer_workload_size(&c->workload) < members)) {
            return false;
        }
    }
    cli_sleep_ms(STEADY_MS);
    return true;
}

static bool measure_graceful(struct churn *c, unsigned rounds)
{
    static const unsigned sizes[] = {1, 2, 3, 6, 12, 3, 1};
    for (unsigned round = 0; round < rounds; round++) {
        for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
            if (!resize_group(c, sizes[i])) {
                return false;
            }
        }
    }
    struct bench_report *r = c->r;
    bench_target_at_most(bench_add(r, samples_ms(&c->stable, 0.5), "ms",
                                   "join or leave until the assignment is stable, p50 of %zu",
                                   c->stable.count),
                         100);
    bench_target_at_most(bench_add(r, samples_ms(&c->stable, 0.99), "ms",
                                   "join or leave until the assignment is stable, p99 of %zu",
                                   c->stable.count),
                         500);
    bench_target_at_most(bench_add(r, samples_ms(&c->moved, 0.5), "ms",
                                   "delivery gap of a reassigned partition, p50 of %zu", c->moved.count),
                         100);
    bench_add(r, samples_ms(&c->moved, 0.99), "ms", "delivery gap of a reassigned partition, p99");
    bench_add(r, samples_ms(&c->stayed, 0.5), "ms",
              "delivery gap of other partitions (one record per %.1f ms), p50", 1000.0 * PARTITIONS / RATE);
    bench_add(r, samples_ms(&c->stayed, 0.99), "ms", "delivery gap of other partitions, p99");
    bench_target_at_most(bench_add(r, (double)c->workload.duplicates, "records",
                                   "processed twice during graceful joins and leaves"),
                         0);
    return true;
}

/* ---- faults ---- */

/* Adds a member process, sends it `signal` once it owns partitions, and times the takeover. Returns false
 * after printing an error. */
static bool signal_member(struct churn *c, int signal, const char *name, double target_ms)
{
    uint64_t since = cli_now_ns();
    int member = consumer_workload_join(&c->workload, true);
    if (member == CONSUMER_WORKLOAD_NO_MEMBER ||
        consumer_workload_wait_stable(&c->workload, consumer_workload_size(&c->workload), since,
                                      STABLE_TIMEOUT_MS) < 0) {
        return failed(c, "a process could not join");
    }
    cli_sleep_ms(2 * STEADY_MS);
    consumer_workload_watch(&c->workload);
    consumer_workload_signal(&c->workload, member, signal);
    double ms = consumer_workload_wait_taken_over(&c->workload, member, TAKEOVER_TIMEOUT_MS);
    if (ms < 0) {
        return failed(c, "the partitions of the failed member were not taken over");
    }
    struct bench_figure *f =
        bench_add(c->r, ms, "ms", "%s of a member until its partitions are read again", name);
    if (target_ms > 0) {
        bench_target_at_most(f, target_ms);
    }
    if (signal == SIGSTOP) {
        consumer_workload_signal(&c->workload, member, SIGCONT); /* The process rejoins as a new member. */
        return consumer_workload_wait_stable(&c->workload, consumer_workload_size(&c->workload), since,
                                             STABLE_TIMEOUT_MS) >= 0 ||
               failed(c, "the frozen member did not rejoin");
    }
    return true;
}

static unsigned coordinator_of(struct churn *c)
{
    const struct flotilla_topic_info *info = NULL;
    unsigned leader = 0;
    if (flotilla_topic_describe(c->b->client, "__consumer_offsets", 5000, &info, NULL, 0) == 0) {
        leader = info->partitions[flotilla_group_partition(c->workload.group, (int32_t)info->partition_count)]
                     ->leader_id;
    }
    flotilla_result_free(info);
    return leader;
}

static bool kill_coordinator(struct churn *c)
{
    unsigned node = coordinator_of(c), before = consumer_workload_rebalances(&c->workload);
    if (node == 0 || !local_signal(&c->b->local, node, SIGKILL)) {
        return failed(c, "the coordinator's node could not be killed");
    }
    uint64_t killed = cli_now_ns();
    double first_ms = consumer_workload_wait_commit(&c->workload, killed, STABLE_TIMEOUT_MS);
    if (first_ms < 0) {
        return failed(c, "no commit succeeded after the coordinator was killed");
    }
    cli_sleep_ms(5 * STEADY_MS);
    bench_target_at_most(bench_add(c->r, (double)(consumer_workload_rebalances(&c->workload) - before),
                                   "rebalances", "kill -9 of the coordinator's node: seen by members"),
                         0);
    bench_target_at_most(bench_add(c->r, first_ms, "ms", "kill -9 of the coordinator's node: next commit"),
                         1000);
    return local_wait_down(&c->b->local, node, 10000) && local_start_node(&c->b->local, node) &&
           local_wait_ready(&c->b->local, 30000);
}

static bool measure_faults(struct churn *c)
{
    if (!c->b->scratch) {
        return true; /* Faults are injected only into a scratch cluster. */
    }
    return resize_group(c, 3) && signal_member(c, SIGKILL, "kill -9", 1500) && resize_group(c, 3) &&
           signal_member(c, SIGSTOP, "SIGSTOP", 0) && kill_coordinator(c);
}

bool bench_groups_churn(struct bench_cluster *b, struct bench_report *r, unsigned rounds)
{
    struct churn c = {.b = b, .r = r};
    if (!bench_create_unique_topic(b, "groups", PARTITIONS, c.topic, sizeof(c.topic))) {
        return false;
    }
    c.workload.bootstrap = cli_bootstrap(&b->target);
    c.workload.profile = &b->target.profile;
    c.workload.topic = c.workload.group = c.topic;
    c.workload.partitions = PARTITIONS;
    c.workload.rate = RATE;
    fprintf(stderr, "groups: %d partitions, %d records/s, members joining and leaving\n", PARTITIONS, RATE);
    bool ok = consumer_workload_start(&c.workload) && measure_graceful(&c, rounds) && measure_faults(&c);
    uint64_t lost = consumer_workload_finish(&c.workload, FINISH_TIMEOUT_MS);
    if (ok) {
        bench_add(r, (double)c.workload.acknowledged, "records", "acknowledged in total");
        bench_target_at_most(bench_add(r, (double)lost, "records", "acknowledged and never processed"), 0);
        bench_add(r, (double)c.workload.duplicates, "records", "processed twice, faults included");
    }
    consumer_workload_close(&c.workload);
    samples_close(&c.stable);
    samples_close(&c.moved);
    samples_close(&c.stayed);
    return ok;
}
