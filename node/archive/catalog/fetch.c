#include "node/archive/catalog/fetch.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

struct fetch *fetch_create(struct env *env, void *data)
{
    struct fetch *f = memory_alloc(sizeof *f);
    *f = (struct fetch){.data = data, .position = UINT64_MAX, .env = env};
    list_init(&f->node);
    return f;
}

void fetch_add(struct fetch *f, const Flotilla__Archive__Extent *extent, const void *data)
{
    ASSERT(f->cb == NULL);
    ASSERT(f->count == 0 || (extent->object_id == f->extents[0].extent.object_id &&
                             extent->object_cut == f->extents[0].extent.object_cut));

    if ((f->count & (f->count + 1)) == 0)
        f->extents = memory_realloc(f->extents, (2 * f->count + 1) * sizeof *f->extents);
    f->extents[f->count++] = (struct fetched_extent){.extent = *extent, .data = data};
    f->position = min_u64(f->position, extent->position);
    f->end = max_u64(f->end, (uint64_t)extent->position + extent->size);
}

void fetch_destroy(struct fetch *f)
{
    list_remove(&f->node);
    f->cb = NULL;
    if (f->is_working)
        return;
    bucket_req_stop(&f->req);
    for (struct fetched_extent *e = f->extents; e != NULL && e < f->extents + f->count; e++) {
        for (unsigned i = 0; i < e->entry_count; i++)
            slice_unref(&e->entries[i].bytes);
        free(e->entries);
        slice_unref(&e->snapshot);
    }
    free(f->extents);
    free(f);
}

bool fetch_status_is_damage(int status)
{
    return status == ERR_NOT_FOUND || status == ERR_CORRUPT || status == ERR_WRONG_KEY;
}

static bool parse_snapshot(struct fetched_extent *e, struct slice bytes)
{
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, bytes.size, bytes.data);
    bool is_valid = record != NULL && record->index == e->extent.last_index && record->term > 0;
    flotilla__snapshot_record__free_unpacked(record, NULL);
    e->snapshot = slice_copy(bytes.data, bytes.size);
    return is_valid;
}

static bool parse_entries(struct fetched_extent *e, struct slice bytes)
{
    int count = extent_parse(&e->extent, &bytes, &e->entries);
    e->entry_count = count > 0 ? (unsigned)count : 0;
    return count > 0;
}

static void parse(struct env_work *job)
{
    struct fetch *f = container_of(job, struct fetch, job);
    char name[BUCKET_NAME_SIZE];
    for (struct fetched_extent *e = f->extents; e < f->extents + f->count && f->error.code == 0; e++) {
        /* A slice without an owner is copied from, so the worker changes no shared reference count. */
        struct slice bytes = {NULL, f->req.content.data + (e->extent.position - f->position), e->extent.size};
        if (e->extent.first_index == 0 ? parse_snapshot(e, bytes) : parse_entries(e, bytes))
            continue;

        f->is_invalid = true;
        error_set(&f->error, ERR_CORRUPT, "the object %s has invalid content at byte %" PRIu32,
                  archive_object_name(&e->extent, name), e->extent.position);
    }
}

static void on_parsed(struct env_work *job)
{
    struct fetch *f = container_of(job, struct fetch, job);
    slice_unref(&f->req.content);
    f->is_working = false;
    f->is_done = true;
    if (f->cb != NULL)
        f->cb(f);
    else
        fetch_destroy(f);
}

static void on_read(struct bucket_req *req, int status)
{
    struct fetch *f = container_of(req, struct fetch, req);
    if (status == 0) {
        f->is_working = true;
        env_work(f->env, &f->job, parse, on_parsed);
        return;
    }
    error_copy(&f->error, &req->error);
    f->is_done = true;
    f->cb(f);
}

void fetch_start(struct fetch *f, struct bucket *b, void (*cb)(struct fetch *f))
{
    char name[BUCKET_NAME_SIZE];
    ASSERT(f->count > 0 && f->cb == NULL);

    f->cb = cb;
    bucket_get(b, &f->req, archive_object_name(&f->extents[0].extent, name), f->position,
               f->end - f->position, on_read);
}
