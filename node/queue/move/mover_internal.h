/* The parts of the mover:
 *
 *      mover.c          the life cycle, and the steps of a plan
 *      move_targets.c   the source chooses the targets of a departure
 *      move_route.c     it gives each copy a leg, or lets it wait
 *      move_sweep.c     it visits the new departures and the waiting ones
 *      move_advisory.c  the target and the letter of a JetStream advisory
 *      move_send.c      the source sends the committed legs
 *      move_receive.c   the target stores them
 *      move_reopen.c    an attached queue reopens the records of redriven letters instead
 *      move_waits.c     what a move waits for, and the cycles among those waits
 */
#ifndef QUEUE_MOVE_MOVER_INTERNAL_H
#define QUEUE_MOVE_MOVER_INTERNAL_H

#include "node/base/assert.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/env/pace.h"
#include "node/queue/move/letter.h"
#include "node/queue/move/move_table.h"
#include "node/queue/records/record_cache.h"
#include "node/queue/routing/route.h"

enum {
    /* A plan starts no further operation beyond this size. With the largest one, it stays below 256 KiB. */
    MOVE_PLAN_BYTES = 64 * 1024,
};

/* Each term begins a new range of sequence numbers. A log that has lost its end in a recovery therefore
 * reuses none that a target has stored. The limit keeps the numbers below INT64_MAX. */
enum { SEQUENCE_BITS_PER_TERM = 32, BASE_TERM_MAX = 1 << 30 };

struct mover {
    struct queue_log *log;
    const struct queue_engine_runtime *runtime;
    struct mover_engine engine;
    struct move_table committed;

    /* The remaining fields are used only while the replica leads. */
    struct record_cache *records; /* NULL on a follower. */
    struct move_table ahead;      /* The committed table, with the recorded operations applied. */
    struct bytes operations;      /* Those of the current plan. */
    size_t operations_applied;    /* The size of the prefix that `ahead` includes. */
    size_t marked_bytes;          /* An estimate of what the plan has added by marking messages as waiting. */
    bool has_lease;               /* The current plan has checked the routing lease. */
    struct env_timer timer;       /* Runs while a message is moving. */
    uint64_t cleanup_ms;          /* When to check again for deleted logs. */
    bool owes_estimates;          /* The decliners have not yet been told of this election. */
    uint64_t sequence_base;       /* The sequence numbers of this term's legs are above it. */
    struct env_task release_letter;
    struct letter letter;

    struct sweep *sweeps;      /* See move_sweep.c. */
    bool drains_first;         /* The wait lists and the sweeps take turns at the start of a plan. */
    struct route_result route; /* The result of the last route_message. */
    struct bytes chosen;       /* An array of struct chosen_target. */
    struct pace pace;
    uint64_t unpaid_cost; /* Of the work so far, which the next visit or frame waits for. */
    uint64_t letter_cost; /* Of composing `letter`. */
    bool has_turn;        /* The next plan follows a turn. */
    bool has_envelope;    /* See fan_out_letter. It refers to `letter`. */
    uint64_t next_warning_ms;
    struct bytes copies, legs; /* The memory of move_route.c. */

    struct {
        char subject[ADVISORY_SUBJECT_SIZE]; /* The last search for a target, and its result. */
        uint64_t version, log_id;
        int64_t max_bytes; /* The stream's max_msg_size, if positive. */
        struct bytes text; /* The memory of the last letter. */
        struct record_header header;
    } advised; /* Private to move_advisory.c. */

    /* These two are private to move_waits.c. The array has the ids of the full log that this one waits for,
     * of the one that it waits for, and so on. */
    struct bytes awaited_logs;
    struct wait_cycle {
        uint64_t target_id, source_id; /* This log's neighbors. The source is 0 if the cycle is too long. */
        uint64_t until_ms;
    } cycle;

    struct list waiting_sources; /* The sources in `ahead` that get a response after a commit. */
    struct list reopenings;      /* Private to move_reopen.c. */
};

