/* The membership of hosts with several cores, in the simulator. Machine i has the name "n<i>". */
#include "node/app/host.h"
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/internal.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/nodes/stop_check.h"
#include "proto/error.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/keys/certificates.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { MACHINES = 4, CORES = 8, PEER_PORT = 9292, PENDING = 1, PATIENCE_S = 60, STEP_MS = 10 };

struct machine {
    struct sim_host *sim;
    struct node_config config;
    struct node_join *join;
    struct host *host;
    struct node *cores[CORES];
    int status; /* PENDING during a join, and afterwards the error of the join or of the host. */
};

struct world {
    struct sim *sim;
    struct machine at[MACHINES + 1]; /* Entry 0 is unused. */
};

#define RUN_UNTIL(w, condition)                                                                              \
    for (unsigned ms_ = 0; !(condition); ms_ += STEP_MS) {                                                   \
        assert_true(ms_ < PATIENCE_S * 1000);                                                                \
        run_ms(w, STEP_MS);                                                                                  \
    }

/* ---- processes ---- */

static struct env *env_of(struct machine *m)
{
    return sim_host_env(m->sim) != NULL ? sim_host_env(m->sim) : sim_host_restart(m->sim);
}

static struct env *open_loop(void *data, uint32_t core)
{
    (void)core;
    return sim_host_add_loop(((struct machine *)data)->sim);
}

static void on_node_started(void *data, uint32_t core, struct node *n)
{
    ((struct machine *)data)->cores[core] = n;
}

static void on_node_stopping(void *data, uint32_t core, struct node *n)
{
    (void)n;
    on_node_started(data, core, NULL);
}

static void on_result(void *data, int status, const char *message)
{
    struct machine *m = data;
    m->join = NULL;
    m->status = status;
    if (status != 0 && status != ERR_NODE_RETIRED)
        fail_msg("%s", message);
}

static void start(struct machine *m, uint32_t cores)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop,
                                                    .node_started = on_node_started,
                                                    .node_stopping = on_node_stopping,
                                                    .fatal = on_result};
    char message[1024];
    struct env *env = env_of(m);
    m->config.cores = cores;
    m->status = node_must_join(env, &m->config) ? PENDING : 0;
    if (m->status == PENDING
            ? node_join_start(env, &m->config, &m->join, on_result, m, message, sizeof message)
            : host_start(env, &m->config, &callbacks, m, &m->host, message, sizeof message))
        fail_msg("%s", message);
}

static void crash(struct machine *m)
{
    sim_host_crash(m->sim);
    for (unsigned core = 0; core < CORES; core++)
        assert_unregister_logger(m->cores[core] != NULL ? node_logger(m->cores[core]) : NULL);
    memset(m->cores, 0, sizeof m->cores);
    m->host = NULL;
}

static void restart(struct machine *m, uint32_t cores)
{
    crash(m);
    start(m, cores);
}

static void run_ms(struct world *w, uint64_t ms)
{
    bool was_joining[MACHINES + 1];
    for (unsigned i = 1; i <= MACHINES; i++)
        was_joining[i] = w->at[i].join != NULL;
    sim_run_for(w->sim, ms * NS_PER_MS);
    for (unsigned i = 1; i <= MACHINES; i++)
        if (was_joining[i] && w->at[i].status == 0)
            start(&w->at[i], w->at[i].config.cores);
}

/* ---- the cluster ---- */

static struct cluster *cluster_of(struct world *w, unsigned i, unsigned core)
{
    return w->at[i].cores[core]->cluster;
}

/* Returns true if the node is ready, knows and reaches exactly the wanted cores, and only hosts vote. */
static bool is_settled_at(struct world *w, struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    char reason[400];
    unsigned members;
    if (!cluster_ready(c, reason, sizeof reason) || metadata_move_count(m) > 0 ||
        cluster_peer_count(c) != metadata_node_count(m))
        return false;
    (void)raft_group_replicas(c->metadata_log.group, &members);
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        const struct node_meta *node = metadata_node(m, cluster_peer_at(c, i).id);
        if (node == NULL || node->state != NODE_ACTIVE || !cluster_node_alive(c, node->id))
            return false;
        assert_false(core_of_node(node->id) != 0 && cluster_node_votes(c, node->id));
    }
    for (unsigned i = 1; i <= MACHINES; i++)
        if (w->at[i].host != NULL &&
            metadata_core_count(m, cluster_self(cluster_of(w, i, 0))) != w->at[i].config.cores)
            return false;
    return members == metadata_node_count(m);
}

