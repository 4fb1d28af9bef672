/* Starts, restarts and cleans up the cluster under test, and measures its latency baselines. */
#include "client/cli/topics/group_list.h"
#include "client/cli/util/operation.h"
#include "proto/util/memory.h"
#include "tests/bench/support/bench.h"

#include "flotilla_queues.h"
#include <stdlib.h>
#include <string.h>

enum { NODES = 3, DISK_SAMPLES = 1000, PATH_SAMPLES = 3000, RESTART_TIMEOUT_MS = 600000 };
enum cluster_kind { EXISTING, SCRATCH_OPEN, SCRATCH_SECURE };

/* ---- baselines ---- */

const char *bench_disk_directory(const struct bench_cluster *b)
{
    return b->scratch ? local_scratch_parent() : ".";
}

static void keep_best(struct bench_baseline *y, struct samples *s)
{
    double p50_ms = samples_ms(s, 0.5), p99_ms = samples_ms(s, 0.99);
    bool first = y->p50_ms <= 0;
    y->p50_ms = first || p50_ms < y->p50_ms ? p50_ms : y->p50_ms;
    y->p99_ms = first || p99_ms < y->p99_ms ? p99_ms : y->p99_ms;
}

/* The disk is measured before the cluster starts and again after the load, and the better result is kept.
 * Right after a start or a load, the file system may still be busy with writeback. */
bool bench_measure_disk_baseline(struct bench_cluster *b)
{
    struct samples s = {NULL, 0, 0, false};
    bool ok = bench_disk_latency(bench_disk_directory(b), 1024, DISK_SAMPLES, &s);
    if (ok) {
        keep_best(&b->disk, &s);
    } else {
        cli_error(b->command, "cannot measure the disk in %s", bench_disk_directory(b));
    }
    samples_close(&s);
    return ok;
}

bool bench_measure_path_baseline(struct bench_cluster *b)
{
    struct samples s = {NULL, 0, 0, false};
    bool ok = bench_baseline_latency(bench_disk_directory(b), PATH_SAMPLES, &s);
    if (ok) {
        keep_best(&b->path, &s);
    } else {
        cli_error(b->command, "cannot measure the baseline replication latency");
    }
    samples_close(&s);
    return ok;
}

/* ---- the cluster under test ---- */

/* Deletes the benchmark's consumer groups. Their names start with the name of the topic that they read. */
static void delete_groups(struct bench_cluster *b, const json_t *groups, const char *topic)
{
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const char *name = cli_member_text(json_array_get(groups, i), "name");
        if (strncmp(name, topic, strlen(topic)) == 0) {
            cli_client_call(b->client, "deleteGroup", json_pack("{ss}", "group", name), false,
                            (int)b->target.timeout_ms, NULL, NULL);
        }
    }
}

static void delete_objects(struct bench_cluster *b)
{
    char error[512] = "";
    json_t *groups = NULL;
    int timeout_ms = (int)b->target.timeout_ms;
    if (b->object_count > 0) {
        group_list_fetch(b->client, false, timeout_ms, &groups, NULL);
    }
    for (size_t i = 0; i < b->object_count; i++) {
        const struct bench_object *o = &b->objects[i];
        delete_groups(b, cli_member(groups, "items"), o->name);
        int status = o->is_queue
                         ? flotilla_queue_delete(b->client, o->name, 0, timeout_ms, error, sizeof(error))
                         : flotilla_topic_delete(b->client, o->name, timeout_ms, error, sizeof(error));
        if (status != 0) {
            cli_error(b->command, "cannot delete %s: %s", o->name, error);
        }
    }
    json_decref(groups);
}

static void destroy_cluster(struct bench_cluster *b)
{
    if (b->local.directory[0] != 0) {
        local_destroy(&b->local);
    }
}

/* Cleans up after Ctrl-C while a benchmark is still running. It never releases the lock, so the benchmark
 * cannot create another topic before the process exits. */
static void on_interrupt(void *data)
{
    struct bench_cluster *b = data;
    pthread_mutex_lock(&b->lock);
    delete_objects(b);
    destroy_cluster(b);
}

static bool start_scratch(struct bench_cluster *b, bool secure, unsigned cores)
{
    fprintf(stderr, "starting a temporary%s cluster of %d nodes\n", secure ? " secure" : "", NODES);
    uint64_t began = cli_now_ns();
    /* The profile is replaced, because the user's credentials are not meant for this cluster. */
    if (!(secure ? local_scratch_secure(&b->local, NODES)
                 : local_scratch_with_cores(&b->local, NODES, cores)) ||
        !local_admin_profile(&b->local, &b->target.profile)) {
        cli_error(b->command, "%s", b->local.error);
        return false;
    }
    b->start_ms = (double)(cli_now_ns() - began) / 1e6;
    b->idle_mib = bench_resident_mib(b);
    local_bootstrap(&b->local, b->bootstrap, sizeof(b->bootstrap));
    b->target.bootstrap = b->bootstrap;
    snprintf(b->target.profile.bootstrap, sizeof(b->target.profile.bootstrap), "%s", b->bootstrap);
    return true;
}

