/* The file operations that create, recycle and remove the WAL's files, as plain files or as regions. A file
 * is filled with zeros once, so a frame's sync has no file system metadata to write. [worker] */
#include "node/storage/segment/segment.h"
#include "node/storage/small_file.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    ZEROS_BYTES = 64 * 1024,
    /* A frame's sync waits for whatever the disk is writing, so a new file is synced in steps. */
    STEP_BYTES = 256 * 1024,
    STEP_DOUBLINGS_MAX = 5,
};

static const uint64_t step_doubling_ns = 40 * NS_PER_MS;

static int unless_missing(int status)
{
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* ---- removing ---- */

static int remove_plain_file(const struct wal *w, uint64_t number, bool keeps_damaged)
{
    char path[FORMAT_PATH_MAX], aside[FORMAT_PATH_MAX];

    wal_file_path(path, w->directory, number);
    format_segment_path(aside, w->directory, number, ".wal.damaged");
    int status = keeps_damaged ? ERR_NOT_A_FILE : env_remove(w->options.env, path);
    if (status == ERR_NOT_A_FILE)
        status = env_rename(w->options.env, path, aside);
    return unless_missing(status);
}

/* Copies whatever can be read of a region to a plain file, because the region will be reused. */
static int keep_damaged_region(const struct wal *w, uint64_t number)
{
    char path[FORMAT_PATH_MAX], aside[FORMAT_PATH_MAX];
    struct bytes content;
    int status = 0;

    wal_file_path(path, w->directory, number);
    format_segment_path(aside, w->directory, number, ".wal.damaged");
    bytes_init(&content);
    if (wal_file_read_all(w->options.env, path, &content) == 0 && content.size > 0)
        status = small_file_write(w->options.env, aside, &content);
    bytes_close(&content);
    return status;
}

static int remove_pointer(const struct wal *w, uint64_t number, bool keeps_damaged)
{
    char pointer[FORMAT_PATH_MAX];
    int status = keeps_damaged ? keep_damaged_region(w, number) : 0;

    format_segment_path(pointer, w->directory, number, WAL_POINTER_SUFFIX);
    return status != 0 ? status : unless_missing(env_remove(w->options.env, pointer));
}

/* After an error, the region stays allocated until the next clearing. */
static int drop_region(const struct wal *w, uint64_t number, const struct wal_region *region)
{
    int status = remove_pointer(w, number, false);

    if (status == 0)
        status = env_dir_sync(w->options.env, w->directory);
    if (status == 0)
        wal_shared_release(w->options.shared, w->options.env, region);
    return status;
}

/* Removes a file that this process has created. */
static int remove_file(const struct wal *w, uint64_t number)
{
    char path[FORMAT_PATH_MAX];
    struct wal_region region;

    if (w->options.shared == NULL)
        return remove_plain_file(w, number, false);
    wal_file_path(path, w->directory, number);
    int status = wal_pointer_read(w->options.env, path, &region);
    return status == 0 ? drop_region(w, number, &region) : unless_missing(status);
}

/* ---- clearing ---- */

struct listed_file {
    uint64_t number;
    bool is_pointer;
};

/* An earlier process may have had another number of cores, so both kinds of files can exist. */
struct clearing {
    struct listed_file *files;
    size_t count;
};

static void list_file(void *data, const char *name)
{
    struct clearing *c = data;
    struct listed_file file = {0};

    file.is_pointer = format_segment_name_parse(name, WAL_POINTER_SUFFIX, &file.number);
    if (!file.is_pointer && !format_segment_name_parse(name, ".wal", &file.number))
        return;
    c->files = memory_realloc(c->files, (c->count + 1) * sizeof(file));
    c->files[c->count++] = file;
}

/* `shared` may be NULL. */
static int remove_listed(const struct wal *w, const struct clearing *c, struct wal_shared *shared)
{
    int status = shared != NULL ? wal_shared_load(shared, w->options.env) : 0;

    for (size_t i = 0; i < c->count && status == 0; i++)
        status = c->files[i].is_pointer ? remove_pointer(w, c->files[i].number, w->files.keeps_damaged)
                                        : remove_plain_file(w, c->files[i].number, w->files.keeps_damaged);
    /* With regions, an earlier attempt may have removed the pointers without a sync. */
    if (status == 0 && (c->count > 0 || shared != NULL))
        status = unless_missing(env_dir_sync(w->options.env, w->directory));
    if (status == 0 && shared != NULL)
        wal_shared_release_all(shared, w->options.env, w->options.core);
    return status;
}

static bool has_shared_file(const struct wal *w)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_path(path, data_dir_path(w->options.data_dir), WAL_SHARED_NAME);
    if (env_file_open(w->options.env, path, ENV_READ, &file) != 0)
        return false;
    env_file_close(w->options.env, file);
    return true;
}

