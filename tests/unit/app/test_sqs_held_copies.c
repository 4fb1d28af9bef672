/* Simulates three nodes that crash while a subscription loses its author and is adopted (held_copies.h).
 *
 * Safety: the queue gets nothing that was published while the subscription was stopped, until its adoption,
 * and no message twice. Progress: it finally has every acknowledged message. */
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, RUNS = 2, PHASE_MESSAGES = 12, MESSAGES = 3 * PHASE_MESSAGES, ATTEMPTS = 200 };

static struct local_nodes cluster;
static struct client admin;
static bool is_acknowledged[MESSAGES];

#define RUN(client, ...)                                                                                     \
    for (int attempt = 0; client_run(client, NULL, __VA_ARGS__) != 0; attempt++) {                           \
        assert_true(attempt < ATTEMPTS);                                                                     \
        sim_run_for(cluster.sim, 100 * NS_PER_MS);                                                           \
    }

/* The client then uses a node that has stayed up. */
static void crash_a_node(void)
{
    unsigned victim = (unsigned)sim_random(cluster.sim, NODES);
    enum sabotage sabotage = local_nodes_env(&cluster, victim)->sabotage;
    sim_run_for(cluster.sim, sim_random(cluster.sim, 1200) * NS_PER_MS);
    client_close(&admin);
    local_nodes_kill_node(&cluster, victim);
    sim_run_for(cluster.sim, sim_random(cluster.sim, 3000) * NS_PER_MS);
    sim_host_restart(cluster.hosts[victim]);
    local_nodes_start_node(&cluster, victim);
    local_nodes_env(&cluster, victim)->sabotage = sabotage;
    local_nodes_connect(&cluster, (victim + 1) % NODES, &admin);
}

static void publish_phase(int phase)
{
    for (int i = phase * PHASE_MESSAGES; i < (phase + 1) * PHASE_MESSAGES; i++) {
        is_acknowledged[i] =
            client_run(&admin, NULL, "publishToExchange", "{'exchange':'news','value':'%d'}", i) == 0;
        if (phase > 0 && sim_random(cluster.sim, 5) == 0)
            crash_a_node();
    }
}

static void count_arrivals(unsigned counts[MESSAGES])
{
    json_t *result;
    const json_t *message;
    sim_run_for(cluster.sim, 10 * NS_PER_S);
    assert_int_equal(client_run(&admin, &result, "browseQueue", "{'queue':'q','limit':100}"), 0);
    for (size_t i = 0; (message = json_array_get(json_object_get(result, "messages"), i)) != NULL; i++)
        counts[atoi(json_string_value(json_object_get(message, "value")))]++;
    json_decref(result);
}

static void subscribe_as_ann(void)
{
    struct client ann;
    RUN(&admin, "putExchange", "{'exchange':'news','type':'x-sns'}");
    RUN(&admin, "putQueue", "{'queue':'q'}");
    RUN(&admin, "assignRole", "{'role':'admin','user':'ann'}");
    local_nodes_connect_as(&cluster, 0, &ann, "ann");
    RUN(&ann, "bind", "{'exchange':'news','destination':'q','arguments':{'RawMessageDelivery':'true'}}");
    client_close(&ann);
    RUN(&admin, "createAcls",
        "{'rules':[{'principal':'User:ann','operation':'read','resource':'exchange','name':'news'}]}");
}

/* Returns the number of messages that break a guarantee. */
static unsigned simulate(uint64_t seed, enum sabotage sabotage)
{
    static const char *const users[] = {"ann", NULL};
    unsigned early[MESSAGES] = {0}, final[MESSAGES] = {0}, faults = 0, held = 0;
    local_nodes_open_with_users(&cluster, seed | 1, NODES, users, NULL);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(&cluster, i)->sabotage = sabotage;
    local_nodes_connect(&cluster, 0, &admin);
    subscribe_as_ann();
    publish_phase(0);
    RUN(&admin, "deleteUser", "{'user':'ann'}");
    publish_phase(1);
    count_arrivals(early);
    RUN(&admin, "adoptRoute", "{'queue':'q','exchange':'news'}");
    crash_a_node();
    publish_phase(2);
    count_arrivals(final);

    for (int i = 0; i < MESSAGES; i++) {
        bool was_stopped = i / PHASE_MESSAGES == 1;
        held += was_stopped && is_acknowledged[i];
        if (!(was_stopped && early[i] > 0) && final[i] <= 1 && final[i] >= is_acknowledged[i])
            continue;
        faults++;
        if (sabotage == SABOTAGE_NONE)
            print_message("message %d: %u copies before the adoption, %u after it\n", i, early[i], final[i]);
    }
    assert_true(held > 0);
    client_close(&admin);
    local_nodes_close(&cluster);
    return faults;
}

TEST(test_stopped_subscription_loses_nothing_through_crashes)
{
    for (uint64_t i = 0; i < RUNS; i++)
        assert_int_equal(simulate(unit_seed() + 2 * i, SABOTAGE_NONE), 0);
}

TEST(test_sabotage_is_detected)
{
    if (SABOTAGE_IS_BUILT)
        assert_true(simulate(unit_seed(), SABOTAGE_DELETED_USER_SERVED) > 0);
}
