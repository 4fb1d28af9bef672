/* Creates and frees the shared state of the NATS frontend, and registers its metrics. */
#include "node/frontend/nats/nats_frontend.h"
#include "node/frontend/nats/jetstream/jetstream.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

static void add_metrics(struct metrics *metrics, struct nats_frontend *f)
{
    static const char *const reasons[NATS_FAILURES] = {"protocol", "login", "unavailable", "stale",
                                                       "slow_consumer"};
    char labels[64];
    for (enum nats_verb verb = 0; verb < NATS_VERBS; verb++) {
        snprintf(labels, sizeof(labels), "operation=\"%s\"", nats_verb_name(verb));
        metrics_add_counter(metrics, &f->operation_metrics[verb], "flotilla_nats_operations_total",
                            "Operations that NATS clients sent.", labels, &f->operations[verb]);
    }
    for (enum nats_failure failure = 0; failure < NATS_FAILURES; failure++) {
        snprintf(labels, sizeof(labels), "reason=\"%s\"", reasons[failure]);
        metrics_add_counter(metrics, &f->failure_metrics[failure], "flotilla_nats_failed_connections_total",
                            "NATS connections that the node closed because of an error.", labels,
                            &f->failures[failure]);
    }
    metrics_add_counter(metrics, &f->deliveries_metric, "flotilla_nats_deliveries_total",
                        "Messages delivered to NATS clients.", "", &f->deliveries);
    metrics_add_counter(metrics, &f->rejections_metric, "flotilla_nats_rejections_total",
                        "NATS publishes and subscriptions that were denied, invalid or over a limit.", "",
                        &f->rejections);
    metrics_add_counter(metrics, &f->no_responders_metric, "flotilla_nats_no_responders_total",
                        "NATS requests whose subject had no subscriber.", "", &f->no_responders);
}

void *nats_frontend_start(struct server *s)
{
    struct nats_frontend *f = memory_zalloc(sizeof(*f));
    f->server = s;
    f->jetstream = jetstream_create(s->service);
    list_init(&f->informed);
    add_metrics(s->metrics, f);
    return f;
}

void nats_frontend_stop(struct server *s, void *state)
{
    struct nats_frontend *f = state;
    for (enum nats_verb verb = 0; verb < NATS_VERBS; verb++)
        metrics_remove(&f->operation_metrics[verb]);
    for (enum nats_failure failure = 0; failure < NATS_FAILURES; failure++)
        metrics_remove(&f->failure_metrics[failure]);
    metrics_remove(&f->deliveries_metric);
    metrics_remove(&f->rejections_metric);
    metrics_remove(&f->no_responders_metric);
    env_timer_stop(s->env, &f->info_poll);
    slice_unref(&f->large_payload);
    jetstream_destroy(f->jetstream);
    free(f);
}
