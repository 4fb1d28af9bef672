/* Runs a large cluster in the simulator, and reports the size of its metadata, its idle traffic, and the time
 * to recover from the loss of a node and of a rack. All times are virtual: they include timeouts, the network
 * and the disks, but no CPU time. It fails unless the leaders serve writes and reads, the status is complete,
 * and a cluster of the largest size rejects a further node.
 *
 *     bench_large_cluster [NODES [PARTITIONS [CORES]]]
 *
 * The default of 100 nodes and 100,000 partitions needs about 15 GiB of memory. */
#include "node/app/host.h"
#include "node/app/join.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/nodes/leave.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FOUNDERS = 3, RACKS = 10, REPLICAS = 3, TOPIC_PARTITIONS = 1000, PEER_PORT = 9292, IDLE_SECONDS = 5 };
enum { POLL_MS = 10, TIMEOUT_SECONDS = 3600 };

struct machine {
    struct sim_host *host;
    struct node *cores[HOST_CORES_MAX]; /* NULL once the host is lost. */
};

struct large_cluster {
    struct sim *sim;
    unsigned count, cores;
    struct machine machines[CLUSTER_HOSTS_MAX]; /* The index is the id minus 1. */
    struct cluster_op op;
    struct error result; /* Of the last operation or join. */
    bool is_op_done;
};

static struct node *node_of(const struct large_cluster *c, uint32_t id)
{
    return c->machines[host_of_node(id) - 1].cores[core_of_node(id)];
}

/* The node from which the results are observed. Its rack is never lost. */
static struct cluster *observer(const struct large_cluster *c)
{
    return node_of(c, 1)->cluster;
}

static void report(const char *figure, double value, const char *unit)
{
    printf("%-62s %12.2f %s\n", figure, value, unit);
    fflush(stdout);
}

static void expect(bool holds, const char *what, const char *detail)
{
    if (holds)
        return;
    fprintf(stderr, "%s: %s\n", what, detail);
    exit(1);
}

/* Returns the number of seconds until the condition holds. */
static double await(struct large_cluster *c, bool (*holds)(struct large_cluster *c), const char *what)
{
    uint64_t began_ns = sim_now_ns(c->sim);
    while (!holds(c)) {
        expect(sim_now_ns(c->sim) - began_ns < TIMEOUT_SECONDS * NS_PER_S, "timed out waiting until", what);
        sim_run_for(c->sim, POLL_MS * NS_PER_MS);
    }
    return (double)(sim_now_ns(c->sim) - began_ns) / (double)NS_PER_S;
}

/* ---- operations ---- */

static void on_op_done(struct cluster_op *op)
{
    struct large_cluster *c = container_of(op, struct large_cluster, op);
    error_copy(&c->result, op->error);
    c->is_op_done = true;
}

static bool is_op_done(struct large_cluster *c)
{
    return c->is_op_done;
}

static void await_op(struct large_cluster *c)
{
    await(c, is_op_done, "an operation has completed");
    c->is_op_done = false;
    expect(c->result.code == 0, "an operation failed", c->result.message);
}

/* ---- building the cluster ---- */

static void configure(struct node_config *config, uint32_t id, uint32_t cores)
{
    config_defaults(config, &built_protocols);
    config->leader_return_delay_ms = 0;
    config->node_id = id;
    config->cores = cores;
    config->http_off = config->security.insecure = true;
    config->log_level = LOG_ERROR;
    config->peer_port = PEER_PORT;
    config->memory_bytes = UINT64_C(4) << 30;
    config->wal_bytes = 1 << 20; /* The files of a simulated disk take real memory. */
    config->disk_reserve_bytes = 0;
    config->offsets_partitions = 1; /* More would fill the founders, which a small topic would then skip. */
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
    error_clear(&c->result);
    if (status != 0)
        error_set(&c->result, status, "%s", message);
    c->is_op_done = true;
}

static struct env *open_loop(void *data, uint32_t core)
{
    (void)core;
    return sim_host_add_loop(((struct machine *)data)->host);
}

static void on_core_started(void *data, uint32_t core, struct node *n)
{
    ((struct machine *)data)->cores[core] = n;
}

static void on_fatal(void *data, int status, const char *message)
{
    (void)status;
    expect(false, sim_host_name(((struct machine *)data)->host), message);
}

/* Leaves the result in c->result. */
static void join(struct large_cluster *c, struct env *env, const struct node_config *config)
{
    struct node_join *j;
    struct error error;
    expect(node_join_start(env, config, &j, on_joined, c, &error) == 0, "join", error.message);
    await(c, is_op_done, "a join has completed");
    c->is_op_done = false;
}

