/* Tests the cleaner's filter, key map and thinner on logs in memory, against a model of compaction. */
#include "node/partition/cleaner/filter.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "tests/unit/seed.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { OFFSETS_MAX = 4000, PRODUCERS = 3, NO_KEY = -1, NO_PRODUCER = -1, LARGE_MAP = 1 << 20 };

/* The record or marker that was written at an offset. */
struct written {
    int key;
    bool is_tombstone;
    bool is_marker;
    bool is_aborted;
    int64_t producer_id;
    int64_t first_offset; /* Of a marker's transaction. */
};

struct test_log {
    struct bytes batches;
    struct written written[OFFSETS_MAX];
    int64_t end_offset;
    int64_t open_offsets[PRODUCERS]; /* The first offset of each producer's open transaction, or -1. */
    int64_t cleaned_offset;
    unsigned passes;
    uint64_t undecodable_batches;
};

static uint64_t random_state;

static unsigned random_below(unsigned limit)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)(random_state >> 33) % limit;
}

static int64_t timestamp_of(int64_t offset)
{
    return 1000000 + offset * 7919 % 1000;
}

static struct test_log *log_create(void)
{
    struct test_log *log = memory_zalloc(sizeof *log);
    for (unsigned i = 0; i < PRODUCERS; i++)
        log->open_offsets[i] = -1;
    return log;
}

static void log_destroy(struct test_log *log)
{
    bytes_close(&log->batches);
    free(log);
}

/* ---- writing ---- */

static void add_batch(struct test_log *log, const struct written *records, unsigned count,
                      enum batch_codec codec, int64_t producer_id)
{
    struct batch_builder builder;
    int64_t base_offset = log->end_offset;
    size_t at = log->batches.size;
    batch_builder_init(&builder);
    for (const struct written *r = records; r < records + count; r++) {
        char value[100] = {0};
        const struct record_header header = {"offset", 6, (const unsigned char *)&log->end_offset, 8};
        /* Some values are empty, which does not delete their key. */
        batch_builder_add(&builder, timestamp_of(log->end_offset), r->key != NO_KEY ? &r->key : NULL,
                          r->key != NO_KEY ? sizeof r->key : 0, r->is_tombstone ? NULL : value,
                          r->is_tombstone || log->end_offset % 5 == 0 ? 0 : sizeof value, &header, 1);
        log->written[log->end_offset] = *r;
        log->written[log->end_offset++].producer_id = producer_id;
    }
    const struct batch_options options = {.codec = codec,
                                          .producer_id = producer_id,
                                          .base_sequence = (int32_t)base_offset,
                                          .attributes = producer_id != NO_PRODUCER ? BATCH_TRANSACTIONAL : 0};
    assert_int_equal(batch_builder_finish(&builder, &options, &log->batches), 0);
    batch_stamp(log->batches.data + at, base_offset, 7);
    batch_builder_close(&builder);
    if (producer_id != NO_PRODUCER && log->open_offsets[producer_id] < 0)
        log->open_offsets[producer_id] = base_offset;
}

static void add_record(struct test_log *log, int key, bool is_tombstone, int64_t producer_id)
{
    add_batch(log, &(struct written){.key = key, .is_tombstone = is_tombstone}, 1, BATCH_NONE, producer_id);
}

static void end_transaction(struct test_log *log, int64_t producer_id, bool commits)
{
    int64_t first = log->open_offsets[producer_id];
    size_t at = log->batches.size;
    for (int64_t i = first; i >= 0 && i < log->end_offset; i++)
        if (log->written[i].producer_id == producer_id)
            log->written[i].is_aborted = !commits;
    marker_encode(&log->batches,
                  &(struct marker){.producer_id = producer_id, .commits = commits, .first_offset = first});
    batch_stamp(log->batches.data + at, log->end_offset, 7);
    log->written[log->end_offset++] = (struct written){
        .is_marker = true, .is_aborted = !commits, .producer_id = producer_id, .first_offset = first};
    log->open_offsets[producer_id] = -1;
}

static void add_random(struct test_log *log, unsigned keys)
{
    struct written records[40];
    unsigned count = 1 + random_below(random_below(4) == 0 ? 40 : 3);
    for (unsigned i = 0; i < count; i++)
        records[i] =
            (struct written){.key = (int)random_below(keys + 1) - 1, .is_tombstone = random_below(4) == 0};
    if (random_below(5) == 0)
        end_transaction(log, random_below(PRODUCERS), random_below(2) == 0);
    else
        add_batch(log, records, count, (enum batch_codec)random_below(BATCH_ZSTD + 1),
                  (int64_t)random_below(PRODUCERS + 1) - 1);
}

