/* Makes local logs equal to the groups of a catalog, and then turns them into replicas.
 *
 * The filler keeps no state of its own. It compares each log's end with the archive as Raft compares a
 * follower's with its leader's, so it continues after a crash, and follows a catalog from cut to cut. A log
 * that does not fit starts over. No Raft group may run on these logs meanwhile. All functions and callbacks
 * run on the event loop, and no callback runs from inside the submitting call. */
#ifndef ARCHIVE_RESTORE_FILLER_H
#define ARCHIVE_RESTORE_FILLER_H

#include "node/archive/catalog/catalog.h"
#include "node/base/node_set.h"

struct filler;

struct filler_options {
    struct env *env;
    struct logger *logger;
    struct bucket *bucket;
    struct flusher *flusher;
    struct disk_reserve *reserve; /* May be NULL. */
    struct journal *journal;      /* The journal with which the replicas will run. */
    const char *directory;        /* Copied. Each log is in a subdirectory, as under <data>/groups. */
    uint32_t node_id;
};

struct filler *filler_create(const struct filler_options *options);
/* Abandons the operation in progress without its callback, closes the logs, and calls `closed`. */
void filler_close(struct filler *f, void (*closed)(void *data), void *data);

struct fill_target {
    const struct catalog_group *group; /* Must be whole. The local log has its id. */
    uint64_t segment_bytes;
    struct node_set voters; /* Only for filler_seal. */
    uint64_t term_distance; /* Only for filler_seal, which adds it to the seal's term after a loss. */
    bool is_left_out; /* Nothing is downloaded. The replica has only the remote records, and the same end. */
};

struct fill_result {
    struct error error; /* None, an error of bucket.h, or one of the disk, such as ERR_NO_SPACE. */
    uint64_t bad_cut;   /* If an object caused the error, the number in its name; otherwise 0. */
};
typedef void (*filler_cb)(void *data, const struct fill_result *result);

/* Downloads what the logs lack, trims them, and erases the directory's other logs. The result is durable when
 * `cb` runs. `targets` is copied, and their groups must stay unchanged until then. Only one operation may be
 * in progress, and it may be repeated after a failure. */
void filler_fill(struct filler *f, const struct fill_target *targets, size_t count, filler_cb cb, void *data);
/* Completes logs that filler_fill has just filled with the same targets. It appends a configuration of the
 * voters in a much higher term, as a takeover does (decision 14), and records the hard state. All nodes
 * produce the same entry. A later filler_fill undoes it. */
void filler_seal(struct filler *f, const struct fill_target *targets, size_t count, filler_cb cb, void *data);
/* Like filler_seal, but needs no fill. It makes a replica with none of the archived entries, whose snapshot
 * has this state and lies beyond the end of `target->group`. `state` is copied. */
void filler_seal_snapshot(struct filler *f, const struct fill_target *target, const void *state, size_t size,
                          filler_cb cb, void *data);

/* Makes the operation that has just begun succeed without the logs that need a damaged object. */
void filler_skip_damage(struct filler *f);
/* Makes the operation that has just begun treat its logs as the last copy. It erases an intact one only if
 * `may_erase`, which receives the operation's data, returns true, and after it has read all of the
 * replacement. If `may_erase` returns false, the operation fails with ERR_IN_USE. */
void filler_protect(struct filler *f, bool (*may_erase)(void *data, uint64_t raft_group_id));
/* Writes the ids of at most `capacity` logs that the last operation has skipped, and returns how many. */
size_t filler_skipped(const struct filler *f, uint64_t *ids, size_t capacity);

/* The sizes of the current or last filler_fill, including what the logs had before. */
struct fill_progress {
    uint64_t done_bytes, total_bytes;
};
struct fill_progress filler_progress(const struct filler *f);

#endif
