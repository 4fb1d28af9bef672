/* Buffers, batches and retries the audit events of one destination; see audit_queue.h. */
#include "node/security/audit_queue.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "schema/json_text.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FLUSH_DELAY_MS = 50,
    RETRY_DELAY_MAX_MS = 1000,
    SUMMARY_DELAY_MS = 1000,
    SUMMARIES_PER_CALL = 256, /* Limits the time on the event loop. */
};

struct entry {
    struct list node;
    struct audit_line line;
    struct audit_source *source; /* NULL for an event of the node. */
    uint64_t size;               /* Charged to the source. 0 for the report of its dropped events. */
};

struct lane {
    struct audit_queue *queue;
    struct list entries;
    struct audit_batch batch; /* The first entries. Its count is 0 until the next attempt. */
    bool is_writing;
    bool is_behind; /* The batch was full, so the next one need not wait for more lines. */
    struct env_timer timer;
    uint64_t retry_ms;       /* The last delay after a failure, or 0 after a success. */
    uint64_t stuck_since_ms; /* Valid if `retry_ms` is not 0. */
    bool has_logged;
};

struct audit_queue {
    struct env *env;
    struct logger *logger;
    enum audit_destination destination;
    struct audit_writer writer;
    struct audit_shares shares;
    struct lane lanes[AUDIT_LANES];
    struct list unreported; /* The sources with dropped events, the oldest first. */

    void (*drained)(void *data); /* NULL unless the queue is being drained. */
    void *drained_data;
    uint64_t drain_end_ms;

    uint64_t written, dropped, write_errors;
    struct metric metrics[3];
};

#define FOR_EACH_LANE(l, q) for (struct lane *l = (q)->lanes; l < (q)->lanes + AUDIT_LANES; l++)

static const char *destination_name(const struct audit_queue *q)
{
    static const char *const names[AUDIT_DESTINATIONS] = {"file", "syslog", "topic"};
    return names[q->destination];
}

static void remove_if_unused(struct audit_queue *q, struct audit_source *source)
{
    if (source->used == 0 && source->dropped == 0 && !source->is_reported)
        audit_shares_remove(&q->shares, source);
}

static void remove_first(struct lane *l)
{
    struct entry *e = LIST_ITEM(list_first(&l->entries), struct entry, node);
    if (e->source != NULL) {
        e->source->is_reported &= e->size != 0;
        audit_shares_release(&l->queue->shares, e->source, e->size);
        remove_if_unused(l->queue, e->source);
    }
    list_remove(&e->node);
    slice_unref(&e->line.text);
    free(e);
}

/* ---- writing ---- */

static void fill_batch(struct lane *l)
{
    size_t size = 0;
    LIST_FOR_EACH (node, &l->entries) {
        l->is_behind = l->batch.count == AUDIT_BATCH_LINES || size >= AUDIT_BATCH_BYTES;
        if (l->is_behind)
            break;
        const struct audit_line *line = &LIST_ITEM(node, struct entry, node)->line;
        l->batch.lines[l->batch.count++] = line;
        size += line->text.size;
    }
}

static void on_due(struct env_timer *timer);

static void schedule(struct lane *l, uint64_t delay_ms)
{
    if (l->queue->writer.write != NULL && !list_empty(&l->entries) && !l->is_writing &&
        !env_timer_running(&l->timer))
        env_timer_start(l->queue->env, &l->timer, delay_ms * NS_PER_MS, on_due);
}

static void on_due(struct env_timer *timer)
{
    struct lane *l = container_of(timer, struct lane, timer);
    struct audit_queue *q = l->queue;
    if (l->batch.lane == AUDIT_OVERFLOW && q->lanes[AUDIT_MAIN].retry_ms != 0 && q->drained == NULL) {
        schedule(l, RETRY_DELAY_MAX_MS);
        return;
    }
    if (l->batch.count == 0)
        fill_batch(l);
    l->is_writing = true;
    q->writer.write(q->writer.data, &l->batch);
}

static void note_failure(struct lane *l, bool has_progressed, int status)
{
    struct audit_queue *q = l->queue;
    if (l->retry_ms == 0 || has_progressed || status == ERR_NOT_PRIMARY)
        l->stuck_since_ms = env_now_ms(q->env);
    l->retry_ms = has_progressed ? 1 : min_u64(max_u64(2 * l->retry_ms, FLUSH_DELAY_MS), RETRY_DELAY_MAX_MS);
    if (env_now_ms(q->env) - l->stuck_since_ms < q->writer.patience_ms)
        return;
    q->write_errors++;
    if (!l->has_logged)
        LOG(q->logger, LOG_ERROR, "cannot write the audit log", "destination=%s error=%s",
            destination_name(q), error_name(status));
    l->has_logged = true;
}

