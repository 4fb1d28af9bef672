/* Destroys a majority of the disks, performs the forced recovery, and checks the surviving logs. */
#include "tests/sim/faults/lost_majority.h"
#include "node/app/repair_command.h"
#include "node/base/memory.h"
#include "node/cluster/internal.h"
#include "proto/crc32c.h"
#include "tests/sim/faults/nemesis.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MS = 1000000,
    STEP_MS = 10,
    SAVED_MS = 2500, /* Time for every replica to persist its commit index. */
    DIVERGE_MS = 2500,
    DETECT_MS = 3000,
    REFILL_MS = 5000,
    CONVERGE_MS = 60000,
};

/* The checksums of the committed entries of one surviving replica. */
struct kept_log {
    struct sim_node *node;
    uint64_t raft_group_id;
    uint64_t first, last;
    uint32_t *crcs; /* Indexed by log index minus `first`. */
    bool is_verified;
};

struct disaster {
    struct nemesis *nemesis;
    struct sim_cluster *cluster;
    struct checks *checks;
    bool is_lost[CLUSTER_MAX_NODES];
    bool is_rollback;
    struct kept_log *logs;
    size_t log_count;
    /* Separate from the history's violation, because the clients keep running and report the expected data
     * loss there. */
    char violation[sizeof(((struct history *)NULL)->violation)];
};

__attribute__((format(printf, 2, 3))) static void report_violation(struct disaster *d, const char *format,
                                                                   ...)
{
    va_list arguments;
    if (d->violation[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(d->violation, sizeof(d->violation), format, arguments);
    va_end(arguments);
}

static void note(const struct disaster *d, const char *event)
{
    counters_add(d->cluster->counters, event, 1);
    if (d->nemesis->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s\n", sim_now_ns(d->cluster->sim) / MS, event);
}

static void run_for(struct disaster *d, uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += STEP_MS) {
        sim_run_for(d->cluster->sim, STEP_MS * MS);
        cluster_step(d->cluster);
    }
}

/* ---- the checker ---- */

static uint32_t crc_and_release(const struct log_entry *entry)
{
    struct slice bytes = entry->bytes;
    uint32_t crc = crc32c((uint32_t)entry->term, bytes.data, bytes.size);
    slice_unref(&bytes);
    return crc;
}

static int remember_entry(void *data, const struct log_entry *entry)
{
    struct kept_log *k = data;
    k->crcs[entry->index - k->first] = crc_and_release(entry);
    return 0;
}

static void remember_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    struct kept_log k = {
        node, raft_group_id(g), log_first_index(raft_group_log(g)), raft_group_commit_index(g), NULL, false};
    (void)p;
    if (k.last < k.first)
        return;
    k.crcs = memory_zalloc((k.last - k.first + 1) * sizeof(*k.crcs));
    if (log_load(raft_group_log(g), k.first, k.last, remember_entry, &k) != 0)
        report_violation(d, "node %u cannot read its log of group %" PRIu64, node->id, k.raft_group_id);
    d->logs = memory_realloc(d->logs, (d->log_count + 1) * sizeof(*d->logs));
    d->logs[d->log_count++] = k;
}

/* Compaction may have rewritten the entry since it was recorded. */
static int compare_entry(void *data, const struct log_entry *entry)
{
    const struct kept_log *k = data;
    bool is_rewritten = log_entry_is_rewritten(entry);
    uint32_t crc = crc_and_release(entry);
    return is_rewritten || crc == k->crcs[entry->index - k->first] ? 0 : ERR_CORRUPT;
}

/* Verifies that a replica still has its recorded entries, except those that retention has deleted since. */
static void verify_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct disaster *d = data;
    struct log *log = raft_group_log(g);
    (void)p;
    for (struct kept_log *k = d->logs; k < d->logs + d->log_count; k++) {
        if (k->node != node || k->raft_group_id != raft_group_id(g))
            continue;
        uint64_t first = log_first_index(log) > k->first ? log_first_index(log) : k->first;
        k->is_verified = log_last_index(log) >= k->last &&
                         (first > k->last || log_load(log, first, k->last, compare_entry, k) == 0);
    }
}

static void for_survivors(struct disaster *d, void (*each)(void *data, struct sim_node *n,
                                                           struct raft_group *g, struct partition *p))
{
    for (unsigned i = 0; i < d->cluster->count; i++)
        if (!d->is_lost[i] && cluster_node_is_up(&d->cluster->nodes[i]))
            cluster_each_group(&d->cluster->nodes[i], each, d);
}

static void check_survivors(struct disaster *d)
{
    for_survivors(d, verify_log);
    for (const struct kept_log *k = d->logs; k < d->logs + d->log_count; k++)
        if (!k->is_verified)
            report_violation(
                d, "the last copy was destroyed: node %u has lost committed entries of group %" PRIu64,
                k->node->id, k->raft_group_id);
    counters_add(d->cluster->counters, "surviving_logs_verified", d->log_count);
}

