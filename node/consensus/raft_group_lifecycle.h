/* Opening, reloading, failing and closing a replica (raft_group_open.c, raft_group_close.c).
 *
 *   opening -> running -> closing -> freed
 *              running -> failed -> closing
 *
 * Invariants: a failure is final and is reported once, outside libraft. A close waits until the open has
 * finished and raft_group_advance has returned. */
#ifndef CONSENSUS_RAFT_GROUP_LIFECYCLE_H
#define CONSENSUS_RAFT_GROUP_LIFECYCLE_H

#include "node/consensus/raft_group.h"

struct lifecycle {
    /* From struct raft_group_options, for opening the log. */
    char *directory;
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint64_t cache_bytes;
    bool is_blank; /* cleared by the first attempt */

    bool opening;
    bool reopened; /* loading found corruption, and the log was opened a second time */
    struct log_open_req open_req;
    struct log_append_req bootstrap_req;
    void (*opened)(void *data, struct raft_group *group, int status, const char *message);

    bool closing;
    bool close_deferred; /* until raft_group_advance returns */
    bool close_clean;
    struct env_task close_task;
    void (*closed)(void *data);
    void *closed_data;

    int failed_status; /* 0: the replica has not failed */
    bool failure_reported;
    struct env_task fail_task;
    char failed_message[256];
};

/* A request to close libraft, truncate the log and start libraft again. It is the only safe way to remove
 * entries that libraft would not remove itself. raft_group_advance carries it out once no write is pending.
 */
struct reload {
    uint64_t from_index; /* the first entry to remove; 0: no reload is requested */
    bool discards_all;   /* also ignore the snapshot, and get everything from a leader */
};

/* Starts libraft from the state on disk. Returns 0, or an error and its description in `message`. */
int raft_group_start(struct raft_group *g, char *message, size_t message_size);
/* Fails all pending requests and closes libraft. Has no effect unless it is running. */
void raft_group_stop(struct raft_group *g);
/* Carries out a close that had to wait. */
void raft_group_close_now(struct raft_group *g);
/* Frees a group whose log is not open. */
void raft_group_free(struct raft_group *g);

#endif
