#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/text_file.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WANTED_MAX_BYTES = 64 };

void core_dir_path(const char *data_dir, uint32_t core, char out[FORMAT_PATH_MAX])
{
    char name[32];
    snprintf(name, sizeof name, "cores/%" PRIu32, core);
    if (core == 0)
        snprintf(out, FORMAT_PATH_MAX, "%s", data_dir);
    else
        format_path(out, data_dir, name);
}

static void note_core(void *data, const char *name)
{
    char *end;
    unsigned long core = strtoul(name, &end, 10);
    if (name[0] >= '1' && name[0] <= '9' && *end == '\0' && core < HOST_CORES_MAX)
        *(uint64_t *)data |= UINT64_C(1) << core;
}

uint64_t core_dirs_list(struct env *env, const char *data_dir)
{
    char parent[FORMAT_PATH_MAX];
    uint64_t cores = 0;
    format_path(parent, data_dir, "cores");
    (void)env_dir_list(env, parent, note_core, &cores);
    return cores;
}

int core_dirs_check_version(struct env *env, const char *data_dir, struct error *error)
{
    char path[FORMAT_PATH_MAX];
    uint64_t cores = core_dirs_list(env, data_dir) | 1;
    int status = 0;
    for (uint32_t core = 0; status == 0 && core < HOST_CORES_MAX; core++) {
        if (cores & UINT64_C(1) << core) {
            core_dir_path(data_dir, core, path);
            status = identity_check_version(env, path, error);
        }
    }
    return status;
}

static int create_durably(struct env *env, const char *parent, const char *path)
{
    int status = env_dir_create(env, path);
    return status != 0 ? status : env_dir_sync(env, parent);
}

int core_dir_create(struct env *env, const char *data_dir, const struct identity *identity)
{
    char parent[FORMAT_PATH_MAX], path[FORMAT_PATH_MAX];
    struct identity found;
    format_path(parent, data_dir, "cores");
    core_dir_path(data_dir, core_of_node(identity->node_id), path);
    if (data_dir_read_identity(env, path, &found) != ERR_NOT_FOUND)
        return 0; /* data_dir_open reports any problem. */
    /* The identity comes last, so a directory that has one cannot vanish with its votes in a power loss. */
    int status = create_durably(env, data_dir, parent);
    if (status == 0)
        status = create_durably(env, parent, path);
    return status != 0 ? status : identity_write(env, path, identity);
}

int core_dir_remove(struct env *env, const char *data_dir, uint32_t core)
{
    char parent[FORMAT_PATH_MAX], path[FORMAT_PATH_MAX], removed[FORMAT_PATH_MAX];
    format_path(parent, data_dir, "cores");
    format_path(removed, parent, "removed");
    core_dir_path(data_dir, core, path);
    /* The rename is atomic, so a crash leaves no part of the directory in its place. */
    (void)env_dir_remove(env, removed);
    int status = env_rename(env, path, removed);
    if (status == 0)
        status = env_dir_sync(env, parent);
    return status != 0 ? status : env_dir_remove(env, removed);
}

uint32_t core_dirs_read_wanted(struct env *env, const char *data_dir)
{
    char path[FORMAT_PATH_MAX], *text;
    uint32_t cores = 0;
    format_path(path, data_dir, "cores/wanted");
    if (text_file_read(env, FILE_CORES, path, WANTED_MAX_BYTES, &text) != 0)
        return 0;
    bool is_valid = sscanf(text, "cores=%2" SCNu32, &cores) == 1 && cores <= HOST_CORES_MAX;
    free(text);
    return is_valid ? cores : 0;
}

int core_dirs_write_wanted(struct env *env, const char *data_dir, uint32_t cores)
{
    char parent[FORMAT_PATH_MAX], line[WANTED_MAX_BYTES];
    uint32_t stored = core_dirs_read_wanted(env, data_dir);
    if (stored == cores || (stored == 0 && cores == 1))
        return 0;
    format_path(parent, data_dir, "cores");
    int status = create_durably(env, data_dir, parent);
    if (status != 0)
        return status;
    struct bytes lines;
    bytes_init(&lines);
    bytes_append(&lines, line, (size_t)snprintf(line, sizeof line, "cores=%" PRIu32 "\n", cores));
    status = text_file_write(env, FILE_CORES, parent, "wanted", "wanted.new", &lines);
    bytes_close(&lines);
    return status;
}
