/* Keeps each object in a file. It is written in the folder "tmp", and gets its name once it is durable.
 *
 * A system call on a network file system can hang, and cannot be interrupted. A job therefore owns all that
 * it uses, and is abandoned when its call is canceled or times out. */
#include "node/base/assert.h"
#include "node/bucket/store.h"
#include "node/env/shared_dir.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    RUNNING_MAX = 8, /* Includes the abandoned jobs, so it also limits their memory. */
    CHUNK_BYTES = 512 * 1024,
    LIST_MAX = 10000,
    CLEAN_INTERVAL_S = 3600,
    ABANDONED_AGE_S = 24 * 3600,
    PATH_SIZE = CONFIG_PATH_SIZE + 2 * BUCKET_NAME_SIZE,
};

struct file_store {
    struct store base;
    struct env *env;
    char root[CONFIG_PATH_SIZE], parent[CONFIG_PATH_SIZE]; /* Workers read these and `env`. */
    struct list waiting;
    unsigned running;
    uint64_t finished;
    int64_t cleaned_s;
    bool is_destroyed; /* The last running job frees the store. */
};

struct job {
    struct file_store *store;
    struct store_call *call; /* NULL once the job is abandoned. */
    struct list node;        /* Linked while the job waits. */
    struct env_timer timer;
    uint64_t seen_progress;
    struct env_work work;
    atomic_uint_fast64_t progress;
    struct store_request request;
    int64_t now_s;
    uint64_t random;
    bool cleans;
    struct store_result result;
};

/* ---- the worker ---- */

static const char *path_of(const struct job *j, const char *name, char path[PATH_SIZE])
{
    snprintf(path, PATH_SIZE, "%s/%s", j->store->root, name);
    return path;
}

static const char *folder_of(const struct job *j, char path[PATH_SIZE])
{
    snprintf(path, PATH_SIZE, "%s/%.*s", j->store->root, (int)strcspn(j->request.name, "/"), j->request.name);
    return path;
}

/* Does not create the parent, whose absence suggests that a file system is not mounted. */
static int create_folders(struct job *j)
{
    const struct file_store *s = j->store;
    char path[PATH_SIZE];
    int rv = env_dir_create(s->env, s->root);
    if (rv == 0) {
        (void)env_dir_sync(s->env, s->parent); /* The operator's directory need not be readable. */
        rv = env_dir_create(s->env, path_of(j, "tmp", path));
    }
    if (rv == 0)
        rv = env_dir_create(s->env, folder_of(j, path));
    return rv != 0 ? rv : env_dir_sync(s->env, s->root);
}

static int write_temporary(struct job *j, const char *path)
{
    struct env_file *file;
    struct slice body = j->request.body;
    int rv = env_file_open(j->store->env, path, ENV_WRITE | ENV_CREATE | ENV_EXCLUSIVE, &file);
    if (rv != 0)
        return rv;
    /* The directory may share a disk or a link with the logs, whose syncs would wait behind a whole object.
     */
    for (size_t at = 0; rv == 0 && at < body.size; at += CHUNK_BYTES, j->progress++) {
        rv = env_file_write(file, &(struct env_iovec){body.data + at, min_size(CHUNK_BYTES, body.size - at)},
                            1, at);
        if (rv == 0)
            rv = env_file_sync(file);
    }
    env_file_drop_cache(file, 0, ENV_TO_THE_END); /* The logs need the page cache more. */
    env_file_close(j->store->env, file);
    return rv;
}

/* A crash leaves its temporary files behind. Their names begin with their time. */
static void remove_if_abandoned(void *data, const char *name)
{
    struct job *j = data;
    char path[PATH_SIZE], *end;
    long long created_s = strtoll(name, &end, 10);
    if (end > name && *end == '-' && created_s < j->now_s - ABANDONED_AGE_S &&
        (size_t)snprintf(path, sizeof path, "%s/tmp/%s", j->store->root, name) < sizeof path)
        (void)env_remove(j->store->env, path);
}

