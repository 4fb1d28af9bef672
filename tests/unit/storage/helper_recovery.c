/* Implements the helpers for the recovery tests. */
#include "tests/unit/storage/helper_recovery.h"
#include "tests/unit/storage/helper_journal.h"
#include <string.h>

/* Returns the first base index at or after `index`, and writes that segment's path to `path`. */
static uint64_t find_segment(const struct fixture *f, uint64_t index, char *path)
{
    for (;; index++) {
        assert_true(index <= log_last_index(f->log));
        fixture_segment_path(f, index, ".log", path);
        if (helper_file_exists(path))
            return index;
    }
}

struct inner_segments fixture_several_segments(struct fixture *f)
{
    struct inner_segments inner;

    f->options.segment_bytes = 10000;
    fixture_open_filled(f, 60, 1, 900);
    assert_true(fixture_count_files(f, ".log") >= 5);
    inner.second = find_segment(f, 2, inner.second_path);
    inner.third = find_segment(f, inner.second + 1, inner.third_path);
    return inner;
}

void fixture_put_durable_index(struct fixture *f, uint64_t durable_index)
{
    fixture_sync_journal(f, journal_put_durable_index(f->journal, f->options.raft_group_id, durable_index));
}

bool fixture_is_marked_corrupt(struct fixture *f)
{
    struct journal_group state;

    journal_get(f->journal, f->options.raft_group_id, &state);
    return state.corrupt;
}

uint64_t fixture_known_end(struct fixture *f)
{
    struct journal_group state;

    journal_get(f->journal, f->options.raft_group_id, &state);
    assert_int_equal(state.known_end_index, f->recovery.known_end_index);
    assert_int_equal(state.known_end_term, f->recovery.known_end_term);
    return state.known_end_index;
}

void fixture_expect_corruption(struct fixture *f, uint64_t index)
{
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(f->recovery.corrupt_index, index);
    assert_true(strlen(f->recovery.corruption) > 20);
    assert_true(fixture_is_marked_corrupt(f));
    model_truncate(&f->model, index);
    fixture_check(f);
}

void fixture_expect_unsynced_end(struct fixture *f, uint64_t last_index)
{
    fixture_open(f);
    assert_false(f->recovery.clean);
    assert_false(f->recovery.corrupt);
    model_truncate(&f->model, last_index + 1);
    fixture_check(f);
}
