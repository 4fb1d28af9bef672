/* Tests uploads, eviction and retention of a partition with remote storage. */
#include "node/cluster/archive_changes.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/env/env_ops.h"
#include "node/partition/tiering_work.h"
#include "node/storage/log/log_cleaning.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/transaction_producer.h"
#include <inttypes.h>
#include <stdio.h>

enum { LOCAL_BYTES = 16384, SEGMENT_BYTES = LOCAL_BYTES / 4, BATCH_BYTES = 501, HOUR_MS = 3600000 };

static const struct remote_log *remote(void)
{
    return &leading()->tiering.log;
}

static int64_t start(void)
{
    return partition_start_offset(leading());
}

static uint64_t disk_bytes(unsigned node)
{
    return log_size_bytes(partition_storage(replica(node)));
}

static void assert_disks_meet_limit(void)
{
    for (unsigned node = 0; node < NODES; node++)
        assert_in_range(disk_bytes(node), LOCAL_BYTES - SEGMENT_BYTES, LOCAL_BYTES + 3 * SEGMENT_BYTES);
}

static void open_with_history(const char *settings, unsigned batches)
{
    open_topic(unit_seed(), settings);
    write_batches(batches);
    settle();
}

static void on_done(struct cluster_op *op)
{
    *(int *)op->data = op->status;
}

static void delete_records(int64_t offset)
{
    int status = PENDING;
    struct cluster_op op = {.data = &status};
    cluster_delete_records(cluster.nodes[leader()]->cluster, &op, topic_id,
                           &(struct cluster_partition_start){0, offset}, 1, on_done);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
}

/* Returns with an object on its way to a slow bucket. */
static void write_until_uploading(void)
{
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_min_ns = 200 * NS_PER_MS,
                                                             .latency_max_ns = 200 * NS_PER_MS});
    while (leading()->tiering.work->upload == NULL)
        write_batches(1);
    run(50);
    assert_non_null(leading()->tiering.work->upload);
}

/* ---- uploading and evicting ---- */

TEST_FIXTURE(NULL, close_cluster);

TEST(test_old_records_leave_the_disks_and_stay_in_the_partition)
{
    open_with_history(TIERED, 400);
    assert_disks_meet_limit();
    assert_history(0);
    assert_true(remote()->parts->level >= 4);
    assert_in_range(remote()->count, 1, 10);
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(partition_start_offset(replica(node)), 0);
    assert_in_range(partition_retained_bytes(leading()), 400 * BATCH_BYTES - SEGMENT_BYTES,
                    400 * BATCH_BYTES + SEGMENT_BYTES);
    assert_int_equal(local_nodes_metric(&cluster, leader(),
                                        "flotilla_partition_remote_bytes{topic=\"t\",partition=\"0\"}"),
                     remote_log_end_offset(remote()) / BATCH_RECORDS * BATCH_BYTES);
}

TEST(test_records_within_half_of_local_retention_are_not_uploaded)
{
    open_with_history(TIERED, LOCAL_BYTES / 2 / BATCH_BYTES);
    assert_int_equal(remote_objects(), 0);
    write_batches(SEGMENT_BYTES / BATCH_BYTES + 2);
    settle();
    assert_int_equal(remote_objects(), 1);
    assert_int_equal(partition_local_start_offset(leading()), 0);
}

static void on_range_read(struct log_range_req *req, int status)
{
    *(int *)req->data = status;
}

/* Counts the records of the first data batch on the disk, even below the log start offset. */
static int32_t first_batch_records(unsigned node)
{
    int status = PENDING;
    struct log_range_req req = {.data = &status};
    struct log *log = partition_storage(replica(node));
    assert_int_equal(
        log_read_range(log, &req, log_first_index(log), log_last_index(log), 1 << 20, on_range_read), 0);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    struct batch_header h;
    for (size_t at = 0; at == 0 || batch_is_control(&h); at += h.size)
        assert_int_equal(batch_header_decode(req.bytes.data + at, req.bytes.size - at, BATCH_MAX_SIZE, &h),
                         0);
    slice_unref(&req.bytes);
    return h.record_count;
}

static void hold_all_entries(void *state, struct kept_entries *kept)
{
    (void)state;
    kept->first_index = 1;
}

/* The follower misses the erasure until the topic is tiered. Its segments then stay like those with a chunk
 * of ids that the leader, whose segments end elsewhere, has no reason to carry. */
