/* Reads a node's files offline, for `flotilla log dump`, `flotilla log verify` and tests. It writes nothing
 * and takes no lock. On a running node it may see a partially written flush, which it reports as a torn tail
 * and not as corruption.
 *
 * The path may be a data directory, a replica's directory, the WAL's directory, a segment (.log), an index
 * (.idx), a WAL file (.wal or .wal.damaged) or a journal.
 * All findings are passed to the callbacks in file order. Callback arguments are valid only during the
 * call. */
#ifndef STORAGE_INSPECT_INSPECT_H
#define STORAGE_INSPECT_INSPECT_H

#include "node/env/env.h"
#include "node/storage/journal/journal.h"
#include "node/storage/wal/wal_format.h"
#include "proto/batch.h"
#include "proto/error.h"

struct inspect_identity {
    const char *path;
    uint32_t node_id;
    const char *cluster_id;
    uint32_t feature_level;
};

struct inspect_segment {
    const char *path;
    uint64_t raft_group_id; /* 0 if the path does not reveal it. */
    uint64_t base_index;
    int64_t base_offset; /* -1 if unknown, because the segment is empty and has no usable index. */
    uint64_t previous_term;
    uint64_t file_size; /* Includes preallocated space. */
    bool has_index;     /* True if an .idx file with a valid header exists. */
    bool index_final;   /* True if the index was finalized when the segment was rolled or closed. */
};

struct inspect_batch {
    /* For a batch in the WAL, only the group and the base index are known, and the path is the WAL file's. */
    const struct inspect_segment *segment;
    uint64_t position; /* Byte position in the segment. */
    uint64_t index;
    uint64_t term; /* Current term, from the last control batch or the segment header. */
    struct batch_header header;
    bool crc_ok;
    bool is_control;
    struct batch_control control; /* Valid if is_control and crc_ok are true. */
    const unsigned char *bytes;   /* The batch, header.size bytes long. */
};

struct inspect_index_entry {
    const char *path;
    uint64_t position; /* Byte position in the segment. */
    uint64_t index;
    int64_t offset;
    uint64_t term; /* Term of the preceding entry. */
    /* Greatest timestamp in the segment before `position`; -1 if there is none. */
    int64_t max_timestamp_ms;
};

struct inspect_journal {
    const char *path;
    /* Path of an identical copy that was already reported; NULL if this file's records follow. */
    const char *same_as;
};

enum inspect_journal_type {
    INSPECT_JOURNAL_HARD_STATE = 1,
    INSPECT_JOURNAL_SNAPSHOT = 2,
    INSPECT_JOURNAL_DURABLE_INDEX = 3,
    INSPECT_JOURNAL_CORRUPT = 4,
    INSPECT_JOURNAL_DELETE = 5,
    INSPECT_JOURNAL_FETCHED = 6,
    INSPECT_JOURNAL_COMMIT = 7,
    INSPECT_JOURNAL_MARK = 8,
    INSPECT_JOURNAL_CLEANING = 9,
    INSPECT_JOURNAL_INCARNATION = 10,
    INSPECT_JOURNAL_WAL = 11,
    INSPECT_JOURNAL_MEMBERS = 12,
    INSPECT_JOURNAL_SCRUB = 13,
    INSPECT_JOURNAL_DOUBT = 14,
    INSPECT_JOURNAL_CUT = 15,
    INSPECT_JOURNAL_CORRUPTION_TIME = 16,
    INSPECT_JOURNAL_HOLDING = 17,
    INSPECT_JOURNAL_ERASURE_TIME = 18,
};

