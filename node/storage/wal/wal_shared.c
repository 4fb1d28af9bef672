/* Allocates the regions of the file that the WALs of a host share. */
#include "node/storage/wal/wal_shared.h"
#include "node/base/assert.h"
#include "node/storage/pages.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* About the time that a worker and an event loop need to wake each other. */
static const uint64_t slow_sync_ns = 250000;

struct wal_shared {
    char directory[FORMAT_PATH_MAX], path[FORMAT_PATH_MAX];
    struct group_sync *syncs;

    pthread_mutex_t lock; /* Protects the following fields, and the size of the file. */
    bool is_loaded;
    /* In the order of their offsets. Only those of an earlier process can overlap. */
    struct wal_region *regions;
    size_t count;
};

struct wal_shared *wal_shared_create(const char *data_dir)
{
    struct wal_shared *s = memory_zalloc(sizeof(*s));

    snprintf(s->directory, sizeof(s->directory), "%s", data_dir);
    format_path(s->path, data_dir, WAL_SHARED_NAME);
    s->syncs = group_sync_create(slow_sync_ns);
    pthread_mutex_init(&s->lock, NULL);
    return s;
}

void wal_shared_destroy(struct wal_shared *s)
{
    pthread_mutex_destroy(&s->lock);
    group_sync_destroy(s->syncs);
    free(s->regions);
    free(s);
}

struct group_sync *wal_shared_syncs(struct wal_shared *s)
{
    return s->syncs;
}

static uint64_t end_of(const struct wal_region *region)
{
    return region->offset + region->bytes;
}

static void add_region(struct wal_shared *s, struct wal_region region)
{
    size_t i = s->count++;

    s->regions = memory_realloc(s->regions, s->count * sizeof(region));
    for (; i > 0 && s->regions[i - 1].offset > region.offset; i--)
        s->regions[i] = s->regions[i - 1];
    s->regions[i] = region;
}

/* ---- loading ---- */

struct loading {
    struct wal_shared *shared;
    struct env *env;
    uint64_t file_bytes;
    uint32_t core;
    char directory[FORMAT_PATH_MAX];
    int status;
};

static void load_pointer(void *data, const char *name)
{
    struct loading *l = data;
    char path[FORMAT_PATH_MAX];
    struct wal_region region;
    uint64_t number;

    if (l->status != 0 || !format_segment_name_parse(name, WAL_POINTER_SUFFIX, &number))
        return;
    wal_file_path(path, l->directory, number);
    int status = wal_pointer_read(l->env, path, &region);
    if (status == 0)
        add_region(l->shared, (struct wal_region){l->core, region.offset, region.bytes});
    else if (status == ERR_CORRUPT) /* Its own core may yet read it correctly, and it could name any range. */
        add_region(l->shared, (struct wal_region){l->core, 0, l->file_bytes});
    else if (status != ERR_NOT_FOUND)
        l->status = status;
}

static int read_file_size(const struct wal_shared *s, struct env *env, uint64_t *bytes)
{
    struct env_file *file;
    int status = env_file_open(env, s->path, ENV_READ, &file);

    *bytes = 0;
    if (status != 0)
        return status == ERR_NOT_FOUND ? 0 : status;
    status = env_file_size(file, bytes);
    env_file_close(env, file);
    return status;
}

static int load(struct wal_shared *s, struct env *env)
{
    struct loading l = {.shared = s, .env = env};
    char name[32] = "wal";

    s->count = 0;
    l.status = read_file_size(s, env, &l.file_bytes);
    for (; l.core < HOST_CORES_MAX && l.status == 0; l.core++) {
        if (l.core > 0)
            snprintf(name, sizeof(name), "cores/%" PRIu32 "/wal", l.core);
        format_path(l.directory, s->directory, name);
        int status = env_dir_list(env, l.directory, load_pointer, &l);
        if (status != 0 && status != ERR_NOT_FOUND)
            return status;
    }
    return l.status;
}

