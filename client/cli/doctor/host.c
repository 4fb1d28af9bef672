/* Checks of the open-file limit, memory and the clock. */
#include "client/cli/doctor/doctor.h"

#include "client/cli/local/local.h"
#include "node/config/core_budget.h"
#include "node/config/memory_budget.h"
#include "node/frontend/common/ports/file_budget.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/sysinfo.h>
#include <sys/timex.h>

enum { FILES_GOOD = 65536 };

void doctor_files(struct doctor_report *r, const struct node_config *config)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return;
    }
    static const char advice[] =
        "allow 1048576 (LimitNOFILE= in the unit, ulimit -n in a shell): each client needs one, and a "
        "partition whose segment cannot stay open needs more syncs";
    struct node_config limited = *config;
    limited.file_limit = limit.rlim_max;
    core_budget_set_defaults(&limited, local_host_memory_bytes());
    if (limited.file_limit < file_budget_minimum(config)) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "files",
                                 "%" PRIu64 " open files are allowed here, a node needs %" PRIu64,
                                 limited.file_limit, file_budget_minimum(config)),
                      "%s", advice);
        return;
    }
    const struct file_budget budget = file_budget_divide(&limited);
    bool is_low = limited.file_limit < FILES_GOOD;
    struct doctor_finding *f = doctor_add(
        r, is_low ? DOCTOR_CONSIDER : DOCTOR_FINE, "files",
        "%" PRIu64 " open files are allowed here: %" PRIu32 " segments and %" PRIu32 " client connections",
        limited.file_limit, budget.segment_files, budget.client_connections);
    if (is_low) {
        doctor_advise(f, "%s", advice);
    }
    if (budget.client_connections < limited.expected_connections) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "files", "max-connections is %" PRIu32, limited.max_connections),
            "allow more files, or the node accepts only %" PRIu32 " clients: the other files are reserved",
            budget.client_connections);
    }
}

/* Reads the first line of a /proc or /sys file into `out` and returns `out`, which is empty on an error. */
static const char *read_line(const char *path, char *out, size_t size)
{
    FILE *f = fopen(path, "re");
    out[0] = 0;
    if (f != NULL) {
        if (fgets(out, (int)size, f) != NULL) {
            out[strcspn(out, "\n")] = 0;
        }
        fclose(f);
    }
    return out;
}

static void check_size(struct doctor_report *r, const struct node_config *config)
{
    char memory_text[32], needed_text[32];
    uint64_t memory = local_host_memory_bytes();
    uint64_t budget = config->memory_bytes != 0 ? config->memory_bytes : memory_budget_default(memory);
    uint64_t needed = budget + budget / 4; /* The resident memory can exceed the setting by this much. */
    cli_bytes(memory_text, sizeof(memory_text), memory);
    cli_bytes(needed_text, sizeof(needed_text), needed);
    enum doctor_state state = needed > memory           ? DOCTOR_CHANGE
                              : needed > memory / 4 * 3 ? DOCTOR_CONSIDER
                                                        : DOCTOR_FINE;
    struct doctor_finding *f = doctor_add(
        r, state, "memory", "%s; the node may use %s (memory-bytes and a quarter)", memory_text, needed_text);
    if (state != DOCTOR_FINE) {
        doctor_advise(f, "lower memory-bytes: at full load the kernel may kill the node, "
                         "and consumers need free memory for the page cache");
    }
}

static void check_kernel(struct doctor_report *r)
{
    char line[128];
    if (strstr(read_line("/sys/kernel/mm/transparent_hugepage/enabled", line, sizeof(line)), "[always]") !=
        NULL) {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "memory", "transparent huge pages: always"),
                      "echo madvise >/sys/kernel/mm/transparent_hugepage/enabled: the node's memory would be "
                      "rounded up to 2 MiB pages, and the kernel pauses it to build them");
    }
    if (strcmp(read_line("/proc/sys/vm/overcommit_memory", line, sizeof(line)), "2") == 0) {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "memory", "vm.overcommit_memory is 2"),
                      "sysctl vm.overcommit_memory=0: otherwise allocations fail although memory is free");
    }
    long swappiness = strtol(read_line("/proc/sys/vm/swappiness", line, sizeof(line)), NULL, 10);
    struct sysinfo info;
    if (sysinfo(&info) == 0 && info.totalswap > 0 && swappiness > 10) {
        doctor_advise(
            doctor_add(r, DOCTOR_CONSIDER, "memory", "swap is on, vm.swappiness is %ld", swappiness),
            "sysctl vm.swappiness=1, or disable swap: other nodes treat a swapped-out node as failed");
    }
}

void doctor_memory(struct doctor_report *r, const struct node_config *config)
{
    check_size(r, config);
    check_kernel(r);
}

void doctor_clock(struct doctor_report *r)
{
    struct timex t = {.modes = 0};
    int state = adjtimex(&t);
    if (state < 0) {
        return;
    }
    if (state == TIME_ERROR || (t.status & STA_UNSYNC) != 0) {
        doctor_advise(
            doctor_add(r, DOCTOR_CONSIDER, "clock", "not synchronized by NTP"),
            "run chrony or systemd-timesyncd: record timestamps and retention depend on this clock");
        return;
    }
    doctor_add(r, DOCTOR_FINE, "clock", "synchronized to within %.1f ms", (double)t.maxerror / 1000);
}
