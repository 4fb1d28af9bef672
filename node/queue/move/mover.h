/* The mover takes messages from one queue to others exactly once, for dead-lettering and redrive. Each engine
 * has one, which is both a source and a target.
 *
 * The source commits the target logs of each message, with the next sequence number of each pair of source
 * and target. It then sends the records. The target appends them together with a tied entry that stores the
 * highest sequence number, so it can drop repetitions. Finally the source settles the message. See
 * docs/internals/queues.md.
 *
 * The mover's replicated state is a section of the engine's state entries and snapshot. Internal to
 * node/queue. */
#ifndef QUEUE_MOVE_MOVER_H
#define QUEUE_MOVE_MOVER_H

#include "node/queue/context/engine_runtime.h"
#include "proto/queue/advisory.h"
#include "proto/queue/death.h"
#include "proto/queue/obstacle.h"

struct mover;
struct record_cache;

/* Why a message leaves its queue. The engine stores this with the message's state. */
struct departure {
    uint64_t queue_id;
    int64_t offset;
    int64_t relocated_by;     /* As in struct range. */
    enum death_reason reason; /* 0 for a redrive. */
    bool is_waiting;          /* As in struct range. */
    uint64_t target_queue_id; /* Only for a redrive. */
    int64_t time_ms;
    uint32_t deliveries, failures;
    uint64_t sequence;  /* The consumer sequence, for an advisory. */
    const char *error;  /* The consumer's error text; never NULL. */
    const void *edited; /* The result of edited_encode, which a redrive sends in place of the record. */
    size_t edited_size; /* 0 without an edit. */
    struct record_cache *records; /* The queue's view of the log. NULL selects that of mover_start. */
};

/* Returns true if the settings drop the messages that end for this reason. */
bool queue_drops_dead(const struct queue_settings *s, enum death_reason reason);
/* Returns true if such a message causes an advisory, which makes it a departure even if it is dropped. */
static inline bool queue_advises_dead(uint32_t rules, enum death_reason reason)
{
    return (rules & RULE_ADVISES_DEATHS) != 0 && (reason == DEATH_DELIVERY_LIMIT || reason == DEATH_REJECTED);
}
/* Returns false if the departure from this queue has no advisory. The result points into both. */
bool departure_advisory(const struct departure *d, const struct queue_meta *q, struct advisory *advisory,
                        char subject[ADVISORY_SUBJECT_SIZE]);

/* How a redriven message enters its target. A zeroed struct means as a copy. */
struct redrive_route {
    uint64_t reopening_log_id; /* If not 0, the target reopens the message's record in this log. */
    const char *rejection;     /* If not NULL, why the target cannot take the message. */
};
/* `message` still has the headers of a dead letter. */
struct redrive_route redrive_route_of(const struct metadata *m, const struct queue_meta *target,
                                      const struct record *message);

enum move_result {
    MOVE_COMPLETED,
    MOVE_DROPPED,   /* No route, a cycle without a rejection, or a record that can no longer be read. */
    MOVE_DISCARDED, /* The queue's settings drop such a dead letter. */
    MOVE_RETURNED,  /* The message stays in its queue, because a redrive's target is gone or it has attempts
                       left. */
    MOVE_REJECTED,  /* It stays too, because the target of its redrive has no record to reopen. */
    MOVE_PURGED,    /* No target has the message, and none will get it. */
    MOVE_PURGED_IN_DOUBT, /* A target has it, or may have it. */
};

/* The engine's side. The mover calls these only on the leader, and they refer to the state that includes the
 * uncommitted entries. */
