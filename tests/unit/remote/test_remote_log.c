/* The replicated description of a remote log, and the formats of its objects. */
#include "tests/unit/remote/helper_store.h"
#include "tests/unit/seed.h"

enum { CHANGES = 3000 };

static struct remote_part chunks[CHANGES];
static size_t first_chunk, chunk_count;
static struct bytes pages[CHANGES + 1]; /* The Listings, by sequence. */

static int apply_to(struct remote_log *log, struct remote_change change)
{
    struct bytes entry = {0};
    remote_change_encode(&change, &entry);
    int status = remote_log_apply(log, entry.data, entry.size);
    bytes_close(&entry);
    return status;
}

/* Checks that the change is rejected, and leaves the log as it was. */
static void assert_rejected(struct remote_change change, int status)
{
    struct bytes before = {0}, after = {0};
    remote_log_encode(&f.log, &before);
    assert_int_equal(apply_to(&f.log, change), status);
    remote_log_encode(&f.log, &after);
    assert_int_equal(after.size, before.size);
    assert_true(before.size == 0 || memcmp(after.data, before.data, before.size) == 0);
    bytes_close(&before);
    bytes_close(&after);
}

static struct remote_change next_chunk(void)
{
    const int64_t offset = remote_log_end_offset(&f.log);
    const uint64_t byte = remote_log_end_byte(&f.log), sequence = f.log.sequence + 1;
    return (struct remote_change){.kind = REMOTE_ADD_CHUNK,
                                  .sequence = sequence,
                                  .end_index = 2 * sequence,
                                  .part = {.level = REMOTE_CHUNK,
                                           .object = {1, sequence, 5},
                                           .size = 10,
                                           .first_offset = offset,
                                           .end_offset = offset + 1 + (int64_t)sim_random(f.sim, 9),
                                           .first_byte = byte,
                                           .end_byte = byte + sim_random(f.sim, 3) * 100,
                                           .max_timestamp_ms = (int64_t)sim_random(f.sim, 1000) - 1,
                                           .last_epoch = (int32_t)(sequence / 50)}};
}

static struct remote_change next_page(size_t at)
{
    struct remote_change change = {.kind = REMOTE_ADD_PAGE,
                                   .sequence = f.log.sequence + 1,
                                   .part = remote_parts_summarize(&f.log.parts[at], FANOUT)};
    struct bytes *page = &pages[change.sequence];
    bytes_clear(page);
    remote_listing_encode(&(struct remote_listing){.parts = &f.log.parts[at], .count = FANOUT}, page);
    change.part.object.sequence = change.sequence;
    change.part.size = (uint32_t)page->size;
    return change;
}

static struct remote_change next_trim(void)
{
    const uint64_t most =
        sim_random(f.sim, 20) == 0 || chunk_count - first_chunk < 4 ? chunk_count - first_chunk : 4;
    first_chunk += 1 + sim_random(f.sim, most);
    return (struct remote_change){.kind = REMOTE_TRIM,
                                  .sequence = f.log.sequence + 1,
                                  .first_offset = chunks[first_chunk - 1].end_offset,
                                  .first_byte = chunks[first_chunk - 1].end_byte};
}

/* Returns the sequence of the chunk that a descent finds for the offset. */
static uint64_t find_chunk(const struct remote_part *parts, int64_t offset)
{
    struct remote_listing listing;
    while (parts->end_offset <= offset)
        parts++;
    if (parts->level == REMOTE_CHUNK)
        return parts->object.sequence;
    const struct bytes *page = &pages[parts->object.sequence];
    assert_int_equal(remote_listing_decode(parts, page->data, page->size, &listing), 0);
    uint64_t sequence = find_chunk(listing.parts, offset);
    free(listing.parts);
    return sequence;
}

static void check_against_model(void)
{
    const struct remote_part *last = &chunks[chunk_count - 1];
    assert_int_equal(remote_log_is_empty(&f.log), first_chunk == chunk_count);
    assert_int_equal(remote_log_end_offset(&f.log), last->end_offset);
    assert_int_equal(f.log.end_index, 2 * last->object.sequence);
    if (first_chunk == chunk_count)
        return;
    assert_int_equal(f.log.first_offset, chunks[first_chunk].first_offset);
    assert_int_equal(remote_log_bytes(&f.log), last->end_byte - chunks[first_chunk].first_byte);
    const struct remote_part *chunk = &chunks[first_chunk + sim_random(f.sim, chunk_count - first_chunk)];
    assert_int_equal(find_chunk(f.log.parts, chunk->first_offset), chunk->object.sequence);
    assert_int_equal(find_chunk(f.log.parts, chunk->end_offset - 1), chunk->object.sequence);
    /* There are at most 7 levels. */
    if (remote_log_full_run(&f.log, FANOUT) == f.log.count)
        assert_in_range(f.log.count, 1, 7 * (FANOUT - 1));
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_random_changes_and_snapshots_match_a_list_of_chunks)
{
    for (int i = 0; i < CHANGES; i++) {
        const size_t run = remote_log_full_run(&f.log, FANOUT);
        struct remote_change change = f.log.count > 0 && sim_random(f.sim, 15) == 0   ? next_trim()
                                      : run < f.log.count && sim_random(f.sim, 3) > 0 ? next_page(run)
                                                                                      : next_chunk();
        if (change.kind == REMOTE_ADD_CHUNK)
            chunks[chunk_count++] = change.part;
        assert_int_equal(apply_to(&f.log, change), 0);
        assert_rejected(change, ERR_CONFLICT);
        struct bytes snapshot = {0};
        remote_log_encode(&f.log, &snapshot);
        assert_int_equal(remote_log_decode(&f.log, snapshot.data, snapshot.size), 0);
        bytes_close(&snapshot);
        check_against_model();
    }
    for (size_t i = 0; i <= CHANGES; i++)
        bytes_close(&pages[i]);
}

