/* The replicated state of the mover, and the operations that change it. Applying is deterministic.
 *
 *      move (queue, offset) --- leg (sequence 7) --- target log A, last assigned sequence 9
 *                           \-- leg (sequence 2) --- target log B, last assigned sequence 2
 *
 *      source log C, highest stored sequence 41
 *
 * A move is a departing message that has been routed, and a leg is one copy of it. The table has a target for
 * each log to which this log has sent, and a source for each log from which it has received. A copy that
 * cannot get a leg yet is only an offset in a wait list, and a message has a move only while it has legs. A
 * snapshot is a list of operations that rebuilds the table. Internal to node/queue/move. */
#ifndef QUEUE_MOVE_MOVE_TABLE_H
#define QUEUE_MOVE_MOVE_TABLE_H

#include "node/base/buf.h"
#include "node/base/hash.h"
#include "node/base/list.h"
#include "node/base/state_machine.h"
#include "node/partition/removal/offset_set.h"
#include "node/queue/context/engine_runtime.h"
#include "node/queue/move/letter.h"
#include "proto/queue/obstacle.h"
#include <string.h>

struct move_key {
    uint64_t queue_id;
    int64_t offset;
};

enum move_state {
    MOVE_SENDING,
    MOVE_NEEDS_ROUTE, /* It has lost a leg, because that target was deleted. */
    MOVE_ENDED,       /* All its legs are confirmed. A copy that has waited can still add one. */
};

struct move {
    struct state_machine state;
    struct move_key key;
    struct slice envelope; /* See letter.h. */
    struct leg *legs;
    unsigned unconfirmed; /* The number of legs that are in a target's list. */
    bool has_lost_record; /* Not replicated. Only the advisory of the move is left to send. */
    bool is_rejected;     /* Not replicated. The target has no record to reopen. */
    struct list node;     /* In move_table.ended, or unlinked. */
    UT_hash_handle hh;
};

struct leg {
    struct move *move;
    struct leg *next; /* Of the same move. */
    struct move_target *target;
    uint64_t sequence;
    bool is_advisory; /* The target gets the message's advisory instead of a copy. */
    bool reopens;     /* The target reopens the record that the letter names. */
    struct letter_delay delay;
    struct list node; /* In target->unconfirmed, or unlinked. */
    /* Empty, unless the copy is in the envelope of a subscription. Then its topic and its queue follow each
     * other, both with a zero byte. */
    char subscription[];
};

/* The leader's progress with one target. It is not replicated. */
struct target_progress {
    uint64_t progress_ms;            /* When the target last confirmed a leg, or got work after being idle. */
    uint64_t retry_ms;               /* Until this time, only a response or a new leader causes a frame. */
    unsigned attempts;               /* Frames since the last confirmation. */
    struct queue_log_leader sent_to; /* The recipient of the last frame. */
    uint64_t sent_sequence;          /* The last sequence number in that frame. */
    size_t in_flight_bytes;          /* The size of that frame, or 0 if no response is expected. */
    uint64_t exposed_sequence;       /* No leader has sent a leg above this one. */
    uint64_t purged_sequence;        /* The highest leg that a purge has removed. */
    uint64_t marked_sequence;        /* The dead letters of the legs up to this one are marked as waiting. */
    uint64_t recheck_ms;             /* When to check again whether a full target is still bound. */
    int error;                       /* The response to the last frame that has had one. */
};

struct move_target {
    uint64_t log_id;
    uint64_t last_sequence;
    struct list unconfirmed; /* Legs, in sequence order. */
    size_t unconfirmed_count;
    size_t leg_count; /* Includes the confirmed legs of moves that have not ended. */
    struct list node; /* In move_table.busy_targets while there are unconfirmed legs. */
    struct target_progress progress;
    UT_hash_handle hh;
};

struct move_source {
    uint64_t log_id;
    uint64_t sequence;
    bool is_rejected; /* The last letters, up to `sequence`, were rejected. See move_reopen.c. */
    /* These fields are the leader's, and are not replicated. */
    struct queue_peer sender; /* The process that waits for a response. */
    struct list node;         /* In the list of sources that wait for a commit, or unlinked. */
    int error;                /* For that response: why only a part of the frame was stored, or 0. */
    bool was_seen_deleted;
    UT_hash_handle hh;
};

/* What the messages of a wait list wait for. A copy has a queue, and a log unless that is missing. An
 * advisory has only a log. A message that waits for its route has neither. */
struct wait_key {
    uint64_t target_queue_id, log_id;
};

/* The leader's progress with a wait list. It is not replicated. */
enum wait_state {
    WAIT_DRAINING,
    WAIT_FOR_ROOM,   /* The target takes no further leg. */
    WAIT_OBSTRUCTED, /* The message at the cursor has an obstacle that all later ones share. */
    WAIT_EXAMINED,   /* Each message has an obstacle of its own, so new copies may pass them. */
};

