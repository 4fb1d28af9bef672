/* Builds batches from the source's records, and keeps a window of them in flight; see copier.h. */
#include "client/cli/migrate/kafka/copier.h"

#include "client/cli/migrate/kafka/reader.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <signal.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
    BATCH_BYTES = 256 << 10,
    WINDOW_BYTES = 16 << 20,
    REQUEST_BYTES = 8 << 10, /* What a request counts beyond its batch, which limits their number. */
    TEND_INTERVAL_MS = 50,
    SPAN_MAX = INT32_MAX, /* The offsets of one batch. */
};

struct copier_stream {
    struct copier_stream *next;
    struct copier *copier;
    struct copier_job job;
    bool is_reading;
    int64_t sent_end; /* Where the next batch begins. */
    int64_t read_end; /* The offset after the last record that was read, or a later one without records. */
    /* The lock protects these three. */
    bool has_job; /* Only the copier's thread may then change the fields above. */
    size_t in_flight;
    int status; /* The first failure of the job. */
};

struct copier {
    const struct migration *migration;
    pthread_t thread;
    struct kafka_reader *reader;
    /* librdkafka delivers long runs from one partition, so one open batch suffices. */
    struct copier_stream *open;
    struct batch_builder builder;
    bool is_append_time;
    int64_t append_time_ms;

    pthread_mutex_t lock; /* Protects the remaining fields. */
    pthread_cond_t completed;
    struct copier_stream *streams; /* A stream is only ever added, at the head. */
    size_t window_bytes;
    uint64_t stored_bytes;
    bool is_stopping, has_failed;
    struct kafka_error failure;
};

/* The caller holds the lock. */
static void note_failure(struct copier *c, const struct kafka_error *e)
{
    if (!c->has_failed || !c->failure.is_permanent)
        c->failure = *e;
    c->has_failed = true;
    c->is_stopping |= e->is_permanent;
}

static void report(struct copier *c, const struct kafka_error *e)
{
    pthread_mutex_lock(&c->lock);
    note_failure(c, e);
    pthread_mutex_unlock(&c->lock);
}

/* ---- sending ---- */

static void on_copied(void *data, size_t size, int status, const char *message)
{
    struct copier_stream *s = data;
    struct copier *c = s->copier;
    pthread_mutex_lock(&c->lock);
    if (status == 0) {
        c->stored_bytes += size;
    } else if (s->status == 0 && (s->status = status) != ERR_CONFLICT && status != ERR_INVALID_CONFIG) {
        struct kafka_error e;
        kafka_fail(&e, "cannot copy to %s/%u: %s", s->job.partition.topic, s->job.partition.index, message);
        /* A node may not have learned of a new partition yet. */
        e.is_permanent = error_class_of(status) == ERROR_BAD_ARGUMENT && status != ERR_UNKNOWN_PARTITION;
        note_failure(c, &e);
    }
    s->in_flight--;
    c->window_bytes -= size + REQUEST_BYTES;
    pthread_cond_signal(&c->completed);
    pthread_mutex_unlock(&c->lock);
}

/* Sends the builder's records, if any, as the batch of the offsets up to `end`. */
static void send_batch(struct copier *c, struct copier_stream *s, int64_t end)
{
    struct bytes batch = {0};
    int rc = batch_builder_finish_copy(&c->builder, s->sent_end, (int32_t)(end - s->sent_end), s->job.codec,
                                       c->is_append_time, &batch);
    batch_builder_reset(&c->builder);
    s->sent_end = end;
    pthread_mutex_lock(&c->lock);
    while (c->window_bytes >= WINDOW_BYTES)
        pthread_cond_wait(&c->completed, &c->lock);
    bool is_wanted = s->status == 0;
    if (is_wanted) {
        s->in_flight++;
        c->window_bytes += batch.size + REQUEST_BYTES;
    }
    pthread_mutex_unlock(&c->lock);
    if (is_wanted && rc == 0)
        target_copy(c->migration, s->job.partition, &batch, on_copied, s);
    else if (is_wanted)
        on_copied(s, batch.size, rc, error_text(rc));
    bytes_close(&batch);
}

