/* Holds the receivers of requests between delivery and settlement; see lease_table.h. */
#include "node/service/queues/lease_table.h"
#include "node/base/hash.h"
#include "node/base/memory.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BATCHES_MAX = 4096, LEADER_TIMEOUT_MS = 10000 };

struct lease {
    struct message_ref ref;
    enum { LEASE_HELD, LEASE_SETTLED, LEASE_ENDED } state;
};

/* The leases of one receive request. */
struct lease_batch {
    uint64_t token; /* Random, so that the receipts of an earlier process match nothing. */
    UT_hash_handle hh;
    struct lease_table *table;
    struct session session; /* A copy, because the receiver outlives the request. */
    uint64_t queue_id;
    struct receiver *receiver; /* NULL once the batch is closed. */
    unsigned pending;          /* The polls and flushes whose callbacks have not run. */
    struct lease leases[LEASE_RECEIVE_MAX];
    unsigned count;

    struct lease_receive *req; /* NULL once it has ended. */
    size_t message_bytes;
    struct receiver_req poll;
    uint64_t deadline_ns;
    struct env_timer timer; /* Limits a poll, or the wait between two polls. */
};

static struct env *env_of(const struct lease_batch *batch)
{
    return batch->session.service->env;
}

/* Frees the batch unless a callback is pending. */
static void close_batch(struct lease_batch *batch)
{
    if (batch->receiver != NULL) {
        HASH_DEL(batch->table->batches, batch);
        env_timer_stop(env_of(batch), &batch->timer);
        receiver_close(batch->receiver, NULL, NULL);
        batch->receiver = NULL;
    }
    if (batch->pending == 0)
        free(batch);
}

static void close_if_unused(struct lease_batch *batch)
{
    bool is_used = batch->req != NULL || batch->pending > 0;
    for (unsigned i = 0; i < batch->count; i++)
        is_used = is_used || batch->leases[i].state == LEASE_HELD;
    if (!is_used || batch->receiver == NULL)
        close_batch(batch);
}

/* ---- receiving ---- */

/* Completes the receive request, unless that has happened. Messages take precedence over an error. */
static void end_receive(struct lease_batch *batch, int status, const char *message)
{
    struct lease_receive *req = batch->req;
    batch->req = NULL;
    env_timer_stop(env_of(batch), &batch->timer);
    if (req != NULL)
        req->done(req->data, batch->count > 0 ? 0 : status, message);
}

static void on_deliver(void *data, const struct delivery *d)
{
    struct lease_batch *batch = data;
    char receipt[LEASE_RECEIPT_SIZE];
    if (batch->req == NULL || batch->count == LEASE_RECEIVE_MAX ||
        batch->message_bytes >= batch->req->max_bytes) {
        (void)receiver_settle(batch->receiver, d->ref, OUTCOME_UNSENT, -1, NULL);
        return;
    }
    snprintf(receipt, sizeof(receipt), "%" PRIu32 "-%016" PRIx64 "-%u",
             batch->session.service->config->node_id, batch->token, batch->count);
    batch->message_bytes += d->record.key_size + d->record.value_size;
    batch->leases[batch->count++] = (struct lease){d->ref, LEASE_HELD};
    batch->req->deliver(batch->req->data, d, receipt);
}

static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct lease_batch *batch = data;
    (void)cause;
    for (struct lease *l = batch->leases; l < batch->leases + batch->count; l++)
        if (l->ref.partition == ref.partition && l->ref.offset == ref.offset)
            l->state = LEASE_ENDED;
    close_if_unused(batch);
}

static void on_ended(void *data, int status, const char *message)
{
    struct lease_batch *batch = data;
    for (unsigned i = 0; i < batch->count; i++)
        batch->leases[i].state = LEASE_ENDED;
    batch->count =
        batch->req != NULL ? 0 : batch->count; /* The client must not get messages that it cannot settle. */
    end_receive(batch, status, message);
    close_batch(batch);
}

/* The batch stays open for the messages of a poll that has reached only some partitions. */
static void on_poll_timeout(struct env_timer *timer)
{
    struct lease_batch *batch = container_of(timer, struct lease_batch, timer);
    end_receive(batch, ERR_LEADER_NOT_AVAILABLE, "the queue has no leader");
    if (batch->count == 0)
        close_batch(batch);
}

static void on_wait_over(struct env_timer *timer)
{
    struct lease_batch *batch = container_of(timer, struct lease_batch, timer);
    end_receive(batch, 0, NULL);
    close_batch(batch);
}

static void on_polled(struct receiver_req *poll, int status)
{
    struct lease_batch *batch = container_of(poll, struct lease_batch, poll);
    uint64_t now_ns = env_now_ns(env_of(batch));
    batch->pending--;
    if (batch->req != NULL && status == 0 && batch->count == 0 && now_ns < batch->deadline_ns) {
        env_timer_start(env_of(batch), &batch->timer, batch->deadline_ns - now_ns, on_wait_over);
        return;
    }
    end_receive(batch, status, NULL);
    close_if_unused(batch);
}

static void poll_if_wanted(void *data)
{
    struct lease_batch *batch = data;
    if (batch->req == NULL)
        return;
    batch->pending++;
    env_timer_start(env_of(batch), &batch->timer, LEADER_TIMEOUT_MS * NS_PER_MS, on_poll_timeout);
    receiver_poll(batch->receiver, &batch->poll, batch->req->max_messages, on_polled);
}