struct wait_list {
    struct wait_key key;
    struct waiting_queue *queue;
    struct offset_set offsets; /* Never empty. */
    UT_hash_handle hh;
    /* These fields are not replicated. */
    struct list node; /* In move_table.wait_lists. */
    struct state_machine state;
    int64_t cursor;               /* The messages below it have obstacles of their own. */
    uint64_t retry_ms;            /* When to drain again, at the latest. */
    enum queue_obstacle obstacle; /* The last one that was found. */
    uint64_t obstacle_queue_id;   /* The queue that it concerns, or 0. */
};

/* What a waiting message has delivered with moves that were removed. It must not get such legs again.
 * KEPT_BY_STRATEGY marks one that has had no route under `at-least-once`, and so ends with that strategy.
 * The values are stored. */
enum delivered { DELIVERED_COPY = 0, DELIVERED_ADVISORY = 1, KEPT_BY_STRATEGY = 2, DELIVERED_KINDS };

/* A source queue with waiting messages. */
struct waiting_queue {
    uint64_t queue_id;
    struct wait_list *lists;
    struct offset_set delivered[DELIVERED_KINDS];
    UT_hash_handle hh;
};

/* The fields are read-only, except for those that are not replicated, and the order of `busy_targets` and
 * `wait_lists`. */
struct move_table {
    struct move *moves;
    struct move_target *targets;
    struct move_source *sources;
    struct list busy_targets;
    struct list ended; /* Moves whose legs are all confirmed. */
    size_t leg_count;
    struct waiting_queue *waiting;
    struct list wait_lists;
    size_t wait_list_count;
    uint64_t waiting_runs;       /* Of all wait lists. */
    struct offset_set decliners; /* The ids of the queues that were asked to count a copy. */
};

void move_table_init(struct move_table *t);
void move_table_clear(struct move_table *t); /* Frees everything, and leaves the table empty. */
struct move *move_table_move(const struct move_table *t, struct move_key key);
struct move_target *move_table_target(const struct move_table *t, uint64_t log_id);
struct move_source *move_table_source(const struct move_table *t, uint64_t log_id);
/* Returns 0 for an unknown source. */
uint64_t move_table_source_sequence(const struct move_table *t, uint64_t log_id);
struct wait_list *move_table_wait_list(const struct move_table *t, uint64_t queue_id, struct wait_key key);
/* Returns the first list after `previous`, which may be NULL, that has the message, or NULL. */
struct wait_list *move_table_next_wait(const struct move_table *t, struct move_key key,
                                       const struct wait_list *previous);
bool move_table_has_delivered(const struct move_table *t, struct move_key key, enum delivered kind);

/* Returns the queue of the leg's subscription, or NULL if it has none. */
static inline const char *leg_wrapping_queue(const struct leg *leg)
{
    return leg->subscription[0] != '\0' ? leg->subscription + strlen(leg->subscription) + 1 : NULL;
}

/* Applies a list of operations. Returns 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int move_table_apply(struct move_table *t, const void *operations, size_t size);
void move_table_snapshot(const struct move_table *t, struct bytes *out);
void move_table_drop_queue(struct move_table *t, uint64_t queue_id);
/* Marks the target's legs up to `sequence` as stored. This is not replicated: the next leader sends the legs
 * again, and the target confirms them again. */
void move_table_confirm(struct move_table *t, struct move_target *target, uint64_t sequence);

/* ---- operations ---- */

struct leg_assignment {
    uint64_t log_id;
    uint64_t sequence;
    bool is_advisory, reopens;
    struct letter_delay delay;                   /* Only for a copy. */
    const char *wrapping_topic, *wrapping_queue; /* The subscription whose envelope the copy gets, or NULL. */
};

/* Creates the move if necessary, adds the legs and ends MOVE_NEEDS_ROUTE. */
void move_put_assign(struct bytes *out, struct move_key key, const struct slice *envelope,
                     const struct leg_assignment *legs, size_t count);
/* Removes the move, if it exists. */
void move_put_remove(struct bytes *out, struct move_key key);
/* Removes the target and its legs. Moves without other legs are removed, and the others need a route. */
void move_put_remove_target(struct bytes *out, uint64_t log_id);
/* Sets the highest sequence number that is stored or rejected from a source. */
void move_put_source(struct bytes *out, uint64_t log_id, uint64_t sequence, bool is_rejected);
void move_put_remove_source(struct bytes *out, uint64_t log_id);
/* These two add the message to a wait list, and remove it. */
void move_put_wait(struct bytes *out, struct move_key key, struct wait_key wait);
void move_put_end_wait(struct bytes *out, struct move_key key, struct wait_key wait);
/* Passes a run of one list to the list of messages that wait for a route. */
void move_put_reroute(struct bytes *out, const struct wait_list *list, struct offset_run run);
void move_put_delivered(struct bytes *out, struct move_key key, enum delivered kind);
void move_put_decliner(struct bytes *out, uint64_t queue_id, bool adds);
/* Removes a finished message from the wait lists and from `delivered`. */
void move_put_finished(struct bytes *out, struct move_key key);

#endif
