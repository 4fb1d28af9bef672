/* Nodes that join a cluster, on simulated hosts. Host i has the name "n<i>". */
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/rpc/join.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { HOSTS = 8, PEER_PORT = 9292, PENDING = 1, PATIENCE_S = 30 };

struct host {
    struct sim_host *host;
    struct node_config config;
    struct node_join *join;
    struct node *node;
    int status; /* The result of the join, or PENDING. */
    struct error error;
};

struct world {
    struct sim *sim;
    struct host hosts[HOSTS + 1]; /* Entry 0 is unused. */
};

#define RUN_UNTIL(w, condition)                                                                              \
    for (unsigned ms_ = 0; !(condition); ms_++) {                                                            \
        assert_true(ms_ < PATIENCE_S * 1000);                                                                \
        run_for(w, NS_PER_MS);                                                                               \
    }

static void on_joined(void *data, int status, const char *message)
{
    struct host *h = data;
    h->join = NULL;
    h->status = status;
    snprintf(h->error.message, sizeof h->error.message, "%s", message);
}

static struct env *env_of(struct host *h)
{
    return sim_host_env(h->host) != NULL ? sim_host_env(h->host) : sim_host_restart(h->host);
}

/* Does what flotillad does. Returns the error of a start that fails immediately. */
static int start(struct host *h)
{
    struct env *env = env_of(h);
    if (!node_must_join(env, &h->config))
        return h->status = node_start(env, &h->config, &h->node, &h->error);
    h->status = PENDING;
    return node_join_start(env, &h->config, &h->join, on_joined, h, &h->error);
}

static void run_for(struct world *w, uint64_t ns)
{
    bool was_joining[HOSTS + 1];
    for (unsigned i = 1; i <= HOSTS; i++)
        was_joining[i] = w->hosts[i].join != NULL;
    sim_run_for(w->sim, ns);
    for (unsigned i = 1; i <= HOSTS; i++)
        if (was_joining[i] && w->hosts[i].status == 0)
            assert_int_equal(start(&w->hosts[i]), 0);
}

static void crash(struct host *h)
{
    sim_host_crash(h->host);
    assert_unregister_logger(h->node != NULL ? node_logger(h->node) : NULL);
    h->node = NULL;
    h->join = NULL;
}

static void configure(struct host *h)
{
    struct node_config *c = &h->config;
    config_defaults(c, &built_protocols);
    c->leader_return_delay_ms = 0;
    c->http_off = c->security.insecure = true;
    c->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_DEBUG : LOG_ERROR;
    c->memory_bytes = UINT64_C(1) << 30;
    c->offsets_partitions = 1;
    c->disk_reserve_bytes = 256 * 1024;
    c->peer_port = PEER_PORT;
    strcpy(c->data_dir, "/data");
    strcpy(c->listen_host, sim_host_name(h->host));
}

/* Returns host `i`, configured to join through host `member`. */
static struct host *joiner(struct world *w, unsigned i, unsigned member)
{
    struct host *h = &w->hosts[i];
    configure(h);
    h->config.join[h->config.join_count++] = (struct address){.port = PEER_PORT};
    sprintf(h->config.join[0].host, "n%u", member);
    return h;
}

static struct host *with_id(struct host *h, uint32_t id)
{
    h->config.node_id = id;
    h->config.node_id_is_set = true;
    return h;
}

static bool is_ready(struct host *h)
{
    char reason[400];
    return h->node != NULL && h->node->cluster != NULL &&
           cluster_ready(h->node->cluster, reason, sizeof reason);
}

static const struct metadata *metadata_of(struct world *w, unsigned i)
{
    return cluster_metadata(w->hosts[i].node->cluster);
}

static struct world *create_world(uint64_t seed)
{
    struct world *w = calloc(1, sizeof *w);
    w->sim = sim_create(seed);
    for (unsigned i = 1; i <= HOSTS; i++) {
        char name[8];
        sprintf(name, "n%u", i);
        w->hosts[i].host = sim_host_create(w->sim, name);
        configure(&w->hosts[i]);
    }
    return w;
}

