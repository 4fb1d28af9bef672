/* Tests a node under hostile and greedy clients. Its memory must stay limited and a well-behaved client must
 * see little extra latency. The limits are generous because the machine may be busy. */
#include "node/base/feature_level.h"
#include "tests/cluster/support/crowd.h"
#include "tests/cluster/support/harness.h"
#include "tests/cluster/support/raw.h"
#include "tests/cluster/support/scrape.h"

#include "client/cli/workload/source.h"
#include "proto/bytes.h"
#include "proto/kafka/codec.h"
#include "proto/schema/peer.pb-c.h"
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

#ifdef __SANITIZE_ADDRESS__ /* Shadow memory, red zones and the quarantine inflate the RSS. */
enum { SANITIZER_RSS_FACTOR = 8 };
#else
enum { SANITIZER_RSS_FACTOR = 1 };
#endif
enum { MIB = 1024 * 1024, CLIENTS_BYTES = 128 * MIB, SAMPLES = 1000 };

/* The long election timeout prevents elections on a busy machine. */
static const char *const node_options[] = {"--memory-bytes=1GiB", "--connection-bytes=8MiB",
                                           "--election-timeout=10s"};

/* A cluster with a single-partition topic whose leader is the target of the overload. */
struct fixture {
    struct local_cluster cluster;
    struct flotilla_client *client;
    char bootstrap[256];
    struct latency_probe latency_probe;
    unsigned leader;
    pid_t pid;
    uint64_t rss;
    double p99_ms; /* Baseline latency, measured before the overload. */
};

static struct fixture *current;

/* The node that describes the topic may learn of its first leader after the one that has created it. */
static bool knows_leader(void *data)
{
    struct fixture *s = data;
    const struct flotilla_topic_info *info = NULL;
    assert_int_equal(flotilla_topic_describe(s->client, "siege", 10000, &info, NULL, 0), 0);
    s->leader = info->partitions[0]->leader_id;
    memcpy(s->latency_probe.topic_id, info->id, 16);
    flotilla_result_free(info);
    return s->leader != 0;
}

static void find_leader(struct fixture *s)
{
    wait_until(knows_leader, s, 30000, "a leader of the topic");
    s->latency_probe.port = s->cluster.nodes[s->leader - 1].client_port;
    assert_int_equal(local_node_state(&s->cluster, s->leader, &s->pid), LOCAL_RUNNING);
}

static void start_cluster(struct fixture *s)
{
    char directory[] = "/tmp/flotilla-XXXXXX";
    struct cli_list options = {(const char **)(uintptr_t)node_options, 3};
    assert_non_null(mkdtemp(directory));
    assert_true(local_create(&s->cluster, directory, 3, 0, &options));
    s->cluster.owned = true;
    for (unsigned node = 1; node <= 3; node++) {
        assert_true(local_start_node(&s->cluster, node));
    }
    assert_true(local_wait_ready(&s->cluster, 60000));
}

static int begin(void **)
{
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    struct fixture *s = current = calloc(1, sizeof(*s));
    start_cluster(s);
    local_bootstrap(&s->cluster, s->bootstrap, sizeof(s->bootstrap));
    assert_int_equal(flotilla_client_create(&s->client, s->bootstrap, NULL, NULL, 0), 0);
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "siege", .partitions = 1, .replicas = 3),
                                           20000, NULL, 0),
                     0);
    find_leader(s);
    latency_probe_measure(&s->latency_probe, 100); /* Warm up the node. */
    return 0;
}

static int end(void **)
{
    flotilla_client_destroy(current->client);
    bool ok = local_destroy(&current->cluster);
    free(current);
    return ok ? 0 : -1;
}

/* Each test gets a new cluster, because memory growth depends on the heap state that earlier tests leave
 * behind. */
TEST_FIXTURE(begin, end);

static void measure_baseline(struct fixture *s)
{
    find_leader(s);
    latency_probe_measure(&s->latency_probe, SAMPLES);
    assert_int_equal(s->latency_probe.failed, 0);
    s->p99_ms = s->latency_probe.p99_ms;
    s->rss = process_rss(s->pid);
}

static uint64_t rss_growth(const struct fixture *s)
{
    uint64_t now = process_rss(s->pid);
    return now > s->rss ? now - s->rss : 0;
}

