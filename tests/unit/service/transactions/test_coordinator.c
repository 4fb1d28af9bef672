/* Tests transactions through the service layer of three simulated nodes: outcomes, fencing, failover,
 * timeouts and limits. */
#include "node/app/node_internal.h"
#include "node/service/admin/admin.h"
#include "node/service/discovery/discovery.h"
#include "node/transaction/internal.h"
#include "proto/util/units.h"
#include "tests/unit/support/transaction_producer.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PARTITIONS = 3, LONG_MS = 600000 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct test_producer p, other;

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * NS_PER_MS);
}

static void add_topic(const char *name, uint32_t replicas)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, name, PARTITIONS, replicas, id);
    client_close(&c);
    run_ms(SETTLE_MS);
}

static void open_cluster(uint64_t seed, enum transaction_protocol protocol,
                         void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(cluster, seed, NODES, adjust);
    add_topic("orders", NODES);
    test_producer_open(&p, cluster, "shop", protocol);
    test_producer_open(&other, cluster, "shop", protocol);
}

static int set_up(void **state)
{
    *state = cluster;
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

static void write_to(struct test_producer *producer, const char *topic)
{
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        if (producer->protocol == TRANSACTION_V1)
            assert_int_equal(test_producer_add(producer, topic, i), 0);
        assert_int_equal(test_producer_send(producer, topic, i), 0);
    }
}

static void begin(int32_t timeout_ms)
{
    assert_int_equal(test_producer_init(&p, timeout_ms), 0);
    write_to(&p, "orders");
}

static enum transaction_state current_state(void)
{
    assert_int_equal(test_producer_describe(&p), 0);
    return p.view.state;
}

/* Checks that each partition holds exactly `transactions` records and as many markers. */
static void assert_ended(const char *topic, unsigned transactions, unsigned aborts)
{
    AWAIT(current_state() == TRANSACTION_EMPTY || p.view.state >= TRANSACTION_COMPLETE_COMMIT);
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        struct partition_outcome outcome = partition_outcome(cluster, topic, i);
        assert_int_equal(outcome.high_watermark, 2 * transactions);
        assert_int_equal(outcome.last_stable_offset, outcome.high_watermark);
        assert_int_equal(outcome.aborts, aborts);
    }
}

static double total(const char *metric)
{
    double sum = 0;
    for (unsigned i = 0; i < NODES; i++)
        sum += cluster->nodes[i] != NULL ? local_nodes_metric(cluster, i, metric) : 0;
    return sum;
}

/* ---- without faults ---- */

static void check_outcomes(enum transaction_protocol protocol)
{
    open_cluster(1, protocol, NULL);
    begin(LONG_MS);
    assert_int_equal(current_state(), TRANSACTION_ONGOING);
    assert_int_equal(p.view.partition_count, PARTITIONS);
    assert_int_equal(partition_outcome(cluster, "orders", 0).last_stable_offset, 0);
    assert_true(total("flotilla_transactions_open") == 1);
    for (unsigned i = 0; i < 5; i++) { /* Each begins while the markers of the last one are in flight. */
        assert_int_equal(test_producer_end(&p, i % 2 == 0), 0);
        write_to(&p, "orders");
    }
    assert_int_equal(test_producer_end(&p, true), 0);
    assert_ended("orders", 6, 2);
    assert_int_equal(p.req.producer_epoch, protocol == TRANSACTION_V2 ? 6 : 0);
    assert_true(total("flotilla_transactions_committed_total") == 4);
    assert_true(total("flotilla_transactions_aborted_total{cause=\"producer\"}") == 2);
    assert_true(total("flotilla_transaction_markers_pending") == 0);
}

TEST(test_version_1_commits_and_aborts)
{
    check_outcomes(TRANSACTION_V1);
    assert_int_equal(test_producer_send(&p, "orders", 0), ERR_INVALID_TRANSACTION_STATE);
}

TEST(test_version_2_commits_and_aborts)
{
    check_outcomes(TRANSACTION_V2);
}

