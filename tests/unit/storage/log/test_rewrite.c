/* Rewrites logs on a simulated disk, and compares them with a model of their records. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "node/env/env_ops.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/format.h"
#include "node/storage/inspect/inspect.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_rewrite.h"
#include <string.h>

/* Too large for the stack. */
static struct rewriting world;
static struct rewriting *const w = &world;

static void rewrite_all(unsigned percent)
{
    rewriting_doom(w, percent);
    rewriting_start(w, INT64_MAX);
    assert_int_equal(rewriting_await(w), 0);
}

TEST(test_rewrite_removes_records_and_keeps_indexes)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 300);
    uint64_t size = log_size_bytes(w->log);
    rewrite_all(70);
    assert_true(log_size_bytes(w->log) < size * 2 / 3);
    assert_in_range(w->req.read_bytes, size - REWRITING_SEGMENT_BYTES, size);
    rewriting_check(w);
    rewriting_reopen(w);
    rewriting_check(w);
    rewriting_close(w);
}

TEST(test_rewrite_without_change_writes_nothing)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 300);
    rewrite_all(50);
    log_configure(w->log, 1, 0); /* Prevents merges. */
    rewrite_all(0);
    assert_true(w->req.read_bytes > 0);
    assert_int_equal(w->req.written_bytes, 0);
    rewriting_close(w);
}

TEST(test_rewrite_of_large_segment_keeps_unchanged_prefix)
{
    rewriting_init(w, unit_seed());
    w->value_bytes = 8000;
    w->has_commands = false;
    log_configure(w->log, 4 << 20, 0);
    rewriting_append(w, 300);
    int64_t sealed = log_rewritable_offset(w->log, UINT64_MAX);
    assert_true(sealed > 10);
    w->records[sealed - 5].is_doomed = true;
    rewrite_all(0);
    assert_true(w->req.written_bytes > 3 << 20);
    rewriting_reopen(w);
    rewriting_check(w);
    rewriting_close(w);
}

TEST(test_emptied_segments_are_merged_and_read_as_one_empty_batch)
{
    struct log_read_req read = {0};
    struct batch_header header;

    rewriting_init(w, unit_seed());
    rewriting_append(w, 200);
    int64_t sealed = log_rewritable_offset(w->log, UINT64_MAX);
    rewrite_all(100);
    rewrite_all(100);
    assert_int_equal(rewriting_count_files(w, ".log"), 2);
    assert_int_equal(rewriting_read(w, &read, 3, sealed - 1, 1), 0);
    assert_int_equal(batch_header_decode(read.slices[0].data, read.size, read.size, &header), 0);
    assert_true(batch_crc_ok(read.slices[0].data, &header));
    assert_int_equal(header.record_count, 0);
    assert_int_equal(batch_next_offset(&header), sealed - 1);
    assert_int_equal(read.next_offset, sealed - 1);
    slice_unref(&read.slices[0]);
    rewriting_close(w);
}

TEST(test_segments_further_apart_than_merge_span_stay_separate)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 300);
    unsigned segments = rewriting_count_files(w, ".log");
    log_configure(w->log, 1 << 20, 0);
    w->req.merge_span_ms = 1;
    rewrite_all(0);
    assert_int_equal(rewriting_count_files(w, ".log"), segments);
    w->req.merge_span_ms = 0;
    rewrite_all(0);
    assert_int_equal(rewriting_count_files(w, ".log"), 2);
    rewriting_close(w);
}

TEST(test_rewrite_leaves_segments_above_limit_index_alone)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 300);
    w->req.limit_index = 150;
    int64_t limit = log_rewritable_offset(w->log, 150);
    assert_in_range(limit, 1, w->entries[151].offset);
    rewrite_all(100);
    assert_int_equal(w->records[limit - 1].state, RECORD_REMOVED);
    assert_int_equal(w->records[limit].state, RECORD_PRESENT);
    rewriting_check(w);
    rewriting_close(w);
}

/* ---- random operations ---- */

static void disturb(void)
{
    uint64_t first = log_first_index(w->log);

    switch (sim_random(w->sim, 40)) {
    case 0:
        rewriting_truncate(w, first + 1 + sim_random(w->sim, w->end_index - first));
        break;
    case 1:
        log_truncate_prefix(w->log, log_start_offset(w->log) + (int64_t)sim_random(w->sim, 60), UINT64_MAX);
        break;
    case 2:
        log_rewrite_cancel(&w->req);
        break;
    case 3:
    case 4:
        rewriting_append(w, 3);
        break;
    default:
        rewriting_check_random_read(w);
    }
}

