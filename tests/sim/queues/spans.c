/* Plays the collector, and compares the spans of deliveries with the events that events.c has checked.
 *
 * - A span is a child of its message's traceparent, and only a sampled message has any.
 * - A message has at most one span for each delivery that has ended, with that outcome.
 * - Once the faults have ended, each delivery within one term gets its span, although the collector rejects
 *   some requests at first. */
#include "node/base/id_map.h"
#include "node/queue/history/event.h"
#include "proto/arena.h"
#include "proto/schema/otlp.pb-c.h"
#include "proto/util/memory.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <stdio.h>

#define TRACE_PREFIX UINT64_C(0x5151515151515151)

enum { ENDED_BY_ACK, ENDED_BY_FAILURE, ENDED_OTHERWISE, DELIVERY_ENDS };

struct delivery_counts {
    uint32_t ended[DELIVERY_ENDS], exported[DELIVERY_ENDS];
};

/* The message must get `count` spans with this end, unless its log changes its leader. */
struct owed_span {
    const struct queue_model *queue;
    uint64_t term, message_id;
    unsigned end;
    uint32_t count;
};

struct span_model {
    struct id_map messages; /* struct delivery_counts, by message id. */
    struct id_map rejected; /* By the id of the first span. The values mean nothing. */
    struct bytes owed;
    bool is_calm;
};

static bool is_sampled(uint64_t message_id)
{
    return message_id % 8 != 0;
}

bool spans_write_traceparent(const struct tracked_message *m, char text[SPANS_TRACEPARENT_SIZE])
{
    snprintf(text, SPANS_TRACEPARENT_SIZE, "00-%016" PRIx64 "%016" PRIx64 "-%016" PRIx64 "-0%d", TRACE_PREFIX,
             m->id, ~m->id, is_sampled(m->id));
    return m->id % 2 == 0;
}

static struct delivery_counts *counts_of(struct span_model *s, uint64_t message_id)
{
    struct delivery_counts *counts = id_map_find(&s->messages, message_id);
    if (counts == NULL)
        id_map_add(&s->messages, message_id, counts = memory_zalloc(sizeof *counts));
    return counts;
}

void spans_note_event(struct queue_model *q, int64_t offset, const struct message_event *e)
{
    struct span_model *s = q->log->verifier->spans;
    const struct record_model *record = replay_record(q->log, offset);
    struct copy *c = replay_copy(q, offset);
    if (record->message == NULL || e->kind < MESSAGE_DELIVERED || e->kind > MESSAGE_ENDED)
        return;
    const uint64_t id = record->message->id;
    if (c->is_in_delivery && e->kind != MESSAGE_DELIVERED && e->kind != MESSAGE_UNSENT) {
        const unsigned end = e->kind == MESSAGE_FAILED                                    ? ENDED_BY_FAILURE
                             : e->kind == MESSAGE_ENDED && e->cause == TOTAL_ACKNOWLEDGED ? ENDED_BY_ACK
                                                                                          : ENDED_OTHERWISE;
        struct delivery_counts *counts = counts_of(s, id);
        counts->ended[end]++;
        if (c->calm_term == q->log->term && record->has_traceparent && is_sampled(id) &&
            c->reopened_version == 0)
            bytes_append(&s->owed, &(struct owed_span){q, q->log->term, id, end, counts->exported[end] + 1},
                         sizeof(struct owed_span));
    }
    c->is_in_delivery = e->kind == MESSAGE_DELIVERED;
    c->calm_term = s->is_calm && !q->log->is_entry_large ? q->log->term : UINT64_MAX;
}

/* ---- the collector ---- */

static bool has_text(const Flotilla__Otlp__Span *span, const char *key, const char *text)
{
    for (size_t i = 0; i < span->n_attributes; i++) {
        const ProtobufCBinaryData *value = &span->attributes[i]->value->text;
        if (strcmp(span->attributes[i]->key, key) == 0)
            return value->len == strlen(text) && memcmp(value->data, text, value->len) == 0;
    }
    return false;
}

static void check_span(struct queue_verifier *v, const Flotilla__Otlp__Span *span)
{
    const uint64_t id = load_be64(span->trace_id.data + 8);
    if (load_be64(span->trace_id.data) != TRACE_PREFIX || load_be64(span->parent_span_id.data) != ~id ||
        !is_sampled(id) || span->start_ns > span->end_ns)
        VERIFIER_FAIL(v, "message %" PRIu64 " is not sampled, or its span '%s' is malformed", id, span->name);
    if (!has_text(span, "messaging.operation.name", "deliver"))
        return;
    const unsigned end = span->status != NULL                                           ? ENDED_BY_FAILURE
                         : has_text(span, "messaging.flotilla.outcome", "acknowledged") ? ENDED_BY_ACK
                                                                                        : ENDED_OTHERWISE;
    struct delivery_counts *counts = counts_of(v->spans, id);
    if (++counts->exported[end] > counts->ended[end])
        VERIFIER_FAIL(v, "message %" PRIu64 " has more spans '%s' with end %u than deliveries", id,
                      span->name, end);
    verifier_count(v, "queue_delivery_spans", 1);
}

/* Returns an HTTP status. */
static unsigned collect(void *data, const void *body, size_t size)
{
    struct queue_verifier *v = data;
    struct span_model *s = v->spans;
    struct arena arena;
    unsigned status = 200;
    arena_init(&arena, SIZE_MAX);
    const Flotilla__Otlp__ScopeSpans *list =
        flotilla__otlp__export_request__unpack(arena_allocator(&arena), size, body)
            ->resource_spans->scope_spans;
    for (size_t i = 0; i < list->n_spans && status == 200 && !v->is_stopped; i++) {
        const Flotilla__Otlp__Span *span =
            flotilla__otlp__span__unpack(arena_allocator(&arena), list->spans[i].len, list->spans[i].data);
        const uint64_t span_id = load_be64(span->span_id.data);
        if (i == 0 && span_id % 3 == 0 && id_map_find(&s->rejected, span_id) == NULL) {
            id_map_add(&s->rejected, span_id, s);
            status = 503;
        } else {
            check_span(v, span);
        }
    }
    arena_close(&arena);
    return status;
}

void spans_start(struct queue_verifier *v)
{
    v->spans = memory_zalloc(sizeof *v->spans);
    sim_set_collector(v->cluster->sim, collect, v);
}

void spans_note_calm(struct queue_verifier *v)
{
    v->spans->is_calm = true;
}

bool spans_are_complete(struct queue_verifier *v, char *why, size_t why_size)
{
    const struct owed_span *all = (const void *)v->spans->owed.data;
    for (size_t i = 0; i < v->spans->owed.size / sizeof *all && !v->is_stopped; i++) {
        const struct owed_span *o = &all[i];
        if (o->queue->log->term == o->term && !o->queue->definition->is_deleted &&
            counts_of(v->spans, o->message_id)->exported[o->end] < o->count) {
            snprintf(why, why_size, "a delivery of message %" PRIu64 " in %s has no span", o->message_id,
                     o->queue->definition->name);
            return false;
        }
    }
    return true;
}
