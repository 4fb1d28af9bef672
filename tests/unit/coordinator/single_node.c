/* Assembles the single test node and implements its blocking request helpers. */
#include "tests/unit/coordinator/single_node.h"

#include "node/cluster/clock/timestamps.h"
#include "node/cluster/clock/wall_steps.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/role/role.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/new_metadata.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NODE_ID = 1 };

/* ---- cluster stubs ---- */

void cluster_replica_started(struct cluster *c, uint64_t group_id, int status)
{
    (void)group_id;
    assert_int_equal(status, 0);
    ((struct node *)c)->started++;
}

void cluster_replica_stopped(struct cluster *c, uint64_t group_id)
{
    (void)group_id;
    ((struct node *)c)->stopped++;
}

void cluster_replica_erased(struct cluster *c, uint64_t group_id)
{
    journal_delete_group(((struct node *)c)->journal, group_id);
}

void cluster_replica_members_changed(struct cluster *c, uint64_t group_id)
{
    (void)c, (void)group_id;
}

/* Fails the test, because a single replica cannot be repaired. */
void cluster_replica_failed(struct cluster *c, uint64_t group_id)
{
    (void)c;
    fail_msg("group %llu found corruption", (unsigned long long)group_id);
}

int64_t cluster_time_ms(const struct cluster *c)
{
    return env_wall_ms(((const struct node *)c)->env);
}

bool cluster_metadata_current(const struct cluster *c)
{
    (void)c;
    return true;
}

const char *cluster_write_rejection(const struct cluster *c)
{
    (void)c;
    return NULL;
}

bool cluster_is_active(const struct cluster *c)
{
    (void)c;
    return true;
}

int64_t cluster_paused_ms(const struct cluster *c)
{
    (void)c;
    return INT64_MAX;
}

int64_t cluster_restored_producer_id(const struct cluster *c)
{
    (void)c;
    return 0;
}

int64_t cluster_time_lead_ms(const struct cluster *c)
{
    (void)c;
    return 0;
}

int64_t cluster_wall_ms(const struct cluster *c)
{
    return cluster_time_ms(c);
}

const struct wall_steps *cluster_wall_steps(const struct cluster *c)
{
    static const struct wall_steps none;
    (void)c;
    return &none;
}

bool cluster_clock_trusted(const struct cluster *c)
{
    (void)c;
    return true;
}

bool cluster_time_is_agreed(const struct cluster *c)
{
    return cluster_clock_trusted(c);
}

const struct metadata *cluster_metadata(const struct cluster *c)
{
    static struct metadata *empty;
    (void)c;
    return empty != NULL ? empty : (empty = new_metadata());
}

uint32_t cluster_self(const struct cluster *c)
{
    (void)c;
    return NODE_ID;
}

unsigned cluster_peer_count(const struct cluster *c)
{
    (void)c;
    return 1;
}

uint32_t cluster_leader(const struct cluster *c, uint64_t group_id, int32_t *leader_epoch)
{
    uint64_t term;
    uint32_t leader = consensus_leader_of(((const struct node *)c)->consensus, group_id, &term);
    *leader_epoch = (int32_t)term;
    return leader;
}

/* ---- the node ---- */

static void on_durable(void *data, uint64_t sequence)
{
    struct node *n = data;
    if (n->consensus != NULL)
        consensus_journal_durable(n->consensus, sequence);
}

static void on_journal_failed(void *data, int status)
{
    (void)data;
    fail_msg("journal: %s", error_name(status));
}

static void on_leader_changed(void *data, uint64_t group_id, uint32_t node_id, uint64_t term)
{
    (void)data;
    (void)group_id;
    (void)node_id;
    (void)term;
}

static void on_tick(struct env_timer *timer)
{
    (void)timer;
}

void node_run_once(struct node *n)
{
    env_timer_start(n->env, &n->tick, 5000000, on_tick);
    env_run_once(n->env, true);
    env_timer_stop(n->env, &n->tick);
}

