/* Implements the counts of the scale test. Computation is measured in the blocks of machine code that
 * valgrind executes, because CPU time varies with the load, and most virtual machines lack hardware counters.
 * Callgrind counts instructions, but is several times slower, so only --explain uses it. */
#include "tests/scale/meter.h"
#include "node/base/assert.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#if defined(HAS_VALGRIND) && !defined(HAS_SANITIZER)
#include <valgrind/callgrind.h>
enum { CAN_USE_VALGRIND = true };
#else
enum { CAN_USE_VALGRIND = false, RUNNING_ON_VALGRIND = false };
#define VALGRIND_MONITOR_COMMAND(command) (void)(command)
#define CALLGRIND_DUMP_STATS_AT(label)    (void)(label)
#define CALLGRIND_START_INSTRUMENTATION
#endif

enum { LOG_FD = 99, EXIT_SKIPPED = 77, ARGUMENTS_MAX = 128 };

static int64_t allocations; /* Global, because malloc takes no context argument. */

#ifndef HAS_SANITIZER
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *block, size_t size);

void *malloc(size_t size)
{
    allocations++;
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size)
{
    allocations++;
    return __libc_calloc(count, size);
}

void *realloc(void *block, size_t size)
{
    allocations++;
    return __libc_realloc(block, size);
}
#endif

void meter_enter_valgrind(char **argv, bool profiles)
{
    if (RUNNING_ON_VALGRIND)
        return;
    char log_option[32];
    snprintf(log_option, sizeof(log_option), "--log-fd=%d", LOG_FD);
    char *command[ARGUMENTS_MAX] = {"valgrind", "--quiet", "--vgdb=no", log_option};
    unsigned count = 4;
    command[count++] = profiles ? "--tool=callgrind" : "--tool=none";
    if (profiles) {
        command[count++] = "--instr-atstart=no";
        command[count++] = "--compress-strings=no";
    }
    while (*argv != NULL && count < ARGUMENTS_MAX - 1)
        command[count++] = *argv++;
    /* Valgrind runs a string instruction as one block for each byte, which would exaggerate copies. */
    setenv("GLIBC_TUNABLES",
           "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff", 1);
    if (CAN_USE_VALGRIND && dup2(memfd_create("valgrind", 0), LOG_FD) == LOG_FD)
        execvp(command[0], command);
    puts("skipped: install valgrind, and configure a build without sanitizers again");
    exit(EXIT_SKIPPED);
}

/* Valgrind's scheduler makes one "event check" for each block that it runs, and logs the total on request. */
static int64_t count_blocks(void)
{
    static char log[16384];
    if (!RUNNING_ON_VALGRIND)
        return 0;
    off_t start = lseek(LOG_FD, 0, SEEK_END);
    VALGRIND_MONITOR_COMMAND("v.info stats");
    ssize_t size = pread(LOG_FD, log, sizeof(log) - 1, start);
    ASSERT(size > 0);
    log[size] = '\0';
    const char *at = strstr(log, " event checks");
    ASSERT(at != NULL);
    int64_t blocks = 0;
    for (int64_t weight = 1; *--at != ' ';) {
        if (*at != ',') {
            blocks += (*at - '0') * weight;
            weight *= 10;
        }
    }
    return blocks;
}

struct cost meter_read(const struct local_nodes *cluster)
{
    struct cost cost = {{[COUNT_ALLOCATIONS] = allocations, [COUNT_BLOCKS] = count_blocks()}};
    for (unsigned i = 0; i < cluster->count; i++) {
        cost.counts[COUNT_READ_BYTES] += (int64_t)sim_disk_read_bytes(cluster->hosts[i]);
        cost.counts[COUNT_SYNCS] += (int64_t)sim_disk_sync_count(cluster->hosts[i]);
    }
    return cost;
}

void meter_profile_start(void)
{
    CALLGRIND_START_INSTRUMENTATION;
}

void meter_profile_stop(const char *label)
{
    CALLGRIND_DUMP_STATS_AT(label);
}
