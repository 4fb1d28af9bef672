/* Finds the restore point of a clone. If the newest one lacks the name, it searches backwards, first restore
 * point by restore point and then in doubling steps, and bisects, to report when the name was deleted. */
#include "node/archive/catalog/history.h"
#include "node/archive/catalog/reader.h"
#include "node/archive/catalog/timeline.h"
#include "node/archive/clone/internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum {
    TIME_TEXT_SIZE = 48,
    SINGLE_STEPS = 16, /* A longer step can miss a name, and most restores follow soon after the deletion. */
};

struct clone_planner {
    struct clone_runner *runner;
    struct clone_query query;
    clone_plan_cb cb;
    void *data;
    struct bucket *bucket;
    struct history_req history;
    struct catalog catalog;
    struct archived_metadata_req load;

    /* The cut `high` lacks the name. It is 0 before the search. The cut `low` has it, or precedes all
     * restore points. */
    uint64_t low, high, probed;
    unsigned steps;
    uint64_t stride;  /* 0 once the search bisects. */
    int64_t found_ms; /* The latest restore point that is known to have the name, or 0. */
};

static void finish(struct clone_planner *p, const Flotilla__CloneJob *job, const struct error *error)
{
    p->runner->planner = NULL;
    p->cb(p->data, job, error);
    archived_metadata_stop(&p->load);
    history_close(&p->history);
    catalog_clear(&p->catalog);
    bucket_close(p->bucket);
    free(p);
}

static const char *format_time(int64_t time_ms, char text[TIME_TEXT_SIZE])
{
    struct tm parts = {0};
    gmtime_r(&(time_t){time_ms / 1000}, &parts);
    size_t size = strftime(text, TIME_TEXT_SIZE, "%Y-%m-%dT%H:%M:%S", &parts);
    snprintf(text + size, TIME_TEXT_SIZE - size, ".%03dZ", (int)(time_ms % 1000));
    return text;
}

static int64_t cut_timestamp_ms(const struct clone_planner *p)
{
    return timeline_timestamp(p->catalog.header->timeline, p->catalog.header->time_ms);
}

static void fail_as_missing(struct clone_planner *p)
{
    struct error error;
    char time[TIME_TEXT_SIZE];
    const char *kind = p->query.vhost != NULL ? "queue" : "topic";
    if (p->query.at_ms != INT64_MAX)
        error_set(&error, ERR_NOT_FOUND,
                  "the restore point %s has no %s %s; omit --at to search for the last one that has it",
                  format_time(cut_timestamp_ms(p), time), kind, p->query.source);
    else if (p->found_ms != 0)
        error_set(&error, ERR_NOT_FOUND,
                  "the newest restore point has no %s %s; to restore the last one that has it, add --at %s",
                  kind, p->query.source, format_time(p->found_ms, time));
    else
        error_set(
            &error, ERR_NOT_FOUND,
            "neither the newest restore point nor a sample of earlier ones has the %s %s; check the name, or "
            "add --at with a time at which it existed (flotilla backup list shows the window)",
            kind, p->query.source);
    finish(p, NULL, &error);
}

static void on_history(struct history_req *req, int status);

static void search(struct clone_planner *p)
{
    if (p->stride >= p->high - p->low)
        p->stride = 0;
    if (p->high <= p->low + 1) {
        fail_as_missing(p);
        return;
    }
    p->probed = p->stride != 0 ? p->high - p->stride : p->low + (p->high - p->low) / 2;
    if (++p->steps >= SINGLE_STEPS)
        p->stride *= 2;
    history_load(
        &p->history, p->bucket,
        (struct history_query){HISTORY_RESTORE_POINT, p->probed + 1, INT64_MAX, .allows_stale = true},
        &p->catalog, on_history);
}

static void note_probe(struct clone_planner *p, bool has_name)
{
    if (p->high == 0) {
        p->low = p->history.oldest_cut > 0 ? p->history.oldest_cut - 1 : 0;
        p->stride = 1;
    }
    if (has_name) {
        p->found_ms = cut_timestamp_ms(p);
        p->low = p->probed;
        p->stride = 0;
    } else {
        p->high = catalog_number(&p->catalog);
    }
    search(p);
}

