/* Reads the CPU time of the nodes and of this process, and the nodes' memory usage and disk writes. */
#include "tests/bench/host.h"
#include "tests/bench/support/bench.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

double bench_nodes_cpu_seconds(const struct local_cluster *c)
{
    double total = 0;
    for (unsigned i = 0; i < c->count; i++) {
        struct host_processes node = {.count = 1};
        if (local_node_state(c, c->nodes[i].id, &node.pids[0]) != LOCAL_DOWN) {
            total += host_cpu_s(&node);
        }
    }
    return total;
}

double bench_server_cpu_seconds(const struct bench_cluster *b)
{
    return b->scratch ? bench_nodes_cpu_seconds(&b->local) : 0;
}

double bench_client_cpu_seconds(void)
{
    struct timespec used;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (double)used.tv_sec + (double)used.tv_nsec / 1e9;
}

double bench_steal_seconds(void)
{
    unsigned long long user, nice, system, idle, iowait, irq, softirq, stolen = 0;
    FILE *file = fopen("/proc/stat", "re");
    if (file == NULL) {
        return 0;
    }
    if (fscanf(file, "cpu %llu %llu %llu %llu %llu %llu %llu %llu", &user, &nice, &system, &idle, &iowait,
               &irq, &softirq, &stolen) != 8) {
        stolen = 0;
    }
    fclose(file);
    return (double)stolen / (double)sysconf(_SC_CLK_TCK);
}

/* Returns the field `name` of a file in the /proc directory of a node, or 0 if the node is down or the field
 * is missing. */
static double node_field(const struct bench_cluster *b, unsigned node, const char *file_name,
                         const char *name)
{
    char path[64], line[256];
    double value = 0;
    pid_t pid = 0;
    if (local_node_state(&b->local, node, &pid) == LOCAL_DOWN) {
        return 0;
    }
    snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, file_name);
    FILE *file = fopen(path, "re");
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0) {
            value = strtod(line + strlen(name), NULL);
        }
    }
    if (file != NULL) {
        fclose(file);
    }
    return value;
}

double bench_server_written_bytes(const struct bench_cluster *b)
{
    double total = 0;
    for (unsigned i = 0; i < b->local.count; i++) {
        total += node_field(b, b->local.nodes[i].id, "io", "write_bytes:");
    }
    return total;
}

struct bench_costs bench_costs_begin(const struct bench_cluster *b)
{
    return (struct bench_costs){bench_server_cpu_seconds(b), bench_client_cpu_seconds(),
                                bench_server_written_bytes(b)};
}

void bench_costs_end(struct bench_costs *costs, const struct bench_cluster *b)
{
    costs->server_cpu_seconds = bench_server_cpu_seconds(b) - costs->server_cpu_seconds;
    costs->client_cpu_seconds = bench_client_cpu_seconds() - costs->client_cpu_seconds;
    costs->server_written_bytes = bench_server_written_bytes(b) - costs->server_written_bytes;
}

static double largest_mib(const struct bench_cluster *b, const char *name)
{
    double largest = 0;
    for (unsigned i = 0; i < b->local.count; i++) {
        double mib = node_field(b, b->local.nodes[i].id, "status", name) / 1024;
        largest = mib > largest ? mib : largest;
    }
    return largest;
}

double bench_resident_mib(const struct bench_cluster *b)
{
    return largest_mib(b, "VmRSS:");
}

double bench_total_resident_mib(const struct bench_cluster *b)
{
    double total = 0;
    for (unsigned i = 0; i < b->local.count; i++) {
        total += node_field(b, b->local.nodes[i].id, "status", "VmRSS:") / 1024;
    }
    return total;
}

double bench_peak_resident_mib(const struct bench_cluster *b)
{
    return largest_mib(b, "VmHWM:");
}