static void describe(struct topic_meta *topic, struct partition_meta *partition, const char *name, uint8_t id,
                     uint64_t group_id)
{
    *topic = (struct topic_meta){.partitions = partition, .partition_count = 1};
    snprintf(topic->name, sizeof topic->name, "%s", name);
    memset(topic->id, id, sizeof topic->id);
    topic_config_defaults(&topic->config);
    topic->config.segment_bytes = 64 * 1024;
    topic->config.retention_ms = -1; /* The records have timestamps from 1970. */
    *partition =
        (struct partition_meta){.raft_group_id = group_id, .replicas = {NODE_ID}, .replica_count = 1};
}

static void create_consensus(struct node *n)
{
    n->rpc = rpc_create(&(struct rpc_options){.env = n->env, .cluster_id = "test", .node_id = NODE_ID});
    const struct consensus_options options = {
        .env = n->env,
        .metrics = &n->metrics,
        .flusher = n->flusher,
        .throttle = &n->throttle,
        .journal = n->journal,
        .rpc = n->rpc,
        .node_id = NODE_ID,
        .heartbeat_ms = 20,
        .election_timeout_ms = 100,
        .entry_memory_bytes = n->entry_memory_bytes,
        .inflight_bytes = 32 << 20,
        .max_batch_bytes = 64 << 20,
        .guards = GUARD_ALL,
        .leader_changed = on_leader_changed,
        .data = n,
    };
    n->consensus = consensus_create(&options);
}

struct partition *orders(struct node *n)
{
    return broker_partition(n->broker, ORDERS_GROUP);
}

struct partition *coordinator(struct node *n)
{
    return broker_partition(n->broker, OFFSETS_GROUP);
}

static bool leads(const struct partition *p)
{
    uint32_t leader;
    int32_t epoch;
    return partition_check_leader(p, &leader, &epoch) == 0;
}

void node_open(struct node *n, const char *directory)
{
    struct error error;
    *n = (struct node){.env = env_uv_create(1), .entry_memory_bytes = 64 * 1024};
    metrics_init(&n->metrics);
    if (data_dir_open(n->env, directory, NODE_ID, "test", &n->data_dir, &error) != 0)
        fail_msg("%s", error.message);
    struct journal_options journal = {.env = n->env,
                                      .path = data_dir_journal_path(n->data_dir),
                                      .durable = on_durable,
                                      .failed = on_journal_failed,
                                      .data = n};
    if (journal_open(&journal, &n->journal, &error) != 0)
        fail_msg("%s", error.message);
    n->flusher = flusher_create(n->env, 2);
    throttle_init(&n->throttle, n->env, NULL, THROTTLE_DEFAULT_LIMITS);
    create_consensus(n);
    struct broker_options broker = {
        .env = n->env,
        .metrics = &n->metrics,
        .consensus = n->consensus,
        .throttle = &n->throttle,
        .data_dir = n->data_dir,
        .journal = n->journal,
        .cache_bytes = 16 * 1024,
        .produce_bytes = 32 << 20,
        .producer_expiry_ms = 24 * 60 * 60 * 1000,
        .producer_state_bytes = 128 << 20,
    };
    n->broker = broker_create(&broker);
    broker_register_state_machine(n->broker, OFFSETS_TOPIC, &offsets_state_machine);
    broker_set_cluster(n->broker, (struct cluster *)n);
    describe(&n->orders, &n->orders_partition, "orders", 1, ORDERS_GROUP);
    describe(&n->offsets, &n->offsets_partition, OFFSETS_TOPIC, 2, OFFSETS_GROUP);
    n->offsets.internal = true;
    broker_replica_callbacks.start(n->broker, &n->orders, &n->orders_partition,
                                   (struct replica_start){.campaign_immediately = true});
    broker_replica_callbacks.start(n->broker, &n->offsets, &n->offsets_partition,
                                   (struct replica_start){.campaign_immediately = true});
    WAIT_FOR(n, n->started == 2);
    WAIT_FOR(n, leads(orders(n)) && leads(coordinator(n)));
}