static void start_host(struct large_cluster *c, uint32_t id)
{
    static const struct host_callbacks callbacks = {
        .open_loop = open_loop, .node_started = on_core_started, .fatal = on_fatal};
    static struct node_config config;
    struct machine *m = &c->machines[id - 1];
    struct host *host;
    struct error error;
    configure(&config, id, c->cores);
    m->host = sim_host_create(c->sim, config.advertise_host);
    struct env *env = sim_host_env(m->host);
    if (id > FOUNDERS)
        join(c, env, &config);
    expect(c->result.code == 0, "join", c->result.message);
    expect(host_start(env, &config, &callbacks, m, &host, &error) == 0, "start", error.message);
}

static bool are_all_active(struct large_cluster *c)
{
    const struct metadata *m = cluster_metadata(observer(c));
    for (unsigned i = 0; i < c->count * c->cores; i++) {
        const Flotilla__NodeRecord *node = metadata_node(m, node_id_of(1 + i % c->count, i / c->count));
        if (node == NULL || node->state != NODE_ACTIVE)
            return false;
    }
    return metadata_topic(m, OFFSETS_TOPIC) != NULL;
}

/* The simulator has no further machine, so the new node shares the first one. */
static void check_host_limit(struct large_cluster *c)
{
    static struct node_config config;
    configure(&config, CLUSTER_HOSTS_MAX + 1, 1);
    memset(config.ports, 0, sizeof config.ports);
    config.peer_port = 2 * PEER_PORT;
    snprintf(config.data_dir, sizeof config.data_dir, "/further");
    join(c, sim_host_env(c->machines[0].host), &config);
    expect(c->result.code == ERR_TOO_LARGE && strstr(c->result.message, "128 nodes") != NULL,
           "a node beyond the limit got the wrong result", c->result.message);
    printf("a further node: %s\n", c->result.message);
}

static void create_topics(struct large_cluster *c, unsigned partitions)
{
    for (unsigned created = 0; created < partitions; created += TOPIC_PARTITIONS) {
        char name[32];
        snprintf(name, sizeof name, "topic-%u", created / TOPIC_PARTITIONS);
        unsigned count = partitions - created < TOPIC_PARTITIONS ? partitions - created : TOPIC_PARTITIONS;
        cluster_create_topic(observer(c), &c->op, name, count, REPLICAS, NULL, 0, on_op_done);
        await_op(c);
        fprintf(stderr, "\r%u of %u partitions", created + count, partitions);
    }
    fprintf(stderr, "\n");
}

/* ---- the state of the partitions ---- */

struct tally {
    const struct large_cluster *cluster;
    unsigned leaderless;
    unsigned incomplete; /* Partitions that move, or have a replica on a lost node. */
};

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct tally *tally = data;
    const struct large_cluster *c = tally->cluster;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        uint32_t leader = cluster_leader(observer(c), p->raft_group_id, NULL);
        bool is_incomplete = p->move != NULL;
        for (unsigned i = 0; i < p->replica_count; i++)
            is_incomplete = is_incomplete || node_of(c, p->replicas[i]) == NULL;
        tally->leaderless += leader == 0 || node_of(c, leader) == NULL;
        tally->incomplete += is_incomplete;
    }
}

static struct tally take_tally(const struct large_cluster *c)
{
    struct tally tally = {.cluster = c};
    metadata_each_stored_topic(cluster_metadata(observer(c)), count_topic, &tally);
    return tally;
}

static bool have_leaders(struct large_cluster *c)
{
    return take_tally(c).leaderless == 0;
}

static bool are_complete(struct large_cluster *c)
{
    return metadata_move_count(cluster_metadata(observer(c))) == 0 && take_tally(c).incomplete == 0;
}

/* ---- clients ---- */

static void connect_to(struct client *client, const struct node *n)
{
    client_start(client, n->env, node_client_port(n));
}

/* Reads each partition of the first topic from its leader, or writes to it. Returns the number of leaders. */
static unsigned visit_partitions(struct large_cluster *c, bool writes)
{
    enum { RECORDS = 3 };
    struct id_set leaders = {0};
    for (uint32_t i = 0;; i++) {
        const struct topic_meta *topic = metadata_topic(cluster_metadata(observer(c)), "topic-0");
        if (i == topic->partition_count)
            break;
        uint32_t leader = cluster_leader(observer(c), topic->partitions[i].raft_group_id, NULL);
        struct client client;
        uint8_t id[16];
        memcpy(id, topic->id, sizeof id);
        id_set_add(&leaders, leader);
        connect_to(&client, node_of(c, leader));
        if (writes)
            expect(produce(&client, id, i, "r", RECORDS, -1, NULL) == 0, "a write failed", "topic-0");
        else
            expect(read_back(&client, id, i, 0, "r") == RECORDS, "records are missing", "topic-0");
        client_close(&client);
    }
    unsigned count = (unsigned)leaders.count;
    id_set_close(&leaders);
    return count;
}

