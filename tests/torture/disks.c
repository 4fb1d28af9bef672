/* The torture test's disk faults: corrupt files, full disks and I/O errors. */
#include "tests/torture/torture.h"

#include "proto/util/minmax.h"
#include "tests/cluster/support/scrape.h"
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    METADATA_GROUP = 0,
    FIRST_PARTITION_GROUP = 0x11, /* The lower IDs belong to the metadata log and the offsets topic. */
    EXTRA_RECORDS = 200,
    NODE_TIMEOUT_MS = 60000,
    SCRUBBED_WITHIN_MS = 120000,
};

/* ---- corruption ---- */

/* Stops the node whose files will be corrupted, and waits until the other two nodes have all of its records.
 * The wait is needed because the node cannot distinguish corruption in its last second of writes from a torn
 * tail (decision 7). */
static void stop_corrupted_node(struct torture *t, bool planned)
{
    struct scenario *s = t->scenario;
    scenario_wait_settled(s);
    (planned ? scenario_stop_node : scenario_kill)(s, t->corrupted_node);
    scenario_wait_acknowledged(s, s->workload.sent + EXTRA_RECORDS);
    monitor_wait_progress(&t->monitor); /* Every client must fail over while the node is down. */
}

/* Writes the path of a file in the directory of one core of the corrupted node. */
static void core_path(struct torture *t, unsigned core, const char *name, char path[CORRUPTION_PATH_MAX])
{
    char relative[64];
    snprintf(relative, sizeof(relative), "cores/%u/%s", core, name);
    scenario_data_path(t->scenario, t->corrupted_node, core > 0 ? relative : name, path);
}

/* Lists only the newest `count` segments, so repair time does not grow during the run. Returns false if there
 * are fewer. */
static bool find_newest(struct torture *t, uint64_t group, unsigned count, struct replica_files *files)
{
    char data[CORRUPTION_PATH_MAX];
    unsigned cores = t->scenario->cluster.cores, first = random_below(t, cores);
    bool is_found = false;
    for (unsigned i = 0; i < cores && !is_found; i++) {
        core_path(t, (first + i) % cores, "", data);
        is_found = replica_files_find_group(data, group, files);
    }
    if (!is_found || files->count < count) {
        return false;
    }
    memmove(files->base, files->base + files->count - count, count * sizeof(files->base[0]));
    files->count = count;
    return true;
}

static bool corrupt_log(struct torture *t)
{
    const struct disk_fault *disk_fault = &ONE_OF(t, disk_faults);
    unsigned partition = random_below(t, PARTITIONS);
    struct replica_files files;
    stop_corrupted_node(t, disk_fault->planned);
    bool done = find_newest(t, FIRST_PARTITION_GROUP + partition, DISK_FAULT_SEGMENTS, &files) &&
                disk_fault->apply(&files);
    log_event(t, "node %u, partition %u: %s%s", t->corrupted_node, partition, disk_fault->name,
              done ? "" : " (skipped: not enough data)");
    scenario_start_node(t->scenario, t->corrupted_node);
    return done;
}

/* Only a killed node has WAL files. */
static bool corrupt_wal(struct torture *t)
{
    static const struct wal_fault {
        const char *name;
        bool (*apply)(const char *path);
    } wal_faults[] = {{"has a flipped bit", corrupt_flip_wal},
                      {"is truncated", corrupt_truncate_wal},
                      {"is deleted", corrupt_delete_wal}};
    const struct wal_fault *wal_fault = &ONE_OF(t, wal_faults);
    char path[CORRUPTION_PATH_MAX];
    stop_corrupted_node(t, false);
    bool done = scenario_find_wal_file(t->scenario, t->corrupted_node, path) && wal_fault->apply(path);
    log_event(t, "node %u: a WAL file %s%s", t->corrupted_node, wal_fault->name,
              done ? "" : " (skipped: it has none)");
    scenario_start_node(t->scenario, t->corrupted_node);
    return done;
}

static bool corrupt_metadata(struct torture *t)
{
    static bool (*const ways[])(struct replica_files *) = {corrupt_flip_active, corrupt_truncate_active,
                                                           corrupt_zero_active, corrupt_delete_all};
    unsigned way = random_below(t, COUNT_OF(ways));
    struct replica_files files;
    log_event(t, "node %u: corrupting the metadata log with method %u", t->corrupted_node, way);
    return find_newest(t, METADATA_GROUP, 1, &files) && ways[way](&files);
}

static bool corrupt_node_file(struct torture *t)
{
    static const char *const names[] = {"journal", "journal.copy", "identity"};
    const char *name = ONE_OF(t, names);
    bool is_lost = random_below(t, 3) == 0;
    char path[CORRUPTION_PATH_MAX];
    unsigned core = random_below(t, t->scenario->cluster.cores);
    core_path(t, core, name, path);
    log_event(t, "node %u, core %u: %s %s", t->corrupted_node, core, name,
              is_lost ? "is deleted" : "has a flipped bit");
    return is_lost ? unlink(path) == 0
                   : corruption_flip(path, corruption_used_bytes(path) * random_below(t, 100) / 100);
}

static bool probe_succeeds(struct torture *t, const char *probe)
{
    int status = 0;
    free(scrape(&t->scenario->cluster.nodes[t->corrupted_node - 1], &t->scenario->admin, probe, &status));
    return status == 200;
}

static bool is_alive(void *torture)
{
    return probe_succeeds(torture, "/livez");
}

