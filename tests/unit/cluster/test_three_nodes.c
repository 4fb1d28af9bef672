/* Tests three nodes in one process on the real consensus layer, with loopback connections and logs in a
 * temporary directory. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/cluster/cluster.h"
#include "node/env/linux/production.h"
#include "node/storage/throttle.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/unit/free_port.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { NODES = 3, RUNNING_MAX = 128, OFFSETS_PARTITIONS = 2, WAIT_MS = 20000 };

/* A replica whose state machine does nothing. */
struct running {
    struct test_node *node; /* NULL if this slot is free. */
    uint64_t raft_group_id;
    struct raft_group *group;
    bool is_open;
    bool is_erased;
    int64_t retention_ms;
};

struct test_node {
    struct env *env;
    struct logger *logger;
    uint32_t id;
    char path[200];
    struct data_dir *data_dir;
    struct journal *journal;
    struct flusher *flusher;
    struct throttle throttle;
    struct rpc *rpc;
    struct consensus *consensus;
    struct cluster *cluster;
    struct running running[RUNNING_MAX];
    unsigned erased;
    uint16_t port;
    bool is_up;
};

struct fixture {
    struct env *env;
    char directory[64];
    struct test_node nodes[NODES];
};

/* ---- replicas ---- */

static void ignore_apply(void *data, uint64_t index, const struct batch_header *header,
                         const struct slice *bytes)
{
    (void)data;
    (void)index;
    (void)header;
    (void)bytes;
}

static void ignore_role(void *data, enum raft_group_role role, uint64_t term, bool ready)
{
    (void)data;
    (void)role;
    (void)term;
    (void)ready;
}

static void empty_snapshot(void *data, struct bytes *out)
{
    (void)data;
    (void)out;
}

static int ignore_restore(void *data, const void *state, size_t size, int64_t next_offset)
{
    (void)data;
    (void)state;
    (void)size;
    (void)next_offset;
    return 0;
}

static void fail_test(void *data, const struct error *error)
{
    (void)data;
    fail_msg("a replica failed: %s %s", error_name(error->code), error_describe(error));
}

static const struct raft_group_callbacks raft_group_callbacks = {
    .apply = ignore_apply,
    .role_changed = ignore_role,
    .snapshot = empty_snapshot,
    .restore = ignore_restore,
    .failed = fail_test,
};

static struct running *find_running(struct test_node *n, uint64_t group)
{
    for (unsigned i = 0; i < RUNNING_MAX; i++) {
        if (n->running[i].node != NULL && n->running[i].raft_group_id == group) {
            return &n->running[i];
        }
    }
    return NULL;
}

static struct running *free_slot(struct test_node *n)
{
    for (unsigned i = 0; i < RUNNING_MAX; i++) {
        if (n->running[i].node == NULL) {
            return &n->running[i];
        }
    }
    fail_msg("too many replicas");
    return NULL;
}

static void on_group_open(void *data, struct raft_group *group, const struct error *error)
{
    struct running *r = data;
    (void)group;
    assert_null(error);
    r->is_open = true;
    cluster_replica_started(r->node->cluster, r->raft_group_id, 0);
}

static void replica_start(void *data, const struct topic_meta *topic, const struct partition_meta *partition,
                          struct replica_start start)
{
    struct test_node *n = data;
    struct running *r = free_slot(n);
    char directory[300];
    data_dir_group_path(n->data_dir, partition->raft_group_id, directory, sizeof directory);
    *r = (struct running){
        .node = n, .raft_group_id = partition->raft_group_id, .retention_ms = topic->config.retention_ms};
    const struct raft_group_options options = {
        .raft_group_id = partition->raft_group_id,
        .name = topic->name,
        .directory = directory,
        .replicas = partition->replicas,
        .replica_count = partition->replica_count,
        .segment_bytes = topic->config.segment_bytes,
        .segment_ms = topic->config.segment_ms,
        .cache_bytes = 1 << 16,
        .campaign_immediately = start.campaign_immediately,
        .callbacks = &raft_group_callbacks,
        .data = r,
    };
    assert_int_equal(raft_group_open(n->consensus, &options, &r->group, on_group_open), 0);
}

static void replica_configure(void *data, const struct topic_meta *topic,
                              const struct partition_meta *partition)
{
    find_running(data, partition->raft_group_id)->retention_ms = topic->config.retention_ms;
}

static void erase(struct test_node *n, uint64_t group)
{
    char directory[300];
    data_dir_group_path(n->data_dir, group, directory, sizeof directory);
    int rc = env_dir_remove(n->env, directory);
    assert_true(rc == 0 || rc == ERR_NOT_FOUND);
    (void)journal_delete_group(n->journal, group);
    n->erased++;
}

