#include "tests/unit/remote/helper_store.h"
#include "node/base/metrics_read.h"
#include "proto/util/minmax.h"
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

uint64_t fixture_seed;
struct fixture f;

static int log_fd;

static int64_t wall_ms(void *data)
{
    return sim_wall_ms(data);
}

int set_up(void **)
{
    memset(&f, 0, sizeof f);
    f.sim = sim_create(fixture_seed);
    struct sim_host *host = sim_host_create(f.sim, "node");
    f.env = sim_host_env(host);
    f.server = sim_bucket_create();
    log_fd = open("/dev/null", O_WRONLY);
    f.logger = logger_create(log_fd, 1, LOG_INFO, wall_ms, f.sim);
    metrics_init(&f.metrics);
    sim_bucket_attach(f.server, host);
    sim_bucket_configure(&f.config);
    const struct bucket_options options = {f.env, f.logger, NULL, f.config.url, &f.config};
    assert_int_equal(bucket_open(&options, &f.bucket, NULL), 0);
    put_directly(f.bucket, ANCHOR, slice_copy("cut", 3));
    reopen(32 * MIB);
    return 0;
}

int tear_down(void **)
{
    remote_store_destroy(f.store);
    bucket_close(f.bucket);
    sim_run_for(f.sim, 100 * NS_PER_S);
    remote_log_close(&f.log);
    metrics_close(&f.metrics);
    logger_destroy(f.logger);
    close(log_fd);
    sim_destroy(f.sim);
    sim_bucket_destroy(f.server);
    return 0;
}

void reopen(uint64_t cache_bytes)
{
    remote_store_destroy(f.store);
    f.store = remote_store_create(
        &(struct remote_store_options){f.env, f.logger, &f.metrics, &f.config, f.bucket, cache_bytes});
    remote_store_set_anchor(f.store, ANCHOR);
    f.peak_bytes = 0;
}

struct remote_source source(void)
{
    return (struct remote_source){f.store, GROUP, &f.log};
}

double metric(const char *name, const char *labels)
{
    double value;
    assert_true(metrics_read(&f.metrics, name, labels, &value));
    return value;
}

uint64_t get_count(void)
{
    return sim_bucket_counts(f.server).gets;
}

void set_latency_ms(uint64_t ms)
{
    sim_bucket_set_faults(f.server, (struct sim_bucket_faults){.latency_min_ns = ms * NS_PER_MS,
                                                               .latency_max_ns = ms * NS_PER_MS});
}

struct condition {
    bool (*done)(void *data);
    void *data;
};

static bool sample(void *data)
{
    const struct condition *c = data;
    f.peak_bytes =
        max_u64(f.peak_bytes, (uint64_t)metrics_gauge_sum(&f.metrics, "flotilla_remote_cache_bytes"));
    return c->done(c->data);
}

void run_until(bool (*done)(void *data), void *data)
{
    assert_true(sim_run_until(f.sim, 600 * NS_PER_S, sample, &(struct condition){done, data}));
}

const char *name_of(const struct remote_part *part)
{
    static char name[BUCKET_NAME_SIZE];
    return remote_object_name(GROUP, part->object, name);
}

/* ---- writing ---- */

static bool has_status(void *data)
{
    return *(int *)data != PENDING;
}

static void on_put(struct remote_put *req, int status)
{
    *(int *)req->data = status;
}

int put(struct remote_object object, struct slice content)
{
    int status = PENDING;
    struct remote_put req = {.data = &status};
    remote_put(f.store, &req, GROUP, object, content, on_put);
    assert_int_equal(status, PENDING);
    run_until(has_status, &status);

    return status;
}

static void on_bucket(struct bucket_req *req, int status)
{
    assert_int_equal(status, 0);
    *(int *)req->data = status;
}

void put_directly(struct bucket *bucket, const char *name, struct slice content)
{
    int status = PENDING;
    struct bucket_req req = {.data = &status};
    bucket_put(bucket, &req, name, content, on_bucket);
    run_until(has_status, &status);
}

struct slice get_directly(const char *name)
{
    int status = PENDING;
    struct bucket_req req = {.data = &status};
    bucket_get(f.bucket, &req, name, 0, BUCKET_WHOLE, on_bucket);
    run_until(has_status, &status);
    return req.content;
}

void add_batch(struct bytes *out, int64_t offset, int records, int offsets, size_t value_bytes)
{
    const size_t at = out->size;
    const struct batch_options options = {.codec = value_bytes < KIB && offset % 2 ? BATCH_LZ4 : BATCH_NONE,
                                          .producer_id = -1};
    void *value = calloc(1, value_bytes);
    struct batch_builder b;
    struct batch_header h;
    assert_true(offset + offsets < OFFSETS_MAX);
    batch_builder_init(&b);
    for (int64_t o = offset; o < offset + records; o++) {
        f.records[o].exists = true;
        f.records[o].timestamp_ms = o + (int64_t)sim_random(f.sim, sim_random(f.sim, 30) == 0 ? 500 : 20);
        batch_builder_add(&b, f.records[o].timestamp_ms, NULL, 0, value, value_bytes, NULL, 0);
    }
    assert_int_equal(batch_builder_finish(&b, &options, out), 0);
    assert_int_equal(batch_header_decode(out->data + at, out->size - at, BATCH_MAX_SIZE, &h), 0);
    h.base_offset = offset;
    h.leader_epoch = (int32_t)(1 + offset / 100);
    h.last_offset_delta = offsets - 1;
    batch_seal(out->data + at, &h);
    batch_builder_close(&b);
    free(value);
}

