/* Compares the recorded events of messages with the model, which deliveries.c and fates.c compare with what
 * the clients have seen and done. An event may be missing, but not false. Only the end of a message with a
 * recorded delivery must be recorded too. */
#include "node/queue/history/event.h"
#include "tests/sim/queues/replay.h"

static void expect_end(struct queue_model *q, int64_t offset, const struct message_event *e)
{
    struct copy *c = replay_copy(q, offset);
    if (!replay_is_unsettled(q, offset) || c->has_recorded_end)
        replay_fail(q, offset, "has a recorded end, but had already ended or is not in the queue");
    c->has_recorded_end = true;
    c->recorded_cause = (enum queue_total)e->cause;
    q->recorded_ends++;
}

static bool is_true_of_lease(const struct copy *c, const struct message_event *e)
{
    const bool is_received = c->deliveries < 64 && (c->received >> c->deliveries & 1);
    return c->fate == MESSAGE_LEASED && c->deliveries == e->deliveries &&
           (e->kind != MESSAGE_UNSENT || !is_received);
}

/* A message that was opened or settled before has an earlier event. */
static bool is_deferred(struct queue_model *q, int64_t offset, int64_t due_ms)
{
    const struct copy *c = replay_copy(q, offset);
    return replay_record(q->log, offset)->facts.due_ms > due_ms && c->fate == FATE_BACKLOG &&
           !c->has_recorded_end;
}

/* The editors of the simulator always change the body. */
static void check_edit(struct queue_model *q, int64_t offset, const struct message_event *e)
{
    const struct record_model *r = replay_record(q->log, offset);
    if ((e->cause & EDITED_BODY) == 0 ||
        messages_identify(q->log->verifier, e->body.data, e->body.size) != r->message ||
        (q->log->is_private && e->body.size != r->facts.body_size))
        replay_fail(q, offset, "has a recorded edit with another body");
    replay_copy(q, offset)->has_recorded_edit = true;
    verifier_count(q->log->verifier, "queue_edits_recorded", 1);
}

static void check_message(struct queue_model *q, int64_t offset, const struct message_event *e)
{
    struct copy *c = replay_copy(q, offset);
    const uint32_t level = fates_level(q, offset);
    spans_note_event(q, offset, e);
    switch (e->kind) {
    case MESSAGE_IDENTIFIED:
    case MESSAGE_SAMPLED:
        if (!replay_belongs(q, offset))
            replay_fail(q, offset, "has a recorded id, but is not a message of the queue");
        break;
    case MESSAGE_DELIVERED:
    case MESSAGE_UNSENT:
    case MESSAGE_FAILED:
    case MESSAGE_RELEASED:
        if (!is_true_of_lease(c, e))
            replay_fail(q, offset, "has a false event of kind %d for delivery %u", e->kind, e->deliveries);
        c->recorded_delivery = e->deliveries;
        break;
    case MESSAGE_WAITING:
    case MESSAGE_DEPARTING:
        if (!replay_is_unsettled(q, offset))
            replay_fail(q, offset, "has a recorded wait or departure after its end");
        break;
    case MESSAGE_REOPENED:
        if (replay_is_unsettled(q, offset))
            replay_fail(q, offset, "is recorded as reopened, but had not ended");
        break;
    case MESSAGE_EDITED:
        check_edit(q, offset, e);
        break;
    case MESSAGE_DUPLICATED: /* Its message may have any fate. */
        break;
    case MESSAGE_ENDED:
        expect_end(q, offset, e);
        break;
    case MESSAGE_BACKLOG_ENDED:
        if (replay_belongs(q, offset) && !replay_record(q->log, offset)->is_relocated && e->level <= level &&
            level <= e->last_level && (e->due_ms == 0 || is_deferred(q, offset, e->due_ms)))
            expect_end(q, offset, e);
        break;
    }
}

void events_check(struct queue_model *q, const struct operation *op)
{
    struct message_event e;
    if (op->type != OPERATION_EVENT) {
        if (q->recorded_ends > 0)
            replay_fail(q, q->unsettled_from, "or a later message has a recorded end that did not happen");
    } else if (!message_event_decode(op->event.data, op->event.size, &e) || e.end > replay_end(q->log)) {
        replay_fail(q, 0, "or a later message has a malformed event");
    } else {
        for (int64_t offset = e.first; offset < e.end; offset = replay_next(q->log, offset))
            check_message(q, offset, &e);
        verifier_count(q->log->verifier, "queue_events_recorded", 1);
    }
}

void events_note_end(struct queue_model *q, int64_t offset, enum queue_total cause)
{
    struct copy *c = replay_copy(q, offset);
    /* A seek that ends a subscription is recorded as a purge. */
    const bool is_same =
        c->recorded_cause == cause ||
        (cause == TOTAL_REMOVED + QUEUE_RULE_SEEK && c->recorded_cause == TOTAL_REMOVED + QUEUE_RULE_PURGE);
    if (c->has_recorded_end && !is_same)
        replay_fail(q, offset, "ends for total %d, but its event names total %d", cause, c->recorded_cause);
    else if (!c->has_recorded_end && c->recorded_delivery > 0 && c->recorded_delivery == c->deliveries &&
             !q->log->is_entry_large)
        replay_fail(q, offset, "has a recorded delivery, but its end is not recorded");
    q->recorded_ends -= c->has_recorded_end;
    c->has_recorded_end = false;
    c->recorded_delivery = 0;
}

void events_note_edit(struct queue_model *q, int64_t offset, const struct record *edited)
{
    struct copy *c = replay_copy(q, offset);
    if (!c->has_recorded_edit && message_header(edited, HEADER_MESSAGE_ID) != NULL &&
        catalog_began_at_level_1_1(&q->log->verifier->catalog, q->definition) && !q->log->is_entry_large)
        replay_fail(q, offset, "is reopened with an edit that is not recorded");
    c->has_recorded_edit = false;
}
