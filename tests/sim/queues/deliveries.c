/* Compares the deliveries of leaders and the receipts of applications with the committed leases. */
#include "node/queue/table/state_entry.h"
#include "proto/util/units.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/transactions/transactors.h"
#include <inttypes.h>
#include <string.h>

/* A bucket holds one token and those of 50 ms, and a log keeps a loan for 250 ms. An entry that the log
 * rejects is proposed later, which can take some 100 ms during a change of the members, so the model allows
 * more. */
enum { BURST_MESSAGES = 2, BURST_MS = 550 };

/* ---- the rate ---- */

static void take_token(struct queue_model *q, int64_t offset, uint64_t term, uint64_t now_ns)
{
    double per_ns = (double)q->definition->settings.rate / (double)NS_PER_S;
    double capacity = BURST_MESSAGES + per_ns * (double)(BURST_MS * NS_PER_MS);
    q->tokens = q->bucket_term == term ? q->tokens + per_ns * (double)(now_ns - q->bucket_ns) : capacity;
    q->tokens = (q->tokens < capacity ? q->tokens : capacity) - 1;
    q->bucket_term = term;
    q->bucket_ns = now_ns;
    verifier_count(q->log->verifier, "queue_leases_rate_limited", 1);
    if (q->tokens < 0)
        replay_fail(q, offset, "is leased beyond the rate of %" PRId64 " per second",
                    q->definition->settings.rate);
}

/* Returns true if the entry's first `count` operations leave the offset with the lease that `put` names. For
 * example, a message that ends its key is leased and then put again without its affinity. */
static bool restates_lease(const struct state_entry *entry, size_t count, const struct operation *put,
                           int64_t offset)
{
    bool is_same = false;
    struct operation op;
    struct reader r;
    reader_init(&r, entry->table_operations, entry->table_size);
    for (size_t i = 0; i < count && operation_decode(&r, &op) == 0; i++) {
        if (op.queue_id != put->queue_id)
            continue;
        if (op.type == OPERATION_SEEK)
            is_same = false;
        else if (op.type == OPERATION_PUT && op.range.first <= offset && offset < op.range.end)
            is_same = op.range.state == MESSAGE_LEASED && op.range.deliveries == put->range.deliveries &&
                      holder_id_compare(&op.range.holder, &put->range.holder) == 0;
    }
    return is_same;
}

void deliveries_proposed(struct log_model *log, uint64_t term, uint64_t now_ns, const void *bytes,
                         size_t size)
{
    struct state_entry entry;
    struct operation op;
    struct reader r;
    if (state_entry_decode(bytes, size, &entry) != 0)
        return;
    reader_init(&r, entry.table_operations, entry.table_size);
    for (size_t i = 0; reader_left(&r) > 0 && operation_decode(&r, &op) == 0; i++) {
        struct queue_model *q = replay_queue(log, op.queue_id);
        if (op.type != OPERATION_PUT || op.range.state != MESSAGE_LEASED || q == NULL ||
            q->definition->settings.rate == QUEUE_NO_LIMIT)
            continue;
        for (int64_t offset = op.range.first; offset < op.range.end; offset++) {
            const struct copy *c = offset < replay_end(log) ? replay_copy(q, offset) : NULL;
            if ((c == NULL || c->fate != MESSAGE_LEASED || c->deliveries != op.range.deliveries) &&
                !restates_lease(&entry, i, &op, offset))
                take_token(q, offset, term, now_ns);
        }
    }
}

/* ---- frames ---- */

void deliveries_sent(struct log_model *log, const Flotilla__QueueFrame *frame)
{
    struct queue_model *q = replay_queue(log, frame->queue_id);
    for (size_t i = 0; q != NULL && i < frame->deliver->n_runs; i++) {
        const Flotilla__RecordRun *run = frame->deliver->runs[i];
        verifier_count(log->verifier, "queue_deliveries_resent",
                       frame->deliver->is_repeated ? run->count : 0);
        for (int64_t offset = run->first; offset < run->first + run->count; offset++) {
            struct copy *c = offset < replay_end(log) ? replay_copy(q, offset) : NULL;
            if (c == NULL || run->deliveries > c->leases ||
                (!frame->deliver->is_repeated && ++c->sent > c->leases))
                replay_fail(q, offset, "is delivered without a committed lease");
        }
    }
}