TEST(test_follower_reclaims_erased_record_that_a_kept_entry_holds)
{
    static struct partition_extension holding;
    open_with_history("", 10);
    unsigned late = (leader() + 1) % NODES;
    run(1000);
    assert_int_equal(first_batch_records(late), BATCH_RECORDS);
    crash(late);
    assert_int_equal(partition_erase(leading(), 1, 2), 0);
    ALTER(TIERED);
    write_batches(20);
    WAIT_UNTIL(!remote_log_is_empty(remote()));
    start_again(late, false);
    WAIT_UNTIL(replica(late) != NULL);
    holding = *replica(late)->extension;
    holding.add_kept = hold_all_entries;
    replica(late)->extension = &holding;
    write_batches(60);
    settle();
    run(60000);
    assert_int_equal(log_first_index(partition_storage(replica(late))), 1);
    assert_int_equal(first_batch_records(late), BATCH_RECORDS - 1);
    assert_records_from(BATCH_RECORDS);
}

static void check_rarely(struct node_config *config)
{
    config->retention_check_ms = HOUR_MS;
}

TEST(test_appends_drive_eviction_without_the_periodic_check)
{
    adjust_config = check_rarely;
    open_topic(unit_seed(), TIERED);
    for (unsigned i = 0; i < 400; i++, run(20)) {
        write_batches(1);
        assert_in_range(disk_bytes(i % NODES), 0, 3 * LOCAL_BYTES);
    }
    settle();
    assert_disks_meet_limit();
    assert_history(0);
}

TEST(test_idle_partition_evicts_everything_and_then_rests)
{
    open_with_history("'remote.storage.enable': 'true', 'local.retention.ms': '3000'", 50);
    run(5000);
    settle();
    for (unsigned node = 0; node < NODES; node++) {
        assert_int_equal(partition_local_start_offset(replica(node)), 50 * BATCH_RECORDS);
        assert_in_range(disk_bytes(node), 0, SEGMENT_BYTES);
    }
    WAIT_UNTIL(raft_group_is_quiescent(leading()->group));
    uint64_t index = raft_group_applied_index(leading()->group), sequence = remote()->sequence;
    for (unsigned i = 0; i < 100; i++, run(100))
        assert_true(raft_group_is_quiescent(leading()->group));
    assert_int_equal(raft_group_applied_index(leading()->group), index);
    assert_int_equal(remote()->sequence, sequence);
    for (unsigned node = 0; node < NODES; node++) {
        const struct tiering_work *w = replica(node)->tiering.work;
        assert_false(env_timer_running(&w->tick) || env_timer_running(&w->poll));
    }
    assert_history(0);
}

TEST(test_record_from_the_future_does_not_hold_back_eviction)
{
    adjust_config = check_rarely;
    open_topic(unit_seed(), "'remote.storage.enable': 'true', 'local.retention.ms': '3000'");
    write_batches_at(1, partition_time_ms(leading()) + HOUR_MS / 2);
    for (unsigned i = 0; i < 20; i++, run(100))
        write_batches(1);
    assert_int_equal(partition_local_start_offset(leading()), 0);
    for (unsigned i = 0; i < 60; i++, run(100))
        write_batches(1);
    assert_true(partition_local_start_offset(leading()) > 20 * BATCH_RECORDS);
    assert_history(0);
}

TEST(test_outage_keeps_records_local_until_the_bucket_returns)
{
    open_with_history(TIERED, 60);
    set_bucket_down(true);
    int64_t end = remote_log_end_offset(remote());
    write_batches(200);
    run(20000);
    for (unsigned node = 0; node < NODES; node++)
        assert_true(partition_local_start_offset(replica(node)) <= end);
    assert_true(partition_upload_backlog_bytes(leading()) > 150 * BATCH_BYTES);
    set_bucket_down(false);
    settle();
    assert_disks_meet_limit();
    assert_history(0);
}

TEST(test_crashes_and_bucket_faults_lose_nothing)
{
    open_topic(unit_seed(), TIERED);
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_max_ns = 20 * NS_PER_MS,
                                                             .errors = 50000,
                                                             .lost_responses = 5000,
                                                             .late_writes = 5000});
    for (unsigned round = 0; round < 12; round++) {
        write_batches(20 + (unsigned)sim_random(cluster.sim, 40));
        run(sim_random(cluster.sim, 100));
        unsigned victim = leader();
        for (unsigned node = 0; node < NODES; node++)
            if (node == victim || round % 3 == 0)
                crash(node);
        for (unsigned node = 0; node < NODES; node++)
            if (cluster.nodes[node] == NULL)
                start_again(node, false);
        assert_int_equal(start(), 0);
    }
    set_bucket_down(false);
    settle();
    assert_disks_meet_limit();
    assert_history(0);
}

