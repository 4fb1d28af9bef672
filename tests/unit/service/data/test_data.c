/* Tests the data path of the service layer by calling it directly on simulated nodes. */
#include "node/app/node_internal.h"
#include "node/service/data/admission.h"
#include "node/service/data/cursor.h"
#include "node/service/data/fetch.h"
#include "node/service/data/produce.h"
#include "proto/error.h"
#include "proto/reserved_headers.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

enum { SEED = 7, TIMEOUT_MS = 5000, FOREVER_MS = 1000000, MAX_BYTES = 1 << 20, BATCH_RECORDS = 100 };

static struct local_nodes cluster;
static struct session sessions[LOCAL_NODES_MAX];
static struct partition_id partition;
static unsigned leader; /* Index of the leader's node. */
static struct bytes batch;

/* Sets produce-bytes so that it holds one batch but not two. */
static void limit_capacity(struct node_config *config)
{
    config->produce_bytes = batch.size * 3 / 2;
}

static void open_cluster(void **state, unsigned nodes)
{
    struct client c;
    uint8_t id[16];
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, nodes, limit_capacity);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "t", 1, nodes, id);
    leader = find_leader(&c, "t", 0, 0) - 1;
    client_close(&c);
    sim_run_for(cluster.sim, 100 * NS_PER_MS); /* Wait until every replica knows the leader. */
    partition = partition_id_of(id, 0);
    for (unsigned i = 0; i < nodes; i++)
        session_init(&sessions[i], &cluster.nodes[i]->service.sessions,
                     &cluster.nodes[i]->listeners.items[0].advertised, "127.0.0.1:1");
}

static int one_node(void **state)
{
    open_cluster(state, 1);
    return 0;
}

TEST_FIXTURE(one_node, local_nodes_tear_down);

static int three_nodes(void **state)
{
    open_cluster(state, 3);
    return 0;
}

struct outcome {
    bool done;
    int status;
    uint64_t started_ms, took_ms;
};

static uint64_t now_ms(void)
{
    return env_clock_ns(cluster.env) / NS_PER_MS;
}

static void record(struct outcome *o, int status)
{
    assert_false(o->done);
    o->done = true;
    o->status = status;
    o->took_ms = now_ms() - o->started_ms;
}

static bool is_done(void *data)
{
    return ((struct outcome *)data)->done;
}

static int await(struct outcome *o)
{
    run_until(cluster.env, is_done, o, TIMEOUT_MS);
    return o->status;
}

/* ---- produce ---- */

struct append {
    struct produce_call call;
    struct outcome outcome;
};

static void on_produced(struct produce_call *call, int status)
{
    slice_unref(&call->batch);
    record(call->data, status);
}

static void start_append(struct append *a, unsigned node, struct partition_id id)
{
    *a = (struct append){
        .call = {.data = &a->outcome, .batch = slice_copy(batch.data, batch.size), .acks = ACKS_ALL},
        .outcome.started_ms = now_ms()};
    partition_call_init(&a->call.partition, id);
    service_produce(&sessions[node], &a->call, on_produced);
    assert_false(a->outcome.done);
}

static void append(void)
{
    struct append a;
    start_append(&a, leader, partition);
    assert_int_equal(await(&a.outcome), 0);
}

TEST_WITH(test_produce_to_follower_is_redirected_with_leader_and_epoch, three_nodes, local_nodes_tear_down)
{
    struct append local, remote;
    start_append(&local, leader, partition);
    start_append(&remote, (leader + 1) % 3, partition);
    assert_int_equal(await(&local.outcome), 0);
    assert_int_equal(await(&remote.outcome), ERR_NOT_LEADER);
    assert_int_equal(local.call.partition.route.kind, ROUTE_LOCAL);
    assert_int_equal(remote.call.partition.route.kind, ROUTE_REMOTE);
    assert_int_equal(remote.call.partition.route.leader_id, leader + 1);
    assert_int_equal(remote.call.partition.route.leader_epoch, local.call.partition.route.leader_epoch);
}

