/* Removes files and frees their space gradually.
 *
 * On a file system mounted with `discard`, freeing a gigabyte in one step stalls every sync on that disk for
 * half a second or more. A large file is therefore only unlinked immediately. A thread then truncates it in
 * chunks, with pauses proportional to the time that each chunk takes, as RocksDB's DeleteScheduler does. The
 * kernel frees any remainder when the process exits. */
#include "node/env/core_count.h"
#include "node/env/linux/env_posix.h"
#include "node/env/linux/env_uv.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include "proto/util/units.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum {
    CHUNK_BYTES = 1024 * 1024,
    PAUSE_FACTOR = 50, /* The longest pause, as a multiple of the time that the last chunk took. */
};
/* With a large backlog, the pauses are shortened to free all of it in about this time. */
static const uint64_t spread_ns = 60 * NS_PER_S;
static const uint64_t in_use_pause_ns = 50 * NS_PER_MS;

/* An unlinked file that is still open and holds disk space. */
struct unlinked_file {
    struct list node;
    int fd;
    uint64_t size;
};

struct remover {
    pthread_t thread;
    bool started; /* This and the following fields are protected by `lock`. */
    bool ending;
    unsigned count; /* Number of unlinked files, including the one being truncated. */
    uint64_t bytes;
    struct list files;
    pthread_cond_t changed;
    pthread_mutex_t lock;
};

/* ---- background thread ---- */

/* Checks whether the file is still open elsewhere, in this or another process, because truncating it would
 * break that reader. The kernel grants a write lease only on a file that has no other open descriptor.
 * Returns 0 if the file is unused, EAGAIN if it is in use, or another errno value if the check failed. */
static int check_for_readers(int fd)
{
    if (fcntl(fd, F_SETLEASE, F_WRLCK) != 0)
        return errno;
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return 0;
}

/* Truncates the file by one chunk. Returns the time to pause afterwards, or 0 if the file should be closed
 * now. */
static uint64_t truncate_chunk(struct unlinked_file *f)
{
    uint64_t left = f->size > CHUNK_BYTES ? f->size - CHUNK_BYTES : 0;
    uint64_t began_ns = posix_clock_ns();
    int status = check_for_readers(f->fd);
    if (status == EAGAIN)
        return in_use_pause_ns;
    if (status != 0 || left == 0 || ftruncate(f->fd, (off_t)left) != 0)
        return 0;
    f->size = left;
    return PAUSE_FACTOR * (posix_clock_ns() - began_ns);
}

/* Sleeps for `ns` or until shutdown. The caller holds the lock. */
static void wait_for(struct remover *r, uint64_t ns)
{
    uint64_t end_ns = posix_clock_ns() + ns;
    struct timespec end = {(time_t)(end_ns / NS_PER_S), (long)(end_ns % NS_PER_S)};
    while (!r->ending && posix_clock_ns() < end_ns)
        pthread_cond_timedwait(&r->changed, &r->lock, &end);
}

/* Processes the next file. The caller holds the lock, which is released during the disk operation. */
static void truncate_next(struct remover *r)
{
    struct unlinked_file *f = LIST_ITEM(list_first(&r->files), struct unlinked_file, node);
    uint64_t size = f->size;
    list_remove(&f->node);
    pthread_mutex_unlock(&r->lock);
    uint64_t pause_ns = truncate_chunk(f);
    if (pause_ns == 0)
        close(f->fd);
    pthread_mutex_lock(&r->lock);

    if (pause_ns == 0) {
        r->bytes -= size;
        r->count--;
        free(f);
        return;
    }
    r->bytes -= size - f->size;
    list_push(&r->files, &f->node);
    uint64_t even_ns = spread_ns / (r->bytes / CHUNK_BYTES + 1);
    wait_for(r, pause_ns < even_ns ? pause_ns : even_ns);
}

static void *remover_main(void *data)
{
    struct remover *r = data;
    pthread_mutex_lock(&r->lock);
    while (!r->ending) {
        if (list_empty(&r->files))
            pthread_cond_wait(&r->changed, &r->lock);
        else
            truncate_next(r);
    }
    pthread_mutex_unlock(&r->lock);
    return NULL;
}

