/* Counts the nodes' instructions, system calls and context switches with the kernel's per-thread performance
 * counters. These counts hardly depend on other load on the machine. */
#include "tests/bench/support/bench.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/perf_event.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Opens the events directory of tracefs, through a private mount if tracefs is not mounted. Returns a
 * descriptor, or -1 on an error. */
static int open_events(void)
{
    int directory = open("/sys/kernel/tracing/events", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    /* glibc has wrappers for these system calls only since version 2.36. */
    int filesystem = directory < 0 ? (int)syscall(SYS_fsopen, "tracefs", FSOPEN_CLOEXEC) : -1;
    if (filesystem < 0) {
        return directory;
    }
    int root = syscall(SYS_fsconfig, filesystem, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0
                   ? (int)syscall(SYS_fsmount, filesystem, FSMOUNT_CLOEXEC, 0)
                   : -1;
    close(filesystem);
    if (root >= 0) {
        directory = openat(root, "events", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        close(root);
    }
    return directory;
}

/* Returns the id of the sys_enter tracepoint, or 0 if it is missing or this user may not read it. */
static uint64_t system_call_event(void)
{
    char text[32] = "";
    int events = open_events();
    int file = events >= 0 ? openat(events, "raw_syscalls/sys_enter/id", O_RDONLY | O_CLOEXEC) : -1;
    if (events >= 0) {
        close(events);
    }
    if (file >= 0) {
        if (read(file, text, sizeof(text) - 1) < 0) {
            text[0] = 0;
        }
        close(file);
    }
    return strtoull(text, NULL, 10);
}

static bool describe(enum bench_event event, struct perf_event_attr *attributes)
{
    memset(attributes, 0, sizeof(*attributes));
    attributes->size = sizeof(*attributes);
    attributes->inherit = 1; /* Also count threads that start later. */
    switch (event) {
    case BENCH_INSTRUCTIONS:
        attributes->type = PERF_TYPE_HARDWARE;
        attributes->config = PERF_COUNT_HW_INSTRUCTIONS;
        return true;
    case BENCH_SYSTEM_CALLS:
        attributes->type = PERF_TYPE_TRACEPOINT;
        attributes->config = system_call_event();
        return attributes->config != 0;
    case BENCH_SWITCHES:
        attributes->type = PERF_TYPE_SOFTWARE;
        attributes->config = PERF_COUNT_SW_CONTEXT_SWITCHES;
        return true;
    case BENCH_EVENTS:
        break;
    }
    return false;
}

static void count_thread(struct bench_counters *w, enum bench_event event, pid_t thread)
{
    struct perf_event_attr attributes;
    if (w->count[event] < 0 || w->files == BENCH_COUNTERS_MAX || !describe(event, &attributes)) {
        w->count[event] = -1;
        return;
    }
    long fd = syscall(SYS_perf_event_open, &attributes, thread, -1, -1, PERF_FLAG_FD_CLOEXEC);
    if (fd < 0) {
        w->count[event] = -1; /* Discard the count, because it would be too low without this thread. */
        return;
    }
    w->file[w->files] = (int)fd;
    w->event[w->files++] = event;
}

static void count_process(struct bench_counters *w, pid_t pid)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/task", (int)pid);
    DIR *tasks = opendir(path);
    const struct dirent *entry;
    while (tasks != NULL && (entry = readdir(tasks)) != NULL) {
        for (int event = 0; entry->d_name[0] != '.' && event < BENCH_EVENTS; event++) {
            count_thread(w, (enum bench_event)event, (pid_t)strtol(entry->d_name, NULL, 10));
        }
    }
    if (tasks != NULL) {
        closedir(tasks);
    }
}

void bench_counters_begin(struct bench_counters *w, const struct bench_cluster *b)
{
    memset(w, 0, sizeof(*w));
    for (unsigned i = 0; b->scratch && i < b->local.count; i++) {
        pid_t pid = 0;
        if (local_node_state(&b->local, b->local.nodes[i].id, &pid) != LOCAL_DOWN) {
            count_process(w, pid);
        }
    }
}

void bench_counters_end(struct bench_counters *w)
{
    bool any[BENCH_EVENTS] = {false};
    for (unsigned i = 0; i < w->files; i++) {
        uint64_t value = 0;
        enum bench_event event = w->event[i];
        if (w->count[event] >= 0 && read(w->file[i], &value, sizeof(value)) == (ssize_t)sizeof(value)) {
            w->count[event] += (double)value;
            any[event] = true;
        }
        close(w->file[i]);
    }
    for (int event = 0; event < BENCH_EVENTS; event++) {
        if (!any[event] || w->count[event] <= 0) {
            w->count[event] = NAN;
        }
    }
    w->files = 0;
}

void bench_report_counters(struct bench_report *r, const double count[BENCH_EVENTS], uint64_t records,
                           const char *label)
{
    static const char *const units[BENCH_EVENTS] = {"instructions", "calls", "switches"};
    static const char *const names[BENCH_EVENTS] = {"instructions", "system calls", "context switches"};
    for (int event = 0; event < BENCH_EVENTS; event++) {
        bench_add(r, records > 0 ? count[event] / (double)records : NAN, units[event],
                  "%s: %s of all nodes per record", label, names[event]);
    }
}
