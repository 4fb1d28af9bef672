#include "node/frontend/amqp1/connection.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static double read_number(void *data)
{
    return (double)*(const uint64_t *)data;
}

void *amqp1_frontend_start(struct server *s)
{
    static const char *const scopes[] = {"scope=\"connection\"", "scope=\"link\"", "scope=\"transfer\""};
    struct amqp1_frontend *f = memory_zalloc(sizeof(*f));
    struct metric *m = f->metrics;
    amqp1_import_init(&f->import);
    metrics_add_counter(s->metrics, m++, "flotilla_amqp1_transfers_total",
                        "Messages that AMQP 1.0 clients sent.", "", &f->transfers);
    metrics_add_counter(s->metrics, m++, "flotilla_amqp1_deliveries_total",
                        "Messages delivered to AMQP 1.0 clients.", "", &f->deliveries);
    for (unsigned i = 0; i < AMQP1_SCOPES; i++)
        metrics_add_counter(s->metrics, m++, "flotilla_amqp1_errors_total",
                            "AMQP 1.0 connections, links and transfers that the node ended with an error.",
                            scopes[i], &f->errors[i]);
    metrics_add_gauge(s->metrics, m++, "flotilla_amqp1_connections", "Open AMQP 1.0 connections.", "",
                      read_number, &f->connections);
    metrics_add_gauge(s->metrics, m++, "flotilla_amqp1_links", "AMQP 1.0 links.", "", read_number, &f->links);
    return f;
}

void amqp1_frontend_stop(struct server *s, void *state)
{
    (void)s;
    struct amqp1_frontend *f = state;
    for (size_t i = 0; i < sizeof(f->metrics) / sizeof(f->metrics[0]); i++)
        metrics_remove(&f->metrics[i]);
    amqp1_import_close(&f->import);
    amqp1_export_close(&f->export);
    bytes_close(&f->frame);
    free(f);
}
