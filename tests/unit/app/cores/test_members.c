/* The membership of hosts with several cores, in the simulator. */
#include "node/app/repair_command.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/nodes/stop_check.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/config/cores.h"
#include "node/monitor/node_health.h"
#include "node/service/metadata_view.h"
#include "node/storage/directory/core_dirs.h"
#include "tests/unit/app/cores/machines.h"
#include "tests/unit/support/certificates.h"
#include "tests/unit/support/local_nodes.h"

/* ---- the life cycle ---- */

TEST_FIXTURE(set_up, tear_down);

TEST(test_cores_are_raised_lowered_and_raised_again)
{
    struct world *w = *state;
    found(w, 3, 1);
    create_orders(w, 3);
    for (const uint32_t *cores = (const uint32_t[]){3, 1, 2, 0}; *cores != 0; cores++) {
        restart(&w->at[2], *cores);
        RUN_UNTIL(w, is_settled(w) &&
                         (*cores == 1 || reconciler_of(cluster_of(w, 2, *cores - 1))->replicas != NULL));
    }
}

/* Its metadata log has secrets that a later erasure would not reach. */
TEST(test_directory_of_a_removed_core_is_deleted)
{
    struct world *w = *state;
    found(w, 3, 3);
    create_orders(w, 3);
    restart(&w->at[2], 2);
    RUN_UNTIL(w, is_settled(w) && core_dirs_list(env_of(&w->at[2]), "/data") == 1 << 1);
}

TEST(test_changes_of_cores_survive_crashes_at_any_step)
{
    struct world *w = *state;
    found(w, 3, 2);
    create_orders(w, 3);
    for (unsigned round = 0; round < 20; round++) {
        struct machine *m = &w->at[1 + sim_random(w->sim, 3)];
        crash(m);
        run_ms(w, sim_random(w->sim, 4) == 0 ? 2000 : 0);
        start(m, 1 + (uint32_t)sim_random(w->sim, 4));
        run_ms(w, sim_random(w->sim, UINT64_C(64) << sim_random(w->sim, 6)));
    }
    RUN_UNTIL(w, is_settled(w));
}

TEST(test_single_host_with_free_ports_and_a_foreign_address_changes_cores)
{
    struct world *w = *state;
    w->at[1].config.peer_port = 0;
    strcpy(w->at[1].config.advertise_host, "outside.example");
    found(w, 1, 3);
    create_orders(w, 1);
    for (const uint32_t *cores = (const uint32_t[]){3, 1, 2, 0}; *cores != 0; cores++) {
        restart(&w->at[1], *cores);
        RUN_UNTIL(w, is_settled(w) && count_led(cluster_of(w, 1, 0), 1) == 9);
    }
}

TEST(test_returning_core_finds_hosts_that_joined_meanwhile)
{
    struct world *w = *state;
    found(w, 1, 1);
    join(w, 2, 2);
    restart(&w->at[2], 1);
    RUN_UNTIL(w, is_settled(w));
    join(w, 3, 2);
    join(w, 4, 1);
    EXPECT_OP(w, 0, cluster_drain_node, 1, true);
    EXPECT_OP(w, 0, cluster_drain_node, 2, true);
    restart(&w->at[2], 2);
    RUN_UNTIL(w, is_settled(w));
}

TEST(test_host_with_a_new_disk_returns_with_fewer_or_more_cores)
{
    struct world *w = *state;
    found(w, 3, 3);
    create_orders(w, 3);
    crash(&w->at[3]);
    w->at[4].config.node_id = w->at[4].config.replaces = 3;
    w->at[4].config.node_id_is_set = true;
    join(w, 4, 2);
    crash(&w->at[4]);
    sim_disk_wipe(w->at[4].sim);
    join(w, 4, 4);
    assert_int_equal(metadata_core_count(cluster_metadata(cluster_of(w, 1, 0)), 3), 4);
}