/* ---- create and destroy ---- */

struct remover *remover_create(void)
{
    struct remover *r = memory_zalloc(sizeof(*r));
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&r->changed, &attributes);
    pthread_condattr_destroy(&attributes);
    pthread_mutex_init(&r->lock, NULL);
    list_init(&r->files);
    return r;
}

void remover_destroy(struct remover *r)
{
    pthread_mutex_lock(&r->lock);
    r->ending = true;
    pthread_mutex_unlock(&r->lock);
    pthread_cond_signal(&r->changed);
    if (r->started)
        pthread_join(r->thread, NULL);
    while (!list_empty(&r->files)) {
        struct unlinked_file *f = LIST_ITEM(list_first(&r->files), struct unlinked_file, node);
        list_remove(&f->node);
        close(f->fd);
        free(f);
    }
    pthread_mutex_destroy(&r->lock);
    pthread_cond_destroy(&r->changed);
    free(r);
}

/* ---- removing ---- */

/* Returns true if the thread can take another file, and starts the thread if necessary. The count is limited
 * to leave enough descriptors for the logs. The caller holds the lock. */
static bool can_take_file(struct remover *r, unsigned core_count)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 ||
        r->count >= limit.rlim_cur / ENV_REMOVAL_FILES_PART / core_count)
        return false;
    r->started = r->started || thread_start(&r->thread, remover_main, r) == 0;
    return r->started;
}

/* Passes the file to the thread, or closes it if the thread is at its limit. Takes ownership of the
 * descriptor. */
static void pass_to_thread(struct env *env, int fd, uint64_t size)
{
    struct remover *r = env_uv_of(env)->remover;
    pthread_mutex_lock(&r->lock);
    bool taken = can_take_file(r, env_core_count(env));
    if (taken) {
        struct unlinked_file *f = memory_alloc(sizeof(*f));
        *f = (struct unlinked_file){.fd = fd, .size = size};
        list_push(&r->files, &f->node);
        r->bytes += size;
        r->count++;
    }
    pthread_mutex_unlock(&r->lock);
    if (taken)
        pthread_cond_signal(&r->changed);
    else
        close(fd);
}

/* Returns a descriptor, or -1 if the path is not a large regular file or cannot be opened. */
static int open_large_file(const char *path)
{
    struct stat status;
    if (lstat(path, &status) != 0 || !S_ISREG(status.st_mode) || status.st_size <= CHUNK_BYTES)
        return -1;
    return open(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
}

int uv_remove(struct env *env, const char *path)
{
    int fd = open_large_file(path);
    int rv = unlink(path) == 0 ? 0 : error_from_errno(errno);
    struct stat status;
    if (fd < 0)
        return rv;
    /* Never truncate a file that has another hard link, which may be a backup. */
    if (rv == 0 && fstat(fd, &status) == 0 && status.st_nlink == 0)
        pass_to_thread(env, fd, (uint64_t)status.st_size);
    else
        close(fd);
    return rv;
}

struct directory_removal {
    struct env *env;
    const char *path;
    int status; /* The first error. */
};

static int remove_entry(struct env *env, const char *path)
{
    struct stat status;
    bool is_directory = lstat(path, &status) == 0 && S_ISDIR(status.st_mode);
    return is_directory ? uv_dir_remove(env, path) : uv_remove(env, path);
}

static void on_entry(void *data, const char *name)
{
    struct directory_removal *r = data;
    char path[PATH_MAX];
    int length = snprintf(path, sizeof(path), "%s/%s", r->path, name);
    if (r->status == 0)
        r->status = length < (int)sizeof(path) ? remove_entry(r->env, path) : error_from_errno(ENAMETOOLONG);
}

int uv_dir_remove(struct env *env, const char *path)
{
    struct directory_removal r = {env, path, 0};
    int rv = posix_dir_list(env, path, on_entry, &r);
    if (rv != 0 || r.status != 0)
        return rv != 0 ? rv : r.status;
    return rmdir(path) == 0 ? 0 : error_from_errno(errno);
}
