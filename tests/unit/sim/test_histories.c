/* Tests the histories of a topic, a queue and two groups under random faults. Their contents do not
 * change, so every node must report each figure either exactly or not at all. */
#include "tests/sim/api/caller.h"
#include "tests/unit/sim/cluster_fixture.h"

#include "tests/runner/c_test.h"

enum {
    PARTITIONS = 3,
    MESSAGES = 12,
    HELD = 1,
    COMMITTED = 1, /* In each partition. */
    INTERVAL_MS = 5000,
    FAULTS_MS = 2000,
    ROUNDS = 4,
};

static const struct {
    const char *operation, *kind, *name, *member;
    int64_t value;
} figures[] = {
    {"getTopicHistory", "topic", "x", "records", MESSAGES},
    {"getTopicHistory", "topic", "x", "appended_per_s", 0},
    {"getQueueHistory", "queue", "x", "ready", MESSAGES - HELD},
    {"getQueueHistory", "queue", "x", "in_flight", HELD},
    {"getQueueHistory", "queue", "x", "published_per_s", 0},
    {"getGroupHistory", "group", "x", "lag", MESSAGES - PARTITIONS *COMMITTED},
    {"getGroupHistory", "group", "x", "committed_per_s", 0},
    {"getGroupHistory", "group", "share", "lag", MESSAGES},
};

static struct cluster_fixture fixture;
static struct caller caller;
static json_t *result; /* NULL if the last call has failed. */

static void on_result(struct caller *c, unsigned status, json_t *body)
{
    (void)c;
    result = status < 400 ? json_incref(body) : NULL;
}

/* Calls a random node that is running. Takes over `arguments`. */
static json_t *call(const char *operation, json_t *arguments)
{
    caller.due_ms = 0;
    while (!caller_connect_if_due(&caller))
        fixture_step(&fixture);
    caller_start(&caller, operation, arguments, on_result);
    while (caller_has_call(&caller))
        fixture_step(&fixture);
    if (result == NULL)
        fail_msg("%s has failed", operation);
    return result;
}

static int64_t wall_ms(void)
{
    return env_wall_ms(sim_host_env(fixture.workload.admin_host));
}

static void fill(int replicas)
{
    call("createTopic", json_pack("{ss si si}", "name", "x", "partitions", PARTITIONS, "replicas", replicas));
    call("putQueue", json_pack("{ss s{ss ss}}", "queue", "x", "settings", "partitions", "3", "lease", "1h"));
    call("putQueue", json_pack("{ss s{ss}}", "queue", "share@x", "settings", "topic", "x"));
    fixture_run(&fixture, 1000);
    for (int i = 0; i < MESSAGES; i++) {
        call("produceRecord",
             json_pack("{ss si ss}", "topic", "x", "partition", i % PARTITIONS, "value", "v"));
        call("publishToQueue",
             json_pack("{ss so ss}", "queue", "x", "key", json_sprintf("%d", i), "value", "v"));
    }
    call("receiveMessages", json_pack("{ss}", "queue", "x"));
    call("resetGroup", json_pack("{ss ss si}", "group", "x", "topic", "x", "offset", COMMITTED));
}

/* Returns the number of wrong figures since `since_ms`, each from a random node. */
static unsigned count_wrong(int64_t since_ms, bool needs_newest)
{
    unsigned wrong = 0;
    for (size_t i = 0; i < sizeof(figures) / sizeof(figures[0]); i++) {
        json_t *arguments =
            json_pack("{ss sI}", figures[i].kind, figures[i].name, "since_ms", (json_int_t)since_ms);
        const json_t *samples = json_object_get(call(figures[i].operation, arguments), "samples"),
                     *value = NULL;
        for (size_t k = 0; k < json_array_size(samples); k++) {
            value = json_object_get(json_array_get(samples, k), figures[i].member);
            if (value == NULL || json_number_value(value) == (double)figures[i].value)
                continue;
            wrong++;
            if (fixture.cluster.sabotage == SABOTAGE_NONE)
                print_error("%s of sample %zu is %g\n", figures[i].member, k, json_number_value(value));
        }
        if (value == NULL && needs_newest)
            fail_msg("%s is unknown after the faults", figures[i].member);
    }
    return wrong;
}

static unsigned count_wrong_after_faults(uint64_t seed, int replicas, enum sabotage sabotage)
{
    const uint64_t faults = FAULT_BIT(FAULT_KILL) | FAULT_BIT(FAULT_STOP) | FAULT_BIT(FAULT_FREEZE) |
                            FAULT_BIT(FAULT_ISOLATE) | FAULT_BIT(FAULT_CUT) | FAULT_BIT(FAULT_DRAIN);
    unsigned wrong = 0;
    fixture_start(&fixture, seed, sabotage, 0);
    caller = (struct caller){.cluster = &fixture.cluster};
    fill(replicas);
    int64_t since_ms = wall_ms() + 3 * INTERVAL_MS;
    fixture_run(&fixture, 3 * INTERVAL_MS);
    cluster_freeze(&fixture.cluster.nodes[FIXTURE_NODES - 1]);
    fixture_run(&fixture, 2 * INTERVAL_MS);
    cluster_thaw(&fixture.cluster.nodes[FIXTURE_NODES - 1]);
    fixture_run(&fixture, INTERVAL_MS);
    wrong += count_wrong(since_ms, false);
    for (unsigned round = 0; round < ROUNDS; round++) {
        /* The faults begin shortly before a sample, and end soon enough for most nodes to keep their series.
         */
        uint64_t until_sample_ms = (uint64_t)(INTERVAL_MS - wall_ms() % INTERVAL_MS);
        fixture_run(&fixture,
                    (until_sample_ms + INTERVAL_MS - sim_random(fixture.sim, FAULTS_MS)) % INTERVAL_MS);
        nemesis_init(&fixture.nemesis, &fixture.cluster, &fixture.workload, faults, 1, NO_SCENARIO);
        fixture.with_nemesis = true;
        fixture_run(&fixture, FAULTS_MS);
        fixture.with_nemesis = false;
        nemesis_heal(&fixture.nemesis);
        fixture_run(&fixture, INTERVAL_MS + INTERVAL_MS / 5);
        wrong += count_wrong(since_ms, false);
    }
    fixture_run(&fixture, 4 * INTERVAL_MS);
    wrong += count_wrong(since_ms, true);
    return wrong;
}

TEST(test_histories_under_faults_are_exact_or_unknown)
{
    assert_int_equal(count_wrong_after_faults(2, 3, SABOTAGE_NONE), 0);
}

/* With one replica, the frozen node's partition has no leader, and so no share. */
TEST(test_history_without_a_share_is_unknown)
{
    assert_int_equal(count_wrong_after_faults(1, 1, SABOTAGE_NONE), 0);
    assert_int_not_equal(count_wrong_after_faults(1, 1, SABOTAGE_CONTRIBUTIONS_UNCOUNTED), 0);
}
