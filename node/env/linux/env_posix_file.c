/* File operations of the production environment. */
#include "node/env/env_ops.h"
#include "node/env/linux/env_posix.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct posix_file {
    struct env_file base;
    int fd;
};

static int fd_of(const struct env_file *file)
{
    return ((const struct posix_file *)file)->fd;
}

static void file_close(struct env_file *file)
{
    close(fd_of(file));
    free(file);
}

static ssize_t file_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    size_t done = 0;
    while (done < size) {
        ssize_t n = pread(fd_of(file), (char *)data + done, size - done, (off_t)(position + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return error_from_errno(errno);
        if (n == 0)
            break;
        done += (size_t)n;
    }
    return (ssize_t)done;
}

/* Uses mincore. A read with RWF_NOWAIT would start readahead on a cache miss, and that I/O would bypass the
 * background I/O throttle. */
static bool file_is_cached(struct env_file *file, uint64_t position, size_t size)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t length = size + position % page;
    char *map = mmap(NULL, length, PROT_READ, MAP_SHARED, fd_of(file), (off_t)(position - position % page));
    if (map == MAP_FAILED)
        return false;
    bool cached = true;
    unsigned char resident[256];
    for (size_t done = 0; cached && done < length; done += sizeof resident * page) {
        size_t part = length - done < sizeof resident * page ? length - done : sizeof resident * page;
        cached = mincore(map + done, part, resident) == 0;
        for (size_t i = 0; cached && i * page < part; i++)
            cached = (resident[i] & 1) != 0;
    }
    munmap(map, length);
    return cached;
}

static bool file_try_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    return preadv2(fd_of(file), &(struct iovec){data, size}, 1, (off_t)position, RWF_NOWAIT) == (ssize_t)size;
}

static void file_drop_cache(struct env_file *file, uint64_t position, uint64_t size)
{
    (void)posix_fadvise(fd_of(file), (off_t)position, (off_t)size, POSIX_FADV_DONTNEED);
}

/* A flag that waits would consume the error that the next sync must report. */
static void file_start_writeback(struct env_file *file, uint64_t position, uint64_t size)
{
    (void)sync_file_range(fd_of(file), (off_t)position, (off_t)size, SYNC_FILE_RANGE_WRITE);
}

/* Calls pwritev until all of `iov` is written, modifying `iov` as it goes. Returns 0 or an error. */
static int write_all(int fd, struct iovec *iov, int n, uint64_t position)
{
    while (n > 0) {
        ssize_t written = pwritev(fd, iov, n, (off_t)position);
        if (written < 0 && errno == EINTR)
            continue;
        if (written < 0)
            return error_from_errno(errno);
        if (written == 0 && iov->iov_len > 0)
            /* A write without progress or error should not happen, but must not cause an endless loop. */
            return ERR_IO;
        position += (uint64_t)written;
        size_t left = (size_t)written;
        for (; n > 0 && left >= iov->iov_len; iov++, n--)
            left -= iov->iov_len;
        if (n > 0) {
            iov->iov_base = (char *)iov->iov_base + left;
            iov->iov_len -= left;
        }
    }
    return 0;
}

static int file_write(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position)
{
    enum { IOV_PER_CALL = 64 };
    int rv = 0;
    while (n > 0 && rv == 0) {
        struct iovec part[IOV_PER_CALL];
        int count = 0;
        size_t size = 0;
        for (; n > 0 && count < IOV_PER_CALL; iov++, n--) {
            part[count++] = (struct iovec){(void *)(uintptr_t)iov->data, iov->size};
            size += iov->size;
        }
        rv = write_all(fd_of(file), part, count, position);
        position += size;
    }
    return rv;
}

uint64_t posix_clock_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static int file_sync(struct env_file *file)
{
    return fdatasync(fd_of(file)) == 0 ? 0 : error_from_errno(errno);
}

static int file_size(struct env_file *file, uint64_t *size)
{
    struct stat status;
    if (fstat(fd_of(file), &status) != 0)
        return error_from_errno(errno);
    *size = (uint64_t)status.st_size;
    return 0;
}

static uint64_t file_next_data(struct env_file *file, uint64_t position)
{
    off_t next = lseek(fd_of(file), (off_t)position, SEEK_DATA);
    if (next >= 0)
        return (uint64_t)next;
    return errno == ENXIO ? UINT64_MAX : position;
}

