/* Collects a partition's settlements in batches, and repeats each batch until a leader has committed it. */
#include "node/env/sabotage.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/consume/lease_client.h"
#include "node/service/queues/consume/worker_gate.h"
#include "node/session/pools.h"
#include "proto/queue/attempts.h"
#include "proto/queue/profile.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    BATCH_BYTES = 128 * 1024,
    NODE_BYTES_MAX = 32 * 1024 * 1024, /* The clients' pool, and a reserve for returns. */
    BATCH_OPEN_MS = 100, /* The settlements of a batch share a timeout, so they must be of similar age. */
};

struct settlement {
    Flotilla__DetachedSettlement wire; /* Owns its error text, which may be NULL. */
    lease_cb done;                     /* May be NULL. */
    void *data;
    struct fair_hold hold; /* Closed for a return. */
    int64_t *held_ms;      /* May be NULL. It is valid until `done` has run. */
    bool *is_repeated;     /* Likewise. */
    bool may_be_late;
};

struct settle_batch {
    struct list node;
    struct lease_partition *partition;
    struct log_request request;
    struct env_timer timeout;
    uint64_t open_until_ns; /* 0 once no settlement may join. */
    unsigned attempts;
    struct bytes settlements;
    size_t count, size_bytes;
};

static struct settle_batch *batch_of(struct list *node)
{
    return LIST_ITEM(node, struct settle_batch, node);
}

static struct settlement *settlement_at(const struct settle_batch *b, size_t index)
{
    return (struct settlement *)b->settlements.data + index;
}

static void destroy_batch(struct settle_batch *b)
{
    struct queue_router *r = b->partition->client->router;
    for (size_t i = 0; i < b->count; i++) {
        free(settlement_at(b, i)->wire.error);
        fair_hold_close(&settlement_at(b, i)->hold);
    }
    r->settlement_bytes -= b->size_bytes;
    env_timer_stop(r->env, &b->timeout);
    list_remove(&b->node);
    bytes_close(&b->settlements);
    free(b);
}

/* ---- results ---- */

static void report(struct settlement *s, int status)
{
    if (s->done != NULL)
        s->done(s->data, status);
    s->done = NULL;
}

static void report_all(struct settle_batch *b, int status)
{
    b->open_until_ns = 0;
    for (size_t i = 0; i < b->count; i++)
        report(settlement_at(b, i), status);
}

static void on_timeout(struct env_timer *timer)
{
    report_all(container_of(timer, struct settle_batch, timeout), ERR_TIMED_OUT);
}

void settlements_fail(struct lease_partition *p, int status)
{
    while (!list_empty(&p->batches)) {
        report_all(batch_of(list_first(&p->batches)), status);
        destroy_batch(batch_of(list_first(&p->batches)));
    }
}

/* A repeated settlement that returns its message may find the lease ended by its own first attempt. */
static int status_of_loss(const struct settle_batch *b, const struct settlement *s)
{
    bool is_repeatable =
        (s->wire.outcome == OUTCOME_DONE && s->wire.deadline_ms == 0) || s->wire.outcome == OUTCOME_EXTEND;
    return b->attempts == 1 || is_repeatable || s->may_be_late ? ERR_LEASE_LOST : ERR_OUTCOME_UNKNOWN;
}

static void on_settled(struct log_request *request, const Flotilla__QueueResult *result,
                       const struct slice *payload)
{
    (void)payload;
    struct settle_batch *b = container_of(request, struct settle_batch, request);
    struct queue_router *r = b->partition->client->router;
    if (retry_can_help(result->error)) {
        log_client_retry(&b->partition->log);
        return;
    }
    if (result->error != 0 || result->verdicts.len != b->count) {
        report_all(b, result->error != 0 ? result->error : ERR_OUTCOME_UNKNOWN);
        destroy_batch(b);
        return;
    }
    for (size_t i = 0, reported = 0; i < b->count; i++) {
        struct settlement *s = settlement_at(b, i);
        if (s->held_ms != NULL && s->done != NULL)
            *s->held_ms = reported < result->n_held_ms ? result->held_ms[reported] : -1;
        reported += s->held_ms != NULL;
        if (s->is_repeated != NULL && s->done != NULL)
            *s->is_repeated = result->verdicts.data[i] == SETTLEMENT_REPEATED;
        bool is_lost = result->verdicts.data[i] == SETTLEMENT_LOST &&
                       !env_sabotaged(r->env, SABOTAGE_LOST_LEASE_CONFIRMED);
        r->counters.late_settlements += is_lost && s->wire.outcome != OUTCOME_UNSENT;
        report(s, is_lost ? status_of_loss(b, s) : 0);
    }
    destroy_batch(b);
}

/* ---- sending ---- */