/* ---- cleaning ---- */

static struct batch_header header_at(const struct bytes *batches, size_t at)
{
    struct batch_header header;
    assert_int_equal(batch_header_decode(batches->data + at, batches->size - at, BATCH_MAX_SIZE, &header), 0);
    return header;
}

static void assert_same_identity(const struct batch_header *old, const struct bytes *replacement)
{
    struct batch_header new = header_at(replacement, 0);
    assert_true(new.size == replacement->size &&batch_crc_ok(replacement->data, &new));
    assert_true(batch_is_thinned(&new));
    assert_int_equal(new.base_offset, old->base_offset);
    assert_int_equal(new.last_offset_delta, old->last_offset_delta);
    assert_int_equal(new.leader_epoch, old->leader_epoch);
    assert_int_equal(new.producer_id, old->producer_id);
    assert_int_equal(new.base_sequence, old->base_sequence);
    assert_int_equal(batch_is_transactional(&new), batch_is_transactional(old));
    if (new.size < BATCH_MAX_SIZE / 2)
        assert_int_equal(batch_codec_of(&new), new.record_count > 0 ? batch_codec_of(old) : BATCH_NONE);
}

static void rewrite(struct test_log *log, struct compaction_filter *f)
{
    struct bytes kept = {0}, replacement = {0};
    struct batch_header h;
    for (size_t at = 0; at < log->batches.size; at += h.size) {
        h = header_at(&log->batches, at);
        bytes_clear(&replacement);
        enum log_verdict verdict = filter_judge(f, &h, log->batches.data + at, &replacement);
        if (verdict == LOG_KEEP)
            bytes_append(&kept, log->batches.data + at, h.size);
        if (verdict == LOG_REPLACE) {
            assert_same_identity(&h, &replacement);
            bytes_append(&kept, replacement.data, replacement.size);
        }
    }
    bytes_close(&replacement);
    bytes_close(&log->batches);
    log->batches = kept;
}

static void run_pass(struct test_log *log, int64_t target, int64_t horizon, size_t map_bytes)
{
    struct compaction_filter f;
    struct batch_header h;
    filter_init(&f, &(struct filter_options){.dirty_offset = log->cleaned_offset,
                                             .target_offset = target,
                                             .horizon_offset = horizon,
                                             .map_limit_bytes = map_bytes,
                                             .secret = {(unsigned char)random_below(256)}});
    for (int64_t i = log->cleaned_offset; i < log->end_offset; i++) {
        const struct written *w = &log->written[i];
        if (w->is_marker && w->is_aborted && w->first_offset >= 0)
            filter_add_abort(&f, &(struct log_abort){w->producer_id, w->first_offset, i});
    }
    for (size_t at = 0; at < log->batches.size; at += h.size) {
        h = header_at(&log->batches, at);
        if (batch_next_offset(&h) > log->cleaned_offset)
            filter_learn(&f, &h, log->batches.data + at);
    }
    rewrite(log, &f);
    assert_int_equal(f.status, 0);
    assert_true(f.end_offset == target || f.end_offset > log->cleaned_offset);
    log->cleaned_offset = f.end_offset;
    log->undecodable_batches = f.undecodable_batches;
    log->passes++;
    filter_close(&f);
}

static void clean(struct test_log *log, int64_t target, int64_t horizon, size_t map_bytes)
{
    do
        run_pass(log, target, horizon, map_bytes);
    while (log->cleaned_offset < target);
}

/* ---- reading ---- */

static void read_batch(const struct test_log *log, size_t at, const struct batch_header *h, bool *is_present)
{
    struct batch_reader reader;
    struct record r;
    int status;
    int64_t max_timestamp_ms = -1;
    assert_int_equal(batch_reader_init(&reader, log->batches.data + at, h->size, BATCH_MAX_SIZE), 0);
    while ((status = batch_reader_next(&reader, &r)) == 1) {
        is_present[r.offset] = true;
        max_timestamp_ms = r.timestamp_ms > max_timestamp_ms ? r.timestamp_ms : max_timestamp_ms;
        if (batch_is_marker(h))
            continue;
        assert_int_equal(r.timestamp_ms, timestamp_of(r.offset));
        assert_int_equal(r.value == NULL, log->written[r.offset].is_tombstone);
        assert_memory_equal(r.headers[0].value, &r.offset, 8);
    }
    assert_int_equal(status, 0);
    assert_int_equal(h->max_timestamp_ms, max_timestamp_ms);
    batch_reader_close(&reader);
}

