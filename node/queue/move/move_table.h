/* The replicated state of the mover, and the operations that change it. Applying is deterministic.
 *
 *      move (queue, offset) --- leg (sequence 7) --- target log A, last assigned sequence 9
 *                           \-- leg (sequence 2) --- target log B, last assigned sequence 2
 *
 *      source log C, highest stored sequence 41
 *
 * A move is a departing message that has been routed, and a leg is one copy of it. The table has a target for
 * each log to which this log has sent, and a source for each log from which it has received. A snapshot is a
 * list of operations that rebuilds the table. Internal to node/queue/move. */
#ifndef QUEUE_MOVE_MOVE_TABLE_H
#define QUEUE_MOVE_MOVE_TABLE_H

#include "node/base/buf.h"
#include "node/base/hash.h"
#include "node/base/list.h"
#include "node/queue/engine.h"

enum { MOVE_LEGS_MAX = 10000 /* Limit on the legs of one operation, which must fit into a state entry. */ };

struct move_key {
    uint64_t queue_id;
    int64_t offset;
};

struct move {
    struct move_key key;
    struct slice envelope; /* See letter.h. */
    struct leg *legs;
    unsigned unconfirmed; /* The number of legs that are in a target's list. */
    bool needs_route;     /* True if the move has lost a leg, because its target was deleted. */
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
    struct list node; /* In target->unconfirmed, or unlinked. */
};

/* The leader's progress with one target. It is not replicated. */
struct target_progress {
    uint64_t progress_ms;            /* When the target last confirmed a leg, or got work after being idle. */
    uint64_t retry_ms;               /* Until this time, only a response or a new leader causes a frame. */
    unsigned attempts;               /* Frames since the last confirmation. */
    struct queue_log_leader sent_to; /* The recipient of the last frame. */
    uint64_t sent_sequence;          /* The last sequence number in that frame. */
    size_t in_flight_bytes;          /* The size of that frame, or 0 if no response is expected. */
    bool is_passed_over;             /* True if routing has left out a message because of this target. */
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

/* The fields are read-only, except for those that are not replicated and the order of `busy_targets`. */
struct move_table {
    struct move *moves;
    struct move_target *targets;
    struct move_source *sources;
    struct list busy_targets;
    struct list ended; /* Moves whose legs are all confirmed. */
    size_t leg_count;
};

void move_table_init(struct move_table *t);
void move_table_clear(struct move_table *t); /* Frees everything, and leaves the table empty. */
struct move *move_table_move(const struct move_table *t, struct move_key key);
struct move_target *move_table_target(const struct move_table *t, uint64_t log_id);
struct move_source *move_table_source(const struct move_table *t, uint64_t log_id);
/* Returns 0 for an unknown source. */
uint64_t move_table_source_sequence(const struct move_table *t, uint64_t log_id);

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
};

/* Creates the move if necessary, adds the legs and clears `needs_route`. */
void move_put_assign(struct bytes *out, struct move_key key, const struct slice *envelope,
                     const struct leg_assignment *legs, size_t count);
/* Removes the move, if it exists. */
void move_put_remove(struct bytes *out, struct move_key key);
/* Removes the target and its legs. Moves without other legs are removed, and the others need a route. */
void move_put_remove_target(struct bytes *out, uint64_t log_id);
/* Sets the highest sequence number that is stored or rejected from a source. */
void move_put_source(struct bytes *out, uint64_t log_id, uint64_t sequence, bool is_rejected);
void move_put_remove_source(struct bytes *out, uint64_t log_id);

#endif
