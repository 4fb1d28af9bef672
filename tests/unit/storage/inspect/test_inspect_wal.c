/* Tests that the offline inspector reports the WAL's records and corruption, and that it takes the WAL into
 * account when it checks a segment. Each test writes the files of a crashed node with one replica. */
#include "node/storage/directory/data_dir.h"
#include "node/storage/inspect/inspect.h"
#include "proto/crc32c.h"
#include "tests/unit/storage/helper_files.h"
#include "tests/unit/storage/helper_journal.h"
#include <stdio.h>
#include <string.h>

enum { GROUP = 17, INCARNATION = 5, WAL_ID = 99, FILE_BYTES = 16384, ENTRIES = 4, RECORDS_PER_ENTRY = 2 };

/* Entry i + 1 is the only record of frame i + 1. */
struct crashed_node {
    struct fixture *fixture;
    char data[HELPER_PATH_MAX], wal[FORMAT_PATH_MAX], wal_file[FORMAT_PATH_MAX], segment[FORMAT_PATH_MAX];
    struct bytes log; /* The complete segment. */
    size_t entry_bytes;
    struct wal_frame frames[ENTRIES];
};

static void write_frame(struct crashed_node *n, unsigned i)
{
    const unsigned char *bytes = n->log.data + i * n->entry_bytes;
    const struct wal_record record = {GROUP,
                                      INCARNATION,
                                      1,
                                      i * n->entry_bytes,
                                      i + 1,
                                      0,
                                      (uint32_t)n->entry_bytes,
                                      crc32c(0, bytes, n->entry_bytes)};
    struct wal_frame *frame = &n->frames[i];
    struct bytes directory = {0};

    *frame =
        (struct wal_frame){WAL_ID, 1, i + 1, i > 0 ? (uint32_t)wal_frame_end(frame - 1) : 0, 1, record.size};
    wal_directory_encode(&directory, frame, &record);
    helper_fill(n->wal_file, frame->position, directory.data, directory.size);
    helper_fill(n->wal_file, wal_frame_bytes_position(frame), bytes, record.size);
    helper_fill(n->wal_file, wal_frame_copy_position(frame), directory.data, directory.size);
    bytes_close(&directory);
}

static void write_journal(struct fixture *f, uint64_t durable_index)
{
    const struct journal_wal state = {WAL_ID, FILE_BYTES, 1, 2, 1, durable_index, false};

    journal_put_incarnation(f->journal, GROUP, INCARNATION);
    journal_put_durable_index_lazy(f->journal, GROUP, durable_index);
    fixture_sync_journal(f, journal_put_wal(f->journal, &state));
}

/* Leaves all entries in the WAL, and the replica without a file. */
static int node_create(void **state)
{
    struct crashed_node *n = test_calloc(1, sizeof(*n));
    struct error error;
    char group[FORMAT_PATH_MAX];
    struct data_dir *dir;

    assert_int_equal(fixture_create(state), 0);
    struct fixture *f = n->fixture = *state;
    snprintf(n->data, sizeof(n->data), "%.400s/data", f->directory);
    assert_int_equal(data_dir_open(f->env, n->data, 3, "blue", &dir, &error), 0);
    fixture_close_journal(f);
    snprintf(f->journal_path, sizeof(f->journal_path), "%s", data_dir_journal_path(dir));
    fixture_open_journal(f);
    write_journal(f, ENTRIES);
    data_dir_group_path(dir, GROUP, group, sizeof(group));
    data_dir_close(dir);
    format_segment_path(n->segment, group, 1, ".log");
    format_path(n->wal, n->data, "wal");
    wal_file_path(n->wal_file, n->wal, 1);
    assert_int_equal(env_dir_create(f->env, group), 0);
    assert_int_equal(env_dir_create(f->env, n->wal), 0);
    for (unsigned i = 0; i < ENTRIES; i++) {
        struct slice batch = helper_batch(f, i * RECORDS_PER_ENTRY, 2, RECORDS_PER_ENTRY, 100, 1000);
        n->entry_bytes = batch.size;
        bytes_append(&n->log, batch.data, batch.size);
        slice_unref(&batch);
        write_frame(n, i);
    }
    helper_truncate(n->wal_file, FILE_BYTES);
    *state = n;
    return 0;
}