static void random_round(void)
{
    rewriting_append(w, 20 + (unsigned)sim_random(w->sim, 80));
    rewriting_doom(w, (unsigned)sim_random(w->sim, 101));
    rewriting_start(w, (int64_t)sim_random(w->sim, 2000));
    uint64_t ending = sim_random(w->sim, 6);
    for (uint64_t n = sim_random(w->sim, 60); n > 0 && !w->is_done; n--)
        disturb();
    if (ending == 0) {
        rewriting_reopen(w);
        assert_true(w->is_done);
    } else if (ending == 1) {
        sim_host_kill(w->host);
        rewriting_restart(w);
    } else {
        int status = rewriting_await(w);
        assert_true(status == 0 || status == ERR_CANCELED);
    }
    rewriting_check(w);
    assert_int_equal(rewriting_count_files(w, ".new") + rewriting_count_files(w, ".swap"), 0);
}

TEST(test_random_rewrites_reads_truncations_and_restarts_match_model)
{
    const uint64_t first_seed = unit_seed();

    for (uint64_t seed = first_seed; seed < first_seed + 40; seed++) {
        rewriting_init(w, seed);
        for (unsigned round = 0; round < 10; round++)
            random_round();
        rewriting_close(w);
    }
}

/* ---- crashes ---- */

static bool count_down(void *data)
{
    unsigned *events = data;

    return w->is_done || (*events)-- == 0;
}

static void assert_inspection_finds_no_corruption(void)
{
    struct inspect_summary summary;
    struct error error;

    assert_int_equal(inspect_path(w->env, "/log", &(struct inspect_callbacks){0}, NULL, &summary, &error), 0);
    assert_int_equal(summary.corruptions, 0);
}

/* Ends the process after some events of a rewrite that merges segments. Returns false if the rewrite was
 * complete by then. The simulated disk may also interrupt a worker job between any two file operations. */
static bool crash_after(uint64_t seed, unsigned events, enum sabotage sabotage)
{
    rewriting_init(w, seed);
    rewriting_append(w, 120);
    rewriting_reopen(w);
    log_configure(w->log, 3 * REWRITING_SEGMENT_BYTES, 0);
    w->env->sabotage = sabotage;
    rewriting_doom(w, 40);
    rewriting_start(w, INT64_MAX);
    assert_true(sim_run_until(w->sim, UINT64_C(10000000000), count_down, &events));
    bool interrupted = !w->is_done;
    if (seed % 4 == 0) {
        sim_host_kill(w->host);
        rewriting_restart(w);
    }
    sim_host_crash(w->host);
    return interrupted;
}

TEST(test_power_loss_at_any_step_leaves_old_or_new_segments)
{
    uint64_t seed = unit_seed();
    unsigned unfinished_swaps = 0;

    for (unsigned pass = 0; pass < 25; pass++) {
        for (unsigned events = 0, more = true; more; events++) {
            more = crash_after(seed++, events, 0);
            w->env = sim_host_restart(w->host);
            unfinished_swaps += rewriting_count_files(w, ".swap");
            assert_inspection_finds_no_corruption();
            rewriting_restart(w);
            rewriting_check(w);
            assert_int_equal(rewriting_count_files(w, ".new") + rewriting_count_files(w, ".swap"), 0);
            rewriting_close(w);
        }
    }
    assert_true(unfinished_swaps > 0);
}

TEST(test_swap_before_sync_loses_records_in_power_loss)
{
    struct inspect_summary summary = {0};
    struct error error;

    for (uint64_t seed = 1; seed < 20 && summary.corruptions == 0; seed++) {
        crash_after(seed, UINT32_MAX, SABOTAGE_SWAP_BEFORE_SYNC);
        inspect_path(sim_host_restart(w->host), "/log", &(struct inspect_callbacks){0}, NULL, &summary,
                     &error);
        sim_destroy(w->sim);
    }
    assert_true(summary.corruptions > 0);
}

/* ---- a full disk ---- */

TEST(test_full_disk_ends_rewrite_but_not_log)
{
    for (unsigned is_thin = 0; is_thin < 2; is_thin++) {
        rewriting_init(w, unit_seed());
        rewriting_append(w, 200);
        sim_disk_thin(w->host, is_thin);
        sim_disk_capacity(w->host, 1);
        rewriting_doom(w, 30);
        rewriting_start(w, INT64_MAX);
        assert_int_equal(rewriting_await(w), ERR_NO_SPACE);
        sim_disk_capacity(w->host, UINT32_MAX);
        assert_int_equal(log_writable(w->log), 0);
        assert_int_equal(rewriting_count_files(w, ".new"), 0);
        rewriting_check(w);
        rewrite_all(30);
        rewriting_check(w);
        rewriting_close(w);
    }
}

