/* Helpers for brokers that run on this machine: their CPU time and memory, the page cache, and shell
 * commands. */
#ifndef BENCH_HOST_H
#define BENCH_HOST_H

#include <stdbool.h>
#include <sys/types.h>

enum { HOST_PROCESSES_MAX = 32 };

/* The process ids of all brokers. If the list is empty, CPU time and memory are reported as 0. */
struct host_processes {
    int pids[HOST_PROCESSES_MAX];
    unsigned count;
};

/* Parses a list such as "1234,1235". Returns false if it is invalid. */
bool host_processes_parse(struct host_processes *p, const char *list);
double host_cpu_s(const struct host_processes *p);
double host_own_cpu_s(void); /* Returns the CPU time of this process. */
double host_resident_mib(const struct host_processes *p);
/* Drops the page cache, so the next reads come from disk. Returns false without the required privileges. */
bool host_drop_caches(void);
/* Runs a shell command after replacing "{}" with `number`. Returns true if it succeeds. */
bool host_run(const char *command, int number);
/* Starts a command like host_run, but in the background, and returns its pid. host_has_ended exits the
 * program if the command fails. */
pid_t host_start(const char *command, int number);
bool host_has_ended(pid_t command);

#endif