static void on_closed(void *data)
{
    struct node *n = data;
    n->consensus = NULL; /* The journal outlives consensus and may still call on_durable. */
    n->closed = true;
}

void node_close(struct node *n, bool erase)
{
    broker_replica_callbacks.stop(n->broker, ORDERS_GROUP, erase);
    broker_replica_callbacks.stop(n->broker, OFFSETS_GROUP, false);
    WAIT_FOR(n, n->stopped == 2);
    broker_destroy(n->broker);
    consensus_close(n->consensus, on_closed, n);
    WAIT_FOR(n, n->closed);
    n->closed = false;
    rpc_close(n->rpc, on_closed, n);
    WAIT_FOR(n, n->closed);
    n->closed = false;
    journal_close(n->journal, on_closed, n);
    WAIT_FOR(n, n->closed);
    flusher_destroy(n->flusher);
    data_dir_close(n->data_dir);
    metrics_close(&n->metrics);
    env_destroy(n->env);
}

/* ---- produce ---- */

enum { VALUE_SIZE = 100, PRODUCER_ID = 77 };

static struct slice numbered_batch(int32_t number)
{
    struct batch_builder builder;
    batch_builder_init(&builder);
    for (int32_t i = 0; i < RECORDS_PER_BATCH; i++) {
        char value[VALUE_SIZE] = {0};
        int32_t record = number * RECORDS_PER_BATCH + i;
        snprintf(value, sizeof value, "record %d", record);
        batch_builder_add(&builder, 1000000 + record, NULL, 0, value, sizeof value, NULL, 0);
    }
    struct batch_options options = {.producer_id = PRODUCER_ID, .base_sequence = number * RECORDS_PER_BATCH};
    struct bytes out;
    bytes_init(&out);
    assert_int_equal(batch_builder_finish(&builder, &options, &out), 0);
    struct slice batch = slice_copy(out.data, out.size);
    bytes_close(&out);
    batch_builder_close(&builder);
    return batch;
}

struct produce {
    struct produce_req req;
    bool completed;
    int status;
};

static void on_produced(struct produce_req *req, int status)
{
    struct produce *p = (struct produce *)req;
    p->completed = true;
    p->status = status;
}

static void produce(struct node *n, struct produce *p, int32_t number, int acks)
{
    struct slice batch = numbered_batch(number);
    p->completed = false;
    p->req = (struct produce_req){0};
    partition_produce(orders(n), &p->req, &batch, acks, on_produced);
    slice_unref(&batch);
}

void produce_range(struct node *n, int32_t from, int32_t to, int acks)
{
    struct produce *p = memory_zalloc((size_t)(to - from) * sizeof *p);
    for (int32_t i = from; i < to; i++)
        produce(n, &p[i - from], i, acks);
    for (int32_t i = from; i < to; i++) {
        WAIT_FOR(n, p[i - from].completed);
        assert_int_equal(p[i - from].status, 0);
        assert_int_equal(p[i - from].req.base_offset, i * RECORDS_PER_BATCH);
        assert_int_equal(p[i - from].req.durability, acks);
        assert_false(p[i - from].req.duplicate);
    }
    free(p);
}

void assert_duplicate_is_detected(struct node *n, int32_t number)
{
    struct produce p;
    produce(n, &p, number, ACKS_ALL);
    WAIT_FOR(n, p.completed);
    assert_int_equal(p.status, 0);
    assert_true(p.req.duplicate);
    assert_int_equal(p.req.base_offset, number * RECORDS_PER_BATCH);
}

/* ---- fetch, list ---- */

static void on_fetched(struct fetch_req *req, int status)
{
    struct fetch *f = (struct fetch *)req;
    f->completed = true;
    f->status = status;
}

void fetch_from(struct node *n, struct fetch *f, int64_t offset)
{
    *f = (struct fetch){0};
    partition_fetch(orders(n), &f->req, offset, 10000, NULL, on_fetched);
    WAIT_FOR(n, f->completed);
}