/* The Complete state needs no record of its own while the producer is busy. */
TEST(test_busy_producer_needs_two_records_per_transaction)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    for (unsigned i = 0; i < 10; i++) {
        assert_int_equal(test_producer_send(&p, "orders", 0), 0);
        assert_int_equal(test_producer_end(&p, true), 0);
    }
    run_ms(1000);
    int64_t records = 0;
    for (uint32_t i = 0; i < cluster->configs[0].transaction_state_partitions; i++)
        records += partition_outcome(cluster, TRANSACTIONS_TOPIC, i).high_watermark;
    assert_int_equal(records, 1 + 2 * 10 + 1);
}

static void on_discovered(struct discovery *d)
{
    ((struct call_outcome *)d->data)->is_done = true;
}

TEST(test_first_searches_on_all_nodes_wait_for_the_topic)
{
    struct visitor visitors[NODES];
    struct discovery discoveries[NODES];
    struct call_outcome outcomes[NODES] = {0};
    open_cluster(1, TRANSACTION_V2, NULL);
    for (unsigned i = 0; i < NODES; i++) {
        visitor_init(&visitors[i], cluster, i, NULL);
        discoveries[i].data = &outcomes[i];
        discovery_await_transaction_coordinators(&visitors[i].session, &discoveries[i],
                                                 &p.req.transactional_id, 1, on_discovered);
    }
    for (unsigned i = 0; i < NODES; i++) {
        uint32_t node_id;
        AWAIT(outcomes[i].is_done);
        assert_int_equal(transaction_find_coordinator(&visitors[i].session, "shop", &node_id), 0);
        assert_int_equal(node_id, test_producer_coordinator(&p) + 1);
    }
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    assert_int_equal(test_producer_add(&p, TRANSACTIONS_TOPIC, 0), ERR_TOPIC_DENIED);
    assert_int_equal(test_producer_send(&p, TRANSACTIONS_TOPIC, 0), ERR_INVALID_TOPIC);
}

TEST(test_new_producer_aborts_and_fences_the_old_one)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    begin(LONG_MS);
    assert_int_equal(test_producer_init(&other, LONG_MS), 0);
    assert_int_equal(partition_outcome(cluster, "orders", 0).aborts,
                     1); /* The init waited for the markers. */
    assert_int_equal(test_producer_send(&p, "orders", 0), ERR_FENCED_PRODUCER);
    assert_int_equal(test_producer_end(&p, true), ERR_FENCED_PRODUCER);
    assert_int_equal(test_producer_init(&p, LONG_MS), ERR_FENCED_PRODUCER);
    write_to(&other, "orders");
    assert_int_equal(test_producer_end(&other, true), 0);
    assert_ended("orders", 2, 1);
}

TEST(test_operator_aborts_through_the_coordinator_or_by_force)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    assert_int_equal(test_producer_abort_as_operator(&other), ERR_UNKNOWN_TRANSACTION);
    begin(LONG_MS);
    assert_int_equal(test_producer_abort_as_operator(&other), 0);
    assert_int_equal(partition_outcome(cluster, "orders", 2).aborts, 1);
    assert_int_equal(test_producer_abort_as_operator(&other), ERR_INVALID_TRANSACTION_STATE);

    begin(LONG_MS);
    const struct session *session = test_producer_session(&p, await_partition_leader(cluster, "orders", 2));
    struct partition_id id = partition_id_by_name(session, ACL_DESCRIBE, "orders", 6, 2);
    transaction_force_abort(session, &p.req, &id, test_producer_done);
    assert_int_equal(await_call(cluster, &p.outcome), 0);
    assert_int_equal(partition_outcome(cluster, "orders", 2).aborts, 2);
}

/* ---- failover ---- */

