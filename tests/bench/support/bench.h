/* The framework of the benchmarks in tests/bench/cluster and tests/bench/queues.
 *
 * A benchmark runs a load against a struct bench_cluster and adds its results to a struct bench_report. Where
 * possible, a result is compared with a baseline: the same disk or network operation measured on this machine
 * without a broker.
 *
 * Benchmarks inject faults only into a scratch cluster, which is a temporary local cluster that they started.
 * On an existing cluster, they delete the topics, queues and consumer groups that they created. */
#ifndef BENCH_SUPPORT_BENCH_H
#define BENCH_SUPPORT_BENCH_H

#include "client/cli/bench/disk.h"
#include "client/cli/bench/load.h"
#include "client/cli/local/guard.h"
#include "client/cli/local/local.h"
#include "client/cli/util/connect.h"

/* Help text of the --bootstrap option. */
#define BENCH_TARGET_HELP "cluster to measure; default: FLOTILLA_BOOTSTRAP, or a temporary local cluster"

/* One row of the report. */
struct bench_figure {
    char name[112];
    double figure; /* The measured value, or NAN if this machine cannot measure it. */
    const char *unit;
    double ratio; /* The value divided by the reference named in `against`, if there is one. */
    char against[64];
    char target[32]; /* The target as text, such as "<= 2.5", or "" if there is none. */
    int met;         /* 1 if the target is met, 0 if it is missed, -1 if there is no target. */
};

struct bench_report {
    struct bench_figure figures[256];
    size_t count;
};

struct bench_figure *bench_add(struct bench_report *r, double figure, const char *unit, const char *name, ...)
    __attribute__((format(printf, 4, 5)));
void bench_set_ratio(struct bench_figure *f, double ratio, const char *against);
/* These functions set a row's target. If bench_set_ratio was called, the ratio is compared with the target.
 * Otherwise the value is compared with it, and the ratio is set to value / target. */
void bench_target_at_most(struct bench_figure *f, double target);
void bench_target_at_least(struct bench_figure *f, double target);
/* Prints the report as a table, or as one line of JSON per row. */
void bench_print(const struct bench_report *r, bool json);
void bench_print_table(const struct bench_report *r, FILE *out);

/* Writes and syncs 256 KiB chunks to `files` files in parallel. Returns bytes per second, or -1 on an error.
 */
double bench_disk_throughput(const char *directory, unsigned files, uint64_t bytes);

/* Measures `count` round trips of 1 KiB between two threads over loopback TCP. Returns false on an error. */
bool bench_loopback(unsigned count, struct samples *s);
/* Creates a connected pair of loopback TCP sockets. On an error, returns false and sets `ends[1]` to -1. */
bool bench_connect_pair(int ends[2]);

/* Measures the baseline latency of replicating one 1 KiB record to three replicas without a broker (see
 * baseline_latency.c). Returns false on an error. */
bool bench_baseline_latency(const char *directory, unsigned count, struct samples *s);

/* Measures the baseline throughput of replicating frames of `frame_size` bytes, with 64 in flight (see
 * baseline_throughput.c). Returns bytes per second, or -1 on an error. */
double bench_baseline_throughput(const char *directory, size_t frame_size, uint64_t bytes);

/* The lowest latencies of all baseline runs. A slow baseline from a busy moment would make the broker look
 * better than it is. */
struct bench_baseline {
    double p50_ms; /* Median latency, or 0 if it has not been measured. */
    double p99_ms;
};

/* A topic or queue that a benchmark has created on an existing cluster. */
struct bench_object {
    char name[64];
    bool is_queue;
};

/* The cluster under test: the one given with --bootstrap, or else a scratch cluster. */
struct bench_cluster {
    const struct cli_command *command;
    struct cli_target target;
    struct local_cluster local;
    struct guard guard;
    bool scratch;
    double start_ms; /* Time that the scratch cluster took to become ready. */
    double idle_mib; /* Largest resident memory of a scratch node right after start-up. */
    char bootstrap[256];
    struct flotilla_client *client;
    pthread_mutex_t lock; /* Protects `objects` and `object_count`, which the Ctrl-C cleanup reads. */
    struct bench_object *objects;
    size_t object_count;
    struct bench_baseline disk;
    struct bench_baseline path;
};
bool bench_cluster_open(struct bench_cluster *b, const struct cli_command *command,
                        const struct cli_target *target);
/* Opens a scratch cluster regardless of the environment. If it is secure, the client is its administrator. */
bool bench_cluster_open_scratch(struct bench_cluster *b, const struct cli_command *command, bool secure);
/* Opens a scratch cluster whose nodes have `cores` cores, or one if that is 0. */
bool bench_cluster_open_with_cores(struct bench_cluster *b, const struct cli_command *command,
                                   unsigned cores);
/* Destroys a scratch cluster, or deletes the benchmark's objects and groups from an existing cluster. If a
 * scratch cluster has lost a node, it keeps the files, prints an error and exits the process. */
