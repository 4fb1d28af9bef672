/* An LD_PRELOAD library that counts and limits a node's calls of fsync, fdatasync and syncfs.
 *
 * - $SYNC_METER_LIMIT is the number of syncs per second that the process's disk completes. They complete one
 *   at a time, as on a cloud volume with an IOPS limit, so with 500 each takes at least 2 ms. A syncfs
 *   flushes many files and costs as much as SYNCFS_COST syncs.
 * - $SYNC_METER_FILE names a file that holds the number of calls, as one uint64_t in host byte order. The
 *   file is created if necessary, and processes that share it add to the same number.
 *
 * Both variables are optional. A process with an invalid value exits before main. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { NS_PER_S = 1000000000, SYNCFS_COST = 50 };

static int64_t sync_ns;               /* Time for which one sync occupies the disk, or 0 for no limit. */
static _Atomic int64_t busy_until_ns; /* Time at which the disk completes the last pending sync. */
static _Atomic uint64_t *calls;       /* The mapped $SYNC_METER_FILE, or NULL. */

static void reject(const char *variable, const char *reason)
{
    fprintf(stderr, "sync_meter: %s=%s: %s\n", variable, getenv(variable), reason);
    _exit(1);
}

static void set_limit(const char *text)
{
    char *end;
    long limit = strtol(text, &end, 10);
    if (*end != 0 || limit <= 0 || limit > NS_PER_S) {
        reject("SYNC_METER_LIMIT", "expected a positive number of syncs per second");
    }
    sync_ns = NS_PER_S / limit;
}

static void map_counter(const char *path)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0 || ftruncate(fd, sizeof(*calls)) != 0 ||
        (calls = mmap(NULL, sizeof(*calls), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)) == MAP_FAILED) {
        reject("SYNC_METER_FILE", "cannot create and map this file");
    }
    close(fd);
}

__attribute__((constructor)) static void configure(void)
{
    const char *limit = getenv("SYNC_METER_LIMIT"), *path = getenv("SYNC_METER_FILE");
    if (limit != NULL) {
        set_limit(limit);
    }
    if (path != NULL) {
        map_counter(path);
    }
}

/* Reserves the disk for `duration_ns` after all earlier reservations, and sleeps until that time is over. */
static void occupy_disk(int64_t duration_ns)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_ns = (int64_t)now.tv_sec * NS_PER_S + now.tv_nsec, start_ns = busy_until_ns, end_ns;
    do {
        end_ns = (start_ns > now_ns ? start_ns : now_ns) + duration_ns;
    } while (!atomic_compare_exchange_weak(&busy_until_ns, &start_ns, end_ns));
    const struct timespec end = {.tv_sec = end_ns / NS_PER_S, .tv_nsec = end_ns % NS_PER_S};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
}

static int meter(const char *name, int fd, int cost)
{
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    if (calls != NULL) {
        ++*calls;
    }
    if (sync_ns > 0) {
        occupy_disk(cost * sync_ns);
    }
    return next(fd);
}

int fsync(int fd)
{
    return meter("fsync", fd, 1);
}

int fdatasync(int fd)
{
    return meter("fdatasync", fd, 1);
}

int syncfs(int fd)
{
    return meter("syncfs", fd, SYNCFS_COST);
}
