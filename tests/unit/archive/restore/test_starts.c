/* Tests when a cluster that starts or thaws may serve, given that a standby may have been promoted. */
#include "node/cluster/role/role.h"
#include "node/service/name_gate.h"
#include "tests/unit/archive/restore/fixture.h"

enum { CHECK_MS = 5000 };

static void set_bucket(bool is_down, uint64_t latency_ms)
{
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = latency_ms * ms,
                                                            .latency_max_ns = latency_ms * ms,
                                                            .is_down = is_down});
}

static void kill_nodes(struct local_nodes *c, unsigned first)
{
    for (unsigned i = first; i < c->count; i++)
        local_nodes_kill_node(c, i);
}

static void start_nodes(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i] == NULL)
            start_again(c, i);
}

static void restart(struct local_nodes *c)
{
    kill_nodes(c, 0);
    start_nodes(c);
}

static bool has_active_node(void *data)
{
    const struct local_nodes *c = data;
    for (unsigned i = 0; i < c->count; i++)
        if (cluster_is_active(c->nodes[i]->cluster))
            return true;
    return false;
}

/* Checks after each event that no node would accept a write. */
static void expect_closed(struct local_nodes *c, enum cluster_role role)
{
    assert_false(sim_run_until(c->sim, 4 * CHECK_MS * ms, has_active_node, c));
    assert_int_equal(status_of(c).role, role);
    assert_int_equal(call(c, "createTopic", "{'name': 'stray'}"), ERR_NOT_PRIMARY);
    assert_int_equal(call(c, "putQueue", "{'queue': 'stray'}"), ERR_NOT_PRIMARY);
}

static void open_known_standby(void)
{
    open_standby(&host, 1);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).registration, REGISTRATION_UNCONFIRMED);
    run_ms(&primary, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).registration, REGISTRATION_CONFIRMED);
}

static void promote_host(void)
{
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
}

TEST_FIXTURE(set_up, tear_down);

/* The primary dies before it sees the registration, and its cuts fill several pages of a listing. */
TEST(test_restart_after_promotion_with_slow_bucket_accepts_nothing)
{
    for (unsigned i = 0; i < 110; i++) {
        succeed(&primary, i % 2 == 0 ? "putExchange" : "deleteExchange",
                i % 2 == 0 ? "{'exchange': 'e', 'type': 'fanout'}" : "{'exchange': 'e'}");
        run_ms(&primary, INTERVAL_MS);
    }
    open_standby(&host, 1);
    promote_host();
    set_bucket(false, 2000);
    restart(&primary);
    expect_closed(&primary, ROLE_SUPERSEDED);
    assert_int_equal(call(&primary, "acceptWrites", "{}"), ERR_CONFLICT);
}

TEST(test_restart_in_outage_without_standby_only_delays_requests)
{
    succeed(&primary, "putQueue", "{'queue': 'q'}");
    set_bucket(true, 0);
    static const char *const requests[][2] = {{"publishToQueue", "{'queue': 'q', 'value': 'v'}"},
                                              {"receiveMessages", "{'queue': 'q'}"},
                                              {"createTopic", "{'name': 'u'}"}};
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        restart(&primary);
        assert_false(sim_run_until(primary.sim, (CHECK_MS - 1000) * ms, has_active_node, &primary));
        succeed(&primary, requests[i][0], requests[i][1]);
        assert_true(has_active_node(&primary));
    }
}

static void expect_current_names(struct name_wait *wait, int status)
{
    (void)wait;
    assert_int_equal(status, 0);
}

/* NATS would report to its publishers that the node has no majority. */
TEST(test_node_that_reads_archive_does_not_count_as_cut_off)
{
    static struct name_wait wait;
    set_bucket(true, 0);
    restart(&primary);
    while (!is_serving(primary.nodes[0]))
        run_ms(&primary, 10);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(
            names_await(&primary.nodes[0]->service, &wait, NAMES_PREFERRED, expect_current_names),
            NAMES_PENDING);
        run_ms(&primary, 1000);
    }
}

TEST(test_restart_in_outage_with_standby_waits_for_bucket_or_command)
{
    open_known_standby();
    for (int64_t i = 1; i <= 2; i++) {
        set_bucket(true, 0);
        restart(&primary);
        expect_closed(&primary, ROLE_WAITING);
        assert_int_equal(append(&primary, "early", 0), ERR_NOT_PRIMARY);
        assert_true(local_nodes_metric(&primary, 0, "flotilla_backup_awaited") == 1);
        if (i == 1)
            succeed(&primary, "acceptWrites", "{}");
        else
            set_bucket(false, 0);
        run_ms(&primary, i == 1 ? INTERVAL_MS : BUCKET_PATIENCE_MS);
        assert_int_equal(append(&primary, "late", i * RECORDS), 0);
    }
}

TEST(test_rolling_restart_in_outage_with_standby_continues)
{
    open_known_standby();
    set_bucket(true, 0);
    for (unsigned i = 0; i < primary.count; i++) {
        local_nodes_stop_node(&primary, i, true);
        start_again(&primary, i);
        run_ms(&primary, SETTLE_MS);
        assert_true(cluster_is_active(primary.nodes[i]->cluster));
    }
}

