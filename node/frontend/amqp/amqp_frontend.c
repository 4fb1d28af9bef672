/* Creates and frees the shared state of the AMQP frontend, and registers its metrics. */
#include "node/frontend/amqp/amqp_frontend.h"
#include "node/frontend/amqp/dispatch.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { OTHER_METRICS = 9 };

struct amqp_frontend_metrics {
    struct metric items[AMQP_METHOD_KINDS + OTHER_METRICS];
    unsigned count;
};

static double read_number(void *data)
{
    return (double)*(const uint64_t *)data;
}

static void add_metrics(struct metrics *metrics, struct amqp_frontend *f)
{
    struct amqp_frontend_metrics *m = f->registered = memory_zalloc(sizeof(*m));
    for (enum amqp_method_kind kind = 0; kind < AMQP_METHOD_KINDS; kind++) {
        char labels[64];
        if (amqp_handler_of(kind) == NULL)
            continue;
        snprintf(labels, sizeof(labels), "method=\"%s\"", amqp_method_info(kind)->name);
        metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_methods_total",
                            "Methods that AMQP clients sent on open channels.", labels, &f->methods[kind]);
    }
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_deliveries_total",
                        "Messages delivered to AMQP clients.", "", &f->deliveries);
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_dropped_replies_total",
                        "Direct replies dropped because their AMQP client did not read.", "",
                        &f->dropped_replies);
    const char *help = "AMQP channels and connections that the node closed because of an error.";
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_errors_total", help,
                        "scope=\"channel\"", &f->channel_errors);
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_errors_total", help,
                        "scope=\"connection\"", &f->connection_errors);
    help = "AMQP channels and connections that clients have opened.";
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_opened_total", help,
                        "scope=\"channel\"", &f->opened_channels);
    metrics_add_counter(metrics, &m->items[m->count++], "flotilla_amqp_opened_total", help,
                        "scope=\"connection\"", &f->opened_connections);
    metrics_add_gauge(metrics, &m->items[m->count++], "flotilla_amqp_channels", "Open AMQP channels.", "",
                      read_number, &f->channels);
    metrics_add_gauge(metrics, &m->items[m->count++], "flotilla_amqp_consumers", "AMQP consumers of queues.",
                      "", read_number, &f->consumers);
    metrics_add_gauge(metrics, &m->items[m->count++], "flotilla_amqp_unacknowledged",
                      "Messages that AMQP clients have received and not acknowledged.", "", read_number,
                      &f->unacked);
}

void *amqp_frontend_start(struct server *s)
{
    struct amqp_frontend *f = memory_zalloc(sizeof(*f));
    amqp_import_init(&f->import);
    add_metrics(s->metrics, f);
    return f;
}

void amqp_frontend_stop(struct server *s, void *state)
{
    struct amqp_frontend *f = state;
    (void)s;
    for (unsigned i = 0; i < f->registered->count; i++)
        metrics_remove(&f->registered->items[i]);
    free(f->registered);
    amqp_import_close(&f->import);
    bytes_close(&f->frames);
    bytes_close(&f->header);
    bytes_close(&f->table);
    free(f);
}