/* Checks, during the overload, that latency and memory growth are within their limits and that the node is
 * running. */
static void check_under_load(struct fixture *s, const char *what, uint64_t rss_limit)
{
    latency_probe_measure(&s->latency_probe, SAMPLES);
    uint64_t more = rss_growth(s) / SANITIZER_RSS_FACTOR;
    print_message("%s: p99 %.2f ms before, %.2f ms during (p50 %.2f, max %.2f); RSS %.1f MiB, grown by %.1f, "
                  "limit %.1f\n",
                  what, s->p99_ms, s->latency_probe.p99_ms, s->latency_probe.p50_ms, s->latency_probe.max_ms,
                  (double)process_rss(s->pid) / MIB, (double)more / MIB, (double)rss_limit / MIB);
    assert_int_equal(s->latency_probe.failed, 0);
    assert_true(s->latency_probe.p99_ms <= 10 * s->p99_ms + 250);
    assert_true(more <= rss_limit);
    assert_int_equal(local_node_state(&s->cluster, s->leader, NULL), LOCAL_RUNNING);
}

/* ---- connections ---- */

static size_t cap_connections(size_t wanted)
{
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    /* This mirrors the calculation in file_budget.c. */
    size_t at_least = files.rlim_cur < 8192 ? files.rlim_cur * 2 / 5 : files.rlim_cur / 2;
    /* 10000 is the lowest default of max-connections. */
    size_t node_takes = at_least < 10000 ? at_least : 10000;
    return wanted < node_takes - 100 ? wanted : node_takes - 100;
}

TEST(test_idle_connections_use_little_memory)
{
    struct fixture *s = current;
    struct crowd crowd;
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&crowd, s->latency_probe.port, cap_connections(10000)));
    print_message("%zu connections are idle after HELLO\n", crowd.count);
    check_under_load(s, "idle connections", crowd.count * 6144 + 8 * MIB);
    assert_int_equal(crowd_count_open(&crowd), crowd.count);
    crowd_close(&crowd);
}

static bool all_closed(void *data)
{
    return crowd_count_open(data) == 0;
}

/* The client port and the peer port must close connections that never send HELLO. */
TEST(test_connections_without_hello_are_closed)
{
    struct fixture *s = current;
    struct crowd clients, peers;
    measure_baseline(s);
    crowd_open(&clients, s->latency_probe.port, cap_connections(2000));
    crowd_open(&peers, s->cluster.nodes[s->leader - 1].peer_port, cap_connections(2000));
    check_under_load(s, "connections without HELLO", 32 * MIB);
    wait_until(all_closed, &peers, 20000, "silent connections at the peer port are closed");
    wait_until(all_closed, &clients, 20000, "silent connections at the client port are closed");
    crowd_close(&clients);
    crowd_close(&peers);
}

static double connections(const struct fixture *s)
{
    double count = scrape_metric(&s->cluster.nodes[s->leader - 1], NULL, "flotilla_connections");
    assert_true(count >= 0);
    return count;
}

static bool only_these_are_connected(void *data)
{
    enum { TEST_CONNECTIONS = 2 };
    const struct crowd *crowd = data;
    return connections(current) <= (double)(crowd->count + TEST_CONNECTIONS);
}

/* Hosts disappear, some in the middle of a frame. The node must detect this with keepalive probes after a
 * minute of silence, and must keep idle connections whose hosts are alive. */
TEST(test_half_open_connections_are_closed)
{
    struct fixture *s = current;
    struct crowd living, idle, sending;
    unsigned char beginning[FRAME_HEAD_SIZE + 1000] = {0};
    size_t each = cap_connections(10000) / 2 - 10;
    /* All frames together must fit into CLIENTS_BYTES, or the node would close the connections for exceeding
     * that limit. */
    frame_head_encode(beginning, FRAME_PRODUCE, 0, 1, 40, 2 * sizeof(beginning));
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&living, s->latency_probe.port, 20));
    assert_true(crowd_open_with_hello(&idle, s->latency_probe.port, each));
    assert_true(crowd_vanish(&idle));
    assert_true(crowd_open_with_hello(&sending, s->latency_probe.port, each));
    crowd_send(&sending, beginning, sizeof(beginning));
    assert_true(crowd_vanish(&sending));
    uint64_t vanished_ns = cli_now_ns();
    assert_true(connections(s) >= (double)(2 * each));
    check_under_load(s, "half-open connections", 2 * each * 6144 + 8 * MIB);
    wait_until(only_these_are_connected, &living, 120000, "the node has closed the half-open connections");
    print_message("%zu are closed after %.0f s\n", 2 * each, (double)(cli_now_ns() - vanished_ns) / 1e9);
    assert_int_equal(crowd_count_open(&living), living.count);
    crowd_close(&living);
    crowd_close(&idle);
    crowd_close(&sending);
}

