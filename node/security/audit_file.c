/* Appends to and rotates the files of the audit log; see audit_file.h. */
#include "node/security/audit_file.h"
#include "node/security/audit_queue.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

enum { PATH_SIZE = CONFIG_PATH_SIZE + 32 };

static const unsigned rotated_files[AUDIT_LANES] = {[AUDIT_MAIN] = 4, [AUDIT_OVERFLOW] = 1};

struct audit_file {
    char paths[AUDIT_LANES][PATH_SIZE];
    uint64_t rotate_bytes;
    pthread_mutex_t lock; /* Held while a batch is appended, or a file is rotated. Only workers take it. */
};

struct audit_file *audit_file_create(const struct node_config *config)
{
    struct audit_file *file = memory_zalloc(sizeof(*file));
    pthread_mutex_init(&file->lock, NULL);
    file->rotate_bytes = config->security.audit_log_bytes;
    /* A core that runs without the host's objects, only to leave, must not write to the host's file. */
    bool is_named = config->security.audit_log_file[0] != '\0' && core_of_node(config->node_id) == 0;
    for (unsigned lane = 0; lane < AUDIT_LANES; lane++)
        snprintf(file->paths[lane], PATH_SIZE, "%s%s%s",
                 is_named ? config->security.audit_log_file : config->data_dir, is_named ? "" : "/audit.log",
                 lane == AUDIT_OVERFLOW ? ".overflow" : "");
    return file;
}

void audit_file_destroy(struct audit_file *file)
{
    pthread_mutex_destroy(&file->lock);
    free(file);
}

int audit_file_check(const struct audit_file *file, struct env *env, struct error *error)
{
    struct env_file *opened;
    int rv = env_file_open(env, file->paths[AUDIT_MAIN], ENV_WRITE | ENV_CREATE, &opened);
    if (rv == 0)
        env_file_close(env, opened);
    /* A node must be able to start on a full disk. The worker then reports the error and retries. */
    if (rv == 0 || rv == ERR_NO_SPACE)
        return 0;
    return error_set(error, rv,
                     "audit-log-file %s: %s. Choose a regular file in a directory that the node can write to",
                     file->paths[AUDIT_MAIN], error_text(rv));
}

static int rotate(struct env *env, const char *path, unsigned kept)
{
    char from[PATH_SIZE + 16], to[PATH_SIZE + 16];
    for (unsigned i = kept; i > 1; i--) {
        snprintf(from, sizeof(from), "%s.%u", path, i - 1);
        snprintf(to, sizeof(to), "%s.%u", path, i);
        int rv = env_rename(env, from, to);
        if (rv != 0 && rv != ERR_NOT_FOUND)
            return rv;
    }
    snprintf(to, sizeof(to), "%s.1", path);
    return env_rename(env, path, to);
}

static int open_at_end(struct env *env, const char *path, struct env_file **file, uint64_t *size)
{
    int rv = env_file_open(env, path, ENV_WRITE | ENV_CREATE, file);
    if (rv == 0 && (rv = env_file_size(*file, size)) != 0)
        env_file_close(env, *file);
    return rv;
}

static int append(const struct audit_file *f, struct env *env, enum audit_lane lane, const struct bytes *text,
                  bool must_sync)
{
    struct env_file *file;
    uint64_t size;
    int rv = open_at_end(env, f->paths[lane], &file, &size);
    if (rv == 0 && size >= f->rotate_bytes) {
        env_file_close(env, file);
        if ((rv = rotate(env, f->paths[lane], rotated_files[lane])) == 0)
            rv = open_at_end(env, f->paths[lane], &file, &size);
    }
    if (rv != 0)
        return rv;
    /* A crash can leave a partial line, which must not swallow the next event. */
    char last = '\n';
    if (size > 0)
        env_file_read(file, &last, 1, size - 1);
    const struct env_iovec parts[] = {{"\n", 1}, {text->data, text->size}};
    rv = last == '\n' ? env_file_write(file, parts + 1, 1, size) : env_file_write(file, parts, 2, size);
    if (rv == 0 && must_sync)
        rv = env_file_sync(file);
    if (rv != 0)
        env_file_truncate(file, size);
    env_file_close(env, file);
    return rv;
}

int audit_file_append(struct audit_file *file, struct env *env, const struct audit_batch *batch)
{
    struct bytes text = {0};
    bool has_change = false;
    for (size_t i = 0; i < batch->count; i++) {
        bytes_append(&text, batch->lines[i]->text.data, batch->lines[i]->text.size);
        bytes_put_u8(&text, '\n');
        has_change |= batch->lines[i]->level == AUDIT_CHANGED;
    }
    pthread_mutex_lock(&file->lock);
    int rv = append(file, env, batch->lane, &text, has_change);
    pthread_mutex_unlock(&file->lock);
    bytes_close(&text);
    return rv;
}
