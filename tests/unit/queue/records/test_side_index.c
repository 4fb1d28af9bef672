/* Tests the side index against a plain array of all records. */
#include "node/queue/records/side_index.h"
#include "node/queue/records/side_internal.h"
#include "proto/queue/exchange_delay.h"
#include "proto/util/memory.h"
#include "tests/unit/queue/helper_array_log.h"
#include "tests/unit/seed.h"
#include <malloc.h>

enum { MIB = 1024 * 1024, DUE_RANGE_MS = 100000, FILES_MAX = 256 };

struct fixture {
    struct array_log log;
    struct side_index *index;
    struct due_entry *records; /* Indexed by offset. A due time of 0 means no delay. */
    int64_t start_offset;
    bool has_progress;
    char files[FILES_MAX][64];
    unsigned file_count;
};

static const struct due_position beginning = {0, -1};

static int64_t draw(struct fixture *f, int64_t limit)
{
    return (int64_t)sim_random(f->log.sim, (uint64_t)limit);
}

static void on_progress(void *data)
{
    ((struct fixture *)data)->has_progress = true;
}

static bool has_progress(void *data)
{
    return ((struct fixture *)data)->has_progress;
}

static void await_progress(struct fixture *f)
{
    f->has_progress = false;
    assert_true(sim_run_until(f->log.sim, UINT64_C(10000000000), has_progress, f));
}

static void catch_up(struct fixture *f)
{
    while (side_index_end(f->index) < f->log.high_watermark)
        await_progress(f);
    assert_int_equal(side_index_end(f->index), f->log.high_watermark);
}

static void restart(struct fixture *f)
{
    if (f->index != NULL)
        side_index_destroy(f->index);
    f->index = side_index_create(&f->log.log, NULL, f->start_offset, on_progress, f);
}

static struct fixture *start(uint64_t seed, bool has_directory)
{
    struct fixture *f = memory_zalloc(sizeof *f);
    array_log_init(&f->log, seed);
    if (!has_directory)
        f->log.log.directory = NULL;
    restart(f);
    return f;
}

static void stop(struct fixture *f)
{
    if (f->index != NULL)
        side_index_destroy(f->index);
    array_log_close(&f->log);
    free(f->records);
    free(f);
}

static void on_name(void *data, const char *name)
{
    struct fixture *f = data;
    assert_true(f->file_count < FILES_MAX);
    snprintf(f->files[f->file_count++], sizeof f->files[0], "/log/%s", name);
}

static unsigned list_files(struct fixture *f)
{
    f->file_count = 0;
    assert_int_equal(env_dir_list(f->log.log.env, "/log", on_name, f), 0);
    return f->file_count;
}

static void commit(struct fixture *f, enum batch_codec codec, bool is_applied)
{
    struct array_batch batch = array_log_append(&f->log, codec);
    f->log.high_watermark = f->log.end_offset;
    if (is_applied)
        side_index_apply(f->index, &batch.header, &batch.bytes);
}

/* Most records are delayed, and a few have a priority. */
static void append(struct fixture *f, int64_t count, enum batch_codec codec, bool is_applied)
{
    int64_t first = f->log.end_offset;
    f->records = memory_realloc(f->records, (size_t)(first + count) * sizeof *f->records);
    for (int64_t offset = first; offset < first + count; offset++) {
        struct due_entry *record = &f->records[offset];
        record->position = (struct due_position){draw(f, 10) > 0 ? 1 + draw(f, DUE_RANGE_MS) : 0, offset};
        record->priority = (int16_t)(draw(f, 5000) > 0 ? MESSAGE_NO_PRIORITY : draw(f, 4));
        if (draw(f, 2500) == 0)
            record->priority = (int16_t)(MESSAGE_PRIORITY_LEVELS - 1 - draw(f, 224));
        array_log_add(&f->log, 0, record->position.due_ms, record->priority);
        if (offset % 3000 == 0 || offset + 1 == first + count)
            commit(f, codec, is_applied);
    }
}

static int next_due(struct fixture *f, struct due_position after, struct due_entry *entry)
{
    int status;
    while ((status = side_index_next_due(f->index, after, entry)) == SIDE_INDEX_LOADING)
        await_progress(f);
    return status;
}

static int compare_entries(const void *left, const void *right)
{
    const struct due_entry *a = left, *b = right;
    return due_position_before(a->position, b->position) ? -1 : due_position_before(b->position, a->position);
}

