#include "node/queue/leader/requests.h"
#include "node/base/memory.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/scan.h"
#include "node/queue/leader/stats.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    REQUESTS_MAX = 4096, /* Per queue. */
    /* A busy queue may always have a read pending, so a describe waits only this long for exact counts. */
    DESCRIBE_WAIT_MS = 1000,
};

struct request {
    struct list node;
    struct recipient from;
    Flotilla__QueueFrame__BodyCase kind;
    uint64_t after_append;
    uint64_t received_ns;
    struct scan *scan;
};

static void destroy_request(struct served_queue *q, struct request *r)
{
    list_remove(&r->node);
    q->request_count--;
    scan_destroy(r->scan);
    free(r);
}

void requests_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame)
{
    struct leader *l = q->leader;
    struct scan *scan = NULL;
    char message[160] = "";
    int status = q->request_count < REQUESTS_MAX ? 0 : ERR_OVERLOADED;
    if (status == 0 && frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_SCAN)
        status = scan_create(frame->scan, &scan, message, sizeof(message));
    if (status != 0) {
        outputs_push_result(&l->outputs, from, status, message);
        return;
    }
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE && frame->describe->counts_as_use)
        holders_note_use(q);
    struct request *r = memory_alloc(sizeof(*r));
    *r = (struct request){.from = *from,
                          .kind = frame->body_case,
                          .after_append = l->replica->appends_received,
                          .received_ns = env_now_ns(l->log->env),
                          .scan = scan};
    list_push(&q->requests, &r->node);
    q->request_count++;
}

/* The functions that execute a request return its result, or NULL if it must wait. */

static struct output *describe(struct served_queue *q, const struct request *r, bool is_unsettled)
{
    struct queue_stats stats;
    stats_collect(q, &stats);
    if (is_unsettled || q->is_waiting) {
        uint64_t waited_ns = env_now_ns(q->leader->log->env) - r->received_ns;
        if (waited_ns < DESCRIBE_WAIT_MS * NS_PER_MS) {
            leader_wake_in(q->leader, DESCRIBE_WAIT_MS * NS_PER_MS - waited_ns);
            return NULL;
        }
        stats.is_estimate = true;
    }
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->stats = memory_dup(&stats, sizeof(stats));
    return o;
}

static struct output *purge(struct served_queue *q, const struct request *r)
{
    uint64_t before = q->state->totals[TOTAL_PURGED];
    PLAN(q, OPERATION_PURGE, .offset = q->leader->end);
    limits_recount(q);
    struct output *o = output_create(&r->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.count = q->state->totals[TOTAL_PURGED] - before;
    return o;
}

void requests_plan(struct served_queue *q, bool is_unsettled, unsigned records)
{
    uint64_t visited_ranges = 0; /* A describe or a purge may visit all open ranges. */
    served_queue_begin_step(q, records);
    for (struct list *node = list_first(&q->requests), *next; node != &q->requests; node = next) {
        next = node->next;
        struct request *r = LIST_ITEM(node, struct request, node);
        if (r->after_append > q->leader->replica->appends_completed)
            return;
        if (visited_ranges >= records) {
            leader_wake_in(q->leader, 0);
            return;
        }
        if (r->kind != FLOTILLA__QUEUE_FRAME__BODY_SCAN)
            visited_ranges += q->state->open.count;
        q->is_waiting = false;
        struct output *result = r->kind == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE ? describe(q, r, is_unsettled)
                                : r->kind == FLOTILLA__QUEUE_FRAME__BODY_PURGE
                                    ? purge(q, r)
                                    : scan_step(q, r->scan, &r->from);
        if (result != NULL) {
            outputs_push(&q->leader->outputs, result);
            plan_checkpoint(&q->leader->plan);
            destroy_request(q, r);
        }
    }
}

void requests_link_reset(struct served_queue *q, uint32_t node_id)
{
    for (struct list *node = list_first(&q->requests), *next; node != &q->requests; node = next) {
        next = node->next;
        struct request *r = LIST_ITEM(node, struct request, node);
        if (r->from.peer.node_id == node_id)
            destroy_request(q, r);
    }
}

void requests_fail(struct served_queue *q, int error)
{
    while (!list_empty(&q->requests)) {
        struct request *r = LIST_ITEM(list_first(&q->requests), struct request, node);
        outputs_push_result(&q->leader->outputs, &r->from, error, NULL);
        destroy_request(q, r);
    }
}