int wal_shared_load(struct wal_shared *s, struct env *env)
{
    pthread_mutex_lock(&s->lock);
    int status = s->is_loaded ? 0 : load(s, env);
    s->is_loaded = status == 0;
    pthread_mutex_unlock(&s->lock);
    return status;
}

/* ---- allocating ---- */

static uint64_t first_fit(const struct wal_shared *s, uint64_t bytes)
{
    uint64_t offset = 0;

    for (size_t i = 0; i < s->count && s->regions[i].offset < offset + bytes; i++)
        offset = max_u64(offset,
                         (end_of(&s->regions[i]) + FILE_PAGE_BYTES - 1) / FILE_PAGE_BYTES * FILE_PAGE_BYTES);
    return offset;
}

static int allocate(struct wal_shared *s, struct env *env, struct wal_region *region, struct env_file *file)
{
    uint64_t file_bytes;
    int status = env_file_size(file, &file_bytes);

    if (status != 0)
        return status;
    /* If the file grew over a lost region, its core would take the zeros for the end of its WAL. */
    for (size_t i = 0; i < s->count; i++)
        if (end_of(&s->regions[i]) > file_bytes)
            return ERR_CORRUPT;
    /* Each job makes the file's name durable itself, so it does not depend on the job of another core. */
    if ((status = env_dir_sync(env, s->directory)) != 0)
        return status;
    region->offset = first_fit(s, region->bytes);
    status = env_file_allocate(file, region->offset, region->bytes);
    if (status == 0)
        add_region(s, *region);
    return status;
}

int wal_shared_allocate(struct wal_shared *s, struct env *env, struct wal_region *region, struct wal_file *f)
{
    struct env_file *file;

    pthread_mutex_lock(&s->lock);
    ASSERT(s->is_loaded);
    int status = env_file_open(env, s->path, ENV_WRITE | ENV_CREATE, &file);
    if (status == 0 && (status = allocate(s, env, region, file)) != 0)
        env_file_close(env, file);
    pthread_mutex_unlock(&s->lock);
    *f = (struct wal_file){status == 0 ? file : NULL, region->offset, region->bytes};
    return status;
}

/* ---- releasing ---- */

static bool is_in_use(const struct wal_shared *s, const struct wal_region *range)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->regions[i].offset < end_of(range) && range->offset < end_of(&s->regions[i]))
            return true;
    return false;
}

static void free_space(struct wal_shared *s, struct env *env, const struct wal_region *released, size_t count)
{
    struct env_file *file;

    if (s->count == 0) {
        (void)env_remove(env, s->path);
    } else if (count > 0 && env_file_open(env, s->path, ENV_WRITE, &file) == 0) {
        for (size_t i = 0; i < count; i++)
            if (!is_in_use(s, &released[i]))
                env_file_discard(file, released[i].offset, released[i].bytes);
        env_file_close(env, file);
    }
}

/* Releases the core's region at `*offset`, or all of them if that is NULL. */
static void release(struct wal_shared *s, struct env *env, uint32_t core, const uint64_t *offset)
{
    size_t kept = 0, count = 0;

    pthread_mutex_lock(&s->lock);
    ASSERT(s->is_loaded);
    struct wal_region *released = memory_alloc((s->count + 1) * sizeof(*released));
    for (size_t i = 0; i < s->count; i++) {
        if (s->regions[i].core == core && (offset == NULL || s->regions[i].offset == *offset))
            released[count++] = s->regions[i];
        else
            s->regions[kept++] = s->regions[i];
    }
    s->count = kept;
    free_space(s, env, released, count);
    pthread_mutex_unlock(&s->lock);
    free(released);
}

void wal_shared_release(struct wal_shared *s, struct env *env, const struct wal_region *region)
{
    release(s, env, region->core, &region->offset);
}

void wal_shared_release_all(struct wal_shared *s, struct env *env, uint32_t core)
{
    release(s, env, core, NULL);
}
