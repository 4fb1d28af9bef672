/* Tests that native clients leave a frozen node of a simulated cluster long before their request timeout. */
#include "tests/sim/clients/consumer.h"
#include "tests/sim/clients/producer.h"
#include "tests/unit/sim/cluster_fixture.h"

#include "tests/runner/c_test.h"

enum { RESUMED_WITHIN_MS = 300 };

static struct cluster_fixture fixture;
static struct sim_consumer *consumer;
static int64_t positions[HISTORY_PARTITIONS];

static struct sim_client *create_client(const char *name)
{
    static const char *const options[] = {"request.timeout.ms", "10000", "metadata.refresh.ms", "60000",
                                          NULL};
    return client_create(fixture.sim, sim_host_create(fixture.sim, name), FIXTURE_NODES, options);
}

static bool all_partitions_advance(struct cluster_fixture *g)
{
    for (unsigned i = 0; i < g->workload.partitions[0]; i++)
        if (consumer_position(consumer, i) <= positions[i])
            return false;
    return true;
}

TEST(test_consumer_of_frozen_node_resumes_before_request_timeout)
{
    fixture_start(&fixture, 1, SABOTAGE_NONE, 0);
    unsigned partitions = fixture.workload.partitions[0];
    producer_create(create_client("producer"), &fixture.history,
                    &(struct sim_producer_options){.acks = -1,
                                                   .idempotent = true,
                                                   .partitions = partitions,
                                                   .pause_ns = 5 * FIXTURE_MS,
                                                   .burst = 2,
                                                   .value_bytes = 16});
    consumer =
        consumer_create(create_client("consumer"), &fixture.history,
                        &(struct sim_consumer_options){
                            .name = "consumer", .start = FLOTILLA_START_BEGINNING, .partitions = partitions});
    for (struct sim_node *n = fixture.cluster.nodes; n < fixture.cluster.nodes + FIXTURE_NODES; n++) {
        fixture_run(&fixture, 1000);
        sim_host_freeze(n->host);
        fixture_run(&fixture, 20); /* The records in flight arrive. */
        for (unsigned i = 0; i < partitions; i++)
            positions[i] = consumer_position(consumer, i);
        assert_true(fixture_run_until(&fixture, RESUMED_WITHIN_MS, all_partitions_advance));
        sim_host_thaw(n->host);
    }
    assert_string_equal(fixture.history.violation, "");
}