/* Marks the offsets that have a record or marker. Returns the offset after the last batch. */
static int64_t read_log(const struct test_log *log, bool is_present[OFFSETS_MAX])
{
    struct batch_header h = {0};
    memset(is_present, 0, OFFSETS_MAX);
    for (size_t at = 0; at < log->batches.size; at += h.size) {
        h = header_at(&log->batches, at);
        read_batch(log, at, &h, is_present);
    }
    return batch_next_offset(&h);
}

/* `expected` has an x for each offset that is present, and a dot for the others. */
static void assert_present(const struct test_log *log, const char *expected)
{
    bool is_present[OFFSETS_MAX];
    char text[32] = "";
    assert_int_equal(read_log(log, is_present), log->end_offset);
    for (int64_t i = 0; i < log->end_offset; i++)
        text[i] = is_present[i] ? 'x' : '.';
    assert_string_equal(text, expected);
}

/* ---- the model ---- */

static bool model_keeps_record(const struct test_log *log, int64_t offset, int64_t target, int64_t horizon)
{
    const struct written *w = &log->written[offset];
    if (w->is_aborted || w->key == NO_KEY || (w->is_tombstone && offset < horizon && offset != target - 1))
        return false;
    for (const struct written *later = w + 1; later < log->written + target; later++)
        if (!later->is_marker && !later->is_aborted && later->key == w->key)
            return false;
    return true;
}

static bool model_keeps_marker(const struct test_log *log, int64_t offset, int64_t target, int64_t horizon)
{
    const struct written *w = &log->written[offset];
    for (int64_t i = w->first_offset; i >= 0 && i < offset; i++)
        if (log->written[i].producer_id == w->producer_id && model_keeps_record(log, i, target, horizon))
            return true;
    return offset >= horizon || offset == target - 1;
}

static void assert_matches_model(const struct test_log *log, int64_t target, int64_t horizon)
{
    bool is_present[OFFSETS_MAX];
    assert_int_equal(read_log(log, is_present), log->end_offset);
    for (int64_t i = 0; i < log->end_offset; i++) {
        const struct written *w = &log->written[i];
        if (i >= target && w->is_aborted && !w->is_marker)
            continue; /* An aborted batch that the target divides is removed completely. */
        bool expected = i >= target || (w->is_marker ? model_keeps_marker(log, i, target, horizon)
                                                     : model_keeps_record(log, i, target, horizon));
        if (is_present[i] != expected)
            fail_msg("offset %lld: present=%d target=%lld horizon=%lld", (long long)i, is_present[i],
                     (long long)target, (long long)horizon);
    }
}

/* ---- tests ---- */

/* Returns the number of passes. The same seed gives the same log, targets and horizons. */
static unsigned clean_random_log(uint64_t seed, size_t map_bytes, struct bytes *result)
{
    struct test_log *log = log_create();
    int64_t horizon = 0;
    for (unsigned round = 0; round < 4; round++) {
        random_state = seed * 4 + round;
        unsigned keys = 1 + random_below(100);
        for (unsigned i = 0; i < 20; i++)
            add_random(log, keys);
        for (int64_t producer = 0; producer < PRODUCERS; producer++)
            end_transaction(log, producer, random_below(2) == 0);
        add_random(log, keys);
        int64_t stable = log->end_offset;
        for (unsigned i = 0; i < PRODUCERS; i++)
            stable = log->open_offsets[i] >= 0 ? log->open_offsets[i] : stable;
        int64_t target = stable - random_below(2) * random_below((unsigned)(stable - log->cleaned_offset));
        horizon = random_below(3) > 0 ? log->cleaned_offset : horizon;
        clean(log, target, horizon, map_bytes);
        assert_matches_model(log, target, horizon);
    }
    unsigned passes = log->passes;
    bytes_append(result, log->batches.data, log->batches.size);
    log_destroy(log);
    return passes;
}

