/* Registers the metrics that no lower layer registers: those of the process, the flusher, the WAL and the
 * Raft guards. */
#include "node/app/memory_metrics.h"
#include "node/app/node_internal.h"
#include "proto/util/memory.h"
#include "proto/version.h"
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { RESOURCE_GAUGES = 8, WAL_METRICS = 7 };

struct node_metrics {
    struct metric resources[RESOURCE_GAUGES];
    struct env_process_usage process;
    uint64_t sampled_ns;
    struct memory_metrics *memory;
    struct metric build;
    struct metric uptime;
    struct metric insecure;
    struct metric write, sync;
    struct metric rounds, bytes, failures;
    struct metric cpu, frame_syncs, other_syncs;
    struct metric log_cache;
    struct metric wal[WAL_METRICS];
    struct metric guards[CONSENSUS_GUARDS];
};

static const char *const guard_names[] = {"ack_cap",
                                          "own_term_commit",
                                          "term_hold",
                                          "tick_gate",
                                          "release_step",
                                          "backoff_hint",
                                          "one_vote",
                                          "install",
                                          "configuration",
                                          "prevote_term",
                                          "single_voter",
                                          "retry_at_once",
                                          "hold_until_durable",
                                          "log_start",
                                          "learner_vote",
                                          "prevote_retry"};
_Static_assert(sizeof guard_names / sizeof guard_names[0] == CONSENSUS_GUARDS, "every guard has a name");

static double read_one(void *data)
{
    (void)data;
    return 1;
}

static double read_uptime(void *data)
{
    const struct node *n = data;
    return (double)(env_now_ns(n->env) - n->service.started_ns) / 1e9;
}

static double read_insecure(void *data)
{
    const struct node *n = data;
    return n->config.security.insecure;
}

/* ---- resources of the host ---- */

/* Returns the free or total disk space in bytes. Returns NaN if the query fails, because 0 would mean that
 * the disk is full. */
static double read_disk(const struct node *n, bool free_only)
{
    struct env_disk_usage disk = disk_reserve_usage(n->reserve);
    if (disk.size_bytes == 0)
        return NAN;
    return (double)(free_only ? disk.free_bytes : disk.size_bytes);
}

static double read_disk_reserve(void *data)
{
    const struct node *n = data;
    return (double)disk_reserve_bytes(n->reserve);
}

static double read_disk_reserve_in_use(void *data)
{
    const struct node *n = data;
    return disk_reserve_space(n->reserve) != DISK_SPACE_OK;
}

static double read_disk_free(void *data)
{
    return read_disk(data, true);
}

static double read_disk_size(void *data)
{
    return read_disk(data, false);
}

/* Returns the process's resource usage. It is sampled at most once per loop iteration, because three gauges
 * share it. */
static const struct env_process_usage *process_usage(const struct node *n)
{
    struct node_metrics *m = n->registered;
    if (m->sampled_ns != env_now_ns(n->env))
        env_process_usage(n->env, &m->process);
    m->sampled_ns = env_now_ns(n->env);
    return &m->process;
}

static double read_open_fds(void *data)
{
    return (double)process_usage(data)->open_fds;
}

static double read_max_fds(void *data)
{
    return (double)process_usage(data)->max_fds;
}

static double read_resident(void *data)
{
    return (double)process_usage(data)->resident_bytes;
}

static double read_memory_limit(void *data)
{
    const struct node *n = data;
    return (double)env_memory_bytes(n->env);
}

static void add_resources(struct node *n, struct node_metrics *m)
{
    static const struct {
        const char *name, *help;
        double (*read)(void *data);
    } gauges[RESOURCE_GAUGES] = {
        {"flotilla_disk_free_bytes", "Free space on the file system of the data directory.", read_disk_free},
        {"flotilla_disk_size_bytes", "Used plus free space on the file system of the data directory.",
         read_disk_size},
        {"flotilla_disk_reserve_bytes", "Free disk space that is reserved for writes other than records.",
         read_disk_reserve},
        {"flotilla_disk_reserve_in_use", "1 if the disk is full except for the reserve.",
         read_disk_reserve_in_use},
        {"flotilla_open_fds", "Open file descriptors of the process, sockets included.", read_open_fds},
        {"flotilla_max_fds", "Limit on the file descriptors of the process.", read_max_fds},
        {"flotilla_memory_resident_bytes", "Resident memory of the process, without the page cache.",
         read_resident},
        {"flotilla_memory_limit_bytes", "Memory of the machine, or the limit of the control group if lower.",
         read_memory_limit},
    };
    for (unsigned i = 0; i < RESOURCE_GAUGES; i++)
        metrics_add_gauge(&n->metrics, &m->resources[i], gauges[i].name, gauges[i].help, "", gauges[i].read,
                          n);
}

static double read_cpu(void *data)
{
    return (double)process_usage(data)->cpu_ns / 1e9;
}

static double read_frame_syncs(void *data)
{
    return (double)env_sync_count(data, ENV_SYNC_FRAME);
}

static double read_other_syncs(void *data)
{
    return (double)env_sync_count(data, ENV_SYNC_OTHER);
}

static void add_work(struct node *n, struct node_metrics *m)
{
    const char *help = "Syncs of files and directories, by kind: frame (of the write-ahead log) or other.";
    metrics_add_computed_counter(&n->metrics, &m->frame_syncs, "flotilla_disk_syncs_total", help,
                                 "kind=\"frame\"", read_frame_syncs, n->env);
    metrics_add_computed_counter(&n->metrics, &m->other_syncs, "flotilla_disk_syncs_total", help,
                                 "kind=\"other\"", read_other_syncs, n->env);
    metrics_add_computed_counter(&n->metrics, &m->cpu, "flotilla_cpu_seconds_total",
                                 "CPU time of the process.", "", read_cpu, n);
}