static int clear_files(const struct wal *w)
{
    struct clearing c = {0};
    struct wal_shared *leftover = NULL;
    int status = unless_missing(env_dir_list(w->options.env, w->directory, list_file, &c));

    /* If core 0 shares nothing, no core does. It removes the shared file of an earlier process, unless
     * another core has pointers. Its own may be gone already, for example after a crash during this chore. */
    if (w->options.shared == NULL && w->options.core == 0 && has_shared_file(w))
        leftover = wal_shared_create(data_dir_path(w->options.data_dir));
    if (status == 0)
        status = remove_listed(w, &c, leftover != NULL ? leftover : w->options.shared);
    if (leftover != NULL)
        wal_shared_destroy(leftover);
    free(c.files);
    return status;
}

/* ---- preparing ---- */

static int write_zeros(const struct wal_file *f, uint64_t begin, uint64_t end)
{
    static const unsigned char zeros[ZEROS_BYTES];
    int status = 0;

    for (uint64_t at = begin; at < end && status == 0; at += sizeof(zeros)) {
        struct env_iovec part = {zeros, (size_t)min_u64(end - at, sizeof(zeros))};
        status = env_file_write(f->file, &part, 1, f->offset + at);
    }
    return status;
}

/* Fills the next file with durable zeros. If the steps are slow, they grow, because all appends would wait if
 * the current file ran out. */
static int fill_next(const struct wal *w)
{
    const struct wal_file *f = &w->files.next;
    struct group_sync *syncs = w->options.shared != NULL ? wal_shared_syncs(w->options.shared) : NULL;
    uint64_t start_ns = env_clock_ns(w->options.env);
    int status = 0;

    for (uint64_t at = 0, end; at < w->files.bytes && status == 0; at = end) {
        uint64_t doublings = (env_clock_ns(w->options.env) - start_ns) / step_doubling_ns;
        end = min_u64(at + ((uint64_t)STEP_BYTES << min_u64(doublings, STEP_DOUBLINGS_MAX)), w->files.bytes);
        uint64_t ticket = syncs != NULL ? group_sync_begin(syncs) : 0;
        status = write_zeros(f, at, end);
        if (status == 0)
            status = syncs != NULL
                         ? group_sync_commit(syncs, w->options.env, GROUP_SYNC_NO_CORE, f->file, ticket)
                         : env_file_sync(f->file);
    }
    return status;
}

static int create_plain_file(struct wal *w, const char *path)
{
    struct env_file *file;
    int status = env_file_open(w->options.env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file);

    if (status != 0)
        return status;
    w->files.next = (struct wal_file){file, 0, w->files.bytes};
    status = env_file_allocate(file, 0, w->files.bytes);
    if (status == 0)
        status = fill_next(w);
    return status == 0 ? env_dir_sync(w->options.env, w->directory) : status;
}

/* The zeros are durable before the pointer exists, so it never leads to the frames of another core. */
static int create_region(struct wal *w)
{
    struct env *env = w->options.env;
    struct wal_region region = {.core = w->options.core, .bytes = w->files.bytes};
    int status = wal_shared_allocate(w->options.shared, env, &region, &w->files.next);

    if (status != 0)
        return status;
    status = fill_next(w);
    if (status == 0)
        status = wal_pointer_write(env, w->directory, w->files.chore_file, &region);
    if (status != 0) {
        wal_file_close(env, &w->files.next);
        (void)drop_region(w, w->files.chore_file, &region);
    }
    return status;
}

static int create_file(struct wal *w, const char *path)
{
    int status = 0;

    if (w->files.is_first) {
        status = env_dir_create(w->options.env, w->directory);
        if (status == 0)
            status = env_dir_sync(w->options.env, data_dir_path(w->options.data_dir));
    }
    if (status != 0)
        return status;
    return w->options.shared != NULL ? create_region(w) : create_plain_file(w, path);
}

static int recycle_file(struct wal *w, const char *path)
{
    const char *suffix = w->options.shared != NULL ? WAL_POINTER_SUFFIX : ".wal";
    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];

    format_segment_path(from, w->directory, w->files.chore_spare, suffix);
    format_segment_path(to, w->directory, w->files.chore_file, suffix);
    int status = env_rename(w->options.env, from, to);
    if (status == 0)
        status = wal_file_open(w->options.env, path, ENV_WRITE, &w->files.next);
    return status == 0 ? env_dir_sync(w->options.env, w->directory) : status;
}

static int prepare_file(struct wal *w)
{
    char path[FORMAT_PATH_MAX];

    wal_file_path(path, w->directory, w->files.chore_file);
    int status = w->files.chore_spare != 0 ? recycle_file(w, path) : create_file(w, path);
    if (status != 0) {
        wal_file_close(w->options.env, &w->files.next);
        (void)remove_file(w, w->files.chore_file);
    }
    return status;
}

int wal_run_chore(struct wal *w)
{
    return w->files.chore == WAL_CHORE_CLEAR     ? clear_files(w)
           : w->files.chore == WAL_CHORE_PREPARE ? prepare_file(w)
                                                 : remove_file(w, w->files.chore_spare);
}