TEST(test_replica_deletes_only_what_its_durable_snapshot_knows_as_remote)
{
    open_topic(unit_seed(), TIERED);
    unsigned node = (leader() + 1) % NODES;
    sim_disk_latency(cluster.hosts[node], 20 * NS_PER_MS, 20 * NS_PER_MS);
    for (unsigned round = 0; round < 3; round++) {
        int64_t before = partition_local_start_offset(replica(node));
        while (partition_local_start_offset(replica(node)) == before) {
            write_batches(1);
            struct partition *p = replica(node);
            if (p->tiering.work->newest.offset == partition_local_start_offset(p))
                assert_true(raft_group_durable_snapshot_index(p->group) >= p->tiering.work->newest.index);
        }
        crash(node);
        start_again(node, false);
        WAIT_UNTIL(replica(node) != NULL);
        assert_int_equal(partition_start_offset(replica(node)), 0);
        settle();
    }
}

static void on_transferred(void *data, int status)
{
    (void)data;
    assert_int_equal(status, 0);
}

TEST(test_wiped_replica_copies_only_the_local_part_and_can_lead)
{
    open_with_history(TIERED, 400);
    unsigned node = (leader() + 1) % NODES;
    crash(node);
    restart(node, true);
    write_batches(1);
    WAIT_UNTIL(raft_group_replica_can_take_over(leading()->group, node + 1));
    assert_in_range(local_nodes_metric(&cluster, node, "flotilla_raft_catchup_bytes_total"), 1,
                    3 * LOCAL_BYTES);
    assert_int_equal(raft_group_transfer(leading()->group, node + 1, on_transferred, NULL), 0);
    WAIT_UNTIL(leader() == node);
    assert_history(0);
    write_batches(60);
    settle();
    assert_history(0);
}

static void on_read(struct remote_req *req, int status)
{
    assert_int_equal(status, 0);
    *(int *)req->data = (int)req->abort_count + 100;
    slice_unref(&req->bytes);
}

