/* Decodes pages of keys and values; see decoder.h.
 *
 * A page is sorted into runs of items with the same schema. Each run takes one lookup on the event loop and
 * one job on a worker thread, so a page holds one compiled schema at a time, and can end between two runs. */
#include "node/service/schemas/decoder.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/schemas/decoding.h"
#include "node/env/decode_pool.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/operation.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"
#include "proto/arena.h"
#include "proto/contract.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "schema/json_text.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    PAGE_STEPS = 10 * 1000 * 1000,
    PAGE_TIMEOUT_MS = 5000,
    CATCH_UP_WAIT_MS = 1000,
};

#define REASON_BUSY      "the node is too busy to decode it; read it again later"
#define REASON_STOPPING  "the node is stopping; read it through another node"
#define REASON_PAGE_FULL "the limit on decoding for one response is reached; request fewer messages"

struct decoder {
    struct service *service;
    size_t pages;
    struct decoder_page *current; /* It has the turn. NULL only if none waits. */
    struct turn_queue waiting;
    unsigned overdue_catch_ups;
    struct env_task task;
    void (*stopped)(void *data); /* NULL unless the decoder is stopping. */
    void *stopped_data;
    uint64_t decoded, failed;
    struct metric decoded_metric, failed_metric;
};

/* A catch-up cannot be canceled, so it may outlive its page. */
struct page_catch_up {
    struct cluster_op op;
    struct env_timer timer;
    struct decoder *decoder;
    struct decoder_page *page; /* NULL once the catch-up is overdue. */
};

struct decoder_page {
    struct decoder *decoder;
    const struct session *session;
    struct decoder_req *req;
    struct turn turn;
    uint64_t deadline_ms;
    struct fair_hold input;
    bool has_caught_up;

    /* While the job runs, the following belongs to the worker thread. */
    struct decode_job job;
    struct schema_unit *unit;
    const struct schema_format *format;
    int64_t steps_left;
    size_t output_bytes;
    struct arena strings;
    size_t run_start, run_end, count;
    struct decoder_item *items[];
};

static const char *keep_text(struct decoder_page *p, const void *text, size_t size)
{
    char *copy = arena_strndup(&p->strings, text, size);
    ASSERT(copy != NULL);
    return copy;
}

static void fail_run(struct decoder_page *p, const char *reason)
{
    for (size_t i = p->run_start; i < p->run_end; i++)
        p->items[i]->error = reason;
}

/* ---- on the worker thread ---- */

static const char *explain(struct decoder_page *p, const char *context, const struct schema_problem *problem)
{
    char text[sizeof(*problem)];
    snprintf(text, sizeof(text), "%s%s%s", context, context[0] != '\0' ? ": " : "",
             error_describe(&problem->error));
    return keep_text(p, text, strlen(text));
}

/* Returns NULL, or the reason why the item has no JSON. */
static const char *convert(struct decoder_page *p, const void *schema, struct decoder_item *item,
                           struct bytes *json)
{
    if (item->is_truncated)
        return "only its beginning is available here; read it from its topic or queue";
    if (p->steps_left <= 0)
        return REASON_PAGE_FULL;
    if (p->format == schema_format_of(SCHEMA_JSON) &&
        json_text_exceeds(item->data, item->size, decode_pool_large_bytes(p->session->service->env)))
        return "its JSON needs more memory than memory-bytes allows; read it with the flotilla command";
    int64_t own_steps = schema_decoding_steps(item->size);
    int64_t steps = MIN(own_steps, p->steps_left);
    struct schema_work work;
    schema_work_init(&work, steps);
    int status = p->format->to_json(schema, item->data + SCHEMA_PREFIX_SIZE, item->size - SCHEMA_PREFIX_SIZE,
                                    json, &work);
    p->steps_left -= steps - MAX(work.steps_left, 0);
    if (status == ERR_TOO_LARGE && steps < own_steps)
        return REASON_PAGE_FULL;
    if (status != 0)
        return explain(p, work.problem.path, &work.problem);
    if (json->size > DECODER_OUTPUT_MAX)
        return "its JSON exceeds 4 MiB; read it with the flotilla command";
    if (json->size > DECODER_OUTPUT_MAX - p->output_bytes)
        return REASON_PAGE_FULL;
    p->output_bytes += json->size;
    item->json = keep_text(p, json->data, json->size);
    return NULL;
}

static void convert_run(struct decode_job *job)
{
    struct decoder_page *p = container_of(job, struct decoder_page, job);
    job->needs_more = schema_unit_compile_memory(p->unit) > job->max_bytes;
    for (size_t i = p->run_start; i < p->run_end && !job->needs_more; i++)
        job->needs_more = json_text_exceeds(p->items[i]->data, p->items[i]->size, job->max_bytes);
    if (job->needs_more)
        return;
    struct schema_problem problem;
    const void *schema = schema_unit_compile(p->unit, &problem);
    if (schema == NULL) {
        fail_run(p, explain(p, "cannot compile the schema", &problem));
        return;
    }
    struct bytes json;
    bytes_init(&json);
    for (size_t i = p->run_start; i < p->run_end; i++) {
        bytes_clear(&json);
        p->items[i]->error = convert(p, schema, p->items[i], &json);
    }
    bytes_close(&json);
}

