/* The replicated state of the queues of one log (docs/internals/queues.md). It changes only by operations,
 * whose execution opens no record and reads no clock or setting.
 *
 *        floor                              next                      end of the log
 *   void   |  settled, open or deferred       |  backlog, or skipped        |
 *
 * A record is taken up when the cursor of its level has passed it and, if it has a due time, the timer has
 * too or it precedes all spans. From then on it is either in an open range or settled. */
#ifndef QUEUE_TABLE_TABLE_H
#define QUEUE_TABLE_TABLE_H

#include "node/base/sorted_set.h"
#include "node/partition/removal/offset_set.h"
#include "node/queue/records/side_index.h"
#include "node/queue/table/operation.h"
#include "proto/queue/stats.h"

/* The values of both enums are stored and must not change. */
enum queue_flag {
    QUEUE_HOLDS_LOG = 1,
    QUEUE_HAD_CONSUMER = 2,
    QUEUE_TRIPPED = 4, /* The breaker has tripped in this log, and no leader has seen the resume. */
    QUEUE_DOOMED = 8,  /* `auto-delete` or `expires` has come into effect, which is final. */
    /* The queue was restored from an archive. Messages from before its creation have no TTL of their own. */
    QUEUE_RESTORED = 16,
    QUEUE_HAS_MARKERS = 32,  /* The private log has had a transaction, so offsets do not count messages. */
    QUEUE_UNSUBSCRIBED = 64, /* The queue has no messages in this partition until a consumer or a seek. */
    QUEUE_REDECLARED = 128,  /* `auto-delete` waits for the consumer of a client that has just declared it. */
    /* The queue needs no side index: it is unsubscribed, or has met no delay in a long or counted backlog. */
    QUEUE_UNINDEXED = 256,
    QUEUE_IGNORED_DELAYS = 512, /* A consumer has ignored delays, so a ready message may not be due. */
    QUEUE_RANKS_CONSUMERS =
        1024, /* A consumer has a priority, so a new leader lets all of them return first. */
    QUEUE_HAD_LONG_POLL = 2048, /* Receives may be waiting, which `consumers` does not record. */
    QUEUE_HAS_PERIODS = 4096,   /* `periods` is complete. It is not in a state from 1.0.0-rc.1. */
};
enum { QUEUE_FLAGS_ALL = 8191 };
enum queue_total {
    TOTAL_ACKNOWLEDGED = 0,
    TOTAL_RETRIED = 1,
    TOTAL_DEAD_LETTERED = 2,
    TOTAL_EXPIRED = 3,
    TOTAL_LEASED = 4,
    TOTAL_UNSENT = 5,
    TOTAL_REDRIVEN = 6,
    TOTAL_UNDELIVERABLE = 7, /* Redriven messages that have not reached their target. */
    TOTAL_IGNORED = 8,    /* Offsets that are no messages of the queue, including those before its start. */
    TOTAL_REPEATED = 9,   /* Offsets that count once more, as after a seek. */
    TOTAL_ESTIMATED = 10, /* 1 once a total contains an estimate. */
    TOTAL_SEEKS = 11,
    TOTAL_START = 12, /* The offset at which an attached queue has started. 1.0.0-rc.1 has left it at 0. */
    TOTAL_DUPLICATES = 13, /* Dropped by the log, so they are no messages of the queue. Needs level 2. */
    /* The next two leave room, so that a new total or rule moves no other. */
    TOTAL_REMOVED = 16,  /* Plus an enum queue_rule. */
    TOTAL_REPORTED = 40, /* Likewise: the part that a leader has logged. */
};
enum { QUEUE_TOTALS = TOTAL_REPORTED + QUEUE_RULES };
_Static_assert(TOTAL_REMOVED + QUEUE_RULES <= TOTAL_REPORTED, "the totals of the rules overlap");

enum { DEFERRED_SPANS_MAX = 32, PERIODS_MAX = 32, MESSAGES_PER_RANGE = 4 };

/* The log from `first` on holds deferred records until the timer reaches `last`. */
struct deferred_span {
    int64_t first;
    struct due_position last;
};

/* All fields are read-only. */
struct queue_state {
    uint64_t id;
    unsigned flags;
    int64_t floor; /* Records below it are void unless they are open. */
    /* The start offset plus the number of records that their own level's cursor has passed. With one level it
     * equals that cursor. */
    int64_t passed;
    struct renumbering renumbered;

    struct due_position timer;
    uint64_t deferred;           /* Number of records that a cursor has passed and the timer has not. */
    struct deferred_span *spans; /* Both fields increase from one span to the next. */
    unsigned span_count;

    struct range_set open;    /* The messages that are taken up and not settled. */
    struct range_set skipped; /* Records that were taken up out of order, and that the cursors must skip. */
    struct range_set edits;   /* Open messages whose record is replaced by the detail, from edited_encode. */
    uint64_t totals[QUEUE_TOTALS];
    struct offset_set retained; /* Settled messages that stay in the topic (leader/retention.h). */
    struct queue_marks marks;
    struct backlog_count backlog;
    struct fence fence;
    struct period *periods; /* In offset order. No policy had a `ttl` before the first one. */
    unsigned period_count;

