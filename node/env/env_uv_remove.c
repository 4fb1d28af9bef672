/* Removing files, and giving their space back.
 *
 * Where the file system tells its disk what has become free (mount option `discard`), a gigabyte that is
 * freed at once keeps every sync on that disk waiting for half a second and more. So a large file loses only
 * its name at once. A thread then shortens it piece by piece, with pauses that follow from how long the
 * pieces take, as RocksDB's DeleteScheduler does. What is left when the process ends, the kernel frees. */
#include "node/base/memory.h"
#include "node/env/env_posix.h"
#include "node/env/env_uv.h"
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
    PIECE_BYTES = 1024 * 1024,
    PAUSE_FACTOR = 50, /* times as long as a piece took, at most */
};
/* When much waits to be freed, the pauses are shortened so that all of it is gone after about this time. */
static const uint64_t spread_ns = 60 * NS_PER_S;
static const uint64_t in_use_pause_ns = 50 * NS_PER_MS;

/* A file without a name. */
struct remnant {
    struct queue node;
    int fd;
    uint64_t size;
};

struct remover {
    pthread_t thread;
    bool started; /* guarded by the lock, as is what follows */
    bool ending;
    unsigned count; /* of remnants, the one that is being cut included */
    uint64_t bytes;
    struct queue remnants;
    pthread_cond_t changed;
    pthread_mutex_t lock;
};

/* ---- the thread ---- */

/* Whoever has it open, a reader of ours or another process, must find its bytes: the kernel gives a write
 * lease only when nobody has. 0, EAGAIN, or another errno value where it cannot tell. */
static int look_for_readers(int fd)
{
    if (fcntl(fd, F_SETLEASE, F_WRLCK) != 0)
        return errno;
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return 0;
}

/* How long to leave the disk alone after it; 0: there is nothing left to cut. */
static uint64_t cut_piece(struct remnant *f)
{
    uint64_t left = f->size > PIECE_BYTES ? f->size - PIECE_BYTES : 0;
    uint64_t began_ns = posix_clock_ns();
    int status = look_for_readers(f->fd);
    if (status == EAGAIN)
        return in_use_pause_ns;
    if (status != 0 || left == 0 || ftruncate(f->fd, (off_t)left) != 0)
        return 0;
    f->size = left;
    return PAUSE_FACTOR * (posix_clock_ns() - began_ns);
}

/* With the lock held. */
static void wait_for(struct remover *r, uint64_t ns)
{
    uint64_t end_ns = posix_clock_ns() + ns;
    struct timespec end = {(time_t)(end_ns / NS_PER_S), (long)(end_ns % NS_PER_S)};
    while (!r->ending && posix_clock_ns() < end_ns)
        pthread_cond_timedwait(&r->changed, &r->lock, &end);
}

/* With the lock held, but not while the disk works. */
static void cut_next(struct remover *r)
{
    struct remnant *f = QUEUE_ENTRY(queue_first(&r->remnants), struct remnant, node);
    uint64_t size = f->size;
    queue_remove(&f->node);
    pthread_mutex_unlock(&r->lock);
    uint64_t pause_ns = cut_piece(f);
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
    queue_push(&r->remnants, &f->node);
    uint64_t even_ns = spread_ns / (r->bytes / PIECE_BYTES + 1);
    wait_for(r, pause_ns < even_ns ? pause_ns : even_ns);
}

static void *remover_main(void *data)
{
    struct remover *r = data;
    pthread_mutex_lock(&r->lock);
    while (!r->ending) {
        if (queue_empty(&r->remnants))
            pthread_cond_wait(&r->changed, &r->lock);
        else
            cut_next(r);
    }
    pthread_mutex_unlock(&r->lock);
    return NULL;
}

/* ---- its owner ---- */

struct remover *remover_create(void)
{
    struct remover *r = memory_zalloc(sizeof(*r));
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&r->changed, &attributes);
    pthread_condattr_destroy(&attributes);
    pthread_mutex_init(&r->lock, NULL);
    queue_init(&r->remnants);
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
    while (!queue_empty(&r->remnants)) {
        struct remnant *f = QUEUE_ENTRY(queue_first(&r->remnants), struct remnant, node);
        queue_remove(&f->node);
        close(f->fd);
        free(f);
    }
    pthread_mutex_destroy(&r->lock);
    pthread_cond_destroy(&r->changed);
    free(r);
}

/* ---- removing ---- */

/* With the lock held. Too many remnants would leave too few files to those who store records. */
static bool has_room(struct remover *r)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || r->count >= limit.rlim_cur / ENV_REMOVAL_FILES_PART)
        return false;
    r->started = r->started || thread_start(&r->thread, remover_main, r) == 0;
    return r->started;
}

/* Takes the descriptor. */
static void leave_to_thread(struct remover *r, int fd, uint64_t size)
{
    pthread_mutex_lock(&r->lock);
    bool taken = has_room(r);
    if (taken) {
        struct remnant *f = memory_alloc(sizeof(*f));
        *f = (struct remnant){.fd = fd, .size = size};
        queue_push(&r->remnants, &f->node);
        r->bytes += size;
        r->count++;
    }
    pthread_mutex_unlock(&r->lock);
    if (taken)
        pthread_cond_signal(&r->changed);
    else
        close(fd);
}

/* -1: it is none, or cannot be opened. */
static int open_large_file(const char *path)
{
    struct stat status;
    if (lstat(path, &status) != 0 || !S_ISREG(status.st_mode) || status.st_size <= PIECE_BYTES)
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
    /* A copy made by a hard link is somebody's backup. */
    if (rv == 0 && fstat(fd, &status) == 0 && status.st_nlink == 0)
        leave_to_thread(env_uv_of(env)->remover, fd, (uint64_t)status.st_size);
    else
        close(fd);
    return rv;
}

struct directory_removal {
    struct env *env;
    const char *path;
    int status; /* the first failure */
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
