/* Checks of the data directory: ownership, write access, file system type, free space and sync latency. */
#include "client/cli/bench/disk.h"
#include "client/cli/doctor/doctor.h"
#include "node/config/identify.h"
#include "node/env/linux/production.h"
#include "node/storage/directory/data_dir.h"
#include "proto/error.h"

#include <errno.h>
#include <libgen.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

enum { APPENDS = 200, APPEND_SIZE = 4096, XFS_MAGIC = 0x58465342 };

void doctor_nearest_existing(const char *directory, char *out, size_t size)
{
    snprintf(out, size, "%s", directory);
    while (access(out, F_OK) != 0 && strcmp(out, "/") != 0 && strcmp(out, ".") != 0) {
        char copy[1100];
        snprintf(copy, sizeof(copy), "%s", out);
        snprintf(out, size, "%s", dirname(copy));
    }
}

static void check_file_system(struct doctor_report *r, const char *directory)
{
    static const struct {
        unsigned long magic;
        enum doctor_state state;
        const char *name, *advice;
    } known[] = {
        {EXT4_SUPER_MAGIC, DOCTOR_FINE, "ext4", ""},
        {XFS_MAGIC, DOCTOR_FINE, "xfs", ""},
        {BTRFS_SUPER_MAGIC, DOCTOR_CONSIDER, "btrfs",
         "use ext4 or xfs: copy-on-write makes synced appends slow"},
        {OVERLAYFS_SUPER_MAGIC, DOCTOR_CONSIDER, "overlay",
         "mount a volume: data in a container's writable layer is deleted with the container"},
        {TMPFS_MAGIC, DOCTOR_CHANGE, "tmpfs",
         "use a disk: a power loss erases tmpfs, possibly on all nodes at the same time"},
        {NFS_SUPER_MAGIC, DOCTOR_CHANGE, "nfs",
         "use a local disk: syncs and locks over a network are slow or not honoured"},
    };
    struct statfs fs;
    if (statfs(directory, &fs) != 0) {
        return;
    }
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if ((unsigned long)fs.f_type == known[i].magic) {
            doctor_advise(doctor_add(r, known[i].state, "disk", "%s is on %s", directory, known[i].name),
                          "%s", known[i].advice);
        }
    }
}

static void check_free_space(struct doctor_report *r, const char *directory)
{
    struct statvfs fs;
    char free_space[32], size[32];
    if (statvfs(directory, &fs) != 0) {
        return;
    }
    uint64_t available = (uint64_t)fs.f_bavail * fs.f_frsize;
    uint64_t total =
        (uint64_t)(fs.f_blocks - fs.f_bfree) * fs.f_frsize + available; /* As in df's percentage. */
    cli_bytes(free_space, sizeof(free_space), available);
    cli_bytes(size, sizeof(size), total);
    bool out_of_inodes = fs.f_files != 0 && fs.f_favail == 0; /* btrfs reports zero inodes. */
    enum doctor_state state = available < (1u << 30) || out_of_inodes ? DOCTOR_CHANGE
                              : available < total / 10                ? DOCTOR_CONSIDER
                                                                      : DOCTOR_FINE;
    struct doctor_finding *f = doctor_add(r, state, "space", "%s of %s are free", free_space, size);
    if (state != DOCTOR_FINE) {
        doctor_advise(f, "free some space, or shorten the topics' retention: partitions become read-only "
                         "when the disk is full");
    }
}

static void check_sync(struct doctor_report *r, const char *directory)
{
    struct samples s = {NULL};
    if (!bench_disk_latency(directory, APPEND_SIZE, APPENDS, &s)) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "sync", "a test file in %s failed: %s", directory, strerror(errno)),
            "the node could not write there either");
        samples_close(&s);
        return;
    }
    double p50 = samples_ms(&s, 0.5), p99 = samples_ms(&s, 0.99);
    samples_close(&s);
    bool slow = p50 > 10 || p99 > 100, fast = p50 < 0.015;
    struct doctor_finding *f = doctor_add(r, slow || fast ? DOCTOR_CONSIDER : DOCTOR_FINE, "sync",
                                          "4 KiB append and fdatasync: %.3f ms p50, %.3f ms p99", p50, p99);
    if (slow) {
        doctor_advise(f, "use a faster or dedicated disk: each acknowledgement waits for this sync on a "
                         "majority of replicas");
    } else if (fast) {
        doctor_advise(f, "this is faster than a disk can sync: check that synced data survives a power loss "
                         "(it does not in memory, or in a write cache without a battery)");
    }
}

/* Runs the node's own start-up check of the data directory. Returns true if the check passes. */
static bool check_owner(struct doctor_report *r, const struct node_config *config)
{
    struct error error;
    struct env *env = env_uv_create(0);
    struct node_config node = *config;
    int status = config_identify(env, &node, &error);
    if (status == 0) {
        /* A node that must still join has no cluster id, and any id fits its empty directory. */
        const char *cluster_id = node.cluster_id[0] != 0 ? node.cluster_id : "unknown";
        status = data_dir_check(env, node.data_dir, node.node_id, cluster_id, &error);
    }
    env_destroy(env);
    if (status == 0) {
        return true;
    }

    doctor_advise(doctor_add(r, DOCTOR_CHANGE, "disk", "the node would not start with this data directory"),
                  "%s", error_describe(&error));
    return false;
}

void doctor_disk(struct doctor_report *r, const struct node_config *config)
{
    char directory[1100];
    doctor_nearest_existing(config->data_dir, directory, sizeof(directory));
    bool is_ours = check_owner(r, config);
    if (access(directory, W_OK | X_OK) != 0) {
        if (!is_ours) {
            return;
        }
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "disk", "%s: %s", directory, strerror(errno)),
                      "give the node's user write access to the directory (checked as user %u)", geteuid());
        return;
    }
    check_file_system(r, directory);
    check_free_space(r, directory);
    if (is_ours) { /* The measurement writes a file, and a rejected directory must stay untouched. */
        check_sync(r, directory);
    }
}
