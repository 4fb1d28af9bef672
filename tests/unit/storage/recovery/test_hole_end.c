/* Tests the search for the end of a hole, where further damage is near. */
#include "node/storage/log/log_holes.h"
#include "node/storage/recovery/hole.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>

enum { ENTRIES = 40, COMMAND_INDEX = 12, TERM = 2, EPOCH_POSITION = 15, VALUE_BYTES = 100 };

static struct bytes segment;
static struct log_position positions[ENTRIES + 2]; /* By index. */

/* All entries but one are data batches, which do not store their index. */
static void build_segment(void)
{
    static const unsigned char value[VALUE_BYTES];
    struct batch_builder builder;
    int64_t offset = 0;

    bytes_init(&segment);
    batch_builder_init(&builder);
    for (uint64_t index = 1; index <= ENTRIES; index++) {
        positions[index] = (struct log_position){segment.size, index, offset, TERM, -1, 0};
        if (index == COMMAND_INDEX) {
            batch_command_encode(&segment, BATCH_CONTROL_START, index, TERM, offset, 0);
            continue;
        }
        batch_builder_reset(&builder);
        batch_builder_add(&builder, 1, NULL, 0, value, sizeof(value), NULL, 0);
        assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, &segment),
                         0);
        batch_stamp(segment.data + positions[index].position, offset++, TERM);
    }
    positions[ENTRIES + 1] = (struct log_position){segment.size, ENTRIES + 1, offset, TERM, -1, 0};
    batch_builder_close(&builder);
}

static unsigned char *entry_at(uint64_t index)
{
    return segment.data + positions[index].position;
}

static void erase(uint64_t first_index, uint64_t end_index)
{
    memset(entry_at(first_index), 0, (size_t)(entry_at(end_index) - entry_at(first_index)));
}

/* Searches the segment, and frees it. */
static struct hole_span find_end(struct fixture *f, uint64_t first_index, struct hole_search search)
{
    struct hole_span span = {.from = positions[first_index]};
    char path[HELPER_PATH_MAX];

    search.max_batch_bytes = BATCH_MAX_SIZE;
    snprintf(path, sizeof(path), "%.400s/segment", f->directory);
    assert_int_equal(env_file_open(f->env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &search.file), 0);
    assert_int_equal(env_file_write(search.file, &(struct env_iovec){segment.data, segment.size}, 1, 0), 0);
    hole_find_end(&search, &span);
    env_file_close(f->env, search.file);
    bytes_close(&segment);
    return span;
}

static struct hole_span expect_hole(struct fixture *f, uint64_t first_index, uint64_t end_index,
                                    bool knows_limit)
{
    const struct log_position unknown = {segment.size, LOG_HOLE_UNKNOWN, -1, 0, -1, 0};
    struct hole_span span = find_end(
        f, first_index, (struct hole_search){.limit = knows_limit ? positions[ENTRIES + 1] : unknown});

    assert_int_equal(span.to.position, positions[end_index].position);
    assert_int_equal(span.to.index, end_index);
    return span;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_short_run_with_a_control_batch_ends_the_hole)
{
    for (int knows_limit = 0; knows_limit < 2; knows_limit++) {
        build_segment();
        erase(5, 10);
        erase(15, 20);
        expect_hole(*state, 5, 10, knows_limit);
    }
}

TEST(test_misdirected_copy_of_the_last_batches_does_not_end_the_hole)
{
    build_segment();
    erase(3, 10);
    memcpy(entry_at(4), entry_at(ENTRIES - 1), segment.size - positions[ENTRIES - 1].position);
    expect_hole(*state, 3, 10, false);
}

/* A patch that has ended at a misdirected copy leaves the original batches behind that copy. */
TEST(test_run_that_repeats_the_first_entry_ends_the_hole_after_it)
{
    build_segment();
    erase(5, 10);
    const uint64_t original = positions[10].position;
    positions[10].position = positions[5].position;
    assert_int_equal(expect_hole(*state, 10, 11, false).copy_position, original);
}