static void found(struct world *w, unsigned count)
{
    for (unsigned i = 1; i <= count; i++) {
        struct node_config *c = &w->hosts[i].config;
        c->node_id = i;
        for (c->peer_count = 0; c->peer_count < count; c->peer_count++) {
            c->peers[c->peer_count] = (struct config_peer){.id = c->peer_count + 1, .port = PEER_PORT};
            sprintf(c->peers[c->peer_count].host, "n%u", c->peer_count + 1);
        }
        assert_int_equal(start(&w->hosts[i]), 0);
    }
    for (unsigned i = 1; i <= count; i++)
        RUN_UNTIL(w, is_ready(&w->hosts[i]));
}

static int set_up_empty(void **state)
{
    *state = create_world(1);
    return 0;
}

static int set_up_three(void **state)
{
    found(*state = create_world(1), 3);
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    for (unsigned i = 1; i <= HOSTS; i++)
        if (w->hosts[i].node != NULL)
            crash(&w->hosts[i]);
    sim_destroy(w->sim);
    free(w);
    return 0;
}

TEST_FIXTURE(set_up_three, tear_down);

/* Returns the node's id once it is active. */
static uint32_t await_active(struct world *w, struct host *h)
{
    RUN_UNTIL(w, h->status < 0 || is_ready(h));
    if (h->status < 0)
        fail_msg("%s", h->error.message);
    uint32_t id = cluster_self(h->node->cluster);
    assert_int_equal(metadata_node(cluster_metadata(h->node->cluster), id)->state, NODE_ACTIVE);
    return id;
}

static uint32_t join(struct world *w, struct host *h)
{
    assert_int_equal(start(h), 0);
    return await_active(w, h);
}

static void assert_rejected(struct world *w, struct host *h, int status, const char *text)
{
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, h->status != PENDING);
    assert_int_equal(h->status, status);
    if (strstr(h->error.message, text) == NULL)
        fail_msg("%s", h->error.message);
}

/* ---- ids ---- */

TEST(test_concurrent_joins_get_different_ids)
{
    struct world *w = *state;
    unsigned ids = 0;
    for (unsigned i = 4; i <= 8; i++)
        assert_int_equal(start(joiner(w, i, i % 3 + 1)), 0);
    for (unsigned i = 4; i <= 8; i++)
        ids |= 1u << await_active(w, &w->hosts[i]);
    assert_int_equal(ids, 0x1f0);
    assert_string_equal(w->hosts[8].node->config.cluster_id, w->hosts[1].node->config.cluster_id);
}

TEST(test_unused_explicit_id_is_honoured)
{
    struct world *w = *state;
    assert_int_equal(join(w, with_id(joiner(w, 4, 1), 40)), 40);
    assert_int_equal(join(w, joiner(w, 5, 4)), 41);
}

/* The delays span the exchange, the first start and the activation. */
TEST_WITH(test_crash_at_any_step_leaves_one_new_node, NULL, NULL)
{
    for (unsigned step = 0; step < 24; step++) {
        struct world *w = create_world(step + 1);
        found(w, 3);
        struct host *h = joiner(w, 4, 2);
        struct host *victim = step % 2 == 0 ? h : &w->hosts[cluster_controller(w->hosts[1].node->cluster)];
        assert_int_equal(start(h), 0);
        for (unsigned i = 0; i < 1 + step * step / 4; i++)
            run_for(w, 250 * 1000);
        crash(victim);
        assert_int_equal(start(victim), 0);
        assert_int_equal(await_active(w, h), 4);
        assert_int_equal(metadata_node_count(metadata_of(w, 4)), 4);
        tear_down((void **)&w);
    }
}

TEST(test_lost_response_gives_the_same_id_at_another_address)
{
    struct world *w = *state;
    struct host *h = joiner(w, 4, 2);
    assert_int_equal(start(h), 0);
    sim_run_for(w->sim, 100 * NS_PER_MS);
    assert_int_equal(h->status, 0);
    crash(h);
    assert_int_equal(sim_disk_lose_file(h->host, "/data/identity"), 0);
    crash(&w->hosts[5]);
    sim_disk_copy(w->hosts[5].host, h->host);
    assert_rejected(w, with_id(joiner(w, 5, 1), 9), ERR_CONFLICT, "has begun to join as node 4");
    assert_int_equal(join(w, joiner(w, 5, 1)), 4);
    assert_string_equal(metadata_node(metadata_of(w, 5), 4)->peer_address, "n5:9292");
}