#define ASSERT_REJECTED(valid, fault, status)                                                                \
    do {                                                                                                     \
        struct remote_change c = valid;                                                                      \
        fault;                                                                                               \
        assert_rejected(c, status);                                                                          \
    } while (0)

TEST(test_change_that_does_not_fit_is_rejected)
{
    for (int i = 0; i < FANOUT; i++)
        assert_int_equal(apply_to(&f.log, next_chunk()), 0);
    const struct remote_change trim_all = {.kind = REMOTE_TRIM,
                                           .sequence = FANOUT + 1,
                                           .first_offset = remote_log_end_offset(&f.log),
                                           .first_byte = remote_log_end_byte(&f.log)};
    ASSERT_REJECTED(next_chunk(), c.part.first_offset--, ERR_CONFLICT);
    ASSERT_REJECTED(next_chunk(), (c.part.first_byte++, c.part.end_byte++), ERR_CONFLICT);
    ASSERT_REJECTED(next_chunk(), c.part.object.sequence = ++c.sequence, ERR_CONFLICT);
    ASSERT_REJECTED(next_chunk(), c.part.object.sequence++, ERR_CORRUPT);
    ASSERT_REJECTED(next_chunk(), c.part.end_offset = c.part.first_offset, ERR_CORRUPT);
    ASSERT_REJECTED(next_chunk(), c.part.level = REMOTE_BLOCK, ERR_CORRUPT);
    ASSERT_REJECTED(next_page(0), c.part.end_offset++, ERR_CONFLICT);
    ASSERT_REJECTED(next_page(0), c.part.max_timestamp_ms++, ERR_CONFLICT);
    ASSERT_REJECTED(next_page(0), c.part.level++, ERR_CONFLICT);
    ASSERT_REJECTED(trim_all, c.first_offset++, ERR_CONFLICT);
    ASSERT_REJECTED(trim_all, (c.first_offset = 0, c.first_byte = 1), ERR_CONFLICT);
    ASSERT_REJECTED(trim_all, c.first_byte++, ERR_CONFLICT);
    assert_int_equal(remote_log_apply(&f.log, (uint8_t[]){BATCH_STATE_REMOTE, 0xff}, 2), ERR_CORRUPT);
    assert_int_equal(apply_to(&f.log, trim_all), 0);
    bytes_close(&pages[FANOUT + 1]);
}

TEST(test_block_with_any_changed_bit_is_corrupt)
{
    struct remote_block block;
    add_chunks(1, 1, 50);
    struct slice content = get_directly(name_of(f.chunks));
    for (size_t bit = 0; bit < 8 * f.blocks->size; bit++) {
        content.data[bit / 8] ^= (unsigned char)(1 << bit % 8);
        assert_int_equal(remote_block_parse(f.blocks, content.data, f.blocks->size, &block), ERR_CORRUPT);
        content.data[bit / 8] ^= (unsigned char)(1 << bit % 8);
    }
    assert_int_equal(remote_block_parse(f.blocks, content.data, f.blocks->size, &block), 0);
    free(block.aborts);
    f.blocks->first_offset++;
    f.blocks->end_offset++;
    assert_int_equal(remote_block_parse(f.blocks, content.data, f.blocks->size, &block), ERR_CORRUPT);
    slice_unref(&content);
}

static int decode_changed(const struct remote_part *parent, struct remote_part block)
{
    struct remote_listing listing = {&block, 1, f.blocks->size, 0};
    struct bytes out = {0};
    remote_listing_encode(&listing, &out);
    int status = remote_listing_decode(parent, out.data, out.size, &listing);
    free(listing.parts);
    bytes_close(&out);
    return status;
}

TEST(test_listing_with_a_block_outside_its_chunk_is_corrupt)
{
    add_chunks(1, 1, 50);
    struct remote_part moved = f.blocks[0], foreign = f.blocks[0];
    moved.position++;
    foreign.object.nonce++;
    assert_int_equal(decode_changed(f.chunks, f.blocks[0]), 0);
    assert_int_equal(decode_changed(f.chunks, moved), ERR_CORRUPT);
    assert_int_equal(decode_changed(f.chunks, foreign), ERR_CORRUPT);
}

TEST(test_only_canonical_names_are_parsed)
{
    static const char expected[] = "remote/ffffffffffffffff-0000000000000002-00000001-000000ab";
    char name[BUCKET_NAME_SIZE];
    struct remote_object o;
    uint64_t id;
    assert_string_equal(remote_object_name(UINT64_MAX, (struct remote_object){1, 2, 0xab}, name), expected);
    assert_true(remote_parse_name(name, &id, &o));
    assert_true(id == UINT64_MAX && o.term == 1 && o.sequence == 2 && o.nonce == 0xab);
    assert_false(remote_parse_name(strcat(name, ".tmp"), &id, &o));
    assert_false(remote_parse_name("remote/1-2-3-4", &id, &o));
}

int main(int argc, char **argv)
{
    fixture_seed = unit_seed();
    return test_main(argc, argv);
}
