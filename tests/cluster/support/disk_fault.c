/* An LD_PRELOAD library that injects disk errors into a node. While the file $DISK_FAULT_TRIGGER exists and
 * contains "MODE TEXT", the fault applies to every file whose path contains TEXT. The modes are:
 *
 * - fdatasync, pwritev, pread: that call fails with EIO.
 * - slow: fdatasync takes an extra 200 ms.
 * - congested: fdatasync takes an extra 500 ms, and concurrent calls wait for each other.
 * - hung: fdatasync returns only after the fault has ended.
 * - unsynced: fdatasync succeeds without doing anything.
 * - full: pwritev fails with ENOSPC.
 * - quota: fdatasync fails with EDQUOT. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

static bool path_contains(int fd, const char *text)
{
    char link[64], path[4096];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, sizeof(path) - 1);
    path[n > 0 ? n : 0] = 0;
    return strstr(path, text) != NULL;
}

static bool fails(int fd, const char *call)
{
    const char *trigger = getenv("DISK_FAULT_TRIGGER");
    char wanted[32] = "", text[64] = "";
    FILE *f = trigger != NULL ? fopen(trigger, "re") : NULL;
    if (f == NULL) {
        return false;
    }
    bool hit =
        fscanf(f, "%31s %63s", wanted, text) == 2 && strcmp(wanted, call) == 0 && path_contains(fd, text);
    fclose(f);
    if (hit) {
        errno = EIO;
    }
    return hit;
}

int fdatasync(int fd);
int fdatasync(int fd)
{
    int saved = errno;
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    if (fails(fd, "fdatasync")) {
        return -1;
    }
    if (fails(fd, "quota")) {
        errno = EDQUOT;
        return -1;
    }
    if (fails(fd, "slow")) {
        usleep(200000);
    }
    if (fails(fd, "congested")) {
        static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
        pthread_mutex_lock(&disk);
        usleep(500000);
        pthread_mutex_unlock(&disk);
    }
    while (fails(fd, "hung")) {
        usleep(50000);
    }
    bool is_skipped = fails(fd, "unsynced");
    errno = saved;
    return is_skipped ? 0 : next(fd);
}

static ssize_t pass_pwritev(const char *name, int fd, const struct iovec *iov, int n, off_t position)
{
    ssize_t (*next)(int, const struct iovec *, int, off_t) =
        (ssize_t(*)(int, const struct iovec *, int, off_t))dlsym(RTLD_NEXT, name);
    if (fails(fd, "full")) {
        errno = ENOSPC;
        return -1;
    }
    return fails(fd, "pwritev") ? -1 : next(fd, iov, n, position);
}

ssize_t pwritev(int fd, const struct iovec *iov, int n, off_t position)
{
    return pass_pwritev("pwritev", fd, iov, n, position);
}

ssize_t pwritev64(int fd, const struct iovec *iov, int n, off64_t position)
{
    return pass_pwritev("pwritev64", fd, iov, n, position);
}

static ssize_t pass_pread(const char *name, int fd, void *data, size_t size, off_t position)
{
    ssize_t (*next)(int, void *, size_t, off_t) =
        (ssize_t(*)(int, void *, size_t, off_t))dlsym(RTLD_NEXT, name);
    return fails(fd, "pread") ? -1 : next(fd, data, size, position);
}

ssize_t pread(int fd, void *data, size_t size, off_t position)
{
    return pass_pread("pread", fd, data, size, position);
}

ssize_t pread64(int fd, void *data, size_t size, off64_t position)
{
    return pass_pread("pread64", fd, data, size, position);
}
