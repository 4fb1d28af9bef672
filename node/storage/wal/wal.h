/* The node's write-ahead log (docs/internals/wal.md). Small appends of all logs become durable here with one
 * write and one sync, as in BookKeeper's journal and TiKV's raft-engine. The logs write the same bytes to
 * their segments later. Only recovery reads the WAL.
 *
 * A *record* is a range of bytes of one segment file, and a *frame* holds the records of one sync. A log
 * *pins* the oldest frame that has bytes which its segment has not synced. The WAL reuses the files before
 * the oldest pin. To move a pin, it asks the log for a *checkpoint*, or to *relog* those bytes in a new
 * frame.
 *
 * A record is valid only while the journal has its *incarnation*. A log *fences* its records, by clearing the
 * incarnation, before it removes entries that they contain.
 *
 * A log must always be able to sync its own segment instead. It does so whenever the WAL is unavailable,
 * which is also the back-pressure when checkpoints fall behind.
 *
 * All functions and callbacks run on the event loop. */
#ifndef STORAGE_WAL_WAL_H
#define STORAGE_WAL_WAL_H

#include "node/storage/directory/data_dir.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/journal/journal.h"
#include "node/storage/wal/wal_format.h"
#include "proto/error.h"

struct wal;
struct wal_shared;

enum { WAL_AGE_SYNCS = 150 }; /* The syncs that age may cause on a host in each `checkpoint_ms`. */

struct wal_options {
    struct env *env;
    struct logger *logger;
    struct data_dir *data_dir;
    struct journal *journal;
    struct disk_reserve *reserve; /* May be NULL. */
    uint64_t bytes;               /* Limit on the size of all files. With 0, the WAL is only replayed. */
    uint64_t checkpoint_ms;       /* Age from which unsynced records cause a checkpoint. */
    unsigned replay_files;        /* Number of segment files that the replay may keep open; at least 1. */
    /* If not NULL, the files are regions of the host's shared file (wal_shared.h). Core 0 must have it
     * whenever other cores run. */
    struct wal_shared *shared;
    uint32_t core;
    /* Called at most once, when a write or sync has failed permanently. The node must stop. */
    void (*failed)(void *data, int status);
    void *data;
};

/* Copies the records that an earlier process left to their segments, and syncs those. It blocks, and must
 * precede the opening of any log. Corruption is not an error: it is logged, and the journal is updated so
 * that each affected log opens as corrupt. After an I/O error, `error` gives the cause and the remedy, and
 * the WAL is unchanged. A full disk is not an error either: the records that lack space wait for wal_restore.
 */
int wal_open(const struct wal_options *options, struct wal **wal, struct error *error);
/* Deletes the files unless a failed log still needs them, frees the WAL, and calls `cb`. All logs must be
 * closed, and the journal must stay open until `cb`. */
void wal_close(struct wal *w, void (*cb)(void *data), void *data);

struct wal_stats {
    struct histogram sync_ns; /* The write and the sync of each frame. */
    uint64_t records;
    uint64_t bytes; /* Includes the frames' directories and padding. */
    uint64_t relogged_bytes;
    uint64_t checkpoints; /* Requests to sync a segment. */
    uint64_t used_bytes;  /* Size of the files that cannot be reused yet. */
    uint64_t limit_bytes;
};
const struct wal_stats *wal_stats(const struct wal *w);

const char *wal_directory(const struct wal *w);
/* Returns true if the replay at this start has found the files damaged. */
bool wal_was_damaged(const struct wal *w);
/* Returns true until the files of the previous process are removed, or renamed to `*.wal.damaged`. */
bool wal_may_set_aside(const struct wal *w);

/* Retires all present files, because a reused one keeps its former frames. The writer continues in a new
 * file, and each retired one is removed once its pins have been released at the usual pace. */
void wal_erase(struct wal *w);
/* Returns true if no retired file remains, and none of an earlier process. */
bool wal_is_erased(const struct wal *w);