static bool is_due_after(const struct due_entry *record, struct due_position after)
{
    return record->position.due_ms != 0 && due_position_before(after, record->position);
}

/* Checks all entries from `after` to the due time `until_ms`. */
static void check_order(struct fixture *f, struct due_position after, int64_t until_ms)
{
    struct due_entry *expected = memory_alloc((size_t)(f->log.end_offset + 1) * sizeof *expected), entry;
    size_t count = 0;
    for (int64_t offset = f->start_offset; offset < f->log.end_offset; offset++)
        if (is_due_after(&f->records[offset], after) && f->records[offset].position.due_ms <= until_ms)
            expected[count++] = f->records[offset];
    qsort(expected, count, sizeof *expected, compare_entries);
    for (size_t i = 0; i < count; i++, after = entry.position) {
        assert_int_equal(next_due(f, after, &entry), 0);
        assert_int_equal(entry.position.offset, expected[i].position.offset);
        assert_int_equal(entry.position.due_ms, expected[i].position.due_ms);
        assert_int_equal(entry.priority, expected[i].priority);
    }
    assert_true(next_due(f, after, &entry) == SIDE_INDEX_END || entry.position.due_ms > until_ms);
    free(expected);
}

/* The time advances between the attempts, as it does for a queue. */
static void check_count(struct fixture *f, struct due_position after, int64_t from_offset)
{
    uint64_t count, expected = 0;
    for (; side_index_count_due(f->index, after, from_offset, &count) == SIDE_INDEX_LOADING; after.due_ms++)
        await_progress(f);
    for (int64_t offset = f->start_offset; offset < f->log.end_offset; offset++)
        expected += offset >= from_offset && is_due_after(&f->records[offset], after);
    assert_int_equal(count, expected);
}

static void check_skip(struct fixture *f, int64_t offset, int16_t priority)
{
    int64_t end = side_index_skip(f->index, offset, priority_bit(priority));
    assert_in_range(end, offset, f->log.end_offset);
    for (; offset < end; offset++)
        assert_int_not_equal(f->records[offset].priority, priority);
}

static void check_random_queries(struct fixture *f)
{
    catch_up(f);
    struct due_position after = {draw(f, DUE_RANGE_MS), draw(f, f->log.end_offset + 1)};
    check_count(f, after, draw(f, f->log.end_offset + 1));
    check_order(f, after, after.due_ms + draw(f, 2000));
    check_count(f, (struct due_position){after.due_ms + draw(f, 3000), 0}, draw(f, f->log.end_offset + 1));
    check_skip(f, draw(f, f->log.end_offset + 1), (int16_t)draw(f, 4));
}

static void corrupt_file(struct fixture *f)
{
    if (list_files(f) == 0)
        return;
    const char *path = f->files[draw(f, f->file_count)];
    if (draw(f, 4) == 0)
        env_remove(f->log.log.env, path);
    else
        sim_disk_corrupt(f->log.host, path, (uint64_t)draw(f, draw(f, 2) == 0 ? 4096 : MIB),
                         (enum sim_corruption)draw(f, 4));
}

static void move_start(struct fixture *f)
{
    int64_t offset = f->start_offset + draw(f, 100000) - 50000;
    offset = offset < f->log.start_offset ? f->log.start_offset : offset;
    f->start_offset = offset < f->log.end_offset ? offset : f->log.end_offset;
    side_index_set_start(f->index, f->start_offset);
    if (draw(f, 4) == 0)
        f->log.start_offset = f->start_offset;
}

/* The replica receives no batches, and its log may restart beyond the end of the index. */
static void install_snapshot(struct fixture *f)
{
    append(f, 1 + draw(f, 30000), BATCH_NONE, false);
    if (draw(f, 8) == 0)
        f->start_offset = f->log.start_offset = f->log.end_offset - 1;
}

static void take_random_step(struct fixture *f)
{
    int64_t choice = draw(f, 12);
    if (choice < 4)
        append(f, 1 + draw(f, 50000), choice == 0 ? BATCH_LZ4 : BATCH_NONE, true);
    else if (choice < 6)
        corrupt_file(f);
    else if (choice < 8)
        move_start(f);
    else if (choice == 8)
        install_snapshot(f);
    else if (choice == 9)
        restart(f);
    else if (choice == 10)
        sim_disk_fail_writes(f->log.host, draw(f, 3) == 0 ? 1000000 : 0);
    else
        array_log_run(&f->log, 6000);
    sim_run_for(f->log.sim, (uint64_t)draw(f, 2) * (uint64_t)draw(f, 2000000));
}

