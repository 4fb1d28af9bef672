/* Collects the gauges that the modules keep of their own memory into one family, beside their limits. */
#include "node/app/memory_metrics.h"
#include "node/config/memory_budget.h"
#include "node/env/decode_pool.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { PARTS = 14 };

struct part {
    const char *name;
    uint64_t limit_bytes;
    const char *gauge; /* The owning module's gauge of the bytes in use. */
};

struct part_metrics {
    struct part part;
    const struct metrics *registry;
    struct metric limit, used;
};

struct memory_metrics {
    uint64_t budget_bytes;
    struct metric budget, decoding, large_decodes;
    struct part_metrics parts[PARTS];
};

static double read_bytes(void *data)
{
    return (double)*(const uint64_t *)data;
}

static double read_used(void *data)
{
    const struct part_metrics *p = data;
    return metrics_gauge_sum(p->registry, p->part.gauge);
}

static double read_decoding(void *env)
{
    return (double)decode_pool_reserved_bytes(env);
}

static void add_part(struct metrics *registry, struct part_metrics *p, struct part part)
{
    char labels[64];
    snprintf(labels, sizeof(labels), "part=\"%s\"", part.name);
    p->part = part;
    p->registry = registry;
    metrics_add_gauge(registry, &p->limit, "flotilla_memory_part_limit_bytes",
                      "Share of memory-bytes, by part.", labels, read_bytes, &p->part.limit_bytes);
    metrics_add_gauge(registry, &p->used, "flotilla_memory_part_used_bytes",
                      "Memory in use, by part of memory-bytes.", labels, read_used, p);
}

struct memory_metrics *memory_metrics_create(struct env *env, struct metrics *registry,
                                             const struct node_config *c)
{
    const struct part parts[PARTS] = {
        {"log_cache", c->log_cache_bytes, "flotilla_log_cache_bytes"},
        {"raft_entries", c->entry_memory_total_bytes, "flotilla_raft_entry_memory_bytes"},
        {"client_buffers", c->clients_bytes, "flotilla_client_buffer_bytes"},
        {"requests", c->requests_bytes, "flotilla_client_request_bytes"},
        {"producers", c->producer_state_bytes, "flotilla_producer_state_bytes"},
        {"cleaner", c->cleaner_memory_bytes, "flotilla_cleaner_key_map_bytes"},
        {"queue_cache", c->queue_cache_bytes, "flotilla_queue_cache_bytes"},
        {"transient_queues", c->queue_transient_bytes, "flotilla_queue_transient_bytes"},
        {"queue_publishes", c->queue_publish_bytes, "flotilla_queue_publish_bytes"},
        {"queue_deliveries", c->queue_delivery_bytes, "flotilla_queue_buffered_bytes"},
        {"decoding", c->decoding_bytes + memory_budget_large_jobs(c) * memory_budget_large_job_bytes(c),
         "flotilla_decode_reserved_bytes"},
        {"schemas", c->schema_cache_bytes, "flotilla_schema_cache_bytes"},
        {"fetch_sessions", c->fetch_sessions_bytes, "flotilla_kafka_fetch_sessions_bytes"},
        {"remote_cache", c->remote_cache_bytes, "flotilla_remote_cache_bytes"},
    };
    struct memory_metrics *m = memory_zalloc(sizeof(*m));
    m->budget_bytes = c->memory_bytes;
    metrics_add_gauge(registry, &m->budget, "flotilla_memory_budget_bytes", "The setting memory-bytes.", "",
                      read_bytes, &m->budget_bytes);
    metrics_add_gauge(registry, &m->decoding, "flotilla_decode_reserved_bytes",
                      "Memory reserved by the jobs that decompress batches or parse values.", "",
                      read_decoding, env);
    metrics_add_counter(registry, &m->large_decodes, "flotilla_decode_large_jobs_total",
                        "Jobs whose data expanded so far that they had to take turns.", "",
                        decode_pool_large_jobs(env));
    for (unsigned i = 0; i < PARTS; i++)
        add_part(registry, &m->parts[i], parts[i]);
    return m;
}

void memory_metrics_destroy(struct memory_metrics *m)
{
    metrics_remove(&m->budget);
    metrics_remove(&m->decoding);
    metrics_remove(&m->large_decodes);
    for (unsigned i = 0; i < PARTS; i++) {
        metrics_remove(&m->parts[i].limit);
        metrics_remove(&m->parts[i].used);
    }
    free(m);
}
