/* Counts, keeps and deletes the set-aside files of one directory. */
#include "node/storage/damaged_files.h"
#include "node/storage/format.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

#define DAMAGED ".damaged"
#define KEEP    ".keep"

struct visit {
    struct env *env;
    const char *directory;
    enum damaged_action action;
    struct damaged_files *found;
    int status;
};

static bool ends_with(const char *name, const char *suffix)
{
    size_t size = strlen(name);

    return size > strlen(suffix) && strcmp(name + size - strlen(suffix), suffix) == 0;
}

static int measure(struct env *env, const char *path, int flags, uint64_t *size)
{
    struct env_file *file;
    int status = env_file_open(env, path, flags, &file);

    if (status != 0)
        return status;
    status = env_file_size(file, size);
    env_file_close(env, file);
    return status;
}

static int visit_file(struct visit *v, const char *path, const char *companion)
{
    uint64_t size, unused;
    int status = measure(v->env, path, ENV_READ, &size);

    if (status != 0) /* A directory that was in the place of a file belongs to the operator. */
        return status == ERR_NOT_A_FILE || status == ERR_NOT_FOUND ? 0 : status;
    status =
        measure(v->env, companion, v->action == DAMAGED_KEEP ? ENV_WRITE | ENV_CREATE : ENV_READ, &unused);
    if (status == ERR_NOT_FOUND && v->action == DAMAGED_DELETE && (status = env_remove(v->env, path)) == 0) {
        v->found->deleted_bytes += size;
        return 0;
    }
    v->found->bytes += size;
    v->found->kept += status == 0;
    v->found->held += status != 0;
    return status == ERR_NOT_FOUND ? 0 : status;
}

static void visit_name(void *data, const char *name)
{
    struct visit *v = data;
    char path[FORMAT_PATH_MAX + 256], other[sizeof(path) + sizeof(KEEP)];
    uint64_t unused;

    if (ends_with(name, DAMAGED)) {
        snprintf(path, sizeof(path), "%s/%s", v->directory, name);
        snprintf(other, sizeof(other), "%s" KEEP, path);
        int status = visit_file(v, path, other);
        v->status = v->status != 0 ? v->status : status;
    } else if (ends_with(name, DAMAGED KEEP) && v->action == DAMAGED_DELETE) {
        /* If the operator has deleted its file, the companion must not keep a later one of that name. */
        snprintf(path, sizeof(path), "%s/%s", v->directory, name);
        snprintf(other, sizeof(other), "%.*s", (int)(strlen(path) - strlen(KEEP)), path);
        if (measure(v->env, other, ENV_READ, &unused) == ERR_NOT_FOUND)
            (void)env_remove(v->env, path);
    }
}

int damaged_files_visit(struct env *env, const char *directory, enum damaged_action action,
                        struct damaged_files *found)
{
    struct visit v = {env, directory, action, found, 0};

    *found = (struct damaged_files){0};
    int status = env_dir_list(env, directory, visit_name, &v);
    if (status != 0)
        return status == ERR_NOT_FOUND ? 0 : status;
    /* A file system may hand out the freed space only once the removal is durable. */
    if (found->deleted_bytes > 0 || (action == DAMAGED_KEEP && found->kept > 0))
        status = env_dir_sync(env, directory);
    return v.status != 0 ? v.status : status;
}