TEST(test_filter_with_any_map_size_matches_model)
{
    unsigned extra_passes = 0;
    for (uint64_t seed = unit_seed(), end = seed + 40; seed < end; seed++) {
        struct bytes large = {0}, small = {0};
        assert_int_equal(clean_random_log(seed, LARGE_MAP, &large), 4);
        extra_passes += clean_random_log(seed, seed % 8 * 100, &small) - 4;
        assert_int_equal(large.size, small.size);
        assert_memory_equal(large.data, small.data, large.size);
        bytes_close(&large);
        bytes_close(&small);
    }
    assert_true(extra_passes > 0);
}

TEST(test_tombstone_stays_until_horizon_and_later_record)
{
    struct test_log *log = log_create();
    add_record(log, 1, false, NO_PRODUCER);
    add_record(log, 1, true, NO_PRODUCER);
    add_record(log, 2, true, NO_PRODUCER);
    clean(log, 3, 0, LARGE_MAP);
    assert_present(log, ".xx");
    clean(log, 3, 3, LARGE_MAP);
    assert_present(log, "..x");
    add_record(log, 3, false, NO_PRODUCER);
    clean(log, 4, 3, LARGE_MAP);
    assert_present(log, "...x");
    log_destroy(log);
}

TEST(test_last_batch_without_keys_stays_empty)
{
    struct test_log *log = log_create();
    add_record(log, NO_KEY, false, NO_PRODUCER);
    add_record(log, NO_KEY, false, NO_PRODUCER);
    clean(log, 2, 0, LARGE_MAP);
    assert_present(log, "..");
    assert_int_equal(log->batches.size, BATCH_HEADER_SIZE);
    add_record(log, 2, false, NO_PRODUCER);
    clean(log, 3, 2, LARGE_MAP);
    assert_int_equal(header_at(&log->batches, 0).base_offset, 2);
    log_destroy(log);
}

TEST(test_marker_below_horizon_stays_while_its_transaction_has_records)
{
    struct test_log *log = log_create();
    add_record(log, 1, false, 0);
    end_transaction(log, 0, true);
    add_record(log, 1, true, 0);
    end_transaction(log, 0, false);
    add_record(log, 2, false, NO_PRODUCER);
    clean(log, 5, 0, LARGE_MAP);
    assert_present(log, "xx.xx");
    clean(log, 5, 5, LARGE_MAP);
    assert_present(log, "xx..x");
    add_record(log, 1, false, NO_PRODUCER);
    clean(log, 6, 5, LARGE_MAP);
    assert_present(log, "....xx");
    log_destroy(log);
}

/* Adds a batch of three offsets, which has two records of the key and lacks its third. */
static void add_undecodable(struct test_log *log, int key)
{
    size_t at = log->batches.size;
    add_batch(log, (struct written[]){{.key = key}, {.key = key}}, 2, BATCH_NONE, NO_PRODUCER);
    struct batch_header header = header_at(&log->batches, at);
    header.record_count = ++header.last_offset_delta + 1;
    batch_seal(log->batches.data + at, &header);
    log->end_offset++;
}

TEST(test_undecodable_batch_stays_and_supersedes_nothing)
{
    struct test_log *log = log_create();
    add_record(log, 1, false, NO_PRODUCER);
    add_undecodable(log, 1);
    size_t size = log->batches.size;
    clean(log, 4, 0, LARGE_MAP);
    assert_int_equal(log->batches.size, size);
    assert_int_equal(log->undecodable_batches, 1);
    log_destroy(log);
}

TEST(test_tombstone_after_undecodable_batch_stays_below_horizon)
{
    struct test_log *log = log_create();
    add_undecodable(log, 1);
    add_record(log, 1, true, NO_PRODUCER);
    add_record(log, 2, false, NO_PRODUCER);
    size_t size = log->batches.size;
    clean(log, 5, 0, LARGE_MAP);
    clean(log, 5, 5, LARGE_MAP);
    assert_int_equal(log->batches.size, size);
    log_destroy(log);
}

/* Adds a batch with a small record of key 1 and a large one of key 2, which together have `size` bytes. The
 * records are one literal of Snappy, which has less overhead than the cleaner's encoder needs for them. */
