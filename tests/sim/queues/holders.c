/* Keeps the credit and the attachment of each holder. */
#include "tests/sim/queues/holders.h"
#include "node/queue/engine.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>

/* A leader's clock may run 10 % fast. */
static const uint64_t SHORTEST_GRACE_NS = HOLDER_GRACE_MS * NS_PER_MS * 9 / 10;

struct holder_model {
    struct holder_id id;
    uint32_t attachment;
    uint64_t attach_request; /* The attach whose result is pending, or 0. */
    uint64_t detached_ns;    /* Since when the holder is not known to be attached; 0 while it is. */
    int64_t credit;          /* Of the current attachment. */
    bool is_consumer, may_lose_leases;
    struct worker_terms terms;
    uint64_t affinity_queue_id; /* Its queue, once it has attached with an affinity. */
};

static int compare_id(const void *key, const void *item)
{
    return holder_id_compare(key, &((const struct holder_model *)item)->id);
}

static struct holder_model *find_or_add(struct holder_models *hs, const struct holder_id *id)
{
    struct holder_model *h = sorted_set_find(&hs->all, id, compare_id);
    if (h == NULL) {
        h = memory_zalloc(sizeof(*h));
        h->id = *id;
        h->terms.color = -1;
        sorted_set_insert(&hs->all, id, compare_id, h);
    }
    return h;
}

static void check_grace(struct holder_model *h, const struct queue_verifier *v)
{
    if (h->detached_ns != 0 && verifier_now_ns(v) - h->detached_ns >= SHORTEST_GRACE_NS)
        h->may_lose_leases = true;
}

struct worker_terms holders_model_terms(struct holder_models *hs, const struct holder_id *id)
{
    return find_or_add(hs, id)->terms;
}

bool holders_model_had_affinity(const struct holder_models *hs, uint64_t queue_id)
{
    for (size_t i = 0; i < hs->all.count; i++)
        if (((const struct holder_model *)hs->all.items[i])->affinity_queue_id == queue_id)
            return true;
    return false;
}

void holders_model_request(struct holder_models *hs, struct queue_peer from,
                           const Flotilla__QueueFrame *frame)
{
    struct holder_model *h = find_or_add(hs, &(struct holder_id){from.node_id, from.boot, frame->holder});
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_ATTACH) {
        h->attachment = frame->attachment;
        h->attach_request = frame->request_id;
        h->credit = 0;
        /* A consumer that was cancelled while it had no leader reports that with its next attach. */
        h->may_lose_leases |= h->is_consumer && !frame->attach->is_consumer;
        h->is_consumer = frame->attach->is_consumer;
        h->terms = (struct worker_terms){-1, frame->attach->affinity, frame->attach->is_failover,
                                         frame->attach->ignores_delays, frame->attach->is_consumer};
        if (h->terms.affinity != KEY_AFFINITY_NONE)
            h->affinity_queue_id = frame->queue_id;
        for (int color = 0; color < COLORS; color++)
            if (strcmp(frame->attach->selector, color_selector(color)) == 0)
                h->terms.color = color;
    } else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_CREDIT) {
        h->credit += frame->credit->messages;
    } else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_POLL) {
        h->credit += frame->poll->messages;
    } else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DETACH ||
               frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_CANCEL) {
        h->may_lose_leases = true;
        h->terms.is_consumer = false;
    }
}

void holders_model_response(struct holder_models *hs, struct queue_verifier *v, struct queue_peer to,
                            const Flotilla__QueueFrame *frame)
{
    struct holder_model *h = find_or_add(hs, &(struct holder_id){to.node_id, to.boot, frame->holder});
    if (frame->attachment != h->attachment)
        return;
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_RESULT && frame->request_id == h->attach_request &&
        frame->result->error == 0) {
        verifier_count(v, "queue_holders_attached_again", h->detached_ns != 0);
        check_grace(h, v);
        h->detached_ns = 0;
    }
    if (frame->body_case != FLOTILLA__QUEUE_FRAME__BODY_DELIVER || frame->deliver->is_repeated)
        return;
    for (size_t i = 0; i < frame->deliver->n_runs; i++)
        h->credit -= frame->deliver->runs[i]->count;
    if (h->credit < 0)
        VERIFIER_FAIL(v, "queue %" PRIu64 " exceeds the credit of holder %" PRIu64 " of node %u by %" PRId64,
                      frame->queue_id, h->id.number, h->id.node_id, -h->credit);
}

void holders_model_detach(struct holder_models *hs, struct queue_verifier *v, uint32_t node_id)
{
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder_model *h = hs->all.items[i];
        if (node_id != 0 && h->id.node_id != node_id)
            continue;
        h->attach_request = 0;
        if (h->detached_ns == 0)
            h->detached_ns = verifier_now_ns(v);
    }
}

bool holders_model_may_revoke(struct holder_models *hs, struct queue_verifier *v, const struct holder_id *id)
{
    const struct sim_node *n = cluster_node(v->cluster, id->node_id);
    struct holder_model *h = find_or_add(hs, id);
    check_grace(h, v);
    return h->may_lose_leases || n->node == NULL || n->stopping || !cluster_node_is_member(n) ||
           rpc_session(n->node->rpc) != id->boot;
}