/* The learners of the metadata log must not keep its two voters from trusting each other. */
TEST(test_one_of_two_hosts_recovers_from_a_lost_disk)
{
    struct world *w = *state;
    found(w, 2, 2);
    create_orders(w, 2);
    crash(&w->at[2]);
    sim_disk_wipe(w->at[2].sim);
    run_ms(w, 5000);
    start(&w->at[2], 2);
    RUN_UNTIL(w, is_settled(w));
}

TEST(test_pair_that_loses_a_disk_before_its_first_election_gets_a_leader)
{
    struct world *w = *state;
    struct cluster_op op = {0};
    found(w, 2, 1);
    struct cluster *c = cluster_of(w, 1, 0);
    cluster_create_topic(c, &op, "orders", 9, 2, NULL, 0, on_done);
    while (metadata_topic(cluster_metadata(c), "orders") == NULL)
        sim_run_for(w->sim, NS_PER_MS / 100);
    crash(&w->at[2]);
    sim_disk_wipe(w->at[2].sim);
    run_ms(w, 5000);
    start(&w->at[2], 1);
    RUN_UNTIL(w, op.data != NULL && is_settled(w) && count_led(c, 1) + count_led(c, 2) == 9);
}

TEST(test_forced_recovery_keeps_metadata_that_only_further_cores_have)
{
    struct world *w = *state;
    struct cluster_op op = {0};
    struct error error;
    found(w, 3, 3);
    sim_loop_freeze(w->at[1].cores[0]->env);
    RUN_UNTIL(w, !cluster_node_alive(cluster_of(w, 2, 0), 1));
    cluster_create_topic(cluster_of(w, 2, 0), &op, "orders", 9, 3, NULL, 0, on_done);
    RUN_UNTIL(w, op.data != NULL);
    assert_int_equal(op.status, 0);
    run_ms(w, 3000);
    for (unsigned i = 1; i <= 3; i++)
        crash(&w->at[i]);
    sim_disk_wipe(w->at[2].sim);
    sim_disk_wipe(w->at[3].sim);
    assert_int_equal(
        repair_command_run(env_of(&w->at[1]), &w->at[1].config, REPAIR_FORCE_RECOVER, NULL, &error), 0);
    sim_host_kill(w->at[1].sim);
    for (unsigned i = 1; i <= 3; i++)
        start(&w->at[i], 3);
    RUN_UNTIL(w, is_settled(w));
    struct cluster *c = cluster_of(w, 1, 0);
    assert_non_null(metadata_topic(cluster_metadata(c), "orders"));
    RUN_UNTIL(w, count_led(c, 1) + count_led(c, 2) + count_led(c, 3) == 9 && peers_of(c)->voters.count == 3);
}

TEST(test_host_moves_to_another_address)
{
    struct world *w = *state;
    found(w, 3, 2);
    crash(&w->at[3]);
    w->at[3].config.peer_port = w->at[3].config.peers[2].port = PEER_PORT + 1;
    start(&w->at[3], 2);
    RUN_UNTIL(w, is_settled(w));
    RUN_UNTIL(w, strcmp(metadata_node(cluster_metadata(cluster_of(w, 1, 1)), node_id_of(3, 1))->peer_address,
                        "n3:9294") == 0);
}

/* ---- operations on a host ---- */

TEST(test_drain_and_stop_check_cover_all_cores)
{
    struct world *w = *state;
    struct stop_check check;
    found(w, 3, 3);
    create_orders(w, 3);
    EXPECT_OP(w, ERR_NOT_FOUND, cluster_drain_node, node_id_of(2, 1), true);
    EXPECT_OP(w, 0, cluster_drain_node, 2, true);
    assert_int_equal(count_led(cluster_of(w, 1, 0), 2), 0);
    RUN_UNTIL(w, cluster_check_stop(cluster_of(w, 1, 1), 3, &check) == 0 && check.blocking == 0);
    crash(&w->at[2]);
    RUN_UNTIL(w, cluster_check_stop(cluster_of(w, 1, 1), 3, &check) == 0 &&
                     check.blocking == 1 + metadata_partition_count(cluster_metadata(cluster_of(w, 1, 1))));
}

