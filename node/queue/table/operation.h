/* The operations that change a queue table (table.h), and their encoding in state entries and snapshots
 * (docs/reference/disk-format.md). All functions are pure. */
#ifndef QUEUE_TABLE_OPERATION_H
#define QUEUE_TABLE_OPERATION_H

#include "node/queue/table/range_set.h"

/* The values are stored and must not change. */
enum operation_type {
    OPERATION_CREATE = 1, /* Adds a queue that starts at an offset. */
    OPERATION_DROP = 2,
    OPERATION_FLAGS = 3,       /* Replaces the queue's flags. */
    OPERATION_ADVANCE = 4,     /* Moves the cursor of a level, which passes `count` records of that level. */
    OPERATION_DEFER = 5,       /* Leaves `count` passed records, from `first` on, to the timer. */
    OPERATION_TIMER = 6,       /* Moves the timer, which passes `count` deferred records. */
    OPERATION_PUT = 7,         /* Opens a range or replaces its state. */
    OPERATION_SETTLE = 8,      /* Removes the open ranges between two offsets, and counts them in a total. */
    OPERATION_SKIP = 9,        /* Marks a range as taken up before a cursor has reached it. */
    OPERATION_UNSKIP = 10,     /* Removes that mark, because a cursor has passed the range. */
    OPERATION_COUNT = 11,      /* Adds to a total. */
    OPERATION_PURGE = 12,      /* Settles everything below an offset that is neither leased nor moving. */
    OPERATION_RELOCATION = 13, /* Voids the records below an offset, including `count` deferred ones. */
    OPERATION_OWNER = 14,      /* Names the exclusive or the single active consumer. */
    OPERATION_SEEK = 15,       /* Restarts the queue at an offset, without open messages. */
    OPERATION_RETAIN = 16,     /* Adds a range to the retained offsets, or takes it out. */
    OPERATION_MARK = 17,       /* Replaces the queue's marks. */
    OPERATION_REWIND = 18,     /* Moves the only cursor back over records that the filter has excluded. */
    OPERATION_ASSIGN = 19,     /* Adds or replaces an entry of the queue's `assignments`. */
    OPERATION_UNASSIGN = 20,   /* Removes one. */
    OPERATION_FENCE = 21,      /* Replaces the fence of the queue or, with the queue id 0, of the topic. */
    OPERATION_CONSUMER = 22,   /* Adds a holder to the queue's consumers, or removes it. */
    OPERATION_BACKLOG = 23,    /* Replaces the stored count of the backlog. */
    OPERATION_UNDEFER = 24,    /* Takes the `count` deferred records below an offset from the timer. */
    OPERATION_READER = 25,     /* Names the router whose takes need no commit. */
    OPERATION_ADVANCE_ALL =
        26,                /* Works like OPERATION_ADVANCE for the levels from `level` to `last_level`. */
    OPERATION_EDIT = 27,   /* Adds an entry of the queue's `edits`. */
    OPERATION_PERIOD = 28, /* Begins a period, which replaces those from its offset on. */
    OPERATION_DOUBT = 29,  /* Begins or ends the doubt of the table (table.h). Its queue id is 0. */
    OPERATION_EVENT = 30,  /* Carries an event of a message's history, and changes no table. */
    OPERATION_TYPES,
};

/* The offsets after the original and after the copy of the last message that a relocation gave a new offset.
 */
struct renumbering {
    int64_t old_end, new_end;
};

/* How far the consumers of a queue have come. A cursor does not show that, because it passes the excluded
 * records without them. Only queues with RULE_NUMBERS_DELIVERIES or `subjects` have the first three. */
struct queue_marks {
    int64_t delivered_end;  /* The offset after the highest message that was ever leased. */
    int64_t polled_end;     /* The last end of the log at which a take has found no further message. */
    int64_t subjects_hash;  /* Of the `subjects` under which the cursor moves; 0 without any. */
    int64_t known_removals; /* Removed offsets from the lowest cursor on that the totals account for. */
    int64_t compacted_end;  /* Below it, the log was already compacted when the backlog began. */
};

/* The leader's count of a backlog (leader/limits.h). An operation that takes from the backlog zeroes it. */
struct backlog_count {
    int64_t end;             /* It covers the records below this offset. */
    int64_t messages, bytes; /* Without the delayed ones. */
    int64_t unpassed;        /* The records that their cursor has not passed. */
    int64_t premises;        /* A hash of the settings and the removals under which it holds. */
};

/* The messages that arrive while the queue's policies have one `ttl` (leader/periods.h). */
struct period {
    int64_t first, since_ms;
    int64_t ttl_code; /* The `ttl` in ms plus 1, or 0 for none. */
};

/* See leader/fence.h. */
struct fence {
    int64_t number;        /* 0 if there is no fence. */
    int64_t stops_appends; /* A boolean. */
};

/* See struct queue_table. */
struct doubt {
    int64_t is_raised; /* A boolean. */
    int64_t offset;    /* The end of the log when the first state entry was lost. */
};

/* No number is negative, except that those of an owner, a consumer or a reader are unsigned. */
struct operation {
    enum operation_type type;
    uint64_t queue_id;
    union {
        struct {
            int64_t levels, offset;
        } create;
        int64_t flags;
        struct {
            int64_t level, next, count, last_level;
        } advance;
        struct {
            int64_t first, due_ms, due_offset, count;
        } defer;
        struct {
            int64_t end, count;
        } undefer;
        struct {
            int64_t due_ms, due_offset, count;
        } timer;
        struct {
            int64_t first, end, total;
        } settle;
        struct {
            int64_t first, end;
        } unskip;
        struct {
            int64_t first, end, adds;
        } retain;
        struct {
            int64_t total, count;
        } count;
        struct {
            int64_t end, count;
            struct renumbering renumbered; /* Zeroed if all messages keep their offsets. */
        } relocation;
        struct {
            int64_t offset, count; /* `count` is the number of messages that it removes from the backlog. */
        } restart;                 /* PURGE and SEEK, whose `offset` below is the same. */
        struct {
            int64_t node_id, boot, number, is_exclusive;
        } owner;
        struct {
            int64_t node_id, boot, number, adds;
        } consumer;
        struct {
            int64_t node_id, boot, number;
        } reader;
        struct {
            const void *data;
            size_t size;
        } event;
        struct queue_marks marks;
        struct fence fence;
        struct period period;
        struct doubt doubt;
        struct backlog_count backlog;
        int64_t offset;       /* PURGE, SEEK, REWIND and UNASSIGN. */
        int64_t arguments[5]; /* Private: the encoding's view of the members above. */
        struct range range;   /* PUT, SKIP, ASSIGN and EDIT. */
    };
};

static inline bool operation_advances(const struct operation *op)
{
    return op->type == OPERATION_ADVANCE || op->type == OPERATION_ADVANCE_ALL;
}

void operation_encode(const struct operation *op, struct bytes *out);
/* Reads one operation. An error text points into the reader's bytes. Returns 0, ERR_CORRUPT or
 * ERR_UNSUPPORTED_VERSION. */
int operation_decode(struct reader *r, struct operation *op);

#endif