static bool corrupt_state(struct torture *t)
{
    stop_corrupted_node(t, random_below(t, 2) == 0);
    bool done = random_below(t, 2) == 0 ? corrupt_metadata(t) : corrupt_node_file(t);
    scenario_start_node(t->scenario, t->corrupted_node);
    /* Wait for the startup: if a later fault filled the disk first, the node could not rewrite its identity
     * file and would exit. */
    wait_until(is_alive, t, NODE_TIMEOUT_MS, "the node has started");
    return done;
}

struct scrubbing {
    struct torture *torture;
    double passes;
};

static double scrub_passes(struct torture *t)
{
    return scenario_metric(t->scenario, t->corrupted_node, "flotilla_scrub_passes_total");
}

static bool is_scrubbed(void *data)
{
    const struct scrubbing *until = data;
    /* Query the node directly: its leader may still list a replica that has just stopped as in sync. */
    return scrub_passes(until->torture) >= until->passes && probe_succeeds(until->torture, "/readyz");
}

void disks_scrub(struct torture *t)
{
    scenario_stop_node(t->scenario, t->corrupted_node);
    setenv("FLOTILLA_SCRUB_INTERVAL", "500ms", 1);
    setenv("FLOTILLA_SCRUB_BYTES_PER_SECOND", "1GiB", 1);
    scenario_restart_node(t->scenario, t->corrupted_node);
    /* Wait for two passes, because the current pass may have begun before all replicas were running. */
    struct scrubbing until = {t, scrub_passes(t) + 2 * t->scenario->cluster.cores};
    wait_until(is_scrubbed, &until, SCRUBBED_WITHIN_MS,
               "the node has scrubbed and repaired all of its files");
    scenario_wait_settled(t->scenario);
}

/* ---- full disk ---- */

/* The disk is in memory, and has gigabytes of free space in a long run. Filling those could exhaust the
 * machine, so the disk shrinks first. */
static void resize_disk(struct torture *t, bool shrinks)
{
    enum {
        SPARE_BYTES = 256 << 20
    }; /* The node keeps writing, and a size below the used space is rejected. */
    char data[CORRUPTION_PATH_MAX], options[32];
    struct statvfs disk;
    scenario_data_path(t->scenario, SMALL_DISK_NODE, "", data);
    assert_int_equal(statvfs(data, &disk), 0);
    uint64_t used_bytes = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
    if (shrinks) {
        t->small_disk_bytes = disk.f_blocks * disk.f_frsize;
    }
    snprintf(options, sizeof(options), "size=%" PRIu64,
             shrinks ? min_u64(used_bytes + SPARE_BYTES, t->small_disk_bytes) : t->small_disk_bytes);
    assert_int_equal(mount("none", data, "tmpfs", MS_REMOUNT, options), 0);
}

static bool fill(struct torture *t)
{
    if (t->has_small_disk) {
        resize_disk(t, true);
        scenario_fill_disk(t->scenario, SMALL_DISK_NODE);
        log_event(t, "the disk of node %d is full", SMALL_DISK_NODE);
    }
    return t->has_small_disk;
}

static void free_space(struct torture *t)
{
    resize_disk(t, false);
    scenario_free_disk(t->scenario, SMALL_DISK_NODE);
    log_event(t, "the disk of node %d has free space again", SMALL_DISK_NODE);
}

/* ---- I/O errors ---- */

static bool break_disk(struct torture *t)
{
    static const struct failure {
        const char *how; /* A mode of tests/cluster/support/disk_fault.c. */
        bool is_fatal;
    } failures[] = {{"fdatasync", true}, {"pwritev", true}, {"pread", true},
                    {"slow", false},     {"full", false},   {"quota", false}};
    static const char *const paths[] = {
        "", "journal", "wal/", "groups/", "groups/0000000000000000/", "groups/0000000000000011/"};
    const struct failure *failure = &ONE_OF(t, failures);
    unsigned node = 1 + random_below(t, NODES);
    char where[96];
    unsigned core = random_below(t, t->scenario->cluster.cores);
    if (core > 0) {
        snprintf(where, sizeof(where), "node-%u/data/cores/%u/%s", node, core, ONE_OF(t, paths));
    } else {
        snprintf(where, sizeof(where), "node-%u/data/%s", node, ONE_OF(t, paths));
    }
    t->failing_node = failure->is_fatal ? node : 0;
    log_event(t, "the disk fails (%s) at %s", failure->how, where);
    scenario_break_disk(t->scenario, failure->how, where);
    return true;
}

/* Ends the disk fault. After EIO it restarts the node, as the runbook prescribes; the other faults need no
 * restart. */
static void restore_disk(struct torture *t)
{
    struct scenario *s = t->scenario;
    scenario_restore_disk(s);
    log_event(t, "the disk works again");
    if (t->failing_node != 0) {
        local_signal(&s->cluster, t->failing_node, SIGTERM); /* The node may already have exited. */
        assert_true(local_wait_down(&s->cluster, t->failing_node, NODE_TIMEOUT_MS));
        scenario_start_node(s, t->failing_node);
        t->failing_node = 0;
    }
}

const struct fault fault_corrupt_log = {"corrupt segment or index", corrupt_log, NULL, SERVICE_CONTINUES};
const struct fault fault_corrupt_wal = {"corrupt WAL", corrupt_wal, NULL, SERVICE_CONTINUES};
const struct fault fault_corrupt_state = {"corrupt journal, identity or metadata", corrupt_state, NULL,
                                          SERVICE_CONTINUES};
const struct fault fault_full_disk = {"full disk", fill, free_space, OUTAGE};
const struct fault fault_failing_disk = {"failing disk", break_disk, restore_disk, OUTAGE};