static void on_group_closed(void *data)
{
    struct running *r = data;
    struct test_node *n = r->node;
    uint64_t group = r->raft_group_id;
    if (r->is_erased) {
        erase(n, group);
    }
    *r = (struct running){0};
    cluster_replica_stopped(n->cluster, group);
}

static void replica_stop(void *data, uint64_t group, bool is_erased)
{
    struct test_node *n = data;
    struct running *r = find_running(n, group);
    if (r == NULL) {
        if (is_erased) {
            erase(n, group);
        }
        cluster_replica_stopped(n->cluster, group);
        return;
    }
    r->is_open = false;
    r->is_erased = is_erased;
    raft_group_close(r->group, true, on_group_closed, r);
}

static struct raft_group *replica_group(void *data, uint64_t group)
{
    struct running *r = find_running(data, group);
    return r != NULL && r->is_open ? r->group : NULL;
}

static const struct cluster_replica_callbacks replica_callbacks = {
    .start = replica_start,
    .configure = replica_configure,
    .stop = replica_stop,
    .group = replica_group,
};

/* ---- nodes ---- */

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

static void on_durable(void *data, uint64_t sequence)
{
    struct test_node *n = data;
    if (n->consensus != NULL) {
        consensus_journal_durable(n->consensus, sequence);
    }
}

static void on_journal_failed(void *data, int status)
{
    (void)data;
    fail_msg("the journal failed: %s", error_name(status));
}

static void on_leader_changed(void *data, uint64_t group, uint32_t node_id, uint64_t term)
{
    struct test_node *n = data;
    if (n->cluster != NULL) {
        cluster_leader_changed(n->cluster, group, node_id, term);
    }
}

static void open_storage(struct test_node *n)
{
    struct error error;
    if (data_dir_open(n->env, n->path, n->id, "test", &n->data_dir, &error) != 0) {
        fail_msg("%s", error.message);
    }
    const struct journal_options options = {
        .env = n->env,
        .logger = n->logger,
        .path = data_dir_journal_path(n->data_dir),
        .durable = on_durable,
        .failed = on_journal_failed,
        .data = n,
    };
    if (journal_open(&options, &n->journal, &error) != 0) {
        fail_msg("%s", error.message);
    }
    n->flusher = flusher_create(n->env, 4);
    throttle_init(&n->throttle, n->env, NULL, THROTTLE_DEFAULT_LIMITS);
}

static void open_consensus(struct test_node *n)
{
    const struct rpc_options rpc = {
        .env = n->env, .logger = n->logger, .cluster_id = "test", .node_id = n->id};
    n->rpc = rpc_create(&rpc);
    const struct consensus_options options = {
        .env = n->env,
        .logger = n->logger,
        .flusher = n->flusher,
        .throttle = &n->throttle,
        .journal = n->journal,
        .rpc = n->rpc,
        .node_id = n->id,
        .heartbeat_ms = 20,
        .election_timeout_ms = 3000, /* A busy machine must cause no election. */
        .max_batch_bytes = 8 << 20,
        .guards = GUARD_ALL,
        .leader_changed = on_leader_changed,
        .data = n,
    };
    n->consensus = consensus_create(&options);
    if (n->port == 0)
        n->port = unit_free_port();
    assert_int_equal(rpc_listen(n->rpc, "127.0.0.1", n->port), 0);
}

static void on_started(void *data, const struct error *error)
{
    (void)data;
    if (error->code != 0) {
        fail_msg("the cluster did not start: %s", error_describe(error));
    }
}

static void open_cluster(struct fixture *f, struct test_node *n)
{
    struct cluster_peer peers[NODES];
    char address[32];
    for (unsigned i = 0; i < NODES; i++) {
        peers[i] = (struct cluster_peer){i + 1, "127.0.0.1", f->nodes[i].port};
    }
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", n->port);
    Flotilla__ListenerRecord listener = FLOTILLA__LISTENER_RECORD__INIT, *listeners = &listener;
    listener.redirects = true;
    listener.host = "host";
    listener.port = 9192;
    const Flotilla__NodeRecord self = {.base = PROTOBUF_C_MESSAGE_INIT(&flotilla__node_record__descriptor),
                                       .min_feature_level = FEATURE_LEVEL_MIN,
                                       .max_feature_level = FEATURE_LEVEL_MAX,
                                       .id = n->id,
                                       .peer_address = address,
                                       .listeners = &listeners,
                                       .n_listeners = 1};
    const struct cluster_options options = {
        .env = n->env,
        .logger = n->logger,
        .rpc = n->rpc,
        .consensus = n->consensus,
        .data_dir = n->data_dir,
        .journal = n->journal,
        .cluster_id = "test",
        .self = &self,
        .peers = peers,
        .peer_count = NODES,
        .default_partitions = 1,
        .default_replicas = 3,
        .offsets_partitions = OFFSETS_PARTITIONS,
        .replicas = &replica_callbacks,
        .replicas_data = n,
        .data = n,
    };
    assert_int_equal(cluster_start(&options, &n->cluster, on_started), 0);
    n->is_up = true;
}