static void send_batch(struct settle_batch *b)
{
    Flotilla__QueueSettleDetached settle = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
    settle.n_settlements = b->count;
    settle.settlements = memory_alloc(b->count * sizeof *settle.settlements);
    for (size_t i = 0; i < b->count; i++) {
        settle.settlements[i] = &settlement_at(b, i)->wire;
        /* The first attempt may have caused a redelivery, which a repetition must not fail too. */
        if (b->attempts > 0 && settle.settlements[i]->outcome == OUTCOME_RETRY)
            settle.settlements[i]->covers_ended_leases = false;
        settle.is_awaited |= settlement_at(b, i)->done != NULL;
    }
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = b->partition->client->queue_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SETTLE_DETACHED;
    frame.settle_detached = &settle;
    b->open_until_ns = 0;
    b->attempts++;
    log_client_request(&b->partition->log, &b->request, &frame, NULL, on_settled);
    free(settle.settlements);
}

/* The batches that are not pending are at the end of the list. */
void settlements_send(struct lease_partition *p)
{
    struct list *node = list_last(&p->batches);
    while (node != &p->batches && !log_request_is_pending(&batch_of(node)->request))
        node = node->prev;
    for (node = node->next; node != &p->batches; node = node->next)
        send_batch(batch_of(node));
}

static void on_reported(struct log_request *request, const Flotilla__QueueResult *result,
                        const struct slice *payload)
{
    (void)payload;
    if (retry_can_help(result->error))
        log_client_retry(&container_of(request, struct lease_partition, final_report)->log);
}

void settlements_report(struct lease_partition *p)
{
    if (!p->must_report)
        return;
    Flotilla__QueueSettleDetached settle = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
    settle.position = &p->position;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = p->client->queue_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SETTLE_DETACHED;
    frame.settle_detached = &settle;
    p->must_report = false;
    log_request_stop(&p->log, &p->final_report);
    if (p->position.is_final)
        log_client_request(&p->log, &p->final_report, &frame, NULL, on_reported);
    else
        log_client_send(&p->log, &frame, NULL);
}

static void add(struct lease_partition *p, struct settlement *s)
{
    struct queue_router *r = p->client->router;
    size_t size = sizeof *s + (s->wire.error != NULL ? strlen(s->wire.error) : 0);
    struct settle_batch *b = list_empty(&p->batches) ? NULL : batch_of(list_last(&p->batches));
    if (b == NULL || b->size_bytes >= BATCH_BYTES || env_now_ns(r->env) >= b->open_until_ns) {
        b = memory_zalloc(sizeof *b);
        b->partition = p;
        b->open_until_ns = env_now_ns(r->env) + BATCH_OPEN_MS * NS_PER_MS;
        size += sizeof *b;
        list_push(&p->batches, &b->node);
        env_timer_start(r->env, &b->timeout, LEASE_LEADER_TIMEOUT_MS * NS_PER_MS, on_timeout);
        lease_client_wake(p->client);
    }
    fair_hold_set(&s->hold, size);
    bytes_append(&b->settlements, s, sizeof *s);
    b->count++;
    b->size_bytes += size;
    r->settlement_bytes += size;
}

/* Returns have a reserve beyond the clients' limit. Without room, the leases end at their deadline. */
void settlements_return(struct lease_partition *p, uint64_t take, const struct message_ref *message)
{
    struct settlement s = {.wire = FLOTILLA__DETACHED_SETTLEMENT__INIT};
    s.wire.outcome = OUTCOME_UNSENT;
    s.wire.take = take;
    s.wire.error = NULL;
    if (message != NULL) {
        s.wire.offset = message->offset - p->ref.first_offset;
        s.wire.delivery = message->delivery;
    }
    if (p->client->router->settlement_bytes < NODE_BYTES_MAX)
        add(p, &s);
}

/* Keeps one byte beyond the limit, with which the leader finds the end of the last whole character. */
static char *copy_error(const char *error)
{
    return error != NULL ? memory_checked(strndup(error, MESSAGE_ERROR_MAX + 1)) : NULL;
}

static bool is_valid(const struct queue_router *r, const struct lease_settlement *s)
{
    const struct queue_meta *q = !r->is_stopped && s->delay_ms > LEASE_MAX_MS
                                     ? metadata_queue_by_id(router_metadata(r), s->ref.queue_id)
                                     : NULL;
    bool is_too_long =
        s->delay_ms > LEASE_MAX_MS && (q == NULL || (q->management.rules & RULE_ALLOWS_LONG_LEASES) == 0);
    return s->outcome >= OUTCOME_DONE && s->outcome < OUTCOME_UNSENT &&
           s->delay_ms >= RELEASE_WITHOUT_DELAY && (s->outcome != OUTCOME_EXTEND || !is_too_long) &&
           s->ref.message.offset >= 0 && s->ref.message.delivery > 0;
}

