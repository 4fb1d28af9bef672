/* Declarations shared by the journal*.c files. */
#ifndef STORAGE_JOURNAL_JOURNAL_INTERNAL_H
#define STORAGE_JOURNAL_JOURNAL_INTERNAL_H

#include "node/base/id_map.h"
#include "node/storage/journal/journal.h"
#include "node/storage/journal/journal_doubt.h"
#include "node/storage/journal/journal_format.h"
#include "node/storage/journal/journal_reports.h"
#include "node/storage/pages.h"

struct journal_entry {
    uint64_t raft_group_id;
    struct journal_group state; /* Holds a reference to its snapshot. */
    struct journal_doubt doubt;
    struct journal_cut cut;
    struct journal_holding holding;
    struct list node; /* Link in journal.groups. */
};

/* One of the two identical journal files. */
struct journal_copy {
    struct journal *journal;
    char *path;
    char *new_path;
    /* NULL if the file must be created. During a flush, a worker owns this and the following fields. */
    struct env_file *file;
    uint64_t allocated;
    int status;
    bool needs_rewrite; /* True if a sync failed with ENOSPC, which leaves the file's contents unknown. */
    struct env_work job;
};

/* One flush, as passed to the workers. */
struct journal_flush {
    bool compacts;      /* True if the entire state is written to new files instead of being appended. */
    struct bytes image; /* The bytes to write. */
    unsigned frames;    /* Number of frames in `image`. */
    uint64_t position;
    uint64_t sequence; /* The sequence number that is durable after this flush. */
    unsigned jobs;     /* Number of running worker jobs. */
    int status;
};

struct journal {
    struct journal_options options;
    char *directory;
    struct journal_copy copies[JOURNAL_COPIES];
    uint64_t id;                /* See struct journal_header. */
    uint64_t position;          /* End of the valid frames in the file. */
    struct last_page last_page; /* It ends at `position`. */
    uint64_t next_frame_number;
    struct list groups; /* In the order of their creation. */
    struct id_map groups_by_id;
    struct journal_wal wal;
    struct journal_scrub scrub;
    int64_t corruption_ms, erased_ms;
    uint64_t live_bytes; /* Size that a compacted file would have. */
    /* After a compaction failed for lack of space, the file size at which to retry; otherwise 0. */
    uint64_t compact_after;
    /* True if the next flush must write new files, because they name another owner or may differ. */
    bool outdated;
    uint64_t rewrite_sequence;   /* The flush of this record writes new files too; see journal_rewrite. */
    uint64_t rewritten_sequence; /* The last one that a flush has written to new files. */

    uint64_t sequence;
    uint64_t durable;
    struct bytes pending;  /* Records that wait for the next flush. */
    struct bytes flushing; /* Records of the running flush. */
    struct journal_flush flush;
    bool urgent; /* True if a pending record is not lazy. */
    bool no_space;
    bool retry_waits;
    int status;          /* 0, or the error that failed the journal. */
    struct list waiting; /* Queue of struct journal_wait, sorted by sequence. */
    struct env_task task;
    bool is_staggered; /* Lazy flushes start at `slot_ns` before each full second (stagger.h). */
    uint64_t slot_ns;
    struct env_timer timer; /* Triggers the flush of lazy records, or a retry. */

    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

/* ---- journal.c ---- */
/* Applies the record in memory and queues it for the next flush, which a lazy record does not start. Returns
 * its sequence number. */
uint64_t journal_put(struct journal *j, const struct journal_record *record, bool lazy);

/* ---- journal_state.c ---- */
void journal_apply(struct journal *j, const struct journal_record *record);
/* Encodes groups, starting with `node`, until `out` holds `enough` bytes. Returns the next group to encode,
 * or &j->groups if all are done. */
const struct list *journal_encode_groups(const struct journal *j, const struct list *node, size_t enough,
                                         struct bytes *out);
void journal_cleaning_encode(unsigned char payload[JOURNAL_CLEANING_SIZE], struct log_cleaning cleaning);
/* Returns the record of `wal`, whose payload is stored in `payload`. */
struct journal_record journal_wal_record(unsigned char payload[JOURNAL_WAL_SIZE],
                                         const struct journal_wal *wal);
void journal_free_state(struct journal *j);

/* ---- journal_open.c ---- */
int journal_recover(struct journal *j, struct error *error);
/* Replaces both copies with `image`. If the disk is full, both stay unchanged. [worker] */
int journal_write_new(struct journal *j, const struct bytes *image);

#endif
