/* Calls that read or change the content of a queue without leasing messages. They wait for the queue's
 * leaders.
 *
 * The caller owns the request and keeps it, and everything that the arguments point to, in place until the
 * callback. env/async.h has the contract. The session must remain
 * valid until then, or until async_cancel. Every call checks the session's rights, and can fail with
 * ERR_UNKNOWN_QUEUE, ERR_QUEUE_DENIED, ERR_QUEUE_LOCKED, ERR_TIMED_OUT or ERR_SHUTTING_DOWN. */
#ifndef SERVICE_QUEUES_INSPECT_INSPECT_H
#define SERVICE_QUEUES_INSPECT_INSPECT_H

#include "node/env/async.h"
#include "node/selector/content.h"
#include "node/service/removal/conditions.h"
#include "node/service/service.h"
#include "proto/queue/message.h"
#include "proto/queue/stats.h"

/* A position in a scan. A scan that starts with a zeroed cursor covers the whole queue. It visits an inbox
 * last. The cursor's end_offset is 0 after a step that has completed a partition. */
struct scan_cursor {
    uint32_t partition;
    int64_t offset;
    /* Exclusive. If it is 0, the scan sets it to the partition's end, so that it does not follow new
     * messages. */
    int64_t end_offset;
};

/* Messages of one partition that have the same holder, as the leader knows them. consumers.h has the client
 * behind `boot` and `number`. */
struct queue_hold {
    uint32_t node_id; /* The holder's node, or 0 for a detached lease and for a move. */
    uint64_t boot, number;
    uint64_t count;
    uint32_t partition;
    int64_t offset;  /* The lowest one. */
    int64_t time_ms; /* The deadline of that message's lease, or 0. For a move, the earliest departure. */
    bool is_moving;
    uint64_t target_queue_id; /* Of a redrive. It is 0 for dead letters. */
};

struct inspect_req {
    /* A `timeout_ms` of 0 means no limit, or 30 seconds for a purge or a deletion. A canceled request no
     * longer uses its session. */
    ASYNC_HEADER;

    /* Results. */
    struct queue_stats stats;   /* The sum over all partitions. `awaits_bucket` also explains a timeout. */
    uint32_t leader_id;         /* The node that leads the first partition. */
    uint64_t count;             /* Messages that were purged, deleted or selected. */
    struct purge_details purge; /* Only after a purge. */
    struct scan_cursor cursor;  /* Where a scan continues. */
    /* The offset at which the scan of the step's partition ends. After a describe, the end of the inbox, or 0
     * if the queue has never had a message there. */
    int64_t end_offset;
    int64_t oldest_offset; /* After a scan: the step's log has no unsettled message below it. */
    uint64_t
        missed; /* With includes_settled: the offsets that the step has passed because they are deleted. */
    int64_t skipped_before; /* The number of offsets just before the step's start that the log has skipped. */
    bool is_complete;       /* True if the scan has reached the end. */
    char warning[CONTENT_TEXT_SIZE]; /* Not empty if its selector could not decode a message. */
    unsigned
        changes_sent; /* Above 1, `count` may omit what an earlier attempt of a scan's step has changed. */
    /* The counts and the position of each partition, after a successful queue_describe. Those of an inbox
     * count in partition 0, but do not affect its position. The array is valid
     * during the callback. */
    const struct queue_stats *partitions;
    uint32_t partition_count;
    const struct queue_timings *timings; /* Their sum, valid like them. NULL if no leader has any. */
    bool has_more_holds;                 /* True if queue_list_holds has reached a limit. */

    struct inspect_op *op; /* Private. */
};
typedef void (*inspect_cb)(struct inspect_req *req, int status);

/* Sets `stats` and `partitions`. With `counts_as_use`, it restarts the timer of the queue's `expires`
 * setting. */
void queue_describe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                    bool counts_as_use, inspect_cb cb);
/* Works like queue_describe, and calls `each` for the leased and moving messages as the leaders respond. */
void queue_list_holds(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                      void (*each)(struct inspect_req *req, const struct queue_hold *hold), inspect_cb cb);
/* Works like queue_describe for a client that declares an existing queue, and checks no right. Fails with
 * ERR_UNKNOWN_QUEUE if the queue is about to be deleted. Only an equivalent declaration extends its life.
 * Internal to the service layer. */