TEST(test_queries_under_restarts_and_corruption_match_sorted_array)
{
    uint64_t seed = unit_seed();
    for (unsigned round = 0; round < 4; round++) {
        struct fixture *f = start(seed + round, round > 0);
        for (int step = 0; step < 70; step++) {
            take_random_step(f);
            if (draw(f, 2) == 0)
                check_random_queries(f);
        }
        catch_up(f);
        check_order(f, beginning, INT64_MAX);
        stop(f);
    }
}

TEST(test_restart_with_files_reads_only_what_no_file_has)
{
    struct fixture *f = start(unit_seed(), true);
    append(f, 230000, BATCH_NONE, true);
    assert_int_equal(side_index_end(f->index), 230000);
    array_log_run(&f->log, 2000);
    assert_int_equal(list_files(f), 4);
    assert_int_equal(f->log.reads, 0);

    restart(f);
    catch_up(f);
    check_order(f, beginning, INT64_MAX);
    assert_int_equal(f->log.read_bytes, 0);

    assert_int_equal(sim_disk_flip(f->log.host, f->files[1], MIB / 2), 0);
    check_order(f, beginning, INT64_MAX);
    assert_in_range(f->log.read_bytes, MIB, 3 * MIB);
    assert_int_equal(side_index_end(f->index), 230000);

    side_index_set_start(f->index, 230000);
    array_log_run(&f->log, 1000);
    assert_int_equal(list_files(f), 0);
    stop(f);
}

TEST(test_write_on_full_disk_is_repeated_later)
{
    struct fixture *f = start(unit_seed(), true);
    sim_disk_capacity(f->log.host, MIB / 2);
    append(f, 160000, BATCH_NONE, true);
    array_log_run(&f->log, 1000);
    assert_int_equal(list_files(f), 0);
    check_random_queries(f);
    sim_disk_capacity(f->log.host, 100 * MIB);
    array_log_run(&f->log, 10000);
    assert_int_equal(list_files(f), 3);
    check_random_queries(f);
    stop(f);
}

TEST(test_write_awaits_the_directory_of_a_new_log_without_a_warning)
{
    struct fixture *f = start(unit_seed(), true);
    assert_int_equal(env_dir_remove(f->log.log.env, "/log"), 0);
    append(f, 50000, BATCH_NONE, true);
    array_log_run(&f->log, 2000);
    assert_true(env_timer_running(&f->index->write_retry));
    assert_false(f->index->write_failed);
    assert_int_equal(env_dir_create(f->log.log.env, "/log"), 0);
    array_log_run(&f->log, 12000);
    assert_int_equal(list_files(f), 1);
    stop(f);
}

TEST(test_plain_records_with_small_backlog_need_no_reads_and_keep_one_checkpoint)
{
    struct fixture *f = start(unit_seed(), true);
    for (int i = 0; i < 2000; i++) {
        array_log_add(&f->log, 64 * 1024, 0, i == 1950 ? 5 : MESSAGE_NO_PRIORITY);
        commit(f, BATCH_NONE, true);
        array_log_discard(&f->log);
        side_index_set_start(f->index, i - 100);
        array_log_run(&f->log, 1);
        assert_in_range(list_files(f), 0, i < 900 ? 0 : 1);
    }
    assert_int_equal(side_index_skip(f->index, 1900, priority_bit(5)), 1950);
    assert_int_equal(side_index_skip(f->index, 1951, priority_bit(5)), 2000);
    assert_int_equal(side_index_skip(f->index, 1900, priority_bit(MESSAGE_NO_PRIORITY)), 1900);
    stop(f);
}

static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* DELAYED_RECORDS=10000000 in the environment selects the full size. The simulated disk is on the same heap,
 * so the test measures the memory that destroying the index releases. */
