/* Records what the clients of the compacted topic write and read, and verifies it without access to the
 * nodes.
 *
 * The writers never give up, so every record is stored once and has its planned outcome. The history thus
 * becomes the log as it would be without compaction. A response is verified as soon as all earlier writes are
 * acknowledged. The invariants are:
 * - A record that is read was written, at that offset and unchanged.
 * - A read_committed reader skips exactly the aborted records.
 * - A committed value is missing only if a later committed record has its key.
 * - No record is missing, or supersedes another one, before it is older than min.compaction.lag.ms.
 * - A tombstone is missing only delete.retention.ms after any replica last served a value that it deletes. In
 *   particular, no deleted key returns. A marker is missing only if it is older than delete.retention.ms.
 * - A scan that is faster than delete.retention.ms ends with the model's table.
 *
 * Memory is never freed. */
#ifndef SIM_COMPACTION_KEY_HISTORY_H
#define SIM_COMPACTION_KEY_HISTORY_H

#include "proto/batch.h"
#include "tests/sim/checkers/history.h"

#define COMPACTED_TOPIC "topic-compact" /* It has one partition. */

enum { KEY_COUNT = 64, KEY_VALUE_MAX = 1024 };

/* Times are those of a wall clock that no fault has stepped. */
struct keyed_record {
    /* The writer sets the fields of this group. */
    unsigned key;
    int value_size; /* -1 for a tombstone. */
    int64_t timestamp_ms;
    bool is_aborted;
    bool is_undecided; /* True until the writer requests the end of the record's transaction. */

    uint32_t number; /* This and the following fields are private. */
    int64_t offset;  /* -1 until the record is acknowledged or read. */
    bool is_acknowledged;
    bool is_in_doubt;                     /* A restore may have aborted its transaction. */
    bool was_read[2];                     /* While it is in doubt: as committed, and as aborted. */
    struct keyed_record *earlier, *later; /* The neighbors among the committed records of the key. */
    int64_t served_ms;                    /* The last request that returned the record, or 0. */
    int32_t served_by;
    int64_t removed_ms; /* The first response that lacked this tombstone while it was the key's last, or 0. */
};

/* One reading of the partition, from `start_offset` to its last stable offset. Zero the private fields. */
struct key_scan {
    int64_t start_offset;
    int64_t start_ms;
    bool is_final; /* If true, compaction must be complete: the scan may find only the keys' last values. */
    const struct keyed_record *table[KEY_COUNT]; /* Private: the last record that it has read of each key. */
};

/* A successful Fetch of a scan. */
struct key_response {
    struct key_scan *scan;
    int32_t node;
    int64_t request_ms, response_ms;
    int64_t from_offset, to_offset; /* The reader's position before and after it. */
    int64_t stable_offset;          /* The highest last stable offset that the scan has received. */
    struct bytes offsets;           /* The ascending offsets (int64_t) of its records and markers. */

    uint32_t record_count; /* Private: the number of records that existed when it arrived. */
    int64_t
        skew_ms; /* Private: the most by which the cluster may have overestimated a duration until then. */
    struct key_response *next;
};

struct key_history {
    /* The workload sets the fields of this group. */
    struct history *history; /* Receives the violations. */
    int64_t delete_retention_ms, min_lag_ms;
    int64_t ahead_ms,
        behind_ms;          /* The largest errors that the cluster's time has had while it was trusted. */
    int64_t deleted_offset; /* The highest offset that DeleteRecords has requested. */
    int64_t restored_producer_id; /* A restore has fenced the producers with lower ids. */
    int64_t restored_end_offset;
    int64_t site_lost_ms; /* Later requests go to a restored cluster. 0 once one of them is verified. */

    int64_t end_offset;              /* Read-only. Follows the last acknowledged record. */
    struct keyed_record **records;   /* Indexed by number. This and the following fields are private. */
    uint32_t count, acknowledged;    /* All records below the number `acknowledged` are acknowledged. */
    struct key_slot *slots;          /* Indexed by rank. */
    int64_t slot_count, linked_rank; /* The records below `linked_rank` have their neighbors. */
    struct keyed_record *last[KEY_COUNT];
    unsigned doubt_count;
    int64_t
        unlocated; /* Aborted records that may be stored below `restored_end_offset`, at unknown offsets. */
    struct key_response *oldest, *newest; /* The responses that are not verified yet. */
};

/* ---- writers ---- */

/* Adds a copy of `record` to the history and to a batch. */
struct keyed_record *key_history_write(struct key_history *h, const struct keyed_record *record,
                                       struct batch_builder *batch);
void key_history_acknowledged(struct key_history *h, struct keyed_record *r, int64_t offset);
/* Leaves the outcome of a record open, from a restore until its writer calls key_history_decided. */
void key_history_doubt(struct key_history *h, struct keyed_record *r);
/* Records the outcome that the writer has learned. An aborted record needs no acknowledgement. */
void key_history_decided(struct key_history *h, struct keyed_record *r, bool is_aborted);

/* ---- readers ---- */

/* Checks a fetched record. `is_aborted` tells whether the reader has to skip it. */
void key_history_fetched(struct key_history *h, const struct record *record, bool is_aborted);
/* Takes ownership of a response. The scan ends with the one that reaches `stable_offset`. */
void key_history_responded(struct key_history *h, const struct key_response *response);

#endif
