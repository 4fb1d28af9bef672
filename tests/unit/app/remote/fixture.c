#include "tests/unit/app/remote/fixture.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/queue/log/batch_walk.h"
#include "tests/sim/env/env_sim.h"
#include <inttypes.h>
#include <stdio.h>

struct local_nodes cluster;
struct sim_bucket *bucket;
uint64_t group_id;
uint8_t topic_id[16];
json_t *result;
bool has_usual_limits;
enum sabotage sabotage;
void (*adjust_config)(struct node_config *config);

/* ---- the cluster ---- */

void run(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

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

struct partition *leading(void)
{
    return replica(leader());
}

static void start_node(unsigned node)
{
    struct env *env = local_nodes_env(&cluster, node);
    env->small_thresholds = has_usual_limits ? 0 : 1u << THRESHOLD_REMOTE;
    env->sabotage = sabotage;
    local_nodes_start_node(&cluster, node);
}

void crash(unsigned node)
{
    assert_int_equal(env_dir_sync(local_nodes_env(&cluster, node), "/"), 0);
    sim_host_crash(cluster.hosts[node]);
    cluster.nodes[node] = NULL;
}

void start_again(unsigned node, bool wipes)
{
    run(1000); /* The peers must first notice that the process has ended. */
    if (wipes)
        sim_disk_wipe(cluster.hosts[node]);
    struct env *env = sim_host_restart(cluster.hosts[node]);
    if (wipes)
        assert_int_equal(env_dir_create(env, cluster.directory), 0);
    start_node(node);
}

void restart(unsigned node, bool wipes)
{
    char reason[256];
    start_again(node, wipes);
    WAIT_UNTIL(cluster_ready(cluster.nodes[node]->cluster, reason, sizeof reason));
}

void set_bucket_down(bool is_down)
{
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.is_down = is_down});
}

static void configure(struct node_config *config)
{
    sim_bucket_configure(&config->archive);
    config->archive.interval_ms = ARCHIVE_INTERVAL_MS;
    config->archive.window_ms = ARCHIVE_WINDOW_MS;
    config->retention_check_ms = RETENTION_CHECK_MS;
    config->cleaner_check_ms = 200;
    config->entry_memory_bytes = config->cache_bytes = 64 * 1024; /* Followers soon need the files. */
    if (adjust_config != NULL)
        adjust_config(config);
}

void open_topic_with_replicas(uint64_t seed, unsigned replicas, const char *settings)
{
    struct client c;
    bucket = sim_bucket_create();
    local_nodes_start_simulated(&cluster, seed, NODES);
    for (unsigned node = 0; node < NODES; node++) {
        local_nodes_stop_node(&cluster, node, false);
        sim_bucket_attach(bucket, cluster.hosts[node]);
        configure(&cluster.configs[node]);
        start_node(node);
    }
    run(6 * ARCHIVE_INTERVAL_MS);
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "t", 1, replicas, settings, topic_id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t")->partitions[0].raft_group_id;
    run(6 * ARCHIVE_INTERVAL_MS);
}

void open_topic(uint64_t seed, const char *settings)
{
    open_topic_with_replicas(seed, NODES, settings);
}

int close_cluster(void **)
{
    json_decref(result);
    result = NULL;
    local_nodes_close(&cluster);
    sim_bucket_destroy(bucket);
    has_usual_limits = false;
    sabotage = SABOTAGE_NONE;
    adjust_config = NULL;
    return 0;
}

/* ---- records ---- */

static void on_produced(struct produce_req *req, int status)
{
    *(int *)req->data = status;
}

static int write_batch(int64_t timestamp_ms)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct partition *p = leading();
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    for (int i = 0; i < BATCH_RECORDS; i++) {
        char value[VALUE_SIZE] = "";
        snprintf(value, sizeof value, "%" PRId64, raft_group_next_offset(p->group) + i);
        batch_builder_add(&builder, timestamp_ms, "k", 1, value, sizeof value, NULL, 0);
    }
    assert_int_equal(batch_builder_finish(&builder, &options, &bytes), 0);
    int status = PENDING;
    struct produce_req req = {.data = &status};
    struct slice batch = slice_copy(bytes.data, bytes.size);
    partition_produce(p, &req, &batch, ACKS_ALL, on_produced);
    WAIT_UNTIL(status != PENDING);
    slice_unref(&batch);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return status;
}