static void *send_slowly(void *data)
{
    struct crowd *c = data;
    unsigned char head[FRAME_HEAD_SIZE];
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 40, 15000);
    for (size_t i = 0; c->port != 0; i++) {
        crowd_send(c, i < sizeof(head) ? &head[i] : (const void *)"x", 1);
    }
    return NULL;
}

/* The node must rate-limit its reads from slow senders, because each read delays the other clients. */
TEST(test_slow_senders_are_rate_limited)
{
    enum { SENDERS = 500, READS_AT_FIRST = 20, READS_PER_SAMPLE = 20, READS_PER_MS = 10 };
    struct fixture *s = current;
    struct crowd crowd;
    pthread_t thread;
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&crowd, s->latency_probe.port, SENDERS));
    uint64_t began_ns = cli_now_ns(), reads_before = process_reads(s->pid);
    assert_int_equal(pthread_create(&thread, NULL, send_slowly, &crowd), 0);
    check_under_load(s, "one byte at a time", 16 * MIB);
    uint64_t reads = process_reads(s->pid) - reads_before, ms = (cli_now_ns() - began_ns) / 1000000;
    crowd.port = 0;
    pthread_join(thread, NULL);
    crowd_close(&crowd);
    print_message("%" PRIu64 " reads in %" PRIu64 " ms\n", reads, ms);
    assert_in_range(reads, 0, SENDERS * READS_AT_FIRST + SAMPLES * READS_PER_SAMPLE + ms * READS_PER_MS);
}

/* ---- oversized and incomplete frames ---- */

TEST(test_oversized_frames_close_connections)
{
    struct fixture *s = current;
    struct crowd clients, peers;
    unsigned char head[FRAME_HEAD_SIZE] = {0};
    store_le32(head, 1u << 30);
    store_le32(head + 4, 10);
    store_le16(head + 8, FRAME_PRODUCE);
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&clients, s->latency_probe.port, 500));
    crowd_open(&peers, s->cluster.nodes[s->leader - 1].peer_port, 500);
    crowd_send(&clients, head, sizeof(head));
    crowd_send(&peers, head, sizeof(head));
    check_under_load(s, "lengths of 1 GiB", 16 * MIB);
    wait_until(all_closed, &clients, 20000, "the connections are closed");
    wait_until(all_closed, &peers, 20000, "the connections are closed at the peer port");
    crowd_close(&clients);
    crowd_close(&peers);
}

/* Each connection sends part of a 60 MiB frame. Together the parts exceed the node's memory limit for
 * clients. */
TEST(test_incomplete_frames_use_limited_memory)
{
    struct fixture *s = current;
    struct crowd clients, peers;
    size_t size = 6 * MIB;
    unsigned char *frame = calloc(1, size);
    frame_head_encode(frame, FRAME_PRODUCE, 0, 1, 40, 60 * MIB);
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&clients, s->latency_probe.port, 100));
    crowd_open(&peers, s->cluster.nodes[s->leader - 1].peer_port, 60);
    /* The socket buffers accept only part of the data in each round. */
    for (unsigned round = 0; round < 20; round++) {
        crowd_send(&clients, frame, size / 4);
        crowd_send(&peers, frame, size / 4);
        cli_sleep_ms(20); /* Give the node time to read. */
    }
    /* Growing buffers leave freed memory behind, which the process keeps for a few seconds
     * (base/heap_trim.h). */
    check_under_load(s, "incomplete frames", 2 * CLIENTS_BYTES + 80 * MIB);
    crowd_close(&clients);
    crowd_close(&peers);
    free(frame);
}

