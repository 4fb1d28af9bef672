/* Replaces neighbouring segments with one new segment, atomically (docs/decisions/0003-deletions-are-replicated.md).
 *
 *    <base>.log.new       the new batches
 *    <base>.idx.new       their index
 *    <base>.<end>.swap    the same index, renamed. This name commits the swap of the entries [base, end).
 *
 * Recovery finishes a committed swap, and deletes the files of any other. All functions block. [worker] */
#ifndef STORAGE_SEGMENT_SWAP_H
#define STORAGE_SEGMENT_SWAP_H

#include "node/storage/segment/segment.h"

struct swap {
    uint64_t base_index;
    uint64_t end_index; /* The index after the last entry that is replaced. */
};

/* Writes the path of the file that commits the swap to `out`. */
void swap_path(char out[FORMAT_PATH_MAX], const char *directory, const struct swap *swap);
/* Returns true and fills in `swap` if `name` is that of such a file. */
bool swap_name_parse(const char *name, struct swap *swap);

/* Creates the empty file for the batches of the new segment `s`. */
int swap_create(const struct segment *s, const char *directory, struct env_file **file);
/* Writes the index of `s`, and makes it and the batches in `file` durable. The log is still unchanged. */
int swap_prepare(struct segment *s, const char *directory, struct env_file *file);
/* Deletes the files of a swap that was not committed. Recovery deletes any that remain after an error. */
void swap_discard(const struct segment *s, const char *directory);
/* Commits and finishes a prepared swap. It may be retried after a transient error, unless it has set
 * s->writer.sync_failed. */
int swap_run(struct segment *s, const char *directory, const struct swap *swap);
/* Finishes or discards the swap that a crash has interrupted, if any. */
int swap_recover(struct env *env, const char *directory);

#endif