/* The coordinator dies at each moment from the arrival of the commit to the Complete record. */
TEST(test_commit_survives_the_death_of_the_coordinator)
{
    for (uint64_t seed = 1; seed <= 24; seed++) {
        if (seed > 1)
            local_nodes_close(cluster);
        open_cluster(seed, seed % 2 == 0 ? TRANSACTION_V1 : TRANSACTION_V2, NULL);
        begin(LONG_MS);
        unsigned coordinator = test_producer_coordinator(&p);
        other.req = p.req;
        transaction_end(test_producer_session(&other, coordinator), &other.req, true, p.protocol,
                        test_producer_done);
        sim_run_for(cluster->sim, (seed - 1) * 100000);
        local_nodes_kill_node(cluster, coordinator);
        uint64_t killed_ns = sim_now_ns(cluster->sim);
        if (other.outcome.is_done)
            assert_ended("orders", 1, 0); /* The producer need not ask again. */
        assert_int_equal(test_producer_end(&p, true), 0);
        write_to(&p, "orders");
        assert_int_equal(test_producer_end(&p, true), 0);
        assert_in_range(sim_now_ns(cluster->sim) - killed_ns, 0, 500 * NS_PER_MS);
        assert_ended("orders", 2, 0);
    }
}

TEST(test_stop_at_any_step_completes_the_pending_calls)
{
    for (uint64_t seed = 1; seed <= 12; seed++) {
        if (seed > 1)
            local_nodes_close(cluster);
        open_cluster(seed, TRANSACTION_V2, NULL);
        begin(LONG_MS);
        unsigned coordinator = test_producer_coordinator(&p);
        transaction_init(test_producer_session(&other, coordinator), &other.req, LONG_MS, test_producer_done);
        sim_run_for(cluster->sim, (seed - 1) * 200000);
        if (seed % 2 == 0)
            async_cancel(&other.req.async); /* A node that fails closes its connections first. */
        local_nodes_stop_node(cluster, coordinator, seed % 2 != 0);
        assert_true(other.outcome.is_done);
        assert_int_equal(test_producer_init(&other, LONG_MS), 0);
        assert_ended("orders", 1, 1);
    }
}

/* Stops a node that has the only replica of a partition of "single" and is not the coordinator. */
static unsigned stop_only_replica(void)
{
    unsigned victim = (test_producer_coordinator(&p) + 1) % NODES;
    local_nodes_stop_node(cluster, victim, false);
    return victim;
}

TEST(test_decision_waits_for_an_absent_partition_across_restarts)
{
    open_cluster(1, TRANSACTION_V1, NULL);
    add_topic("single", 1);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    write_to(&p, "single");
    unsigned victim = stop_only_replica();
    assert_int_equal(test_producer_end(&p, true), 0);
    assert_int_equal(test_producer_add(&p, "orders", 0), ERR_TRANSACTION_ENDING);
    assert_int_equal(current_state(), TRANSACTION_PREPARE_COMMIT);
    assert_true(total("flotilla_transaction_markers_pending") == 1);
    assert_true(total("flotilla_transaction_overdue_seconds") >= 5);

    transaction_init(test_producer_session(&other, test_producer_coordinator(&p)), &other.req, LONG_MS,
                     test_producer_done);
    run_ms(10);
    async_cancel(&other.req.async);
    assert_int_equal(await_call(cluster, &other.outcome), ERR_CANCELED);

    for (unsigned i = 0; i < NODES; i++)
        if (i != victim)
            local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(cluster, i);
    (void)await_partition_leader(cluster, TRANSACTIONS_TOPIC, 0);
    assert_ended("single", 1, 0);
    assert_int_equal(p.view.producer_epoch, 0); /* The canceled init had no effect. */
}

static void on_admin_done(struct admin_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){.is_done = true, .status = status};
}

TEST(test_deleted_topic_needs_no_marker)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    add_topic("single", 1);
    begin(LONG_MS);
    write_to(&p, "single");
    (void)stop_only_replica();
    assert_int_equal(test_producer_end(&p, true), 0);
    run_ms(3000);
    assert_int_equal(current_state(), TRANSACTION_PREPARE_COMMIT);
    struct admin_req req = {.data = &other.outcome};
    admin_delete_topic(test_producer_session(&other, test_producer_coordinator(&p)), &req, "single",
                       on_admin_done);
    assert_int_equal(await_call(cluster, &other.outcome), 0);
    assert_ended("orders", 1, 0);
}

