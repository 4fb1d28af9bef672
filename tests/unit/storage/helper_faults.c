/* Implements the env wrapper that injects file errors. */
#include "tests/unit/storage/helper_faults.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

struct fault_file {
    struct env_file base;
    struct env_file *real;
    struct faults *faults;
    uint64_t written_end;
    uint64_t inode;
    char path[sizeof(((struct misread *)0)->path)];
};

static struct fault_file *fault_file(const struct env_file *file)
{
    return (struct fault_file *)(uintptr_t)file;
}

/* Returns `error` if faults apply to this file, and 0 otherwise. */
static int fault_of(const struct fault_file *f, int error)
{
    const char *only = f->faults->only;
    size_t size = strlen(f->path);

    return only == NULL || (size >= strlen(only) && strcmp(f->path + size - strlen(only), only) == 0) ? error
                                                                                                      : 0;
}

/* Returns 0 if the file does not exist. */
static uint64_t inode_of(const char *path)
{
    struct stat s;

    return stat(path, &s) == 0 ? (uint64_t)s.st_ino : 0;
}

/* Returns NULL if the file has no unreadable page. */
static struct unreadable_pages *unreadable_of(struct faults *f, uint64_t inode)
{
    for (struct unreadable_file *u = f->unreadable; u < f->unreadable + UNREADABLE_FILES_MAX; u++)
        if (u->inode == inode && u->pages.count > 0)
            return &u->pages;
    return NULL;
}

void faults_make_unreadable(struct faults *f, const char *path, uint64_t position)
{
    uint64_t inode = inode_of(path);
    struct unreadable_pages *pages = unreadable_of(f, inode);

    for (unsigned i = 0; i < UNREADABLE_FILES_MAX && pages == NULL; i++)
        if (f->unreadable[i].pages.count == 0) {
            f->unreadable[i].inode = inode;
            pages = &f->unreadable[i].pages;
        }
    bool is_added = inode != 0 && pages != NULL && unreadable_pages_add(pages, position);
    ASSERT(is_added);
}

unsigned faults_unreadable_count(struct faults *f, const char *path)
{
    const struct unreadable_pages *pages = unreadable_of(f, inode_of(path));

    return pages != NULL ? pages->count : 0;
}

static void make_readable(const struct fault_file *f, uint64_t begin, uint64_t end)
{
    struct unreadable_pages *pages = unreadable_of(f->faults, f->inode);

    if (pages != NULL)
        unreadable_pages_remove(pages, begin, end);
}

static bool write_needs_unreadable_page(const struct fault_file *f, uint64_t begin, uint64_t end)
{
    const struct unreadable_pages *pages = unreadable_of(f->faults, f->inode);
    uint64_t size;

    return pages != NULL && f->real->ops->size(f->real, &size) == 0 &&
           unreadable_pages_fail_write(pages, begin, end, size);
}

static void fault_close(struct env_file *file)
{
    struct fault_file *f = fault_file(file);

    f->real->ops->close(f->real);
    free(f);
}

static bool covers_misread(const struct fault_file *f, uint64_t position, uint64_t size)
{
    const struct misread *m = &f->faults->misread;

    return m->in_memory && strcmp(m->path, f->path) == 0 && m->position >= position &&
           m->position - position < size;
}

static ssize_t misread(struct fault_file *f, unsigned char *data, ssize_t n, uint64_t position)
{
    struct misread *m = &f->faults->misread;

    if (n <= 0)
        return n;
    if (m->countdown > 0 && --m->countdown == 0) {
        if (m->error != 0)
            return m->error;
        m->in_memory = true;
        m->position = position + m->byte % (size_t)n;
        snprintf(m->path, sizeof(m->path), "%s", f->path);
    }
    if (covers_misread(f, position, (size_t)n))
        data[m->position - position] ^= 4;
    return n;
}

static bool fault_is_cached(struct env_file *file, uint64_t position, size_t size)
{
    (void)position;
    (void)size;
    return !fault_file(file)->faults->is_cold;
}

static void fault_drop_cache(struct env_file *file, uint64_t position, uint64_t size)
{
    struct fault_file *f = fault_file(file);

    if (covers_misread(f, position, size == ENV_TO_THE_END ? UINT64_MAX - position : size))
        f->faults->misread.in_memory = false;
    f->real->ops->drop_cache(f->real, position, size);
}

