/* One queue on the leader: its settings, and the local state that a successor rebuilds or does without.
 *
 * A pass plans a queue in steps. Each step reads a limited number of records, and stops if a record must be
 * loaded first. It then sets `is_waiting`, and continues in a later pass. */
#ifndef QUEUE_LEADER_SERVED_QUEUE_H
#define QUEUE_LEADER_SERVED_QUEUE_H

#include "node/base/id_map.h"
#include "node/base/state_machine.h"
#include "node/env/pace.h"
#include "node/queue/history/event.h"
#include "node/queue/leader/leader.h"
#include "node/security/fair_pool.h"
#include "proto/queue/profile.h"
#include "proto/util/minmax.h"

enum {
    DETAIL_BYTES_MAX = 2 * 1024 * 1024, /* Limit on the error texts and edits of a queue's moving messages. */
};

struct filter;
struct holders;
struct listing;
struct limits;
struct rate;
struct searches;

/* The facts about a message at the head that the leader needs without its record. */
struct head {
    int64_t offset;   /* -1 if the other fields are not set. */
    int64_t since_ms; /* The later of its timestamp and its due time. */
    int64_t ttl_ms;   /* The message's own. */
    bool is_late;     /* It was delayed or reopened, so it has arrived later than its offset shows. */
};

/* Deferred records that the side index may not contain yet. The timer must not pass them. */
struct unindexed {
    int64_t end; /* They are below this offset; 0 if there are none. */
    struct due_position earliest;
};

/* Private to relocation.c. */
struct relocation {
    enum { RELOCATION_IDLE, RELOCATION_WATCHING, RELOCATION_SURVEYING, RELOCATION_COPYING } phase;
    int64_t offset;
    int64_t end;  /* Of the survey, or of the watched prefix. */
    int64_t goal; /* The end of the longest prefix that is worth freeing, or 0. */
    uint64_t read_bytes, waiting_bytes;
    uint64_t unopened;      /* The messages of the survey that are still in the backlog. */
    int64_t settled;        /* The estimated number of settled records in the survey. */
    int64_t futile_settled; /* That number, if the survey has ended without a goal. */
    int64_t erasure_end;    /* The leader's, at the start of the survey. */
    uint64_t last_entry;    /* The next step waits for its commit. */
    uint64_t paused_until_ns;
};

/* Private to relocation.c: the limited waits of a relocation for clients. A time of 0 means none. */
struct relocation_waits {
    uint64_t scanned_until_ns; /* A scan may continue until then. */
    uint64_t removed_until_ns; /* The same for a scan that removes messages. */
    uint64_t scans_since_ns;   /* The start of the wait for scans. */
    int64_t overdue_end;       /* The records below it have had that wait. */

    uint64_t hold_from_ns;  /* New transactions are held back for a while from then on. */
    struct bytes producers; /* Of int64_t: the ids of those that have an open transaction from this term. */
};

/* Only inactivity.c changes it. The times are readings of served time. */
struct inactivity_state {
    enum { USE_ONGOING, USE_COMMITTING, USE_ENDED } phase;
    uint64_t last_entry;      /* USE_COMMITTING ends with its commit. */
    uint64_t unused_since_ms; /* The start of USE_ENDED. */
    uint64_t kept_until_ms, absent_until_ms, redeclared_until_ms;
    uint64_t absent_since_ns; /* The env_now_ns at which the latest absence began. */
    /* The metadata version when the last consumer left, or 0 if it was lost. */
    uint64_t cause_version;
};

/* Private to reader.c. */
struct reader_state {
    bool may_be_ahead;         /* An earlier leader may have delivered more than the state shows. */
    uint64_t awaited_until_ns; /* Limit on the wait of takes for the next position. */
    uint64_t required_entry;   /* No result precedes its commit. */
    int64_t checked_end;       /* The earlier results have waited for the removals below it. */
    uint64_t resume_sequence;  /* Not 0 while the queue catches up with a position. */
    int64_t resume_offset, resume_end;
};

/* Private to recorder.c, except `requester`. */
struct recorder_state {
    int64_t traced_end; /* No open message from here on has an id. */
    /* In a private log, the records from the first offset on were identified at their append, and those from
     * the second one on have no id. */
    int64_t identified_from, identified_end;
    const char *requester; /* The user whose request is being executed, or NULL. */
};