static int node_destroy(void **state)
{
    struct crashed_node *n = *state;

    *state = n->fixture;
    bytes_close(&n->log);
    test_free(n);
    return fixture_destroy(state);
}

TEST_FIXTURE(node_create, node_destroy);

static void write_entry(struct crashed_node *n, unsigned i)
{
    helper_fill(n->segment, i * n->entry_bytes, n->log.data + i * n->entry_bytes, n->entry_bytes);
}

static void flip_record(struct crashed_node *n, unsigned i)
{
    helper_flip(n->wal_file, wal_frame_bytes_position(&n->frames[i]) + 80, 1);
}

/* ---- inspecting ---- */

struct seen {
    struct inspect_summary summary;
    unsigned files, frames, records;
    uint64_t last_index;
    char problem[FORMAT_PATH_MAX + 300]; /* The first corruption. */
};

static void on_file(void *data, const char *path)
{
    (void)path;
    ((struct seen *)data)->files++;
}

static void on_frame(void *data, const struct wal_frame *frame)
{
    assert_int_equal(frame->record_count, 1);
    ((struct seen *)data)->frames++;
}

static void on_record(void *data, const struct inspect_batch *batch, const struct record *record)
{
    struct seen *seen = data;

    assert_int_equal(batch->segment->raft_group_id, GROUP);
    assert_int_equal(batch->index, record->offset / RECORDS_PER_ENTRY + 1);
    seen->last_index = batch->index;
    seen->records++;
}

static void on_problem(void *data, const struct inspect_problem *p)
{
    struct seen *seen = data;

    if (p->severity == INSPECT_CORRUPTION && seen->problem[0] == '\0')
        snprintf(seen->problem, sizeof(seen->problem), "%s %llu %s", p->path, (unsigned long long)p->position,
                 p->message);
}

static struct seen inspect(struct crashed_node *n, const char *path)
{
    static const struct inspect_callbacks callbacks = {
        .wal_file = on_file, .wal_frame = on_frame, .record = on_record, .problem = on_problem};
    struct seen seen = {0};
    struct error error;

    assert_int_equal(inspect_path(n->fixture->env, path, &callbacks, &seen, &seen.summary, &error), 0);
    return seen;
}

static void expect_problem(struct crashed_node *n, const char *path, uint64_t position, const char *message)
{
    struct seen seen = inspect(n, path);
    char expected[sizeof(seen.problem)];

    snprintf(expected, sizeof(expected), "%s %llu %s", n->wal_file, (unsigned long long)position, message);
    assert_string_equal(seen.problem, expected);
}

/* ---- tests ---- */

TEST(test_inspect_reports_records_of_wal_file_and_directory)
{
    struct crashed_node *n = *state;
    char damaged[FORMAT_PATH_MAX];

    format_segment_path(damaged, n->wal, 1, ".wal.damaged");
    const char *const paths[] = {n->data, n->wal, n->wal_file, damaged};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (paths[i] == damaged)
            assert_int_equal(rename(n->wal_file, damaged), 0);
        struct seen seen = inspect(n, paths[i]);
        assert_int_equal(seen.files, 1);
        assert_int_equal(seen.frames, ENTRIES);
        assert_int_equal(seen.summary.wal_records, ENTRIES);
        assert_int_equal(seen.records, ENTRIES * RECORDS_PER_ENTRY);
        assert_int_equal(seen.summary.corruptions + seen.summary.notes, 0);
    }
}

TEST(test_inspect_accepts_segment_whose_holes_the_wal_covers)
{
    struct crashed_node *n = *state;

    write_entry(n, 0);
    write_entry(n, 2);
    struct seen seen = inspect(n, n->data);
    assert_int_equal(seen.summary.corruptions + seen.summary.notes, 0);
}

TEST(test_inspect_checks_segment_after_the_range_of_the_wal)
{
    struct crashed_node *n = *state;
    struct slice bypassed =
        helper_batch(n->fixture, ENTRIES * RECORDS_PER_ENTRY, 2, RECORDS_PER_ENTRY, 100, 1000);

    helper_fill(n->segment, n->log.size, bypassed.data, bypassed.size);
    slice_unref(&bypassed);
    fixture_sync_journal(n->fixture, journal_put_durable_index(n->fixture->journal, GROUP, ENTRIES + 1));
    struct seen seen = inspect(n, n->data);
    assert_int_equal(seen.summary.corruptions, 0);
    assert_int_equal(seen.last_index, ENTRIES + 1);
    helper_flip(n->segment, n->log.size + 80, 1);
    assert_non_null(strstr(inspect(n, n->data).problem, "entry 5 (offset 8) is corrupt"));
}