/* ---- appending ---- */

enum { WAL_CLIENT_RECORDS = 8 }; /* The limit on the records of one client in a frame. */

struct wal_client;
struct wal_client_callbacks {
    /* The client may add records to the next frame. If the WAL has become unavailable, it must not. */
    void (*collect)(struct wal_client *client);
    /* Reports the result for the client's records. After a transient error (io_error.h), the client syncs
     * the bytes in its segment instead. */
    void (*synced)(struct wal_client *client, int status);
    /* The client must soon sync its segment, and then call wal_move_pin. Called once for each pin.
     * Returns the expected number of syncs. */
    unsigned (*checkpoint)(struct wal_client *client);
    /* Returns the size of one record with all of the client's unsynced bytes, or 0 if it cannot make one. */
    size_t (*relog_size)(struct wal_client *client);
    /* The client, which is not busy, must add that record. The WAL moves the pin before it calls `synced`. */
    void (*relog)(struct wal_client *client);
};

struct wal_client {
    uint64_t pinned_frame;                        /* Read-only; 0 if there is no pin. */
    const struct wal_client_callbacks *callbacks; /* private from here */
    struct list node;                             /* In the queue for the next frame, or in a frame. */
    struct list pin_node, age_node;
    uint64_t pinned_ns; /* Relogging does not change it. */
    bool is_relogging;
};
void wal_client_init(struct wal_client *client, const struct wal_client_callbacks *callbacks);
/* Returns true from wal_submit until `collect`, and from wal_add_record until `synced`. */
static inline bool wal_client_is_busy(const struct wal_client *client)
{
    return !list_empty(&client->node);
}

/* Returns how many bytes the records of one client may have in a frame, or 0 if the WAL is unavailable. */
size_t wal_record_max(struct wal *w);
/* Returns the higher limit for state entries, and for small entries behind a slow sync (decision 1). */
size_t wal_backlog_max(const struct wal *w);
/* Queues a client that is not busy for the next frame. `collect` is called in a later task. */
void wal_submit(struct wal *w, struct wal_client *client);
/* Begins a client's record, from `collect`. The size and CRC in `record` are ignored. Pins the frame unless
 * the client has a pin already, and returns the frame's number. */
uint64_t wal_add_record(struct wal *w, struct wal_client *client, const struct wal_record *record);
/* Copies bytes to the end of that record. */
void wal_add_bytes(struct wal *w, const void *data, size_t size);
/* Reports that the segment is synced up to the client's record in `frame`, exclusively. With 0, it holds all
 * of the client's records. A pin that relogging has moved beyond `frame` stays there. */
void wal_move_pin(struct wal *w, struct wal_client *client, uint64_t frame);

/* ---- incarnations ---- */

/* Invalidates the group's records, whose bytes must be synced in their segments. */
void wal_fence(struct wal *w, uint64_t raft_group_id);
/* Returns the journal sequence at which all fences so far are durable. A log must not change its files before
 * its own fence is. */
uint64_t wal_fence_sequence(const struct wal *w);
/* Takes over the pin of a log that closes without a checkpoint, because it has failed. The records stay until
 * wal_restore or the next wal_open has copied them, or until the journal has deleted the group. */
void wal_adopt_pin(struct wal *w, struct wal_client *client, uint64_t raft_group_id);

struct wal_restore_req {
    const struct error *error; /* Result of a failure. It is valid only during the callback. */
    uint64_t last_index; /* Result, also after an error: of the newest record, or UINT64_MAX if unknown. */
    void (*cb)(struct wal_restore_req *req, int status); /* private from here */
};
/* Replays and fences the group's abandoned records on a worker, before its log opens again. Returns false,
 * and never calls `cb`, if there are none. */
bool wal_restore(struct wal *w, uint64_t raft_group_id, struct wal_restore_req *req,
                 void (*cb)(struct wal_restore_req *req, int status));

#endif
