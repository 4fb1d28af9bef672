/* Compares the produce throughput of the Kafka and native protocols. Both send identical record batches, with
 * the same number of connections and requests in flight, and without a client library. The protocols
 * alternate in time slices.
 *
 *   bench_protocols BOOTSTRAP [--pids P,P,P] [--rounds N] [--seconds N] [--in-flight N]
 *
 * BOOTSTRAP is the native address of a cluster on this machine. --seconds is the length of one time slice. */
#include "client/include/flotilla.h"
#include "tests/bench/host.h"
#include "tests/bench/raw_producer.h"
#include "tests/bench/sample_batch.h"
#include <jansson.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    PARTITIONS = 12,
    REPLICAS = 3,
    NODES_MAX = 16,
    ADMIN_MS = 30000,
    POLL_MS = 30000,
    LEADER_TIMEOUT_S = 30
};
static const double TARGET = 0.85;
static const size_t BATCH_SIZES[] = {256 * 1024, 16 * 1024};

struct meter {
    struct flotilla_client *client;
    struct host_processes processes;
    unsigned rounds, in_flight;
    double seconds; /* Length of one time slice. */
    struct bytes batch;
};

struct time_slice {
    struct raw_producer producers[NODES_MAX];
    struct pollfd ends[NODES_MAX];
    unsigned count;
    unsigned in_flight;
    double end_s;
    uint64_t acked; /* Number of acknowledged batches. */
};

struct result {
    double bytes, seconds, cpu_s;
};

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

static void die(const char *operation, const char *reason)
{
    (void)fprintf(stderr, "bench_protocols: %s: %s\n", operation, reason);
    exit(1);
}

/* ---- one time slice ---- */

static void on_acked(void *data, struct raw_producer *producer, struct raw_request *prepared)
{
    struct time_slice *t = data;
    t->in_flight--;
    t->acked++;
    if (now_s() >= t->end_s)
        return;
    raw_producer_enqueue(producer, prepared);
    t->in_flight++;
}

static void fill(struct time_slice *t, unsigned in_flight)
{
    for (unsigned k = 0; k < in_flight; k++)
        for (unsigned i = 0; i < t->count; i++)
            for (unsigned p = 0; p < t->producers[i].request_count; p++) {
                raw_producer_enqueue(&t->producers[i], &t->producers[i].requests[p]);
                t->in_flight++;
            }
}

/* Sends and receives until every request has been acknowledged. */
static void run(struct time_slice *t)
{
    while (t->in_flight > 0) {
        for (unsigned i = 0; i < t->count; i++) {
            t->ends[i].fd = t->producers[i].fd;
            t->ends[i].events = (short)(POLLIN | (raw_producer_has_output(&t->producers[i]) ? POLLOUT : 0));
        }
        if (poll(t->ends, t->count, POLL_MS) <= 0)
            die("produce", "no response");
        for (unsigned i = 0; i < t->count; i++) {
            if (t->ends[i].revents & ~POLLOUT)
                raw_producer_receive(&t->producers[i], on_acked, t);
            raw_producer_send(&t->producers[i]);
        }
    }
}

static uint16_t port_of(const json_t *node, const char *protocol)
{
    const json_t *listener;
    size_t i;
    json_array_foreach(
        json_object_get(node, "listeners"), i,
        listener) if (strcmp(json_string_value(json_object_get(listener, "protocol")), protocol) ==
                      0) return (uint16_t)json_integer_value(json_object_get(listener, "port"));
    return 0;
}

/* Opens one connection to each node and adds the partitions that the node leads. */
static void connect_to_leaders(struct time_slice *t, struct meter *m, enum raw_protocol protocol,
                               const struct flotilla_topic_info *topic, const char *status)
{
    json_t *cluster = json_loads(status, 0, NULL), *nodes = json_object_get(cluster, "nodes");
    for (size_t n = 0; n < json_array_size(nodes) && t->count < NODES_MAX; n++) {
        const json_t *node = json_array_get(nodes, n);
        struct raw_producer *producer = &t->producers[t->count++];
        raw_producer_open(producer, protocol,
                          port_of(node, protocol == RAW_PROTOCOL_KAFKA ? "kafka" : "native"), &m->batch);
        for (size_t p = 0; p < topic->partition_count; p++)
            if (topic->partitions[p]->leader_id == json_integer_value(json_object_get(node, "id")))
                raw_producer_add_partition(producer, topic->name, topic->id, topic->partitions[p]->index);
    }
    json_decref(cluster);
}

static const struct flotilla_topic_info *describe(struct meter *m, const char *name)
{
    const struct flotilla_topic_info *topic;
    char error[512] = "";
    if (flotilla_topic_describe(m->client, name, ADMIN_MS, &topic, error, sizeof(error)) != 0)
        die("leaders", error);
    return topic;
}

/* Waits until every partition is led by its first replica. Otherwise leadership would move during a
 * measurement. */
static void await_preferred_leaders(struct meter *m, const char *name)
{
    bool preferred = false;
    for (double end = now_s() + LEADER_TIMEOUT_S; !preferred && now_s() < end; usleep(100000)) {
        const struct flotilla_topic_info *topic = describe(m, name);
        preferred = true;
        for (size_t p = 0; p < topic->partition_count; p++)
            preferred = preferred && topic->partitions[p]->leader_id == topic->partitions[p]->replicas[0];
        flotilla_result_free(topic);
    }
    if (!preferred)
        die("leaders", "timed out waiting for the preferred leaders");
}