int lease_settle(const struct session *session, const struct lease_settlement *settlement, lease_cb done,
                 void *data)
{
    struct queue_router *r = session->service->queue_router;
    const struct message_ref *message = &settlement->ref.message;
    int status = is_valid(r, settlement) ? lease_check_access(session, settlement->ref.queue_id)
                                         : ERR_INVALID_ARGUMENT;
    if (status != 0)
        return status;
    struct lease_client *c = lease_client_of(r, settlement->ref.queue_id);
    uint32_t index;
    if (!queue_logs_find(&c->logs, message->partition, message->offset, &index))
        return view_missing_error(r->service, ERR_INVALID_ARGUMENT);
    struct settlement s = {FLOTILLA__DETACHED_SETTLEMENT__INIT,
                           done,
                           data,
                           .held_ms = settlement->held_ms,
                           .is_repeated = settlement->is_repeated,
                           .may_be_late = settlement->may_be_late};
    if (settlement->completes_delivery)
        fair_hold_open(&s.hold, sessions_pool(session->sessions, POOL_SETTLEMENT_BYTES),
                       session_pool_user(session));
    else if (!session_take(session, POOL_SETTLEMENT_BYTES, sizeof s, &s.hold))
        return ERR_OVERLOADED;
    s.wire.offset = message->offset - c->partitions[index]->ref.first_offset +
                    env_sabotaged(r->env, SABOTAGE_SETTLEMENT_MISDIRECTED);
    s.wire.delivery = message->delivery;
    s.wire.outcome = settlement->outcome;
    s.wire.delay_ms = settlement->delay_ms;
    s.wire.covers_later_deliveries = settlement->covers_later_deliveries;
    s.wire.covers_ended_leases = settlement->covers_ended_leases;
    s.wire.covers_earlier_messages = settlement->covers_earlier_messages;
    s.wire.deadline_ms = settlement->deadline_ms;
    s.wire.sequence = settlement->sequence;
    s.wire.reports_held_time = settlement->held_ms != NULL;
    s.wire.error = copy_error(settlement->error);
    add(c->partitions[index], &s);
    return 0;
}

struct worker_release {
    uint32_t pending;
    int status;
    lease_cb done;
    void *data;
};

static void on_released(void *data, int status)
{
    struct worker_release *release = data;
    release->status = release->status != 0 ? release->status : status;
    if (--release->pending > 0)
        return;
    release->done(release->data, release->status);
    free(release);
}

int lease_release_worker(const struct session *session, uint64_t queue_id, const char *worker, lease_cb done,
                         void *data)
{
    struct fair_hold admission = {0};
    const int status = lease_check_access(session, queue_id);
    if (status != 0)
        return status;
    struct lease_client *c = lease_client_of(session->service->queue_router, queue_id);
    if (!session_take(session, POOL_SETTLEMENT_BYTES, c->logs.count * sizeof(struct settlement), &admission))
        return ERR_OVERLOADED;
    fair_hold_close(&admission);
    struct worker_release *release = memory_alloc(sizeof *release);
    *release = (struct worker_release){c->logs.count, 0, done, data};
    struct settlement s = {FLOTILLA__DETACHED_SETTLEMENT__INIT, on_released, .data = release};
    s.wire.outcome = OUTCOME_RELEASE;
    s.wire.worker = worker_id_of(session, worker);
    s.wire.error = NULL;
    for (uint32_t i = 0; i < c->logs.count; i++) {
        struct settlement copy = s;
        fair_hold_open(&copy.hold, sessions_pool(session->sessions, POOL_SETTLEMENT_BYTES),
                       session_pool_user(session));
        add(c->partitions[i], &copy);
    }
    return 0;
}

/* ---- receipts ---- */

void lease_receipt_format(struct lease_ref ref, char receipt[LEASE_RECEIPT_SIZE])
{
    snprintf(receipt, LEASE_RECEIPT_SIZE, "%" PRIx64 "-%" PRIx32 "-%" PRIx64 "-%" PRIx32, ref.queue_id,
             ref.message.partition, (uint64_t)ref.message.offset, ref.message.delivery);
}

bool lease_receipt_parse(const char *receipt, struct lease_ref *ref)
{
    char canonical[LEASE_RECEIPT_SIZE];
    uint64_t offset;
    if (sscanf(receipt, "%16" SCNx64 "-%8" SCNx32 "-%16" SCNx64 "-%8" SCNx32, &ref->queue_id,
               &ref->message.partition, &offset, &ref->message.delivery) != 4 ||
        offset > INT64_MAX || ref->message.delivery == 0)
        return false;
    ref->message.offset = (int64_t)offset;
    lease_receipt_format(*ref, canonical);
    return strcmp(receipt, canonical) == 0; /* sscanf accepts signs, spaces and trailing text. */
}