TEST(test_node_stays_joining_until_it_has_copied_the_metadata)
{
    struct world *w = *state;
    struct host *h = joiner(w, 4, 1);
    char reason[400];
    assert_int_equal(start(h), 0);
    sim_run_for(w->sim, 100 * NS_PER_MS);
    sim_disk_latency(h->host, NS_PER_S, NS_PER_S);
    assert_int_equal(start(h), 0);
    do {
        const Flotilla__NodeRecord *record = metadata_node(metadata_of(w, 1), 4);
        assert_int_equal(record->state, NODE_JOINING);
        assert_int_equal(record->n_listeners, 0);
        assert_false(cluster_ready(h->node->cluster, reason, sizeof reason));
        run_for(w, 10 * NS_PER_MS);
    } while (strstr(reason, "it copies the metadata") == NULL);
    sim_disk_latency(h->host, NS_PER_MS, NS_PER_MS);
    assert_int_equal(await_active(w, h), 4);
}

TEST(test_join_waits_for_a_controller_and_can_be_canceled)
{
    struct world *w = *state;
    struct host *patient = joiner(w, 4, 1), *canceled = joiner(w, 5, 1);
    crash(&w->hosts[2]);
    crash(&w->hosts[3]);
    run_for(w, 5 * NS_PER_S);
    assert_int_equal(start(patient), 0);
    assert_int_equal(start(canceled), 0);
    run_for(w, 20 * NS_PER_S);
    assert_int_equal(patient->status, PENDING);
    node_join_cancel(canceled->join);
    RUN_UNTIL(w, canceled->status == ERR_CANCELED);
    run_for(w, 5 * NS_PER_S);
    assert_int_equal(start(&w->hosts[2]), 0);
    assert_int_equal(await_active(w, patient), 4);
}

/* ---- lost nodes ---- */

TEST(test_node_with_lost_disk_at_a_new_address_needs_replaces)
{
    struct world *w = *state;
    crash(&w->hosts[3]); /* The links to it stay up for some seconds. */
    struct host *h = with_id(joiner(w, 4, 1), 3);
    assert_rejected(w, h, ERR_CONFLICT, "add --replaces 3");
    assert_string_equal(metadata_node(metadata_of(w, 1), 3)->peer_address, "n3:9292");
    h->config.replaces = 3;
    assert_int_equal(join(w, h), 3);
    const Flotilla__NodeRecord *record = metadata_node(metadata_of(w, 4), 3);
    assert_string_equal(record->peer_address, "n4:9292");
    assert_int_equal(record->directory_id, data_dir_directory_id(w->hosts[4].node->data_dir));
    assert_int_equal(metadata_node_count(metadata_of(w, 4)), 3);
}

/* Gives host `i` the settings of founder 3, with its own address. */
static struct host *twin_of_3(struct world *w, unsigned i)
{
    struct host *h = &w->hosts[i];
    h->config = w->hosts[3].config;
    strcpy(h->config.listen_host, sim_host_name(h->host));
    strcpy(h->config.peers[2].host, sim_host_name(h->host));
    return h;
}

static int expulsion_of(const struct host *h)
{
    return h->node->cluster != NULL ? peers_of(h->node->cluster)->expulsion : 0;
}

TEST(test_empty_founder_at_a_new_address_needs_replaces)
{
    struct world *w = *state;
    struct host *h = twin_of_3(w, 4);
    strcpy(h->config.cluster_id, w->hosts[3].node->config.cluster_id);
    crash(&w->hosts[3]);
    run_for(w, 5 * NS_PER_S);
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, expulsion_of(h) != 0);
    assert_non_null(strstr(peers_of(h->node->cluster)->expulsion_reason, "add --replaces 3"));
    assert_int_equal(metadata_version(metadata_of(w, 4)), 0);

    crash(h);
    h->config.replaces = 3;
    assert_int_equal(join(w, h), 3);
}

TEST(test_empty_founder_is_not_accepted_at_an_address_from_the_settings)
{
    struct world *w = *state;
    struct host *h = twin_of_3(w, 4);
    strcpy(h->config.cluster_id, w->hosts[3].node->config.cluster_id);
    crash(&w->hosts[3]);
    crash(&w->hosts[1]);
    w->hosts[1].config.peers[2] = h->config.peers[2];
    assert_int_equal(join(w, &w->hosts[1]), 1);
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, expulsion_of(h) != 0);
    assert_false(rpc_peer_is_up(w->hosts[1].node->rpc, 3));
}

