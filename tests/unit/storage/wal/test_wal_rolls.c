/* Tests that appends pass rolls, trims and swaps, and that the replay completes what a crash interrupts. */
#include "node/storage/inspect/inspect.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/log/log_rewrite.h"
#include "node/storage/wal/wal_replay.h"
#include "proto/util/memory.h"
#include "tests/unit/storage/helper_faults.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

#define DIRECTORY     "/data/groups/0000000000000001"
#define FIRST_SEGMENT DIRECTORY "/00000000000000000001.log"

enum { PER_SEGMENT = 3, SEGMENT_BYTES = 1000, STALL_S = 100 };

static struct faults faults;

static struct log *start(struct wal_test *t)
{
    t->segment_bytes = SEGMENT_BYTES;
    wal_test_start(t);
    return t->logs[0].log;
}

/* Affects only the files that are opened later, so the journal and the WAL's first file are exempt. */
static void install_faults(struct wal_test *t)
{
    sim_run_for(t->sim, 3 * NS_PER_S);
    faults = (struct faults){0};
    faults_install(&faults, t->env);
}

static void write_behind(struct wal_test *t, unsigned i)
{
    log_request_write(t->logs[i].log);
    sim_run_for(t->sim, NS_PER_S);
}

/* Occupies the lane with a roll of the last log, whose sync takes longer than wal_test_settle waits. */
static void stall_maintenance(struct wal_test *t)
{
    const unsigned i = WAL_TEST_LOGS - 1;
    char path[FORMAT_PATH_MAX];

    wal_test_append(t, i, 1, SEGMENT_BYTES);
    wal_test_settle(t);
    write_behind(t, i);
    format_segment_path(path, t->logs[i].log->directory, 1, ".log");
    sim_disk_stall_next_sync(t->host, path, STALL_S * NS_PER_S);
    wal_test_append(t, i, 1, SEGMENT_BYTES);
    wal_test_settle(t);
}

static void trim(struct log *log)
{
    log_truncate_prefix(log, log_end_offset(log), log_durable_index(log));
}

static unsigned segments(struct wal_test *t)
{
    return wal_test_count_files(t, DIRECTORY, ".log");
}

static void restart_and_check(struct wal_test *t)
{
    struct inspect_summary summary;

    assert_int_equal(inspect_path(sim_host_restart(t->host), "/data", &(struct inspect_callbacks){0}, NULL,
                                  &summary, &t->error),
                     0);
    assert_int_equal(summary.corruptions, 0);
    bool had_pending = t->logs[0].pending > 0;
    wal_test_start(t);
    if (had_pending && log_last_index(t->logs[0].log) > t->logs[0].acknowledged)
        t->logs[0].acknowledged = log_last_index(t->logs[0].log);
    wal_test_check_logs(t);
}

static void crash_and_check(struct wal_test *t)
{
    sim_host_crash(t->host);
    restart_and_check(t);
}

/* ---- counts ---- */

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_appends_pass_the_stalled_rolls_and_trims_of_their_log)
{
    struct wal_test *t = *state;
    struct log *log = start(t);

    wal_test_fill(t, 1, 1);
    write_behind(t, 0);
    sim_disk_stall_next_sync(t->host, FIRST_SEGMENT, STALL_S * NS_PER_S);
    for (unsigned round = 1; round <= 5; round++) {
        for (unsigned i = 0; i < round * PER_SEGMENT; i++)
            wal_test_append(t, 0, 1, WAL_TEST_ENTRY_BYTES);
        wal_test_settle(t);
        trim(log);
        assert_int_equal(wal_stats(t->wal)->sync_ns.count, 1 + round);
        assert_false(log_is_removing(log));
        assert_int_equal(log_position_after(log, log->written_index).index, log_first_index(log));
        wal_test_check_log(t, 0);
    }
    assert_int_equal(flusher_stats(t->flusher)->flushes, 0);
    sim_run_for(t->sim, 2 * STALL_S * NS_PER_S);
    assert_int_equal(segments(t), 1);
    crash_and_check(t);
    assert_int_equal(segments(t), 1);
}

TEST(test_logs_that_roll_together_take_turns_and_are_replayed)
{
    struct wal_test *t = *state;

    start(t);
    stall_maintenance(t);
    wal_test_fill(t, WAL_TEST_LOGS, 3 * PER_SEGMENT);
    sim_run_for(t->sim, 3 * NS_PER_S); /* The journal's durable indexes get ahead of the files. */
    assert_int_equal(wal_test_count_files(t, "/data/groups", ""), 1);
    sim_host_kill(t->host);
    restart_and_check(t);
    assert_int_equal(segments(t), 3);
    crash_and_check(t);
}