void deliveries_settling(struct log_model *log, uint64_t queue_id,
                         Flotilla__QueueSettlement *const *settlements, size_t count)
{
    struct queue_model *q = replay_queue(log, queue_id);
    for (size_t i = 0; q != NULL && i < count; i++) {
        for (size_t k = 0; k < settlements[i]->n_ranges && settlements[i]->outcome != OUTCOME_EXTEND; k++) {
            const Flotilla__LeaseRange *r = settlements[i]->ranges[k];
            for (int64_t offset = r->first; offset < r->first + r->count && offset < replay_end(log);
                 offset++)
                replay_copy(q, offset)->has_settlement |= replay_copy(q, offset)->deliveries == r->delivery;
        }
    }
}

/* ---- applications ---- */

static int64_t offset_in_log(const struct receipt *receipt)
{
    return receipt->ref.offset % INBOX_FIRST_OFFSET;
}

/* Returns the queue that has the message at the receipt's position. A name can have had several queues, and a
 * queue that was dropped is no longer known. */
static struct queue_model *find_queue(struct queue_verifier *v, const struct receipt *receipt,
                                      bool *is_dropped)
{
    const struct tracked_message *m = messages_identify(v, receipt->body, receipt->body_size);
    struct queue_model *found = NULL;
    *is_dropped = false;
    for (size_t at = 0; at < catalog_count(&v->catalog); at++) {
        const struct definition *d = catalog_at(&v->catalog, at);
        if (strcmp(d->name, receipt->queue) != 0 || receipt->ref.partition >= d->partitions)
            continue;
        const struct log_model *log =
            replay_find(v, receipt->ref.offset >= INBOX_FIRST_OFFSET ? d->inbox_log_id
                                                                     : d->log_ids[receipt->ref.partition]);
        if (log == NULL || offset_in_log(receipt) >= replay_end(log) ||
            replay_record(log, offset_in_log(receipt))->message != m)
            continue;
        struct queue_model *q = replay_queue(log, d->id);
        /* A dead letter that was routed again can have the same offset in the successor of its target. */
        if (q != NULL &&
            (found == NULL || replay_copy(q, offset_in_log(receipt))->deliveries >= receipt->ref.delivery))
            found = q;
        if (q == NULL)
            *is_dropped = d->is_deleted;
    }
    return found;
}

void deliveries_received(struct queue_verifier *v, const struct receipt *receipt)
{
    bool is_dropped;
    struct queue_model *q = find_queue(v, receipt, &is_dropped);
    const struct message_ref *ref = &receipt->ref;
    verifier_count(v, "queue_messages_received", 1);
    if (q == NULL) {
        if (!is_dropped)
            VERIFIER_FAIL(
                v, "queue %s has delivered a message that is not at offset %" PRId64 " of partition %u",
                receipt->queue, ref->offset, ref->partition);
        return;
    }
    struct copy *c = replay_copy(q, offset_in_log(receipt));
    if (ref->delivery > 0 && ref->delivery <= c->deliveries_before_seek)
        return;
    uint64_t bit = ref->delivery < 64 ? UINT64_C(1) << ref->delivery : 0;
    if (ref->delivery == 0 || ref->delivery > c->deliveries || (c->received & bit) != 0)
        replay_fail(q, ref->offset, "reaches an application as delivery %u twice, or without that lease",
                    ref->delivery);
    c->received |= bit;
    if (ref->delivery == c->deliveries)
        c->client_id = receipt->client_id;
}

void deliveries_decided(struct queue_verifier *v, const struct receipt *receipt, enum message_outcome outcome)
{
    bool is_dropped;
    struct queue_model *q = find_queue(v, receipt, &is_dropped);
    if (q == NULL)
        return;
    replay_copy(q, offset_in_log(receipt))->is_acknowledged |= outcome == OUTCOME_DONE;
    replay_copy(q, offset_in_log(receipt))->is_rejected |= outcome == OUTCOME_DEAD;
}

/* A transient queue cannot take part, and a lease may have ended without the application's knowledge. */
void deliveries_planned(struct queue_verifier *v, const struct receipt *receipt,
                        struct tracked_transaction *transaction, bool rejects)
{
    bool is_dropped;
    struct queue_model *q = find_queue(v, receipt, &is_dropped);
    if (q == NULL)
        return;
    struct copy *c = replay_copy(q, offset_in_log(receipt));
    bool is_current = c->fate == MESSAGE_LEASED && c->deliveries == receipt->ref.delivery;
    c->is_rejected |= rejects;
    if (q->definition->storage == QUEUE_TRANSIENT) {
        c->is_acknowledged |= !rejects;
    } else if (is_current) {
        c->transaction = transaction;
        c->is_rejected_by_transaction = rejects;
    } else if (!q->definition->is_deleted && c->deliveries_before_seek == 0) {
        transactors_note_lost_lease(v, transaction, q->definition);
    }
}