TEST(test_memory_with_million_delayed_records_stays_small)
{
    const char *given = getenv("DELAYED_RECORDS");
    int64_t total = given != NULL ? atoll(given) : 1000000, found = 0;
    struct fixture *f = start(unit_seed(), true);
    for (int64_t i = 1; i <= total; i++) {
        array_log_add(&f->log, 0, 1 + draw(f, 86400000), MESSAGE_NO_PRIORITY);
        if (i % 1000 != 0 && i != total)
            continue;
        commit(f, BATCH_NONE, true);
        array_log_discard(&f->log);
        array_log_run(&f->log, 1);
    }
    uint64_t count;
    while (side_index_count_due(f->index, beginning, 1000, &count) == SIDE_INDEX_LOADING)
        await_progress(f);
    assert_int_equal(count, total - 1000);
    for (struct due_entry entry = {.position = beginning}; next_due(f, entry.position, &entry) == 0;)
        found++;
    assert_int_equal(found, total);
    assert_int_equal(sim_host_open_files(f->log.host), 0);

    size_t before = heap_bytes();
    side_index_destroy(f->index);
    f->index = NULL;
    size_t used = before - heap_bytes();
    printf("%lld delayed records: %zu KiB\n", (long long)total, used / 1024);
    assert_true(used < 9 * MIB + (size_t)total / 8);
    stop(f);
}

TEST(test_large_batch_is_indexed_in_several_steps)
{
    enum { RECORDS = 7000, BODY_BYTES = 1000 };
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_GZIP; codec++) {
        struct fixture *f = start(unit_seed(), false);
        for (int64_t i = 0; i < RECORDS; i++)
            array_log_add(&f->log, BODY_BYTES, 1 + i, MESSAGE_NO_PRIORITY);
        commit(f, codec, true);
        for (int64_t end = 0; end < RECORDS; end = side_index_end(f->index)) {
            await_progress(f);
            assert_in_range(side_index_end(f->index) - end, 0, 2 * MIB / BODY_BYTES);
        }
        struct due_entry entry = {.position = beginning};
        for (int64_t i = 0; i < RECORDS; i++) {
            const uint32_t position = entry.fragment.position + entry.fragment.size;
            assert_int_equal(side_index_next_due(f->index, entry.position, &entry), 0);
            assert_int_equal(entry.fragment.position, position);
            assert_true(entry.position.offset == i && entry.position.due_ms == 1 + i);
        }
        stop(f);
    }
}

TEST(test_restart_below_checkpoint_keeps_only_its_committed_part)
{
    struct fixture *f = start(unit_seed(), true);
    append(f, 50000, BATCH_NONE, true);
    array_log_run(&f->log, 2000);
    side_index_set_start(f->index, f->start_offset = 100);
    append(f, 15000, BATCH_NONE, true);
    array_log_run(&f->log, 2000);
    assert_int_equal(list_files(f), 1);
    f->log.high_watermark = f->log.end_offset = 60001;
    for (int i = 0; i < 2; i++) {
        restart(f);
        catch_up(f);
        check_order(f, beginning, INT64_MAX);
        array_log_run(&f->log, 2000);
    }
    assert_int_equal(f->log.reads, 0);
    stop(f);
}

static void append_held(struct fixture *f, int64_t until_ms, enum batch_codec codec)
{
    struct record_header headers[EXCHANGE_DELAY_HEADERS];
    char text[EXCHANGE_DELAY_TEXT_SIZE];
    batch_builder_add(&f->log.builder, 1, NULL, 0, NULL, 0, headers,
                      exchange_delay_mark(headers, 0, until_ms, text));
    commit(f, codec, true);
}

TEST(test_holds_of_exchanges_are_known_from_files_and_from_the_log)
{
    struct fixture *f = start(1, true);
    append(f, 80000, BATCH_NONE, true);
    append_held(f, 500, BATCH_NONE);
    append(f, 80000, BATCH_NONE, true);
    append_held(f, 900, BATCH_LZ4);
    append(f, 10, BATCH_NONE, true);
    for (int round = 0; round < 3; round++) {
        catch_up(f);
        assert_in_range(side_index_skip_unheld(f->index, 0, 499), SIDE_RUN_ENTRIES_MAX, 80000);
        assert_in_range(side_index_skip_unheld(f->index, 0, 500), 2 * SIDE_RUN_ENTRIES_MAX, 160001);
        assert_int_equal(side_index_skip_unheld(f->index, 0, 900), f->log.end_offset);
        array_log_run(&f->log, 2000);
        struct due_entry entry;
        f->log.reads = 0;
        assert_int_equal(next_due(f, beginning, &entry), 0);
        assert_int_equal(f->log.reads, 0); /* No file was taken for corrupt. */
        for (unsigned i = round == 1 ? list_files(f) : 0; i > 0; i--)
            env_remove(f->log.log.env, f->files[i - 1]);
        restart(f);
        assert_int_equal(side_index_skip_unheld(f->index, 0, 900), 0);
    }
    stop(f);
}