static void run_time_slice(struct meter *m, enum raw_protocol protocol, const char *name, double seconds,
                           struct result *r)
{
    static struct time_slice t;
    const struct flotilla_topic_info *topic = describe(m, name);
    const char *cluster;
    char error[512] = "";
    if (flotilla_cluster_status(m->client, ADMIN_MS, &cluster, error, sizeof(error)) != 0)
        die("nodes", error);
    memset(&t, 0, sizeof(t));
    connect_to_leaders(&t, m, protocol, topic, cluster);
    double cpu_s = host_cpu_s(&m->processes), start_s = now_s();
    t.end_s = start_s + seconds;
    fill(&t, m->in_flight);
    run(&t);
    r->seconds += now_s() - start_s;
    r->bytes += (double)t.acked * (double)m->batch.size;
    r->cpu_s += host_cpu_s(&m->processes) - cpu_s;
    for (unsigned i = 0; i < t.count; i++)
        raw_producer_close(&t.producers[i]);
    flotilla_result_free(topic);
    flotilla_result_free(cluster);
}

/* ---- the report ---- */

static void print(size_t batch_size, const struct result r[RAW_PROTOCOL_COUNT])
{
    double rate[RAW_PROTOCOL_COUNT], cpu[RAW_PROTOCOL_COUNT];
    char name[64];
    for (unsigned protocol = 0; protocol < RAW_PROTOCOL_COUNT; protocol++) {
        rate[protocol] = r[protocol].bytes / 1e6 / r[protocol].seconds;
        cpu[protocol] = r[protocol].cpu_s / (r[protocol].bytes / 1e9);
    }
    snprintf(name, sizeof(name), "batches of %zu KiB, Kafka protocol", batch_size / 1024);
    printf("%-42s %12.2f MB/s, native protocol %.2f: ratio %.2f (target >= %.2f: %s)\n", name,
           rate[RAW_PROTOCOL_KAFKA], rate[RAW_PROTOCOL_NATIVE],
           rate[RAW_PROTOCOL_KAFKA] / rate[RAW_PROTOCOL_NATIVE], TARGET,
           rate[RAW_PROTOCOL_KAFKA] >= TARGET * rate[RAW_PROTOCOL_NATIVE] ? "met" : "not met");
    if (cpu[RAW_PROTOCOL_NATIVE] > 0)
        printf("%-42s %12.2f s/GB, native protocol %.2f: ratio %.2f (less is better)\n",
               "  CPU time of the nodes", cpu[RAW_PROTOCOL_KAFKA], cpu[RAW_PROTOCOL_NATIVE],
               cpu[RAW_PROTOCOL_KAFKA] / cpu[RAW_PROTOCOL_NATIVE]);
}

static void measure(struct meter *m, size_t batch_size)
{
    static const double WARM_UP_S = 0.3;
    struct result results[RAW_PROTOCOL_COUNT] = {{0}}, warm_up;
    char topic[64], error[512] = "";
    sample_batch_build(&m->batch, batch_size);
    snprintf(topic, sizeof(topic), "protocols-%d-%zu", getpid(), batch_size);
    if (flotilla_topic_create(m->client,
                              &FLOTILLA_TOPIC(.name = topic, .partitions = PARTITIONS, .replicas = REPLICAS),
                              ADMIN_MS, error, sizeof(error)) != 0)
        die("create topic", error);
    await_preferred_leaders(m, topic);
    for (unsigned protocol = 0; protocol < RAW_PROTOCOL_COUNT; protocol++)
        run_time_slice(m, protocol, topic, WARM_UP_S, &warm_up);
    for (unsigned i = 0; i < m->rounds * RAW_PROTOCOL_COUNT; i++) {
        /* The protocol that goes first alternates between rounds. */
        enum raw_protocol protocol = (i + i / RAW_PROTOCOL_COUNT) % RAW_PROTOCOL_COUNT;
        run_time_slice(m, protocol, topic, m->seconds, &results[protocol]);
    }
    print(batch_size, results);
}

/* ---- arguments ---- */

static const char usage[] =
    "usage: bench_protocols BOOTSTRAP [--pids P,P,P] [--rounds N] [--seconds N] [--in-flight N]";

static bool set_option(struct meter *m, const char *name, const char *value)
{
    if (strcmp(name, "--pids") == 0)
        return host_processes_parse(&m->processes, value);
    if (strcmp(name, "--rounds") == 0)
        return (m->rounds = (unsigned)atoi(value)) > 0;
    if (strcmp(name, "--seconds") == 0)
        return (m->seconds = atof(value)) > 0;
    if (strcmp(name, "--in-flight") == 0)
        return (m->in_flight = (unsigned)atoi(value)) > 0 && m->in_flight <= RAW_PRODUCER_QUEUE / PARTITIONS;
    return false;
}

int main(int argc, char **argv)
{
    struct meter m = {.rounds = 8, .seconds = 0.5, .in_flight = 5};
    char error[512] = "";
    if (argc < 2 || argc % 2 != 0 || argv[1][0] == '-')
        die("arguments", usage);
    for (int i = 2; i + 1 < argc; i += 2)
        if (!set_option(&m, argv[i], argv[i + 1]))
            die(argv[i], usage);
    bytes_init(&m.batch);
    if (flotilla_client_create(&m.client, argv[1], NULL, error, sizeof(error)) != 0)
        die("client", error);
    for (size_t i = 0; i < sizeof(BATCH_SIZES) / sizeof(BATCH_SIZES[0]); i++)
        measure(&m, BATCH_SIZES[i]);
    flotilla_client_destroy(m.client);
    bytes_close(&m.batch);
    return 0;
}