static void flush(struct copier *c)
{
    if (c->open != NULL)
        send_batch(c, c->open, c->open->read_end);
    c->open = NULL;
}

/* Sends batches without records until at most `left` offsets remain before `offset`. */
static void skip(struct copier *c, struct copier_stream *s, int64_t offset, int64_t left)
{
    while (offset - s->sent_end > left)
        send_batch(c, s, MIN(offset, s->sent_end + SPAN_MAX));
}

static bool fits_open_batch(const struct copier *c, const struct copier_stream *s,
                            const struct kafka_read *read)
{
    const struct record *r = &read->record;
    size_t size = batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count);
    /* All records of a batch share its log append time. */
    return c->open == s && r->offset - s->sent_end < SPAN_MAX && read->is_append_time == c->is_append_time &&
           (!c->is_append_time || r->timestamp_ms == c->append_time_ms) &&
           batch_builder_size(&c->builder) + size <= MIN(s->job.batch_bytes_max, BATCH_BYTES);
}

static void end_job(struct copier *c, struct copier_stream *s)
{
    flush(c);
    kafka_reader_stop(c->reader, s->job.partition.topic, s->job.partition.index);
    s->is_reading = false;
    pthread_mutex_lock(&c->lock);
    s->has_job = false;
    pthread_mutex_unlock(&c->lock);
}

/* A gap before a record becomes part of the record's batch, because some clients mishandle empty batches. */
static void add_record(struct copier *c, struct copier_stream *s, const struct kafka_read *read)
{
    const int64_t offset = read->record.offset;
    if (!fits_open_batch(c, s, read)) {
        flush(c);
        skip(c, s, offset, SPAN_MAX - 1);
        c->open = s;
        c->is_append_time = read->is_append_time;
        c->append_time_ms = read->record.timestamp_ms;
    }
    batch_builder_add_at(&c->builder, (int32_t)(offset - s->sent_end), &read->record);
    s->read_end = offset + 1;
}

static void accept_read(struct copier *c, const struct kafka_read *read)
{
    struct copier_stream *s = read->data;
    if (s->job.broker < 0)
        s->job.broker = read->broker;
    /* The source has gone back, or has a new leader, which an unclean election leaves with another log. */
    if (read->record.offset < s->read_end || (!read->is_end && read->broker != s->job.broker)) {
        copier_cancel(s);
        end_job(c, s);
        return;
    }
    if (read->is_end) {
        flush(c);
        skip(c, s, s->read_end = read->record.offset, 0);
    } else {
        add_record(c, s, read);
    }
    if (s->read_end >= s->job.source_end)
        end_job(c, s);
}

/* ---- the thread ---- */

static void start_reading(struct copier *c, struct copier_stream *s)
{
    s->read_end = s->sent_end = s->job.target_end;
    s->is_reading = true;
    kafka_reader_start(c->reader, s->job.partition.topic, s->job.partition.index,
                       MAX(s->sent_end, s->job.source_start), s);
}

/* Starts new jobs, and ends those that have failed. Returns false if the thread must end. */
static bool tend(struct copier *c)
{
    pthread_mutex_lock(&c->lock);
    for (struct copier_stream *s = c->streams; s != NULL && !c->is_stopping; s = s->next) {
        const bool has_failed = s->status != 0;
        if (!s->has_job || (s->is_reading && !has_failed))
            continue;
        pthread_mutex_unlock(&c->lock);
        if (has_failed)
            end_job(c, s);
        else
            start_reading(c, s);
        pthread_mutex_lock(&c->lock);
    }
    bool continues = !c->is_stopping;
    pthread_mutex_unlock(&c->lock);
    return continues;
}

