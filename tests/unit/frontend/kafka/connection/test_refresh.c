/* Checks the rounds of node/frontend/kafka/connection/refresh.h on simulated nodes. Every core of the working
 * hosts has a client that imitates librdkafka, and one that does not, while another host freezes or is cut
 * off. */
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum { HOSTS = 3, STEP_MS = 100, STALL_MS = 1500, REFRESHED_MS = 6000, RECOVERY_MS = 4000 };

static struct local_nodes cluster;
static unsigned cores, faulty, pair_count;
static uint64_t elapsed_ms;
static const char *violation;

static struct pair {
    unsigned host, core;
    struct kafka_client rdkafka, other;
    unsigned closings;
    bool has_left; /* The response to the last refresh omitted all cores of the faulty host. */
} pairs[(HOSTS - 1) * LOCAL_NODES_CORES_MAX];

static void open_as(struct kafka_client *c, unsigned host, unsigned core, const char *name)
{
    const struct node *n = core == 0 ? cluster.nodes[host] : cluster.cores[host][core];
    kafka_client_open(c, local_nodes_env(&cluster, host), node_kafka_port(n));
    kafka_client_call_text(c, KAFKA_API_API_VERSIONS, 3, "client_software_name=%s client_software_version=1",
                           name);
}

static unsigned count_brokers(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    kafka_client_call(c, KAFKA_API_METADATA, 12, &kafka_metadata_request_default, &response);
    return (unsigned)response.brokers.count;
}

static void adjust(struct node_config *config)
{
    config->cores = cores;
}

static void start(uint64_t seed, unsigned cores_per_host, enum sabotage sabotage)
{
    cores = cores_per_host;
    faulty = (unsigned)(seed % HOSTS);
    pair_count = 0;
    elapsed_ms = 0;
    violation = NULL;
    local_nodes_open_simulated(&cluster, seed, HOSTS, adjust);
    if (cores > 1)
        local_nodes_await_cores(&cluster);
    sim_run_for(cluster.sim, RECOVERY_MS * NS_PER_MS);
    for (unsigned i = 0; i < HOSTS * cores; i++) {
        if (i / cores == faulty)
            continue;
        struct pair *p = &pairs[pair_count++];
        *p = (struct pair){.host = i / cores, .core = i % cores};
        local_nodes_env(&cluster, p->host)->sabotage = sabotage;
        open_as(&p->rdkafka, p->host, p->core, "librdkafka");
        open_as(&p->other, p->host, p->core, "sarama");
    }
}

static void stop(void)
{
    for (unsigned i = 0; i < pair_count; i++) {
        kafka_client_close(&pairs[i].rdkafka);
        kafka_client_close(&pairs[i].other);
    }
    local_nodes_close(&cluster);
}

/* Like the library, the client requests Metadata only when it has lost its connection. */
static void observe(struct pair *p)
{
    if (p->other.wire.ended)
        violation = "another client was closed";
    if (!p->rdkafka.wire.ended)
        return;
    if (++p->closings > 2 + elapsed_ms / 60000)
        violation = "too many closings";
    kafka_client_close(&p->rdkafka);
    open_as(&p->rdkafka, p->host, p->core, "librdkafka");
    p->has_left = count_brokers(&p->rdkafka) == pair_count;
}

static void run_ms(uint64_t ms)
{
    for (uint64_t end_ms = elapsed_ms + ms; elapsed_ms < end_ms; elapsed_ms += STEP_MS) {
        sim_run_for(cluster.sim, STEP_MS * NS_PER_MS);
        for (unsigned i = 0; i < pair_count; i++)
            observe(&pairs[i]);
    }
}

static void recover(void)
{
    sim_host_thaw(cluster.hosts[faulty]);
    sim_heal_all(cluster.sim);
    run_ms(RECOVERY_MS);
}

/* Returns the violated requirement, or "". */
static const char *run_outages(uint64_t seed, unsigned cores_per_host, unsigned outages,
                               enum sabotage sabotage)
{
    start(seed, cores_per_host, sabotage);
    sim_host_freeze(cluster.hosts[faulty]);
    run_ms(STALL_MS);
    recover();
    for (unsigned i = 0; i < pair_count; i++)
        if (pairs[i].closings > 0)
            violation = "a short stall closed a connection";
    /* Outages begin every 10 s. The first two get a round, and then the one that begins after a minute. */
    for (unsigned outage = 0; outage < outages && violation == NULL; outage++) {
        (seed % 2 == 0 ? sim_host_freeze : sim_host_isolate)(cluster.hosts[faulty]);
        run_ms(REFRESHED_MS);
        for (unsigned i = 0; i < pair_count; i++) {
            if (pairs[i].closings < (outage == 0 ? 1 : outage < 7 ? 2 : 3) || !pairs[i].has_left)
                violation = "a client has not left the silent host";
        }
        recover();
    }
    stop();
    return violation != NULL ? violation : "";
}

TEST(test_clients_leave_a_flapping_host_with_few_closings)
{
    for (uint64_t seed = 1; seed <= 3; seed++)
        assert_string_equal(run_outages(seed, 1, 8, SABOTAGE_NONE), "");
}

/* Among 18 cores, most do not watch each other (consensus/peers/presence.h). */
TEST(test_cores_that_do_not_watch_the_host_close_too)
{
    for (uint64_t seed = 1; seed <= 2; seed++)
        assert_string_equal(run_outages(seed, 6, 1, SABOTAGE_NONE), "");
}

TEST(test_sabotages_are_detected)
{
    assert_string_equal(run_outages(2, 1, 8, SABOTAGE_REFRESH_OMITTED),
                        "a client has not left the silent host");
    assert_string_equal(run_outages(2, 1, 8, SABOTAGE_REFRESH_UNLIMITED), "too many closings");
}

static void send_produce(struct kafka_client *c)
{
    struct kafka_produce_request request = kafka_produce_request_default;
    request.acks = -1;
    kafka_client_send(c, KAFKA_API_PRODUCE, 7, &request);
}

TEST(test_idle_producer_keeps_a_connection_until_it_produces)
{
    enum { FIRST_BLOCKED, SECOND_BLOCKED, FIRST_POLLING, SECOND_LATE, PRODUCERS };
    struct kafka_client c[PRODUCERS];
    start(1, 1, SABOTAGE_NONE);
    for (unsigned i = 0; i < PRODUCERS; i++) {
        open_as(&c[i], pairs[i % 2].host, 0, "librdkafka");
        send_produce(&c[i]);
        kafka_client_wait_frame(&c[i]);
    }
    assert_int_equal(count_brokers(&c[FIRST_POLLING]), HOSTS);
    sim_host_freeze(cluster.hosts[faulty]);
    run_ms(REFRESHED_MS);
    for (unsigned i = 0; i < PRODUCERS; i++)
        assert_int_equal(c[i].wire.ended, i == FIRST_BLOCKED);
    assert_int_equal(count_brokers(&c[FIRST_POLLING]), HOSTS - 1);
    send_produce(&c[SECOND_BLOCKED]);
    kafka_client_wait_end(&c[SECOND_BLOCKED]);
    assert_int_equal(c[SECOND_BLOCKED].input.size, 0);
    run_ms(60000);
    send_produce(&c[SECOND_LATE]);
    kafka_client_wait_frame(&c[SECOND_LATE]);
    for (unsigned i = 0; i < PRODUCERS; i++)
        kafka_client_close(&c[i]);
    recover();
    stop();
}
