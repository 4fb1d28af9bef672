/* One segment: a file of complete batches and its sparse index.
 *
 * The fields of `struct segment` belong to the loop and include submitted batches that are not written yet.
 * The exception is `writer`, which belongs to the worker while the log's single flush runs. Only the writer
 * keeps a descriptor open; each read opens its own. */
#ifndef STORAGE_SEGMENT_SEGMENT_H
#define STORAGE_SEGMENT_SEGMENT_H

#include "node/base/list.h"
#include "node/env/env.h"
#include "node/storage/format.h"
#include "node/storage/segment/aborts.h"
#include "node/storage/segment/index.h"

struct segment_writer {
    struct env_file *file; /* NULL if the file is not open. */
    uint64_t allocated;    /* File size, including preallocated space. */
    uint64_t zeroed_end;   /* End of the zeros that were written after the records. */
    uint64_t step;         /* Size of the next preallocation. */
    uint64_t last_step_ns;
    bool has_full_step; /* True if no limit has reduced the last preallocation. */
    bool sync_failed;   /* True if the last error came from a sync. */
    /* True if the directory must be synced before the segment's data counts as durable. */
    bool directory_unsynced;
    bool parent_unsynced; /* The same for the directory's parent. */
};

/* Where a segment's batches are on disk. The value only ever moves down this list (see swap.h). */
enum segment_place {
    SEGMENT_SWAPPING, /* The file may still have its temporary name. */
    SEGMENT_IN_PLACE,
    SEGMENT_REPLACED, /* The name may already belong to the segment that replaces this one. */
};

/* The valid part of a segment's trace index (trace/trace_file.h). */
struct trace_extent {
    struct log_position end; /* After the last batch that it covers. */
    uint64_t file_bytes;
    uint32_t crc; /* Of the last block. */
};

struct segment {
    struct list node;             /* Links the segment into the log's list, sorted by base index. */
    struct segment_header header; /* Immutable. */
    struct log_position end;      /* Log position after the last submitted batch. */
    struct segment_index index;
    struct segment_aborts aborts;
    struct segment_fingerprint fingerprint;
    struct trace_extent trace; /* All zeros until the file has been checked. */
    uint64_t written;          /* Number of bytes written to the file. */
    /* Monotonic time of the last append of records, or of the log's opening if that was later. */
    uint64_t appended_ns;
    enum segment_place place;
    struct segment_writer writer;
    struct env *env;     /* private */
    unsigned references; /* private */
};

/* Creates an empty segment with one reference, without accessing any file. [worker] */
struct segment *segment_create(struct env *env, const struct segment_header *header);
struct segment *segment_ref(struct segment *s);
void segment_unref(struct segment *s); /* Closes the file when the last reference is dropped. */
struct log_position segment_begin(const struct segment *s);
/* Updates the index, the fingerprint and the aborted transactions for the batch that starts at `before`.
 * Batches must be passed in order. `bytes` is the complete batch, or NULL if it was not read. */
void segment_note_batch(struct segment *s, const struct log_position *before,
                        const struct batch_header *header, const void *bytes);
/* Updates the same state after the batches from `position` on were removed. `end` must already be that
 * position. */
void segment_note_truncation(struct segment *s, uint64_t position);
/* Returns true if the segment's header can be derived from its name, because a new log begins with it. */
bool segment_is_the_very_first(const struct segment *s);
/* Closes the file that was opened for writing, if any. It must be synced, and no flush may be running. */
void segment_writer_close(struct segment *s);
static inline bool segment_is_empty(const struct segment *s)
{
    return s->end.position == 0;
}

/* ---- file operations [worker] ---- */

/* Writes an index file that has only a header. */
int segment_write_header(struct segment *s, const char *directory, bool syncs);
/* Appends records to the index file, and syncs it if `syncs` is true. The batches that they describe must be
 * synced. */
