/* Disk faults for scenarios: full disks, I/O errors and corrupt files. The scenarios use small segments and
 * small caches, so reads are served from the files. */
#ifndef CLUSTER_SUPPORT_DISK_FAULTS_H
#define CLUSTER_SUPPORT_DISK_FAULTS_H

#include "tests/cluster/support/corruption.h"
#include "tests/cluster/support/harness.h"

/* Starts a scenario with one partition, small segments and small caches. `scrubbed` enables frequent
 * scrubbing. */
struct scenario *scenario_start_files(const char *topic, uint64_t count, uint64_t rate, bool scrubbed);
/* Writes the path of `file` in the node's data directory to `out`, which must hold CORRUPTION_PATH_MAX
 * bytes. */
void scenario_data_path(struct scenario *s, unsigned node, const char *file, char *out);
void scenario_find_files(struct scenario *s, unsigned node, struct replica_files *files);
/* Runs `flotilla log verify` on a node's files and fails the test if it finds a problem. */
void scenario_verify_files(struct scenario *s, unsigned node);

/* What a node logs when it has filled a hole, and when it has caught up after a truncation. */
#define LOGGED_PATCH  "corrupt segment: patched"
#define LOGGED_REPAIR "replica is repaired"
/* Waits until the node has logged either after byte `from`. */
void scenario_wait_patch_or_repair(struct scenario *s, unsigned node, long from);

/* These fill and free the node's disk. The node must have a small, dedicated file system. */
void scenario_fill_disk(struct scenario *s, unsigned node);
void scenario_free_disk(struct scenario *s, unsigned node);

/* Preloads disk_fault.c into all nodes that start afterwards. scenario_break_disk then applies the fault
 * `how` (see disk_fault.c) to all files whose path contains `where`. Only one fault is active at a time. */
void scenario_make_disks_breakable(struct scenario *s);
void scenario_break_disk(struct scenario *s, const char *how, const char *where);
void scenario_restore_disk(struct scenario *s);

/* Minimum number of segments that the functions below need. Each of them corrupts one replica's files and
 * returns true on success. */
enum { DISK_FAULT_SEGMENTS = 4 };
bool corrupt_flip_sealed(struct replica_files *f);
bool corrupt_flip_header_of_sealed(struct replica_files *f);
bool corrupt_flip_active(struct replica_files *f);
bool corrupt_truncate_active(struct replica_files *f);
bool corrupt_truncate_sealed(struct replica_files *f);
bool corrupt_zero_active(struct replica_files *f);
bool corrupt_zero_sealed(struct replica_files *f);
bool corrupt_swap_sealed(struct replica_files *f);
bool corrupt_copy_over_sealed(struct replica_files *f);
bool corrupt_delete_sealed(struct replica_files *f);
bool corrupt_delete_active(struct replica_files *f);
bool corrupt_delete_all(struct replica_files *f);
bool corrupt_delete_indexes(struct replica_files *f);
bool corrupt_flip_indexes(struct replica_files *f);
bool corrupt_swap_indexes(struct replica_files *f);

/* Writes the path of the newest WAL file that has frames to `out`. Returns false if there is none. */
bool scenario_find_wal_file(struct scenario *s, unsigned node, char *out);
/* These functions corrupt such a file. The first two hit the frame in the middle. */
bool corrupt_flip_wal(const char *path); /* Flips a bit in a record. */
bool corrupt_truncate_wal(const char *path);
bool corrupt_delete_wal(const char *path);
bool corrupt_cut_last_frame(const char *path);

struct disk_fault {
    const char *name;
    bool (*apply)(struct replica_files *files);
    bool planned; /* True: stop the node with SIGTERM first. False: use SIGKILL. */
    bool found;   /* True if the fault loses data, which the node must log. */
};

enum { DISK_FAULT_COUNT = 18 };
extern const struct disk_fault disk_faults[DISK_FAULT_COUNT];

#endif