static int64_t add_block(struct chunk_builder *b, int64_t offset, size_t value_bytes)
{
    const struct log_abort abort = {(int64_t)f.block_count, offset, offset + 1};
    struct bytes out = {0};
    if (value_bytes > 0)
        add_batch(&out, offset++, 1, 1, value_bytes);
    for (uint64_t n = value_bytes > 0 ? 0 : 1 + sim_random(f.sim, 6); n > 0; n--) {
        int records = 1 + (int)sim_random(f.sim, 4), offsets = records + (sim_random(f.sim, 4) == 0 ? 3 : 0);
        if (sim_random(f.sim, 4) > 0)
            add_batch(&out, offset, records, offsets, 40);
        else
            batch_gap_encode(&out, &(struct batch_gap){1, 2, 1, offset, offset + offsets});
        offset += offsets;
    }
    const struct slice slice = {NULL, out.data, out.size};
    chunk_builder_add(b, &(struct block_source){offset, &slice, 1, &abort, 1, (int32_t)(1 + offset / 100)});
    f.block_count++;
    bytes_close(&out);
    return offset;
}

static void apply(struct remote_change change)
{
    struct bytes entry = {0};
    change.sequence = f.log.sequence + 1;
    remote_change_encode(&change, &entry);
    assert_int_equal(remote_log_apply(&f.log, entry.data, entry.size), 0);
    bytes_close(&entry);
}

static struct remote_object next_object(void)
{
    return (struct remote_object){3, f.log.sequence + 1, (uint32_t)sim_random(f.sim, UINT32_MAX)};
}

static void add_pages(void)
{
    for (size_t at; (at = remote_log_full_run(&f.log, FANOUT)) < f.log.count;) {
        struct remote_part page = remote_parts_summarize(&f.log.parts[at], FANOUT);
        struct bytes out = {0};
        remote_listing_encode(&(struct remote_listing){.parts = &f.log.parts[at], .count = FANOUT}, &out);
        page.object = next_object();
        page.size = (uint32_t)out.size;
        assert_int_equal(put(page.object, slice_copy(out.data, out.size)), 0);
        apply((struct remote_change){.kind = REMOTE_ADD_PAGE, .part = page});
        bytes_close(&out);
    }
}

void add_chunks(size_t chunks, size_t blocks_each, size_t value_bytes)
{
    for (; chunks > 0; chunks--) {
        int64_t offset = remote_log_end_offset(&f.log);
        struct chunk_builder *b = chunk_builder_create(next_object(), offset, remote_log_end_byte(&f.log), 0);
        struct remote_part *chunk = &f.chunks[f.chunk_count];
        struct remote_listing listing;
        for (size_t i = 0; i < blocks_each; i++)
            offset = add_block(b, offset, value_bytes);
        /* Every second chunk has a filter, which is its number. */
        unsigned char filter = (unsigned char)f.chunk_count++;
        struct slice content = chunk_builder_finish(b, (struct slice){NULL, &filter, filter % 2}, chunk);
        chunk_builder_destroy(b);
        assert_int_equal(remote_listing_decode(chunk, content.data + chunk->position, chunk->size, &listing),
                         0);
        memcpy(&f.blocks[f.block_count - blocks_each], listing.parts, blocks_each * sizeof *listing.parts);
        free(listing.parts);
        assert_int_equal(put(chunk->object, content), 0);
        apply((struct remote_change){.kind = REMOTE_ADD_CHUNK, .part = *chunk});
        add_pages();
    }
}

void trim(size_t chunk)
{
    apply((struct remote_change){.kind = REMOTE_TRIM,
                                 .first_offset = f.chunks[chunk].first_offset,
                                 .first_byte = f.chunks[chunk].first_byte});
    while (chunk-- > 0)
        sim_bucket_lose(f.server, name_of(&f.chunks[chunk]));
}

/* ---- reading ---- */

struct remote_req *prepare(struct request *r)
{
    *r = (struct request){.req.data = r, .status = PENDING};
    return &r->req;
}

void on_done(struct remote_req *req, int status)
{
    struct request *r = req->data;
    assert_int_equal(r->status, PENDING);
    r->status = status;
    if (status != 0)
        error_copy(&r->error, req->error);
    r->aborted_producer = req->abort_count == 1 ? req->aborts[0].producer_id : -1;
}

int await(struct request *r)
{
    run_until(has_status, &r->status);
    return r->status;
}

int read_at(struct request *r, int64_t offset)
{
    remote_read(source(), prepare(r), offset, INT64_MAX, MIB, on_done);
    assert_int_equal(r->status, PENDING);
    if (await(r) != 0)
        assert_int_equal(r->req.bytes.size, 0);
    slice_unref(&r->req.bytes);
    return r->status;
}