struct mover_engine {
    void *data;
    /* Finds the first message in the state `moving` at or after (queue_id, offset), in that order, that is
     * not waiting. Returns false if there is none. The pointers in `departure` are valid until the next call
     * to the engine. */
    bool (*next_departure)(void *data, uint64_t queue_id, int64_t offset, struct departure *departure);
    /* Finds exactly this moving message, even if it is waiting. */
    bool (*find_departure)(void *data, uint64_t queue_id, int64_t offset, struct departure *departure);
    /* Makes a moving message a waiting one, until it is finished. */
    void (*mark_waiting)(void *data, uint64_t queue_id, int64_t offset);
    /* Adds operations to the state entry that is being built. Those of one mover_plan commit atomically. */
    void (*finish)(void *data, uint64_t queue_id, int64_t offset, enum move_result result);
    void (*record)(void *data, const void *operations,
                   size_t size); /* Reaches mover_apply after the commit. */
    /* Returns how many of the batch's first records the length limits of the log's queue accept. With
     * `breaks_cycle`, they accept all. */
    int32_t (*count_fitting)(void *data, const struct batch_header *header, const struct slice *batch,
                             bool breaks_cycle);
    /* Returns true if the moving messages of that queue can keep its consumers from the ready ones. */
    bool (*awaits_moves)(void *data);
    /* Proposes the pending entry, and then `operations` tied to `batch`. Returns the errors of propose_tied
     * and stream_index_admit_move. */
    int (*record_tied)(void *data, const void *operations, size_t size, const struct slice *batch);
    /* Makes the record of a letter a waiting message of an attached queue again, unless `only_checks` is set.
     * Returns 0, RECORD_LOADING, ERR_NOT_FOUND if the record is gone, or an error after which the source
     * tries again. */
    int (*reopen)(void *data, uint64_t queue_id, int64_t offset, const struct record *letter,
                  bool only_checks);
    /* Schedules a call of mover_plan. */
    void (*wake)(void *data);
};

/* `engine` is copied. */
struct mover *mover_create(struct queue_log *log, const struct queue_engine_runtime *runtime,
                           const struct mover_engine *engine);
void mover_destroy(struct mover *m);

/* ---- on every replica ---- */

/* Applies committed operations. Those of a tied entry arrive only together with its batch. Returns 0,
 * ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int mover_apply(struct mover *m, const void *operations, size_t size);
/* Applies only the sequence numbers of the letters that have arrived, for a table in doubt (table.h). */
int mover_apply_arrivals(struct mover *m, const void *operations, size_t size);
/* Reports that the committed state has dropped the queue, with its departures. */
void mover_queue_dropped(struct mover *m, uint64_t queue_id);
void mover_snapshot(const struct mover *m, struct bytes *out);
/* A size of 0 selects the empty state. Returns 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int mover_restore(struct mover *m, const void *state, size_t size);

/* ---- on the leader ---- */

/* `term` is the leader's Raft term. `records` must stay valid until mover_stop. The engine calls mover_plan
 * after the cache has loaded records. */
void mover_start(struct mover *m, uint64_t term, struct record_cache *records);
void mover_stop(struct mover *m);
/* Routes new departures, sends committed ones and finishes acknowledged ones. It records at most 256 KiB. The
 * engine calls it while it builds each state entry. */
void mover_plan(struct mover *m);
/* Ends the move of a message without waiting for its targets, which may be unable to respond. The message
 * must be moving. It adds operations to the state entry that is being built, which must commit atomically. */
void mover_purge(struct mover *m, uint64_t queue_id, int64_t offset);
/* Executes a `move` or `moved` frame. Both are valid in any term. */
void mover_receive(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                   const struct slice *payload);
void mover_link_reset(struct mover *m, uint32_t node_id);
/* Returns the reason for which a departure waits, or OBSTACLE_NONE if all its targets have stored it or are
 * storing earlier ones. Sets `target_queue_id` if the reason concerns a queue. */
enum queue_obstacle mover_obstacle(const struct mover *m, uint64_t queue_id, int64_t offset,
                                   uint64_t *target_queue_id);
/* Returns true if no further copy can wait, because of LIMIT_WAITING_RUNS. */
bool mover_is_at_run_limit(const struct mover *m);

/* Finishes a batch in the form of a `move` frame's payload. The caller owns the reference. */
struct slice move_batch_finish(struct batch_builder *builder);

#endif