int segment_append_index(struct segment *s, const char *directory, const struct bytes *records, bool syncs);
/* Removes the index records beyond the byte position `size`, durably. */
int segment_truncate_index(struct segment *s, const char *directory, uint64_t size);
/* Like index_file_narrow. It has no effect if the index file cannot be read. */
void segment_search_index(const struct segment *s, const char *directory, struct index_key key,
                          uint64_t limit, struct index_span *span);
/* Creates or removes the marker which states that all creations, truncations, renames and removals of the
 * directory's segments are durable. It needs no sync: the page cache survives a killed process, and after a
 * power failure, everything that is visible is durable. */
int segment_mark_synced(struct env *env, const char *directory, bool is_synced);
/* Removes that marker and the one of a clean shutdown, before the files of a closed log are changed. */
int segment_distrust(struct env *env, const char *directory);
/* Creates the directory for the segment, unless it exists. It becomes durable with the segment's files. */
int segment_make_directory(struct segment *s, const char *directory);
/* Creates the segment's files and makes their directory entries durable. For a log's very first segment, the
 * directory sync is left to segment_file_sync. May be retried after ERR_NO_SPACE. */
int segment_file_create(struct segment *s, const char *directory);
/* Makes the written data durable, and also the file's directory entry if necessary. */
int segment_file_sync(struct segment *s, const char *directory);
/* Opens an existing segment file for writing. */
int segment_file_open(struct segment *s, const char *directory);
/* Preallocates space up to at least `end`. No more than necessary is allocated beyond `limit`. */
int segment_file_reserve(struct segment *s, uint64_t end, uint64_t limit);
/* Returns how many zeros the caller must write after the records that end at `end`. The first write to
 * preallocated space also updates the file's metadata, which doubles the sync time on a journaling file
 * system. Writing zeros ahead spreads that cost over many small writes. */
uint64_t segment_file_zeros(struct segment *s, uint64_t end);
/* Evicts old data from the page cache after the range [begin, end) was synced (decision 2). About as many
 * bytes are evicted as were written, and the last few MiB of the file stay cached. */
void segment_file_drop_behind(struct segment *s, uint64_t begin, uint64_t end);
/* Truncates the file to `size`, appends `image` (see segment_finish_index) to the index, and closes the
 * writer. The batches must be synced. Recovery repeats whatever a crash undoes. */
int segment_file_seal(struct segment *s, const char *directory, uint64_t size, const struct bytes *image);
/* Releases preallocated space and writes the index, without syncing. Called when the log closes. */
int segment_file_close_clean(struct segment *s, const char *directory, const struct bytes *image);
/* Truncates the file to `size`, and its index likewise, and syncs both. */
int segment_file_truncate(struct segment *s, const char *directory, uint64_t size);
int segment_file_remove(struct segment *s, const char *directory);
/* Removes the trace index. A failure is harmless, because the file is checked before each use. */
void segment_remove_trace(const struct segment *s, const char *directory);
/* Opens the file with a segment's batches for reading, and writes its name to `path`. If `is_swapping` is
 * true, the temporary name is tried first. */
int segment_open_batches(struct env *env, const char *directory, uint64_t base_index, bool is_swapping,
                         char path[FORMAT_PATH_MAX], struct env_file **file);
/* Opens the segment file for reading. The caller closes it before its job ends, so reads never hold more
 * descriptors than there are threads. `place` is s->place, which a worker must not read itself. */
int segment_file_open_reader(const struct segment *s, enum segment_place place, const char *directory,
                             struct env_file **file);

/* ---- the index ---- */

/* Returns the span of the index around `key`. It blocks on a few small reads of the index file, unless the
 * key is near the end of the log. */
struct index_span segment_find(const struct segment *s, const char *directory, struct index_key key);
/* Encodes the records that the index file lacks up to `checkpoint`, of which the caller sets the position and
 * the fingerprint. They count as stored from now on. */
void segment_checkpoint_index(struct segment *s, struct index_record checkpoint, struct bytes *records);
/* Does the same for the segment's end, and repeats all aborts, so that recovery finds them together. */
void segment_finish_index(struct segment *s, struct bytes *records);

#endif