static void end_drain_if_idle(struct audit_queue *q)
{
    void (*drained)(void *data) = q->drained;
    FOR_EACH_LANE (l, q)
        if (drained == NULL || l->is_writing || env_timer_running(&l->timer))
            return;
    q->drained = NULL;
    drained(q->drained_data);
}

void audit_batch_end(struct audit_batch *batch, size_t written, int status)
{
    struct lane *l = container_of(batch, struct lane, batch);
    struct audit_queue *q = l->queue;
    ASSERT(l->is_writing && (status == 0) == (written == batch->count));
    l->is_writing = false;
    if (env_sabotaged(q->env, SABOTAGE_AUDIT_NOT_RETRIED))
        written = batch->count;
    for (size_t i = 0; i < written; i++)
        remove_first(l);
    q->written += written;
    if (written > 0)
        batch->count = 0;
    if (status == 0) {
        l->retry_ms = 0;
        l->has_logged = false;
    } else if (q->writer.write != NULL) {
        note_failure(l, written > 0, status);
    }

    if (q->drained == NULL)
        schedule(l, l->retry_ms != 0 ? l->retry_ms : l->is_behind ? 0 : FLUSH_DELAY_MS);
    else if (written > 0 && env_now_ms(q->env) < q->drain_end_ms)
        schedule(l, 0);
    end_drain_if_idle(q);
}

void audit_queue_set_writer(struct audit_queue *q, struct audit_writer writer)
{
    q->writer = writer;
    FOR_EACH_LANE (l, q) {
        env_timer_stop(q->env, &l->timer);
        schedule(l, FLUSH_DELAY_MS);
    }
}

void audit_queue_drain(struct audit_queue *q, uint64_t timeout_ms, void (*drained)(void *data), void *data)
{
    q->drained = drained;
    q->drained_data = data;
    q->drain_end_ms = env_now_ms(q->env) + timeout_ms;
    FOR_EACH_LANE (l, q) {
        env_timer_stop(q->env, &l->timer);
        schedule(l, 0);
    }
    end_drain_if_idle(q);
}

/* ---- events ---- */

struct audit_source *audit_queue_reserve(struct audit_queue *q, const struct audit_origin *origin,
                                         uint64_t size)
{
    struct audit_source *source = audit_shares_find(&q->shares, origin);
    if (audit_shares_take(&q->shares, source, size))
        return source;
    remove_if_unused(q, source);
    return NULL;
}

void audit_queue_push(struct audit_queue *q, enum audit_lane lane, const struct audit_line *line,
                      struct audit_source *source, uint64_t size)
{
    struct entry *e = memory_alloc(sizeof(*e));
    *e = (struct entry){.line = *line, .source = source, .size = size};
    e->line.text = slice_ref(line->text);
    list_push(&q->lanes[lane].entries, &e->node);
    if (q->drained == NULL)
        schedule(&q->lanes[lane], FLUSH_DELAY_MS);
}

void audit_queue_drop(struct audit_queue *q, const struct audit_origin *origin, uint64_t count,
                      int64_t wall_ms)
{
    struct audit_source *source = audit_shares_find(&q->shares, origin);
    if (source->dropped == 0) {
        source->first_drop_ms = env_now_ms(q->env);
        source->first_drop_wall_ms = wall_ms;
    }
    if (list_empty(&source->node))
        list_push(&q->unreported, &source->node);
    source->dropped += count;
    q->dropped += count;
}

bool audit_queue_summarize(struct audit_queue *q, bool is_final, audit_summarize_fn *summarize, void *data)
{
    unsigned count = 0;
    for (struct list *node = list_first(&q->unreported); node != &q->unreported;) {
        struct audit_source *source = LIST_ITEM(node, struct audit_source, node);
        node = node->next;
        if (!is_final &&
            (count == SUMMARIES_PER_CALL || env_now_ms(q->env) - source->first_drop_ms < SUMMARY_DELAY_MS))
            break;
        if (!is_final && source->is_reported)
            continue;
        enum audit_lane lane;
        struct audit_line line = summarize(data, source, &lane);
        audit_queue_push(q, lane, &line, is_final ? NULL : source, 0);
        slice_unref(&line.text);
        list_remove(&source->node);
        source->dropped = 0;
        source->is_reported |= !is_final;
        remove_if_unused(q, source);
        count++;
    }
    return !list_empty(&q->unreported);
}

/* ---- across a restart ---- */

/* A saved line begins with these digits and a space. */
enum { SAVED_DESTINATION, SAVED_LANE, SAVED_LEVEL, SAVED_IN_BATCH, SAVED_DIGITS };

