/* Runs a large cluster in the simulator, and reports the size of its metadata, its idle traffic, and the time
 * to recover from the loss of a node and of a rack. All times are virtual: they include timeouts, the network
 * and the disks, but no CPU time.
 *
 *     bench_large_cluster [NODES [PARTITIONS]]
 *
 * The default of 100 nodes and 100,000 partitions needs about 15 GiB of memory. */
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/nodes/leave.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FOUNDERS = 3, RACKS = 10, REPLICAS = 3, TOPIC_PARTITIONS = 1000, PEER_PORT = 9292, IDLE_SECONDS = 5 };
enum { POLL_MS = 10, TIMEOUT_SECONDS = 3600 };

struct large_cluster {
    struct sim *sim;
    unsigned count;
    struct sim_host *hosts[CLUSTER_HOSTS_MAX];
    struct node *nodes[CLUSTER_HOSTS_MAX]; /* NULL for a lost node. The index is the id minus 1. */
    struct cluster_op op;
    bool is_op_done;
};

/* The node from which the results are observed. Its rack is never lost. */
static struct cluster *observer(const struct large_cluster *c)
{
    return c->nodes[0]->cluster;
}

static void report(const char *figure, double value, const char *unit)
{
    printf("%-62s %12.2f %s\n", figure, value, unit);
    fflush(stdout);
}

/* Returns the number of seconds until the condition holds. */
static double await(struct large_cluster *c, bool (*holds)(struct large_cluster *c), const char *what)
{
    uint64_t began_ns = sim_now_ns(c->sim);
    while (!holds(c)) {
        if (sim_now_ns(c->sim) - began_ns > TIMEOUT_SECONDS * NS_PER_S) {
            fprintf(stderr, "timed out waiting until %s\n", what);
            exit(1);
        }
        sim_run_for(c->sim, POLL_MS * NS_PER_MS);
    }
    return (double)(sim_now_ns(c->sim) - began_ns) / (double)NS_PER_S;
}

/* ---- operations ---- */

static void on_op_done(struct cluster_op *op)
{
    container_of(op, struct large_cluster, op)->is_op_done = true;
}

static bool is_op_done(struct large_cluster *c)
{
    return c->is_op_done;
}

static void await_op(struct large_cluster *c)
{
    await(c, is_op_done, "an operation has completed");
    c->is_op_done = false;
    if (c->op.status != 0) {
        fprintf(stderr, "an operation failed: %s\n", c->op.message);
        exit(1);
    }
}

/* ---- building the cluster ---- */

static void configure(struct node_config *config, uint32_t id)
{
    config_defaults(config);
    config->node_id = id;
    config->http_off = config->security.insecure = true;
    config->log_level = LOG_ERROR;
    config->peer_port = PEER_PORT;
    config->memory_bytes = UINT64_C(4) << 30;
    config->wal_bytes = 1 << 20; /* The files of a simulated disk take real memory. */
    config->disk_reserve_bytes = 0;
    snprintf(config->data_dir, sizeof config->data_dir, "/data");
    snprintf(config->advertise_host, sizeof config->advertise_host, "n%u", id);
    snprintf(config->rack, sizeof config->rack, "rack%u", (id - 1) % RACKS);
    for (unsigned i = 0; i < FOUNDERS && id <= FOUNDERS; i++) {
        config->peers[config->peer_count++] = (struct config_peer){.id = i + 1, .port = PEER_PORT};
        snprintf(config->peers[i].host, sizeof config->peers[i].host, "n%u", i + 1);
    }
    if (id > FOUNDERS)
        config->join[config->join_count++] = (struct address){.host = "n1", .port = PEER_PORT};
}

static void on_joined(void *data, int status, const char *message)
{
    struct large_cluster *c = data;
    c->op.status = status;
    snprintf(c->op.message, sizeof c->op.message, "%s", message);
    c->is_op_done = true;
}

static void start_node(struct large_cluster *c, uint32_t id)
{
    static struct node_config config;
    struct node_join *join;
    char message[512];
    configure(&config, id);
    c->hosts[id - 1] = sim_host_create(c->sim, config.advertise_host);
    struct env *env = sim_host_env(c->hosts[id - 1]);
    int status =
        id > FOUNDERS ? node_join_start(env, &config, &join, on_joined, c, message, sizeof message) : 0;
    if (id > FOUNDERS && status == 0)
        await_op(c);
    if (status != 0 || node_start(env, &config, &c->nodes[id - 1], message, sizeof message) != 0) {
        fprintf(stderr, "node %u cannot start: %s\n", id, message);
        exit(1);
    }
}

static bool are_all_active(struct large_cluster *c)
{
    const struct metadata *m = cluster_metadata(observer(c));
    for (uint32_t id = 1; id <= c->count; id++)
        if (metadata_node(m, id) == NULL || metadata_node(m, id)->state != NODE_ACTIVE)
            return false;
    return metadata_topic(m, OFFSETS_TOPIC) != NULL;
}

static void create_topics(struct large_cluster *c, unsigned partitions)
{
    for (unsigned created = 0; created < partitions; created += TOPIC_PARTITIONS) {
        char name[32];
        snprintf(name, sizeof name, "topic-%u", created / TOPIC_PARTITIONS);
        unsigned count = partitions - created < TOPIC_PARTITIONS ? partitions - created : TOPIC_PARTITIONS;
        cluster_create_topic(observer(c), &c->op, name, count, REPLICAS, NULL, 0, 0, on_op_done);
        await_op(c);
        fprintf(stderr, "\r%u of %u partitions", created + count, partitions);
    }
    fprintf(stderr, "\n");
}