TEST(test_next_batch_with_a_corrupt_term_belongs_to_the_hole)
{
    build_segment();
    entry_at(20)[BATCH_HEADER_SIZE + 20] ^= 1;
    entry_at(21)[EPOCH_POSITION] ^= 8;
    expect_hole(*state, 20, 22, true);
}

/* The control batch could have begun that term. */
TEST(test_corrupt_term_after_a_corrupt_control_batch_belongs_to_the_hole)
{
    build_segment();
    entry_at(COMMAND_INDEX)[BATCH_HEADER_SIZE + 20] ^= 1;
    entry_at(COMMAND_INDEX + 1)[EPOCH_POSITION] ^= 8;
    expect_hole(*state, COMMAND_INDEX, COMMAND_INDEX + 2, true);
}

/* The next batch contradicts the term, or else only the limit does. */
TEST(test_corrupt_term_between_two_holes_does_not_end_the_first)
{
    for (int knows_limit = 0; knows_limit < 2; knows_limit++) {
        build_segment();
        positions[COMMAND_INDEX].term = TERM - 1;
        entry_at(COMMAND_INDEX)[BATCH_HEADER_SIZE + 20] ^= 1;
        entry_at(COMMAND_INDEX + 1)[EPOCH_POSITION] ^= 8;
        erase(COMMAND_INDEX + (knows_limit ? 2 : 3), 20);
        const struct log_position unknown = {segment.size, LOG_HOLE_UNKNOWN, -1, 0, -1, 0};
        const struct hole_search search = {.limit = knows_limit ? positions[ENTRIES + 1] : unknown};
        assert_int_equal(find_end(*state, COMMAND_INDEX, search).to.position, positions[20].position);
    }
}

TEST(test_short_run_without_an_index_is_an_island)
{
    build_segment();
    erase(20, 23);
    erase(25, 27);
    const struct log_island island = expect_hole(*state, 20, 27, true).island;
    assert_int_equal(island.position, positions[23].position);
    assert_int_equal(island.end_offset, positions[25].offset);
    assert_int_equal(island.least_index, 21);
    assert_int_equal(island.most_index, 24);
}

TEST(test_island_before_a_plausible_header_has_its_index)
{
    build_segment();
    erase(20, 23);
    entry_at(25)[BATCH_HEADER_SIZE + 20] ^= 1;
    const struct log_island island = expect_hole(*state, 20, 26, true).island;
    assert_int_equal(island.least_index, 23);
    assert_int_equal(island.most_index, 23);
}

TEST(test_refuted_copy_does_not_hide_a_shorter_run)
{
    unsigned char copy[8 * 2 * VALUE_BYTES];

    build_segment();
    const size_t size = (size_t)(entry_at(17) - entry_at(10));
    memcpy(copy, entry_at(10), size);
    erase(2, 11);
    erase(14, 15);
    memcpy(entry_at(3), copy, size);
    expect_hole(*state, 2, 11, true);
}

TEST(test_misdirected_copy_of_later_batches_is_no_island)
{
    build_segment();
    erase(20, 27);
    memcpy(entry_at(22), entry_at(30), (size_t)(entry_at(32) - entry_at(30)));
    assert_int_equal(expect_hole(*state, 20, 27, true).island.position, 0);
}

TEST(test_preallocated_space_before_the_next_segment_counts_as_no_entry)
{
    struct hole_search search = {.may_lack_index = true};

    build_segment();
    erase(20, 23);
    memset(bytes_extend(&segment, 4096), 0, 4096);
    search.limit = positions[ENTRIES + 1];
    search.limit.position = segment.size;
    const struct hole_span span = find_end(*state, 20, search);
    assert_int_equal(span.to.position, positions[23].position);
    assert_int_equal(span.followers, ENTRIES + 1 - 23);
}

TEST(test_run_at_the_end_of_a_truncated_segment_is_an_island)
{
    struct hole_search search = {.may_lack_index = true};

    build_segment();
    erase(20, 23);
    segment.size = positions[25].position;
    search.limit = positions[ENTRIES + 1];
    search.limit.position = segment.size;
    assert_int_equal(find_end(*state, 20, search).island.position, positions[23].position);
}

