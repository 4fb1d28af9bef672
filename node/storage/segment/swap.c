/* Implements the file operations of a swap. Each step may be repeated, and a directory sync separates the
 * steps that must reach the disk in order. */
#include "node/storage/segment/swap.h"
#include "node/env/sabotage.h"
#include "node/storage/small_file.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- names ---- */

void swap_path(char out[FORMAT_PATH_MAX], const char *directory, const struct swap *swap)
{
    char suffix[32];

    snprintf(suffix, sizeof(suffix), ".%020" PRIu64 ".swap", swap->end_index);
    format_segment_path(out, directory, swap->base_index, suffix);
}

bool swap_name_parse(const char *name, struct swap *swap)
{
    const char *dot = strchr(name, '.');

    return dot != NULL && format_segment_name_parse(name, dot, &swap->base_index) &&
           format_segment_name_parse(dot + 1, ".swap", &swap->end_index) &&
           swap->base_index < swap->end_index;
}

static int unless_missing(int status)
{
    return status == ERR_NOT_FOUND ? 0 : status;
}

static int remove_file(struct env *env, const char *directory, uint64_t base_index, const char *suffix)
{
    char path[FORMAT_PATH_MAX];

    format_segment_path(path, directory, base_index, suffix);
    return unless_missing(env_remove(env, path));
}

/* ---- before the commit ---- */

int swap_create(const struct segment *s, const char *directory, struct env_file **file)
{
    char path[FORMAT_PATH_MAX];

    format_segment_path(path, directory, s->header.base_index, ".log.new");
    return env_file_open(s->env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, file);
}

int swap_prepare(struct segment *s, const char *directory, struct env_file *file)
{
    char path[FORMAT_PATH_MAX];
    struct bytes image;
    int status = env_sabotaged(s->env, SABOTAGE_SWAP_BEFORE_SYNC) ? 0 : env_file_sync(file);

    if (status != 0)
        return status;
    bytes_init(&image);
    format_index_header_encode(&image, &s->header);
    segment_finish_index(s, &image);
    format_segment_path(path, directory, s->header.base_index, ".idx.new");
    status = small_file_write(s->env, path, &image);
    bytes_close(&image);
    if (status != 0)
        return status;
    /* Without the clean shutdown marker, recovery syncs the directory. It must, because a killed process may
     * have finished the swap only in the page cache. */
    format_path(path, directory, "clean");
    status = unless_missing(env_remove(s->env, path));
    return status != 0 ? status : env_dir_sync(s->env, directory);
}

void swap_discard(const struct segment *s, const char *directory)
{
    (void)remove_file(s->env, directory, s->header.base_index, ".log.new");
    (void)remove_file(s->env, directory, s->header.base_index, ".idx.new");
}

/* ---- after the commit ---- */

struct finisher {
    struct env *env;
    const char *directory;
    struct swap swap;
    bool sync_failed;
    bool has_new_file; /* True if the new batches still have their temporary name. */
    char **doomed;     /* Names of the files to remove. */
    size_t doomed_count;
};

static void doom(struct finisher *f, const char *name)
{
    f->doomed = memory_realloc(f->doomed, (f->doomed_count + 1) * sizeof(*f->doomed));
    f->doomed[f->doomed_count++] = memory_strdup(name);
}

/* Lists the directory with `each`, and removes the files that it has passed to doom. */
static int remove_listed(struct finisher *f, void (*each)(void *data, const char *name))
{
    char path[FORMAT_PATH_MAX];
    int status = env_dir_list(f->env, f->directory, each, f);

    for (size_t i = 0; i < f->doomed_count; i++) {
        format_path(path, f->directory, f->doomed[i]);
        if (status == 0)
            status = unless_missing(env_remove(f->env, path));
        free(f->doomed[i]);
    }
    free(f->doomed);
    f->doomed = NULL;
    f->doomed_count = 0;
    return status;
}

static void list_merged(void *data, const char *name)
{
    struct finisher *f = data;
    uint64_t index;

    if (format_segment_name_parse(name, ".log.new", &index) && index == f->swap.base_index)
        f->has_new_file = true;
    if (format_segment_name_parse(name, FORMAT_TRACE_SUFFIX, &index) && index >= f->swap.base_index &&
        index < f->swap.end_index)
        doom(f, name);
    if ((format_segment_name_parse(name, ".log", &index) ||
         format_segment_name_parse(name, ".idx", &index)) &&
        index > f->swap.base_index && index < f->swap.end_index)
        doom(f, name);
}

static int sync_directory(struct finisher *f)
{
    int status = env_dir_sync(f->env, f->directory);

    f->sync_failed = status != 0 && status != ERR_TOO_MANY_FILES;
    return status;
}

/* Removes the old file explicitly, because a rename over it would free all its space in one step. */
static int replace_batches(struct finisher *f)
{
    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];
    int status = remove_file(f->env, f->directory, f->swap.base_index, ".log");

    format_segment_path(from, f->directory, f->swap.base_index, ".log.new");
    format_segment_path(to, f->directory, f->swap.base_index, ".log");
    return status != 0 ? status : env_rename(f->env, from, to);
}

static int replace_index(struct finisher *f)
{
    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];

    swap_path(from, f->directory, &f->swap);
    format_segment_path(to, f->directory, f->swap.base_index, ".idx");
    return unless_missing(env_rename(f->env, from, to));
}

/* The index is replaced last, so the old index and the new batches coexist only while the swap is on
 * record. */
static int finish(struct finisher *f)
{
    int status = sync_directory(f);

    if (status == 0)
        status = remove_listed(f, list_merged);
    if (status == 0 && f->has_new_file)
        status = replace_batches(f);
    if (status == 0)
        status = sync_directory(f);
    if (status == 0)
        status = replace_index(f);
    return status != 0 ? status : sync_directory(f);
}

int swap_run(struct segment *s, const char *directory, const struct swap *swap)
{
    struct finisher f = {.env = s->env, .directory = directory, .swap = *swap};
    char from[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX];

    format_segment_path(from, directory, swap->base_index, ".idx.new");
    swap_path(to, directory, swap);
    int status = unless_missing(env_rename(s->env, from, to));
    if (status == 0)
        status = finish(&f);
    s->writer.sync_failed = f.sync_failed;
    return status;
}

/* ---- recovery ---- */

struct leftovers {
    struct swap swap; /* base_index is 0 if no swap is committed. */
    bool has_temporary;
};

static bool is_temporary(const char *name)
{
    uint64_t index;

    return format_segment_name_parse(name, ".log.new", &index) ||
           format_segment_name_parse(name, ".idx.new", &index);
}

static void list_leftovers(void *data, const char *name)
{
    struct leftovers *l = data;
    struct swap swap;

    if (swap_name_parse(name, &swap))
        l->swap = swap;
    l->has_temporary = l->has_temporary || is_temporary(name);
}

static void list_temporary(void *data, const char *name)
{
    if (is_temporary(name))
        doom(data, name);
}

int swap_recover(struct env *env, const char *directory)
{
    struct leftovers l = {.has_temporary = false};
    int status = env_dir_list(env, directory, list_leftovers, &l);
    struct finisher f = {.env = env, .directory = directory, .swap = l.swap};

    if (status != 0)
        return unless_missing(status);
    if (l.swap.base_index != 0)
        status = segment_mark_synced(env, directory, false);
    if (l.swap.base_index != 0 && status == 0)
        status = finish(&f);
    return status == 0 && l.has_temporary ? remove_listed(&f, list_temporary) : status;
}
