/* Tests the replay of a corrupt WAL. Every log that may have lost an acknowledged entry must open as corrupt,
 * and the others should not. */
#include "node/storage/journal/journal_internal.h"
#include "node/storage/wal/wal_scan.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

/* The last frame has only the first BUSY logs, and the logs from USED on have never used the WAL. */
enum { BUSY = 3, USED = 6, FRAMES = 4 };

struct layout {
    struct wal_frame frames[FRAMES];
    char path[FORMAT_PATH_MAX];
};

static bool select_all(void *data, const struct wal_record *record)
{
    (void)data, (void)record;
    return true;
}

static int note_frame(void *data, const struct wal_frame *frame, const struct wal_record *record,
                      const unsigned char *bytes)
{
    (void)record, (void)bytes;
    assert_true(frame->number <= FRAMES);
    ((struct layout *)data)->frames[frame->number - 1] = *frame;
    return 0;
}

/* Writes the frames and kills the process. With `waits`, the journal knows that all of them are synced. */
static struct layout write_frames(struct wal_test *t, bool waits)
{
    struct layout layout;

    wal_test_start(t);
    wal_test_fill(t, USED, FRAMES - 1);
    wal_test_fill(t, BUSY, 1);
    if (waits)
        sim_run_for(t->sim, 3 * NS_PER_S);
    struct wal_scan scan = {.env = t->env,
                            .directory = "/data/wal",
                            .state = journal_get_wal(t->journal),
                            .selects = select_all,
                            .visit = note_frame,
                            .data = &layout};
    assert_int_equal(wal_scan_run(&scan), 0);
    wal_file_path(layout.path, "/data/wal", layout.frames[0].file);
    sim_host_kill(t->host);
    return layout;
}

static void flip(struct wal_test *t, const struct layout *layout, uint64_t position)
{
    assert_int_equal(sim_disk_flip(t->host, layout->path, position), 0);
}

/* Expects that exactly the logs below `corrupt` are corrupt, also after another crash. */
static void restart_and_expect(struct wal_test *t, unsigned corrupt)
{
    for (int start = 0; start < 2; start++) {
        wal_test_start(t);
        for (unsigned i = 0; i < WAL_TEST_LOGS; i++) {
            if (i < corrupt)
                assert_true(wal_test_is_corrupt(t, i));
            else
                wal_test_check_log(t, i);
        }
        sim_run_for(t->sim, NS_PER_S);
        assert_int_equal(wal_test_count_files(t, "/data/wal", ".damaged") > 0, corrupt > 0);
        sim_host_crash(t->host);
    }
}

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_flipped_bit_in_a_record_costs_one_log)
{
    struct layout layout = write_frames(*state, false);

    flip(*state, &layout, wal_frame_bytes_position(&layout.frames[1]) + 100);
    restart_and_expect(*state, 1);
}

TEST(test_flipped_bit_in_the_last_frame_is_corruption_once_the_journal_knows_the_frame)
{
    struct layout layout = write_frames(*state, true);

    flip(*state, &layout, wal_frame_bytes_position(&layout.frames[FRAMES - 1]) + 100);
    restart_and_expect(*state, 1);
}

TEST(test_invalid_last_frame_is_a_doubt_and_not_corruption)
{
    struct wal_test *t = *state;
    struct layout layout = write_frames(t, false);

    flip(t, &layout, wal_frame_bytes_position(&layout.frames[FRAMES - 1]) + 100);
    t->logs[0].acknowledged--;
    restart_and_expect(t, 0);
    wal_test_start(t);
    assert_int_equal(journal_get_doubt(t->journal, 1).index, t->logs[0].acknowledged + 1);
    assert_int_equal(journal_get_doubt(t->journal, 2).index, 0);
}

TEST(test_flipped_bit_in_either_directory_costs_nothing)
{
    struct layout layout = write_frames(*state, true);

    flip(*state, &layout, layout.frames[1].position + 50);
    flip(*state, &layout, wal_frame_copy_position(&layout.frames[2]) + 50);
    restart_and_expect(*state, 0);
}

static void lose_frame(struct wal_test *t, const struct layout *layout, unsigned i)
{
    flip(t, layout, layout->frames[i].position);
    flip(t, layout, wal_frame_copy_position(&layout->frames[i]));
}

TEST(test_lost_frame_costs_the_logs_with_a_hole_or_without_a_later_record)
{
    struct layout layout = write_frames(*state, false);

    lose_frame(*state, &layout, FRAMES - 2);
    restart_and_expect(*state, USED);
}

TEST(test_torn_record_does_not_hide_the_loss_of_the_frame_before_it)
{
    struct layout layout = write_frames(*state, false);

    lose_frame(*state, &layout, FRAMES - 2);
    flip(*state, &layout, wal_frame_bytes_position(&layout.frames[FRAMES - 1]) + 100);
    restart_and_expect(*state, USED);
}

TEST(test_lost_last_frame_is_detected_from_the_journal)
{
    struct layout layout = write_frames(*state, true);

    lose_frame(*state, &layout, FRAMES - 1);
    restart_and_expect(*state, USED);
}

TEST(test_truncated_file_costs_every_log_that_uses_the_wal)
{
    struct wal_test *t = *state;
    struct layout layout = write_frames(t, false);

    assert_int_equal(
        sim_disk_corrupt(t->host, layout.path, layout.frames[FRAMES - 1].position, SIM_TRUNCATED_FILE), 0);
    restart_and_expect(t, USED);
}

TEST(test_missing_file_costs_every_log_that_uses_the_wal)
{
    struct wal_test *t = *state;
    struct layout layout = write_frames(t, false);
    struct env *env = sim_host_restart(t->host);

    assert_int_equal(env_rename(env, layout.path, "/data/wal/elsewhere.damaged"), 0);
    restart_and_expect(t, USED);
    wal_test_start(t);
    assert_int_equal(journal_get_doubt(t->journal, 1).index, JOURNAL_DOUBT_UNBOUNDED);
}

/* Kills the process after log 0 has written records that need more than the journal's present frames. */
static void lose_end_of_journal(struct wal_test *t)
{
    wal_test_start(t);
    wal_test_fill(t, USED, 1);
    sim_run_for(t->sim, 3 * NS_PER_S);
    const uint64_t end = t->journal->position;

    wal_test_close_log(t, 0);
    wal_test_open_log(t, 0);
    wal_test_append(t, 0, 1, WAL_TEST_ENTRY_BYTES);
    wal_test_settle(t);
    sim_host_kill(t->host);
    assert_int_equal(sim_disk_corrupt(t->host, "/data/journal", end, SIM_TRUNCATED_FILE), 0);
    assert_int_equal(sim_disk_corrupt(t->host, "/data/journal.copy", end, SIM_TRUNCATED_FILE), 0);
}

TEST(test_records_whose_incarnation_the_journal_has_lost_are_not_taken_for_fenced)
{
    lose_end_of_journal(*state);
    restart_and_expect(*state, 1);
}