static int write_object(struct job *j)
{
    struct env *env = j->store->env;
    bool is_exclusive = j->request.verb == STORE_CREATE;
    int (*publish)(struct env *, const char *, const char *) =
        is_exclusive ? env_rename_exclusive : env_rename;
    char temporary[PATH_SIZE], path[PATH_SIZE];
    if (j->cleans)
        (void)env_dir_list(env, path_of(j, "tmp", path), remove_if_abandoned, j);
    snprintf(temporary, sizeof temporary, "%s/tmp/%" PRId64 "-%016" PRIx64, j->store->root, j->now_s,
             j->random);
    int rv = write_temporary(j, temporary);
    if (rv == ERR_NOT_FOUND && (rv = create_folders(j)) == 0)
        rv = write_temporary(j, temporary);
    if (rv == 0 && (rv = publish(env, temporary, path_of(j, j->request.name, path))) == ERR_NOT_FOUND &&
        (rv = create_folders(j)) == 0)
        rv = publish(env, temporary, path);
    if (rv != 0)
        (void)env_remove(env, temporary);
    if (rv != 0 && rv != ERR_EXISTS)
        return rv;
    /* An existing object may be that of an earlier attempt, which did not get this far. Likewise, the creator
     * of a folder may have crashed before its sync. */
    int synced = env_dir_sync(env, folder_of(j, path));
    if (synced == 0 && is_exclusive)
        synced = env_dir_sync(env, j->store->root);
    return synced != 0 ? synced : rv;
}

static int read_range(struct job *j, struct env_file *file)
{
    uint64_t file_size;
    int rv = env_file_size(file, &file_size);
    if (rv != 0 || j->request.position >= file_size)
        return rv;
    if (j->request.is_whole && file_size > j->request.size)
        return ERR_TOO_LARGE;
    struct buf *b = buf_create(min_u64(j->request.size, file_size - j->request.position));
    struct slice *body = &j->result.body;
    *body = (struct slice){b, b->data, 0};
    for (ssize_t n = 1; n > 0 && body->size < b->capacity; body->size += (size_t)n, j->progress++) {
        n = env_file_read(file, b->data + body->size, min_size(CHUNK_BYTES, b->capacity - body->size),
                          j->request.position + body->size);
        if (n < 0)
            return (int)n;
    }
    return 0;
}

static int read_object(struct job *j)
{
    struct env_file *file;
    char path[PATH_SIZE];
    int rv = env_file_open(j->store->env, path_of(j, j->request.name, path), ENV_READ, &file);
    if (rv != 0)
        return rv;
    rv = read_range(j, file);
    env_file_close(j->store->env, file);
    return rv;
}

static void add_entry(void *data, const char *file)
{
    struct job *j = data;
    char name[BUCKET_NAME_SIZE];
    if ((size_t)snprintf(name, sizeof name, "%s%s", j->request.name, file) >= sizeof name ||
        strcmp(name, j->request.after) <= 0)
        return;
    if (j->result.names.size < (size_t)LIST_MAX * BUCKET_NAME_SIZE)
        store_add_name(&j->result, j->request.name, file);
    else
        j->result.has_more = true;
}

static void ignore_entry(void *data, const char *file)
{
    (void)data, (void)file;
}

/* The folders and the root appear with the first write. */
static int list_folder(struct job *j)
{
    const struct file_store *s = j->store;
    char path[PATH_SIZE];
    int rv = env_dir_list(s->env, folder_of(j, path), add_entry, j);
    if (rv == ERR_NOT_FOUND)
        rv = env_dir_list(s->env, s->root, ignore_entry, NULL);
    return rv == ERR_NOT_FOUND ? env_dir_list(s->env, s->parent, ignore_entry, NULL) : rv;
}

static int delete_object(struct job *j)
{
    char path[PATH_SIZE];
    int rv = env_remove(j->store->env, path_of(j, j->request.name, path));
    /* The caller relies on the order of its deletions. */
    return rv == 0 ? env_dir_sync(j->store->env, folder_of(j, path)) : rv == ERR_NOT_FOUND ? 0 : rv;
}

static void run_job(struct env_work *work)
{
    static int (*const functions[])(struct job *) = {[STORE_PUT] = write_object,
                                                     [STORE_CREATE] = write_object,
                                                     [STORE_GET] = read_object,
                                                     [STORE_LIST] = list_folder,
                                                     [STORE_DELETE] = delete_object};
    struct job *j = container_of(work, struct job, work);
    enum store_verb verb = j->request.verb;
    int rv = functions[verb](j);
    if (rv == ERR_NOT_FOUND && verb == STORE_GET)
        error_set(&j->result.error, rv, "it does not exist");
    else if (rv == ERR_EXISTS && verb == STORE_CREATE)
        error_set(&j->result.error, rv, "it exists");
    else if (rv == ERR_NOT_FOUND)
        error_set(&j->result.error, ERR_UNREACHABLE, "the directory %s does not exist; create or mount it",
                  j->store->root);
    else if (rv == ERR_TOO_LARGE && verb == STORE_GET)
        error_set(&j->result.error, ERR_CORRUPT, "it is larger than any object of an archive");
    else if (rv != 0)
        error_set(&j->result.error, rv == ERR_PERMISSION ? rv : ERR_UNREACHABLE, "%s; check the directory %s",
                  rv == ERR_NO_SPACE ? "its file system is full" : error_text(rv), j->store->root);
    j->result.is_transient = rv == ERR_IO || rv == ERR_TOO_MANY_FILES;
}

