/* A request of node/remote/reader.h on behalf of a partition. It has a time limit, and ends when the replica
 * closes, so neither a client nor a shutdown waits for a bucket that does not respond.
 *
 *     remote_find(remote_call_begin(p, &call, wait_ms, on_found), &call.req, query, remote_call_end); */
#ifndef PARTITION_REMOTE_CALL_H
#define PARTITION_REMOTE_CALL_H

#include "node/partition/read.h"
#include "node/partition/tiering.h"

/* All zeros is an idle call. */
struct remote_call {
    struct remote_req req;
    struct partition *partition; /* Read-only. NULL while the call is idle. */
    /* The remaining fields are private. */
    struct list node;
    struct env_timer timeout;
    void (*cb)(struct remote_call *call, int status);
};

/* Prepares a request on a running replica. `cb` receives 0, ERR_REMOTE_UNAVAILABLE, or ERR_CANCELED from
 * inside partition_close. A `wait_ms` of 0 sets no limit. */
struct remote_source remote_call_begin(struct partition *p, struct remote_call *call, uint32_t wait_ms,
                                       void (*cb)(struct remote_call *call, int status));
void remote_call_end(struct remote_req *req, int status);
/* Prevents the callback. Has no effect on an idle call. */
void remote_call_stop(struct remote_call *call);
/* Ends the calls of a closing replica. */
void remote_calls_close(struct partition *p);

#endif
