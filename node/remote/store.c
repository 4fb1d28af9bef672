#include "node/base/assert.h"
#include "node/remote/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

/* ---- archives ---- */

int remote_store_source(struct remote_store *s, size_t index, struct bucket **bucket, struct error *error)
{
    if (index == 0 && s->bucket == NULL && s->inherited_count == 0)
        return error_set(error, ERR_INVALID_CONFIG,
                         "this node has no archive; set `archive` as on the other nodes");

    if (s->bucket != NULL && index-- == 0) {
        *bucket = s->bucket;
        return 0;
    }
    if (index >= s->inherited_count)
        return ERR_NOT_FOUND;
    struct inherited_archive *a = &s->inherited[index];
    const struct bucket_options options = {s->env, s->logger, NULL, a->url, s->config};
    int status = a->bucket != NULL ? 0 : bucket_open(&options, &a->bucket, error);
    *bucket = a->bucket;
    return status;
}

static void close_inherited(struct remote_store *s)
{
    while (s->inherited_count > 0) {
        struct inherited_archive *a = &s->inherited[--s->inherited_count];
        bucket_close(a->bucket);
        free(a->url);
    }
}

void remote_store_set_inherited(struct remote_store *s, const char *const *urls, size_t count)
{
    count = min_size(count, REMOTE_SOURCES_MAX - 1);
    bool is_same = count == s->inherited_count;
    for (size_t i = 0; is_same && i < count; i++)
        is_same = strcmp(urls[i], s->inherited[i].url) == 0;
    if (is_same)
        return;
    range_cache_requeue(s);
    close_inherited(s);
    for (size_t i = 0; i < count; i++)
        s->inherited[s->inherited_count++] = (struct inherited_archive){memory_strdup(urls[i]), NULL};
}

void remote_store_set_anchor(struct remote_store *s, const char *name)
{
    snprintf(s->anchor, sizeof s->anchor, "%s", name != NULL ? name : "");
}

bool remote_store_is_writable(const struct remote_store *s)
{
    return s->bucket != NULL && s->anchor[0] != '\0';
}

/* ---- the store ---- */

static double read_bytes(void *data)
{
    return (double)*(const uint64_t *)data;
}

static void add_metrics(struct remote_store *s, struct metrics *m)
{
    static const char requests[] = "Downloads of ranges, and uploads of objects, of remote logs.";
    static const char failures[] = "Downloads and uploads of remote logs that have failed.";
    struct metric *next = s->metrics;
    metrics_add_counter(m, next++, "flotilla_remote_read_bytes_total",
                        "Bytes of remote logs that were downloaded for readers.", "", &s->counts.read_bytes);
    metrics_add_counter(m, next++, "flotilla_remote_written_bytes_total",
                        "Bytes of remote logs that were uploaded and verified.", "",
                        &s->counts.written_bytes);
    metrics_add_counter(m, next++, "flotilla_remote_requests_total", requests, "operation=\"read\"",
                        &s->counts.reads);
    metrics_add_counter(m, next++, "flotilla_remote_requests_total", requests, "operation=\"write\"",
                        &s->counts.writes);
    metrics_add_counter(m, next++, "flotilla_remote_failures_total", failures, "operation=\"read\"",
                        &s->counts.read_failures);
    metrics_add_counter(m, next++, "flotilla_remote_failures_total", failures, "operation=\"write\"",
                        &s->counts.write_failures);
    metrics_add_counter(m, next++, "flotilla_remote_cache_hits_total",
                        "Reads of remote logs that found their block in memory.", "", &s->counts.hits);
    metrics_add_counter(m, next++, "flotilla_remote_cache_misses_total",
                        "Reads of remote logs that had to wait for a download.", "", &s->counts.misses);
    metrics_add_gauge(m, next++, "flotilla_remote_cache_bytes",
                      "Memory of the cache of remote logs, including the downloads in flight.", "",
                      read_bytes, &s->cache.used_bytes);
    ASSERT(next == s->metrics + REMOTE_METRICS);
    s->has_metrics = true;
}

struct remote_store *remote_store_create(const struct remote_store_options *o)
{
    struct remote_store *s = memory_zalloc(sizeof *s);
    s->env = o->env;
    s->logger = o->logger;
    s->config = o->config;
    s->bucket = o->bucket;
    list_init(&s->detached);
    range_cache_init(&s->cache, o->cache_bytes);
    if (o->metrics != NULL)
        add_metrics(s, o->metrics);
    return s;
}

void remote_store_destroy(struct remote_store *s)
{
    if (s == NULL)
        return;
    remote_drop_detached(s);
    remote_problems_close(s);
    range_cache_close(s);
    close_inherited(s);
    for (size_t i = 0; s->has_metrics && i < REMOTE_METRICS; i++)
        metrics_remove(&s->metrics[i]);
    free(s);
}