/* Checks the batch's records against those that were produced, and returns the next offset. */
static int64_t check_batch(const unsigned char *batch, size_t size, int64_t expected_offset)
{
    struct batch_reader reader;
    struct record record;
    assert_int_equal(batch_reader_init(&reader, batch, size, 1 << 20), 0);
    assert_true(batch_crc_ok(batch, &reader.header));
    while (batch_reader_next(&reader, &record) == 1) {
        char value[VALUE_SIZE];
        snprintf(value, sizeof value, "record %lld", (long long)expected_offset);
        assert_int_equal(record.offset, expected_offset);
        assert_string_equal((const char *)record.value, value);
        expected_offset++;
    }
    batch_reader_close(&reader);
    return expected_offset;
}

/* Checks the consecutive batches in a slice, and returns the next offset. */
static int64_t check_slice(const struct slice *slice, int64_t expected_offset)
{
    for (size_t at = 0; at < slice->size;) {
        struct batch_header header;
        assert_int_equal(batch_header_decode(slice->data + at, slice->size - at, slice->size - at, &header),
                         0);
        expected_offset = check_batch(slice->data + at, header.size, expected_offset);
        at += header.size;
    }
    return expected_offset;
}

void assert_holds_records(struct node *n, int64_t count)
{
    WAIT_FOR(n, partition_high_watermark(orders(n)) >= count);
    assert_int_equal(partition_high_watermark(orders(n)), count);
    int64_t offset = 0;
    while (offset < count) {
        struct fetch f;
        fetch_from(n, &f, offset);
        assert_int_equal(f.status, 0);
        assert_true(f.req.read.n > 0);
        for (unsigned i = 0; i < f.req.read.n; i++) {
            offset = check_slice(&f.req.read.slices[i], offset);
            slice_unref(&f.req.read.slices[i]);
        }
        assert_int_equal(f.req.read.next_offset, offset);
    }
}

struct listing {
    struct list_offset_req req;
    bool completed;
    int status;
};

static void on_listed(struct list_offset_req *req, int status)
{
    struct listing *l = (struct listing *)req;
    l->completed = true;
    l->status = status;
}

int64_t list_offset(struct node *n, int64_t timestamp_ms)
{
    struct listing l = {0};
    partition_list_offset(orders(n), &l.req, timestamp_ms, on_listed);
    WAIT_FOR(n, l.completed);
    assert_int_equal(l.status, 0);
    return l.req.offset;
}

/* ---- offsets ---- */

struct commit {
    struct offsets_commit_req req;
    bool completed;
    int status;
};

static void on_committed(struct offsets_commit_req *req, int status)
{
    struct commit *c = (struct commit *)req;
    c->completed = true;
    c->status = status;
}

void commit_offsets(struct node *n, const char *group, uint32_t partitions, int64_t offset)
{
    struct offset_commit *commits = memory_zalloc(partitions * sizeof *commits);
    struct commit c = {0};
    for (uint32_t i = 0; i < partitions; i++)
        commits[i] = (struct offset_commit){.partition = i, .offset = offset};
    offsets_commit(coordinator(n), &c.req, group, commits, partitions, on_committed);
    WAIT_FOR(n, c.completed);
    assert_int_equal(c.status, 0);
    free(commits);
}

static void on_offset(void *data, const struct offset_commit *c)
{
    *(int64_t *)data = c->offset;
}

int64_t committed_offset(struct node *n, const char *group)
{
    int64_t offset = -1;
    assert_int_equal(offsets_each(coordinator(n), group, NULL, on_offset, &offset), 0);
    return offset;
}

void known_loss_report(struct cluster *c, const Flotilla__KnownLoss *report)
{
    (void)c, (void)report;
    abort(); /* No test corrupts a log. */
}

int64_t loss_offset_jump(const struct cluster *c)
{
    (void)c;
    return 0;
}

void known_loss_report_cut(struct cluster *c, uint64_t raft_group_id)
{
    (void)c, (void)raft_group_id;
    abort();
}

void known_loss_end(struct cluster *c, uint64_t id)
{
    (void)c, (void)id;
    abort();
}
