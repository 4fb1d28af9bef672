/* Copies the WAL's valid records to their segments. A record has one fixed place, so a replay can be repeated
 * after a crash. The recovery of each log then checks the result like any other segment. */
#ifndef STORAGE_WAL_WAL_REPLAY_H
#define STORAGE_WAL_WAL_REPLAY_H

#include "node/storage/directory/data_dir.h"
#include "node/storage/wal/wal_scan.h"
#include "proto/error.h"

struct wal_replica {
    /* Inputs. The other fields must be zero. */
    uint64_t raft_group_id;
    uint64_t incarnation;

    /* Results. The log had synced the entries up to `durable_index`, so it is corrupt if it ends earlier. */
    uint64_t durable_index;
    bool end_is_unknown; /* Frames after the log's last intact record are missing. */
    /* The last entry of the first invalid record, which may be torn. 1 if frames are missing, or else 0. */
    uint64_t lost_index;
    uint64_t doubtful_index; /* The last entry of an invalid record in a frame that may be torn, or 0. */
    bool lacks_space;    /* The replay must be repeated for this replica, whose other results are invalid. */
    uint64_t last_frame; /* Of the last intact record, or 0. */

    uint64_t invalid_frame, invalid_index; /* private from here */
    bool is_located;
    bool is_synced;         /* See segment_mark_synced. */
    uint64_t segment_index; /* Of the newest segment. */
    struct env_file *file;
    /* A record had no segment. None is created afterwards, so a repeated replay skips that record too. */
    bool has_skipped;
};

struct wal_replay {
    /* Inputs. The replay sets the scan's callbacks, and returns its results. */
    struct wal_scan scan;
    const struct data_dir *data_dir;
    struct wal_replica *replicas; /* In ascending order of their ids. Each needs an open file. */
    size_t replica_count;
    bool skips_on_full_disk; /* A lack of space sets the replica's `lacks_space` instead of being an error. */

    /* Results. */
    uint64_t bytes;
    bool has_other_records; /* A record belongs to another log or incarnation. */
    struct error error;     /* The cause of a failure, and the remedy. */
};

/* Returns 0 once the segments are synced, or an I/O error. [worker] */
int wal_replay_run(struct wal_replay *replay);

#endif