TEST(test_roll_and_trim_take_five_syncs)
{
    struct wal_test *t = *state;
    struct log *log = start(t);

    wal_test_fill(t, 1, 1);
    install_faults(t);
    for (unsigned round = 0; round < 2; round++) {
        faults.syncs = faults.dir_syncs = 0;
        wal_test_fill(t, 1, PER_SEGMENT);
        trim(log);
        sim_run_for(t->sim, NS_PER_S);
    }
    assert_int_equal(faults.syncs + faults.dir_syncs, 5);
    assert_int_equal(wal_test_count_files(t, DIRECTORY, FORMAT_SYNCED_NAME), 1);
}

TEST(test_write_behind_makes_one_call_of_each_kind)
{
    enum { ROUNDS = 5, APPENDS = 500 }; /* More than twice as many as pwritev accepts. */
    struct wal_test *t = *state;

    t->wal_bytes = 64 << 20;
    wal_test_start(t);
    struct log *log = t->logs[0].log;
    wal_test_fill(t, 1, 1);
    install_faults(t);
    write_behind(t, 0);
    /* A slow checkpoint holds the write behind back. */
    sim_disk_stall_next_sync(t->host, FIRST_SEGMENT, 2 * NS_PER_S);
    log->wal.needs_checkpoint = true;
    log_schedule(log);
    sim_run_for(t->sim, NS_PER_S);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 0; i < APPENDS; i++)
            wal_test_append(t, 0, 1, 8);
        wal_test_settle(t);
    }
    faults.writes = faults.allocations = faults.writebacks = 0;
    sim_run_for(t->sim, 2 * NS_PER_S);
    assert_int_equal(log->written_index, log_last_index(log));
    assert_int_equal(faults.writes, 1);
    assert_int_equal(faults.allocations, 1);
    assert_int_equal(faults.writebacks, 1);
    wal_test_check_log(t, 0);
}

/* ---- swaps ---- */

static enum log_verdict drop(void *data, const struct batch_header *header, const void *batch,
                             struct bytes *replacement)
{
    (void)data, (void)header, (void)batch, (void)replacement;
    return LOG_DROP;
}

static void note_rewritten(struct log_rewrite_req *req, int status)
{
    *(int *)req->data = status;
}

/* Leaves a swap that merges the first two segments queued behind a stalled roll. */
static struct log *queue_swap(struct wal_test *t, int *status)
{
    static struct log_rewrite_req req;
    struct log *log = start(t);

    wal_test_fill(t, 1, 2 * PER_SEGMENT + 1);
    stall_maintenance(t);
    log_configure(log, 2 * SEGMENT_BYTES, 0);
    *status = 1;
    req = (struct log_rewrite_req){
        .data = status, .below_offset = INT64_MAX, .limit_index = UINT64_MAX, .filter = drop};
    log_rewrite(log, &req, note_rewritten);
    sim_run_for(t->sim, NS_PER_S);
    wal_test_fill(t, 1, 1);
    assert_int_equal(wal_test_count_files(t, DIRECTORY, ".new"), 2);
    assert_int_equal(*status, 1);
    return log;
}

TEST(test_append_passes_a_swap_and_the_replay_keeps_its_result)
{
    struct wal_test *t = *state;
    int status;

    queue_swap(t, &status);
    sim_run_for(t->sim, STALL_S * NS_PER_S);
    assert_int_equal(status, 0);
    crash_and_check(t);
    assert_int_equal(segments(t), 2);
}

TEST(test_queued_swap_ends_when_its_log_fails)
{
    struct wal_test *t = *state;
    int status;

    log_fail(queue_swap(t, &status), ERR_IO, "read");
    sim_run_for(t->sim, NS_PER_S);
    assert_int_equal(status, ERR_IO);
}

/* ---- failures ---- */

TEST(test_trim_overtakes_a_roll_that_waits_for_space)
{
    struct wal_test *t = *state;
    struct log *log = start(t);

    wal_test_fill(t, 1, 1);
    install_faults(t);
    wal_test_fill(t, 1, PER_SEGMENT);
    stall_maintenance(t);
    wal_test_fill(t, 1, PER_SEGMENT);
    trim(log);
    faults.allocate_error = ERR_NO_SPACE;
    sim_run_for(t->sim, (STALL_S + 2) * NS_PER_S);
    assert_int_equal(wal_test_count_files(t, DIRECTORY, "01.log"), 0);
    assert_int_equal(wal_test_count_files(t, DIRECTORY, "04.log"), 1); /* It has no successor yet. */
    crash_and_check(t);
}