static bool is_prepared(void *data)
{
    (void)data;
    return rewriting_count_files(w, ".new") == 2;
}

static void on_abandoned(struct log_append_req *req, int status)
{
    (void)req;
    assert_int_equal(status, ERR_NO_SPACE);
}

TEST(test_swap_overtakes_append_that_waits_for_space)
{
    static const unsigned char payload[100000];
    struct log_append_req append = {.data = NULL};

    rewriting_init(w, unit_seed());
    rewriting_append(w, 200);
    uint64_t size = log_size_bytes(w->log);
    rewriting_doom(w, 100);
    rewriting_start(w, 1);
    assert_true(sim_run_until(w->sim, UINT64_C(1000000000), is_prepared, NULL));
    sim_disk_capacity(w->host, 1);
    struct log_entry entry = {w->end_index, w->term, LOG_BARRIER, slice_copy(payload, sizeof(payload))};
    log_append(w->log, &append, &entry, 1, on_abandoned);
    slice_unref(&entry.bytes);
    assert_int_equal(rewriting_await(w), 0);
    assert_int_equal(log_durable_index(w->log), w->end_index - 1);
    assert_true(log_size_bytes(w->log) - sizeof(payload) < size);
    rewriting_close(w);
}

/* ---- too many open files ---- */

/* Fails the calls that need a descriptor, from the call with the number `first` on. */
static struct shortage {
    struct env_ops ops;
    const struct env_ops *real;
    unsigned calls;
    unsigned first;
    unsigned count;
} shortage;

static bool lacks_descriptor(void)
{
    unsigned call = shortage.calls++;

    return call >= shortage.first && call < shortage.first + shortage.count;
}

static int scarce_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    return lacks_descriptor() ? ERR_TOO_MANY_FILES : shortage.real->file_open(env, path, flags, file);
}

static int scarce_sync(struct env *env, const char *path)
{
    return lacks_descriptor() ? ERR_TOO_MANY_FILES : shortage.real->dir_sync(env, path);
}

static int scarce_list(struct env *env, const char *path, void (*each)(void *data, const char *name),
                       void *data)
{
    return lacks_descriptor() ? ERR_TOO_MANY_FILES : shortage.real->dir_list(env, path, each, data);
}

/* Returns false if the rewrite was complete before the shortage began. */
static bool rewrite_with_shortage(uint64_t seed, unsigned first, unsigned count)
{
    rewriting_init(w, seed);
    rewriting_append(w, 120);
    log_configure(w->log, 3 * REWRITING_SEGMENT_BYTES, 0);
    shortage = (struct shortage){*w->env->ops, w->env->ops, .first = first, .count = count};
    shortage.ops.file_open = scarce_open;
    shortage.ops.dir_sync = scarce_sync;
    shortage.ops.dir_list = scarce_list;
    w->env->ops = &shortage.ops;
    rewriting_doom(w, 40);
    rewriting_start(w, INT64_MAX);
    int status = rewriting_await(w);
    w->env->ops = shortage.real;
    assert_true(status == 0 || status == ERR_TOO_MANY_FILES);
    assert_int_equal(rewriting_count_files(w, ".new") + rewriting_count_files(w, ".swap"), 0);
    rewriting_append(w, 3);
    rewriting_check(w);
    rewrite_all(0);
    rewriting_reopen(w);
    rewriting_check(w);
    rewriting_close(w);
    return shortage.calls > first;
}

TEST(test_too_many_files_at_any_step_leaves_log_usable)
{
    const uint64_t seed = unit_seed();
    unsigned first = 0;

    while (rewrite_with_shortage(seed, first, 1) && rewrite_with_shortage(seed, first, 3))
        first++;
    assert_true(first > 10);
}

/* ---- gaps from a catch-up ---- */