static unsigned count_used_cores(const struct large_cluster *c)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(observer(c)), "topic-0");
    struct id_set used = {0};
    for (uint32_t i = 0; i < topic->partition_count * REPLICAS; i++)
        id_set_add(&used, topic->partitions[i / REPLICAS].replicas[i % REPLICAS]);
    unsigned count = (unsigned)used.count;
    id_set_close(&used);
    expect(count == c->count * c->cores || topic->partition_count < c->count * c->cores, "topic-0",
           "a core has no replica");
    return count;
}

/* Asks the last core of a host that is never lost. */
static void check_status(struct large_cluster *c)
{
    struct client client;
    json_t *cluster, *node;
    size_t i, alive = 0, running = 0;
    for (i = 0; i < c->count; i++)
        running += c->machines[i].cores[0] != NULL;
    connect_to(&client, node_of(c, node_id_of(RACKS - 2, c->cores - 1)));
    expect(client_run(&client, &cluster, "getCluster", "{}") == 0, "getCluster", client.message);
    json_array_foreach(json_object_get(cluster, "nodes"), i, node) alive +=
        json_is_true(json_object_get(node, "answered")) &&
        json_integer_value(json_object_get(node, "cores")) == c->cores;
    char *text = json_dumps(cluster, 0);
    expect(alive == running && json_is_true(json_object_get(cluster, "healthy")) == (i == running),
           "the status is wrong", text);
    free(text);
    json_decref(cluster);
    client_close(&client);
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
    for (const struct machine *m = c->machines; m < c->machines + c->count; m++)
        for (unsigned core = 0; core < c->cores && m->cores[core] != NULL; core++)
            sum += metric_of(m->cores[core], line_start);
    return sum;
}

static double received_bytes(const struct large_cluster *c)
{
    double sum = 0;
    for (unsigned i = 0; i < c->count; i++)
        sum += (double)sim_host_received_bytes(c->machines[i].host);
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
        struct machine *m = &c->machines[id - 1];
        sim_host_isolate(m->host);
        sim_host_crash(m->host);
        for (unsigned core = 0; core < c->cores; core++) {
            assert_unregister_logger(node_logger(m->cores[core]));
            m->cores[core] = NULL;
        }
    }
    snprintf(figure, sizeof figure, "loss of %s: until every partition has a leader", what);
    report(figure, await(c, have_leaders, "every partition has a leader"), "s");
    double bytes = received_bytes(c);
    sim_run_for(c->sim, IDLE_SECONDS * NS_PER_S);
    snprintf(figure, sizeof figure, "loss of %s: bytes received per node", what);
    report(figure, (received_bytes(c) - bytes) / (IDLE_SECONDS * c->count) / 1e3, "kB/s");
    visit_partitions(c, false);
    check_status(c);
    for (uint32_t id = first; id <= c->count; id += stride) {
        cluster_remove_dead_node(observer(c), &c->op, id, on_op_done);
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
    c.cores = argc > 3 ? (unsigned)strtoul(argv[3], NULL, 10) : 1;
    if (argc > 4 || c.count < RACKS || c.count > CLUSTER_HOSTS_MAX || partitions == 0 || c.cores == 0 ||
        c.cores > HOST_CORES_MAX || c.count * c.cores > CLUSTER_NODES_MAX) {
        fprintf(stderr,
                "usage: bench_large_cluster [NODES [PARTITIONS [CORES]]], with %d to %d nodes and up to %d "
                "cores in total\n",
                RACKS, CLUSTER_HOSTS_MAX, CLUSTER_NODES_MAX);
        return 2;
    }
    c.sim = sim_create(1);
    for (uint32_t id = 1; id <= c.count; id++)
        start_host(&c, id);
    await(&c, are_all_active, "all nodes are active");
    report("from the first start until all nodes have joined, one by one",
           (double)sim_now_ns(c.sim) / (double)NS_PER_S, "s");
    report("until then: bytes received per node", received_bytes(&c) / c.count / 1e3, "kB");
    if (c.count == CLUSTER_HOSTS_MAX)
        check_host_limit(&c);
    create_topics(&c, partitions);
    await(&c, are_complete, "no partition moves");
    measure_metadata(&c);
    measure_idle(&c);
    report("cores that have accepted writes", visit_partitions(&c, true), "");
    report("cores with a replica of the first topic", count_used_cores(&c), "");
    visit_partitions(&c, false);
    check_status(&c);
    lose_nodes(&c, "a node", RACKS, c.count);
    lose_nodes(&c, "a rack", RACKS - 1, RACKS);
    return 0;
}
