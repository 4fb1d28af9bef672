/* Replaces every node of a cluster in turn, each in another way, under the torture test's load from
 * libflotilla, librdkafka and rabbitmq-c. The clients only know the addresses of the first three nodes when
 * they start. No record or message may be lost, and no Kafka or native client may see an error. */
#include "tests/cluster/support/membership.h"
#include "tests/torture/queues/queues.h"

enum { RATE = 2000, MINUTES = 20 };

static void add_and_decommission(struct scenario *s, unsigned node)
{
    scenario_add_node(s, NULL, 0);
    scenario_command(s, "cluster decommission %u", node);
    scenario_wait_retired(s, node);
}

static void lose_and_replace(struct scenario *s, unsigned node)
{
    scenario_lose_node(s, node);
    scenario_add_node(s, NULL, node);
}

static void lose_remove_and_add(struct scenario *s, unsigned node)
{
    scenario_lose_node(s, node);
    scenario_command(s, "cluster remove %u --dead", node);
    scenario_add_node(s, NULL, 0);
}

TEST(test_replacing_every_node_loses_nothing)
{
    static void (*const ways[NODES])(struct scenario *, unsigned) = {add_and_decommission, lose_and_replace,
                                                                     lose_remove_and_add};
    /* Static, because threads still use them after a failed assertion. */
    static struct torture t;
    static struct queues queues;
    const struct scenario_options options = {
        .topic = "orders", .partitions = PARTITIONS, .count = MINUTES * 60 * RATE, .rate = RATE};
    t.scenario = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    clients_choose_kafka(&t, NULL);
    clients_start(&t, &options);
    queues_start(&queues, t.scenario, MINUTES, NULL);
    for (unsigned node = 1; node <= NODES; node++) {
        ways[node - 1](t.scenario, node);
        scenario_wait_balanced(t.scenario);
        print_message("node %u is replaced after %.1f s\n", node, (double)(cli_now_ns() - t.began_ns) / 1e9);
        monitor_wait_progress(&t.monitor);
        queues_wait_progress(&queues);
    }
    queues_verify(&queues);
    clients_verify(&t);
    scenario_end(t.scenario);
}