static bool is_settled(struct world *w)
{
    for (struct machine *m = w->at + 1; m <= w->at + MACHINES; m++) {
        for (unsigned core = 0; m->host != NULL && core < CORES; core++)
            if ((m->cores[core] != NULL) != (core < m->config.cores) ||
                (m->cores[core] != NULL && !is_settled_at(w, m->cores[core]->cluster)))
                return false;
        if (m->status == PENDING)
            return false;
    }
    return true;
}

static void found(struct world *w, unsigned count, uint32_t cores)
{
    for (unsigned i = 1; i <= count; i++) {
        struct node_config *c = &w->at[i].config;
        c->node_id = i;
        for (c->peer_count = 0; count > 1 && c->peer_count < count; c->peer_count++) {
            c->peers[c->peer_count] = (struct config_peer){.id = c->peer_count + 1, .port = PEER_PORT};
            sprintf(c->peers[c->peer_count].host, "n%u", c->peer_count + 1);
        }
        start(&w->at[i], cores);
    }
    RUN_UNTIL(w, is_settled(w));
}

static void join(struct world *w, unsigned i, uint32_t cores)
{
    struct node_config *c = &w->at[i].config;
    c->join[0] = (struct address){"n1", PEER_PORT};
    c->join_count = 1;
    start(&w->at[i], cores);
    RUN_UNTIL(w, is_settled(w));
}

static void on_done(struct cluster_op *op)
{
    op->data = op;
}

#define EXPECT_OP(w, expected, function, ...)                                                                \
    do {                                                                                                     \
        struct cluster_op op_ = {0};                                                                         \
        function(cluster_of(w, 1, 0), &op_, __VA_ARGS__, 0, on_done);                                        \
        RUN_UNTIL(w, op_.data != NULL);                                                                      \
        assert_int_equal(op_.status, expected);                                                              \
    } while (0)

static void create_orders(struct world *w, uint32_t replicas)
{
    EXPECT_OP(w, 0, cluster_create_topic, "orders", 9, replicas, NULL, 0);
    RUN_UNTIL(w, is_settled(w));
}

/* Returns the number of the topic's partitions that the nodes `id`, or without a core all of a host, lead. */
static unsigned count_led(struct cluster *c, uint32_t id)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(c), "orders");
    unsigned count = 0;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t leader = cluster_leader(c, topic->partitions[i].raft_group_id, NULL);
        count += leader == id || host_of_node(leader) == id;
    }
    return count;
}

static int set_up(void **state)
{
    struct world *w = *state = calloc(1, sizeof *w);
    w->sim = sim_create(getenv("SEED") != NULL ? strtoull(getenv("SEED"), NULL, 10) : 1);
    for (unsigned i = 1; i <= MACHINES; i++) {
        struct node_config *c = &w->at[i].config;
        config_defaults(c);
        c->http_off = c->security.insecure = true;
        c->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_INFO : LOG_ERROR;
        c->memory_bytes = UINT64_C(4) << 30;
        c->offsets_partitions = 1;
        c->disk_reserve_bytes = 256 * 1024;
        c->peer_port = PEER_PORT;
        strcpy(c->data_dir, "/data");
        sprintf(c->listen_host, "n%u", i);
        w->at[i].sim = sim_host_create(w->sim, c->listen_host);
    }
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    for (unsigned i = 1; i <= MACHINES; i++)
        if (w->at[i].host != NULL)
            crash(&w->at[i]);
    sim_destroy(w->sim);
    free(w);
    return 0;
}

/* ---- the life cycle ---- */