void write_batches_at(unsigned count, int64_t timestamp_ms)
{
    for (; count > 0; count--)
        WAIT_UNTIL(write_batch(timestamp_ms) == 0);
}

void write_batches(unsigned count)
{
    for (; count > 0; count--)
        write_batches_at(1, partition_time_ms(leading()));
}

static bool is_settled(void)
{
    const struct partition *p = leading();
    for (unsigned node = 0; node < NODES; node++)
        if (replica(node) != NULL && partition_local_start_offset(replica(node)) < p->tiering.evicted_offset)
            return false;
    return partition_upload_backlog_bytes(p) == 0;
}

void settle(void)
{
    for (uint64_t index = 0; index != raft_group_applied_index(leading()->group) || !is_settled();) {
        WAIT_UNTIL(is_settled());
        index = raft_group_applied_index(leading()->group);
        run(2 * RETENTION_CHECK_MS);
    }
}

/* Returns the offset after the batches, and releases them. */
static int64_t check_records(struct slice *slices, unsigned count, int64_t offset)
{
    struct batch_walk walk = {.slices = slices, .count = count};
    struct batch_header header;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch); offset = batch_next_offset(&header)) {
        struct batch_reader reader;
        struct record r;
        if (header.record_count == 0 &&
            offset_set_skip(&leading()->skips, offset) == batch_next_offset(&header))
            continue;
        offset = offset_set_skip(&leading()->skips, offset);
        assert_in_range(offset, header.base_offset, batch_next_offset(&header) - 1);
        assert_int_equal(batch_reader_init(&reader, batch.data, batch.size, BATCH_MAX_SIZE), 0);
        while (!batch_is_transactional(&header) && batch_reader_next(&reader, &r) == 1)
            assert_int_equal(strtoll((const char *)r.value, NULL, 10), r.offset);
        batch_reader_close(&reader);
    }
    while (count > 0)
        slice_unref(&slices[--count]);
    return offset;
}

static void on_remote_read(struct remote_req *req, int status)
{
    *(int *)req->data = status;
}

static void on_local_read(struct log_read_req *req, int status)
{
    *(int *)req->data = status;
}

static int64_t check_next(struct partition *p, int64_t offset)
{
    int status = PENDING;
    if (offset < partition_local_start_offset(p)) {
        struct remote_req req = {.data = &status};
        remote_read(partition_remote(p), &req, offset, p->high_watermark, 1 << 20, on_remote_read);
        WAIT_UNTIL(status != PENDING);
        assert_int_equal(status, 0);
        return check_records(&req.bytes, 1, offset);
    }
    struct log_read_req req = {.data = &status};
    int done = log_read(raft_group_log(p->group), &req, offset, p->high_watermark, 1 << 20, on_local_read);
    WAIT_UNTIL(done != 0 || status != PENDING);
    assert_true(done == 1 || status == 0);
    return check_records(req.slices, req.n, offset);
}

void assert_records_from(int64_t offset)
{
    struct partition *p = leading();
    while (offset < p->high_watermark)
        offset = check_next(p, offset);
}

void assert_history(int64_t start)
{
    assert_int_equal(partition_start_offset(leading()), start);
    assert_records_from(start);
}

static void count_object(void *count, const char *name, const void *bytes, size_t size)
{
    (void)bytes;
    (void)size;
    *(unsigned *)count += strncmp(name, REMOTE_FOLDER, strlen(REMOTE_FOLDER)) == 0;
}

unsigned remote_objects(void)
{
    unsigned count = 0;
    sim_bucket_each(bucket, count_object, &count);
    return count;
}