/* Each connection claims to be an unknown node of this cluster and then begins a large frame. */
TEST(test_unknown_peers_are_disconnected)
{
    struct fixture *s = current;
    struct crowd peers;
    size_t size = 2 * MIB;
    unsigned char *frame = calloc(1, size);
    Flotilla__PeerHello hello = FLOTILLA__PEER_HELLO__INIT;
    hello.min_version = hello.max_version = PEER_PROTOCOL_VERSION;
    hello.cluster_id = s->cluster.cluster_id;
    hello.to_node_id = s->leader;
    frame_head_encode(frame, FRAME_PEER_RAFT, 0, 1, 40, 60 * MIB);
    measure_baseline(s);
    crowd_open(&peers, s->cluster.nodes[s->leader - 1].peer_port, 60);
    for (size_t i = 0; i < peers.count; i++) {
        hello.node_id = 1000 + (uint32_t)i;
        assert_true(raw_request(peers.sockets[i], FRAME_PEER_HELLO, &hello.base, NULL, 0));
        (void)raw_send(peers.sockets[i], frame, size);
    }
    check_under_load(s, "unknown peers", 32 * MIB);
    wait_until(all_closed, &peers, 20000, "the connections are closed");
    crowd_close(&peers);
    free(frame);
}

/* ---- readers ---- */

static void request_large_reads(int fd, const uint8_t topic_id[16], uint64_t number)
{
    Flotilla__FetchRequest fetch = FLOTILLA__FETCH_REQUEST__INIT;
    Flotilla__SubscribeRequest subscribe = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    fetch.topic_id = subscribe.topic_id = (ProtobufCBinaryData){16, (uint8_t *)(uintptr_t)topic_id};
    fetch.max_bytes = 4 * MIB;
    subscribe.subscription = number;
    subscribe.credit_bytes = UINT64_C(1) << 40;
    raw_request(fd, FRAME_SUBSCRIBE, &subscribe.base, NULL, 0);
    for (unsigned i = 0; i < 32; i++) {
        raw_request(fd, FRAME_FETCH, &fetch.base, NULL, 0);
    }
}

/* Writes 24 MiB, so each reader can request more than its share of memory. */
static void fill_topic(struct fixture *s)
{
    static char value[64 * 1024];
    int fd = raw_connect(s->latency_probe.port);
    assert_true(raw_hello(fd));
    for (size_t i = 0; i < sizeof(value) - 1; i++) {
        value[i] = (char)('a' + i % 26);
    }
    for (unsigned i = 0; i < 384; i++) {
        assert_int_equal(raw_produce(fd, s->latency_probe.topic_id, 0, value, 30000), 0);
    }
    close(fd);
}

/* The clients subscribe to the topic, send 32 fetch requests each, and never read a response. */
TEST(test_slow_readers_use_limited_memory)
{
    struct fixture *s = current;
    struct crowd crowd;
    fill_topic(s);
    measure_baseline(s);
    assert_true(crowd_open_with_hello(&crowd, s->latency_probe.port, 300));
    for (size_t i = 0; i < crowd.count; i++) {
        request_large_reads(crowd.sockets[i], s->latency_probe.topic_id, i + 1);
    }
    /* The limit allows for each connection's own memory budget and for heap fragmentation. */
    check_under_load(s, "slow readers", (uint64_t)4 * CLIENTS_BYTES);
    crowd_close(&crowd);
}

/* Returns a partition of `topic` that the target node leads, and stores the topic ID. */
static unsigned find_led_partition(struct fixture *s, const char *topic, uint8_t topic_id[16])
{
    const struct flotilla_topic_info *info = NULL;
    unsigned index = 0;
    assert_int_equal(flotilla_topic_describe(s->client, topic, 10000, &info, NULL, 0), 0);
    while (index < info->partition_count && info->partitions[index]->leader_id != s->leader)
        index++;
    assert_true(index < info->partition_count);
    memcpy(topic_id, info->id, 16);
    flotilla_result_free(info);
    return index;
}