TEST(test_trim_keeps_a_sealed_segment_until_its_successor_exists)
{
    struct wal_test *t = *state;
    struct log *log = start(t);

    wal_test_fill(t, 1, PER_SEGMENT);
    install_faults(t);
    faults.only = "04.idx";
    faults.write_error = ERR_NO_SPACE;
    wal_test_fill(t, 1, 1);
    trim(log);
    sim_run_for(t->sim, 2 * NS_PER_S);
    assert_int_equal(log_writable(log), ERR_NO_SPACE);
    assert_int_equal(segments(t), 1);
    crash_and_check(t);
}

TEST(test_log_whose_roll_fails_is_restored_from_the_wal)
{
    struct wal_test *t = *state;

    start(t);
    wal_test_fill(t, 1, 1);
    write_behind(t, 0);
    stall_maintenance(t);
    wal_test_fill(t, 1, 3 * PER_SEGMENT);
    sim_disk_fail_next_sync(t->host, FIRST_SEGMENT);
    sim_run_for(t->sim, (STALL_S + 1) * NS_PER_S);
    assert_int_equal(t->logs[0].failure, ERR_IO);
    wal_test_close_log(t, 0);
    wal_test_open_log(t, 0);
    wal_test_check_log(t, 0);
    crash_and_check(t);
}

TEST(test_truncation_whose_sync_failed_is_durable_after_recovery)
{
    struct wal_test *t = *state;

    start(t);
    wal_test_fill(t, 1, PER_SEGMENT);
    crash_and_check(t);
    sim_disk_fail_next_sync(t->host, FIRST_SEGMENT);
    log_truncate_suffix(t->logs[0].log, 2);
    sim_run_for(t->sim, NS_PER_S);
    assert_int_equal(t->logs[0].failure, ERR_IO);
    wal_test_close_log(t, 0);
    wal_test_open_log(t, 0);
    t->logs[0].acknowledged = 1;
    wal_test_check_log(t, 0);
    crash_and_check(t);
}

static bool select_all(void *data, const struct wal_record *record)
{
    (void)data, (void)record;
    return true;
}

static int note_frame(void *data, const struct wal_frame *frame, const struct wal_record *record,
                      const unsigned char *bytes)
{
    (void)record, (void)bytes;
    *(struct wal_frame *)data = *frame;
    return 0;
}