/* ---- lower layers ---- */

static double read_log_cache(void *data)
{
    return (double)log_cache_bytes(data);
}

static void add_flusher(struct node *n, struct node_metrics *m)
{
    const struct flusher_stats *stats = flusher_stats(n->flusher);
    metrics_add_histogram(&n->metrics, &m->write, "flotilla_log_write_seconds",
                          "Time to write the batches of one flush to a log's file.", "", &stats->write_ns);
    metrics_add_histogram(&n->metrics, &m->sync, "flotilla_log_sync_seconds",
                          "Time of the fdatasync that ends one flush of a log.", "", &stats->sync_ns);
    metrics_add_counter(&n->metrics, &m->rounds, "flotilla_log_flushes_total",
                        "Log flushes (group commits), each of which is a write followed by a sync.", "",
                        &stats->flushes);
    metrics_add_counter(&n->metrics, &m->bytes, "flotilla_log_written_bytes_total", "Bytes written to logs.",
                        "", &stats->bytes);
    metrics_add_counter(&n->metrics, &m->failures, "flotilla_log_sync_failures_total",
                        "Syncs that failed; each has stopped a replica.", "", &stats->sync_failures);
    metrics_add_gauge(&n->metrics, &m->log_cache, "flotilla_log_cache_bytes",
                      "Memory of the tail caches of all logs.", "", read_log_cache, n->log_cache);
}

static double read_wal_used(void *data)
{
    return (double)wal_stats(data)->used_bytes;
}

static double read_wal_limit(void *data)
{
    return (double)wal_stats(data)->limit_bytes;
}

static void add_wal(struct node *n, struct metric m[WAL_METRICS])
{
    const struct wal_stats *stats = wal_stats(n->wal);
    metrics_add_histogram(&n->metrics, &m[0], "flotilla_wal_sync_seconds",
                          "Time to write and sync one frame of the write-ahead log.", "", &stats->sync_ns);
    metrics_add_counter(&n->metrics, &m[1], "flotilla_wal_records_total",
                        "Records in the write-ahead log. Each holds one partition's appends in one frame.",
                        "", &stats->records);
    metrics_add_counter(&n->metrics, &m[2], "flotilla_wal_written_bytes_total",
                        "Bytes of the frames written to the write-ahead log.", "", &stats->bytes);
    metrics_add_counter(&n->metrics, &m[3], "flotilla_wal_checkpoints_total",
                        "Times that a partition was asked to sync its records from the write-ahead log.", "",
                        &stats->checkpoints);
    metrics_add_gauge(&n->metrics, &m[4], "flotilla_wal_used_bytes",
                      "Size of the files of the write-ahead log that cannot be reused yet.", "",
                      read_wal_used, n->wal);
    metrics_add_gauge(&n->metrics, &m[5], "flotilla_wal_limit_bytes",
                      "Size at which the write-ahead log is full, and each partition syncs its own files.",
                      "", read_wal_limit, n->wal);
    metrics_add_counter(
        &n->metrics, &m[6], "flotilla_wal_relogged_bytes_total",
        "Bytes that slow partitions wrote to the write-ahead log again instead of syncing them.", "",
        &stats->relogged_bytes);
}

static void add_guards(struct node *n, struct node_metrics *m)
{
    const uint64_t *counts = consensus_guard_counts(n->consensus);
    for (unsigned i = 0; i < CONSENSUS_GUARDS; i++) {
        char labels[64];
        snprintf(labels, sizeof(labels), "guard=\"%s\"", guard_names[i]);
        metrics_add_counter(&n->metrics, &m->guards[i], "flotilla_raft_guard_total",
                            "Times that a safety check around libraft took effect, by guard.", labels,
                            &counts[i]);
    }
}

void node_metrics_add(struct node *n)
{
    struct node_metrics *m = memory_zalloc(sizeof(*m));
    char labels[96];
    snprintf(labels, sizeof(labels), "version=\"%s\",node=\"%u\"", version_text,
             host_of_node(n->config.node_id));
    metrics_add_gauge(&n->metrics, &m->build, "flotilla_build_info",
                      "Always 1. The labels hold the version and the node id.", labels, read_one, NULL);
    metrics_add_gauge(&n->metrics, &m->uptime, "flotilla_uptime_seconds", "Time since this node started.", "",
                      read_uptime, n);
    metrics_add_gauge(&n->metrics, &m->insecure, "flotilla_insecure",
                      "1 if the setting insecure allows ports that are open to the network.", "",
                      read_insecure, n);
    add_resources(n, m);
    m->memory = memory_metrics_create(n->env, &n->metrics, &n->config);
    add_work(n, m);
    add_flusher(n, m);
    add_wal(n, m->wal);
    add_guards(n, m);
    n->registered = m;
}

void node_metrics_remove(struct node *n)
{
    struct node_metrics *m = n->registered;
    struct metric *all[] = {&m->build,     &m->uptime, &m->insecure,    &m->write,
                            &m->sync,      &m->rounds, &m->bytes,       &m->failures,
                            &m->log_cache, &m->cpu,    &m->frame_syncs, &m->other_syncs};
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        metrics_remove(all[i]);
    for (unsigned i = 0; i < CONSENSUS_GUARDS; i++)
        metrics_remove(&m->guards[i]);
    for (unsigned i = 0; i < WAL_METRICS; i++)
        metrics_remove(&m->wal[i]);
    for (unsigned i = 0; i < RESOURCE_GAUGES; i++)
        metrics_remove(&m->resources[i]);
    memory_metrics_destroy(m->memory);
    free(m);
    n->registered = NULL;
}
