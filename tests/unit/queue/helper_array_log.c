#include "tests/unit/queue/helper_array_log.h"

#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct array_read {
    struct env_timer timer;
    struct array_log *log;
    struct queue_read *read;
    int64_t offset;
    size_t max_bytes;
};

static struct array_log *array_log_of(const struct queue_log *log)
{
    return container_of(log, struct array_log, log);
}

/* Returns all batches in one slice, as a read from a segment does. */
static struct slice collect(struct array_log *a, int64_t offset, size_t max_bytes)
{
    struct bytes out = {0};
    for (struct array_batch *b = a->batches; b < a->batches + a->count && out.size < max_bytes; b++)
        if (batch_next_offset(&b->header) > offset && b->header.base_offset < a->high_watermark)
            bytes_append(&out, b->bytes.data, b->bytes.size);
    assert_true(out.size > 0);
    struct slice slice = slice_copy(out.data, out.size);
    a->read_bytes += out.size;
    bytes_close(&out);
    return slice;
}

static void on_read(struct env_timer *timer)
{
    struct array_read r = *container_of(timer, struct array_read, timer);
    free(r.read->private_);
    if (r.log->failing_reads > 0) {
        r.log->failing_reads--;
        r.read->cb(r.read, ERR_IO, NULL, 0);
    } else if (r.offset < r.log->start_offset) {
        r.read->cb(r.read, ERR_OFFSET_OUT_OF_RANGE, NULL, 0);
    } else {
        struct slice slice = collect(r.log, r.offset, r.max_bytes);
        r.read->cb(r.read, 0, &slice, 1);
        slice_unref(&slice);
    }
}

static void op_read(struct queue_log *log, struct queue_read *read, int64_t offset, size_t max_bytes,
                    bool is_background)
{
    (void)is_background;
    struct array_read *r = read->private_ = memory_alloc(sizeof *r);
    *r =
        (struct array_read){.log = array_log_of(log), .read = read, .offset = offset, .max_bytes = max_bytes};
    assert_true(offset < r->log->high_watermark);
    r->log->reads++;
    env_timer_start(log->env, &r->timer, 100000, on_read);
}

static void op_stop_read(struct queue_log *log, struct queue_read *read)
{
    env_timer_stop(log->env, &((struct array_read *)read->private_)->timer);
    free(read->private_);
}

static int64_t op_start_offset(const struct queue_log *log)
{
    return array_log_of(log)->start_offset;
}

static int64_t op_stable_offset(const struct queue_log *log)
{
    return array_log_of(log)->high_watermark;
}

static int64_t op_same_time(const struct queue_log *log, int64_t ms)
{
    (void)log;
    return ms;
}

static int64_t op_time_ms(const struct queue_log *log)
{
    return array_log_of(log)->time_ms;
}

void array_log_init(struct array_log *a, uint64_t seed)
{
    static const struct queue_log_ops ops = {.read = op_read,
                                             .stop_read = op_stop_read,
                                             .start_offset = op_start_offset,
                                             .stable_offset = op_stable_offset,
                                             .time_of = op_same_time,
                                             .timestamp_of = op_same_time,
                                             .time_ms = op_time_ms};
    *a = (struct array_log){.sim = sim_create(seed), .time_ms = 1000000};
    a->host = sim_host_create(a->sim, "node");
    a->log = (struct queue_log){
        .ops = &ops, .env = sim_host_env(a->host), .id = 7, .name = "test", .directory = "/log"};
    assert_int_equal(env_dir_create(a->log.env, a->log.directory), 0);
    batch_builder_init(&a->builder);
}

void array_log_discard(struct array_log *a)
{
    while (a->count > 0)
        slice_unref(&a->batches[--a->count].bytes);
}

void array_log_close(struct array_log *a)
{
    array_log_run(a, 1000); /* Lets the jobs of destroyed objects finish. */
    array_log_discard(a);
    free(a->batches);
    batch_builder_close(&a->builder);
    sim_destroy(a->sim);
}

static struct record_header text_header(const char *name, const char *value)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
}

void array_log_add(struct array_log *a, size_t body_size, int64_t due_ms, int priority)
{
    static unsigned char body[64 * 1024];
    char due_text[24], priority_text[16];
    struct record_header headers[2];
    size_t count = 0;
    if (due_ms != 0 && snprintf(due_text, sizeof due_text, "%lld", (long long)due_ms) > 0)
        headers[count++] = text_header(HEADER_DUE, due_text);
    if (priority != MESSAGE_NO_PRIORITY && snprintf(priority_text, sizeof priority_text, "%d", priority) > 0)
        headers[count++] = text_header(HEADER_PRIORITY, priority_text);
    batch_builder_add(&a->builder, 1, NULL, 0, body, body_size, headers, count);
}

struct array_batch array_log_build(struct array_log *a, enum batch_codec codec)
{
    struct bytes out = {0};
    struct batch_options options = {.codec = codec, .producer_id = -1};
    assert_int_equal(batch_builder_finish(&a->builder, &options, &out), 0);
    batch_builder_reset(&a->builder);
    batch_set_log_append_time(out.data, out.size, a->time_ms);
    batch_stamp(out.data, a->end_offset, 1);
    struct array_batch batch = {.bytes = slice_copy(out.data, out.size)};
    assert_int_equal(batch_header_decode(out.data, out.size, out.size, &batch.header), 0);
    bytes_close(&out);
    return batch;
}

struct array_batch array_log_append(struct array_log *a, enum batch_codec codec)
{
    struct array_batch batch = array_log_build(a, codec);
    a->batches = memory_realloc(a->batches, (a->count + 1) * sizeof *a->batches);
    a->batches[a->count++] = batch;
    a->end_offset = batch_next_offset(&batch.header);
    return batch;
}

void array_log_run(struct array_log *a, uint64_t duration_ms)
{
    sim_run_for(a->sim, duration_ms * 1000000);
}
