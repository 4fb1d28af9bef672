/* Implements span_tracker.h. The names follow OpenTelemetry's "Semantic conventions for messaging spans". */
#include "node/queue/history/span_tracker.h"
#include "node/base/hash.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/queue/history/span_exporter.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

/* Beyond this number, the oldest message loses the span of its present phase. That also removes the messages
 * whose end this replica never applies. */
enum { FOLLOWED_MESSAGES = 32768 };

enum span_phase { PHASE_WAIT, PHASE_DELIVERY, PHASE_BACKOFF, PHASE_MOVE };

struct followed_key {
    uint64_t log_id, queue_id;
    int64_t offset;
};

struct followed_message {
    struct followed_key key;
    enum span_phase phase;
    int64_t since_ms;
    uint32_t deliveries;
    bool leads;         /* As of its latest event. */
    struct bytes cause; /* The event that has begun the phase, unless that is a wait. */
    UT_hash_handle hh;
    size_t sampled_size;
    unsigned char sampled[]; /* Its MESSAGE_SAMPLED. */
};

struct span_tracker {
    struct span_exporter *exporter;
    struct followed_message *messages; /* A hash table, which iterates from the oldest. */
};

struct span_tracker *span_tracker_create(struct span_exporter *exporter)
{
    return memory_dup(&(struct span_tracker){exporter, NULL}, sizeof(struct span_tracker));
}

static void remove_message(struct span_tracker *t, struct followed_message *m)
{
    HASH_DEL(t->messages, m);
    bytes_close(&m->cause);
    free(m);
}

void span_tracker_destroy(struct span_tracker *t)
{
    while (t->messages != NULL)
        remove_message(t, t->messages);
    free(t);
}

/* ---- spans ---- */

/* An event, while it is applied. */
struct applied_event {
    struct span_tracker *tracker;
    const struct queue_meta *queue;
    const struct stored_event *stored;
    struct message_event event;
    bool leads;
};

/* What differs between the spans of a message. */
struct phase_span {
    const char *operation, *type;
    enum span_kind kind;
    int64_t start_ms, end_ms;
    const struct message_event *delivery; /* May be NULL. */
    const char *reason;
};

static void export_span(const struct applied_event *a, const struct followed_message *m, struct phase_span p)
{
    static const struct message_event none;
    const struct message_event *e = &a->event, *delivery = p.delivery != NULL ? p.delivery : &none;
    const bool has_failed = e->kind == MESSAGE_FAILED;
    const bool has_ended = e->kind == MESSAGE_ENDED && p.end_ms == e->time_ms;
    const char *outcome = has_ended                     ? message_end_name(e->cause)
                          : has_failed                  ? "failed"
                          : e->kind == MESSAGE_RELEASED ? "released"
                                                        : NULL;
    const char *rule = has_ended ? message_end_rule(e->cause) : NULL;
    /* The names of transient queues are often generated, and a span's name must have few values. */
    const bool is_named = a->queue->storage != QUEUE_TRANSIENT;
    char name[QUEUE_NAME_MAX + 16];
    snprintf(name, sizeof name, "%s%s%s", p.operation, is_named ? " " : "", is_named ? a->queue->name : "");

    struct message_event sampled;
    (void)message_event_decode(m->sampled, m->sampled_size, &sampled);
    struct span span = {
        .trace_state = sampled.trace_state,
        .name = name,
        .kind = p.kind,
        .start_ms = min_i64(p.start_ms, p.end_ms), /* A producer's clock may be ahead. */
        .end_ms = p.end_ms,
        .has_failed = has_failed,
        .error = e->error,
        .attributes = {
            {"messaging.system", .text = event_text_of("flotilla")},
            {"messaging.operation.name", .text = event_text_of(p.operation)},
            {"messaging.operation.type", .text = event_text_of(p.type)},
            {"messaging.destination.name", .text = event_text_of(a->queue->name)},
            {"messaging.message.id", .text = sampled.message_id},
            {"messaging.message.conversation_id", .text = sampled.correlation_id},
            {"messaging.client.id", .text = delivery->client},
            {"user.name", .text = delivery->user},
            {"error.type", .text = event_text_of(has_failed ? message_failure_name(e->cause) : NULL)},
            {"messaging.flotilla.vhost", .text = event_text_of(a->queue->vhost)},
            {"messaging.flotilla.consumer.address", .text = delivery->address},
            {"messaging.flotilla.delivery", .number = delivery->deliveries},
            {"messaging.flotilla.outcome", .text = event_text_of(outcome)},
            {"messaging.flotilla.reason", .text = event_text_of(rule != NULL ? rule : p.reason)}}};
    memcpy(&span.parent, sampled.parent.data, sizeof span.parent);
    span_exporter_add(a->tracker->exporter, &span);
}

/* A message passes through this phase between any two others, so only its first wait may be empty. */
static void export_wait(const struct applied_event *a, const struct followed_message *m, int64_t since_ms)
{
    if (since_ms > 0 && (since_ms < a->event.time_ms || m->deliveries == 0))
        export_span(a, m,
                    (struct phase_span){"wait", NULL, SPAN_INTERNAL, since_ms, .end_ms = a->event.time_ms});
}

