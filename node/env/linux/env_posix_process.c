/* Reads this process's resource usage from /proc. */
#include "node/base/heap_trim.h"
#include "node/env/linux/env_posix.h"
#include "proto/util/units.h"
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>

static void count_entry(void *data, const char *name)
{
    (void)name;
    ++*(uint64_t *)data;
}

/* Returns the number of open descriptors. Since Linux 6.2, stat reports that number as the size of
 * /proc/self/fd, so the directory need not be listed. */
static uint64_t count_fds(struct env *env, uint64_t max_fds)
{
    static const char directory[] = "/proc/self/fd";
    struct stat status;
    uint64_t count = 0;
    if (stat(directory, &status) != 0)
        return 0;
    if (status.st_size > 0)
        return (uint64_t)status.st_size;
    /* Listing the directory needs a descriptor itself, so it fails when none is free. */
    return posix_dir_list(env, directory, count_entry, &count) == 0 ? count - 1 : max_fds;
}

void posix_process_usage(struct env *env, struct env_process_usage *usage)
{
    struct rlimit limit;
    struct timespec cpu;
    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu) == 0)
        usage->cpu_ns = (uint64_t)cpu.tv_sec * NS_PER_S + (uint64_t)cpu.tv_nsec;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
        usage->max_fds = limit.rlim_cur;
    usage->open_fds = count_fds(env, usage->max_fds);
    usage->resident_bytes = heap_anonymous_bytes();
}