static void on_appended(struct log_append_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

TEST(test_read_of_unwritten_gap_waits_and_advances)
{
    struct log_append_req append = {.data = NULL};
    struct log_read_req read = {0};
    struct bytes gap;

    rewriting_init(w, unit_seed());
    bytes_init(&gap);
    batch_gap_encode(&gap, &(struct batch_gap){2, 1000, w->term, 0, INT64_C(1) << 40});
    struct log_entry entry = {2, w->term, LOG_GAP, slice_copy(gap.data, gap.size)};
    log_append(w->log, &append, &entry, 1, on_appended);
    slice_unref(&entry.bytes);
    bytes_close(&gap);
    assert_int_equal(rewriting_read(w, &read, 5, INT64_MAX, 1000), 0);
    assert_int_equal(log_durable_index(w->log), 999);
    assert_int_equal(read.size, BATCH_HEADER_SIZE);
    assert_int_equal(read.next_offset, INT64_C(1) << 40);
    slice_unref(&read.slices[0]);
    log_truncate_suffix(w->log, 500);
    assert_int_equal(log_last_index(w->log), 1);
    rewriting_append(w, 10);
    rewriting_check(w);
    rewriting_close(w);
}

static int open_all_but_next_segment(struct env *env, const char *path, int flags, struct env_file **file)
{
    char next[FORMAT_PATH_MAX];

    format_segment_path(next, "/log", w->end_index, ".idx");
    return strcmp(path, next) == 0 ? ERR_TOO_MANY_FILES : shortage.real->file_open(env, path, flags, file);
}

/* A replay of the WAL writes to the newest file, at the positions that the entries had before the rewrite. */
TEST(test_swap_waits_until_the_next_segment_exists)
{
    static const unsigned char payload[REWRITING_SEGMENT_BYTES];
    struct log_append_req append = {.data = NULL};

    rewriting_init(w, unit_seed());
    rewriting_append(w, 20);
    shortage = (struct shortage){.ops = *w->env->ops, .real = w->env->ops};
    shortage.ops.file_open = open_all_but_next_segment;
    w->env->ops = &shortage.ops;
    struct log_entry entry = {w->end_index, w->term, LOG_BARRIER, slice_copy(payload, sizeof(payload))};
    log_append(w->log, &append, &entry, 1, on_appended);
    slice_unref(&entry.bytes);
    rewriting_doom(w, 100);
    rewriting_start(w, INT64_MAX);
    sim_run_for(w->sim, UINT64_C(5000000000));
    assert_false(w->is_done);
    w->env->ops = shortage.real;
    assert_int_equal(rewriting_await(w), 0);
    rewriting_close(w);
}

/* ---- limits and corruption ---- */

TEST(test_rewrite_does_not_use_up_disk_reserve)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 200);
    w->reserve = disk_reserve_open(w->env, NULL, "/", 1 << 20);
    rewriting_reopen(w);
    disk_reserve_charge(w->reserve, UINT64_MAX / 2);
    rewriting_doom(w, 30);
    rewriting_start(w, INT64_MAX);
    assert_int_equal(rewriting_await(w), ERR_NO_SPACE);
    assert_int_equal(w->req.written_bytes, 0);
    rewriting_close(w);
}

TEST(test_low_disk_space_prevents_merges_but_not_rewrite)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 400);
    sim_disk_capacity(w->host, 64 << 20);
    w->reserve = disk_reserve_open(w->env, NULL, "/", 256 << 10);
    rewriting_reopen(w);
    log_configure(w->log, 1 << 20, 0);
    while (disk_reserve_space(w->reserve) == DISK_SPACE_OK)
        disk_reserve_charge(w->reserve, 1024);
    rewrite_all(40);
    rewriting_check(w);
    rewriting_close(w);
}

TEST(test_corrupt_source_fails_log_and_is_not_replaced)
{
    rewriting_init(w, unit_seed());
    rewriting_append(w, 200);
    assert_int_equal(sim_disk_flip(w->host, "/log/00000000000000000001.log", 30), 0);
    rewriting_doom(w, 30);
    rewriting_start(w, INT64_MAX);
    assert_int_equal(rewriting_await(w), ERR_CORRUPT);
    assert_int_equal(log_writable(w->log), ERR_CORRUPT);
    assert_int_equal(w->req.written_bytes, 0);
    rewriting_close(w);
}

TEST(test_close_cancels_rewrite_that_waits_for_throttle)
{
    struct throttle throttle;

    rewriting_init(w, unit_seed());
    rewriting_append(w, 200);
    throttle_init(&throttle, w->env, NULL, (struct throttle_limits){1, 1});
    w->req.throttle = &throttle;
    rewriting_start(w, INT64_MAX);
    sim_run_for(w->sim, 100000000);
    assert_false(w->is_done);
    rewriting_reopen(w);
    assert_int_equal(rewriting_await(w), ERR_CANCELED);
    throttle_close(&throttle);
    rewriting_check(w);
    rewriting_close(w);
}