TEST(test_open_transaction_holds_uploads_and_its_abort_is_in_the_first_block)
{
    struct test_producer producer;
    open_topic(unit_seed(), TIERED);
    test_producer_open(&producer, &cluster, "x", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 600000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    write_batches(100);
    run(3000);
    assert_int_equal(remote_objects(), 0);
    assert_int_equal(test_producer_end(&producer, false), 0);
    write_batches(60);
    settle();
    int aborts = PENDING;
    struct remote_req req = {.data = &aborts};
    remote_read(partition_remote(leading()), &req, 0, 1, 1000, on_read);
    WAIT_UNTIL(aborts != PENDING);
    assert_int_equal(aborts, 101);
    assert_history(0);
}

TEST(test_formerly_compacted_log_is_uploaded_with_its_holes)
{
    open_topic(unit_seed(), "'cleanup.policy': 'compact', 'segment.bytes': '65536', 'segment.ms': '1000'");
    write_batches(300);
    int64_t end = leading()->high_watermark;
    WAIT_UNTIL(log_cleaning(partition_storage(leading())).cleaned_offset == end);
    ALTER("'cleanup.policy': 'delete'");
    ALTER(TIERED);
    write_batches(100);
    run(3000);
    settle();
    assert_true(partition_local_start_offset(leading()) > end);
    assert_in_range(remote_log_bytes(remote()), 0, 101 * BATCH_BYTES);
    assert_int_equal(start(), 0);
    assert_records_from(end - 1);
}

static void set_paused(bool is_paused)
{
    int status = PENDING;
    struct cluster_op op = {.data = &status};
    struct cluster *c = cluster.nodes[leader()]->cluster;
    struct archive_meta meta = *metadata_archive(cluster_metadata(c));
    meta.is_paused = is_paused;
    cluster_set_archive(c, &op, &meta, on_done);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
}

TEST(test_paused_cluster_evicts_nothing)
{
    open_topic(unit_seed(), TIERED);
    set_paused(true);
    write_batches(100);
    run(5000);
    assert_int_equal(partition_local_start_offset(leading()), 0);
    set_paused(false);
    settle();
    assert_disks_meet_limit();
}

/* ---- total retention ---- */

TEST(test_size_limit_counts_each_record_once_and_trims_inside_pages)
{
    enum { BATCHES = 400, LIMIT = 150000 };
    open_with_history(TIERED ", 'retention.bytes': '150000'", BATCHES);
    assert_in_range((BATCHES - start() / BATCH_RECORDS) * BATCH_BYTES, LIMIT - 1000, LIMIT + SEGMENT_BYTES);
    assert_true(remote()->parts->first_offset < remote()->first_offset);
    assert_in_range(start() - remote()->first_offset, 0, 12 * BATCH_RECORDS);
    assert_history(start());
}

TEST(test_age_limit_deletes_only_expired_blocks)
{
    open_topic(unit_seed(), TIERED);
    int64_t now_ms = partition_time_ms(leading());
    write_batches_at(100, now_ms - 2 * HOUR_MS);
    write_batches_at(200, now_ms);
    settle();
    ALTER("'retention.ms': '3600000'");
    run(3000);
    assert_in_range(start(), 98 * BATCH_RECORDS, 100 * BATCH_RECORDS);
    assert_history(start());
    ALTER("'retention.ms': '1'");
    run(3000);
    assert_true(remote_log_is_empty(remote()));
    assert_history(300 * BATCH_RECORDS);
}

static void on_appended(struct proposal *proposal, int status)
{
    *(int *)proposal->data = status;
}

/* Bypasses the produce path, which would set a timestamp. Compaction leaves such batches behind. */
static void append_without_timestamps(void)
{
    int status = PENDING;
    struct proposal proposal = {.data = &status};
    struct bytes bytes = {0};
    make_batch(&bytes, "r", 1, BATCH_NO_TIMESTAMP);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    assert_int_equal(raft_group_propose(leading()->group, &proposal, &batch, on_appended), 0);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    slice_unref(&batch);
    bytes_close(&bytes);
}

TEST(test_records_without_timestamps_expire_only_with_their_successors)
{
    open_topic(unit_seed(), TIERED);
    int64_t now_ms = partition_time_ms(leading());
    write_batches_at(50, now_ms - 2 * HOUR_MS);
    for (unsigned i = 0; i < 600; i++)
        append_without_timestamps();
    write_batches_at(150, now_ms);
    settle();
    ALTER("'retention.ms': '3600000'");
    run(3000);
    assert_in_range(start(), 50 * BATCH_RECORDS, 50 * BATCH_RECORDS + 16);
}

TEST(test_attached_queue_holds_back_age_limit_but_not_eviction)
{
    open_topic(unit_seed(), TIERED);
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest'}}");
    write_batches(200);
    settle();
    assert_disks_meet_limit();
    ALTER("'retention.ms': '1'");
    run(3000);
    assert_history(0);
}

TEST(test_size_limit_applies_during_an_outage)
{
    open_with_history(TIERED ", 'retention.bytes': '50000'", 80);
    set_bucket_down(true);
    write_batches(200);
    run(5000);
    assert_in_range((280 - start() / BATCH_RECORDS) * BATCH_BYTES, 49000, 50000 + 2 * SEGMENT_BYTES);
    set_bucket_down(false);
    settle();
    assert_disks_meet_limit();
    assert_history(start());
}

TEST(test_deleting_records_during_uploads_keeps_the_rest)
{
    open_with_history(TIERED, 100);
    for (unsigned round = 0; round < 8; round++) {
        write_until_uploading();
        /* The offset lies inside a batch, and alternately inside and beyond the remote log. */
        int64_t offset = (round % 2 == 0 ? remote_log_end_offset(remote()) : leading()->high_watermark) - 2;
        delete_records(offset);
        set_bucket_down(false);
        write_batches(80);
        settle();
        assert_in_range(offset - remote()->first_offset, 0, 12 * BATCH_RECORDS);
        assert_history(offset);
    }
}

TEST(test_full_disk_does_not_apply_total_limits_by_itself)
{
    adjust_config = check_rarely;
    open_topic(unit_seed(), TIERED ", 'retention.bytes': '20000'");
    set_bucket_down(true);
    write_batches(200);
    run(2000); /* A durable snapshot would allow the deletion. */
    unsigned node = (leader() + 1) % NODES;
    sim_disk_capacity(cluster.hosts[node], 1);
    while (!raft_group_disk_is_full(replica(node)->group))
        write_batches(1);
    broker_retain(cluster.nodes[node]->broker);
    assert_int_equal(partition_local_start_offset(replica(node)), 0);
    sim_disk_capacity(cluster.hosts[node], UINT64_C(1) << 40);
    set_bucket_down(false);
    settle();
    assert_history(0);
}

/* ---- turning it off ---- */

#define OFF "'remote.storage.enable': 'false', 'remote.log.delete.on.disable': 'true'"

TEST(test_turning_off_keeps_local_records_and_can_be_reversed)
{
    open_with_history(TIERED, 200);
    write_until_uploading();
    ALTER(OFF);
    WAIT_UNTIL(remote_log_is_empty(remote()));
    int64_t evicted = leading()->tiering.evicted_offset;
    run(3000);
    assert_true(remote_log_is_empty(remote()));
    assert_in_range(evicted, 150 * BATCH_RECORDS, 190 * BATCH_RECORDS);
    assert_history(evicted);
    set_bucket_down(false);
    ALTER(TIERED);
    write_batches(100);
    settle();
    assert_disks_meet_limit();
    assert_history(evicted);
}

/* The leader misses the settings in which the deletion was confirmed. */
TEST(test_remote_log_that_outlives_turning_off_does_not_enter_a_compacted_topic)
{
    open_with_history(TIERED, 100);
    leading()->tiering.work->is_changing = true;
    ALTER(OFF);
    ALTER("'remote.log.delete.on.disable': null");
    run(1000);
    leading()->tiering.work->is_changing = false;
    run(3000);
    assert_history(0);
    int64_t evicted = leading()->tiering.evicted_offset;
    ALTER("'cleanup.policy': 'compact'");
    run(3000);
    assert_true(remote_log_is_empty(remote()));
    assert_int_equal(start(), evicted);
}

TEST(test_stopped_copy_keeps_history_and_neither_uploads_nor_evicts)
{
    open_with_history(TIERED, 100);
    ALTER("'remote.log.copy.disable': 'true', 'local.retention.bytes': '-2'");
    run(100);
    uint64_t sequence = remote()->sequence;
    int64_t local_start = partition_local_start_offset(leading());
    write_batches(100);
    run(3000);
    assert_int_equal(remote()->sequence, sequence);
    assert_int_equal(partition_local_start_offset(leading()), local_start);
    assert_history(0);
}

/* ---- the only replica ---- */

static void on_range(struct log_range_req *req, int status)
{
    assert_int_equal(status, 0);
    slice_unref(&req->bytes);
    req->data = NULL;
}

TEST(test_only_replica_with_corrupt_uploaded_records_keeps_its_history)
{
    char directory[256], path[300];
    open_topic_with_replicas(unit_seed(), 1, TIERED);
    write_batches(200);
    settle();
    WAIT_UNTIL(raft_group_secure_snapshot(leading()->group, raft_group_applied_index(leading()->group)));
    unsigned node = leader();
    int64_t end = remote_log_end_offset(remote());
    assert_true(partition_local_start_offset(leading()) < end - BATCH_RECORDS);
    partition_directory(leading(), directory, sizeof directory);
    snprintf(path, sizeof path, "%s/%020" PRIu64 ".log", directory,
             log_first_index(partition_storage(leading())));
    assert_int_equal(sim_disk_flip(cluster.hosts[node], path, 2 * BATCH_BYTES), 0);
    struct log_range_req range = {.data = &range};
    struct log *log = partition_storage(leading());
    assert_int_equal(log_read_range(log, &range, log_first_index(log), log_last_index(log), 4096, on_range),
                     0);
    WAIT_UNTIL(range.data == NULL);
    assert_int_equal(leading()->skips.runs, 0);
    write_batches(100);
    settle();
    assert_history(0);
}

/* ---- gaps ---- */

/* Deletes a replica's segments beyond the end of its remote log, as a catch-up does whose leader has evicted
 * more than the replica has applied. Returns the new local start offset. */
static int64_t open_gap(struct partition *p)
{
    int64_t end = remote_log_end_offset(&p->tiering.log);
    WAIT_UNTIL(raft_group_secure_snapshot(p->group, raft_group_applied_index(p->group)));
    (void)raft_group_trim(p->group, p->high_watermark - BATCH_RECORDS);
    WAIT_UNTIL(partition_local_start_offset(p) > end);
    return partition_local_start_offset(p);
}

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

/* Returns the status, and the offset after the batch. */
static int fetch_one_batch(int64_t offset, int64_t *next_offset)
{
    int status = PENDING;
    struct fetch_req req = {.data = &status};
    partition_fetch(leading(), &req, offset, 1, NULL, on_fetched);
    WAIT_UNTIL(status != PENDING);
    for (unsigned i = 0; status == 0 && i < req.read.n; i++)
        slice_unref(&req.read.slices[i]);
    *next_offset = req.read.next_offset;
    return status;
}

static const Flotilla__KnownLoss *first_loss(unsigned node)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(cluster.nodes[node]->cluster), &count);
    return count > 0 ? losses[0] : NULL;
}

