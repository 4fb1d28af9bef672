/* Creates and frees the shared state of the native frontend, and registers its metrics. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/protocol.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct native_metrics {
    struct metric requests[NATIVE_REQUEST_TYPES];
    struct metric failed[NATIVE_REQUEST_TYPES];
    struct metric pushed_bytes, produce, fetch;
};

static bool is_request(unsigned type)
{
    return dispatch_request_descriptor((uint16_t)type) != NULL;
}

static void add_metrics(struct native_frontend *f, struct metrics *metrics)
{
    struct native_metrics *m = f->registered = memory_zalloc(sizeof(*m));
    for (unsigned type = 0; type < NATIVE_REQUEST_TYPES; type++) {
        char labels[64];
        if (!is_request(type))
            continue;
        snprintf(labels, sizeof(labels), "type=\"%s\"", frame_type_name((uint16_t)type));
        metrics_add_counter(metrics, &m->requests[type], "flotilla_requests_total",
                            "Requests of native clients, by type.", labels, &f->requests[type]);
        metrics_add_counter(metrics, &m->failed[type], "flotilla_requests_failed_total",
                            "Requests of native clients that failed, by type.", labels, &f->failed[type]);
    }
    metrics_add_counter(metrics, &m->pushed_bytes, "flotilla_pushed_bytes_total",
                        "Record bytes pushed to subscribers.", "", &f->pushed_bytes);
    const char *help = "Time from reading a native request to queueing its response.";
    metrics_add_histogram(metrics, &m->produce, "flotilla_request_seconds", help, "type=\"produce\"",
                          &f->produce_ns);
    metrics_add_histogram(metrics, &m->fetch, "flotilla_request_seconds", help, "type=\"fetch\"",
                          &f->fetch_ns);
}

static void remove_metrics(struct native_metrics *m)
{
    for (unsigned type = 0; type < NATIVE_REQUEST_TYPES; type++) {
        if (!is_request(type))
            continue;
        metrics_remove(&m->requests[type]);
        metrics_remove(&m->failed[type]);
    }
    metrics_remove(&m->pushed_bytes);
    metrics_remove(&m->produce);
    metrics_remove(&m->fetch);
    free(m);
}

void *native_frontend_start(struct server *s)
{
    struct native_frontend *f = memory_zalloc(sizeof(*f));
    add_metrics(f, s->metrics);
    return f;
}

void native_frontend_stop(struct server *s, void *state)
{
    struct native_frontend *f = state;
    (void)s;
    remove_metrics(f->registered);
    free(f);
}