TEST(test_decommission_counts_hosts_and_retires_all_cores)
{
    struct world *w = *state;
    found(w, 3, 2);
    create_orders(w, 3);
    EXPECT_OP(w, ERR_NOT_FOUND, cluster_decommission_node, node_id_of(3, 1), DECOMMISSION_START);
    EXPECT_OP(w, ERR_UNSAFE, cluster_decommission_node, 3, DECOMMISSION_START);
    EXPECT_OP(w, 0, cluster_decommission_node, 3, DECOMMISSION_SHRINK);
    RUN_UNTIL(w, w->at[3].status == ERR_NODE_RETIRED);
    crash(&w->at[3]);
    RUN_UNTIL(w, is_settled(w));
    const struct metadata *m = cluster_metadata(cluster_of(w, 1, 0));
    assert_int_equal(metadata_node_count(m), 4);
    assert_int_equal(metadata_topic(m, "orders")->partitions[0].replica_count, 2);
}

TEST(test_smaller_host_replaces_a_dead_one)
{
    struct world *w = *state;
    found(w, 3, 3);
    create_orders(w, 3);
    crash(&w->at[3]);
    w->at[4].config.replaces = 3;
    join(w, 4, 2);
    assert_int_equal(cluster_self(cluster_of(w, 4, 0)), 4);
    RUN_UNTIL(w, is_settled(w) && count_led(cluster_of(w, 1, 0), 4) > 0);
    assert_int_equal(metadata_node_count(cluster_metadata(cluster_of(w, 1, 0))), 8);
}

/* ---- failures ---- */

TEST(test_frozen_loop_loses_its_leaderships_but_its_host_is_not_dead)
{
    struct world *w = *state;
    found(w, 3, 2);
    create_orders(w, 3);
    struct cluster *c = cluster_of(w, 1, 1);
    RUN_UNTIL(w, count_led(c, node_id_of(2, 1)) > 0);
    sim_loop_freeze(w->at[2].cores[1]->env);
    run_ms(w, 1000);
    assert_int_equal(count_led(c, node_id_of(2, 1)), 0);
    sim_loop_freeze(w->at[3].cores[0]->env);
    RUN_UNTIL(w, !cluster_node_alive(cluster_of(w, 1, 0), 3));
    EXPECT_OP(w, ERR_UNSAFE, cluster_remove_dead_node, 3);
}

TEST(test_siblings_confirm_neither_silence_nor_death)
{
    struct world *w = *state;
    found(w, 3, 5);
    restart(&w->at[3], 1);
    RUN_UNTIL(w, is_settled(w));
    sim_link_reject(w->at[1].sim, w->at[2].sim);
    sim_link_reset(w->at[1].sim, w->at[2].sim);
    for (unsigned ms = 0; ms < 3000; ms += STEP_MS) {
        run_ms(w, STEP_MS);
        for (uint32_t pair = 0; pair < 25; pair++) {
            const struct rpc *rpc = w->at[1].cores[pair / 5]->rpc;
            uint32_t peer = node_id_of(2, pair % 5);
            assert_false(rpc_session_has_ended(rpc, peer, rpc_session(w->at[2].cores[pair % 5]->rpc)));
        }
    }
    assert_int_equal(host_of_node(rpc_peer_relay(w->at[1].cores[4]->rpc, node_id_of(2, 3))), 3);
    sim_host_isolate(w->at[1].sim);
    run_ms(w, 2000);
    assert_false(rpc_peer_is_silent(w->at[1].cores[1]->rpc, 3));
}