static void on_journal_closed(void *data)
{
    struct test_node *n = data;
    flusher_destroy(n->flusher);
    data_dir_close(n->data_dir);
    n->journal = NULL;
    n->is_up = false;
}

static void on_rpc_closed(void *data)
{
    struct test_node *n = data;
    journal_close(n->journal, on_journal_closed, n);
}

static void on_consensus_closed(void *data)
{
    struct test_node *n = data;
    n->consensus = NULL;
    rpc_close(n->rpc, on_rpc_closed, n);
}

static void on_cluster_closed(void *data)
{
    struct test_node *n = data;
    n->cluster = NULL;
    consensus_close(n->consensus, on_consensus_closed, n);
}

/* ---- running the event loop ---- */

static void on_wakeup(struct env_timer *timer)
{
    (void)timer;
}

static void run_iteration(struct fixture *f)
{
    struct env_timer wakeup = {0};
    env_timer_start(f->env, &wakeup, 1000000, on_wakeup);
    env_run_once(f->env, true);
    env_timer_stop(f->env, &wakeup);
}

#define RUN_UNTIL(f, condition)                                                                              \
    do {                                                                                                     \
        uint64_t run_until_end_ = env_clock_ns((f)->env) + WAIT_MS * UINT64_C(1000000);                      \
        while (!(condition)) {                                                                               \
            assert_true(env_clock_ns((f)->env) < run_until_end_);                                            \
            run_iteration(f);                                                                                \
        }                                                                                                    \
    } while (0)

static void stop_node(struct fixture *f, uint32_t id)
{
    struct test_node *n = &f->nodes[id - 1];
    cluster_close(n->cluster, false, on_cluster_closed, n);
    RUN_UNTIL(f, !n->is_up);
}

static bool all_ready(struct fixture *f)
{
    char reason[128];
    for (unsigned i = 0; i < NODES; i++) {
        if (f->nodes[i].is_up && !cluster_ready(f->nodes[i].cluster, reason, sizeof reason)) {
            return false;
        }
    }
    return true;
}