/* As the end of the first hole, it would leave the second one a single index, which holds no marker. */
TEST(test_long_run_without_an_index_before_a_further_hole_is_an_island)
{
    enum { LONG_RUN = 60 };
    struct hole_search search = {.may_lack_index = true};

    build_segment();
    erase(20, 23);
    for (int64_t i = 0; i < LONG_RUN; i++) {
        const size_t size = positions[ENTRIES + 1].position - positions[ENTRIES].position;
        unsigned char *batch = bytes_extend(&segment, size);
        memcpy(batch, entry_at(ENTRIES), size);
        batch_stamp(batch, positions[ENTRIES + 1].offset + i, TERM);
    }
    search.limit = (struct log_position){segment.size, 200, 300, TERM, -1, 0};
    const struct hole_span span = find_end(*state, 20, search);
    assert_int_equal(span.to.index, 200);
    assert_int_equal(span.island.position, positions[23].position);
    assert_int_equal(span.island.least_index, 21);
    assert_true(span.island.is_confirmed);
}

/* The entry before the control batch ends at the same offset. */
TEST(test_snapshot_at_a_corrupt_control_batch_gives_no_index)
{
    struct hole_search search = {.known_index = COMMAND_INDEX + 1, .may_lack_index = true};

    build_segment();
    erase(3, 6);
    entry_at(COMMAND_INDEX)[BATCH_HEADER_SIZE + 20] ^= 1;
    search.known_offset = positions[COMMAND_INDEX + 1].offset;
    search.limit = positions[ENTRIES + 1];
    const struct hole_span span = find_end(*state, 3, search);
    assert_int_equal(span.island.position, positions[6].position);
    assert_int_equal(span.to.index, COMMAND_INDEX + 1);
}

TEST(test_snapshot_at_a_control_batch_in_the_next_segment_gives_no_index)
{
    static const unsigned char preallocated[4096];
    struct hole_search search = {.known_index = ENTRIES + 2, .may_lack_index = true};

    build_segment();
    erase(20, 23);
    bytes_append(&segment, preallocated, sizeof(preallocated));
    search.limit = positions[ENTRIES + 1];
    search.limit.position = segment.size;
    search.known_offset = search.limit.offset;
    const struct hole_span span = find_end(*state, 20, search);
    assert_int_equal(span.to.position, positions[23].position);
    assert_int_equal(span.to.index, LOG_HOLE_UNKNOWN);
}

static bool declines_patch(void *data)
{
    (void)data;
    return false;
}

/* Blocks the log with a hole at the end of its second segment. The third loses its index, and gets a flipped
 * byte in its first header. Returns the hole, and sets `offset` to the third one's base offset. */
static struct log_hole block_before_bad_header(struct fixture *f, uint64_t byte, int64_t *offset)
{
    const struct inner_segments inner = fixture_several_segments(f);
    char path[HELPER_PATH_MAX];
    struct log_hole hole;

    fixture_close(f, true);
    helper_truncate(inner.second_path, 2000);
    helper_flip(inner.third_path, byte, 64);
    fixture_segment_path(f, inner.third, ".idx", path);
    assert_int_equal(remove(path), 0);

    f->options.needs_patch = declines_patch;
    fixture_open(f);
    assert_true(log_next_hole(f->log, 0, &hole));
    assert_int_equal(hole.end_index, inner.third);
    *offset = f->model.entries[inner.third - 1].base_offset;
    return hole;
}

TEST(test_wrong_offset_at_the_beginning_of_the_next_segment_is_corrected)
{
    int64_t offset;
    const struct log_hole hole = block_before_bad_header(*state, 2, &offset);

    assert_int_equal(hole.end_offset, offset);
}

TEST(test_hole_ends_at_a_next_segment_whose_offset_is_unknown)
{
    int64_t offset;

    assert_int_equal(block_before_bad_header(*state, EPOCH_POSITION + 1, &offset).end_offset, -1);
}