/* Each client sends 1000 long-polling fetch requests at the end of the log. */
TEST(test_many_waiting_fetches_use_limited_memory)
{
    struct fixture *s = current;
    struct crowd crowd;
    Flotilla__FetchRequest fetch = FLOTILLA__FETCH_REQUEST__INIT;
    int64_t end;
    assert_int_equal(
        flotilla_topic_create(s->client, &FLOTILLA_TOPIC(.name = "patience", .partitions = 12, .replicas = 3),
                              20000, NULL, 0),
        0);
    measure_baseline(s);
    uint8_t topic_id[16];
    fetch.partition = find_led_partition(s, "patience", topic_id);
    fetch.topic_id = (ProtobufCBinaryData){16, topic_id};
    fetch.max_bytes = fetch.min_bytes = 1;
    fetch.max_wait_ms = 60000;
    assert_true(crowd_open_with_hello(&crowd, s->latency_probe.port, 100));
    assert_int_equal(raw_list_end(crowd.sockets[0], topic_id, fetch.partition, &end, 10000), 0);
    fetch.offset = end;
    for (size_t i = 0; i < crowd.count * 1000; i++)
        raw_request(crowd.sockets[i % crowd.count], FRAME_FETCH, &fetch.base, NULL, 0);
    check_under_load(s, "waiting fetches", CLIENTS_BYTES + 16 * MIB);
    crowd_close(&crowd);
}

/* ---- Kafka clients ---- */

/* Encodes a complete Fetch frame that lists the partition `times` times and waits up to 90 s for data. */
static void encode_kafka_fetch(struct bytes *out, const char *name, unsigned index, int32_t times,
                               int32_t max_bytes)
{
    struct kafka_request_header header = {.api_key = KAFKA_API_FETCH, .api_version = 11};
    struct kafka_fetch_request_partition *partitions = calloc((size_t)times, sizeof(*partitions));
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    for (int32_t i = 0; i < times; i++) {
        partitions[i] = kafka_fetch_request_partition_default;
        partitions[i].partition = (int32_t)index;
        partitions[i].partition_max_bytes = max_bytes;
    }
    request.max_bytes = max_bytes;
    topic.topic = kafka_string_of(name);
    topic.partitions.items = partitions;
    topic.partitions.count = times;
    request.topics.items = &topic;
    request.topics.count = 1;
    request.max_wait_ms = 90000;
    request.min_bytes = 1;
    bytes_init(out);
    bytes_append(out, "\0\0\0\0", 4);
    kafka_request_header_encode(&header, out);
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_FETCH, 11, &request, out), 0);
    store_be32(out->data, (uint32_t)(out->size - 4));
    free(partitions);
}

static size_t count_responses(const struct crowd *c)
{
    size_t count = 0;
    char byte;
    for (size_t i = 0; i < c->count; i++)
        count += recv(c->sockets[i], &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1;
    return count;
}

static bool all_have_response(void *data)
{
    const struct crowd *crowd = data;
    return count_responses(crowd) == crowd->count;
}

/* Thousands of consumers wait in a fetch. A single new record must complete all of their requests. */
TEST(test_waiting_kafka_consumers_all_receive_record)
{
    struct fixture *s = current;
    struct crowd crowd;
    struct bytes fetch;
    uint8_t topic_id[16];
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "quiet", .partitions = 12, .replicas = 3),
                                           20000, NULL, 0),
                     0);
    measure_baseline(s);
    unsigned index = find_led_partition(s, "quiet", topic_id);
    encode_kafka_fetch(&fetch, "quiet", index, 1, MIB);
    crowd_open(&crowd, local_port(&s->cluster.nodes[s->leader - 1], "kafka"), cap_connections(5000));
    assert_int_equal(crowd.count, cap_connections(5000));
    crowd_send(&crowd, fetch.data, fetch.size);
    check_under_load(s, "Kafka consumers that wait", crowd.count * 12288 + 8 * MIB);
    assert_int_equal(count_responses(&crowd), 0);
    int fd = raw_connect(s->latency_probe.port);
    assert_true(raw_hello(fd));
    assert_int_equal(raw_produce(fd, topic_id, index, "news", 30000), 0);
    close(fd);
    wait_until(all_have_response, &crowd, 30000, "every consumer has the record");
    crowd_close(&crowd);
    bytes_close(&fetch);
}

