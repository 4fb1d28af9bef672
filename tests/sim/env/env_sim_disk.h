/* The simulated file system. `struct sim_disk` is a tree of inodes. Each inode has a live state, which
 * processes see, and a durable state, which survives a power loss.
 *
 * A write, truncation or allocation changes the live state and is added to the inode's dirty list. A sync
 * applies the dirty list to the durable state. A power loss applies random parts of the list and then resets
 * the live state to the durable one. Directory entries work in the same way, with one list of changes per
 * disk. */
#ifndef SIM_ENV_ENV_SIM_DISK_H
#define SIM_ENV_ENV_SIM_DISK_H

#include "node/base/list.h"
#include "tests/sim/env/env_sim_content.h"
#include "tests/sim/env/env_sim_internal.h"
#include "tests/sim/env/unreadable_pages.h"

struct sim_inode;

struct sim_entry {
    char *name;
    struct sim_inode *inode; /* The entry holds one reference. */
};

struct sim_entries {
    struct sim_entry *items; /* Sorted by name. */
    size_t count;
};

struct sim_inode {
    struct sim_disk *disk;
    unsigned references; /* Held by directory entries, open files and unsynced changes. */
    bool directory;
    bool locked;
    /* True after a failed sync: `durable` may differ from `live` although nothing is dirty. */
    bool diverged;
    uint64_t promised_change; /* The last change that a successful sync covers once its job has ended. */

    struct content live; /* The two states of a regular file. */
    struct content durable;
    struct list dirty;  /* List of struct dirty, oldest first. */
    uint64_t dirty_end; /* No dirty write extends beyond this position. */
    struct unreadable_pages unreadable;
    uint64_t partial_writes;

    struct sim_entries live_entries; /* The two states of a directory. */
    struct sim_entries durable_entries;
};

struct sim_disk {
    struct sim *sim;
    struct sim_inode *root;
    struct list changes;  /* List of struct change: unsynced directory changes, oldest first. */
    uint64_t last_change; /* Sequence number of the newest change to a file or directory. */
    struct sim_range {
        uint64_t from, to;
    } * undone;
    unsigned undone_count;
    uint64_t capacity;
    bool is_thin;
    uint64_t full_ns; /* When it last returned ERR_NO_SPACE, or 0. */
    uint64_t evicted_bytes, read_bytes;
    uint64_t used; /* Total live size of all files, in bytes. */
    uint64_t sync_min_ns;
    uint64_t sync_max_ns;
    bool is_serial;
    uint64_t busy_until_ns; /* On a serial disk, the end of the last sync. */
    uint64_t sync_count;
    /* The files whose next syncs fail or stall. They hold no reference, and may be NULL. */
    struct sim_inode *failing_file, *stalling_file;
    uint64_t stall_ns;
    uint64_t read_ns;
    unsigned failing_syncs; /* This and the following rates are per million operations. */
    unsigned failing_writes;
    unsigned failing_reads;
    unsigned corrupt_reads;
};

struct sim_inode *sim_inode_create(struct sim_disk *disk, bool directory);
struct sim_inode *sim_inode_ref(struct sim_inode *inode);
void sim_inode_unref(struct sim_inode *inode);
struct sim_inode *sim_entries_find(const struct sim_entries *entries, const char *name);

/* These modify a file's live content. They return 0, or ERR_NO_SPACE if the disk is full. */
int sim_inode_write(struct sim_inode *inode, const void *data, size_t size, uint64_t position);
int sim_inode_allocate(struct sim_inode *inode, uint64_t end);
int sim_inode_truncate(struct sim_inode *inode, uint64_t size);
/* Makes the file's changes durable up to sequence number `change`. */
void sim_inode_sync(struct sim_inode *inode, uint64_t change);
/* Applies random parts of the dirty list and discards the rest, as a power loss or a failed sync does. */
void sim_inode_sync_torn(struct sim_inode *inode);
/* Overwrites bytes in both the live and the durable content, without a write by any process. */
void sim_inode_corrupt(struct sim_inode *inode, const void *data, size_t size, uint64_t position);

/* Sets a directory entry, or removes it if `inode` is NULL. */
void sim_dir_set(struct sim_inode *directory, const char *name, struct sim_inode *inode);
void sim_dir_move(struct sim_inode *from, const char *from_name, struct sim_inode *to, const char *to_name);
void sim_dir_make_durable(struct sim_inode *directory, uint64_t change);

/* Marks the changes with sequence numbers in (from, to] to be dropped by the imminent power loss. */
void sim_disk_undo(struct sim_disk *disk, uint64_t from, uint64_t to);

/* Returns the number of writes that kept a part of a page of the file. Linux would have read that page first,
 * unless it was cached. The file must exist. */
uint64_t sim_disk_partial_writes(const struct sim_host *host, const char *path);

int sim_disk_reject(struct sim_disk *disk); /* Notes that the disk is full, and returns ERR_NO_SPACE. */
bool sim_disk_fails(struct sim_disk *disk, unsigned per_million);

#endif