static int file_truncate(struct env_file *file, uint64_t size)
{
    int rv;
    do {
        rv = ftruncate(fd_of(file), (off_t)size);
    } while (rv != 0 && errno == EINTR);
    return rv == 0 ? 0 : error_from_errno(errno);
}

/* Extends the file by writing zeros, for file systems without fallocate. */
static int allocate_by_writing(struct env_file *file, uint64_t from, uint64_t end)
{
    static const char zeros[64 * 1024];
    while (from < end) {
        struct env_iovec iov = {zeros, end - from < sizeof(zeros) ? (size_t)(end - from) : sizeof(zeros)};
        int rv = file_write(file, &iov, 1, from);
        if (rv != 0)
            return rv;
        from += iov.size;
    }
    return 0;
}

static int file_allocate(struct env_file *file, uint64_t position, uint64_t size)
{
    uint64_t before = 0;
    int rv = file_size(file, &before);
    if (rv != 0)
        return rv;
    do {
        rv = fallocate(fd_of(file), 0, (off_t)position, (off_t)size);
    } while (rv != 0 && errno == EINTR);
    if (rv == 0)
        return 0;
    if (errno == EOPNOTSUPP)
        rv = allocate_by_writing(file, before > position ? before : position, position + size);
    else
        rv = error_from_errno(errno);
    if (rv != 0) /* A full file system may have allocated part of the range. */
        (void)file_truncate(file, before);
    return rv;
}

static void file_discard(struct env_file *file, uint64_t position, uint64_t size)
{
    static const unsigned char zeros[64 * 1024];
    struct stat status;
    if (fallocate(fd_of(file), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)position, (off_t)size) ==
            0 ||
        fstat(fd_of(file), &status) != 0)
        return;

    const uint64_t end = min_u64(position + size, (uint64_t)status.st_size);
    for (ssize_t n = 1; position < end && n > 0; position += (uint64_t)n)
        n = pwrite(fd_of(file), zeros, (size_t)min_u64(end - position, sizeof(zeros)), (off_t)position);
}

static unsigned file_permissions(struct env_file *file)
{
    struct stat status;
    return fstat(fd_of(file), &status) == 0 ? status.st_mode & ACCESSPERMS : 0;
}

static int file_lock(struct env_file *file)
{
    if (flock(fd_of(file), LOCK_EX | LOCK_NB) == 0)
        return 0;
    return errno == EWOULDBLOCK ? ERR_LOCKED : error_from_errno(errno);
}

static const struct env_file_ops file_ops = {
    .close = file_close,
    .read = file_read,
    .is_cached = file_is_cached,
    .try_read = file_try_read,
    .drop_cache = file_drop_cache,
    .start_writeback = file_start_writeback,
    .write = file_write,
    .sync = file_sync,
    .allocate = file_allocate,
    .discard = file_discard,
    .truncate = file_truncate,
    .size = file_size,
    .next_data = file_next_data,
    .permissions = file_permissions,
    .lock = file_lock,
};

static int open_flags(int flags)
{
    /* O_NONBLOCK keeps open() from blocking if the path is a pipe. It has no effect on regular files. */
    int result = O_CLOEXEC | O_NONBLOCK | ((flags & ENV_WRITE) != 0 ? O_RDWR : O_RDONLY);
    if ((flags & ENV_CREATE) != 0)
        result |= O_CREAT;
    if ((flags & ENV_EXCLUSIVE) != 0)
        result |= O_EXCL;
    if ((flags & ENV_TRUNCATE) != 0)
        result |= O_TRUNC;
    return result;
}

static int check_regular(int fd)
{
    struct stat status;
    if (fstat(fd, &status) != 0)
        return error_from_errno(errno);
    return S_ISREG(status.st_mode) ? 0 : ERR_NOT_A_FILE;
}

int posix_file_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    (void)env;
    int fd;
    do {
        fd = open(path, open_flags(flags), 0640);
    } while (fd < 0 && errno == EINTR);
    if (fd < 0)
        return error_from_errno(errno);
    int rv = check_regular(fd);
    if (rv != 0) {
        close(fd);
        return rv;
    }
    struct posix_file *f = memory_zalloc(sizeof(*f));
    f->base.ops = &file_ops;
    f->fd = fd;
    *file = &f->base;
    return 0;
}