/* ---- mover.c ---- */

/* Returns true if the node holds a routing lease. The rest of the plan may then call mover_metadata. */
static inline bool mover_check_lease(struct mover *m)
{
    m->has_lease = m->runtime->may_route(m->runtime->data);
    return m->has_lease;
}
/* Only for diagnostics, and for facts that never change back, such as a deletion. */
static inline const struct metadata *mover_stale_metadata(const struct mover *m)
{
    return m->runtime->metadata(m->runtime->data);
}
static inline const struct metadata *mover_metadata(const struct mover *m)
{
    ASSERT(m->has_lease);
    return mover_stale_metadata(m);
}
static inline bool mover_log_was_deleted(const struct mover *m, uint64_t log_id)
{
    return metadata_queue_log_was_deleted(mover_stale_metadata(m), log_id);
}
static inline uint64_t mover_now_ms(const struct mover *m)
{
    return env_now_ms(m->log->env);
}
static inline void mover_wake(const struct mover *m)
{
    m->engine.wake(m->engine.data);
}
/* Passes `m->letter` to the runtime's `notify`, and adds that work to `m->unpaid_cost`. */
const struct record *mover_notify(struct mover *m, const struct subscription *s, const struct queue_meta *q);
/* Applies to `ahead` the operations that were appended to `operations` since the last call. */
void mover_apply_ahead(struct mover *m);
/* Returns true if the plan may record more. Otherwise it schedules another plan. */
bool mover_has_capacity(const struct mover *m);
/* Returns false if the engine no longer has the message in the state `moving`. */
bool mover_find_departure(const struct mover *m, struct move_key key, struct departure *departure);
/* Removes the message's move, if it has one, and reports the result to the engine. */
void mover_finish(struct mover *m, struct move_key key, enum move_result result);
/* Marks the message as waiting, if it is not. That invalidates the pointers of `departure`. */
void mover_mark_waiting(struct mover *m, const struct departure *departure);
/* Adds a message to a wait list, which it returns. The caller marks the message. */
struct wait_list *mover_add_wait(struct mover *m, struct move_key key, struct wait_key wait);
/* Has the queue count a copy that it does not get. The id is 0 for a deleted one. */
void mover_count_dropped(struct mover *m, uint64_t queue_id, const char *reason);
enum letter_target mover_target_of(const struct mover *m, uint64_t log_id);
/* Composes `m->letter`, with the departure's record, or its edited form, in place of `input.record`. Returns
 * the results of record_cache_get. */
int mover_compose(struct mover *m, struct letter_input input);

/* ---- move_targets.c ---- */

struct target_request {
    const struct departure *departure;
    const struct queue_meta *source;
    struct slice envelope;
    const struct queue_meta *target; /* NULL selects the queues of the envelope, if there is one. */
    bool has_copies;                 /* An earlier routing has found a target, so the message has a route. */
};

enum target_verdict { TARGET_ACCEPTS, TARGET_WAITS, TARGET_DECLINES };

struct chosen_target {
    uint64_t queue_id; /* No two targets of a choice have the same. */
    uint64_t log_id;   /* Whatever the verdict, it is 0 only while the log does not exist. */
    enum target_verdict verdict;
    enum queue_obstacle obstacle; /* Unless it accepts. */
    struct letter_delay delay;
    const struct subscription *wrapped_for; /* NULL unless the copy gets its envelope. */
    bool is_kept; /* The queue declines the copy, and `log_id` belongs to its keeper, which accepts it. */
};

struct target_choice {
    enum {
        CHOICE_MADE,        /* There may be no targets. */
        CHOICE_LOADING,     /* The mover is woken when the record is available. */
        CHOICE_RECORD_GONE, /* The record can no longer be read. */
        CHOICE_WAITS,       /* `obstacle` keeps the message from all targets. */
    } result;
    enum queue_obstacle obstacle;
    const struct chosen_target *targets; /* Only with CHOICE_MADE. Valid until the next choice. */
    size_t count;
};

