/* A log's ordered file operations, and the worker function that executes one flush of them. Contiguous writes
 * are combined into one system call and followed by one sync per file. */
#ifndef STORAGE_LOG_FLUSH_H
#define STORAGE_LOG_FLUSH_H

#include "node/base/buf.h"
#include "node/storage/log/log.h"
#include "node/storage/segment/segment.h"

enum operation_kind {
    OPERATION_WRITE,    /* Writes batches at a position in a segment. */
    OPERATION_CREATE,   /* Creates a segment's files. */
    OPERATION_SEAL,     /* Seals a segment at its current size and finalizes its index. */
    OPERATION_TRUNCATE, /* Truncates a segment. */
    OPERATION_REMOVE,   /* Removes a segment's files. */
    OPERATION_SWAP,     /* Replaces the files of some segments with the prepared ones of a new segment. */
    OPERATION_FENCE,    /* Syncs the earlier writes and ends the flush (log_wal_push_fence). */
};

struct log_operation {
    struct list node;
    enum operation_kind kind;
    struct segment *segment; /* Holds one reference. */
    /* For WRITE, the position of the first slice. For SEAL and TRUNCATE, the file size. */
    uint64_t position;
    uint64_t bytes;   /* For WRITE, the total size of the slices. */
    uint64_t bulk_bytes; /* The part of `bytes` in large entries, other than state entries. */
    uint64_t limit;   /* For WRITE, the segment size limit, which caps preallocation. */
    bool drop_behind; /* For WRITE, true to evict older data from the page cache afterwards. */
    /* The journal sequence that must be durable before the operation starts. */
    uint64_t journal_sequence;
    uint64_t wal_frame; /* The WAL frame that has the operation, or 0. */
    /* True if later appends may become durable before this change of the files has run. */
    bool is_background;
    bool is_logged; /* True once the operation has entered log_wal.logged. */
    bool is_reset;  /* For REMOVE, true if a reset removes all segments. */
    bool is_skipped; /* True if the operation does not run, because a reset would undo it. */
    /* The next two fields are accessed only on the loop. Truncating the log may lower them. */
    uint64_t last_index;        /* For WRITE, the last index that the operation makes durable. */
    uint64_t written_end;       /* For WRITE, the segment's readable size after the operation. */
    struct log_append_req *req; /* The request that completes with this operation, or NULL. */
    struct bytes image;         /* For SEAL, the last records of the index. */
    uint64_t swap_end_index;    /* For SWAP, the index after the replaced entries. */
    unsigned n;
    unsigned capacity;
    struct slice slices[]; /* For WRITE, the batches. */
};

/* Creates an operation that can hold `capacity` slices and takes a reference to `segment`. */
struct log_operation *operation_create(enum operation_kind kind, struct segment *segment, unsigned capacity);
void operation_destroy(struct log_operation *op); /* Drops references, so it must be called on the loop. */

/* The bytes that were written to a segment since its last sync. */
struct unsynced_range {
    struct segment *segment; /* NULL if there are none. Its file is open. */
    uint64_t begin, end;
    bool drop_behind; /* Copied from the last operation. */
};

struct flush {
    struct env *env; /* The fields before `status` are inputs. */
    const char *directory;
    struct list operations;
    bool syncs;                     /* If false, the last writes are left unsynced. */
    bool adds_zeros;                /* True if more small flushes are expected (see segment_file_zeros). */
    struct unsynced_range unsynced; /* Carries over from flush to flush. */
    /* True if the directory must be created with the next segment. Cleared once it exists. */
    bool directory_missing;
    struct segment *active;     /* The log's last segment, or NULL. Holds one reference. */
    struct bytes index_records; /* To be appended to its index after the sync. */
    bool may_mark;              /* False if a queued operation may be half done (see segment_mark_synced). */
    bool is_marked;             /* True if that marker is known to exist. Carries over. */
    /* The oldest segment, for segment/oldest.h, or zeros; and the base index in that file, which carries
     * over. */
    struct segment_header oldest;
    uint64_t noted_oldest;
    struct kept_page *kept_page; /* NULL until the first small flush with `adds_zeros`. The log frees it. */
    int status;    /* 0, or the error that stopped the flush. This and the following fields are results. */
    unsigned done; /* Number of operations, from the first, that are complete. */
    bool is_indexed; /* True if `index_records` were written. */
    uint64_t bytes;
    uint64_t write_ns;
    uint64_t sync_ns;
    bool sync_failed;
};

/* Returns true if the error is transient and the flush may be retried. A failed sync is never retried, even
 * for ENOSPC, because the kernel may have dropped the dirty pages. */
bool flush_can_retry(const struct flush *r, int status);
/* Executes the operations and stores the results in `r`. [worker] */
void flush_run(struct flush *r);

#endif