void queue_redeclare(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                     bool is_equivalent, inspect_cb cb);
/* Removes all messages that are not leased, moving or delayed by an exchange. Sets `count` and `purge`. */
void queue_purge(const struct session *session, struct inspect_req *req, uint64_t queue_id, inspect_cb cb);
/* Works like queue_purge, and also removes the messages that an exchange delays. */
void queue_purge_with_delayed(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                              inspect_cb cb);
/* Works like queue_purge, and also removes the messages whose lease has no holder (leases.h). */
void queue_purge_with_leases(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                             inspect_cb cb);
/* Works like queue_purge, and removes the messages in every state, so that none keeps the log on the disk. */
void queue_purge_all(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                     inspect_cb cb);
/* Restarts an attached queue in one partition at `offset`, which is limited to the partition's range, and
 * sets `cursor.offset` to the result. The messages below it are skipped, and the others are delivered as new
 * ones. The settings and the totals stay. It waits for the messages that are moving, and needs the rights to
 * read the queue and its topic. Errors: ERR_IN_USE while the queue has a consumer or a receiver holds one of
 * the partition's messages, ERR_UNKNOWN_PARTITION, ERR_TOPIC_DENIED, and ERR_INVALID_ARGUMENT for a negative
 * offset or another kind of queue. */
void queue_seek(const struct session *session, struct inspect_req *req, uint64_t queue_id, uint32_t partition,
                int64_t offset, inspect_cb cb);
/* Works like queue_seek, but ends the partition's receivers with `is_topic_consumer` instead of failing. */
void queue_seek_evicting(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                         uint32_t partition, int64_t offset, inspect_cb cb);
/* Ends those receivers too, skips the backlog, and marks the partition until its next consumer or seek. A
 * marked partition has no messages, and does not suspend retention. Needs the right to delete the queue. */
void queue_unsubscribe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                       uint32_t partition, inspect_cb cb);
/* Works like queue_seek on a marked partition, and removes the mark. Has no effect on any other. */
void queue_resubscribe(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                       uint32_t partition, int64_t offset, inspect_cb cb);
/* Deletes the queue if the bits of enum deletion_condition hold, and sets `count` to its ready messages. */
void queue_delete_under(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                        unsigned conditions, inspect_cb cb);
/* Does the same with IF_UNUSED and IF_EMPTY. */
void queue_delete_if(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                     bool if_unused, bool if_empty, inspect_cb cb);

/* Only SCAN_LIST selects messages that are moving to another queue. */
enum scan_action { SCAN_LIST, SCAN_COUNT, SCAN_DISCARD, SCAN_REDRIVE };

struct scanned_message {
    struct message_ref ref; /* `delivery` is the number of deliveries so far. */
    uint32_t failures;
    enum message_state state; /* 0 if the message is settled. Its deliveries and failures are then unknown. */
    int64_t due_ms;
    struct queue_hold hold; /* Its count is 0 unless the message is leased or moving. */
    struct record record;
};

struct scan {
    enum scan_action action;
    struct scan_cursor cursor;
    const char *selector;   /* NULL or empty selects all messages. */
    const char *dead_queue; /* If not NULL, selects only the dead letters of this queue. */
    uint32_t max_messages;
    /* For SCAN_REDRIVE, which needs the right to write to that queue. SCAN_COUNT checks it unless it is 0. */
    uint64_t target_queue_id;
    /* For a SCAN_REDRIVE of one offset: if not NULL, the target gets this message instead (edit.h). */
    const struct record *edited;
    /* For SCAN_LIST: called for each message, before the callback. */
    void (*each)(struct inspect_req *req, const struct scanned_message *message);
    bool includes_settled; /* For SCAN_LIST: also selects the settled messages that the log still has. */
    /* 0, or the end of the cursor's log when the scan began. The step then fails with ERR_CONFLICT if it
     * could miss delayed messages because a relocation has given them later offsets. */
    int64_t horizon;
};
/* Performs one step of a scan, within one partition and with limited work. It may select no message although
 * the scan is not complete. Sets `count`, `cursor` and `is_complete`. Can also fail with ERR_INVALID_SELECTOR
 * and ERR_QUEUE_STATE_FULL. A redrive step ends before a message that the target's contract rejects, and the
 * next step fails with the error of schemas/contract.h. */
void queue_scan(const struct session *session, struct inspect_req *req, uint64_t queue_id,
                const struct scan *scan, inspect_cb cb);

#endif