TEST(test_wrong_clock_is_not_confirmed_by_siblings)
{
    struct world *w = *state;
    found(w, 3, 2);
    sim_host_step_wall_clock(w->at[3].sim, 3600 * 1000);
    restart(&w->at[3], 2);
    RUN_UNTIL(w, is_settled(w));
    run_ms(w, 2000);
    assert_true(cluster_clock_skewed(cluster_of(w, 3, 1)));
    assert_true(cluster_time_is_agreed(cluster_of(w, 3, 1)));
    assert_false(cluster_clock_skewed(cluster_of(w, 1, 1)));
}

TEST(test_slow_disk_is_found_although_most_nodes_share_it)
{
    struct world *w = *state;
    found(w, 3, 1);
    restart(&w->at[3], 5);
    RUN_UNTIL(w, is_settled(w));
    sim_disk_latency(w->at[3].sim, 200 * NS_PER_MS, 200 * NS_PER_MS);
    RUN_UNTIL(w, cluster_node_disk_is_slow(cluster_of(w, 1, 0), node_id_of(3, 4)));
}

/* ---- identity ---- */

/* Returns true if core 0 of machine 1 accepts a link from another process, on `from`, that claims this id. */
static bool accepts(struct world *w, struct machine *from, uint32_t id)
{
    const struct node *own = from->cores[0];
    const struct rpc_options options = {.env = sim_host_add_loop(from->sim),
                                        .logger = own->logger,
                                        .cluster_id = own->config.cluster_id,
                                        .node_id = id,
                                        .security = own->config.security.peer_security,
                                        .keyring = own->keyring};
    struct rpc *rpc = rpc_create(&options);
    rpc_set_peer(rpc, id, sim_host_name(from->sim), 1, 0);
    rpc_set_peer(rpc, 1, "n1", PEER_PORT, 0);
    run_ms(w, 1000);
    return rpc_peer_is_up(rpc, 1);
}

TEST(test_local_process_cannot_pass_as_a_core)
{
    struct world *w = *state;
    found(w, 1, 2);
    assert_false(accepts(w, &w->at[1], node_id_of(1, 2)));
}

static void close_to_local_users(struct node_config *c)
{
    c->cores = 2;
    c->security.insecure = false;
    strcpy(c->listen_host, "127.0.0.1");
}

TEST_WITH(test_cores_link_without_credentials_under_access_control, NULL, NULL)
{
    static struct local_nodes cluster;
    local_nodes_open_with_users(&cluster, 1, 1, (const char *[]){NULL}, close_to_local_users);
    assert_true(rpc_peer_is_up(cluster.nodes[0]->rpc, node_id_of(1, 1)));
    local_nodes_close(&cluster);
}

TEST(test_certificate_is_valid_for_the_cores_of_its_host_only)
{
    struct world *w = *state;
    struct certificate ca, own;
    char names[64];
    certificate_create(&ca, NULL, &(struct certificate_options){.subject = "/CN=ca", .is_authority = true});
    for (unsigned i = 1; i <= 3; i++) {
        struct security_config *s = &w->at[i].config.security;
        struct env *env = env_of(&w->at[i]);
        sprintf(names, "URI:flotilla://test/node/%u", i);
        certificate_create(&own, &ca, &(struct certificate_options){.names = names});
        certificate_write_file(env, strcpy(s->peer_cert_file, "/cert"), own.pem);
        certificate_write_file(env, strcpy(s->peer_key_file, "/key"), own.key_pem);
        certificate_write_file(env, strcpy(s->peer_ca_file, "/ca"), ca.pem);
        s->peer_security = PEER_SECURITY_REQUIRE;
        strcpy(w->at[i].config.cluster_id, "test");
    }
    found(w, 3, 2);
    assert_true(accepts(w, &w->at[2], node_id_of(2, 5)));
    assert_false(accepts(w, &w->at[2], node_id_of(3, 5)));
}

/* ---- cost ---- */

static uint64_t count_idle_syncs(struct world *w)
{
    run_ms(w, 2000);
    uint64_t before = sim_disk_sync_count(w->at[3].sim);
    run_ms(w, 6000);
    return sim_disk_sync_count(w->at[3].sim) - before;
}