TEST(test_empty_founder_adopts_the_cluster_id_after_peers_have_changed)
{
    struct world *w = *state;
    struct host *h = twin_of_3(w, 4);
    crash(&w->hosts[3]);
    crash(h);
    sim_disk_swap(w->hosts[3].host, h->host);
    assert_int_equal(join(w, h), 3);
    run_for(w, 2 * NS_PER_S);

    crash(h);
    sim_disk_wipe(h->host);
    assert_int_equal(start(h), 0);
    assert_string_not_equal(h->node->config.cluster_id, w->hosts[1].node->config.cluster_id);
    RUN_UNTIL(w, is_ready(h));
    crash(h);
    assert_int_equal(join(w, h), 3);
}

static void on_created(struct cluster_op *op)
{
    op->data = op;
}

static size_t open_losses(struct world *w)
{
    return known_losses_open(metadata_of(w, 1), NULL);
}

/* Moves the disk of founder 3, which has an only replica, to host 4, and starts host 3 without it. Returns
 * true if the replica runs there. */
static bool empty_node_runs_only_replica(struct world *w, enum sabotage sabotage)
{
    struct cluster_op op = {0};
    struct host *h = &w->hosts[3];
    cluster_create_topic(h->node->cluster, &op, "t", 3, 1, NULL, 0, on_created);
    RUN_UNTIL(w, op.data != NULL);
    run_for(w, 2 * NS_PER_S);
    const struct partition_meta *p = metadata_topic(metadata_of(w, 1), "t")->partitions;
    while (p->replicas[0] != 3)
        p++;
    uint64_t raft_group_id = p->raft_group_id;

    crash(h);
    crash(&w->hosts[4]);
    sim_disk_swap(h->host, w->hosts[4].host);
    env_of(h)->sabotage = sabotage;
    assert_int_equal(join(w, h), 3);
    run_for(w, 5 * NS_PER_S);
    return consensus_group(h->node->consensus, raft_group_id) != NULL;
}

TEST(test_empty_node_yields_to_the_directory_with_an_only_replica)
{
    struct world *w = *state;
    assert_false(empty_node_runs_only_replica(w, SABOTAGE_NONE));
    crash(&w->hosts[3]);
    assert_int_equal(join(w, &w->hosts[3]), 3);
    run_for(w, 5 * NS_PER_S);
    assert_int_equal(open_losses(w), 1);

    struct host *former = twin_of_3(w, 4);
    assert_int_equal(start(former), 0);
    RUN_UNTIL(w, expulsion_of(&w->hosts[3]) != 0);
    crash(&w->hosts[3]);
    RUN_UNTIL(w, is_ready(former) && open_losses(w) == 0);
    assert_int_equal(expulsion_of(former), 0);
}

/* Moves the disk of founder 3, which has one of two replicas, to host 4, and starts host 3 without it. */
static void start_3_without_its_replica(struct world *w, bool has_source)
{
    struct cluster_op op = {0};
    struct host *h = &w->hosts[3];
    cluster_create_topic(h->node->cluster, &op, "t", 3, 2, NULL, 0, on_created);
    RUN_UNTIL(w, op.data != NULL);
    run_for(w, 2 * NS_PER_S);

    crash(h);
    crash(&w->hosts[4]);
    sim_disk_swap(h->host, w->hosts[4].host);
    const struct partition_meta *partitions = metadata_topic(metadata_of(w, 1), "t")->partitions;
    for (unsigned i = 0; i < 3 * 2 && !has_source; i++) {
        struct raft_group *g =
            consensus_group(w->hosts[1 + i / 3].node->consensus, partitions[i % 3].raft_group_id);
        if (g != NULL)
            raft_group_fail(g, ERR_UNSUPPORTED_VERSION, "the replica stays stopped");
    }
    assert_int_equal(start(h), 0);
    run_for(w, 15 * NS_PER_S);
    assert_int_equal(open_losses(w), 0);
}

TEST(test_empty_node_yields_while_no_other_replica_can_refill_it)
{
    struct world *w = *state;
    start_3_without_its_replica(w, false);

    struct host *former = twin_of_3(w, 4);
    assert_int_equal(start(former), 0);
    RUN_UNTIL(w, expulsion_of(&w->hosts[3]) != 0);
    crash(&w->hosts[3]);
    RUN_UNTIL(w, !former->node->stopping && rpc_peer_is_up(former->node->rpc, 1));
    assert_int_equal(expulsion_of(former), 0);
}