struct inspect_journal_record {
    const char *path;
    uint64_t position; /* Byte position of the frame that contains the record. */
    uint64_t frame;    /* Number of that frame. */
    enum inspect_journal_type type;
    uint64_t raft_group_id;
    uint64_t term, vote;             /* Set in HARD_STATE records. */
    uint64_t recorded_durable_index; /* Set in DURABLE_INDEX records. */
    bool corrupt;                    /* Set in CORRUPT records: the replica still needs repair. */
    bool wiped;                      /* Set in CORRUPT records: the disk was replaced. */
    /* Set in CORRUPT records: the term of the log's last entry before the corruption. */
    uint64_t known_end_term;
    /* Set in CORRUPT records: the index of that last entry, or 0 if unknown. */
    uint64_t known_end_index;
    bool is_frozen;        /* Set in CORRUPT records: nothing was appended after the corruption. */
    uint64_t fetched_from; /* Set in FETCHED records: the first index that a catch-up fetched, or 0. */
    uint64_t doubt_term, doubt_index, synced_index; /* Set in DOUBT records. */
    uint64_t commit_index, commit_term;             /* Set in COMMIT records. */
    const char *mark;                               /* Set in MARK records: the name of the mark. */
    const unsigned char *snapshot;                  /* Set in SNAPSHOT records: a packed SnapshotRecord. */
    size_t snapshot_size;
    int64_t cleaned_offset, horizon_offset, purged_offset; /* Set in CLEANING records. */
    uint64_t wal_incarnation;                              /* Set in INCARNATION records. */
    struct journal_wal wal;                                /* Set in WAL records, which have no group. */
    struct journal_members members;                        /* Set in MEMBERS records. */
};

enum inspect_severity {
    INSPECT_NOTE,       /* A harmless problem, such as a torn tail or an index that the node will rebuild. */
    INSPECT_CORRUPTION, /* Data that was written is wrong or missing. */
};

struct inspect_problem {
    enum inspect_severity severity;
    const char *path;
    uint64_t position;
    const char *message;
};

/* Any callback may be NULL. */
struct inspect_callbacks {
    void (*identity)(void *data, const struct inspect_identity *identity);
    /* Called before the segment's batches. */
    void (*segment)(void *data, const struct inspect_segment *segment);
    void (*batch)(void *data, const struct inspect_batch *batch);
    /* Called for each record. Setting this callback decompresses every data batch with a valid CRC. */
    void (*record)(void *data, const struct inspect_batch *batch, const struct record *record);
    void (*index_entry)(void *data, const struct inspect_index_entry *entry);
    /* Called before the file's records. */
    void (*journal)(void *data, const struct inspect_journal *journal);
    void (*journal_record)(void *data, const struct inspect_journal_record *record);
    /* Each is called before the parts that it contains: a file has frames, and a record has batches. In a
     * data directory, only the records that a replay would use are reported, together with their files and
     * frames. */
    void (*wal_file)(void *data, const char *path);
    void (*wal_frame)(void *data, const struct wal_frame *frame);
    void (*wal_record)(void *data, const struct wal_record *record, bool crc_ok);
    void (*problem)(void *data, const struct inspect_problem *problem);
};

struct inspect_summary {
    uint64_t segments;
    uint64_t batches;
    uint64_t control_batches;
    uint64_t records; /* Sum of the record counts in the batch headers. */
    uint64_t bytes;   /* Total size of the valid batches and journal frames. */
    uint64_t journal_records;
    uint64_t wal_records; /* Their batches are not counted above, because a segment may have them too. */
    uint64_t notes;
    uint64_t corruptions;
};

/* Inspects the path, blocking. Returns 0 if all files could be read, even if `summary` counts problems.
 * Otherwise returns an error such as ERR_NOT_FOUND, ERR_PERMISSION, or
 * ERR_INVALID_ARGUMENT for a path that is not a Flotilla file or directory. */
int inspect_path(struct env *env, const char *path, const struct inspect_callbacks *callbacks, void *data,
                 struct inspect_summary *summary, struct error *error);
/* Returns false only if the journal of a core's directory shows that no replica can have entries in the WAL.
 * It blocks. */
bool inspect_wal_is_needed(struct env *env, const char *directory);
/* Returns a name such as "hard_state". */
const char *inspect_journal_type_name(enum inspect_journal_type type);

#endif
