/* Implements the fixture and the model of the rewrite tests. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/storage/helper_rewrite.h"
#include "node/storage/disk_reserve.h"
#include <string.h>

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

static void set(void *flag)
{
    *(bool *)flag = true;
}

static void await(struct rewriting *w, bool *flag)
{
    assert_true(sim_run_until(w->sim, UINT64_C(60000000000), is_set, flag));
}

static int64_t end_offset(const struct rewriting *w)
{
    return w->entries[w->end_index].offset;
}

/* ---- opening and closing ---- */

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct rewriting *w = req->data;

    if (status != 0 || recovery->corrupt)
        fail_msg("%s", error_describe(recovery->error));
    w->log = log;
}

static bool is_open(void *data)
{
    return ((struct rewriting *)data)->log != NULL;
}

static void open_log(struct rewriting *w)
{
    const struct log_options options = {.env = w->env,
                                        .flusher = w->flusher,
                                        .journal = w->journal,
                                        .reserve = w->reserve,
                                        .raft_group_id = 7,
                                        .name = "test",
                                        .directory = "/log",
                                        .segment_bytes = REWRITING_SEGMENT_BYTES,
                                        .cache_bytes = 1u << sim_random(w->sim, 18)};
    struct log_open_req req = {.data = w};

    w->log = NULL;
    assert_int_equal(log_open(&options, &req, on_open), 0);
    assert_true(sim_run_until(w->sim, UINT64_C(60000000000), is_open, w));
}

static void close_log(struct rewriting *w)
{
    bool closed = false;

    log_close(w->log, true, set, &closed);
    await(w, &closed);
}

void rewriting_restart(struct rewriting *w)
{
    struct error error;

    w->env = sim_host_env(w->host) != NULL ? sim_host_env(w->host) : sim_host_restart(w->host);
    const struct journal_options options = {.env = w->env, .path = "/journal"};
    assert_int_equal(journal_open(&options, &w->journal, &error), 0);
    w->flusher = flusher_create(w->env, 4);
    w->req.private_ = NULL;
    open_log(w);
}

void rewriting_reopen(struct rewriting *w)
{
    close_log(w);
    open_log(w);
}

void rewriting_close(struct rewriting *w)
{
    bool journal_closed = false, reserve_closed = w->reserve == NULL;

    close_log(w);
    journal_close(w->journal, set, &journal_closed);
    await(w, &journal_closed);
    if (w->reserve != NULL)
        disk_reserve_close(w->reserve, set, &reserve_closed);
    await(w, &reserve_closed);
    flusher_destroy(w->flusher);
    assert_int_equal(sim_host_open_files(w->host), 0);
    sim_destroy(w->sim);
}

/* ---- appending ---- */