/* Writes a last frame with the records of two segments, damages the first one, and restarts. */
static void damage_record_before_roll(struct wal_test *t, uint64_t wait_ns)
{
    struct wal_frame frame;
    char path[FORMAT_PATH_MAX];

    start(t);
    stall_maintenance(t);
    wal_test_fill(t, 1, 1);
    for (unsigned i = 0; i < PER_SEGMENT; i++)
        wal_test_append(t, 0, 1, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    sim_run_for(t->sim, wait_ns);
    struct wal_scan scan = {.env = t->env,
                            .directory = "/data/wal",
                            .state = journal_get_wal(t->journal),
                            .selects = select_all,
                            .visit = note_frame,
                            .data = &frame};
    assert_int_equal(wal_scan_run(&scan), 0);
    assert_int_equal(frame.record_count, 2);
    wal_file_path(path, scan.directory, frame.file);
    sim_host_kill(t->host);
    assert_int_equal(sim_disk_flip(t->host, path, wal_frame_bytes_position(&frame)), 0);
    wal_test_start(t);
}

TEST(test_torn_record_before_a_roll_is_not_corruption)
{
    struct wal_test *t = *state;

    damage_record_before_roll(t, 0);
    t->logs[0].acknowledged = 1;
    wal_test_check_logs(t);
}

/* Random faults tear such a frame too rarely for `sim --sabotage`. */
TEST(test_sabotaged_replay_takes_a_torn_roll_for_corruption)
{
    struct wal_test *t = *state;

    t->sabotage = SABOTAGE_WAL_TORN_ROLL_REPLAYED;
    damage_record_before_roll(t, 0);
    assert_true(wal_test_is_corrupt(t, 0));
}

TEST(test_invalid_synced_record_before_a_roll_is_corruption)
{
    damage_record_before_roll(*state, 3 * NS_PER_S);
    assert_true(wal_test_is_corrupt(*state, 0));
}

TEST(test_corrupt_log_knows_its_end_in_a_replayed_segment)
{
    struct wal_test *t = *state;

    start(t);
    wal_test_fill(t, 1, 2 * PER_SEGMENT);
    stall_maintenance(t);
    wal_test_append(t, 0, 2, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    sim_host_kill(t->host);
    assert_int_equal(sim_disk_corrupt(t->host, FIRST_SEGMENT, 100, SIM_TRUNCATED_FILE), 0);
    wal_test_start(t);
    assert_true(wal_test_is_corrupt(t, 0));
    assert_int_equal(t->logs[0].recovery.known_end_index, t->logs[0].acknowledged);
    assert_int_equal(t->logs[0].recovery.known_end_term, 2);
}

/* ---- the segments that the replay creates ---- */

/* Log 0 has only its first segment. Log 1 rolls within a term, and log 2 at the start of one. */
TEST(test_replayed_segment_keeps_its_age)
{
    enum { LOGS = 3, SEGMENT_MS = 3600 * 1000 };
    struct wal_test *t = *state;

    start(t);
    stall_maintenance(t);
    wal_test_fill(t, LOGS, PER_SEGMENT);
    for (unsigned i = 1; i < LOGS; i++)
        wal_test_append(t, i, i, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    const int64_t created_ms = log_active(t->logs[0].log)->header.created_ms;
    sim_host_step_wall_clock(t->host, SEGMENT_MS);
    crash_and_check(t);
    wal_test_stop(t);
    wal_test_start(t);
    for (unsigned i = 0; i < LOGS; i++) {
        struct log *log = t->logs[i].log;
        assert_in_range(log_active(log)->header.created_ms, created_ms, created_ms + SEGMENT_MS / 2);
        log_configure(log, 2 * SEGMENT_BYTES, SEGMENT_MS);
        wal_test_append(t, i, 2, WAL_TEST_ENTRY_BYTES);
        assert_int_equal(log_active(log)->header.base_index, log_last_index(log));
    }
    wal_test_settle(t);
}

struct raw_client {
    struct wal_client client;
    struct wal *wal;
};

static void add_records_out_of_order(struct wal_client *client)
{
    struct wal *wal = container_of(client, struct raw_client, client)->wal;

    for (uint64_t index = 2; index > 0; index--) {
        const struct wal_record record = {
            .raft_group_id = 1, .incarnation = 1, .segment_index = index, .last_index = index};
        (void)wal_add_record(wal, client, &record);
        wal_add_bytes(wal, "x", 1);
    }
}

static void expect_synced(struct wal_client *client, int status)
{
    (void)client;
    assert_int_equal(status, 0);
}

/* If the first replay created segment 1, the second would also create its successor. */
TEST(test_replay_of_records_out_of_order_is_repeatable)
{
    static const struct wal_client_callbacks callbacks = {.collect = add_records_out_of_order,
                                                          .synced = expect_synced};
    static struct raw_client raw;
    struct wal_test *t = *state;
    unsigned counts[2];

    start(t);
    raw.wal = t->wal;
    wal_client_init(&raw.client, &callbacks);
    wal_submit(t->wal, &raw.client);
    sim_run_for(t->sim, 3 * NS_PER_S);
    for (unsigned i = 0; i < 2; i++) {
        struct wal_replica replica = {.raft_group_id = 1, .incarnation = 1};
        struct wal_replay r = {
            .scan = {.env = t->env, .directory = "/data/wal", .state = journal_get_wal(t->journal)},
            .data_dir = t->data_dir,
            .replicas = &replica,
            .replica_count = 1};
        assert_int_equal(wal_replay_run(&r), 0);
        assert_int_not_equal(replica.durable_index, 0);
        counts[i] = segments(t);
    }
    assert_int_equal(counts[0], counts[1]);
}

/* ---- crashes ---- */

static void replay(void *data)
{
    assert_int_equal(wal_test_open_wal(data), 0);
}

/* All syncs take equally long, so the crashes hit each one several times. Some also interrupt the replay. */
TEST(test_crash_at_any_step_of_rolls_and_trims_loses_nothing)
{
    enum { STEPS_PER_SYNC = 6 };
    struct wal_test *t = *state;

    start(t);
    sim_disk_latency(t->host, NS_PER_MS, NS_PER_MS);
    for (unsigned step = 0, term = 1, is_done = false; !is_done; step++) {
        struct log *log = t->logs[0].log;
        trim(log);
        wal_test_append(t, 0, term, WAL_TEST_ENTRY_BYTES);
        sim_run_for(t->sim, 100 * NS_PER_MS);
        for (unsigned i = 0; i < 3 * PER_SEGMENT; i++)
            wal_test_append(t, 0, ++term, WAL_TEST_ENTRY_BYTES);
        log_truncate_prefix(log, 0, log_last_index(log) - PER_SEGMENT);
        sim_run_for(t->sim, step * NS_PER_MS / STEPS_PER_SYNC);
        is_done = t->logs[0].pending == 0 && log->wal.file_changes == 0;
        if (step % 3 == 0)
            sim_host_kill(t->host);
        else
            sim_host_crash(t->host);
        if (step % 2 == 0) {
            sim_host_restart(t->host);
            sim_host_crash_during(t->host, replay, t);
        }
        restart_and_check(t);
        crash_and_check(t);
    }
}
