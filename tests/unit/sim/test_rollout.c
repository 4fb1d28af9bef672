/* Tests a rollout on complete nodes under traffic: the check whether a node may stop, and the delay before
 * its leaderships return. Each property also has a test that its sabotage violates it. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/membership/stop_checks.h"
#include "tests/unit/sim/cluster_fixture.h"

#include "tests/runner/c_test.h"

enum { MS = FIXTURE_MS, PATIENCE_MS = 30000, NOTICE_MS = 20, DELAY_MS = 6000, SEEDS = 3 };
enum { STATUS_MS = 600 /* Exceeds the interval of the pings between nodes. */ };

static struct cluster_fixture fixture;
static struct sim_node *const nodes = fixture.cluster.nodes;

static bool allows_all_stops(struct cluster_fixture *g)
{
    char why[128];
    return nemesis_all_replicas_intact(&g->cluster) &&
           stop_checks_allow_all(&(struct stop_checks){.cluster = &g->cluster}, why, sizeof(why));
}

static void begin(uint64_t seed, enum sabotage sabotage)
{
    fixture_start(&fixture, seed, sabotage, 0);
    assert_true(fixture_run_until(&fixture, PATIENCE_MS, allows_all_stops));
}

static void count_led(void *count, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n;
    *(unsigned *)count += p != NULL && raft_group_is_ready_leader(g);
}

static bool first_node_leads(struct cluster_fixture *g)
{
    unsigned count = 0;
    if (cluster_node_is_up(&g->cluster.nodes[0]))
        cluster_each_group(&g->cluster.nodes[0], count_led, &count);
    return count > 0;
}

/* ---- the stop check ---- */

static void restart(struct sim_node *n)
{
    cluster_kill(n, 300 * MS);
}

static void replace_disk(struct sim_node *n)
{
    restart(n);
    sim_disk_wipe(n->host);
    sim_disk_latency(n->host, 5 * MS, 20 * MS); /* Prolongs the steps of the repair. */
    n->wipe_count++;
}

/* Stops each node as soon as any node allows it. Returns false if one of these stops costs a majority. */
static bool rolls_out_safely(uint64_t seed, enum sabotage sabotage, void (*stop)(struct sim_node *n))
{
    static const struct sim_producer_options options = {
        .acks = -1, .idempotent = true, .partitions = 1, .pause_ns = 10 * MS, .burst = 1, .value_bytes = 10};
    begin(seed, sabotage);
    struct sim_host *host = sim_host_create(fixture.sim, "producer");
    producer_create(client_create(fixture.sim, host, FIXTURE_NODES, NULL), &fixture.history, &options);
    for (struct sim_node *n = nodes; n < nodes + FIXTURE_NODES; n++) {
        for (unsigned ms = 0; !stop_checks_is_allowed(&nodes[ms % FIXTURE_NODES], n); ms++) {
            assert_true(ms < PATIENCE_MS);
            fixture_step(&fixture);
        }
        if ((stop_checks_needed_nodes(&fixture.cluster) & cluster_node_bit(n)) != 0)
            return false;
        stop(n);
        fixture_run(&fixture, NOTICE_MS);
    }
    return true;
}

TEST(test_stop_check_waits_for_a_restarted_node)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        assert_true(rolls_out_safely(seed, SABOTAGE_NONE, restart));
}

TEST(test_stop_check_waits_for_a_replaced_disk)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        assert_true(rolls_out_safely(seed, SABOTAGE_NONE, replace_disk));
    assert_false(rolls_out_safely(1, SABOTAGE_LAGGARD_COUNTED, replace_disk));
}

TEST(test_stop_check_does_not_count_a_stopping_node)
{
    begin(1, SABOTAGE_NONE);
    /* Without the rest of a stop, node 1 stays connected and in sync, as it does while it waits for clients.
     */
    rpc_announce_stop(nodes[0].node->rpc);
    fixture_run(&fixture, STATUS_MS);
    for (const struct sim_node *asked = nodes; asked < nodes + FIXTURE_NODES; asked++) {
        assert_true(stop_checks_is_allowed(asked, &nodes[0]));
        assert_false(stop_checks_is_allowed(asked, &nodes[2]));
    }
    cluster_stop(&nodes[1]);
    for (unsigned ms = 0; !rpc_peer_status(nodes[1].node->rpc, 2).is_stopping; ms++) {
        assert_true(ms < NOTICE_MS);
        sim_run_for(fixture.sim, MS / 100);
    }
}

/* ---- leader-return-delay ---- */

/* Restarts node 1, and returns the milliseconds from its start until it leads a partition. */
static uint64_t time_to_lead_ms(enum sabotage sabotage)
{
    enum { DOWN_MS = 1000 };
    begin(1, sabotage);
    assert_true(fixture_run_until(&fixture, PATIENCE_MS, first_node_leads));
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        nodes[i].node->cluster->options.leader_return_delay_ms = DELAY_MS;
    cluster_kill(&nodes[0], DOWN_MS * (uint64_t)MS);
    uint64_t start_ms = sim_now_ns(fixture.sim) / MS + DOWN_MS;
    assert_true(fixture_run_until(&fixture, PATIENCE_MS, first_node_leads));
    return sim_now_ns(fixture.sim) / MS - start_ms;
}

TEST(test_leadership_returns_after_the_delay)
{
    assert_in_range(time_to_lead_ms(SABOTAGE_NONE), DELAY_MS, DELAY_MS + 2000);
    assert_true(time_to_lead_ms(SABOTAGE_RETURN_UNDELAYED) < DELAY_MS);
}