int lease_table_receive(struct lease_table *table, const struct session *session, struct lease_receive *req)
{
    if (HASH_COUNT(table->batches) >= BATCHES_MAX)
        return ERR_OVERLOADED;
    struct env *env = session->service->env;
    struct lease_batch *batch = req->batch = memory_alloc(sizeof(*batch));
    *batch = (struct lease_batch){.table = table,
                                  .session = *session,
                                  .queue_id = req->queue_id,
                                  .req = req,
                                  .deadline_ns = env_now_ns(env) + req->wait_ms * NS_PER_MS};
    env_random_bytes(env, &batch->token, sizeof(batch->token));
    HASH_ADD(hh, table->batches, token, sizeof(batch->token), batch);
    const struct receiver_options options = {.queue_id = req->queue_id,
                                             .lease = LEASE_EXTENDABLE,
                                             .lease_ms = req->lease_ms,
                                             .data = batch,
                                             .deliver = on_deliver,
                                             .lease_lost = on_lease_lost,
                                             .available = req->wait_ms > 0 ? poll_if_wanted : NULL,
                                             .ended = on_ended};
    batch->receiver = receiver_open(&batch->session, &options);
    poll_if_wanted(batch);
    return 0;
}

void lease_table_abandon(struct lease_receive *req)
{
    struct lease_batch *batch = req->batch;
    for (unsigned i = 0; i < batch->count; i++)
        (void)receiver_settle(batch->receiver, batch->leases[i].ref, OUTCOME_UNSENT, -1, NULL);
    batch->count = 0;
    batch->req = NULL;
    close_if_unused(batch);
}

void lease_table_close(struct lease_table *table)
{
    while (table->batches != NULL)
        on_ended(table->batches, ERR_SHUTTING_DOWN, NULL);
}

/* ---- settling ---- */

struct receipt {
    uint32_t node_id; /* 0 if the receipt is malformed. */
    uint64_t token;
    unsigned index;
};

static struct receipt parse_receipt(const char *text)
{
    struct receipt r;
    int size = 0;
    bool is_valid =
        sscanf(text, "%5" SCNu32 "-%16" SCNx64 "-%2u%n", &r.node_id, &r.token, &r.index, &size) == 3 &&
        text[size] == '\0';
    return is_valid ? r : (struct receipt){0};
}

uint32_t lease_receipt_node(const char *receipt)
{
    return parse_receipt(receipt).node_id;
}

/* The wait for a settlement's commit. It can outlast the request, because a flush cannot be canceled. */
struct commit_wait {
    struct receiver_req flush;
    struct lease_batch *batch;
    const struct lease *lease;
    lease_cb done; /* NULL after the timeout. */
    void *data;
    struct env_timer timer;
};

static void on_flushed(struct receiver_req *req, int status)
{
    struct commit_wait *w = container_of(req, struct commit_wait, flush);
    bool is_lost =
        w->lease->state == LEASE_ENDED && !env_sabotaged(env_of(w->batch), SABOTAGE_LOST_LEASE_CONFIRMED);
    env_timer_stop(env_of(w->batch), &w->timer);
    if (w->done != NULL && (status != 0 || w->batch->receiver == NULL))
        w->done(w->data, ERR_OUTCOME_UNKNOWN, "the queue was deleted or the node is stopping");
    else if (w->done != NULL)
        w->done(w->data, is_lost ? ERR_LEASE_LOST : 0, NULL);
    w->batch->pending--;
    close_if_unused(w->batch);
    free(w);
}

static void on_flush_timeout(struct env_timer *timer)
{
    struct commit_wait *w = container_of(timer, struct commit_wait, timer);
    w->done(w->data, ERR_TIMED_OUT, "the queue has no leader; the outcome is applied when it has one again");
    w->done = NULL;
}

int lease_table_settle(struct lease_table *table, const struct session *session,
                       const struct lease_settlement *settlement, lease_cb done, void *data)
{
    const struct receipt receipt = parse_receipt(settlement->receipt);
    struct lease_batch *batch;
    HASH_FIND(hh, table->batches, &receipt.token, sizeof(receipt.token), batch);
    if (batch == NULL || receipt.index >= batch->count || batch->leases[receipt.index].state != LEASE_HELD ||
        batch->queue_id != settlement->queue_id || strcmp(batch->session.user, session->user) != 0)
        return ERR_LEASE_LOST;
    struct lease *lease =
        &batch->leases[env_sabotaged(env_of(batch), SABOTAGE_SETTLEMENT_MISDIRECTED) ? batch->count - 1
                                                                                     : receipt.index];
    int rv = receiver_settle(batch->receiver, lease->ref, settlement->outcome, settlement->delay_ms,
                             settlement->error);
    if (rv != 0)
        return rv;
    if (settlement->outcome != OUTCOME_EXTEND)
        lease->state = LEASE_SETTLED;
    struct commit_wait *w = memory_alloc(sizeof(*w));
    *w = (struct commit_wait){.batch = batch, .lease = lease, .done = done, .data = data};
    batch->pending++;
    env_timer_start(env_of(batch), &w->timer, LEADER_TIMEOUT_MS * NS_PER_MS, on_flush_timeout);
    receiver_flush(batch->receiver, &w->flush, on_flushed);
    return 0;
}
