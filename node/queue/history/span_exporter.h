/* Sends spans to a collector with the OpenTelemetry Protocol over HTTP, in its protobuf encoding. The spans
 * wait in a buffer of a fixed size, and one request is in flight at a time. A span that does not fit, or that
 * the collector does not accept, is dropped and counted. All functions run on the event loop. */
#ifndef QUEUE_HISTORY_SPAN_EXPORTER_H
#define QUEUE_HISTORY_SPAN_EXPORTER_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/env/env.h"
#include "node/queue/history/event.h"
#include "proto/span_context.h"

struct span_exporter;

enum span_kind { SPAN_INTERNAL = 1, SPAN_PRODUCER = 4, SPAN_CONSUMER = 5 }; /* OTLP's values. */
enum { SPAN_ATTRIBUTES = 16 };

/* An attribute that has neither a text nor a number is omitted. A text ends where it is no longer UTF-8. */
struct span_attribute {
    const char *key;
    struct event_text text;
    int64_t number;
};

struct span {
    struct span_ids parent; /* The exporter chooses the span's own id. */
    struct event_text trace_state;
    const char *name;
    enum span_kind kind;
    int64_t start_ms, end_ms;
    bool has_failed;
    struct event_text error;
    struct span_attribute attributes[SPAN_ATTRIBUTES];
};

/* Creates an exporter for the settings otlp-*, or stores NULL if there is no endpoint. `config` must outlast
 * it. Returns 0, or ERR_INVALID_CONFIG and a message. */
int span_exporter_create(struct env *env, const struct node_config *config, struct logger *logger,
                         struct metrics *metrics, struct span_exporter **exporter, struct error *error);
/* Gives a working collector a second for the remaining spans, and frees the exporter. `closed` may run before
 * this returns. */
void span_exporter_close(struct span_exporter *x, void (*closed)(void *data), void *data);

void span_exporter_add(struct span_exporter *x, const struct span *span); /* Copies it. */
void span_exporter_note_drop(struct span_exporter *x); /* Counts a span that was lost before its end. */

#endif