static bool is_first_node_closed(void *data)
{
    return !cluster_is_active(((struct local_nodes *)data)->nodes[0]->cluster);
}

TEST(test_node_without_controller_serves_until_bucket_shows_promotion)
{
    open_known_standby();
    kill_nodes(&primary, 1);
    run_ms(&primary, CHECK_MS);
    assert_false(sim_run_until(primary.sim, 4 * CHECK_MS * ms, is_first_node_closed, &primary));
    promote_host();
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(cluster_role(primary.nodes[0]->cluster), ROLE_SUPERSEDED);
}

static void stall_primary(void)
{
    sim_freeze_all(primary.sim);
    run_ms(&primary, CHECK_MS);
    sim_thaw_all(primary.sim);
}

TEST(test_accepted_writes_outlast_stall_until_bucket_has_responded)
{
    open_known_standby();
    set_bucket(true, 0);
    restart(&primary);
    expect_closed(&primary, ROLE_WAITING);
    succeed(&primary, "acceptWrites", "{}");
    run_ms(&primary, INTERVAL_MS);
    stall_primary();
    run_ms(&primary, 2 * CHECK_MS);
    assert_int_equal(append(&primary, "late", RECORDS), 0);
    set_bucket(false, 0);
    run_ms(&primary, BUCKET_PATIENCE_MS);
    set_bucket(true, 0);
    stall_primary();
    expect_closed(&primary, ROLE_WAITING);
}

TEST(test_node_that_has_seen_promotion_ignores_its_peers)
{
    unsigned node = cluster_controller(primary.nodes[0]->cluster) % primary.count;
    open_known_standby();
    for (unsigned i = 0; i < primary.count; i++)
        sim_bucket_attach(i == node ? store : NULL, primary.hosts[i]);
    run_ms(&primary, INTERVAL_MS);
    promote_host();
    for (unsigned i = 0; i < 2; i++) {
        sim_host_freeze(primary.hosts[node]);
        run_ms(&primary, CHECK_MS);
        sim_host_thaw(primary.hosts[node]);
        run_ms(&primary, SETTLE_MS);
        assert_int_equal(cluster_role(primary.nodes[node]->cluster), ROLE_SUPERSEDED);
        set_bucket(true, 0);
    }
}

TEST(test_slow_download_of_cut_is_no_outage)
{
    open_known_standby();
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.download_ns = (CHECK_MS + 2000) * ms});
    restart(&primary);
    for (unsigned waited_ms = 0; !has_active_node(&primary); waited_ms += 10) {
        assert_true(waited_ms < 3 * CHECK_MS);
        assert_int_equal(status_of(&primary).role, ROLE_PRIMARY);
        run_ms(&primary, 10);
    }
}

TEST(test_node_that_outlives_promotion_clears_no_peer)
{
    kill_nodes(&primary, 1);
    open_standby(&host, 1);
    run_ms(&primary, SETTLE_MS);
    promote_host();
    set_bucket(true, 0);
    run_ms(&primary, SETTLE_MS);
    set_bucket(false, 500);
    start_nodes(&primary);
    expect_closed(&primary, ROLE_SUPERSEDED);
}

TEST(test_site_that_thaws_after_promotion_accepts_nothing)
{
    open_known_standby();
    sim_freeze_all(primary.sim);
    run_ms(&primary, CHECK_MS);
    promote_host();
    sim_thaw_all(primary.sim);
    expect_closed(&primary, ROLE_SUPERSEDED);
}

TEST(test_new_cluster_with_foreign_archive_stays_empty_until_command)
{
    open_cluster(&host, 3);
    expect_closed(&host, ROLE_UNASSIGNED);
    succeed(&host, "acceptWrites", "{}");
    restart(&host);
    run_ms(&host, SETTLE_MS);
    succeed(&host, "createTopic", "{'name': 'u'}");
}

TEST(test_start_as_standby_follows_after_outage_and_ends_with_promotion)
{
    start_as = START_AS_STANDBY;
    set_bucket(true, 0);
    open_cluster(&host, 3);
    expect_closed(&host, ROLE_UNASSIGNED);
    set_bucket(false, 0);
    await_phase(&host, RESTORE_FOLLOWING);
    promote_host();
    succeed(&host, "deleteTopic", "{'topic': 't'}");
    restart(&host);
    run_ms(&host, SETTLE_MS);
    succeed(&host, "createTopic", "{'name': 'u'}");
    set_bucket(true, 0);
    restart(&host);
    expect_closed(&host, ROLE_WAITING);
}

TEST(test_start_as_claims_no_empty_archive)
{
    close_cluster(&primary);
    sim_bucket_destroy(store);
    store = sim_bucket_create();
    for (start_as = START_AS_STANDBY; start_as <= START_AS_RESTORE; start_as++) {
        open_cluster(&host, 1);
        expect_closed(&host, ROLE_UNASSIGNED);
        assert_int_equal(sim_bucket_counts(store).puts, 0);
        close_cluster(&host);
    }
}