static void put_varint(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

/* Encodes the batch of the offsets [base, end), with only the records that are not doomed. */
static void encode_batch(const struct rewriting *w, int64_t base, int64_t end, int32_t term,
                         struct bytes *out)
{
    struct batch_header header = {.base_offset = base,
                                  .leader_epoch = term,
                                  .last_offset_delta = (int32_t)(end - base - 1),
                                  .base_timestamp_ms = base,
                                  .max_timestamp_ms = end - 1,
                                  .producer_id = -1};
    struct bytes record;

    bytes_init(&record);
    bytes_extend(out, BATCH_HEADER_SIZE);
    for (int64_t offset = base; offset < end; offset++) {
        if (w->records[offset].is_doomed)
            continue;
        record.size = 0;
        bytes_put_u8(&record, 0);
        put_varint(&record, offset - base);
        put_varint(&record, offset - base);
        put_varint(&record, -1);
        put_varint(&record, (int64_t)w->value_bytes);
        memset(bytes_extend(&record, w->value_bytes), (int)(offset & 0xff), w->value_bytes);
        put_varint(&record, 0);
        put_varint(out, (int64_t)record.size);
        bytes_append(out, record.data, record.size);
        header.record_count++;
        header.max_timestamp_ms = offset;
    }
    header.size = (uint32_t)out->size;
    batch_seal(out->data, &header);
    bytes_close(&record);
}

static void on_append(struct log_append_req *req, int status)
{
    assert_int_equal(status, 0);
    set(req->data);
}

static void append_one(struct rewriting *w, bool is_barrier)
{
    const int64_t base = end_offset(w);
    int64_t end = base;
    struct bytes batch;
    bool durable = false;
    struct log_append_req req = {.data = &durable};

    assert_true(w->end_index + 1 < REWRITING_ENTRIES_MAX);
    bytes_init(&batch);
    if (is_barrier) {
        bytes_put_u64(&batch, ++w->term);
    } else if (w->has_commands && sim_random(w->sim, 8) == 0) {
        batch_command_encode(&batch, BATCH_CONTROL_EXPIRE_PRODUCERS, w->end_index, w->term, base, 0);
    } else {
        end += 1 + (int64_t)sim_random(w->sim, 5);
        memset(&w->records[base], 0, (size_t)(end - base) * sizeof(w->records[0]));
        encode_batch(w, base, end, (int32_t)w->term, &batch);
    }
    struct log_entry entry = {w->end_index, w->term, is_barrier ? LOG_BARRIER : LOG_DATA,
                              slice_copy(batch.data, batch.size)};
    w->entries[w->end_index].term = w->term;
    w->entries[w->end_index].is_barrier = is_barrier;
    w->entries[++w->end_index].offset = end;
    log_append(w->log, &req, &entry, 1, on_append);
    slice_unref(&entry.bytes);
    bytes_close(&batch);
    await(w, &durable);
}

void rewriting_append(struct rewriting *w, unsigned entries)
{
    for (unsigned i = 0; i < entries; i++)
        append_one(w, sim_random(w->sim, 30) == 0);
}

void rewriting_truncate(struct rewriting *w, uint64_t index)
{
    log_truncate_suffix(w->log, index);
    assert_true(log_last_index(w->log) < index);
    w->end_index = log_last_index(w->log) + 1;
    /* More is removed only if the index lies inside a gap. */
    for (int64_t offset = end_offset(w); offset < w->entries[index].offset; offset++)
        assert_int_not_equal(w->records[offset].state, RECORD_PRESENT);
    assert_int_equal(log_end_offset(w->log), end_offset(w));
    append_one(w, true);
}

void rewriting_init(struct rewriting *w, uint64_t seed)
{
    memset(w, 0, sizeof(*w));
    w->sim = sim_create(seed);
    w->host = sim_host_create(w->sim, "node");
    w->value_bytes = 100;
    w->has_commands = true;
    w->end_index = 1;
    w->req.limit_index = UINT64_MAX;
    rewriting_restart(w);
    append_one(w, true);
}

/* ---- rewriting ---- */

void rewriting_doom(struct rewriting *w, unsigned percent)
{
    bool is_doomed = percent == 100;

    for (int64_t offset = 0; offset < end_offset(w); offset++) {
        if (sim_random(w->sim, 4) == 0)
            is_doomed = sim_random(w->sim, 100) < percent;
        w->records[offset].is_doomed |= is_doomed;
    }
}

static enum log_verdict filter(void *data, const struct batch_header *header, const void *batch,
                               struct bytes *replacement)
{
    struct rewriting *w = data;
    int32_t kept = 0;

    (void)batch;
    assert_true(header->base_offset >= w->filtered_offset);
    w->filtered_offset = batch_next_offset(header);
    for (int64_t offset = header->base_offset; offset < w->filtered_offset; offset++) {
        kept += !w->records[offset].is_doomed;
        if (w->records[offset].is_doomed && w->records[offset].state == RECORD_PRESENT)
            w->records[offset].state = RECORD_UNDECIDED;
    }
    if (kept == header->record_count)
        return LOG_KEEP;
    if (kept == 0 && header->base_offset % 5 != 0)
        return LOG_DROP;
    encode_batch(w, header->base_offset, w->filtered_offset, header->leader_epoch, replacement);
    return LOG_REPLACE;
}

static void on_rewritten(struct log_rewrite_req *req, int status)
{
    struct rewriting *w = req->data;

    assert_false(w->is_done);
    w->is_done = true;
    w->status = status;
    for (int64_t offset = 0; offset < end_offset(w) && status == 0; offset++)
        if (w->records[offset].state == RECORD_UNDECIDED)
            w->records[offset].state = RECORD_REMOVED;
}

void rewriting_start(struct rewriting *w, int64_t below_offset)
{
    w->req.data = w;
    w->req.below_offset = below_offset;
    w->req.filter = filter;
    w->is_done = false;
    w->filtered_offset = 0;
    log_rewrite(w->log, &w->req, on_rewritten);
    assert_false(w->is_done);
}

int rewriting_await(struct rewriting *w)
{
    await(w, &w->is_done);
    return w->status;
}

/* ---- checks ---- */

/* Checks that no record of [*next, until) must exist, and advances `next`. */
static void pass_absent(struct rewriting *w, int64_t *next, int64_t until, bool decides)
{
    for (; *next < until; ++*next) {
        assert_int_not_equal(w->records[*next].state, RECORD_PRESENT);
        if (decides)
            w->records[*next].state = RECORD_REMOVED;
    }
}

/* Checks a batch's records from offset `*next` on, advances `next` past the batch, and returns their
 * number. */
static unsigned pass_batch(struct rewriting *w, const unsigned char *batch, size_t size, int64_t *next,
                           bool decides)
{
    struct batch_reader reader;
    struct record record;
    unsigned count = 0;

    assert_int_equal(batch_reader_init(&reader, batch, size, size), 0);
    while (batch_reader_next(&reader, &record) == 1) {
        if (record.offset < *next)
            continue;
        pass_absent(w, next, record.offset, decides);
        assert_int_not_equal(w->records[record.offset].state, RECORD_REMOVED);
        assert_int_equal(record.value[0], record.offset & 0xff);
        if (decides)
            w->records[record.offset].state = RECORD_PRESENT;
        ++*next;
        count++;
    }
    pass_absent(w, next, batch_next_offset(&reader.header), decides);
    batch_reader_close(&reader);
    return count;
}

struct load_check {
    struct rewriting *world;
    uint64_t index;
    int64_t offset;
};

static int check_entry(void *data, const struct log_entry *entry)
{
    struct load_check *c = data;
    struct rewriting *w = c->world;
    struct slice bytes = entry->bytes;

    assert_int_equal(entry->index, c->index);
    for (; c->index < log_entry_end_index(entry); c->index++) {
        assert_int_equal(entry->term, w->entries[c->index].term);
        assert_int_equal(entry->kind == LOG_BARRIER, w->entries[c->index].is_barrier);
    }
    if (entry->kind == LOG_DATA)
        pass_batch(w, bytes.data, bytes.size, &c->offset, true);
    if (entry->kind == LOG_GAP)
        pass_absent(w, &c->offset, w->entries[c->index].offset, true);
    assert_int_equal(c->offset, w->entries[c->index].offset);
    slice_unref(&bytes);
    return 0;
}

struct result {
    bool is_done;
    int status;
};

static void on_read(struct log_read_req *req, int status)
{
    *(struct result *)req->data = (struct result){true, status};
}

static void on_range(struct log_range_req *req, int status)
{
    *(struct result *)req->data = (struct result){true, status};
}

static void on_found(struct log_find_req *req, int status)
{
    *(struct result *)req->data = (struct result){true, status};
}

int rewriting_read(struct rewriting *w, struct log_read_req *req, int64_t offset, int64_t limit,
                   size_t max_bytes)
{
    struct result result = {.is_done = false};

    req->data = &result;
    int status = log_read(w->log, req, offset, limit, max_bytes, on_read);
    if (status != 0)
        return status == 1 ? 0 : status;
    await(w, &result.is_done);
    return result.status;
}

static uint64_t random_index(struct rewriting *w)
{
    return log_first_index(w->log) + sim_random(w->sim, w->end_index - log_first_index(w->log));
}

static void check_read(struct rewriting *w, int64_t offset, int64_t limit)
{
    struct log_read_req req = {0};
    struct batch_header header;
    int64_t next = offset;
    unsigned records = 0;

    assert_int_equal(rewriting_read(w, &req, offset, limit, (size_t)1 << sim_random(w->sim, 15)), 0);
    for (unsigned i = 0; i < req.n; i++) {
        for (size_t at = 0; at < req.slices[i].size; at += header.size) {
            const unsigned char *batch = req.slices[i].data + at;
            assert_int_equal(batch_header_decode(batch, req.slices[i].size - at, req.size, &header), 0);
            assert_false(batch_is_control(&header));
            records += pass_batch(w, batch, header.size, &next, false);
        }
        slice_unref(&req.slices[i]);
    }
    assert_int_equal(req.next_offset, next);
    assert_in_range(next, records > 0 ? offset + 1 : limit, limit);
}

static void check_range(struct rewriting *w, uint64_t index)
{
    struct result result = {.is_done = false};
    struct log_range_req req = {.data = &result};

    assert_int_equal(log_read_range(w->log, &req, index, w->end_index - 1, 1000, on_range), 0);
    await(w, &result.is_done);
    assert_int_equal(result.status, 0);
    assert_in_range(index, req.first_index, req.last_index);
    assert_int_equal(req.first_offset, w->entries[req.first_index].offset);
    assert_int_equal(req.previous_term, w->entries[req.first_index - 1].term);
    slice_unref(&req.bytes);
}

static int64_t find(struct rewriting *w, int64_t target_ms, int64_t limit)
{
    struct result result = {.is_done = false};
    struct log_find_req req = {.data = &result};

    assert_int_equal(log_find_timestamp(w->log, &req, target_ms, 0, limit, on_found), 0);
    await(w, &result.is_done);
    assert_int_equal(result.status, 0);
    return req.offset;
}

static void check_find(struct rewriting *w, int64_t offset, int64_t limit)
{
    int64_t first = offset, last = limit - 1;

    while (first < limit && w->records[first].state != RECORD_PRESENT)
        first++;
    assert_int_equal(find(w, offset, limit), first < limit ? first : -1);
    while (last >= log_start_offset(w->log) && w->records[last].state != RECORD_PRESENT)
        last--;
    assert_int_equal(find(w, -3, limit), last >= log_start_offset(w->log) ? last : -1);
}

/* Chooses a readable offset and a batch boundary above it. Returns false if the choice is empty. */
static bool choose_range(struct rewriting *w, int64_t *offset, int64_t *limit)
{
    int64_t start = log_start_offset(w->log);

    *limit = sim_random(w->sim, 2) ? end_offset(w) : w->entries[random_index(w)].offset;
    if (*limit <= start)
        return false;
    *offset = start + (int64_t)sim_random(w->sim, (uint64_t)(*limit - start));
    return true;
}

void rewriting_check_random_read(struct rewriting *w)
{
    int64_t offset, limit;

    if (choose_range(w, &offset, &limit))
        check_read(w, offset, limit);
    check_range(w, random_index(w));
}

void rewriting_check(struct rewriting *w)
{
    uint64_t first = log_first_index(w->log);
    struct load_check load = {w, first, w->entries[first].offset};
    int64_t offset, limit;

    assert_int_equal(log_last_index(w->log) + 1, w->end_index);
    assert_int_equal(log_end_offset(w->log), end_offset(w));
    assert_int_equal(log_load(w->log, first, w->end_index - 1, check_entry, &load), 0);
    assert_int_equal(load.index, w->end_index);
    for (unsigned i = 0; i < 15; i++) {
        rewriting_check_random_read(w);
        if (choose_range(w, &offset, &limit))
            check_find(w, offset, limit);
    }
}

struct file_count {
    const char *suffix;
    unsigned n;
};

static void count_file(void *data, const char *name)
{
    struct file_count *count = data;

    count->n += strrchr(name, '.') != NULL && strcmp(strrchr(name, '.'), count->suffix) == 0;
}

unsigned rewriting_count_files(struct rewriting *w, const char *suffix)
{
    struct file_count count = {suffix, 0};

    assert_int_equal(env_dir_list(w->env, "/log", count_file, &count), 0);
    return count.n;
}
