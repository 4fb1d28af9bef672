/* A receipt confirms its frame and all earlier ones. It therefore waits until every message and every
 * settlement before it is committed. Each is a request, so the connection's limit on memory applies. */
#include "node/env/sabotage.h"
#include "node/frontend/stomp/stomp_connection.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct receipt {
    uint64_t sequence; /* The last message before it. */
    unsigned waits;
    bool is_sent, resumes;
    char id[];
};

struct request *stomp_queue_receipt(struct stomp_connection *c, const char *id)
{
    struct request *r = request_create(&c->base, &c->receipts, slice_none(), 0);
    struct receipt *receipt = request_state(r, sizeof *receipt + (id != NULL ? strlen(id) : 0) + 1);
    receipt->sequence = env_sabotaged(c->base.server->env, SABOTAGE_STOMP_RECEIPT_EARLY) ? 0 : c->sent;
    receipt->is_sent = id != NULL;
    if (id != NULL)
        strcpy(receipt->id, id);
    stomp_flush_settlements(c, r);
    return r;
}

struct request *stomp_await_earlier(struct stomp_connection *c, unsigned stage)
{
    stomp_suspend(c, stage);
    struct request *r = stomp_queue_receipt(c, NULL);
    ((struct receipt *)r->state)->resumes = true;
    return r;
}

static struct request *first_receipt(const struct stomp_connection *c)
{
    return list_empty(&c->receipts) ? NULL : LIST_ITEM(list_first(&c->receipts), struct request, node);
}

void stomp_send_receipts(struct stomp_connection *c)
{
    for (struct request *r; (r = first_receipt(c)) != NULL && connection_is_open(&c->base);) {
        const struct receipt *receipt = r->state;
        bool resumes = receipt->resumes;
        if (receipt->sequence > c->stored || receipt->waits > 0)
            return;
        if (receipt->is_sent) {
            stomp_begin_frame(c, "RECEIPT");
            stomp_put(c, "receipt-id", receipt->id);
            stomp_end_frame(c, slice_none());
        }
        request_finish(r);
        if (resumes)
            stomp_resume(c, 0, NULL);
    }
}

/* Returns the id of the first receipt that covers this message, or NULL. */
static const char *receipt_of_message(const struct stomp_connection *c, uint64_t sequence)
{
    LIST_FOR_EACH (node, &c->receipts) {
        const struct receipt *receipt = LIST_ITEM(node, struct request, node)->state;
        if (receipt->sequence >= sequence)
            return receipt->sequence == sequence && receipt->is_sent ? receipt->id : NULL;
    }
    return NULL;
}

void stomp_on_published(void *data, const struct publish_result *result)
{
    struct stomp_connection *c = data;
    if (result->status != 0) {
        stomp_fail(c, receipt_of_message(c, result->sequence), result->message);
        return;
    }
    c->stored = result->sequence;
    stomp_send_receipts(c);
}

struct source_req *stomp_receipt_wait(struct request *r)
{
    struct source_req *req = memory_zalloc(sizeof *req);
    req->data = r;
    ((struct receipt *)r->state)->waits++;
    return req;
}

void stomp_on_receiver_done(struct source_req *req, int status)
{
    struct request *r = req->data;
    struct receipt *receipt = r->state;
    struct stomp_connection *c = stomp_connection_of(r->connection);
    free(req);
    receipt->waits--;
    if (c == NULL && receipt->waits == 0)
        request_finish(r);
    else if (c != NULL && (status != 0 || c->has_lost_lease))
        stomp_fail(c, receipt->is_sent ? receipt->id : NULL,
                   "an acknowledgement may have had no effect, and its message may be delivered again; "
                   "connect again");
    else if (c != NULL)
        stomp_send_receipts(c);
}

void stomp_receipts_close(struct stomp_connection *c)
{
    for (struct request *r; (r = first_receipt(c)) != NULL;)
        if (((struct receipt *)r->state)->waits > 0)
            request_detach(r);
        else
            request_finish(r);
}