/* The life of a queue on its leader (life_cycle.h). A *pass* is one round of the leader's planning
 * (leader.h), and a *waiter* is a consumer or a request that waits for messages (line.h).
 *
 *                   +------------------- awake -------------------+
 *      OPENING ---> | CAUGHT_UP    DISPATCHING    AWAITING_CLAIMS | ---> CLOSED
 *                   +---------------------------------------------+        ^
 *                          ^                 |                             |
 *                          +---- DORMANT <---+                             |
 *                                   +--------------------------------------+
 *
 * A queue enters the box at CAUGHT_UP, and each pass then selects any of the three *awake* states. A periodic
 * check makes an unused queue dormant. That check, a request or a change of its settings awakens it.
 *
 * What must outlast the leader, such as a fence or QUEUE_DOOMED, is in the replicated `state` instead. */
enum served_state {
    SERVED_OPENING,     /* served_queue_create is rebuilding the local state. */
    SERVED_CAUGHT_UP,   /* The last pass has left no message that a waiter could take. */
    SERVED_DISPATCHING, /* The last pass could not finish its deliveries, so a later one continues. */
    /* Messages are kept for waiters that have yet to claim an offer, to reconnect to a new leader, or to
     * finish the search for their selector. */
    SERVED_AWAITING_CLAIMS,
    SERVED_DORMANT, /* The queue is unused and only waits for its expiry. Passes leave it out. */
    SERVED_CLOSED,  /* The queue is deleted or the term has ended, and it is freed. */
};

struct served_queue {
    struct state_machine life; /* An enum served_state. Only life_cycle.c changes it. */
    struct leader *leader;
    uint64_t id;
    const struct queue_state *state; /* In the table `ahead`. */
    uint64_t inherited_dead_lettered;
    struct queue_settings settings; /* Without its strings, and with only its own `ttl` (periods.h). */
    struct filter *filter;          /* May be NULL. */
    uint64_t filtered_version;      /* Private to undecodable.c. */
    uint64_t changed;               /* The metadata_queues_version in which the queue last changed. */
    int64_t created_ms;             /* The cluster's time at its creation. */
    uint32_t partitions;            /* The number of the queue's logs. */
    bool is_inbox;
    struct queue_profile profile;
    struct record_cache *records; /* One of the leader's. */
    /* The highest cursor when the settings were applied. It can be beyond the stable offset if the queue has
     * read uncommitted records, or if retention has deleted the start of an open transaction. */
    int64_t min_end;

    unsigned reads_left; /* In the current step. */
    uint64_t free_cost;  /* What the step may still spend without `pace`. */
    struct pace pace;
    bool is_waiting;
    struct {
        bool is_awaited;    /* A step has stopped at such a record since the last unreadable_end_wait. */
        uint64_t since_ns;  /* All passes since then have stopped at one. Otherwise it is 0. */
    } unreadable;           /* The wait for records that no replica can read (unreadable.h). */
    bool reports_usage;     /* Private to capacity.c. */
    uint64_t seen_removals; /* While it is dormant: the leader's `planned_removals` when that began. */
    bool has_moves;         /* The last pass had moving messages, or was still reading those behind them. */
    /* The queue's end and the log's time in the last pass that caught up. Later messages are *fresh*. */
    int64_t fresh_end, last_pass_ms;
    int64_t unparsable_end; /* The offset after the last unparsable record, or -1. */

