/* Lists a queue with queue_scan, and applies the selector on this node; see browser.h. */
#include "node/frontend/common/destinations/browser.h"
#include "node/selector/positioned.h"
#include "node/selector/selector.h"
#include "node/service/data/record_copy.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { PAGE_MESSAGES_DEFAULT = 64, PAGE_MESSAGES_MAX = 256, QUEUE_CHECK_MS = 500, OUTPUT_RETRY_MS = 50 };
enum { SCAN_BYTES = 2048 }; /* The memory of a pending scan, here and in the leader. */
static const uint64_t time_slice_ns = NS_PER_MS;

struct listed_message {
    struct list node;
    size_t size_bytes;
    struct delivery delivery;
    struct record_header memory[];
};

struct browser {
    struct message_source source;
    const struct session *session;
    struct browser_options options;
    struct selector *selector;
    struct list page;
    struct inspect_req req;
    struct scan scan;
    /* The first message that the last scan could neither keep nor deliver. The size is 0 if there was none.
     */
    int64_t dropped_offset;
    size_t dropped_bytes;
    size_t unsettled;
    uint64_t cost_ns; /* Of the selector, since the last pause. */
    struct env_timer timer, queue_check;
    struct error *failure; /* The first one, or NULL. */
    bool is_scanning, is_complete, has_ended;
    bool is_closed, is_in_callback; /* A closed browser is freed when neither a scan nor a callback runs. */
};

static void record_failure(struct browser *b, const struct error *error)
{
    if (b->failure == NULL)
        b->failure = error_clone(error);
}

ERROR_FORMAT(3) static void fail(struct browser *b, int status, const char *format, ...)
{
    struct error error;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&error, status, format, arguments);
    va_end(arguments);
    record_failure(b, &error);
}

/* The owner may close the browser in the callback, so it gets a copy of the failure. */
static void report_end(struct browser *b)
{
    struct error error;
    if (b->failure != NULL)
        error_copy(&error, b->failure);
    else
        error_clear(&error);

    b->has_ended = true;
    b->options.ended(b->options.data, error.code, error_describe(&error));
}

static struct listed_message *take_first(struct browser *b)
{
    struct listed_message *m = LIST_ITEM(list_first(&b->page), struct listed_message, node);
    list_remove(&m->node);
    fair_hold_set(&b->source.read_ahead, b->source.read_ahead.amount - m->size_bytes);
    return m;
}

static void free_if_idle(struct browser *b)
{
    if (b->is_scanning || b->is_in_callback)
        return;
    while (!list_empty(&b->page))
        free(take_first(b));
    env_timer_stop(b->source.env, &b->timer);
    selector_destroy(b->selector);
    free(b->failure);
    free(b);
}

static void advance(struct env_timer *timer);

static bool may_deliver(struct browser *b, size_t size_bytes)
{
    return !b->is_closed && b->failure == NULL && source_may_deliver(&b->source) &&
           b->cost_ns < time_slice_ns && source_count_unsettled(&b->source, b->unsettled) > 0 &&
           session_may_output(b->session, size_bytes);
}

static void offer(struct browser *b, const struct delivery *delivery)
{
    const struct record *record = &delivery->record;
    const struct shown_position position = {b->options.queue_id, delivery->ref.partition,
                                            delivery->ref.offset};
    uint64_t cost = b->selector != NULL ? selector_cost(b->selector, record_sizes_of(record)) : 0;
    b->cost_ns += cost;
    if (cost > ROUTING_COST_MAX) {
        fail(b, ERR_TOO_LARGE,
             "the selector takes too long for a message with %zu headers; use a simpler one",
             record->header_count);
    } else if (b->selector == NULL || selector_matches_at(b->selector, record, &position)) {
        b->source.credit -= b->source.has_credit;
        b->unsettled += b->options.awaits_settlements;
        b->is_in_callback = true;
        b->options.deliver(b->options.data, delivery);
        b->is_in_callback = false;
    }
}

static void on_listed(struct inspect_req *req, const struct scanned_message *message)
{
    struct browser *b = req->data;
    /* A ready message with a time has expired. */
    if (message->state != MESSAGE_READY || message->due_ms != 0 || b->dropped_bytes > 0)
        return;
    struct fair_hold *hold = &b->source.read_ahead;
    struct delivery delivery = {message->ref, message->failures, .record = message->record};
    delivery.ref.delivery++; /* It is shown as its next consumer would get it. */
    size_t size = sizeof(struct listed_message) + record_copy_size(&message->record);
    if (list_empty(&b->page) && may_deliver(b, size)) {
        offer(b, &delivery);
    } else if (fair_hold_admits(hold, size)) {
        fair_hold_set(hold, hold->amount + size);
        struct listed_message *m = memory_alloc(size);
        m->size_bytes = size;
        m->delivery = delivery;
        m->delivery.record = record_copy(&message->record, m->memory);
        list_push(&b->page, &m->node);
    } else {
        b->dropped_offset = message->ref.offset;
        b->dropped_bytes = size;
    }
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct browser *b = req->data;
    b->is_scanning = false;
    if (status != 0)
        record_failure(b, req->error);

    b->is_complete = req->is_complete && b->dropped_bytes == 0;
    if (b->dropped_bytes == 0) {
        b->scan.cursor = req->cursor;
    } else {
        b->scan.cursor.offset = b->dropped_offset;
        b->scan.cursor.end_offset = req->end_offset;
    }
    if (b->is_closed)
        free_if_idle(b);
    else
        advance(&b->timer);
}

