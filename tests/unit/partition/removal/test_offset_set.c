/* Compares the set of offsets and the encodings of removals with an array of booleans. */
#include "node/partition/removal/removal_state.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { OFFSETS = 6000 };

static void assert_matches(const struct offset_set *s, const bool model[OFFSETS], int64_t first, int64_t end)
{
    uint64_t runs = 0, offsets = 0, between = 0;
    for (int64_t i = 0; i < OFFSETS; i++) {
        assert_int_equal(offset_set_has(s, i), model[i]);
        runs += model[i] && (i == 0 || !model[i - 1]);
        offsets += model[i];
        between += model[i] && i >= first && i < end;
    }
    assert_int_equal(s->runs, runs);
    assert_int_equal(s->offsets, offsets);
    assert_int_equal(offset_set_count(s, first, end), between);
}

TEST(test_random_changes_match_the_model)
{
    static bool model[OFFSETS];
    struct removal_state s = {0}, restored = {0};
    unsigned seed = (unsigned)unit_seed();
    for (unsigned step = 1; step <= 20000; step++) {
        int64_t first = rand_r(&seed) % OFFSETS, end = first + rand_r(&seed) % (step % 500 == 0 ? 2000 : 3);
        bool adds = rand_r(&seed) % 2 == 0;
        end = end < OFFSETS ? end : OFFSETS;
        (adds ? offset_set_add : offset_set_remove)(&s.removed, first, end);
        memset(model + first, adds, (size_t)(end - first));
        if (step % 250 != 0)
            continue;
        struct bytes snapshot = {0};
        struct offset_set copy = {0};
        assert_matches(&s.removed, model, first, rand_r(&seed) % OFFSETS);
        removal_state_encode(&s, &snapshot);
        assert_int_equal(removal_state_decode(&restored, snapshot.data, snapshot.size), 0);
        assert_matches(&restored.removed, model, 0, first);
        offset_set_copy(&copy, &s.removed);
        offset_set_remove(&s.removed, 0, first);
        offset_set_move(&s.removed, &copy);
        bytes_close(&snapshot);
    }
    removal_state_clear(&s);
    removal_state_clear(&restored);
}

static void count_added(void *count, struct offset_run run)
{
    *(int64_t *)count += run.end - run.first;
}

TEST(test_large_removal_has_its_mark_in_the_last_entry)
{
    enum { RUNS = 20000 };
    const struct removal_mark mark = {1, {7}};
    struct offset_set staged = {0};
    struct removal_state s = {0};
    int64_t added = 0, entries = 0;
    offset_set_add(&s.removed, 1, 4);
    for (int64_t i = 0; i < RUNS; i++)
        offset_set_add(&staged, 3 * i, 3 * i + 2);
    for (; staged.runs > 0; entries++) {
        struct bytes entry = {0};
        assert_int_equal(s.mark.size, 0);
        offset_set_remove(&staged, 0, removal_entry_encode(&staged, &mark, NULL, &entry));
        assert_int_equal(removal_state_apply(&s, entry.data, entry.size, 0, count_added, &added), 0);
        bytes_close(&entry);
    }
    assert_int_equal(entries, 3);
    assert_int_equal(added, 2 * RUNS - 2);
    assert_int_equal(s.mark.bytes[0], 7);
    removal_state_apply_start(&s, 11);
    assert_int_equal(offset_set_from(&s.removed, 0).first, 9);
    offset_set_clear(&staged);
    removal_state_clear(&s);
}

static void apply_silent(struct removal_state *s, int64_t offset, bool replaces)
{
    struct offset_set runs = {0};
    struct bytes entry = {0};
    offset_set_add(&runs, offset, offset + 1);
    removal_entry_encode(&runs, &(struct removal_mark){0}, NULL, &entry);
    assert_int_equal(removal_entry_add_silent(&runs, replaces, &entry), INT64_MAX);
    assert_int_equal(removal_state_apply(s, entry.data, entry.size, 0, NULL, NULL), 0);
    bytes_close(&entry);
    offset_set_clear(&runs);
}

TEST(test_silent_offsets_survive_a_snapshot_until_they_are_replaced)
{
    struct removal_state s = {0};
    struct bytes snapshot = {0};
    apply_silent(&s, 7, false);
    apply_silent(&s, 0, false);
    removal_state_encode(&s, &snapshot);
    assert_int_equal(removal_state_decode(&s, snapshot.data, snapshot.size), 0);
    assert_true(s.silent.offsets == 2 && offset_set_has(&s.silent, 0) && offset_set_has(&s.silent, 7));
    apply_silent(&s, 3, true);
    assert_true(s.silent.offsets == 1 && offset_set_has(&s.silent, 3) && s.removed.offsets == 3);
    bytes_close(&snapshot);
    removal_state_clear(&s);
}

TEST(test_malformed_entries_are_rejected)
{
    static const unsigned char negative[] = {3, 0, 0, 1, 2}, truncated[] = {3, 0, 0, 2},
                               long_mark[] = {3, 0, 8, 1};
    struct removal_state s = {0};
    assert_int_equal(removal_state_apply(&s, negative, sizeof negative, 0, NULL, NULL), ERR_CORRUPT);
    assert_int_equal(removal_state_apply(&s, truncated, sizeof truncated, 0, NULL, NULL), ERR_CORRUPT);
    assert_int_equal(removal_state_apply(&s, long_mark, sizeof long_mark, 0, NULL, NULL), ERR_CORRUPT);
    assert_int_equal(s.removed.runs, 0);
}

TEST(test_scattered_runs_take_a_byte_each_and_give_their_difference)
{
    struct offset_set s = {0}, difference = {0};
    struct bytes encoded = {0};
    struct reader r;
    for (int64_t i = 0; i < OFFSETS; i++)
        offset_set_add(&s, i * 7919 % OFFSETS * 3, i * 7919 % OFFSETS * 3 + 1);
    offset_set_encode(&s, &encoded);
    assert_in_range(encoded.size, OFFSETS, OFFSETS + 3);
    offset_set_add(&s, 300, 309);
    offset_set_remove(&s, 900, INT64_MAX);
    reader_init(&r, encoded.data, encoded.size);
    offset_set_add_difference(&difference, &s, &r);
    assert_true(!r.failed && reader_left(&r) == 0);
    assert_true(difference.runs == 3 && difference.offsets == 6 && offset_set_end(&difference) == 309);
    bytes_close(&encoded);
    offset_set_clear(&difference);
    offset_set_clear(&s);
}