static int setup(void **state)
{
    struct fixture *f = memory_zalloc(sizeof *f);
    f->env = env_uv_create(0);
    (void)snprintf(f->directory, sizeof f->directory, "/tmp/flotilla-cluster-XXXXXX");
    assert_non_null(mkdtemp(f->directory));
    for (uint32_t i = 0; i < NODES; i++) {
        struct test_node *n = &f->nodes[i];
        n->env = f->env;
        n->id = i + 1;
        n->logger =
            logger_create(2, n->id, getenv("VERBOSE") != NULL ? LOG_DEBUG : LOG_ERROR, wall_ms, f->env);
        (void)snprintf(n->path, sizeof n->path, "%s/%u", f->directory, n->id);
        open_storage(n);
        open_consensus(n);
    }
    for (unsigned i = 0; i < NODES; i++) {
        open_cluster(f, &f->nodes[i]);
    }
    RUN_UNTIL(f, all_ready(f));
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    for (uint32_t id = 1; id <= NODES; id++) {
        if (f->nodes[id - 1].is_up) {
            stop_node(f, id);
        }
        logger_destroy(f->nodes[id - 1].logger);
    }
    assert_int_equal(env_dir_remove(f->env, f->directory), 0);
    env_destroy(f->env);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

/* ---- operations ---- */

struct operation {
    struct cluster_op op;
    bool is_done;
};

static void on_done(struct cluster_op *op)
{
    ((struct operation *)op)->is_done = true;
}

static struct cluster *cluster_of(struct fixture *f, uint32_t id)
{
    return f->nodes[id - 1].cluster;
}

static const struct topic_meta *topic_on(struct fixture *f, uint32_t id, const char *name)
{
    return metadata_topic(cluster_metadata(cluster_of(f, id)), name);
}

static void create(struct fixture *f, uint32_t id, const char *name, uint32_t partitions)
{
    struct operation o = {0};
    cluster_create_topic(cluster_of(f, id), &o.op, name, partitions, 3, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
}

static uint32_t controller(struct fixture *f, uint32_t asked)
{
    return cluster_controller(cluster_of(f, asked));
}

/* ---- tests ---- */

TEST(test_topic_creation_change_and_deletion_reach_all_nodes)
{
    struct fixture *f = *state;
    uint32_t asked = controller(f, 1) % NODES + 1; /* Choose a node other than the controller. */
    create(f, asked, "orders", 6);
    for (uint32_t id = 1; id <= NODES; id++) {
        RUN_UNTIL(f, topic_on(f, id, "orders") != NULL);
    }
    const struct topic_config_entry set = {.name = "retention.ms", .value = "4321"};
    struct operation o = {0};
    cluster_alter_topic(cluster_of(f, asked), &o.op, "orders", 8, &set, 1, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    uint64_t last = topic_on(f, asked, "orders")->partitions[7].raft_group_id;
    for (uint32_t id = 1; id <= NODES; id++) {
        struct test_node *n = &f->nodes[id - 1];
        RUN_UNTIL(f, find_running(n, last) != NULL && find_running(n, last)->retention_ms == 4321);
        RUN_UNTIL(f, find_running(n, topic_on(f, id, "orders")->partitions[0].raft_group_id)->retention_ms ==
                         4321);
    }
    o = (struct operation){0};
    cluster_delete_topic(cluster_of(f, asked), &o.op, "orders", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    for (unsigned i = 0; i < NODES; i++) {
        RUN_UNTIL(f, f->nodes[i].erased == 8);
        assert_null(find_running(&f->nodes[i], last));
    }
}

TEST(test_stopped_controller_is_replaced_and_catches_up_after_restart)
{
    struct fixture *f = *state;
    uint32_t dead = controller(f, 1);
    uint32_t other = dead % NODES + 1;
    create(f, other, "before", 6);
    stop_node(f, dead);
    create(f, other, "during", 3);
    assert_int_not_equal(controller(f, other), dead);
    struct operation o = {0};
    cluster_delete_topic(cluster_of(f, other), &o.op, "before", on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);

    struct test_node *n = &f->nodes[dead - 1];
    n->erased = 0;
    open_storage(n);
    open_consensus(n);
    open_cluster(f, n);
    RUN_UNTIL(f, all_ready(f) && topic_on(f, dead, "during") != NULL);
    /* The topic that was deleted while the node was down must be erased, whether or not its replicas were
     * restarted first. */
    RUN_UNTIL(f, n->erased == 6);
    assert_null(topic_on(f, dead, "before"));
    create(f, dead, "after", 3);
}

static bool leads_nothing(struct fixture *f, uint32_t asked, uint32_t node_id, const char *name)
{
    const struct topic_meta *topic = topic_on(f, asked, name);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        if (cluster_leader(cluster_of(f, asked), topic->partitions[i].raft_group_id, NULL) == node_id) {
            return false;
        }
    }
    return true;
}

static void on_transferred(void *data, unsigned still_leads)
{
    *(unsigned *)data = still_leads;
}

TEST(test_planned_stop_transfers_partition_and_controller_leadership)
{
    struct fixture *f = *state;
    uint32_t leaving = controller(f, 1);
    uint32_t other = leaving % NODES + 1;
    create(f, 1, "t", 12);
    assert_false(leads_nothing(f, other, leaving, "t"));
    unsigned still_leads = UINT32_MAX;
    cluster_transfer_leaderships(cluster_of(f, leaving), WAIT_MS, on_transferred, &still_leads);
    RUN_UNTIL(f, still_leads != UINT32_MAX);
    assert_int_equal(still_leads, 0);
    RUN_UNTIL(f, leads_nothing(f, other, leaving, "t") && controller(f, other) != leaving);
}

TEST(test_drain_moves_leaderships_and_undrain_restores_them)
{
    struct fixture *f = *state;
    create(f, 1, "t", 9);
    struct operation o = {0};
    o.op.timeout_ms = WAIT_MS;
    cluster_drain_node(cluster_of(f, 1), &o.op, 2, true, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    assert_int_equal(o.op.still_leads, 0);
    assert_true(leads_nothing(f, 1, 2, "t"));
    o = (struct operation){0};
    cluster_drain_node(cluster_of(f, 1), &o.op, 2, false, on_done);
    RUN_UNTIL(f, o.is_done);
    RUN_UNTIL(f, !leads_nothing(f, 1, 2, "t"));
}