static void deliver_page(struct browser *b)
{
    while (!list_empty(&b->page) &&
           may_deliver(b, LIST_ITEM(list_first(&b->page), struct listed_message, node)->size_bytes)) {
        struct listed_message *m = take_first(b);
        offer(b, &m->delivery);
        free(m);
    }
}

/* A browser that cannot deliver still reads one message, to detect the end of the queue. */
static uint32_t page_size(const struct message_source *s)
{
    if (!source_may_deliver(s))
        return 1;
    return s->has_credit ? (uint32_t)min_u64(s->credit, PAGE_MESSAGES_MAX) : PAGE_MESSAGES_DEFAULT;
}

static void wake(struct message_source *s)
{
    struct browser *b = container_of(s, struct browser, source);
    if (!env_timer_running(&b->timer))
        env_timer_start(s->env, &b->timer, 0, advance);
}

/* A page can wait for credit long after its scan. */
static void check_access(struct browser *b)
{
    const struct queue_meta *q = view_opened_queue(b->session->service, b->options.queue_id);
    int status = q != NULL ? authorize_queue(b->session, NULL, ACL_READ, q->vhost, q->name) : 0;
    if (status != 0)
        fail(b, status, "the user may no longer read queue '%.200s'", q->name);
}

static void advance(struct env_timer *timer)
{
    struct browser *b = container_of(timer, struct browser, timer);
    if (b->is_scanning)
        return;
    if (b->failure == NULL && !b->is_closed && !list_empty(&b->page) && !b->session->service->is_stopped)
        check_access(b);
    deliver_page(b);

    uint64_t pause_ns = b->cost_ns >= time_slice_ns ? b->cost_ns : 0;
    b->cost_ns = 0;
    if (b->failure == NULL) {
        b->is_in_callback = true;
        source_advance_drain(&b->source, b->is_complete && list_empty(&b->page));
        b->is_in_callback = false;
    }

    if (b->is_closed) {
        free_if_idle(b);
        return;
    }
    if (b->has_ended)
        return;
    if (b->failure != NULL || (b->is_complete && list_empty(&b->page))) {
        report_end(b);
    } else if (pause_ns > 0) {
        env_timer_start(b->source.env, &b->timer, pause_ns, advance);
    } else if (list_empty(&b->page) && (b->dropped_bytes == 0 || may_deliver(b, b->dropped_bytes))) {
        b->dropped_bytes = 0;
        b->is_scanning = true;
        b->scan.max_messages = page_size(&b->source);
        queue_scan(b->session, &b->req, b->options.queue_id, &b->scan, on_scanned);
    } else if (source_may_deliver(&b->source)) {
        env_timer_start(b->source.env, &b->timer, OUTPUT_RETRY_MS * NS_PER_MS, advance);
    }
}

/* A browser that has no credit, or has shown all messages, runs no scan that would report the deletion. */
static void check_queue(struct env_timer *timer)
{
    struct browser *b = container_of(timer, struct browser, queue_check);
    const struct service *s = b->session->service;
    if (b->failure != NULL || s->is_stopped)
        return;
    if (b->is_scanning || view_opened_queue(s, b->options.queue_id) != NULL) {
        env_timer_start(b->source.env, timer, QUEUE_CHECK_MS * NS_PER_MS, check_queue);
        return;
    }

    fail(b, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
    report_end(b);
}

static int settle(struct message_source *s, struct message_ref ref, enum message_outcome outcome)
{
    struct browser *b = container_of(s, struct browser, source);
    (void)ref, (void)outcome;
    if (b->unsettled > 0)
        (void)source_count_unsettled(s, --b->unsettled);
    return 0;
}

static bool close_source(struct message_source *s, struct source_req *req, source_cb cb)
{
    struct browser *b = container_of(s, struct browser, source);
    (void)req, (void)cb;
    b->is_closed = true;
    env_timer_stop(s->env, &b->queue_check);
    async_cancel(&b->req.async);
    source_release(s);
    free_if_idle(b);
    return false;
}

static const struct source_type browser_type = {.wake = wake, .settle = settle, .close = close_source};

struct message_source *browser_open(const struct session *session, const struct browser_options *options)
{
    struct error error;
    struct browser *b = memory_zalloc(sizeof *b);
    b->session = session;
    b->source = (struct message_source){&browser_type, session->service->env, options->data,
                                        .has_credit = options->has_credit};
    b->options = *options;
    b->req.data = b;
    b->scan = (struct scan){SCAN_LIST, .each = on_listed};
    list_init(&b->page);

    if (options->selector != NULL &&
        selector_compile_as(SELECTOR_JMS, options->selector, &b->selector, &error) != 0)
        record_failure(b, &error);
    const char *denial =
        source_admit(&b->source, session, sizeof *b + SCAN_BYTES + selector_memory_bytes(b->selector));
    if (denial != NULL)
        fail(b, ERR_OVERLOADED, "%s", denial);

    wake(&b->source);
    env_timer_start(b->source.env, &b->queue_check, QUEUE_CHECK_MS * NS_PER_MS, check_queue);
    return &b->source;
}
