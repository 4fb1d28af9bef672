/* Requests short time slices from the Linux scheduler, and counts the CPUs that it grants. */
#include "node/env/linux/env_posix.h"
#include <inttypes.h>
#include <limits.h>
#include <linux/sched.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>

#define sched_param kernel_sched_param /* Avoids a conflict with the C library's definition. */
#include <linux/sched/types.h>
#undef sched_param

enum { TIME_SLICE_NS = 100 * 1000 };

void posix_shorten_time_slice(void)
{
    struct sched_attr attributes = {0};
    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof(attributes), 0) != 0 ||
        attributes.sched_policy != SCHED_NORMAL)
        return; /* Respect a scheduling policy that the operator has chosen. */
    attributes.sched_runtime = TIME_SLICE_NS;
    (void)syscall(SYS_sched_setattr, 0, &attributes, 0);
}

/* Returns the whole CPUs in the quota of one control group, or UINT32_MAX if it has none. */
static uint32_t read_quota(const char *directory)
{
    static const char *const files[] = {"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"}; /* v2, v1 */
    int64_t numbers[2];
    size_t count = 0;
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        char path[PATH_MAX + 64];
        snprintf(path, sizeof path, "%s/%s", directory, files[i]);
        FILE *f = fopen(path, "re");
        while (f != NULL && count < 2 && fscanf(f, "%" SCNd64, &numbers[count]) == 1)
            count++;
        if (f != NULL)
            fclose(f);
    }
    if (count < 2 || numbers[0] <= 0 || numbers[1] <= 0)
        return UINT32_MAX;
    return (uint32_t)MIN(MAX(numbers[0] / numbers[1], 1), INT32_MAX);
}

/* A quota on a parent applies too, such as that of a systemd slice or a Kubernetes pod. In a container, only
 * the root of the path may exist. */
static uint32_t lowest_quota(const char *root, const char *group)
{
    char directory[PATH_MAX];
    uint32_t cpus = UINT32_MAX;
    snprintf(directory, sizeof directory, "%s%.4000s", root, group);
    for (char *end = strchr(directory, '\0'); end != NULL; end = strrchr(directory + strlen(root), '/')) {
        *end = '\0';
        uint32_t quota = read_quota(directory);
        cpus = MIN(cpus, quota);
    }
    return cpus;
}

uint32_t posix_usable_cpus(void)
{
    cpu_set_t set;
    char line[PATH_MAX];
    long count =
        sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : sysconf(_SC_NPROCESSORS_ONLN);
    uint32_t cpus = (uint32_t)MAX(count, 1);
    FILE *groups = fopen("/proc/self/cgroup", "re");
    while (groups != NULL && fgets(line, sizeof line, groups) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        const char *group = strchr(line, '/');
        bool is_v1 =
            strstr(line, ":cpu,") != NULL || strstr(line, ":cpu:") != NULL || strstr(line, ",cpu:") != NULL;
        if (group != NULL && (is_v1 || strncmp(line, "0::", 3) == 0)) {
            uint32_t quota = lowest_quota(is_v1 ? "/sys/fs/cgroup/cpu" : "/sys/fs/cgroup", group);
            cpus = MIN(cpus, quota);
        }
    }
    if (groups != NULL)
        fclose(groups);
    return cpus;
}