TEST(test_deposed_coordinator_does_not_fence_the_current_producer)
{
    open_cluster(1, TRANSACTION_V1, NULL);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    unsigned deposed = test_producer_coordinator(&p);
    sim_host_isolate(cluster->hosts[deposed]);
    p.req.producer_epoch++; /* The epoch that a successor would grant. */
    transaction_end(test_producer_session(&p, deposed), &p.req, true, p.protocol, test_producer_done);
    int status = await_call(cluster, &p.outcome);
    assert_true(status == ERR_NOT_LEADER || status == ERR_LEADER_NOT_AVAILABLE);
    sim_heal_all(cluster->sim);
}

/* ---- time ---- */

TEST(test_timeout_aborts_and_the_producer_recovers)
{
    open_cluster(1, TRANSACTION_V1, NULL);
    assert_int_equal(test_producer_init(&p, 2000), 0);
    assert_int_equal(test_producer_add(&p, "orders", 0), 0);
    run_ms(1500);
    write_to(&p, "orders");
    assert_int_equal(current_state(), TRANSACTION_ONGOING);
    run_ms(600);
    assert_int_equal(current_state(), TRANSACTION_COMPLETE_ABORT);
    assert_int_equal(test_producer_end(&p, true), ERR_FENCED_PRODUCER);
    assert_true(total("flotilla_transactions_aborted_total{cause=\"timeout\"}") == 1);
    begin(LONG_MS);
    assert_int_equal(test_producer_end(&p, true), 0);
    assert_ended("orders", 2, 1);
}

/* Every node restarts within the timeout, so only the wall clock knows the transaction's age. */
TEST(test_timeout_is_not_extended_by_restarts)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    run_ms(3000); /* The nodes confirm each other's clocks. */
    begin(20000);
    uint64_t began_ns = sim_now_ns(cluster->sim);
    for (unsigned i = 0; i < NODES; i++) {
        run_ms(4000);
        local_nodes_kill_node(cluster, i);
        (void)sim_host_restart(cluster->hosts[i]);
        local_nodes_start_node(cluster, i);
    }
    /* An excess of 100 ms could be an error of that clock. */
    run_ms(20100 - (sim_now_ns(cluster->sim) - began_ns) / NS_PER_MS);
    assert_int_equal(current_state(), TRANSACTION_ONGOING);
    run_ms(400);
    assert_int_equal(current_state(), TRANSACTION_COMPLETE_ABORT);
}

TEST(test_timeout_ignores_wrong_wall_clocks_after_failover)
{
    open_cluster(1, TRANSACTION_V2, NULL);
    run_ms(3000);
    begin(10000);
    unsigned coordinator = test_producer_coordinator(&p);
    sim_host_step_wall_clock(cluster->hosts[(coordinator + 1) % NODES], 3600000);
    sim_host_step_wall_clock(cluster->hosts[(coordinator + 2) % NODES], -3600000);
    run_ms(5000);
    local_nodes_kill_node(cluster, coordinator);
    run_ms(4500);
    assert_int_equal(current_state(), TRANSACTION_ONGOING);
    run_ms(1000);
    assert_int_equal(current_state(), TRANSACTION_COMPLETE_ABORT);
}

/* ---- limits ---- */

static void set_low_limits(struct node_config *config)
{
    config->transaction_state_partitions = 1;
    config->transaction_max_partitions = PARTITIONS;
    config->max_transactional_ids = 2;
    config->max_open_transactions = 1;
    config->transactional_id_expiry_ms = 10000;
    config->retention_check_ms = 1000;
}