static void check_nodes(struct disaster *d)
{
    for (unsigned i = 0; i < d->cluster->count; i++) {
        const struct sim_node *n = &d->cluster->nodes[i];
        if (!cluster_node_is_up(n))
            continue;
        counters_add(d->cluster->counters, "replicas_contradicted", readiness_contradicted(n->node->cluster));
        if (!d->is_rollback && d->is_lost[i] && n->node->cluster->metadata_log.is_ready)
            report_violation(d, "wiped node %u has bootstrapped a new cluster", n->id);
    }
}

/* ---- losing the majority ---- */

void lost_majority_back_up(struct nemesis *n)
{
    for (unsigned i = 0; i < n->cluster->count; i++) {
        char name[24];
        snprintf(name, sizeof(name), "backup%u", i + 1);
        n->scenario.backups[i] = sim_host_create(n->sim, name);
        sim_host_kill(n->scenario.backups[i]);
        sim_disk_copy(n->scenario.backups[i], n->cluster->nodes[i].host);
    }
}

/* Chooses the nodes that lose their disks. They include the node with the faulty disk, because it may have
 * undetected corruption. */
static void choose_victims(struct disaster *d)
{
    const struct sim_node *faulty = d->nemesis->faulty_disk;
    unsigned count = d->cluster->count;
    unsigned first = faulty != NULL ? faulty->id - 1 : (unsigned)sim_random(d->cluster->sim, count);
    for (unsigned i = 0; i <= count / 2; i++)
        d->is_lost[(first + i) % count] = true;
}

static void kill_node(struct sim_node *n, uint64_t down_ms)
{
    if (n->node != NULL)
        cluster_kill(n, down_ms * MS);
}

/* Wipes or rolls back the chosen disks. Each survivor either keeps running or is down while the others
 * restart. */
static void lose_majority(struct disaster *d)
{
    note(d, d->is_rollback ? "majorities_rolled_back" : "majorities_wiped");
    for (unsigned i = 0; i < d->cluster->count; i++) {
        struct sim_node *n = &d->cluster->nodes[i];
        if (!d->is_lost[i]) {
            if (sim_random(d->cluster->sim, 3) != 0)
                kill_node(n, sim_random(d->cluster->sim, DIVERGE_MS));
            continue;
        }
        kill_node(n, sim_random(d->cluster->sim, 500));
        if (d->is_rollback)
            sim_disk_copy(n->host, d->nemesis->scenario.backups[i]);
        else
            sim_disk_wipe(n->host);
    }
    run_for(d, DIVERGE_MS + DETECT_MS);
    check_nodes(d);
}

/* ---- forced recovery, as in docs/how-to/lost-majority.md ---- */

static void force_recover(struct disaster *d, struct sim_node *n)
{
    char message[1024];
    kill_node(n, 0);
    struct env *env = sim_host_restart(n->host);
    if (repair_command_run(env, &n->config, REPAIR_FORCE_RECOVER, message, sizeof(message)) != 0)
        report_violation(d, "--force-recover failed on node %u: %s", n->id, message);
    sim_host_kill(n->host);
}

static bool converges(struct disaster *d, uint64_t within_ms, char *why, size_t why_size)
{
    for (uint64_t ms = 0; ms < within_ms; ms += STEP_MS) {
        run_for(d, STEP_MS);
        if (checks_converged(d->checks, why, why_size))
            return true;
    }
    return false;
}

static void recover(struct disaster *d)
{
    char why[256] = "";
    note(d, "forced_recoveries");
    for (unsigned i = 0; i < d->cluster->count; i++)
        kill_node(&d->cluster->nodes[i], 0);
    for (unsigned i = 0; i < d->cluster->count; i++) {
        if (d->is_lost[i])
            sim_disk_wipe(d->cluster->nodes[i].host);
        else
            force_recover(d, &d->cluster->nodes[i]);
    }
    if (converges(d, REFILL_MS, why, sizeof(why)))
        return;
    /* Some partitions had replicas only on the lost nodes. */
    note(d, "forced_recoveries_without_survivor");
    for (unsigned i = 0; i < d->cluster->count; i++)
        if (d->is_lost[i])
            force_recover(d, &d->cluster->nodes[i]);
    if (!converges(d, CONVERGE_MS, why, sizeof(why)))
        report_violation(d, "no progress: %d s after the forced recovery, %s", CONVERGE_MS / 1000, why);
}

void lost_majority_run(struct nemesis *n, struct checks *checks)
{
    struct disaster d = {.nemesis = n, .cluster = n->cluster, .checks = checks};
    d.is_rollback = n->scenario.backups[0] != NULL && sim_random(n->sim, 3) != 0;
    choose_victims(&d);
    for_survivors(&d, remember_log);
    run_for(&d, SAVED_MS);
    lose_majority(&d);
    recover(&d);
    check_survivors(&d);
    memcpy(checks->history->violation, d.violation, sizeof(d.violation));
    if (d.violation[0] == '\0')
        checks_compare_replicas(checks, NULL);
    for (size_t i = 0; i < d.log_count; i++)
        free(d.logs[i].crcs);
    free(d.logs);
}