/* Replaces the batch's records with what a topic would store of them, and returns the status. */
static int admit(struct bytes *encoded, bool is_copy)
{
    const struct topic_meta topic = {0};
    struct header_check *check = batch_admission_create(&sessions[leader], &topic, is_copy);
    struct bytes records = {0};
    if (check->filter(check, encoded->data + BATCH_HEADER_SIZE, encoded->size - BATCH_HEADER_SIZE, 0,
                      &records)) {
        encoded->size = BATCH_HEADER_SIZE;
        bytes_append(encoded, records.data, records.size);
    }
    int status = check->authorize(check, NULL);
    batch_admission_destroy(check);
    bytes_close(&records);
    return status;
}

TEST(test_migrated_record_with_any_header_can_be_produced_again)
{
    for (size_t i = 0; i < reserved_header_count; i++) {
        const struct reserved_header *row = &reserved_headers[i];
        const struct record_header header = {row->name, row->name_size, (const unsigned char *)"x", 1};
        struct batch_builder builder;
        struct bytes encoded = {0};
        batch_builder_init(&builder);
        batch_builder_add(&builder, 1000, NULL, 0, "v", 1, &header, 1);
        assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, &encoded),
                         0);
        if (admit(&encoded, true) != 0 || admit(&encoded, false) != 0)
            fail_msg("%s is rejected", row->name);
        batch_builder_close(&builder);
        bytes_close(&encoded);
    }
}

TEST(test_produce_to_missing_partition_fails)
{
    struct append a;
    start_append(&a, 0, partition_id_by_name(&sessions[0], ACL_WRITE, "missing", 7, 0));
    assert_int_equal(await(&a.outcome), ERR_UNKNOWN_TOPIC);
    start_append(&a, 0, partition_id_by_name(&sessions[0], ACL_WRITE, "t", 1, 1));
    assert_int_equal(await(&a.outcome), ERR_UNKNOWN_PARTITION);
    assert_int_equal(a.call.partition.route.kind, ROUTE_UNKNOWN);
}

TEST(test_produce_requests_wait_in_order_while_node_is_at_capacity)
{
    enum { BATCHES = 5 };
    struct append a[BATCHES];
    for (unsigned i = 0; i < BATCHES; i++)
        start_append(&a[i], 0, partition);
    for (unsigned i = 0; i < BATCHES; i++) {
        assert_int_equal(await(&a[i].outcome), 0);
        assert_int_equal(a[i].call.base_offset, i * BATCH_RECORDS);
    }
    assert_true(cluster.nodes[0]->service.waits.waits >= BATCHES - 1);
}

static void slow_down_disk(void)
{
    sim_disk_latency(cluster.hosts[0], 1500 * NS_PER_MS, 1500 * NS_PER_MS);
}

TEST(test_produce_fails_after_waiting_too_long_for_capacity)
{
    struct append first, second;
    append();
    slow_down_disk();
    start_append(&first, 0, partition);
    start_append(&second, 0, partition);
    assert_int_equal(await(&second.outcome), ERR_OVERLOADED);
    assert_in_range(second.outcome.took_ms, CAPACITY_WAIT_MS, CAPACITY_WAIT_MS + 2 * WAIT_QUEUE_POLL_MS);
    sim_disk_latency(cluster.hosts[0], 0, 0);
    await(&first.outcome);
}