/* ---- the state of the partitions ---- */

struct census {
    const struct large_cluster *cluster;
    unsigned leaderless;
    unsigned incomplete; /* Partitions that move, or have a replica on a lost node. */
};

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct census *census = data;
    struct node *const *nodes = census->cluster->nodes;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        uint32_t leader = cluster_leader(observer(census->cluster), p->raft_group_id, NULL);
        bool is_incomplete = p->move != NULL;
        for (unsigned i = 0; i < p->replica_count; i++)
            is_incomplete = is_incomplete || nodes[p->replicas[i] - 1] == NULL;
        census->leaderless += leader == 0 || nodes[leader - 1] == NULL;
        census->incomplete += is_incomplete;
    }
}

static struct census take_census(const struct large_cluster *c)
{
    struct census census = {.cluster = c};
    metadata_each_stored_topic(cluster_metadata(observer(c)), count_topic, &census);
    return census;
}

static bool have_leaders(struct large_cluster *c)
{
    return take_census(c).leaderless == 0;
}

static bool are_complete(struct large_cluster *c)
{
    return metadata_move_count(cluster_metadata(observer(c))) == 0 && take_census(c).incomplete == 0;
}

/* ---- measurements ---- */

static double metric_of(const struct node *n, const char *line_start)
{
    struct metrics_printer printer;
    struct bytes page;
    bytes_init(&page);
    metrics_print_start(&n->metrics, &printer);
    while (metrics_print_some(&printer, &page))
        ;
    bytes_append(&page, "", 1);
    double value = strtod(strstr((const char *)page.data, line_start) + strlen(line_start), NULL);
    bytes_close(&page);
    return value;
}

static double metric_sum(const struct large_cluster *c, const char *line_start)
{
    double sum = 0;
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i] != NULL)
            sum += metric_of(c->nodes[i], line_start);
    return sum;
}

static double received_bytes(const struct large_cluster *c)
{
    double sum = 0;
    for (unsigned i = 0; i < c->count; i++)
        sum += (double)sim_host_received_bytes(c->hosts[i]);
    return sum;
}

static void measure_metadata(const struct large_cluster *c)
{
    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(cluster_metadata(observer(c)), &snapshot);
    report("metadata snapshot", (double)snapshot.size / 1e6, "MB");
    bytes_close(&snapshot);
}

static void measure_idle(struct large_cluster *c)
{
    static const char sent[] = "\nflotilla_raft_messages_sent_total ";
    sim_run_for(c->sim, IDLE_SECONDS * NS_PER_S);
    double messages = metric_sum(c, sent), bytes = received_bytes(c), node_seconds = IDLE_SECONDS * c->count;
    sim_run_for(c->sim, IDLE_SECONDS * NS_PER_S);
    report("idle: Raft messages and node heartbeats per node",
           (metric_sum(c, sent) - messages) / node_seconds, "/s");
    report("idle: bytes received per node", (received_bytes(c) - bytes) / node_seconds / 1e3, "kB/s");
}

/* Cuts the power and the network of every `stride`-th node from `first` on, so their peers notice only the
 * silence. */
static void lose_nodes(struct large_cluster *c, const char *what, uint32_t first, uint32_t stride)
{
    char figure[100];
    for (uint32_t id = first; id <= c->count; id += stride) {
        sim_host_isolate(c->hosts[id - 1]);
        sim_host_crash(c->hosts[id - 1]);
        assert_unregister_logger(node_logger(c->nodes[id - 1]));
        c->nodes[id - 1] = NULL;
    }
    snprintf(figure, sizeof figure, "loss of %s: until every partition has a leader", what);
    report(figure, await(c, have_leaders, "every partition has a leader"), "s");
    sim_run_for(c->sim, IDLE_SECONDS * NS_PER_S);
    for (uint32_t id = first; id <= c->count; id += stride) {
        cluster_remove_dead_node(observer(c), &c->op, id, 0, on_op_done);
        await_op(c);
    }
    snprintf(figure, sizeof figure, "loss of %s: from its removal until all replicas exist", what);
    report(figure, await(c, are_complete, "all replicas are rebuilt"), "s");
}

int main(int argc, char **argv)
{
    static struct large_cluster c;
    c.count = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 10) : 100;
    unsigned partitions = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : CLUSTER_PARTITIONS_MAX - 100;
    if (argc > 3 || c.count < RACKS || c.count > CLUSTER_HOSTS_MAX || partitions == 0) {
        fprintf(stderr, "usage: bench_large_cluster [NODES [PARTITIONS]], with %d to %d nodes\n", RACKS,
                CLUSTER_HOSTS_MAX);
        return 2;
    }
    c.sim = sim_create(1);
    for (uint32_t id = 1; id <= c.count; id++)
        start_node(&c, id);
    await(&c, are_all_active, "all nodes are active");
    report("from the first start until all nodes have joined, one by one",
           (double)sim_now_ns(c.sim) / (double)NS_PER_S, "s");
    create_topics(&c, partitions);
    await(&c, are_complete, "no partition moves");
    measure_metadata(&c);
    measure_idle(&c);
    lose_nodes(&c, "a node", RACKS, c.count);
    lose_nodes(&c, "a rack", RACKS - 1, RACKS);
    return 0;
}