TEST(test_limits_reject_until_capacity_is_free)
{
    struct test_producer third;
    open_cluster(1, TRANSACTION_V2, set_low_limits);
    add_topic("more", NODES);
    test_producer_open(&other, cluster, "other", TRANSACTION_V2);
    test_producer_open(&third, cluster, "third", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&p, 0), ERR_INVALID_TRANSACTION_TIMEOUT);
    assert_int_equal(test_producer_init(&p, 3600001), ERR_INVALID_TRANSACTION_TIMEOUT);
    begin(3600000);
    assert_int_equal(test_producer_add(&p, "more", 0), ERR_TOO_LARGE);
    assert_int_equal(test_producer_send(&p, "more", 0), ERR_TRANSACTION_FAILED);
    assert_int_equal(test_producer_add(&p, "missing", 0), ERR_UNKNOWN_TOPIC);
    assert_int_equal(test_producer_add(&p, "more", PARTITIONS), ERR_UNKNOWN_PARTITION);
    assert_int_equal(test_producer_init(&other, LONG_MS), 0);
    assert_int_equal(test_producer_add(&other, "more", 0), ERR_TOO_MANY_TRANSACTIONS);
    assert_int_equal(test_producer_send(&other, "more", 0), ERR_TRANSACTION_UNVERIFIED);
    assert_int_equal(test_producer_init(&third, LONG_MS), ERR_TOO_MANY_TRANSACTIONS);

    run_ms(12000); /* The idle id expires, and the one with an open transaction does not. */
    assert_int_equal(test_producer_describe(&other), ERR_UNKNOWN_TRANSACTION);
    assert_int_equal(test_producer_add(&other, "more", 0), ERR_UNKNOWN_PRODUCER);
    assert_int_equal(test_producer_init(&third, LONG_MS), 0);
    assert_int_equal(test_producer_end(&p, true), 0);
    run_ms(SETTLE_MS);
    write_to(&third, "more");
}

static void set_small_memory(struct node_config *config)
{
    config->transaction_state_partitions = 1;
    config->memory_bytes = 256 << 20;
}

TEST(test_full_share_of_memory_rejects_only_new_ids)
{
    open_cluster(1, TRANSACTION_V2, set_small_memory);
    test_producer_open(&other, cluster, "other", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    for (unsigned i = 0; i < NODES; i++) {
        struct transaction_runtime_options *o = &cluster->nodes[i]->service.transaction_runtime->options;
        assert_int_equal(o->tables_bytes, 16 << 20);
        o->tables_bytes = ID_OVERHEAD_BYTES;
    }
    assert_int_equal(test_producer_init(&other, LONG_MS), ERR_TOO_MANY_TRANSACTIONS);
    begin(LONG_MS);
    assert_int_equal(test_producer_end(&p, true), 0);
}

/* Clients of a new cluster must get no error that is fatal to them. */
TEST(test_new_cluster_never_reports_transactions_as_unsupported)
{
    local_nodes_start_simulated(cluster, 1, NODES);
    int status = ERR_LEADER_NOT_AVAILABLE;
    for (unsigned step = 0; step < 100000 && status == ERR_LEADER_NOT_AVAILABLE; step++) {
        sim_run_for(cluster->sim, NS_PER_MS / 10);
        status = transaction_runtime_require_topic(cluster->nodes[step % NODES]->service.transaction_runtime);
    }
    assert_int_equal(status, 0);
}

/* Every bit of a hash then affects the partition. */
static void use_prime_partition_count(struct node_config *config)
{
    config->transaction_state_partitions = 31;
}

TEST(test_id_maps_to_partition_by_crc32c)
{
    open_cluster(1, TRANSACTION_V2, use_prime_partition_count);
    assert_int_equal(test_producer_init(&p, LONG_MS), 0);
    const struct transaction_runtime *runtime = cluster->nodes[0]->service.transaction_runtime;
    assert_int_equal(transaction_runtime_partition(runtime, "123456789")->index, 0xe3069283 % 31);
    assert_int_equal(transaction_runtime_partition(runtime, "a")->index, 0xc1d04330 % 31);
}