/* ---- runs ---- */

static int compare_runs(const struct decoder_item *a, const struct decoder_item *b)
{
    return a->id != b->id ? (a->id > b->id) - (a->id < b->id)
                          : strcmp(a->preferred_subject, b->preferred_subject);
}

/* Keeps the caller's order within a run, so that a limit affects the last items. */
static int compare_items(const void *a, const void *b)
{
    const struct decoder_item *x = *(struct decoder_item *const *)a, *y = *(struct decoder_item *const *)b;
    int order = compare_runs(x, y);
    return order != 0 ? order : (x > y) - (x < y);
}

/* Returns false after the last run. */
static bool select_next_run(struct decoder_page *p)
{
    p->run_start = p->run_end;
    while (p->run_end < p->count && compare_runs(p->items[p->run_start], p->items[p->run_end]) == 0)
        p->run_end++;
    return p->run_start < p->count;
}

/* Returns NULL, or the reason why the run cannot be decoded regardless of the session's rights. */
static const char *check_run(const struct decoder_page *p)
{
    const struct service *s = p->decoder->service;
    if (p->decoder->stopped != NULL)
        return REASON_STOPPING;
    if (p->req->async.is_canceled)
        return "the request was canceled";
    if (env_now_ms(s->env) > p->deadline_ms)
        return REASON_BUSY;
    if (metadata_schema(view_metadata(s), p->items[p->run_start]->id) != NULL)
        return NULL;
    return p->has_caught_up ? "the registry has no schema with this id"
                            : "this node has no schema with this id, and cannot reach the controller";
}

/* Sets the page's unit and returns NULL, or returns the reason why there is none. */
static const char *look_up_run(struct decoder_page *p)
{
    const struct service *s = p->decoder->service;
    const struct decoder_item *first = p->items[p->run_start];
    struct schema_use use;
    if (!schema_find_readable_use(p->session, first->id, first->preferred_subject, &use))
        return "the user lacks the right to read a subject that has this schema";
    const char *subject = keep_text(p, use.subject, strlen(use.subject));
    p->format = schema_format_of(use.version->schema->type);
    for (size_t i = p->run_start; i < p->run_end; i++) {
        p->items[i]->format = p->format->name;
        p->items[i]->subject = subject;
        p->items[i]->version = use.version->version;
    }
    p->unit = schema_compiler_get(s->schema_compiler, view_metadata(s), use.version->schema);
    return p->unit != NULL ? NULL : "the schema and its references are too large";
}

/* ---- turns ---- */

static void take_turn(struct env_task *task);

static void schedule(struct decoder *d)
{
    env_defer(d->service->env, &d->task, take_turn);
}

static void pass_turn(struct decoder *d)
{
    d->current =
        d->waiting.size > 0 ? container_of(turn_queue_pop(&d->waiting), struct decoder_page, turn) : NULL;
    if (d->current != NULL)
        schedule(d);
}

static void on_run_converted(struct decode_job *job)
{
    struct decoder_page *p = container_of(job, struct decoder_page, job);
    schema_unit_unref(p->unit);
    schedule(p->decoder);
}

static void finish(struct decoder_page *p)
{
    struct decoder *d = p->decoder;
    for (size_t i = 0; i < p->count; i++) {
        d->decoded += p->items[i]->json != NULL;
        d->failed += p->items[i]->json == NULL;
    }
    async_complete(&p->req->async, 0);
    d->pages--;
    fair_hold_close(&p->input);
    arena_close(&p->strings);
    free(p);
    pass_turn(d);
    if (d->pages == 0 && d->stopped != NULL)
        d->stopped(d->stopped_data);
}

/* Performs at most one lookup, because a lookup may check the rights on many subjects. */
static void take_turn(struct env_task *task)
{
    struct decoder *d = container_of(task, struct decoder, task);
    struct decoder_page *p = d->current;
    const char *reason;
    while (select_next_run(p) && (reason = check_run(p)) != NULL)
        fail_run(p, reason);
    if (p->run_start == p->count) {
        finish(p);
    } else if ((reason = look_up_run(p)) != NULL) {
        fail_run(p, reason);
        schedule(d);
    } else {
        decode_job_start(d->service->env, &p->job, turn_owner_of(p->session->account), convert_run,
                         on_run_converted);
    }
}

static void await_turn(struct decoder_page *p)
{
    turn_queue_push(&p->decoder->waiting, &p->turn, turn_owner_of(p->session->account), 0, 1);
    if (p->decoder->current == NULL)
        pass_turn(p->decoder);
}

/* ---- unknown ids ---- */

static void on_caught_up(struct cluster_op *op)
{
    struct page_catch_up *c = container_of(op, struct page_catch_up, op);
    if (c->page != NULL) {
        env_timer_stop(c->decoder->service->env, &c->timer);
        c->page->has_caught_up = op->status == 0;
        await_turn(c->page);
    } else {
        c->decoder->overdue_catch_ups--;
    }
    free(c);
}