TEST(test_refilled_node_keeps_its_id_only_while_it_runs)
{
    struct world *w = *state;
    start_3_without_its_replica(w, true);

    struct host *former = twin_of_3(w, 4);
    assert_int_equal(start(former), 0);
    RUN_UNTIL(w, expulsion_of(former) != 0);
    assert_non_null(strstr(peers_of(former->node->cluster)->expulsion_reason, "another data directory"));
    assert_int_equal(expulsion_of(&w->hosts[3]), 0);

    crash(former);
    crash(&w->hosts[3]);
    run_for(w, 10 * NS_PER_S);
    assert_int_equal(join(w, former), 3);
}

TEST(test_only_replica_that_was_created_on_a_stand_in_is_a_loss)
{
    struct world *w = *state;
    struct host *h = &w->hosts[3];
    struct cluster_op op = {0};
    const Flotilla__KnownLoss *loss;
    assert_false(empty_node_runs_only_replica(w, SABOTAGE_NONE));
    cluster_create_topic(h->node->cluster, &op, "later", 3, 1, NULL, 0, on_created);
    run_for(w, 5 * NS_PER_S);

    crash(h);
    sim_disk_swap(h->host, w->hosts[4].host);
    assert_int_equal(join(w, h), 3);
    run_for(w, 5 * NS_PER_S);
    assert_int_equal(known_losses_open(metadata_of(w, 1), &loss), 1);
    assert_true(loss->raft_group_id >=
                metadata_topic(metadata_of(w, 1), "later")->partitions[0].raft_group_id);
}

TEST(test_empty_node_runs_an_only_replica_with_sabotage)
{
    assert_true(empty_node_runs_only_replica(*state, SABOTAGE_LOSS_FORGOTTEN));
}

static bool has_metadata_entries(const struct host *h)
{
    const struct raft_group *g = h->node->cluster->metadata_log.group;
    return g != NULL && raft_group_log(g) != NULL && log_durable_index(raft_group_log(g)) > 1;
}

/* The new disk receives the metadata log's members before it has an address book. */
TEST(test_founder_with_lost_disk_survives_a_crash_in_a_grown_cluster)
{
    struct world *w = *state;
    struct host *h = &w->hosts[3];
    assert_int_equal(join(w, joiner(w, 4, 1)), 4);
    assert_int_equal(join(w, joiner(w, 5, 1)), 5);
    RUN_UNTIL(w, cluster_node_votes(h->node->cluster, 4) && cluster_node_votes(h->node->cluster, 5));
    crash(h);
    sim_disk_wipe(h->host);
    sim_disk_latency(h->host, 20 * NS_PER_MS, 20 * NS_PER_MS);
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, has_metadata_entries(h));
    crash(h);
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, is_ready(h));
}

TEST(test_node_with_lost_disk_is_recognized_by_its_address)
{
    struct world *w = *state;
    struct host *h = joiner(w, 4, 1);
    assert_int_equal(join(w, h), 4);
    crash(h);
    sim_disk_wipe(h->host);
    assert_int_equal(join(w, joiner(w, 4, 1)), 4);
    assert_int_equal(metadata_node_count(metadata_of(w, 4)), 4);
    crash(h);
    sim_disk_wipe(h->host);
    joiner(w, 4, 1)->config.replaces = 4;
    assert_int_equal(join(w, h), 5);
}

TEST(test_replaces_retires_the_node_and_its_id)
{
    struct world *w = *state;
    struct host *h = joiner(w, 4, 1);
    h->config.replaces = 3;
    assert_rejected(w, h, ERR_NODE_MISMATCH, "only a node that is down");
    h->config.replaces = 9;
    assert_rejected(w, h, ERR_NOT_FOUND, "never had");
    crash(&w->hosts[3]);
    h->config.replaces = 3;
    assert_int_equal(join(w, h), 4);
    assert_true(metadata_node_is_retired(metadata_of(w, 4), 3));
    assert_int_equal(metadata_node(metadata_of(w, 4), 4)->replaces, 3);
    assert_rejected(w, with_id(joiner(w, 5, 1), 3), ERR_NODE_RETIRED, "never used again");
}

