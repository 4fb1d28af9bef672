/* Creates and frees the shared state of the Kafka frontend, and registers its metrics. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/protocol.h"
#include "node/frontend/kafka/share/share_call.h"
#include "proto/kafka/apis.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct kafka_frontend_metrics {
    struct metric requests[KAFKA_KEYS];
    struct metric malformed, refreshes;
    struct metric produce, fetch;
};

static void add_metrics(struct server *s, struct kafka_frontend *k)
{
    struct kafka_frontend_metrics *m = k->registered = memory_zalloc(sizeof(*m));
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        char labels[80];
        if (!kafka_is_supported(api->key))
            continue;
        snprintf(labels, sizeof(labels), "api=\"%s\"", api->name);
        metrics_add_counter(s->metrics, &m->requests[api->key], "flotilla_kafka_requests_total",
                            "Requests of Kafka clients, by API.", labels, &k->requests[api->key]);
    }
    metrics_add_counter(s->metrics, &m->malformed, "flotilla_kafka_malformed_total",
                        "Kafka connections closed because of a request that could not be read.", "",
                        &k->malformed);
    metrics_add_counter(s->metrics, &m->refreshes, "flotilla_kafka_refresh_closes_total",
                        "Connections of librdkafka closed so that it leaves a silent node.", "",
                        &k->refresh.closed);
    const char *help = "Time from reading a Kafka request to queueing its response.";
    metrics_add_histogram(s->metrics, &m->produce, "flotilla_kafka_request_seconds", help, "api=\"Produce\"",
                          &k->produce_ns);
    metrics_add_histogram(s->metrics, &m->fetch, "flotilla_kafka_request_seconds", help, "api=\"Fetch\"",
                          &k->fetch_ns);
}

static void remove_metrics(struct kafka_frontend_metrics *m)
{
    for (int16_t key = 0; key < KAFKA_KEYS; key++)
        if (kafka_is_supported(key))
            metrics_remove(&m->requests[key]);
    metrics_remove(&m->malformed);
    metrics_remove(&m->refreshes);
    metrics_remove(&m->produce);
    metrics_remove(&m->fetch);
    free(m);
}

void *kafka_frontend_start(struct server *s)
{
    struct kafka_frontend *k = memory_zalloc(sizeof(*k));
    k->dispatch = kafka_dispatch;
    bytes_init(&k->scratch);
    unacked_pool_init(&k->unacked);
    k->fetch_sessions = (struct fetch_sessions){.env = s->env,
                                                .max_count = s->config->max_fetch_sessions,
                                                .max_bytes = s->config->fetch_sessions_bytes};
    fetch_sessions_init(&k->fetch_sessions, s->metrics);
    k->share_sessions = share_sessions_create(s->service);
    refresh_init(&k->refresh, s);
    add_metrics(s, k);
    return k;
}

void kafka_frontend_stop(struct server *s, void *state)
{
    struct kafka_frontend *k = state;
    (void)s;
    remove_metrics(k->registered);
    fetch_sessions_close(&k->fetch_sessions);
    share_sessions_destroy(k->share_sessions);
    refresh_close(&k->refresh);
    bytes_close(&k->scratch);
    free(k);
}