static ssize_t fault_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    struct fault_file *f = fault_file(file);

    int error = fault_of(f, f->faults->read_error);
    if (error != 0)
        return error;
    f->faults->reads++;
    ssize_t n = f->real->ops->read(f->real, data, size, position);
    const struct unreadable_pages *pages = unreadable_of(f->faults, f->inode);
    if (n > 0 && pages != NULL && unreadable_pages_touch(pages, position, position + (uint64_t)n)) {
        memset(data, 0xEE, (size_t)n); /* A failed read leaves the buffer undefined. */
        return ERR_IO;
    }
    f->faults->bytes_read += n > 0 ? (uint64_t)n : 0;
    return misread(f, data, n, position);
}

static int fault_write(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position)
{
    struct fault_file *f = fault_file(file);

    int error = fault_of(f, f->faults->write_error);
    if (error != 0)
        return error;
    uint64_t size = 0;
    for (unsigned i = 0; i < n; i++)
        size += iov[i].size;
    if (write_needs_unreadable_page(f, position, position + size))
        return ERR_IO;
    make_readable(f, position, position + size);
    f->faults->writes++;
    if (position + size > f->written_end) {
        f->written_end = position + size;
        f->faults->extending_writes++;
    }
    if (covers_misread(f, position, size))
        f->faults->misread.in_memory = false;
    return f->real->ops->write(f->real, iov, n, position);
}

static void fault_start_writeback(struct env_file *file, uint64_t position, uint64_t size)
{
    struct fault_file *f = fault_file(file);

    f->faults->writebacks++;
    env_file_start_writeback(f->real, position, size);
}

static int fault_sync(struct env_file *file)
{
    struct fault_file *f = fault_file(file);
    struct timespec pause = {0, 100000};

    while (f->faults->hold_syncs)
        nanosleep(&pause, NULL);
    int error = fault_of(f, f->faults->sync_error);
    if (error != 0)
        return error;
    f->faults->syncs++;
    return f->real->ops->sync(f->real);
}

static int fault_allocate(struct env_file *file, uint64_t position, uint64_t size)
{
    struct fault_file *f = fault_file(file);

    int error = fault_of(f, f->faults->allocate_error);
    f->faults->allocations += error == 0;
    return error != 0 ? error : f->real->ops->allocate(f->real, position, size);
}

static int fault_truncate(struct env_file *file, uint64_t size)
{
    struct fault_file *f = fault_file(file);

    make_readable(f, size, UINT64_MAX);
    return f->real->ops->truncate(f->real, size);
}

static int fault_size(struct env_file *file, uint64_t *size)
{
    struct fault_file *f = fault_file(file);

    *size = f->faults->claimed_size;
    return *size != 0 ? 0 : f->real->ops->size(f->real, size);
}

static int fault_lock(struct env_file *file)
{
    struct fault_file *f = fault_file(file);

    return f->real->ops->lock(f->real);
}

static const struct env_file_ops fault_ops = {
    .close = fault_close,
    .read = fault_read,
    .is_cached = fault_is_cached,
    .drop_cache = fault_drop_cache,
    .write = fault_write,
    .start_writeback = fault_start_writeback,
    .sync = fault_sync,
    .allocate = fault_allocate,
    .truncate = fault_truncate,
    .size = fault_size,
    .lock = fault_lock,
};

static int fault_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    struct faults *faults = (struct faults *)(uintptr_t)env->ops;
    struct env_file *real;
    bool is_new = (flags & ENV_TRUNCATE) != 0 || inode_of(path) == 0;
    int status = faults->real->file_open(env, path, flags, &real);

    if (status != 0)
        return status;
    struct fault_file *f = memory_zalloc(sizeof(*f));
    f->base.ops = &fault_ops;
    f->real = real;
    f->faults = faults;
    snprintf(f->path, sizeof(f->path), "%s", path);
    f->inode = inode_of(path);
    if (is_new) /* It may have the inode number of a removed file. */
        make_readable(f, 0, UINT64_MAX);
    *file = &f->base;
    return 0;
}

static int fault_dir_sync(struct env *env, const char *path)
{
    struct faults *faults = (struct faults *)(uintptr_t)env->ops;

    if (faults->dir_sync_error != 0)
        return faults->dir_sync_error;
    faults->dir_syncs++;
    return faults->real->dir_sync(env, path);
}

static uint64_t fault_memory_bytes(struct env *env)
{
    struct faults *faults = (struct faults *)(uintptr_t)env->ops;

    return faults->memory_bytes != 0 ? faults->memory_bytes : faults->real->memory_bytes(env);
}

void faults_install(struct faults *f, struct env *env)
{
    f->real = env->ops;
    f->ops = *env->ops;
    f->ops.file_open = fault_open;
    f->ops.dir_sync = fault_dir_sync;
    f->ops.memory_bytes = fault_memory_bytes;
    env->ops = &f->ops;
}