static void *copy_records(void *data)
{
    struct copier *c = data;
    struct kafka_error e;
    while (tend(c)) {
        const uint64_t until_ns = cli_now_ns() + TEND_INTERVAL_MS * NS_PER_MS;
        for (int got = 0; got >= 0 && cli_now_ns() < until_ns;) {
            struct kafka_read read;
            got = kafka_reader_poll(c->reader, c->open != NULL ? 0 : TEND_INTERVAL_MS, &read, &e);
            if (got > 0)
                accept_read(c, &read);
            else
                flush(c);
            if (got < 0)
                report(c, &e);
        }
    }
    return NULL;
}

/* ---- the interface ---- */

struct copier *copier_create(const struct migration *m, struct kafka_error *e)
{
    struct kafka_reader *reader = kafka_reader_create(m, false, e);
    if (reader == NULL)
        return NULL;
    struct copier *c = memory_alloc(sizeof(*c));
    *c = (struct copier){.migration = m,
                         .reader = reader,
                         .lock = PTHREAD_MUTEX_INITIALIZER,
                         .completed = PTHREAD_COND_INITIALIZER};
    batch_builder_init(&c->builder);
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    int rc = pthread_create(&c->thread, NULL, copy_records, c);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    if (rc == 0)
        return c;
    kafka_give_up(e, "cannot start a thread: %s", error_text(error_from_errno(rc)));
    kafka_reader_destroy(reader);
    free(c);
    return NULL;
}

void copier_destroy(struct copier *c)
{
    if (c == NULL)
        return;
    pthread_mutex_lock(&c->lock);
    c->is_stopping = true;
    pthread_mutex_unlock(&c->lock);
    pthread_join(c->thread, NULL);
    pthread_mutex_lock(&c->lock);
    while (c->window_bytes > 0)
        pthread_cond_wait(&c->completed, &c->lock);
    pthread_mutex_unlock(&c->lock);
    kafka_reader_destroy(c->reader);
    batch_builder_close(&c->builder);
    for (struct copier_stream *s; (s = c->streams) != NULL; free(s))
        c->streams = s->next;
    free(c);
}

struct copier_stream *copier_add_stream(struct copier *c)
{
    struct copier_stream *s = memory_alloc(sizeof(*s));
    pthread_mutex_lock(&c->lock);
    *s = (struct copier_stream){.next = c->streams, .copier = c};
    c->streams = s;
    pthread_mutex_unlock(&c->lock);
    return s;
}

void copier_start(struct copier_stream *s, const struct copier_job *job)
{
    pthread_mutex_lock(&s->copier->lock);
    s->job = *job;
    s->has_job = job->target_end < job->source_end;
    s->status = 0;
    pthread_mutex_unlock(&s->copier->lock);
}

void copier_cancel(struct copier_stream *s)
{
    if (s == NULL)
        return;
    pthread_mutex_lock(&s->copier->lock);
    s->status = ERR_CANCELED;
    pthread_mutex_unlock(&s->copier->lock);
}

enum copier_state copier_state(struct copier_stream *s)
{
    if (s == NULL)
        return COPIER_DONE;
    pthread_mutex_lock(&s->copier->lock);
    const enum copier_state state = s->has_job || s->in_flight > 0 ? COPIER_BUSY
                                    : s->status != 0               ? COPIER_FAILED
                                                                   : COPIER_DONE;
    pthread_mutex_unlock(&s->copier->lock);
    return state;
}

uint64_t copier_bytes(struct copier *c)
{
    pthread_mutex_lock(&c->lock);
    uint64_t bytes = c->stored_bytes;
    pthread_mutex_unlock(&c->lock);
    return bytes;
}

bool copier_check(struct copier *c, struct kafka_error *e)
{
    pthread_mutex_lock(&c->lock);
    bool has_failed = c->has_failed;
    if (has_failed)
        *e = c->failure;
    c->has_failed = has_failed && c->failure.is_permanent;
    pthread_mutex_unlock(&c->lock);
    return !has_failed;
}
