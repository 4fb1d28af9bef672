/* Metrics of listeners and connections. Each frontend registers those of its requests. */
#include "node/frontend/common/ports/listener_metric.h"
#include "node/frontend/common/server.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { PLAIN_COUNTERS = 6 };

struct server_metrics {
    struct metric plain[PLAIN_COUNTERS];
    struct metric connections, buffers, requests;
};

static double read_connections(void *data)
{
    const struct server *s = data;
    return metrics_gauge_sum(s->metrics, "flotilla_listener_connections");
}

static double read_buffer_bytes(void *data)
{
    return (double)server_buffered_bytes(data);
}

static double read_request_bytes(void *data)
{
    const struct server *s = data;
    return (double)s->requests_bytes;
}

static void add_plain(struct server *s)
{
    const struct server_counters *c = &s->counters;
    const struct {
        const char *name, *help, *labels;
        const uint64_t *value;
    } plain[PLAIN_COUNTERS] = {
        {"flotilla_connections_accepted_total", "Client connections accepted.", "", &c->accepted},
        {"flotilla_connections_rejected_total", "Client connections rejected because of max-connections.", "",
         &c->rejected},
        {"flotilla_protocol_errors_total", "Malformed frames and messages from clients.", "",
         &c->protocol_errors},
        {"flotilla_connection_pauses_total",
         "Times that reading from a client paused because of a memory limit or a quota.", "", &c->pauses},
        {"flotilla_client_received_bytes_total", "Bytes received from clients.", "", &c->received_bytes},
        {"flotilla_client_sent_bytes_total", "Bytes sent to clients.", "", &c->sent_bytes},
    };
    for (unsigned i = 0; i < PLAIN_COUNTERS; i++)
        metrics_add_counter(s->metrics, &s->registered->plain[i], plain[i].name, plain[i].help,
                            plain[i].labels, plain[i].value);
}

void server_metrics_add(struct server *s)
{
    s->registered = memory_zalloc(sizeof(*s->registered));
    add_plain(s);
    metrics_add_gauge(s->metrics, &s->registered->connections, "flotilla_connections",
                      "Open client connections.", "", read_connections, s);
    metrics_add_gauge(s->metrics, &s->registered->buffers, "flotilla_client_buffer_bytes",
                      "Memory of partial requests, reads for fetches, and unsent responses.", "",
                      read_buffer_bytes, s);
    metrics_add_gauge(s->metrics, &s->registered->requests, "flotilla_client_request_bytes",
                      "Memory of the requests that await their response.", "", read_request_bytes, s);
}

static double read_listener_connections(void *data)
{
    const struct listener *listener = data;
    return listener->connection_count;
}

void server_metrics_add_listener(struct listener *listener)
{
    listener_metric_add(listener->server->metrics, &listener->connections_metric,
                        &listener->config->advertised, read_listener_connections, listener);
}

void server_metrics_remove(struct server *s)
{
    struct server_metrics *m = s->registered;
    for (unsigned i = 0; i < PLAIN_COUNTERS; i++)
        metrics_remove(&m->plain[i]);
    for (unsigned i = 0; i < s->listener_count; i++)
        metrics_remove(&s->listeners[i].connections_metric);
    metrics_remove(&m->connections);
    metrics_remove(&m->buffers);
    metrics_remove(&m->requests);
    free(m);
    s->registered = NULL;
}
