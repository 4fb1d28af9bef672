/* Measures replicated offset commits. Three nodes and all group members run in this process, on one core,
 * with real disks. It prints the commit rate, the latency and each node's disk usage.
 *
 *     bench_groups [SECONDS [MEMBERS [PARTITIONS]]] */
#include "node/base/metrics.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "tests/runner/c_test.h"

enum { MEMBERS_MAX = 100, IN_FLIGHT = 8, WAIT_MS = 30000 };

#define GROUP "bench"

static struct local_nodes cluster;
static uint8_t topic_id[16];
static double seconds = 5;
static unsigned member_count = MEMBERS_MAX;
static unsigned partition_count = MEMBERS_MAX;

struct member {
    struct client client;
    char id[24];
    int64_t epoch;
    uint32_t partition;
    bool joined, owns;
    uint64_t sent_ns[IN_FLIGHT]; /* Ring buffer with the send times of the in-flight commits. */
    unsigned first, in_flight;
    int64_t offset;
};
static struct member members[MEMBERS_MAX];
static struct histogram latency;
static uint64_t commits;

/* ---- frames ---- */

static void send_join(struct member *m)
{
    char *topic = (char *)(uintptr_t) "orders";
    Flotilla__JoinGroupRequest request = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    request.group = (char *)(uintptr_t)GROUP;
    request.member_id = m->id;
    request.topics = &topic;
    request.n_topics = 1;
    client_send(&m->client, FRAME_JOIN_GROUP, &request.base, NULL, 0);
}

static void send_heartbeat(struct member *m, const Flotilla__GroupAssignment *push)
{
    Flotilla__GroupHeartbeatRequest request = FLOTILLA__GROUP_HEARTBEAT_REQUEST__INIT;
    request.group = (char *)(uintptr_t)GROUP;
    request.member_id = m->id;
    request.member_epoch = m->epoch;
    request.reports_owned = true;
    request.owned = push->assigned;
    request.n_owned = push->n_assigned;
    client_send(&m->client, FRAME_GROUP_HEARTBEAT, &request.base, NULL, 0);
}

static void send_commit(struct member *m)
{
    Flotilla__CommitOffset o = FLOTILLA__COMMIT_OFFSET__INIT, *list = &o;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    o.topic_id = topic_id_field(topic_id);
    o.partition = m->partition;
    o.offset = ++m->offset;
    request.group = (char *)(uintptr_t)GROUP;
    request.member_id = m->id;
    request.member_epoch = m->epoch;
    request.offsets = &list;
    request.n_offsets = 1;
    m->sent_ns[(m->first + m->in_flight++) % IN_FLIGHT] = env_clock_ns(cluster.env);
    client_send(&m->client, FRAME_COMMIT_OFFSETS, &request.base, NULL, 0);
}

static void handle_assignment(struct member *m, const struct received *r)
{
    Flotilla__GroupAssignment *push = received_unpack(r, &flotilla__group_assignment__descriptor);
    assert_int_equal(push->status->error, 0);
    m->epoch = push->member_epoch;
    m->owns = push->stable && push->n_assigned > 0;
    if (m->owns)
        m->partition = push->assigned[0]->partitions[0];
    send_heartbeat(m, push);
    flotilla__group_assignment__free_unpacked(push, NULL);
}

static void handle_commit(struct member *m, const struct received *r)
{
    Flotilla__CommitOffsetsResponse *response =
        received_unpack(r, &flotilla__commit_offsets_response__descriptor);
    assert_int_equal(response->status->error, 0);
    flotilla__commit_offsets_response__free_unpacked(response, NULL);
    histogram_record(&latency, env_clock_ns(cluster.env) - m->sent_ns[m->first]);
    m->first = (m->first + 1) % IN_FLIGHT;
    m->in_flight--;
    commits++;
}

static void handle_frames(struct member *m)
{
    while (!list_empty(&m->client.received)) {
        struct received *r = LIST_ITEM(list_first(&m->client.received), struct received, node);
        list_remove(&r->node);
        if (r->head.type == FRAME_GROUP_ASSIGNMENT)
            handle_assignment(m, r);
        else if (r->head.type == FRAME_COMMIT_OFFSETS)
            handle_commit(m, r);
        else
            m->joined |= r->head.type == FRAME_JOIN_GROUP;
        received_free(r);
    }
}