    struct sorted_set consumers; /* struct holder_id. See queue/leader/inactivity.h. */
    struct holder_id owner;      /* The exclusive or the single active consumer, if there is one. */
    bool owner_is_exclusive;
    struct holder_id reader;      /* See queue/leader/reader.h. Zeroed if there is none. */
    struct range_set assignments; /* The consumers of keys. leader/affinity.c defines the entries. */

    unsigned levels;
    int64_t lowest_next, highest_next; /* Private: the extremes of `next`. */
    int64_t next[];                    /* The cursor of each priority level. */
};

/* A zeroed struct is an empty table.
 *
 * After a loss of state entries, the table is *in doubt*: the next operations were planned on a state that it
 * lacks. A cursor that followed them would jump over the messages that the lost entries had leased. The table
 * therefore keeps only their settlements and what does not depend on that state, until a leader that has
 * planned on this table ends the doubt. The other messages are delivered again. */
struct queue_table {
    struct sorted_set queues; /* Read-only: struct queue_state, by id. */
    uint64_t highest_dropped; /* Read-only: a queue id, or 0. */
    struct fence topic_fence; /* Read-only. */
    struct doubt doubt;       /* Read-only. */
    uint64_t size_bytes;      /* Private. A pass may ask for it once per message. */
};

void queue_table_clear(struct queue_table *t);
/* Returns the queue, which stays in place until it is dropped, or NULL. */
const struct queue_state *queue_table_find(const struct queue_table *t, uint64_t id);
/* Returns the first queue with at least this id, or NULL. */
const struct queue_state *queue_table_from(const struct queue_table *t, uint64_t id);
/* Likewise, among the queues that have a moving message. */
const struct queue_state *queue_table_moving_from(const struct queue_table *t, uint64_t id);
/* Returns true if the table proves that the queue is deleted. Ids rise, and a leader drops a queue only after
 * it has created all queues of the log with lower ids. */
bool queue_table_has_deleted(const struct queue_table *t, uint64_t id);

/* Returns 0, ERR_CORRUPT if the operation does not fit the state, or ERR_UNSUPPORTED_VERSION for an unknown
 * flag or total. An error changes nothing. */
int queue_table_execute(struct queue_table *t, const struct operation *op);
/* Reports that state entries were lost where the log ended at `offset`. */
void queue_table_doubt(struct queue_table *t, int64_t offset);
/* Executes encoded operations, and calls `seen`, unless it is NULL, after each drop and each event. Returns
 * 0, or one of these errors after executing those before the invalid one. */
int queue_table_apply(struct queue_table *t, const void *operations, size_t size,
                      void (*seen)(void *data, const struct operation *op), void *data);
/* Appends the operations that turn an empty table into this one. Equal tables give equal bytes. */
void queue_table_snapshot(const struct queue_table *t, struct bytes *out);
/* `to` must be empty. */
void queue_table_copy(struct queue_table *to, const struct queue_table *from);
/* Return the size of the state, in units of one range. Settlements can split the open ranges, so they assume
 * at least one range for every MESSAGES_PER_RANGE open messages. */
uint64_t queue_table_ranges(const struct queue_table *t);
uint64_t queue_state_ranges(const struct queue_state *q);

struct operation queue_owner_operation(uint64_t queue_id, struct holder_id owner, bool is_exclusive);
struct operation queue_consumer_operation(uint64_t queue_id, struct holder_id consumer, bool adds);
bool queue_state_has_consumer(const struct queue_state *q, const struct holder_id *id);

int64_t queue_state_lowest_cursor(const struct queue_state *q);
int64_t queue_state_highest_cursor(const struct queue_state *q);
/* Returns an offset below which all records are taken up or void. */
int64_t queue_state_backlog_offset(const struct queue_state *q);
/* Returns the first offset from `offset` on that can hold an unsettled message. */
int64_t queue_state_next_unsettled(const struct queue_state *q, int64_t offset);
/* Returns the first offset from `offset` on whose record the queue can need. It differs for relocated
 * messages.
 */
int64_t queue_state_next_needed(const struct queue_state *q, int64_t offset);
/* Returns true if OPERATION_REWIND to this offset is valid. */
bool queue_state_may_rewind(const struct queue_state *q, int64_t offset);
/* Returns the number of records that are not taken up, in a log that ends at `end`. */
uint64_t queue_state_backlog(const struct queue_state *q, int64_t end);
/* Returns the number of messages that have come in and have left the backlog. It follows from the offsets
 * alone, and equals the open messages plus the settled ones unless the queue has lost track of one. */
uint64_t queue_state_arrivals(const struct queue_state *q);

#endif