TEST(test_idle_host_probes_its_disk_once_for_all_cores)
{
    struct world *w = *state;
    found(w, 3, 1);
    uint64_t with_one = count_idle_syncs(w);
    restart(&w->at[3], 4);
    RUN_UNTIL(w, is_settled(w));
    run_ms(w, 60000); /* Each core saves its own new generation, and then those of its peers. */
    assert_true(count_idle_syncs(w) < 2 * with_one);
}

TEST(test_idle_cores_without_a_common_partition_send_little)
{
    struct world *w = *state;
    unsigned hosts = getenv("HOSTS") != NULL ? (unsigned)atoi(getenv("HOSTS")) : 3;
    found(w, 3, CORES);
    for (unsigned i = 4; i <= hosts; i++) {
        w->at[i].config.join[w->at[i].config.join_count++] = (struct address){"n1", PEER_PORT};
        start(&w->at[i], CORES);
    }
    RUN_UNTIL(w, is_settled(w));
    run_ms(w, 6000);
    const struct sim_host *last = w->at[hosts].sim;
    uint64_t bytes = sim_host_received_bytes(last), iterations = sim_host_iterations(last);
    run_ms(w, 5000);
    bytes = (sim_host_received_bytes(last) - bytes) / 5;
    print_message("%u hosts: %llu bytes and %llu iterations per second and host\n", hosts,
                  (unsigned long long)bytes,
                  (unsigned long long)(sim_host_iterations(last) - iterations) / 5);
    assert_true(bytes < 22000 * hosts); /* Heartbeats between all cores would take 38,000. */
}

static bool reports_limited_cores(const struct node *n)
{
    static struct problem_list list;
    node_health_problems(&n->monitoring, &list);
    return list.count == 1 && strcmp(list.items[0].code, "cores_limited") == 0;
}

TEST(test_host_with_too_few_files_for_its_links_stops_or_warns)
{
    struct world *w = *state;
    struct machine *m = &w->at[4];
    struct error error;
    found(w, 3, 6);
    m->config.file_limit = FILE_LIMIT_MIN;
    m->config.join[m->config.join_count++] = (struct address){"n1", PEER_PORT};
    start(m, 1);
    RUN_UNTIL(w, m->status == ERR_INVALID_CONFIG);
    run_ms(w, 200);
    crash(m);
    assert_int_equal(config_choose_cores(env_of(m), &m->config, 1, &error), ERR_INVALID_CONFIG);
    assert_non_null(strstr(error.message, "needs at least 166 to connect to the cluster's 19 cores"));

    m->config.file_limit = 19 * 128 - 1;
    start(m, 1);
    RUN_UNTIL(w, is_settled(w) && reports_limited_cores(m->cores[0]));
    m->config.file_limit++;
    restart(m, 1);
    RUN_UNTIL(w, is_settled(w));
    assert_false(reports_limited_cores(m->cores[0]));
}

TEST(test_large_cluster_notices_a_frozen_leader_and_nothing_else)
{
    struct world *w = *state;
    found(w, 3, 6);
    create_orders(w, 3);
    struct cluster *c = cluster_of(w, 1, 1);
    for (unsigned ms = 0; ms < 15000; ms += 50) {
        run_ms(w, 50);
        for (uint32_t pair = 0; pair < 36; pair++)
            assert_false(rpc_peer_is_silent(w->at[1].cores[pair / 6]->rpc, node_id_of(2, pair % 6)));
    }
    uint32_t core = 1;
    while (count_led(c, node_id_of(2, core)) == 0)
        assert_true(++core < 6);
    sim_loop_freeze(w->at[2].cores[core]->env);
    run_ms(w, 1000);
    assert_int_equal(count_led(c, node_id_of(2, core)), 0);
    for (uint32_t other = 0; other < 6; other++)
        RUN_UNTIL(w, !cluster_node_alive(cluster_of(w, 1, other), node_id_of(2, core)));
}