TEST(test_waiting_batch_is_not_stored_after_cancellation)
{
    struct append first, canceled, last;
    append();
    sim_disk_latency(cluster.hosts[0], 20 * NS_PER_MS, 20 * NS_PER_MS);
    start_append(&first, 0, partition);
    start_append(&canceled, 0, partition);
    start_append(&last, 0, partition);
    sim_run_for(cluster.sim, 2 * NS_PER_MS);
    assert_false(partition_call_is_waiting(&first.call.partition));
    async_cancel(&first.call.async);
    assert_true(partition_call_is_waiting(&canceled.call.partition));
    async_cancel(&canceled.call.async);
    assert_int_equal(await(&canceled.outcome), ERR_OVERLOADED);
    assert_int_equal(await(&first.outcome), 0);
    assert_int_equal(await(&last.outcome), 0);
    assert_int_equal(last.call.base_offset, 2 * BATCH_RECORDS);
}

/* ---- fetch ---- */

struct read {
    struct fetch_call call;
    struct fetch_partition result;
    struct outcome outcome;
};

static size_t unlimited(void *data, size_t wanted_bytes)
{
    (void)data;
    return wanted_bytes;
}

static bool always(void *data)
{
    (void)data;
    return true;
}

static void on_fetched(struct fetch_call *call, int status)
{
    for (unsigned i = 0; i < call->chunk_count; i++)
        slice_unref(&call->chunks[i]);
    record(call->data, status);
}

static void release_nothing(void *data)
{
    (void)data;
}

static void start_read(struct read *r, unsigned node, size_t max_bytes, size_t min_bytes, uint64_t wait_ms)
{
    static const struct fetch_limits limits = {unlimited, unlimited, always, always, release_nothing, false};
    *r =
        (struct read){.call = {.data = &r->outcome,
                               .limits = &limits,
                               .partitions = &r->result,
                               .partition_count = 1,
                               .max_bytes = max_bytes,
                               .min_bytes = min_bytes,
                               .max_wait_ms = wait_ms},
                      .result = {.id = partition, .expected_epoch = LEADER_EPOCH_ANY, .max_bytes = max_bytes},
                      .outcome.started_ms = now_ms()};
    service_fetch(&sessions[node], &r->call, on_fetched);
    assert_false(r->outcome.done);
}

static void assert_waits(const struct read *r)
{
    sim_run_for(cluster.sim, 50 * NS_PER_MS);
    assert_false(r->outcome.done);
}

static void assert_returns(struct read *r, unsigned batches)
{
    assert_int_equal(await(&r->outcome), 0);
    assert_int_equal(r->result.status, 0);
    assert_int_equal(r->result.size_bytes, batches * batch.size);
    assert_int_equal(r->result.next_offset, batches * BATCH_RECORDS);
}

TEST(test_fetch_waits_until_min_bytes_are_available)
{
    struct read r;
    start_read(&r, 0, MAX_BYTES, 3 * batch.size, FOREVER_MS);
    for (unsigned i = 0; i < 3; i++) {
        assert_waits(&r);
        assert_int_equal(service_read_bytes(sessions[0].service), 0);
        append();
    }
    assert_returns(&r, 3);
    assert_int_equal(sessions[0].service->fetch_waits, 1);
}

TEST(test_fetch_returns_available_records_at_its_deadline)
{
    struct read r;
    start_read(&r, 0, MAX_BYTES, 1, 500);
    assert_returns(&r, 0);
    assert_in_range(r.outcome.took_ms, 499, 502);
    append();
    start_read(&r, 0, MAX_BYTES, 2 * batch.size, 500);
    assert_returns(&r, 1);
    assert_in_range(r.outcome.took_ms, 499, 502);
}

TEST(test_fetch_ignores_min_bytes_once_max_bytes_is_reached)
{
    struct read r;
    append();
    append();
    start_read(&r, 0, batch.size * 3 / 2, MAX_BYTES, FOREVER_MS);
    assert_returns(&r, 1);
}

TEST(test_expired_or_canceled_fetch_stops_waiting)
{
    struct read expired, canceled;
    append();
    start_read(&expired, 0, MAX_BYTES, MAX_BYTES, FOREVER_MS);
    start_read(&canceled, 0, MAX_BYTES, MAX_BYTES, FOREVER_MS);
    assert_waits(&expired);
    service_fetch_expire(&expired.call);
    async_cancel(&canceled.call.async);
    assert_false(expired.outcome.done || canceled.outcome.done);
    assert_returns(&expired, 1);
    assert_int_equal(await(&canceled.outcome), ERR_CANCELED);
    assert_int_equal(canceled.call.chunk_count, 0);
}