static void test_cores_are_raised_lowered_and_raised_again(void **state)
{
    struct world *w = *state;
    found(w, 3, 1);
    create_orders(w, 3);
    for (const uint32_t *cores = (const uint32_t[]){3, 1, 2, 0}; *cores != 0; cores++) {
        restart(&w->at[2], *cores);
        RUN_UNTIL(w, is_settled(w) &&
                         (*cores == 1 || cluster_of(w, 2, *cores - 1)->reconciler.replicas != NULL));
    }
}

static void test_changes_of_cores_survive_crashes_at_any_step(void **state)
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

static void test_single_host_with_free_ports_and_a_foreign_address_changes_cores(void **state)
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

static void test_returning_core_finds_hosts_that_joined_meanwhile(void **state)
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

static void test_host_with_a_new_disk_returns_with_fewer_or_more_cores(void **state)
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
static void test_one_of_two_hosts_recovers_from_a_lost_disk(void **state)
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

static void test_host_moves_to_another_address(void **state)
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

static void test_drain_and_stop_check_cover_all_cores(void **state)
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

static void test_decommission_counts_hosts_and_retires_all_cores(void **state)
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

static void test_smaller_host_replaces_a_dead_one(void **state)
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

static void test_frozen_loop_loses_its_leaderships_but_its_host_is_not_dead(void **state)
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

static void test_siblings_confirm_neither_silence_nor_death(void **state)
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

static void test_wrong_clock_is_not_confirmed_by_siblings(void **state)
{
    struct world *w = *state;
    found(w, 3, 2);
    sim_host_step_wall_clock(w->at[3].sim, 3600 * 1000);
    restart(&w->at[3], 2);
    RUN_UNTIL(w, is_settled(w));
    run_ms(w, 2000);
    assert_false(cluster_clock_trusted(cluster_of(w, 3, 1)));
    assert_true(cluster_time_is_agreed(cluster_of(w, 3, 1)));
    assert_true(cluster_clock_trusted(cluster_of(w, 1, 1)));
}

static void test_slow_disk_is_found_although_most_nodes_share_it(void **state)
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

static void test_local_process_cannot_pass_as_a_core(void **state)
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

static void test_cores_link_without_credentials_under_access_control(void **state)
{
    (void)state;
    static struct local_nodes cluster;
    local_nodes_open_with_users(&cluster, 1, 1, (const char *[]){NULL}, close_to_local_users);
    assert_true(rpc_peer_is_up(cluster.nodes[0]->rpc, node_id_of(1, 1)));
    local_nodes_close(&cluster);
}

static void test_certificate_is_valid_for_the_cores_of_its_host_only(void **state)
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

static void test_idle_host_probes_its_disk_once_for_all_cores(void **state)
{
    struct world *w = *state;
    found(w, 3, 1);
    uint64_t with_one = count_idle_syncs(w);
    restart(&w->at[3], 4);
    RUN_UNTIL(w, is_settled(w));
    run_ms(w, 15000);
    assert_true(count_idle_syncs(w) < 2 * with_one);
}

int main(int argc, char **argv)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_cores_are_raised_lowered_and_raised_again),
        TEST(test_changes_of_cores_survive_crashes_at_any_step),
        TEST(test_single_host_with_free_ports_and_a_foreign_address_changes_cores),
        TEST(test_returning_core_finds_hosts_that_joined_meanwhile),
        TEST(test_host_with_a_new_disk_returns_with_fewer_or_more_cores),
        TEST(test_one_of_two_hosts_recovers_from_a_lost_disk),
        TEST(test_host_moves_to_another_address),
        TEST(test_drain_and_stop_check_cover_all_cores),
        TEST(test_decommission_counts_hosts_and_retires_all_cores),
        TEST(test_smaller_host_replaces_a_dead_one),
        TEST(test_frozen_loop_loses_its_leaderships_but_its_host_is_not_dead),
        TEST(test_siblings_confirm_neither_silence_nor_death),
        TEST(test_wrong_clock_is_not_confirmed_by_siblings),
        TEST(test_slow_disk_is_found_although_most_nodes_share_it),
        TEST(test_local_process_cannot_pass_as_a_core),
        cmocka_unit_test(test_cores_link_without_credentials_under_access_control),
        TEST(test_certificate_is_valid_for_the_cores_of_its_host_only),
        TEST(test_idle_host_probes_its_disk_once_for_all_cores),
    };
    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