TEST(test_slow_kafka_readers_use_limited_memory)
{
    struct fixture *s = current;
    struct crowd crowd;
    struct bytes fetch;
    fill_topic(s);
    measure_baseline(s);
    encode_kafka_fetch(&fetch, "siege", 0, 1, 4 * MIB);
    crowd_open(&crowd, local_port(&s->cluster.nodes[s->leader - 1], "kafka"), 300);
    for (unsigned i = 0; i < 32; i++)
        crowd_send(&crowd, fetch.data, fetch.size);
    /* The limit allows for each connection's own memory budget and for heap fragmentation. */
    check_under_load(s, "slow Kafka readers", (uint64_t)3 * CLIENTS_BYTES);
    crowd_close(&crowd);
    bytes_close(&fetch);
}

/* Each waiting Fetch request lists the same partition tens of thousands of times. */
TEST(test_long_kafka_partition_lists_use_limited_memory)
{
    struct fixture *s = current;
    struct crowd crowd;
    struct bytes fetch;
    uint8_t topic_id[16];
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "lists", .partitions = 12, .replicas = 3),
                                           20000, NULL, 0),
                     0);
    measure_baseline(s);
    encode_kafka_fetch(&fetch, "lists", find_led_partition(s, "lists", topic_id), KAFKA_REQUEST_MAX_COUNT - 1,
                       MIB);
    crowd_open(&crowd, local_port(&s->cluster.nodes[s->leader - 1], "kafka"), 30);
    for (size_t i = 0; i < crowd.count; i++)
        assert_true(raw_send(crowd.sockets[i], fetch.data, fetch.size));
    check_under_load(s, "long Kafka partition lists", (uint64_t)2 * CLIENTS_BYTES);
    crowd_close(&crowd);
    bytes_close(&fetch);
}

/* ---- producers ---- */

enum { PRODUCERS = 3, FLOOD = 150000 };

static const char *const no_readers[] = {"unused"};

static void flood_start(struct fixture *s, struct workload *f, uint64_t count)
{
    *f = (struct workload){.bootstrap = s->bootstrap,
                           .topic = "flood",
                           .count = count,
                           .source = workload_orders,
                           .readers = no_readers,
                           .idle_timeout_ms = 20000};
    assert_true(workload_start(f));
}

static double flood_rate(struct workload *f, unsigned n, uint64_t began_ns)
{
    uint64_t acknowledged = 0;
    for (unsigned i = 0; i < n; i++) {
        workload_join(&f[i]);
        acknowledged += f[i].verifier.acknowledged;
    }
    return (double)acknowledged / ((double)(cli_now_ns() - began_ns) / 1e9);
}

/* Runs three producers, each of which could saturate the cluster alone. */
TEST(test_all_producers_succeed_when_load_exceeds_capacity)
{
    struct fixture *s = current;
    struct workload alone, together[PRODUCERS];
    assert_int_equal(flotilla_topic_create(s->client,
                                           &FLOTILLA_TOPIC(.name = "flood", .partitions = 6, .replicas = 3),
                                           20000, NULL, 0),
                     0);
    uint64_t began = cli_now_ns();
    flood_start(s, &alone, FLOOD);
    double capacity = flood_rate(&alone, 1, began);
    measure_baseline(s);
    began = cli_now_ns();
    for (unsigned i = 0; i < PRODUCERS; i++) {
        flood_start(s, &together[i], FLOOD);
    }
    uint64_t max_growth = 0;
    while (!workload_finished(&together[0]) || !workload_finished(&together[1]) ||
           !workload_finished(&together[2])) {
        uint64_t now = rss_growth(s);
        max_growth = now > max_growth ? now : max_growth;
        cli_sleep_ms(5);
    }
    double rate = flood_rate(together, PRODUCERS, began);
    print_message(
        "one producer as fast as it can: %.0f records/s; %d of them: %.0f; RSS grew by at most %.1f MiB\n",
        capacity, PRODUCERS, rate, (double)max_growth / MIB);
    for (unsigned i = 0; i < PRODUCERS; i++) {
        assert_int_equal(together[i].verifier.failed, 0);
        assert_int_equal(together[i].verifier.acknowledged, FLOOD);
        workload_close(&together[i]);
    }
    workload_close(&alone);
    assert_true(max_growth < 256 * (uint64_t)MIB);
}