/* Exports the phase that the event ends. */
static void export_phase(const struct applied_event *a, const struct followed_message *m)
{
    const struct message_event *e = &a->event;
    struct message_event cause;
    struct phase_span p = {.start_ms = m->since_ms, .end_ms = e->time_ms};
    if (m->phase != PHASE_WAIT)
        (void)message_event_decode(m->cause.data, m->cause.size, &cause);
    switch (m->phase) {
    case PHASE_WAIT:
        export_wait(a, m, m->since_ms);
        break;
    case PHASE_DELIVERY:
        p.operation = "deliver";
        p.type = "process";
        p.kind = SPAN_CONSUMER;
        p.delivery = &cause;
        if (e->kind != MESSAGE_UNSENT)
            export_span(a, m, p);
        break;
    case PHASE_BACKOFF:
        p.operation = "backoff";
        p.kind = SPAN_INTERNAL;
        p.end_ms = min_i64(cause.other_ms, e->time_ms);
        export_span(a, m, p);
        export_wait(a, m, cause.other_ms);
        break;
    case PHASE_MOVE:
        p.reason = message_departure_reason(cause.cause);
        p.operation = p.reason != NULL ? "dead_letter" : "redrive";
        p.type = "send";
        p.kind = SPAN_PRODUCER;
        if (e->kind == MESSAGE_ENDED) /* No event marks the time at which a move was given up. */
            export_span(a, m, p);
        break;
    }
}

/* ---- phases ---- */

/* Returns false if this replica has missed events, because it has restarted or received a snapshot. */
static bool continues(const struct followed_message *m, const struct message_event *e)
{
    const bool ends_lease =
        e->kind == MESSAGE_FAILED || e->kind == MESSAGE_RELEASED || e->kind == MESSAGE_UNSENT;
    if (e->kind == MESSAGE_DELIVERED)
        return m->phase != PHASE_DELIVERY && e->deliveries == m->deliveries + 1;
    if (ends_lease && m->phase != PHASE_DELIVERY)
        return false;
    /* The end of several ranges has no number. */
    return e->deliveries == m->deliveries || (e->kind == MESSAGE_ENDED && e->deliveries == 0);
}

static void advance(const struct applied_event *a, struct followed_message *m)
{
    const struct message_event *e = &a->event;
    if (a->leads && continues(m, e))
        export_phase(a, m);
    if (e->kind == MESSAGE_ENDED) {
        remove_message(a->tracker, m);
        return;
    }
    m->phase = e->kind == MESSAGE_DELIVERED   ? PHASE_DELIVERY
               : e->kind == MESSAGE_WAITING   ? PHASE_BACKOFF
               : e->kind == MESSAGE_DEPARTING ? PHASE_MOVE
                                              : PHASE_WAIT;
    m->since_ms = e->time_ms;
    m->deliveries = e->deliveries - (e->kind == MESSAGE_UNSENT);
    m->leads = a->leads;
    bytes_clear(&m->cause);
    if (m->phase != PHASE_WAIT)
        bytes_append(&m->cause, a->stored->data, a->stored->size);
}

static struct followed_message *find_message(const struct applied_event *a, int64_t offset)
{
    const struct followed_key key = {a->stored->log_id, a->stored->queue_id, offset};
    struct followed_message *m;
    HASH_FIND(hh, a->tracker->messages, &key, sizeof key, m);
    return m;
}

static void follow(const struct applied_event *a)
{
    struct span_tracker *t = a->tracker;
    if (a->event.parent.size != sizeof(struct span_ids) || find_message(a, a->event.first) != NULL)
        return;
    if (HASH_COUNT(t->messages) == FOLLOWED_MESSAGES) {
        if (t->messages->leads)
            span_exporter_note_drop(t->exporter);
        remove_message(t, t->messages);
    }
    struct followed_message *m = memory_alloc(sizeof *m + a->stored->size);
    *m = (struct followed_message){{a->stored->log_id, a->stored->queue_id, a->event.first},
                                   PHASE_WAIT,
                                   a->event.other_ms,
                                   .leads = a->leads,
                                   .sampled_size = a->stored->size};
    memcpy(m->sampled, a->stored->data, a->stored->size);
    HASH_ADD(hh, t->messages, key, sizeof m->key, m);
}

/* Searches by offset or through the table, whichever is shorter. */
static void advance_range(const struct applied_event *a)
{
    const struct message_event *e = &a->event;
    struct followed_message *m, *next;
    if (e->end - e->first <= HASH_COUNT(a->tracker->messages)) {
        for (int64_t offset = e->first; offset < e->end; offset++)
            if ((m = find_message(a, offset)) != NULL)
                advance(a, m);
        return;
    }
    HASH_ITER (hh, a->tracker->messages, m, next)
        if (m->key.log_id == a->stored->log_id && m->key.queue_id == a->stored->queue_id &&
            m->key.offset >= e->first && m->key.offset < e->end)
            advance(a, m);
}

void span_tracker_apply(struct span_tracker *t, const struct queue_meta *queue,
                        const struct stored_event *event, bool leads)
{
    const enum message_event_kind kind = message_event_kind_of(event->data, event->size);
    /* The other kinds concern messages that the queue has not read yet. */
    const bool changes_phase = kind >= MESSAGE_DELIVERED && kind <= MESSAGE_ENDED && t->messages != NULL;
    if (!changes_phase && kind != MESSAGE_SAMPLED)
        return;
    struct applied_event a = {t, queue, event, .leads = leads};
    if (!message_event_decode(event->data, event->size, &a.event))
        return;
    if (changes_phase)
        advance_range(&a);
    else
        follow(&a);
}
