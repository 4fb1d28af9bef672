/* The metadata log: the Raft group (id 0) that replicates metadata commands and applies them to the cluster
 * metadata. Each command is stored as a record batch with a single record.
 *
 * `struct metadata_log` owns this node's replica and the resulting metadata. If the replica is corrupt or its
 * disk is full, it is closed and reopened with backoff until that succeeds. Meanwhile the node keeps serving
 * its previous metadata, so clients never see an older version. The exception is a node that becomes the
 * controller, which must use the metadata from its own log. */
#ifndef CLUSTER_METADATA_LOG_METADATA_LOG_H
#define CLUSTER_METADATA_LOG_METADATA_LOG_H

#include "node/base/retry.h"
#include "node/cluster/metadata/log/metadata_space.h"
#include "node/consensus/raft_group.h"
#include "proto/error.h"

struct metadata_log_options {
    struct env *env;
    struct logger *logger;
    struct consensus *consensus;
    struct data_dir *data_dir;
    const uint32_t *voters; /* The array is copied. */
    unsigned voter_count;
    bool joins; /* See struct raft_group_options. */
    bool campaign_immediately;
    /* Called on a node with a replaced disk, once the metadata includes everything that was committed before
     * the node rejoined. See raft_group_callbacks.joined. */
    void (*joined)(void *data);
    /* Called when the metadata or this node's role has changed. It may be called while an entry is being
     * applied, so it must defer any real work. */
    void (*changed)(void *data);
    void *data;
};

/* The steps of reopening a failed replica, in order. */
enum metadata_log_reopening {
    REOPEN_NONE,
    REOPEN_FAILED,
    REOPEN_CLOSING,
    REOPEN_BACKING_OFF,
    REOPEN_OPENING
};

struct metadata_log {
    struct raft_group *group; /* NULL while the replica is closed or is being reopened. */
    struct metadata *metadata;
    /* True if this node is the leader and has applied all entries of earlier terms. Read-only. */
    bool is_ready;
    struct metadata_space space;
    bool logs_removals; /* The owner sets it once the entries from before this process are applied. */

    /* The remaining fields are private. */
    struct list proposals;
    /* The replica's own state while it is being rebuilt from the snapshot and the log, or while `metadata` is
     * a copy. It replaces `metadata` once it has caught up. NULL otherwise. */
    struct metadata *reloaded;
    bool has_unknown_entry; /* An entry could not be interpreted, so no further entries are applied. */
    bool has_failed;
    int failure;    /* The error of the failure; valid while has_failed is set. */
    bool is_joined; /* The last known result of raft_group_joined. */
    struct metadata_log_options options;
    uint32_t voters[PARTITION_REPLICAS_MAX];
    void (*opened)(void *data, int status, const char *message);
    bool is_open;
    enum metadata_log_reopening reopening;
    struct raft_group *reopened; /* The Raft group that is being closed or opened during a reopen. */
    struct retry retry;
    struct env_timer timer;
    void (*closed)(void *data);
    void *closed_data;
};

/* Opens the metadata replica. If the return value is nonzero, nothing was opened. Otherwise `opened` is
 * called exactly once. Even after an error, the caller must call metadata_log_close if metadata_log_is_open
 * returns true. If the replica's committed entries conflict with a leader's, it stays closed and has_failed
 * is set. */
int metadata_log_open(struct metadata_log *g, const struct metadata_log_options *options,
                      void (*opened)(void *data, int status, const char *message));
/* Returns true if the caller must call metadata_log_close. */
bool metadata_log_is_open(const struct metadata_log *g);
/* Returns true if this node has applied every entry that the leader has announced as committed. */
bool metadata_log_caught_up(const struct metadata_log *g);
/* Returns true while `metadata` is newer than the state of the replica. */
bool metadata_log_is_behind(const struct metadata_log *g);
/* Returns true if the replica is a working follower without proposals. */
bool metadata_log_accepts_copy(struct metadata_log *g);
/* Replaces `metadata` with a snapshot of committed metadata until the replica has reached its version. Does
 * nothing if the snapshot is not newer or is unreadable, or if no copy is accepted. */
void metadata_log_use_copy(struct metadata_log *g, const void *snapshot, size_t size);
/* Returns true if the replica has joined its Raft group. It returns false while the replica is uninitialized,
 * and on a replaced disk until the metadata includes everything that was committed before the node
 * rejoined. */
bool metadata_log_joined(struct metadata_log *g);
/* Deletes the segments that the durable snapshot covers, except for the last 64 MiB of the log. The call is
 * cheap, but must not be made from a callback of the replica. */
void metadata_log_trim(struct metadata_log *g);
/* Closes the replica. Outstanding proposals complete before `closed` is called. */
void metadata_log_close(struct metadata_log *g, bool clean, void (*closed)(void *data), void *data);
/* Frees the metadata. Call it after the replica is closed. */
void metadata_log_release(struct metadata_log *g);

/* Returns the metadata as it would be if all entries of this replica's log were committed. The caller
 * destroys it. */
struct metadata *metadata_log_preview(const struct metadata_log *g);
/* Returns the batch in which the log stores the command. The caller releases it. */
struct slice metadata_log_command_batch(struct env *env, const Flotilla__MetadataEntry *entry);

/* A proposed metadata command. The caller must keep the struct in place until the callback. */
struct metadata_log_proposal {
    void *data;
    int result;       /* The return value of metadata_apply for this command. */
    uint64_t version; /* The metadata version after the command was applied. */
    /* The next free producer id before the command was applied. For an allocation, this is the first id of
     * the reserved block. */
    int64_t first_producer_id;
    /* Status 0 means that the command was committed and applied; `result` then holds its result. Any other
     * status means that the outcome is unknown. */
    void (*cb)(struct metadata_log_proposal *p, int status);

    /* The remaining fields are private. */
    struct list node;
    struct proposal proposal;
    uint64_t term;
    size_t bytes;
    bool applied;
};

/* Proposes a command. If the return value is nonzero, nothing was proposed and `cb` is not called.
 * ERR_TOO_LARGE means that the metadata has no space for it. */
int metadata_log_propose(struct metadata_log *g, struct metadata_log_proposal *p,
                         const Flotilla__MetadataEntry *entry,
                         void (*cb)(struct metadata_log_proposal *p, int status));
/* Runs feature_check_message at this node's level. metadata_log_propose returns the same error. The node that
 * submits a change checks it too, because an older controller would not recognize a new value. */
int metadata_log_check_level(const struct metadata_log *g, const ProtobufCMessage *message,
                             struct error *error);

#endif
