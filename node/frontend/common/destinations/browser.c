/* Lists a queue with queue_scan, and applies the selector on this node; see browser.h. */
#include "node/frontend/common/destinations/browser.h"
#include "node/selector/selector.h"
#include "node/service/data/record_copy.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { PAGE_MESSAGES_DEFAULT = 64, PAGE_MESSAGES_MAX = 256, QUEUE_CHECK_MS = 500 };
static const uint64_t time_slice_ns = NS_PER_MS;

struct listed_message {
    struct list node;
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
    struct env_timer timer, queue_check;
    int status;
    bool is_scanning, is_complete, has_ended;
    bool is_closed, is_in_callback; /* A closed browser is freed when neither a scan nor a callback runs. */
};

static struct listed_message *take_first(struct browser *b)
{
    struct listed_message *m = LIST_ITEM(list_first(&b->page), struct listed_message, node);
    list_remove(&m->node);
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
    free(b);
}

static void advance(struct env_timer *timer);

static void on_listed(struct inspect_req *req, const struct scanned_message *message)
{
    struct browser *b = req->data;
    if (message->state != MESSAGE_READY || message->due_ms != 0) /* A ready one with a time has expired. */
        return;
    struct listed_message *m = memory_alloc(sizeof *m + record_copy_size(&message->record));
    m->delivery = (struct delivery){message->ref, message->failures,
                                    .record = record_copy(&message->record, m->memory)};
    m->delivery.ref.delivery++; /* It is shown as its next consumer would get it. */
    list_push(&b->page, &m->node);
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct browser *b = req->data;
    b->is_scanning = false;
    b->status = status;
    b->is_complete = req->is_complete;
    b->scan.cursor = req->cursor;
    if (b->is_closed)
        free_if_idle(b);
    else
        advance(&b->timer);
}

/* Returns the estimated nanoseconds of the selector. */
static uint64_t deliver_first(struct browser *b)
{
    struct listed_message *m = take_first(b);
    const struct record *record = &m->delivery.record;
    uint64_t cost = b->selector != NULL ? selector_cost(b->selector, record_sizes_of(record)) : 0;
    if (cost > ROUTING_COST_MAX) {
        b->status = ERR_TOO_LARGE;
        snprintf(b->req.text, sizeof b->req.text,
                 "the selector takes too long for a message with %zu headers; use a simpler one",
                 record->header_count);
    } else if (b->selector == NULL || selector_matches(b->selector, record)) {
        b->source.credit -= b->source.has_credit;
        b->is_in_callback = true;
        b->options.deliver(b->options.data, &m->delivery);
        b->is_in_callback = false;
    }
    free(m);
    return cost;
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

static void advance(struct env_timer *timer)
{
    struct browser *b = container_of(timer, struct browser, timer);
    if (b->is_scanning)
        return;
    uint64_t cost = 0;
    while (!list_empty(&b->page) && source_may_deliver(&b->source) && b->status == 0 && !b->is_closed &&
           cost < time_slice_ns)
        cost += deliver_first(b);
    if (b->status == 0) {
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
    if (b->status != 0 || (b->is_complete && list_empty(&b->page))) {
        b->has_ended = true;
        b->options.ended(b->options.data, b->status, b->status != 0 ? b->req.text : "");
    } else if (list_empty(&b->page)) {
        b->is_scanning = true;
        b->scan.max_messages = page_size(&b->source);
        queue_scan(b->session, &b->req, b->options.queue_id, &b->scan, on_scanned);
    } else if (source_may_deliver(&b->source)) {
        env_timer_start(b->source.env, &b->timer, cost, advance);
    }
}

/* A browser that has no credit, or has shown all messages, runs no scan that would report the deletion. */
static void check_queue(struct env_timer *timer)
{
    struct browser *b = container_of(timer, struct browser, queue_check);
    const struct service *s = b->session->service;
    if (b->status != 0 || s->is_stopped)
        return;
    if (b->is_scanning || view_opened_queue(s, b->options.queue_id) != NULL) {
        env_timer_start(b->source.env, timer, QUEUE_CHECK_MS * NS_PER_MS, check_queue);
        return;
    }
    b->has_ended = true;
    b->status = ERR_UNKNOWN_QUEUE;
    b->options.ended(b->options.data, b->status, "the queue has been deleted");
}

static bool close_source(struct message_source *s, struct source_req *req, source_cb cb)
{
    struct browser *b = container_of(s, struct browser, source);
    (void)req, (void)cb;
    b->is_closed = true;
    env_timer_stop(s->env, &b->queue_check);
    async_cancel(&b->req.async);
    free_if_idle(b);
    return false;
}

static const struct source_type browser_type = {.wake = wake, .close = close_source};

struct message_source *browser_open(const struct session *session, const struct browser_options *options)
{
    struct browser *b = memory_zalloc(sizeof *b);
    b->session = session;
    b->source = (struct message_source){&browser_type, session->service->env, options->data,
                                        .has_credit = options->has_credit};
    b->options = *options;
    b->req.data = b;
    b->scan = (struct scan){SCAN_LIST, .each = on_listed};
    list_init(&b->page);
    if (options->selector != NULL)
        b->status = selector_compile_as(SELECTOR_JMS, options->selector, &b->selector, b->req.text,
                                        sizeof b->req.text);
    wake(&b->source);
    env_timer_start(b->source.env, &b->queue_check, QUEUE_CHECK_MS * NS_PER_MS, check_queue);
    return &b->source;
}