/* Composes `m->letter`, and adds its work to `m->unpaid_cost`. It must count and charge nothing, because it
 * runs again for a message whose copies wait. */
struct target_choice move_targets_choose(struct mover *m, const struct target_request *r);
void move_targets_stop(struct mover *m);

/* ---- move_route.c ---- */

/* Returns true, at a limited rate, if the caller may log a warning. */
bool mover_may_warn(struct mover *m);
/* Returns true if the target's legs will not be confirmed soon, so that nothing else may wait for them. */
bool move_route_is_stalled(const struct mover *m, const struct move_target *target);
/* Returns true if the log may get another leg. */
bool move_route_has_room(const struct mover *m, uint64_t log_id);

enum visit {
    VISIT_DONE,        /* Each copy has a leg or a place in a wait list, or the message is finished. */
    VISIT_LATER,       /* Nothing has changed, and the same visit will soon succeed. */
    VISIT_NO_ROOM,     /* The message stays in its list, because the target takes no leg. */
    VISIT_OBSTRUCTED,  /* It stays because of the list's `obstacle`, which the later messages share. */
    VISIT_PASSED_OVER, /* It stays because of an obstacle of its own. */
};
/* Routes a message of a wait list, or a new departure if `list` is NULL. That gets one of the first two
 * results. VISIT_DONE can free the list. */
enum visit move_route_visit(struct mover *m, const struct departure *departure,
                            const struct queue_meta *source, struct wait_list *list);
/* Abandons the target's first leg if all queues decline the message, or if another target has stored it and
 * this one is off its route or declines it. Returns VISIT_DONE if it did, VISIT_LATER, or VISIT_NO_ROOM. */
enum visit move_route_withdraw(struct mover *m, struct move_target *target);

/* ---- move_sweep.c ---- */

/* Returns true if the mover may visit another departure or build another frame. Otherwise its turn schedules
 * a plan. */
bool mover_pay(struct mover *m);
void move_sweep_plan(struct mover *m);
/* Makes the sweeps visit every departure again, because one that they have passed needs a route. */
void move_sweep_restart(struct mover *m);
void move_sweep_stop(struct mover *m);

/* ---- move_advisory.c ---- */

/* Returns the log of the stream that captures the departure's advisory, or 0. */
uint64_t move_advisory_target(struct mover *m, const struct departure *d, const struct queue_meta *q);
/* Sets `m->letter.record`. Returns 0, or ERR_NOT_FOUND if the queue cannot have advisories. */
int move_advisory_compose(struct mover *m, const struct departure *d, const struct queue_meta *q);

/* ---- move_send.c ---- */

void move_send_plan(struct mover *m);
void move_send_handle_response(struct mover *m, const Flotilla__QueueMoved *moved);

/* ---- move_receive.c ---- */

void move_receive_batch(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                        const struct slice *batch);
/* Responds as soon as the source's letters so far are committed. */
void move_receive_respond(struct mover *m, struct queue_peer to, uint64_t source_log_id, int error);
/* Responds to the sources whose batches have been committed. */
void move_receive_committed(struct mover *m);

/* ---- move_reopen.c ---- */

/* Keeps a valid frame for the next plans. It replaces an earlier one of the same source. */
void move_reopen_add(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *batch);
void move_reopen_plan(struct mover *m);
void move_reopen_stop(struct mover *m);

/* ---- move_waits.c ---- */

/* Sets `awaited_logs` of a response. The array is valid until the next call to the mover. */
void move_waits_report(const struct mover *m, Flotilla__QueueMoved *moved);
void move_waits_note_response(struct mover *m, const Flotilla__QueueMoved *moved);
/* Returns true if this log must accept the source's letters beyond its limits, because it waits for that
 * source. */
bool move_waits_for_source(const struct mover *m, uint64_t source_log_id);
/* Returns 0 if the log belongs to a topic that is not a stream. */
uint64_t move_waits_queue_of_log(const struct metadata *metadata, uint64_t log_id);

#endif