/* Returns the id that a node gets after the node with the highest id has been retired. */
static uint32_t id_after_retirement(struct world *w)
{
    struct host *h = with_id(joiner(w, 5, 1), 8);
    assert_int_equal(join(w, with_id(joiner(w, 4, 1), 9)), 9);
    crash(&w->hosts[4]);
    h->config.replaces = 9;
    assert_int_equal(join(w, h), 8);
    assert_int_equal(start(h = joiner(w, 6, 1)), 0);
    RUN_UNTIL(w, h->node != NULL);
    return cluster_self(h->node->cluster);
}

TEST(test_retired_id_is_skipped)
{
    assert_int_equal(id_after_retirement(*state), 10);
}

TEST(test_retired_id_is_reused_with_sabotage)
{
    struct world *w = *state;
    for (unsigned i = 1; i <= 3; i++)
        env_of(&w->hosts[i])->sabotage = SABOTAGE_NODE_ID_REUSED;
    assert_int_equal(id_after_retirement(w), 9);
}

/* ---- rejections ---- */

TEST(test_conflicting_settings_are_rejected)
{
    struct world *w = *state;
    struct host *h;
    assert_rejected(w, with_id(joiner(w, 4, 1), 2), ERR_NODE_MISMATCH, "a second node with the same id");
    strcpy((h = joiner(w, 4, 1))->config.advertise_host, "n2");
    assert_rejected(w, h, ERR_ADDRESS_IN_USE, "node 2 has the peer address n2:9292");
    strcpy((h = joiner(w, 4, 1))->config.advertise_host, "localhost");
    assert_rejected(w, h, ERR_INVALID_CONFIG, "set its advertise-host");
    strcpy((h = joiner(w, 4, 1))->config.cluster_id, "other");
    assert_rejected(w, h, ERR_CLUSTER_MISMATCH, "does not belong to cluster \"other\"");
    assert_int_equal(metadata_node_count(metadata_of(w, 1)), 3);
    assert_int_equal(join(w, joiner(w, 4, 1)), 4);
}

static void on_declared(struct definition_req *req, int status)
{
    *(int *)req->data = status;
}

static int declare_encrypted_queue(struct world *w)
{
    static const struct queue_setting setting = {SETTING_ENCRYPTION, "true"};
    static const struct queue_declaration queue = {VHOST_DEFAULT, "q", &setting, .setting_count = 1};
    struct session session;
    int status = PENDING;
    struct definition_req req = {.data = &status};
    session_init_internal(&session, &w->hosts[1].node->service.sessions);
    queue_declare(&session, &req, &queue, on_declared);
    RUN_UNTIL(w, status != PENDING);
    return status;
}

TEST(test_encrypted_queue_needs_the_setting_on_every_node)
{
    struct world *w = *state;
    for (unsigned i = 1; i <= 3; i++) {
        assert_int_equal(declare_encrypted_queue(w), ERR_UNSUPPORTED);
        crash(&w->hosts[i]);
        w->hosts[i].config.disks_encrypted = true;
        assert_int_equal(start(&w->hosts[i]), 0);
        run_for(w, 5 * NS_PER_S);
        RUN_UNTIL(w, metadata_node(metadata_of(w, 1), i)->disks_encrypted);
    }
    assert_int_equal(declare_encrypted_queue(w), 0);
    struct host *h = joiner(w, 4, 1);
    assert_rejected(w, h, ERR_INVALID_CONFIG, "set disks-encrypted");
    h->config.disks_encrypted = true;
    assert_int_equal(join(w, h), 4);
}

TEST(test_node_must_support_the_level_that_an_upgrade_prepares)
{
    struct world *w = *state;
    struct cluster *controller = w->hosts[cluster_controller(w->hosts[1].node->cluster)].node->cluster;
    prepared_of(controller)->wanted = FEATURE_LEVEL_MAX + 1;
    prepared_of(controller)->is_backing_off = true; /* Keeps the level, which no binary has, off the disk. */
    assert_rejected(w, joiner(w, 4, 1), ERR_UNSUPPORTED_VERSION, "install the version");
}