TEST(test_blocked_log_gets_its_corrupt_records_from_the_bucket)
{
    char directory[256], path[300];
    struct client c;
    open_topic_with_replicas(unit_seed(), 1,
                             "'remote.storage.enable': 'true', 'local.retention.bytes': '65536'");
    write_batches(100);
    settle();
    WAIT_UNTIL(remote_log_end_offset(remote()) > 4 * BATCH_RECORDS);
    WAIT_UNTIL(raft_group_secure_snapshot(leading()->group, raft_group_applied_index(leading()->group)));
    const unsigned node = leader();
    const uint64_t index = log_first_index(partition_storage(leading()));
    assert_int_equal(partition_local_start_offset(leading()), 0);
    partition_directory(leading(), directory, sizeof directory);
    local_nodes_stop_node(&cluster, node, false);
    snprintf(path, sizeof path, "%s/%020" PRIu64 ".log", directory, index);
    assert_int_equal(sim_disk_flip(cluster.hosts[node], path, 2 * BATCH_BYTES), 0);
    snprintf(path, sizeof path, "%s/%020" PRIu64 ".idx", directory, index);
    assert_int_equal(sim_disk_lose_file(cluster.hosts[node], path), 0);
    local_nodes_start_node(&cluster, node);

    WAIT_UNTIL(first_loss(node) != NULL);
    assert_int_equal(first_loss(node)->effects, LOSS_STOPS_PARTITION | LOSS_READS_BUCKET);
    local_nodes_connect(&cluster, node, &c);
    json_decref(result);
    assert_int_equal(client_run(&c, &result, "acceptLoss", "{'id': %d, 'revision': %d}",
                                (int)first_loss(node)->id, (int)first_loss(node)->revision),
                     0);
    client_close(&c);

    for (int64_t offset = 0, next; offset < 10 * BATCH_RECORDS; offset = next) {
        assert_int_equal(fetch_one_batch(offset, &next), 0);
        assert_int_equal(next, offset + BATCH_RECORDS);
    }
    WAIT_UNTIL(partition_local_start_offset(leading()) >= first_loss(node)->end_offset);
    assert_int_equal(leading()->skips.runs, 0);
    assert_history(0);
}