static bool open_cluster(struct bench_cluster *b, const struct cli_command *command,
                         const struct cli_target *target, enum cluster_kind kind, unsigned cores)
{
    memset(b, 0, sizeof(*b));
    pthread_mutex_init(&b->lock, NULL);
    b->command = command;
    b->target = *target;
    b->scratch = kind != EXISTING;
    if (!b->scratch && !cli_resolve(command, &b->target)) {
        return false;
    }
    if (!bench_measure_disk_baseline(b)) {
        return false;
    }
    if (!guard_start(&b->guard, on_interrupt, b)) {
        cli_error(command, "cannot start threads");
        return false;
    }
    if (b->scratch && !start_scratch(b, kind == SCRATCH_SECURE, cores)) {
        return false;
    }
    b->client = cli_connect(command, &b->target, NULL);
    return b->client != NULL;
}

bool bench_cluster_open(struct bench_cluster *b, const struct cli_command *command,
                        const struct cli_target *target)
{
    return open_cluster(b, command, target, cli_target_is_explicit(target) ? EXISTING : SCRATCH_OPEN, 0);
}

bool bench_cluster_open_scratch(struct bench_cluster *b, const struct cli_command *command, bool secure)
{
    const struct cli_target target = CLI_TARGET_DEFAULT;
    return open_cluster(b, command, &target, secure ? SCRATCH_SECURE : SCRATCH_OPEN, 0);
}

bool bench_cluster_open_with_cores(struct bench_cluster *b, const struct cli_command *command, unsigned cores)
{
    const struct cli_target target = CLI_TARGET_DEFAULT;
    return open_cluster(b, command, &target, SCRATCH_OPEN, cores);
}

void bench_cluster_close(struct bench_cluster *b)
{
    guard_stop(&b->guard);
    delete_objects(b);
    flotilla_client_destroy(b->client);
    if (!local_check_none_lost(&b->local)) {
        cli_error(b->command, "the results are invalid: %s", b->local.error);
        exit(CLI_FAILED);
    }
    destroy_cluster(b);
    free(b->objects);
}

bool bench_require_scratch(const struct bench_cluster *b)
{
    if (!b->scratch) {
        cli_error(b->command, "this benchmark kills nodes, so it runs only on a temporary cluster; omit "
                              "--bootstrap and --context, and unset FLOTILLA_BOOTSTRAP");
    }
    return b->scratch;
}

static void remember(struct bench_cluster *b, const char *name, bool is_queue)
{
    b->objects = memory_realloc(b->objects, (b->object_count + 1) * sizeof(b->objects[0]));
    struct bench_object *o = &b->objects[b->object_count++];
    snprintf(o->name, sizeof(o->name), "%s", name);
    o->is_queue = is_queue;
}

static bool create_unique(struct bench_cluster *b, const char *purpose, bool is_queue, uint32_t partitions,
                          char *name, size_t size)
{
    char error[512] = "";
    snprintf(name, size, "bench-%s-%llx", purpose, (unsigned long long)cli_now_ns());
    pthread_mutex_lock(&b->lock);
    int timeout_ms = (int)b->target.timeout_ms;
    struct flotilla_topic definition = FLOTILLA_TOPIC(.name = name, .partitions = partitions);
    bool ok =
        (is_queue ? flotilla_queue_create(b->client, &FLOTILLA_QUEUE(.name = name), timeout_ms, NULL, error,
                                          sizeof(error))
                  : flotilla_topic_create(b->client, &definition, timeout_ms, error, sizeof(error))) == 0;
    if (!ok) {
        cli_error(b->command, "cannot create %s: %s", name, error);
    } else if (!b->scratch) {
        remember(b, name, is_queue);
    }
    pthread_mutex_unlock(&b->lock);
    return ok;
}

bool bench_create_unique_topic(struct bench_cluster *b, const char *purpose, uint32_t partitions, char *name,
                               size_t size)
{
    return create_unique(b, purpose, false, partitions, name, size);
}

bool bench_create_unique_queue(struct bench_cluster *b, char *name, size_t size)
{
    return create_unique(b, "queue", true, 1, name, size);
}

bool bench_wait_for_replicas(struct bench_cluster *b, bool in_sync)
{
    uint64_t deadline = cli_now_ns() + RESTART_TIMEOUT_MS * 1000000ull;
    while (cli_now_ns() < deadline) {
        json_t *cluster;
        cli_cluster_status(b->client, 1000, &cluster, NULL);
        int64_t behind = cli_member_integer(cluster, "under_replicated");
        bool done = cli_member_integer(cluster, "leaderless") == 0 && (in_sync ? behind == 0 : behind > 0);
        json_decref(cluster);
        if (done) {
            return true;
        }
        cli_sleep_ms(2);
    }
    snprintf(b->local.error, sizeof(b->local.error), "%s replicas were in sync after %d ms",
             in_sync ? "not all" : "all", RESTART_TIMEOUT_MS);
    return false;
}

bool bench_stop_and_start(struct bench_cluster *b, unsigned node, int signal, double *ms)
{
    bool ok = (signal == 0 || local_signal(&b->local, node, signal)) &&
              local_wait_down(&b->local, node, RESTART_TIMEOUT_MS);
    uint64_t began = cli_now_ns();
    ok = ok && local_start_node(&b->local, node) && local_wait_ready(&b->local, RESTART_TIMEOUT_MS) &&
         bench_wait_for_replicas(b, true);
    *ms = (double)(cli_now_ns() - began) / 1e6;
    if (!ok) {
        cli_error(b->command, "%s", b->local.error);
    }
    return ok;
}