/* ---- the loop ---- */

static void free_job(struct job *j)
{
    slice_unref(&j->request.body);
    store_result_close(&j->result);
    free(j);
}

static struct store_call *detach(struct job *j)
{
    struct store_call *call = j->call;
    env_timer_stop(j->store->env, &j->timer);
    if (call != NULL)
        call->attempt = NULL;
    j->call = NULL;
    return call;
}

static void on_finished(struct env_work *work);

static void run_waiting(struct file_store *s)
{
    for (; s->running < RUNNING_MAX && !list_empty(&s->waiting); s->running++) {
        struct job *j = LIST_ITEM(list_first(&s->waiting), struct job, node);
        list_remove(&j->node);
        j->seen_progress = UINT64_MAX;
        env_shared_dir_work(s->env, &j->work, run_job, on_finished);
    }
}

static void on_finished(struct env_work *work)
{
    struct job *j = container_of(work, struct job, work);
    struct file_store *s = j->store;
    struct store_call *call = detach(j);
    struct store_result result = j->result;
    j->result = (struct store_result){0};
    free_job(j);
    s->running--;
    s->finished++;
    run_waiting(s);
    if (s->is_destroyed && s->running == 0)
        free(s);
    if (call != NULL)
        call->done(call, &result);
    else
        store_result_close(&result);
}

static void stop(struct store *store, struct store_call *call)
{
    struct job *j = call->attempt;
    (void)store;
    detach(j);
    if (!list_empty(&j->node)) {
        list_remove(&j->node);
        free_job(j);
    }
}

static void on_progress_check(struct env_timer *timer);

static void watch_progress(struct job *j, uint64_t progress)
{
    j->seen_progress = progress;
    env_timer_start(j->store->env, &j->timer, BUCKET_PATIENCE_MS * NS_PER_MS, on_progress_check);
}

/* A waiting job makes progress while others finish. */
static uint64_t progress_of(const struct job *j)
{
    return list_empty(&j->node) ? j->progress : j->store->finished;
}

static void on_progress_check(struct env_timer *timer)
{
    struct job *j = container_of(timer, struct job, timer);
    struct store_call *call = j->call;
    struct store_result result = {0};
    if (progress_of(j) != j->seen_progress) {
        watch_progress(j, progress_of(j));
        return;
    }
    error_set(&result.error, ERR_UNREACHABLE, "the directory %s does not respond; check its file system",
              j->store->root);
    stop(&j->store->base, call);
    call->done(call, &result);
}

static void start(struct store *store, struct store_call *call)
{
    struct file_store *s = container_of(store, struct file_store, base);
    struct job *j = call->attempt = memory_zalloc(sizeof *j);
    j->store = s;
    j->call = call;
    j->request = call->request;
    j->request.body = slice_ref(call->request.body);
    j->now_s = env_wall_ms(s->env) / 1000;
    env_random_bytes(s->env, &j->random, sizeof j->random);
    j->cleans = j->request.body.size > 0 && llabs(j->now_s - s->cleaned_s) > CLEAN_INTERVAL_S;
    if (j->cleans)
        s->cleaned_s = j->now_s;
    list_push(&s->waiting, &j->node);
    run_waiting(s);
    watch_progress(j, list_empty(&j->node) ? 0 : s->finished);
}

static void destroy(struct store *store)
{
    struct file_store *s = container_of(store, struct file_store, base);
    ASSERT(list_empty(&s->waiting));
    s->is_destroyed = true;
    if (s->running == 0)
        free(s);
}

const char *file_store_create(struct env *env, const char *path, struct store **store)
{
    size_t length = strlen(path);
    while (length > 0 && path[length - 1] == '/')
        length--;
    if (path[0] != '/' || length == 0 || length >= CONFIG_PATH_SIZE)
        return "file:// must be followed by an absolute path, as in file:///mnt/backup";
    struct file_store *s = memory_zalloc(sizeof *s);
    s->base = (struct store){start, stop, destroy};
    s->env = env;
    memcpy(s->root, path, length);
    memcpy(s->parent, path, max_size(1, (size_t)(strrchr(s->root, '/') - s->root)));
    list_init(&s->waiting);
    *store = &s->base;
    return NULL;
}