static void assert_gap_keeps_follower_start(unsigned uploaded_batches)
{
    open_with_history(TIERED, uploaded_batches);
    set_bucket_down(true);
    write_batches(100);
    struct partition *follower = replica((leader() + 1) % NODES);
    open_gap(follower);
    assert_int_equal(partition_start_offset(follower), 0);
}

TEST(test_follower_with_a_gap_keeps_its_start_offset)
{
    assert_gap_keeps_follower_start(100);
}

TEST(test_follower_with_a_gap_before_its_first_chunk_keeps_its_start_offset)
{
    assert_gap_keeps_follower_start(0);
}

/* Only the recovery of a lost majority gives a leader a gap. */
TEST(test_leader_with_a_gap_keeps_the_older_history)
{
    open_with_history(TIERED, 100);
    set_bucket_down(true);
    write_batches(100);
    int64_t end = remote_log_end_offset(remote()), local_start = open_gap(leading()), next;
    assert_int_equal(fetch_one_batch(end, &next), ERR_REMOTE_UNAVAILABLE);
    ALTER("'remote.log.copy.disable': 'true', 'local.retention.bytes': '-2'");
    set_bucket_down(false);
    WAIT_UNTIL(remote_log_end_offset(remote()) >= local_start);
    run(2000);
    for (int64_t offset = 0; offset < leading()->high_watermark; offset = next) {
        assert_int_equal(fetch_one_batch(offset, &next), 0);
        assert_true(next == offset + BATCH_RECORDS ||
                    (offset >= end && offset < next && next <= local_start));
    }
}