/* ---- without a leader ---- */

/* Stops the leader and one follower, and returns the remaining node once it knows that there is no leader. */
static unsigned lose_majority(void)
{
    unsigned survivor = leader == 0 ? 1 : 0;
    for (unsigned i = 0; i < 3; i++)
        if (i != survivor)
            local_nodes_stop_node(&cluster, i, false);
    cluster.env = local_nodes_env(&cluster, survivor);
    sim_run_for(cluster.sim, 3000 * NS_PER_MS);
    return survivor;
}

/* A request that another node has relayed is not canceled when the node stops. */
TEST_WITH(test_waiting_call_ends_when_node_stops, three_nodes, local_nodes_tear_down)
{
    struct append a;
    unsigned node = lose_majority();
    start_append(&a, node, partition);
    local_nodes_stop_node(&cluster, node, false);
    assert_true(a.outcome.done);
    assert_int_equal(a.outcome.status, ERR_SHUTTING_DOWN);
}

TEST_WITH(test_call_in_flight_ends_when_node_stops, three_nodes, local_nodes_tear_down)
{
    struct append a;
    for (unsigned i = 0; i < 3; i++)
        if (i != leader)
            local_nodes_stop_node(&cluster, i, false);
    start_append(&a, leader, partition);
    local_nodes_stop_node(&cluster, leader, false);
    assert_true(a.outcome.done);
    assert_int_not_equal(a.outcome.status, 0);
}

TEST_WITH(test_requests_wait_and_then_fail_when_partition_has_no_leader, three_nodes, local_nodes_tear_down)
{
    struct append a;
    struct read r;
    unsigned node = lose_majority();
    start_append(&a, node, partition);
    start_read(&r, node, MAX_BYTES, 1, 0);
    assert_int_equal(await(&a.outcome), ERR_LEADER_NOT_AVAILABLE);
    assert_int_equal(await(&r.outcome), 0);
    assert_int_equal(r.result.status, ERR_LEADER_NOT_AVAILABLE);
    assert_int_equal(r.result.route.kind, ROUTE_NO_LEADER);
    assert_in_range(a.outcome.took_ms, LEADER_WAIT_MS, LEADER_WAIT_MS + 2 * WAIT_QUEUE_POLL_MS);
    assert_in_range(r.outcome.took_ms, LEADER_WAIT_MS, LEADER_WAIT_MS + 2 * WAIT_QUEUE_POLL_MS);
}

static void fail_on_open(void *data, int status)
{
    (void)data;
    fail_msg("a closed cursor reported status %d", status);
}

TEST_WITH(test_canceled_requests_stop_waiting_for_leader, three_nodes, local_nodes_tear_down)
{
    static const struct cursor_callbacks callbacks = {.opened = fail_on_open};
    struct read r;
    unsigned node = lose_majority();
    struct cursor *cursor = cursor_open(&sessions[node], partition, 0, true, &callbacks, NULL);
    start_read(&r, node, MAX_BYTES, 1, 0);
    assert_waits(&r);
    cursor_close(cursor);
    async_cancel(&r.call.async);
    assert_int_equal(await(&r.outcome), ERR_CANCELED);
    assert_true(r.outcome.took_ms < LEADER_WAIT_MS);
    sim_run_for(cluster.sim, 2 * LEADER_WAIT_MS * NS_PER_MS);
}

int main(int argc, char **argv)
{
    bytes_init(&batch);
    make_batch(&batch, "a-value-of-about-thirty-bytes", BATCH_RECORDS, 1000);
    int failed = test_main(argc, argv);
    bytes_close(&batch);
    return failed;
}