static bool has_stale_source(const Flotilla__CloneJob *job, const Flotilla__Archive__Header *h)
{
    for (size_t i = 0; i < job->n_source_groups; i++)
        if (archive_group_is_stale(h, job->source_groups[i]))
            return true;
    return false;
}

/* A stale cut serves only a source whose own partitions are all at its instant. */
static void plan_job(struct clone_planner *p, const struct metadata *archived)
{
    struct error error;
    Flotilla__CloneJob job;
    struct arena arena;
    arena_init(&arena, SIZE_MAX);
    int status = definition_fill(&p->runner->options, archived, &p->catalog, &p->query, &arena, &job, &error);
    if (status == 0 && has_stale_source(&job, p->catalog.header)) {
        p->query.at_ms = p->catalog.header->time_ms;
        history_load(&p->history, p->bucket,
                     (struct history_query){HISTORY_RESTORE_POINT, .at_ms = p->query.at_ms}, &p->catalog,
                     on_history);
    } else if (status == 0) {
        finish(p, &job, NULL);
    } else {
        finish(p, NULL, &error);
    }
    arena_close(&arena);
}

/* The clone would bring entries into the cluster that some of its nodes may be unable to apply. */
static void fail_for_level(struct clone_planner *p, uint32_t level)
{
    struct error error;
    error_set(&error, ERR_UNSUPPORTED_VERSION,
              "the restore point has feature level %" PRIu32 ", but this cluster only %" PRIu32
              "; run `flotilla cluster upgrade` first",
              p->catalog.header->feature_level, level);
    finish(p, NULL, &error);
}

static void on_metadata(struct archived_metadata_req *req, int status)
{
    struct clone_planner *p = req->data;
    if (status != 0) {
        finish(p, NULL, &req->error);
        return;
    }
    struct metadata *archived = req->metadata;
    bool has_name = definition_exists(archived, &p->query);
    if (has_name && p->high == 0)
        plan_job(p, archived);
    else if (p->query.at_ms != INT64_MAX)
        fail_as_missing(p);
    else
        note_probe(p, has_name);
    metadata_destroy(archived);
}

static void on_history(struct history_req *req, int status)
{
    struct clone_planner *p = req->data;
    uint32_t level = metadata_feature_level(cluster_metadata(p->runner->options.cluster));
    if (status == 0 && p->catalog.header->feature_level > level) {
        fail_for_level(p, level);
    } else if (status == 0) {
        archived_metadata_load(&p->load, p->runner->options.env, p->bucket, &p->catalog, on_metadata);
    } else if (status == ERR_NOT_FOUND && p->high != 0) {
        p->low = p->probed;
        p->stride = 0;
        search(p);
    } else {
        finish(p, NULL, &req->error);
    }
}

int clone_plan(struct clone_runner *r, const struct clone_query *query, clone_plan_cb cb, void *data,
               struct error *error)
{
    struct bucket *bucket;
    if (r->planner != NULL)
        return error_set(error, ERR_IN_USE, "the node is preparing another restore; try again");
    if (r->stopped != NULL)
        return error_set(error, ERR_SHUTTING_DOWN, "the node is stopping; try again");

    int status = clone_open_bucket(&r->options, query->url, &bucket, error);
    if (status != 0)
        return status;
    struct clone_planner *p = r->planner = memory_alloc(sizeof *p);
    *p = (struct clone_planner){.runner = r,
                                .query = *query,
                                .cb = cb,
                                .data = data,
                                .bucket = bucket,
                                .history.data = p,
                                .load.data = p};
    catalog_init(&p->catalog);
    history_load(&p->history, bucket,
                 (struct history_query){HISTORY_RESTORE_POINT, .at_ms = query->at_ms, .allows_stale = true,
                                        .is_timestamp = true},
                 &p->catalog, on_history);
    return 0;
}

void clone_plan_abort(struct clone_runner *r, int status)
{
    if (r->planner != NULL)
        finish(r->planner, NULL, &(struct error){.code = status});
}