    struct {
        struct unindexed older, newer; /* The newer group grows while the index catches up with the older. */
        int64_t indexed_end;           /* The index must cover the earlier groups, which end here. */
        bool is_behind;                /* It may have left due records, which the cursor must not overtake. */
        bool is_waiting;               /* Its last step, or the sweep, will wake the leader. */
        int64_t reapplied_end;         /* The open messages below it have the present `delay`. */
    } timer;
    struct {
        uint64_t doomed_entry;
        uint64_t since_ns, next_report_ns; /* Both are 0 while the queue is in use. */
        uint64_t asked_ns, retried_ns;     /* The first and last try of a client that awaits a check, or 0. */
    } unused;                              /* Private to unused.c. */
    struct {
        bool is_active;
        int64_t end;          /* The queue's end at the start. */
        int64_t timestamp_ms; /* Of the last message that was leased for the first time, or 0. */
        uint64_t leased_ns;
    } replay;                  /* Deliveries at the pace of the messages' times (replay.h). */
    uint64_t stalled_since_ns; /* The start of a wait for the bucket, or 0 after any progress. */
    struct {
        unsigned rules; /* A bit for each rule that is not reported again before this time. */
        uint64_t until_ns;
    } reports;                 /* Private to totals.c. */
    uint64_t fence_overdue_ns; /* Private to fence.c. */
    int64_t outdated_from;     /* Private to periods.c. */
    struct inactivity_state inactivity;
    struct reader_state reader;
    struct recorder_state recorder;
    struct relocation relocation;
    struct relocation_waits relocation_waits;
    struct line *line;
    struct holders *holders;
    struct searches *searches;
    struct limits *limits;
    struct rate *rate;
    struct timings *timings;            /* Private to timings.c. NULL before the first delivery. */
    struct queue_failure *last_failure; /* Owned; NULL before the first failure. */
    struct listing *listing;            /* Private to listing.c. */
    struct list requests;
    size_t request_count;
    struct sorted_set receives;         /* Private to takes.c. */
    struct list takes, responded_takes; /* Private to takes.c. The second is empty between passes. */
    size_t take_count;
    int64_t acknowledged_end; /* A cumulative acknowledgement would find nothing below this offset. */

    struct fair_hold core_ranges, log_ranges; /* Its ranges, in the shares of its owner (capacity.c). */
    struct id_map
        edits; /* Copies of the state's edits that frames can refer to: struct slice, by offset + 1. */
    struct head oldest_open;
    struct level_heads {
        struct head ready, cursor;
    } heads[]; /* For each level. */
};

static inline bool served_queue_has(const struct served_queue *q, enum rule rule)
{
    return (q->profile.rules & (uint32_t)rule) != 0;
}

/* Returns true if ready messages may be about to go to a waiter. */
static inline bool served_queue_is_delivering(const struct served_queue *q)
{
    return sm_is_any(&q->life, SM_BIT(SERVED_DISPATCHING) | SM_BIT(SERVED_AWAITING_CLAIMS));
}

static inline bool served_queue_is_subscribed(const struct served_queue *q)
{
    return (q->state->flags & QUEUE_UNSUBSCRIBED) == 0;
}

/* Returns the offset after the queue's last record. */
static inline int64_t served_queue_end(const struct served_queue *q)
{
    if (!served_queue_is_subscribed(q))
        return queue_state_highest_cursor(q->state);
    return max_i64(q->settings.reads_uncommitted ? leader_end_for(q->leader, &q->settings) : q->leader->end,
                   q->min_end);
}

/* Returns the number of offsets beyond that end. They are in an open transaction or behind one. */
static inline uint64_t served_queue_undecided(const struct served_queue *q)
{
    if (!served_queue_is_subscribed(q))
        return 0;
    return (uint64_t)queue_log_distance(q->leader->log, served_queue_end(q), leader_log_end(q->leader));
}

/* Returns the number of offsets below `end` that the log has skipped, and that are not in the state's
 * `passed` yet. The lowest level counts them, like a hole. */
static inline int64_t served_queue_skips_ahead(const struct served_queue *q, int64_t end)
{
    return (int64_t)offset_set_count(queue_log_skips(q->leader->log), q->state->next[0], end);
}

/* Returns the number of offsets in the backlog. */
static inline uint64_t served_queue_backlog(const struct served_queue *q)
{
    const int64_t end = served_queue_end(q);
    return queue_state_backlog(q->state, end - served_queue_skips_ahead(q, end));
}

/* Saturates. The duration must not be negative. */
static inline int64_t time_after(int64_t time_ms, int64_t duration_ms)
{
    return time_ms > INT64_MAX - duration_ms ? INT64_MAX : time_ms + duration_ms;
}

/* Returns a part of `r` in another state, with only the fields that all states have. */
static inline struct range range_in_state(const struct range *r, int64_t first, int64_t end,
                                          enum message_state state)
{
    return (struct range){.first = first,
                          .end = end,
                          .state = state,
                          .level = r->level,
                          .deliveries = r->deliveries,
                          .failures = r->failures,
                          .is_failure_reported = r->is_failure_reported,
                          .sequence_base = r->sequence_base,
                          .relocated_by = r->relocated_by,
                          .reopened_ms = r->reopened_ms,
                          .body_size = r->body_size,
                          .key_hash = r->key_hash,
                          .affinity_hash = r->affinity_hash};
}

