/* The replicated state of a partition's removals, and its encodings in state entries and in the snapshot
 * (docs/reference/disk-format.md). All functions are pure. */
#ifndef PARTITION_REMOVAL_REMOVAL_STATE_H
#define PARTITION_REMOVAL_REMOVAL_STATE_H

#include "node/partition/removal/offset_set.h"
#include "proto/bytes.h"

/* A value that the leader stores with its removals, such as the offset up to which it has enforced limits. */
enum { REMOVAL_MARK_MAX = 64 };
struct removal_mark {
    size_t size; /* 0 if none was ever set. */
    unsigned char bytes[REMOVAL_MARK_MAX];
};

/* A zeroed state belongs to a partition without removals. */
struct removal_state {
    struct offset_set removed;
    struct offset_set silent; /* See partition_note_silent. */
    struct removal_mark mark;
    int64_t erased_end; /* The offset after the highest erased one, or 0. */
    /* Both describe the removals since the last RECLAIM command. */
    uint64_t unreclaimed;
    struct offset_set erased;
};

void removal_state_clear(struct removal_state *s);

enum { REMOVAL_ENTRY_RUNS_MAX = 8192 };

/* Appends an entry with the first runs of `runs`, and returns the end of the last one, or INT64_MAX if the
 * entry has all of them. Only then does it have `mark` and `erased` too, which may be NULL. */
int64_t removal_entry_encode(const struct offset_set *runs, const struct removal_mark *mark,
                             const struct offset_set *erased, struct bytes *out);
/* Ends that entry with the first runs of `silent`, and returns their end likewise. With `replaces`, they
 * replace the state's silent offsets instead of joining them. */
int64_t removal_entry_add_silent(const struct offset_set *silent, bool replaces, struct bytes *out);
/* Applies an entry, without its offsets below `start_offset`. Calls `added`, unless it is NULL, for each run
 * of offsets that it has just added. Returns 0 or ERR_CORRUPT. */
int removal_state_apply(struct removal_state *s, const void *entry, size_t size, int64_t start_offset,
                        void (*added)(void *data, struct offset_run run), void *data);
void removal_state_apply_reclaim(struct removal_state *s);
/* Evicts the runs below a new log start offset. One that reaches it stays, because a batch can span it. */
void removal_state_apply_start(struct removal_state *s, int64_t start_offset);

/* Appends nothing for a zeroed state. */
void removal_state_encode(const struct removal_state *s, struct bytes *out);
/* Replaces the state. Returns 0 or ERR_CORRUPT. */
int removal_state_decode(struct removal_state *s, const void *data, size_t size);

#endif