static void add_incompressible(struct test_log *log, uint32_t size)
{
    enum { RECORD_FIELDS_BYTES = 28, LITERAL_WITH_4_BYTE_LENGTH = 63 << 2 };
    struct batch_builder builder;
    struct bytes plain = {0};
    unsigned char *value = memory_alloc(size);
    for (uint32_t i = 0; i < size; i++)
        value[i] = (unsigned char)random_below(256);
    batch_builder_init(&builder);
    for (int key = 1; key <= 2; key++)
        batch_builder_add(&builder, 0, &key, sizeof key, value, key == 1 ? 0 : size - RECORD_FIELDS_BYTES,
                          NULL, 0);
    assert_int_equal(
        batch_builder_finish(&builder, &(struct batch_options){.producer_id = NO_PRODUCER}, &plain), 0);
    batch_builder_close(&builder);
    struct batch_header header = header_at(&plain, 0);
    assert_int_equal(header.size, BATCH_HEADER_SIZE + size);

    unsigned char *prefix = bytes_extend(&log->batches, BATCH_HEADER_SIZE + 9) + BATCH_HEADER_SIZE;
    prefix[4] = LITERAL_WITH_4_BYTE_LENGTH;
    for (unsigned i = 0; i < 4; i++) {
        prefix[i] = (unsigned char)((size >> 7 * i & 0x7f) | (i < 3 ? 0x80 : 0));
        prefix[5 + i] = (unsigned char)((size - 1) >> 8 * i);
    }
    bytes_append(&log->batches, plain.data + BATCH_HEADER_SIZE, size);
    header.size = (uint32_t)log->batches.size;
    header.attributes |= BATCH_SNAPPY;
    batch_seal(log->batches.data, &header);
    log->end_offset = 2;
    bytes_close(&plain);
    free(value);
}

TEST(test_batch_that_recompresses_above_size_limit_is_thinned_uncompressed)
{
    struct test_log *log = log_create();
    add_incompressible(log, BATCH_MAX_SIZE - 100);
    add_record(log, 1, true, NO_PRODUCER);
    add_record(log, 3, false, NO_PRODUCER);
    clean(log, 4, 0, LARGE_MAP);
    struct batch_header header = header_at(&log->batches, 0);
    assert_int_equal(batch_codec_of(&header), BATCH_NONE);
    assert_int_equal(header.record_count, 1);
    clean(log, 4, 4, LARGE_MAP);
    assert_int_equal(log->undecodable_batches, 0);
    assert_int_equal(header_at(&log->batches, header.size).base_offset, 3);
    log_destroy(log);
}

TEST(test_tombstone_after_batch_that_would_not_fit_uncompressed_stays)
{
    struct test_log *log = log_create();
    struct batch_builder builder;
    void *zeros = memory_zalloc(BATCH_MAX_SIZE);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, &(int){1}, sizeof(int), zeros, BATCH_MAX_SIZE - BATCH_HEADER_SIZE, NULL,
                      0);
    const struct batch_options options = {.codec = BATCH_LZ4, .producer_id = NO_PRODUCER};
    assert_int_equal(batch_builder_finish(&builder, &options, &log->batches), 0);
    batch_builder_close(&builder);
    free(zeros);
    log->end_offset = 1;
    add_record(log, 1, true, NO_PRODUCER);
    add_record(log, 2, false, NO_PRODUCER);
    size_t size = log->batches.size;
    clean(log, 3, 0, LARGE_MAP);
    clean(log, 3, 3, LARGE_MAP);
    assert_int_equal(log->batches.size, size);
    assert_int_equal(log->undecodable_batches, 1);
    log_destroy(log);
}

TEST(test_key_map_grows_with_its_keys_within_limit)
{
    enum { LIMIT = 1 << 20 };
    struct key_map map;
    int key = 0;
    key_map_init(&map, LIMIT, (unsigned char[KEY_MAP_SECRET_SIZE]){1});
    assert_true(key_map_bytes(&map) < LIMIT / 32);
    while (key_map_put(&map, &key, sizeof key, key))
        key++;
    assert_true(key_map_bytes(&map) * 3 / 2 <= LIMIT);
    assert_true(key >= LIMIT / 46);
    assert_int_equal(key_map_get(&map, &key, sizeof key), -1);
    for (int i = 0; i < key; i++) {
        assert_int_equal(key_map_get(&map, &i, sizeof i), i);
        assert_true(key_map_put(&map, &i, sizeof i, key)); /* A full map still updates its keys. */
    }
    key_map_close(&map);
}