/* Adds an operation to the plan. This invalidates pointers to the queue's ranges. */
#define PLAN(q, type, ...) plan_add(&(q)->leader->plan, &(struct operation){type, (q)->id, __VA_ARGS__})

/* Creates the queue in the table if it is not there. Returns NULL if its start is not known yet, or if this
 * node cannot compile the filter. */
struct served_queue *served_queue_create(struct leader *l, const struct queue_meta *meta,
                                         uint32_t partitions);
void served_queue_configure(struct served_queue *q, const struct queue_meta *meta, uint32_t partitions);
/* Reports `error` to the holders and the pending requests. */
void served_queue_destroy(struct served_queue *q, int error);
/* Runs the steps of a pass, each of which may read `records` records. */
void served_queue_plan(struct served_queue *q, unsigned records);
void served_queue_begin_step(struct served_queue *q, unsigned records);

/* Returns true if the bucket may be what an unfinished step waits for. While the queue awaits its turn on the
 * event loop, it has a record at hand, and only the pass in that turn can tell. */
bool served_queue_may_await_bucket(const struct served_queue *q);
/* Counts one unit of work. Returns false, and schedules another pass, if the step has reached its limit. */
bool served_queue_spend(struct served_queue *q);
/* An unparsable record has a valid checksum, so no replica has a better copy. It counts as lost. After
 * READ_HOLE, only record->hole_end is set. A relocated message is read from its copy, and has its own offset.
 */
enum read_result { READ_DONE, READ_LATER, READ_DELETED, READ_UNPARSABLE, READ_HOLE };
enum read_result served_queue_read(struct served_queue *q, int64_t offset, struct cached_record *record);
/* Works like served_queue_read, and also waits until the queue's filter and `extra`, which may be NULL, can
 * be applied to the record without holding the event loop. */
enum read_result served_queue_examine(struct served_queue *q, int64_t offset, struct filter *extra,
                                      struct cached_record *record);
/* Frees `edits`. No record from served_queue_read may be in use. */
void served_queue_release_edits(struct served_queue *q);
/* Returns false if the filter excludes an examined record, which is never so in a private log. It does not
 * exclude one that it cannot decode (undecodable.h). */
bool served_queue_matches(struct served_queue *q, const struct cached_record *record);
unsigned served_queue_level(const struct served_queue *q, int16_t priority);
/* Returns a set of priority_bit that has all priorities of the level. */
uint64_t served_queue_priorities(const struct served_queue *q, unsigned level);
/* Returns the state in which the queue takes up the record. */
struct range served_queue_new_range(const struct served_queue *q, int64_t offset,
                                    const struct message_facts *facts);
/* Returns the side index, or NULL if it does not reach back to the queue's backlog yet. */
struct side_index *served_queue_index(const struct served_queue *q);
/* Decides whether the replicas index the backlog at which the queue has just been positioned. */
void served_queue_choose_index(struct served_queue *q);

void served_queue_set_flag(struct served_queue *q, enum queue_flag flag, bool value);
/* Adds to TOTAL_LEASED or TOTAL_UNSENT. */
void served_queue_count_deliveries(struct served_queue *q, enum queue_total total, uint64_t count);
/* Discards the local state that depends on the cursors. */
void served_queue_reset_position(struct served_queue *q);

/* ---- capacity.c: the limits on replicated state. They never reject a settlement. ---- */

/* Returns the number of further messages that the queue may open. It is 0 only if some are open. */
uint64_t served_queue_capacity(const struct served_queue *q);
/* Returns true if order by key has opened as many ready messages as it may. */
bool served_queue_is_at_blocked_limit(const struct served_queue *q);
/* Returns true if so many dead letters wait for their targets that the queue must accept no messages. */
bool served_queue_is_at_waiting_limit(const struct served_queue *q);
/* Returns a number of open messages that no queue exceeds. */
uint64_t open_messages_limit(const struct env *env);
/* Returns the number of messages that a queue may open, however full the pools of ranges are. */
uint64_t assured_messages(const struct env *env);
bool served_queue_pool_is_half_full(const struct served_queue *q);
uint64_t skipped_ranges_limit(const struct served_queue *q);
/* Returns true if the log's queues should add no state that they can do without. */
bool served_queue_table_is_full(const struct served_queue *q);
/* Reports the usage at the end of a pass, and schedules another while the queue is near a limit. */
void served_queue_report_usage(struct served_queue *q);
void served_queue_withdraw_usage(struct served_queue *q);

#endif