size_t audit_queue_save(const struct audit_queue *q, struct bytes *out)
{
    size_t count = 0;
    for (unsigned lane = 0; lane < AUDIT_LANES; lane++) {
        size_t position = 0;
        LIST_FOR_EACH (node, &q->lanes[lane].entries) {
            const struct audit_line *line = &LIST_ITEM(node, struct entry, node)->line;
            const char prefix[] = {(char)('0' + q->destination), (char)('0' + lane),
                                   (char)('0' + line->level),
                                   position++ < q->lanes[lane].batch.count ? '1' : '0', ' '};
            bytes_append(out, prefix, sizeof(prefix));
            bytes_append(out, line->text.data, line->text.size);
            bytes_put_u8(out, '\n');
        }
        count += position;
    }
    return count;
}

static bool restore_line(struct audit_queue *q, const unsigned char *saved, size_t size, int64_t wall_ms)
{
    if (size <= SAVED_DIGITS || size > AUDIT_BATCH_BYTES)
        return false;
    const unsigned lane = saved[SAVED_LANE] - (unsigned)'0', level = saved[SAVED_LEVEL] - (unsigned)'0';
    struct audit_line line = {slice_copy(saved + SAVED_DIGITS + 1, size - SAVED_DIGITS - 1), wall_ms, level};
    char *text = memcpy(memory_zalloc(line.text.size + 1), line.text.data, line.text.size);
    json_t *event = strlen(text) == line.text.size ? json_text_load_small(text, 0) : NULL;
    free(text);
    bool is_valid = json_is_object(event) && lane < AUDIT_LANES && level <= AUDIT_WARNING;
    if (is_valid) {
        struct lane *l = &q->lanes[lane];
        const struct entry *last =
            list_empty(&l->entries) ? NULL : LIST_ITEM(list_last(&l->entries), struct entry, node);
        bool continues_batch =
            last == NULL || (l->batch.count > 0 && l->batch.lines[l->batch.count - 1] == &last->line);
        audit_queue_push(q, lane, &line, NULL, 0);
        if (saved[SAVED_IN_BATCH] == '1' && continues_batch && l->batch.count < AUDIT_BATCH_LINES)
            l->batch.lines[l->batch.count++] = &LIST_ITEM(list_last(&l->entries), struct entry, node)->line;
    }
    json_decref(event);
    slice_unref(&line.text);
    return is_valid;
}

uint64_t audit_queue_restore(struct audit_queue *q, const struct bytes *saved, int64_t wall_ms)
{
    uint64_t used = 0, lost = 0;
    for (size_t at = 0, size; at < saved->size; at += size + 1) {
        const unsigned char *line = saved->data + at, *end = memchr(line, '\n', saved->size - at);
        size = end != NULL ? (size_t)(end - line) : saved->size - at;
        if (line[SAVED_DESTINATION] != '0' + q->destination)
            continue;
        used += size;
        lost += used > limit_value(q->env, LIMIT_AUDIT_BUFFER_BYTES) || !restore_line(q, line, size, wall_ms);
    }
    return lost;
}

/* ---- life cycle ---- */

struct audit_queue *audit_queue_create(struct env *env, struct logger *logger, struct metrics *metrics,
                                       enum audit_destination destination)
{
    struct audit_queue *q = memory_zalloc(sizeof(*q));
    char labels[32];
    q->env = env;
    q->logger = logger;
    q->destination = destination;
    audit_shares_init(&q->shares, env, LIMIT_AUDIT_BUFFER_BYTES, 0);
    list_init(&q->unreported);
    FOR_EACH_LANE (l, q) {
        l->queue = q;
        l->batch.lane = (enum audit_lane)(l - q->lanes);
        list_init(&l->entries);
    }
    snprintf(labels, sizeof(labels), "destination=\"%s\"", destination_name(q));
    metrics_add_counter(metrics, &q->metrics[0], "flotilla_audit_events_total",
                        "Events written to the audit log.", labels, &q->written);
    metrics_add_counter(metrics, &q->metrics[1], "flotilla_audit_events_dropped_total",
                        "Events omitted from the audit log because of its buffer or rate limit.", labels,
                        &q->dropped);
    metrics_add_counter(metrics, &q->metrics[2], "flotilla_audit_write_errors_total",
                        "Failed writes to the audit log. A failed write is retried.", labels,
                        &q->write_errors);
    return q;
}

void audit_queue_destroy(struct audit_queue *q)
{
    FOR_EACH_LANE (l, q) {
        ASSERT(!l->is_writing);
        env_timer_stop(q->env, &l->timer);
        while (!list_empty(&l->entries))
            remove_first(l);
    }
    audit_shares_clear(&q->shares);
    for (size_t i = 0; i < sizeof(q->metrics) / sizeof(q->metrics[0]); i++)
        metrics_remove(&q->metrics[i]);
    free(q);
}