void bench_cluster_close(struct bench_cluster *b);
/* Returns true for a scratch cluster. Otherwise prints an error and returns false. */
bool bench_require_scratch(const struct bench_cluster *b);
/* Returns the directory for disk baselines: the scratch cluster's parent directory, or the working
 * directory. */
const char *bench_disk_directory(const struct bench_cluster *b);
/* Measures the disk latency and keeps the best result in b->disk. Returns false after printing an error. */
bool bench_measure_disk_baseline(struct bench_cluster *b);
/* Measures the baseline replication latency and keeps the best result in b->path. Returns false after
 * printing an error. */
bool bench_measure_path_baseline(struct bench_cluster *b);
/* Creates a topic with a unique name, which is written to `name`. Returns false after printing an error. */
bool bench_create_unique_topic(struct bench_cluster *b, const char *purpose, uint32_t partitions, char *name,
                               size_t size);
/* Does the same for a queue with default settings. */
bool bench_create_unique_queue(struct bench_cluster *b, char *name, size_t size);
/* Returns the total CPU time of the running nodes. */
double bench_nodes_cpu_seconds(const struct local_cluster *c);
/* Returns the CPU time used by the nodes of a scratch cluster, or 0 for any other cluster. */
double bench_server_cpu_seconds(const struct bench_cluster *b);
double bench_client_cpu_seconds(void);
/* Returns the bytes that the nodes of a scratch cluster have written to disks, counted in whole pages.
 * Returns 0 for any other cluster, and for a file system in memory. */
double bench_server_written_bytes(const struct bench_cluster *b);
/* Returns the CPU steal time of this virtual machine since boot, or 0 if the kernel does not report it. */
double bench_steal_seconds(void);

/* Kinds of events that are counted for the nodes of a scratch cluster, using the kernel's performance
 * counters. */
enum bench_event { BENCH_INSTRUCTIONS, BENCH_SYSTEM_CALLS, BENCH_SWITCHES, BENCH_EVENTS };
enum { BENCH_COUNTERS_MAX = 512 };
struct bench_counters {
    /* Totals, valid after bench_counters_end. NAN if a counter is unavailable. */
    double count[BENCH_EVENTS];
    unsigned files; /* Private: the open counters. */
    int file[BENCH_COUNTERS_MAX];
    enum bench_event event[BENCH_COUNTERS_MAX];
};
void bench_counters_begin(struct bench_counters *w, const struct bench_cluster *b);
void bench_counters_end(struct bench_counters *w);
void bench_report_counters(struct bench_report *r, const double count[BENCH_EVENTS], uint64_t records,
                           const char *label);

/* ---- measurements ---- */

/* What a load has cost. The values are valid after bench_costs_end. Those of the nodes are 0 unless the
 * cluster is a scratch cluster. */
struct bench_costs {
    double server_cpu_seconds, client_cpu_seconds, server_written_bytes;
};
struct bench_costs bench_costs_begin(const struct bench_cluster *b);
void bench_costs_end(struct bench_costs *costs, const struct bench_cluster *b);

/* Waits until every partition has a leader and all replicas are in sync. If `in_sync` is false, it waits for
 * at least one replica to be out of sync instead. On a timeout, sets b->local.error. */
bool bench_wait_for_replicas(struct bench_cluster *b, bool in_sync);
/* Sends `signal` to a node (0 if the node was already signalled), waits for it to exit and starts it again.
 * Sets `ms` to the time from the start until all replicas are in sync. Returns false after printing an
 * error. */
bool bench_stop_and_start(struct bench_cluster *b, unsigned node, int signal, double *ms);

/* Measures the CPU time that this process needs to produce 100,000 small records per second. Returns false on
 * an error. */
bool bench_client_cost(struct bench_cluster *b, struct bench_report *r);

/* Returns the largest current resident memory among the nodes of a scratch cluster. */
double bench_resident_mib(const struct bench_cluster *b);
/* Returns the resident memory of all nodes of a scratch cluster together. */
double bench_total_resident_mib(const struct bench_cluster *b);
/* Returns the largest peak resident memory among the nodes of a scratch cluster. */
double bench_peak_resident_mib(const struct bench_cluster *b);
/* Creates a topic and writes a record to each partition. Sets `led_ms` to the time until all partitions had a
 * leader, and `written_ms` to the time until all records were acknowledged. Returns false on an error. */
bool bench_create_topic(struct bench_cluster *b, uint32_t partitions, double *led_ms, double *written_ms);
/* Kills a node of a scratch cluster `times` times and reports the failover time. The node leads `led`
 * partitions and is a follower of twice as many. Returns false on an error. */
bool bench_mass_failover(struct bench_cluster *b, struct bench_report *r, uint32_t led, unsigned times);

enum bench_fault { BENCH_KILL, BENCH_PAUSE, BENCH_PLANNED, BENCH_DRAIN };
/* Injects a fault into the leader of a one-partition topic `times` times. After each fault, adds the time for
 * which the producer was blocked to `s`. Needs a scratch cluster. Returns false on an error. */
bool bench_failover(struct bench_cluster *b, enum bench_fault fault, unsigned times, struct samples *s,
                    uint64_t *failed, char *error, size_t error_size);

#endif
