/* Asks the queue's leader whether the messages that an incomplete batch lacks are settled. The answer stays
 * true, because only a seek revives a message, and a seek ends the consumer. */
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct gap_check {
    struct topic_consumer *consumer;
    struct source_req flush;
    struct inspect_req inspection;
    struct scan scan;
    bool has_unsettled;
};

static void finish(struct gap_check *g, enum gap_state result)
{
    struct topic_consumer *c = g->consumer;
    free(g);
    c->gaps.check = NULL;
    if (c->gaps.state == GAPS_CHECKING)
        c->gaps.state = result;
    entries_deliver(c);
    topic_consumer_unref(c);
}

static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    struct gap_check *g = container_of(req, struct gap_check, inspection);
    g->has_unsettled |= entries_next_waiting(g->consumer, m->ref.offset) != m->ref.offset;
}

static void on_scanned(struct inspect_req *req, int status);

static void scan(struct gap_check *g)
{
    struct topic_consumer *c = g->consumer;
    if (c->gaps.state != GAPS_CHECKING || c->session.service->is_stopped)
        finish(g, GAPS_UNSETTLED);
    else
        queue_scan(&c->session, &g->inspection, c->queue_id, &g->scan, on_scanned);
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct gap_check *g = container_of(req, struct gap_check, inspection);
    /* A scan ends early if the log does not have the end of the batch yet. */
    if (status != 0 || g->has_unsettled || req->end_offset < g->scan.cursor.end_offset) {
        finish(g, GAPS_UNSETTLED);
    } else if (req->cursor.end_offset == 0) {
        finish(g, GAPS_SETTLED);
    } else {
        g->scan.cursor = req->cursor;
        scan(g);
    }
}

static void on_flushed(struct source_req *req, int status)
{
    (void)status; /* The scan finds the message of an acknowledgement that has failed. */
    scan(container_of(req, struct gap_check, flush));
}

enum gap_state gaps_check(struct topic_consumer *c, struct pulsar_entry entry)
{
    if (c->gaps.check != NULL)
        return GAPS_CHECKING;
    if (c->gaps.state != GAPS_UNKNOWN && c->gaps.first == entry.first)
        return c->gaps.state;
    if (c->session.service->is_stopped)
        return GAPS_UNSETTLED;
    struct gap_check *g = memory_zalloc(sizeof *g);
    g->consumer = c;
    g->scan = (struct scan){.action = SCAN_LIST,
                            .cursor = {c->options.partition, entries_skip_waiting(c, entry.first), entry.end},
                            .max_messages = PULSAR_BATCH_MESSAGES_MAX,
                            .each = on_message};
    c->gaps = (struct batch_gaps){GAPS_CHECKING, entry.first, g};
    c->references++;
    receiver_flush(c->receiver, &g->flush, on_flushed);
    return GAPS_CHECKING;
}

void gaps_forget(struct topic_consumer *c)
{
    c->gaps.state = GAPS_UNKNOWN;
    if (c->gaps.check != NULL)
        async_cancel(&c->gaps.check->inspection.async);
}
