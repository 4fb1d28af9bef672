#include "tests/unit/app/removal/fixture.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/env/env_ops.h"
#include "node/queue/log/batch_walk.h"
#include "tests/sim/env/env_sim.h"

struct local_nodes cluster;
uint64_t group_id;
uint8_t topic_id[16];
bool removed[OFFSETS];
int64_t first_ms;
size_t value_size;
json_t *result;

void run(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

int64_t random_below(int64_t end)
{
    return (int64_t)sim_random(cluster.sim, (uint64_t)end);
}

/* ---- nodes ---- */

struct partition *replica(unsigned node)
{
    return cluster.nodes[node] != NULL ? broker_partition(cluster.nodes[node]->broker, group_id) : NULL;
}

unsigned leader(void)
{
    for (unsigned ms = 0; ms < WAIT_MS; ms++, run(1))
        for (unsigned node = 0; node < NODES; node++)
            if (replica(node) != NULL && partition_leader_term(replica(node)) != 0)
                return node;
    fail_msg("no leader");
    return 0;
}

int64_t end_offset(void)
{
    return partition_high_watermark(replica(leader()));
}

void crash(unsigned node)
{
    assert_int_equal(env_dir_sync(local_nodes_env(&cluster, node), "/"), 0);
    sim_host_crash(cluster.hosts[node]);
    cluster.nodes[node] = NULL;
}

static void accept_open_loss(unsigned node)
{
    const Flotilla__KnownLoss *loss;
    struct client c;
    json_t *accepted = NULL;
    if (known_losses_open(cluster_metadata(cluster.nodes[node]->cluster), &loss) == 0)
        return;

    int id = (int)loss->id;
    local_nodes_connect(&cluster, node, &c);
    assert_int_equal(client_run(&c, &accepted, "acceptLoss", "{'id': %d, 'revision': 1}", id), 0);
    client_close(&c);
    json_decref(accepted);
}

void restart(unsigned node, bool wipes)
{
    char reason[256];
    if (wipes)
        sim_disk_wipe(cluster.hosts[node]);
    struct env *env = sim_host_restart(cluster.hosts[node]);
    if (wipes)
        assert_int_equal(env_dir_create(env, cluster.directory), 0);
    local_nodes_start_node(&cluster, node);
    WAIT_UNTIL(cluster_ready(cluster.nodes[node]->cluster, reason, sizeof reason));
    if (wipes)
        accept_open_loss(node);
    WAIT_UNTIL(cluster_ready(cluster.nodes[node]->cluster, reason, sizeof reason) && replica(node) != NULL);
    run(1500);
}

void fail_over(void)
{
    unsigned node = leader();
    crash(node);
    run(3000);
    restart(node, false);
}

static void adjust(struct node_config *config)
{
    config->cleaner_check_ms = 200;
    config->retention_check_ms = 1000;
    config->entry_memory_bytes = config->cache_bytes = 64 * 1024; /* Followers soon need the files. */
}

void open_topic(uint64_t seed, const char *settings)
{
    struct client c;
    local_nodes_open_simulated(&cluster, seed, NODES, adjust);
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "t", 1, NODES, settings, topic_id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t")->partitions[0].raft_group_id;
    first_ms = partition_time_ms(replica(leader()));
    value_size = 300;
    memset(removed, 0, sizeof removed);
}

void close_cluster(void)
{
    json_decref(result);
    result = NULL;
    local_nodes_close(&cluster);
}

/* ---- writing ---- */

static void on_produced(struct produce_req *req, int status)
{
    *(int *)req->data = status;
}

void write_batches(unsigned count)
{
    for (; count > 0; count--) {
        struct batch_builder builder;
        struct bytes bytes = {0};
        const int64_t base = end_offset();
        const struct batch_options options = {.codec =
                                                  base / BATCH_RECORDS % 3 == 1 ? BATCH_ZSTD : BATCH_NONE,
                                              .producer_id = -1,
                                              .producer_epoch = -1,
                                              .base_sequence = -1};
        batch_builder_init(&builder);
        for (int64_t offset = base; offset < base + BATCH_RECORDS; offset++) {
            static const char value[LARGE_VALUE];
            const struct record_header header = {"n", 1, (const unsigned char *)"01" + offset % 2, 1};
            batch_builder_add(&builder, first_ms + offset % OFFSETS, NULL, 0, value, value_size, &header, 1);
        }
        assert_int_equal(batch_builder_finish(&builder, &options, &bytes), 0);
        int status = PENDING;
        struct produce_req req = {.data = &status};
        struct slice batch = slice_copy(bytes.data, bytes.size);
        partition_produce(replica(leader()), &req, &batch, ACKS_ALL, on_produced);
        WAIT_UNTIL(status != PENDING);
        count += status != 0;
        run(status != 0 ? 10 : 0);
        slice_unref(&batch);
        bytes_close(&bytes);
        batch_builder_close(&builder);
    }
}

void pass_a_week(void)
{
    for (unsigned node = 0; node < NODES; node++)
        replica(node)->removals.thorough_ns -= UINT64_C(7) * 24 * 3600 * 1000 * NS_PER_MS;
}

static void on_removed(struct removal_wait *wait, int status)
{
    *(int *)wait->data = status;
}

void remove_with(int (*remove)(struct partition *p, int64_t first, int64_t end), int64_t first, int64_t end)
{
    for (int status = ERR_NOT_LEADER; status != 0;) {
        struct removal_wait wait = {.data = &status};
        struct partition *p = replica(leader());
        assert_int_equal(remove(p, first, end), 0);
        assert_true(partition_is_removed(p, REMOVALS_AHEAD, first));
        partition_set_removal_mark(p, &end, sizeof end);
        status = PENDING;
        partition_await_removals(p, &wait, on_removed);
        WAIT_UNTIL(status != PENDING);
    }
    memset(removed + first, true, (size_t)(end - first));
}

void remove_range(int64_t first, int64_t end)
{
    remove_with(partition_remove, first, end);
}

void remove_randomly(unsigned count)
{
    for (; count > 0; count--) {
        int64_t first = random_below(end_offset()), end = first + 1 + random_below(count % 4 == 0 ? 80 : 3);
        remove_range(first, end < end_offset() ? end : end_offset());
    }
}

/* ---- reading ---- */

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

unsigned count_differences(unsigned node, bool is_stored)
{
    static bool is_missing[OFFSETS];
    int64_t end = end_offset();
    WAIT_UNTIL(partition_high_watermark(replica(node)) == end);
    memset(is_missing, true, sizeof is_missing);
    for (int64_t offset = 0; offset < end;) {
        int status = PENDING;
        struct fetch_req req = {.data = &status, .shows_removed = is_stored};
        struct partition *p = replica(node);
        int64_t start = partition_start_offset(p);
        if ((offset = offset > start ? offset : start) == end)
            break;
        (partition_leader_term(p) != 0 ? partition_fetch : partition_fetch_follower)(p, &req, offset, 20000,
                                                                                     NULL, on_fetched);
        WAIT_UNTIL(status != PENDING);
        assert_true(status == 0 ? req.read.n > 0
                                : status == ERR_NOT_LEADER || status == ERR_OFFSET_OUT_OF_RANGE);
        struct batch_walk walk = {.slices = req.read.slices, .count = req.read.n};
        struct batch_header header;
        for (struct slice batch; batch_walk_next(&walk, &header, &batch);
             offset = batch_next_offset(&header)) {
            struct batch_reader reader;
            struct record r;
            assert_true(batch_crc_ok(batch.data, &header));
            assert_int_equal(batch_reader_init(&reader, batch.data, batch.size, BATCH_MAX_SIZE), 0);
            while (batch_reader_next(&reader, &r) == 1)
                is_missing[r.offset] = is_stored && r.offset < start;
            batch_reader_close(&reader);
        }
        while (req.read.n > 0)
            slice_unref(&req.read.slices[--req.read.n]);
    }
    unsigned differences = 0;
    for (int64_t offset = 0; offset < end; offset++)
        differences += is_missing[offset] != removed[offset];
    return differences;
}

void assert_readers_match(void)
{
    run(600); /* A follower learns of the last commit with a heartbeat. */
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(count_differences(node, false), 0);
}

void assert_kept(const char *kept)
{
    char found[64] = "";
    for (int64_t offset = 0; offset < end_offset(); offset++)
        found[offset] = partition_is_removed(replica(leader()), REMOVALS_COMMITTED, offset) ? '.' : 'x';
    assert_string_equal(found, kept);
}

/* ---- queues ---- */

void attach(const char *queue, const char *settings)
{
    CALL("putQueue",
         "{'queue': '%s', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h', 'dead-letter': "
         "'drop', "
         "'max-attempts': '1', %s}}",
         queue, settings);
}

int64_t figure(const char *queue, const char *name)
{
    CALL("getQueue", "{'queue': '%s'}", queue);
    assert_non_null(json_object_get(result, name));
    return json_integer_value(json_object_get(result, name));
}

static char receipts[OFFSETS][72]; /* Of the last delivery of each offset. */

int64_t receive(const char *queue)
{
    CALL("receiveMessages", "{'queue': '%s', 'wait_ms': 200}", queue);
    json_t *message = json_array_get(json_object_get(result, "messages"), 0);
    if (message == NULL)
        return -1;
    int64_t offset = json_integer_value(json_object_get(message, "offset"));
    strcpy(receipts[offset % OFFSETS], json_string_value(json_object_get(message, "receipt")));
    return offset;
}

void settle(const char *queue, int64_t offset, const char *outcome)
{
    CALL("settleMessage", "{'queue': '%s', 'receipt': '%s', 'outcome': '%s'}", queue,
         receipts[offset % OFFSETS], outcome);
}

void consume(const char *queue, int64_t offset, const char *outcome)
{
    assert_int_equal(receive(queue), offset);
    settle(queue, offset, outcome);
}