static void on_join_response(struct rpc_join_request *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

/* Joins like a later version, with a field that this one lacks. Returns the response's error. */
static int join_with_protocols(struct world *w, uint32_t min, uint32_t max)
{
    Flotilla__JoinRequest header = FLOTILLA__JOIN_REQUEST__INIT;
    ProtobufCMessageUnknownField later = {999, PROTOBUF_C_WIRE_TYPE_VARINT, 1, (uint8_t[]){1}};
    header.base.n_unknown_fields = 1;
    header.base.unknown_fields = &later;
    header.min_version = min;
    header.max_version = max;
    header.directory_id = 7;
    header.peer_address = (char[]){"n4:9292"};
    header.min_feature_level = FEATURE_LEVEL_MIN;
    header.max_feature_level = FEATURE_LEVEL_MAX + 8;
    struct rpc_join_request req = {.env = env_of(&w->hosts[4]),
                                   .header = &header.base,
                                   .response_type = &flotilla__join_response__descriptor};
    rpc_join_send(&req, &joiner(w, 4, 1)->config.join[0], on_join_response);
    run_for(w, NS_PER_S);
    Flotilla__JoinResponse *response = (Flotilla__JoinResponse *)req.response;
    assert_non_null(response);
    int error = response->error;
    assert_true(error == 0 ? response->version == PEER_PROTOCOL_VERSION
                           : strstr(response->message, "supports peer protocols") != NULL);
    flotilla__join_response__free_unpacked(response, NULL);
    return error;
}

TEST(test_join_changes_nothing_without_a_common_protocol)
{
    struct world *w = *state;
    assert_int_equal(join_with_protocols(w, 1, 1), ERR_UNSUPPORTED_VERSION); /* 1.0.0-rc.1 */
    assert_int_equal(join_with_protocols(w, PEER_PROTOCOL_VERSION + 1, 99), ERR_UNSUPPORTED_VERSION);
    assert_null(metadata_node(metadata_of(w, 1), 4));
    assert_int_equal(join_with_protocols(w, PEER_PROTOCOL_VERSION, 99), 0);
    assert_non_null(metadata_node(metadata_of(w, 1), 4));
}

TEST(test_level_is_not_raised_above_a_node_that_has_joined)
{
    struct world *w = *state;
    Flotilla__RaiseFeatureLevel raise = FLOTILLA__RAISE_FEATURE_LEVEL__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    unsigned char packed[32];
    raise.level = FEATURE_LEVEL_MAX + 1;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RAISE_FEATURE_LEVEL;
    command.raise_feature_level = &raise;
    join(w, joiner(w, 4, 1));
    assert_int_equal(metadata_apply(w->hosts[1].node->cluster->metadata_log.metadata, packed,
                                    flotilla__metadata_entry__pack(METADATA_ENTRY(&command), packed)),
                     ERR_UPGRADE_BLOCKED);
}

TEST_WITH(test_full_cluster_rejects_a_node, set_up_empty, tear_down)
{
    struct world *w = *state;
    found(w, 1);
    struct host *h = joiner(w, 2, 1);
    for (unsigned nodes = 1; nodes < CLUSTER_HOSTS_MAX; nodes++) {
        assert_int_equal(start(with_id(h, nodes + 1)), 0);
        while (h->status == PENDING)
            sim_run_for(w->sim, NS_PER_MS);
        assert_int_equal(h->status, 0);
        crash(h);
        sim_disk_wipe(h->host);
    }
    assert_rejected(w, with_id(h, CLUSTER_HOSTS_MAX + 1), ERR_TOO_LARGE, "limit nodes is reached");
}

TEST(test_plain_text_join_cannot_bypass_access_control)
{
    struct world *w = *state;
    w->hosts[1].node->cluster->options.accepts_plaintext_joins = false;
    assert_rejected(w, joiner(w, 4, 1), ERR_PERMISSION, "peer-secret-file");
}

/* Returns true if a local process without credentials can link to a single node as an unknown peer. */
static bool single_node_accepts_local_guest(struct world *w, unsigned i, enum access_control access_control)
{
    struct host *h = &w->hosts[i];
    h->config.security.insecure = false;
    h->config.security.access_control = access_control;
    h->config.security.access_control_is_set = true;
    strcpy(h->config.security.super_users, "admin");
    strcpy(h->config.listen_host, "127.0.0.1");
    assert_int_equal(start(h), 0);
    struct rpc *guest = rpc_create(&(struct rpc_options){.env = env_of(h),
                                                         .logger = node_logger(h->node),
                                                         .cluster_id = h->node->config.cluster_id,
                                                         .node_id = 9});
    rpc_set_peer(guest, 9, "127.0.0.1", PEER_PORT + 1, 1);
    rpc_set_peer(guest, 1, sim_host_name(h->host), PEER_PORT, 0);
    run_for(w, 2 * NS_PER_S);
    return rpc_peer_is_up(guest, 1);
}

TEST_WITH(test_plain_text_guest_cannot_bypass_access_control, set_up_empty, tear_down)
{
    struct world *w = *state;
    assert_true(single_node_accepts_local_guest(w, 1, ACCESS_PERMISSIVE));
    assert_false(single_node_accepts_local_guest(w, 2, ACCESS_ENFORCE));
}

/* ---- the data directory decides ---- */

TEST(test_restart_needs_no_member_and_no_settings)
{
    struct world *w = *state;
    struct host *h = &w->hosts[4];
    assert_int_equal(join(w, joiner(w, 4, 1)), 4);
    crash(h);
    assert_int_equal(join(w, joiner(w, 4, 8)), 4);
    crash(h);
    configure(h);
    assert_int_equal(sim_disk_flip(h->host, "/data/identity", 20), 0);
    assert_int_equal(join(w, h), 4);
    assert_int_not_equal(data_dir_directory_id(h->node->data_dir), 0);
    crash(h);
    assert_int_equal(start(with_id(joiner(w, 4, 1), 5)), ERR_NODE_MISMATCH);
    strcpy(joiner(w, 4, 1)->config.cluster_id, "other");
    assert_int_equal(start(h), ERR_CLUSTER_MISMATCH);
}

TEST(test_founder_starts_with_other_addresses_or_with_join)
{
    struct world *w = *state;
    crash(&w->hosts[2]);
    w->hosts[2].config.peers[0].port++;
    assert_int_equal(join(w, &w->hosts[2]), 2);
    crash(&w->hosts[2]);
    assert_int_equal(join(w, joiner(w, 2, 1)), 2);
}

TEST_WITH(test_single_nodes_get_different_cluster_ids_and_cannot_merge, set_up_empty, tear_down)
{
    struct world *w = *state;
    struct host *first = &w->hosts[1], *second = &w->hosts[2];
    char id[sizeof second->config.cluster_id];
    join(w, first);
    join(w, second);
    strcpy(id, second->node->config.cluster_id);
    assert_string_not_equal(first->node->config.cluster_id, id);
    run_for(w, NS_PER_S);
    crash(second);
    assert_int_equal(start(joiner(w, 2, 1)), ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(second->error.message, "holds a cluster of its own"));
    configure(second);
    assert_int_equal(sim_disk_flip(second->host, "/data/identity", 20), 0);
    join(w, second);
    assert_string_equal(second->node->config.cluster_id, id);
}

/* Follows "Move all nodes at once" in docs/how-to/nodes.md. Node 4 lists only itself and node 1.
 */
TEST(test_joined_node_is_found_after_all_nodes_have_moved)
{
    struct world *w = *state;
    assert_int_equal(join(w, joiner(w, 4, 1)), 4);
    run_for(w, NS_PER_S);
    struct node_config *joined = &with_id(&w->hosts[4], 4)->config;
    joined->join_count = 0;
    joined->peers[joined->peer_count++] = w->hosts[1].config.peers[0];
    joined->peers[joined->peer_count++] = (struct config_peer){.id = 4, .host = "n4"};
    for (unsigned i = 1; i <= 4; i++) {
        struct node_config *c = &w->hosts[i].config;
        crash(&w->hosts[i]);
        c->peer_port = PEER_PORT + 1;
        for (unsigned k = 0; k < c->peer_count; k++)
            c->peers[k].port = c->peer_port;
    }
    for (unsigned i = 1; i <= 4; i++)
        assert_int_equal(start(&w->hosts[i]), 0);
    for (unsigned i = 1; i <= 4; i++)
        RUN_UNTIL(w, is_ready(&w->hosts[i]) && cluster_node_alive(w->hosts[i].node->cluster, 4));
}

TEST(test_node_joins_although_it_cannot_reach_the_controller)
{
    struct world *w = *state;
    uint32_t controller = cluster_controller(w->hosts[1].node->cluster);
    struct host *h = joiner(w, 4, controller % 3 + 1);
    sim_link_cut(h->host, w->hosts[controller].host);
    sim_link_cut(w->hosts[controller].host, h->host);
    assert_int_equal(start(h), 0);
    RUN_UNTIL(w, is_ready(h));
    assert_int_equal(cluster_controller(h->node->cluster), controller);
    assert_int_not_equal(rpc_peer_relay(h->node->rpc, controller), 0);
}
