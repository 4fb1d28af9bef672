/* The queries and changes that the leader of an indexed topic executes (stream_index.h). They use offsets. A
 * JetStream sequence is the offset plus 1.
 *
 * A result is linearizable: it is reported only after a majority has confirmed the leader, and after all that
 * it depends on is committed. It includes no message that a limit has displaced or whose age has passed. Like
 * a queue, the index ends at the first open transaction. A call that visits many subjects or messages yields
 * to other work, and sees each of them at one moment between its start and its end. */
#ifndef QUEUE_STREAM_STREAM_CALL_H
#define QUEUE_STREAM_STREAM_CALL_H

#include "node/base/buf.h"
#include "proto/bytes.h"

struct partition;

enum stream_action {
    /* Only `state`, which every other action fills too. With a `limit`, it waits for open transactions as a
     * purge up to `end_offset` would. */
    STREAM_STATE = 0,
    STREAM_GET = 1,   /* The message at `offset`, or ERR_NOT_FOUND. */
    STREAM_LAST = 2,  /* The last matching message, or ERR_NOT_FOUND. */
    STREAM_NEXT = 3,  /* The first matching message at or after `offset`, or ERR_NOT_FOUND. */
    STREAM_COUNT = 4, /* `count` is the number of matching messages at or after `offset`. */
    /* `count` is the number of matching subjects. `items` has those after the first `skip`, in the order of
     * strcmp: for each the name, a zero byte, and the number of its messages (8 bytes, big-endian). */
    STREAM_SUBJECTS = 5,
    /* `items` has the last offset below `end_offset` of each matching subject, if that is at or after
     * `offset`: 8 bytes each, big-endian, ascending. The next page starts at `next_offset`. */
    STREAM_LAST_OFFSETS = 6,
    /* `items` has the offsets without a message between the first and the last message, like
     * STREAM_LAST_OFFSETS. */
    STREAM_DELETED = 7,
    STREAM_DELETE = 8, /* Removes the message at `offset`, or fails with ERR_NOT_FOUND. */
    /* Removes the matching messages below `end_offset`, except for the last `keep` of them. `count` is
     * the number of removed messages. */
    STREAM_PURGE = 9,
    /* Like STREAM_LAST_OFFSETS, for all matching messages. A page may end early. Only for local callers. */
    STREAM_OFFSETS = 10,
};

enum { STREAM_FILTERS_MAX = 1024, STREAM_ITEMS_BYTES_MAX = 4 * 1024 * 1024 };

struct stream_request {
    enum stream_action action;
    /* Subject patterns, each followed by a zero byte. A size of 0 matches all subjects. */
    const char *filters;
    size_t filters_size;
    int64_t offset;
    int64_t end_offset; /* INT64_MAX, or any offset beyond the end, stands for the end. */
    uint64_t keep, skip;
    bool erases; /* STREAM_DELETE also has every replica rewrite its files soon. */
    uint32_t
        limit; /* On the number of `items`, which also end at STREAM_ITEMS_BYTES_MAX. 0 means no other. */
};

struct stream_state {
    uint64_t messages;
    uint64_t bytes; /* See stream_record_size. */
    uint64_t subjects;
    uint64_t deleted;     /* Offsets without a message from `first_offset` to before `end_offset`. */
    int64_t first_offset; /* Equals `end_offset` if there is no message. */
    int64_t end_offset;   /* The last sequence. Removals do not lower it. */
    int64_t first_time_us, last_time_us; /* -1 if there is none. */
};

struct stream_result {
    struct stream_state state;
    uint64_t count;
    /* The message that was found, and the stored batch that has it. The batch may be compressed, and has
     * other records too, of which some may be removed. If the record is missing, the cleaner has just freed
     * it, and the caller repeats the call. */
    int64_t offset;
    struct slice batch;
    struct bytes items;
    int64_t next_offset; /* -1 after the last page. */
};

/* The caller owns the struct, and keeps it in place until the callback or stream_call_stop. */
struct stream_call {
    void *data;
    /* The result is valid during the callback. Besides the errors above, `status` can be:
     *   ERR_NOT_LEADER, ERR_LEADER_NOT_AVAILABLE   nothing has changed; repeat the call at the leader
     *   ERR_OUTCOME_UNKNOWN    leadership was lost during a change, which may have been made in part
     *   ERR_NOT_PRIMARY, ERR_MIGRATING   the topic accepts no changes
     *   ERR_LIMIT_REACHED      the removal would add a run to a full set (partition_may_remove)
     *   ERR_INVALID_ARGUMENT   a filter is malformed, or there are too many
     *   ERR_INVALID_TRANSACTION_STATE   the result depends on messages behind a transaction that stays open
     *   ERR_UNKNOWN_TOPIC      the topic is not indexed, as far as this node knows */
    void (*cb)(struct stream_call *call, int status, const struct stream_result *result);
    void *private_;
};

/* Starts a call on this node's replica, and copies the request. Returns one of the errors above, or 0 and
 * later calls `cb` exactly once, never from inside this function. The caller limits the number and duration
 * of its calls. */
int stream_call_start(struct partition *p, struct stream_call *call, const struct stream_request *request,
                      void (*cb)(struct stream_call *call, int status, const struct stream_result *result));
/* Prevents the callback of a pending call. A purge stops where it is. */
void stream_call_stop(struct stream_call *call);

#endif