/* ---- the benchmark ---- */

static bool all_members_assigned(void *data)
{
    (void)data;
    bool all = true;
    for (unsigned i = 0; i < member_count; i++) {
        handle_frames(&members[i]);
        all &= members[i].owns;
    }
    return all;
}

static void start_members(uint16_t port)
{
    for (unsigned i = 0; i < member_count; i++) {
        snprintf(members[i].id, sizeof(members[i].id), "member-%u", i);
        client_start(&members[i].client, cluster.env, port);
    }
    uint64_t from_ns = env_clock_ns(cluster.env);
    for (unsigned i = 0; i < member_count; i++)
        send_join(&members[i]);
    run_until(cluster.env, all_members_assigned, NULL, WAIT_MS);
    printf("%u members of %u partitions joined concurrently: stable after %.0f ms\n", member_count,
           partition_count, (double)(env_clock_ns(cluster.env) - from_ns) / 1e6);
}

static void measure_commits(void)
{
    uint64_t from_ns = env_clock_ns(cluster.env), end_ns = from_ns + (uint64_t)(seconds * 1e9);
    bool busy = true;
    while (busy) {
        bool more = env_clock_ns(cluster.env) < end_ns;
        busy = more;
        for (unsigned i = 0; i < member_count; i++) {
            struct member *m = &members[i];
            handle_frames(m);
            while (more && m->in_flight < IN_FLIGHT)
                send_commit(m);
            busy |= m->in_flight > 0;
        }
        env_run_once(cluster.env, busy);
    }
    double elapsed = (double)(env_clock_ns(cluster.env) - from_ns) / 1e9;
    printf("%llu commits by %u members in %.1f s: %.0f/s, p50 %.1f ms, p99 %.1f ms\n",
           (unsigned long long)commits, member_count, elapsed, (double)commits / elapsed,
           (double)histogram_quantile(&latency, 0.5) / 1e6, (double)histogram_quantile(&latency, 0.99) / 1e6);
}

/* ---- disk ---- */

static uint64_t disk_usage_bytes(const char *path)
{
    uint64_t total = 0;
    DIR *directory = opendir(path);
    struct dirent *entry;
    while (directory != NULL && (entry = readdir(directory)) != NULL) {
        char child[512];
        struct stat st;
        snprintf(child, sizeof(child), "%s/%s", path, entry->d_name);
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0 || lstat(child, &st) != 0)
            continue;
        total += S_ISDIR(st.st_mode) ? disk_usage_bytes(child) : (uint64_t)st.st_blocks * 512;
    }
    if (directory != NULL)
        closedir(directory);
    return total;
}

TEST(test_concurrent_commits_all_succeed)
{
    struct client c;
    local_nodes_open(&cluster, 3, NULL);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", partition_count, 3, topic_id);
    uint32_t partition = crc32c(0, GROUP, strlen(GROUP)) % cluster.configs[0].offsets_partitions;
    uint32_t leader = find_leader(&c, "__consumer_offsets", partition, 0);
    client_close(&c);
    start_members(node_client_port(cluster.nodes[leader - 1]));
    for (unsigned i = 0; i < 3; i++)
        printf("node %u: %.1f MiB on disk before\n", i + 1,
               (double)disk_usage_bytes(cluster.configs[i].data_dir) / (1 << 20));
    measure_commits();
    for (unsigned i = 0; i < 3; i++)
        printf("node %u: %.1f MiB on disk\n", i + 1,
               (double)disk_usage_bytes(cluster.configs[i].data_dir) / (1 << 20));
    for (unsigned i = 0; i < member_count; i++)
        client_close(&members[i].client);
    local_nodes_close(&cluster);
}

int main(int argc, char **argv)
{
    if (argc > 1)
        seconds = atof(argv[1]);
    if (argc > 2)
        member_count = (unsigned)atoi(argv[2]);
    if (argc > 3)
        partition_count = (unsigned)atoi(argv[3]);
    if (member_count < 1 || member_count > MEMBERS_MAX || partition_count < member_count)
        return 2;
    return test_main(1, argv);
}