static void on_catch_up_overdue(struct env_timer *timer)
{
    struct page_catch_up *c = container_of(timer, struct page_catch_up, timer);
    c->decoder->overdue_catch_ups++;
    await_turn(c->page);
    c->page = NULL;
}

static void catch_up(struct decoder_page *p)
{
    struct page_catch_up *c = memory_alloc(sizeof(*c));
    *c = (struct page_catch_up){.decoder = p->decoder, .page = p};
    env_timer_start(p->decoder->service->env, &c->timer, CATCH_UP_WAIT_MS * NS_PER_MS, on_catch_up_overdue);
    cluster_catch_up(p->decoder->service->cluster, &c->op, on_caught_up);
}

static bool has_unknown_id(const struct decoder_page *p)
{
    for (size_t i = 0; i < p->count; i++)
        if (metadata_schema(view_metadata(p->decoder->service), p->items[i]->id) == NULL)
            return true;
    return false;
}

/* ---- the interface ---- */

void decoder_preferred_subject(const struct service *s, const char *vhost, const char *name, const char *part,
                               char subject[DECODER_SUBJECT_SIZE])
{
    const struct metadata *m = view_metadata(s);
    const struct queue_meta *queue = vhost != NULL ? metadata_queue(m, vhost, name) : NULL;
    const struct topic_meta *topic = vhost == NULL ? metadata_topic(m, name) : NULL;
    if (queue != NULL) /* Only an attached queue has a public topic. */
        topic = metadata_public_topic_by_id(m, queue->topic_id);
    bool is_key = strcmp(part, "key") == 0;
    const char *chosen = NULL;
    if (topic != NULL)
        chosen = settings_get(&topic->settings, is_key ? "key.schema.subject" : "value.schema.subject");
    else if (queue != NULL && !is_key)
        chosen = queue->settings.schema_subject;
    if (chosen != NULL && chosen[0] != '\0')
        snprintf(subject, DECODER_SUBJECT_SIZE, "%s", chosen);
    else
        snprintf(subject, DECODER_SUBJECT_SIZE, "%s-%s", topic != NULL ? topic->name : name, part);
}

ASYNC_DEFINE_DELIVER(deliver, struct decoder_req)

bool decoder_start(const struct session *session, struct decoder_req *req, struct decoder_item *items,
                   size_t count, void (*cb)(struct decoder_req *req, int status))
{
    static const struct async_type type = {.deliver = deliver};
    struct decoder *d = session->service->decoder;
    struct fair_hold input = {0};
    size_t bytes = 0,
           least = sessions_pool(&d->service->sessions, POOL_DECODER_BYTES)->capacity / DECODER_PAGES_MAX;
    for (size_t i = 0; i < count; i++)
        bytes += items[i].size;
    bool is_full =
        d->stopped == NULL && !session_take(session, POOL_DECODER_BYTES, MAX(bytes, least), &input);
    const char *rejection = d->stopped != NULL ? REASON_STOPPING : is_full ? REASON_BUSY : NULL;
    for (size_t i = 0; i < count; i++) {
        items[i].id = schema_prefix_id(items[i].data, items[i].size);
        items[i].error = rejection;
    }
    if (rejection != NULL) {
        d->failed += count;
        return false;
    }
    req->cb = cb;
    async_begin(&req->async, &type, d->service->env);
    struct decoder_page *p = memory_alloc(sizeof(*p) + count * sizeof(*p->items));
    *p = (struct decoder_page){.decoder = d,
                               .session = session,
                               .input = input,
                               .req = req,
                               .deadline_ms = env_now_ms(d->service->env) + PAGE_TIMEOUT_MS,
                               .steps_left = PAGE_STEPS,
                               .count = count};
    arena_init(&p->strings, SIZE_MAX);
    for (size_t i = 0; i < count; i++)
        p->items[i] = &items[i];
    qsort(p->items, count, sizeof(*p->items), compare_items);
    d->pages++;
    /* Any binary data can resemble a prefix, so a missing controller must not delay every read of it. */
    if (d->overdue_catch_ups == 0 && has_unknown_id(p))
        catch_up(p);
    else
        await_turn(p);
    async_submitted(&req->async);
    return true;
}

struct decoder *decoder_create(struct service *s)
{
    struct decoder *d = memory_zalloc(sizeof(*d));
    d->service = s;
    metrics_add_counter(s->metrics, &d->decoded_metric, "flotilla_schema_decoded_total",
                        "Keys and values that were converted to JSON for the HTTP API.", "", &d->decoded);
    metrics_add_counter(s->metrics, &d->failed_metric, "flotilla_schema_decode_failures_total",
                        "Keys and values with a schema id that were not converted.", "", &d->failed);
    return d;
}

void decoder_stop(struct decoder *d, void (*stopped)(void *data), void *data)
{
    d->stopped = stopped;
    d->stopped_data = data;
    if (d->pages == 0)
        stopped(data);
}

void decoder_destroy(struct decoder *d)
{
    ASSERT(d->pages == 0 && d->overdue_catch_ups == 0);
    turn_queue_close(&d->waiting);
    metrics_remove(&d->decoded_metric);
    metrics_remove(&d->failed_metric);
    free(d);
}