TEST(test_inspect_reports_missing_entries_whose_records_are_fenced)
{
    struct crashed_node *n = *state;

    fixture_sync_journal(n->fixture, journal_put_incarnation(n->fixture->journal, GROUP, 0));
    struct seen seen = inspect(n, n->data);
    assert_int_equal(seen.summary.wal_records, 0);
    assert_non_null(strstr(seen.problem, "entries 1 to 4 had been synced and are missing"));
}

TEST(test_inspect_reports_position_of_corrupt_wal_record)
{
    struct crashed_node *n = *state;

    flip_record(n, 1);
    expect_problem(n, n->data, wal_frame_bytes_position(&n->frames[1]), "a record is corrupt");
    expect_problem(n, n->wal_file, wal_frame_bytes_position(&n->frames[1]), "a record is corrupt");
    assert_int_equal(inspect(n, n->data).summary.corruptions, 2); /* The log lacks the entry too. */
    write_entry(n, 0);
    write_entry(n, 1);
    assert_int_equal(inspect(n, n->data).summary.corruptions, 1);
}

TEST(test_inspect_reports_torn_frame_as_note_unless_it_was_synced)
{
    struct crashed_node *n = *state;

    flip_record(n, ENTRIES - 1);
    expect_problem(n, n->data, wal_frame_bytes_position(&n->frames[ENTRIES - 1]), "a record is corrupt");
    write_journal(n->fixture, ENTRIES - 1);
    struct seen seen = inspect(n, n->data);
    assert_int_equal(seen.summary.corruptions, 0);
    assert_int_equal(seen.summary.notes, 1);
}

TEST(test_inspect_reports_truncated_and_missing_wal_file)
{
    struct crashed_node *n = *state;

    helper_truncate(n->wal_file, n->frames[2].position);
    expect_problem(n, n->data, n->frames[2].position, "the file is truncated");
    assert_int_equal(remove(n->wal_file), 0);
    expect_problem(n, n->data, 0, "the file is missing");
}

/* Acts as a running node that checkpoints and frees the file after the journal was read. */
static void recycle_wal_file(void *data, const struct inspect_journal *journal)
{
    struct crashed_node *n = data;

    if (journal->same_as == NULL)
        return;
    helper_fill(n->segment, 0, n->log.data, n->log.size);
    fixture_sync_journal(n->fixture, journal_put_wal(n->fixture->journal,
                                                     &(struct journal_wal){.first_file = 2, .end_file = 2}));
    assert_int_equal(remove(n->wal_file), 0);
}

TEST(test_inspect_accepts_wal_file_that_is_recycled_meanwhile)
{
    static const struct inspect_callbacks callbacks = {.journal = recycle_wal_file};
    struct crashed_node *n = *state;
    struct inspect_summary summary;
    struct error error;

    assert_int_equal(inspect_path(n->fixture->env, n->data, &callbacks, n, &summary, &error), 0);
    assert_int_equal(summary.corruptions, 0);
    assert_int_equal(summary.notes, 1);
}

/* Acts as a running node that deletes the replica after the journal was read. */
static void delete_replica(void *data, const struct inspect_journal *journal)
{
    struct crashed_node *n = data;

    if (journal->same_as == NULL)
        return;
    recycle_wal_file(n, journal);
    *strrchr(n->segment, '/') = '\0';
    assert_int_equal(env_dir_remove(n->fixture->env, n->segment), 0);
    fixture_sync_journal(n->fixture, journal_delete_group(n->fixture->journal, GROUP));
}

TEST(test_inspect_accepts_replica_that_is_deleted_meanwhile)
{
    static const struct inspect_callbacks callbacks = {.journal = delete_replica};
    struct crashed_node *n = *state;
    struct inspect_summary summary;
    struct error error;

    assert_int_equal(inspect_path(n->fixture->env, n->data, &callbacks, n, &summary, &error), 0);
    assert_int_equal(summary.corruptions, 0);
}
