/* The leader's side of a queue engine. It exists from the moment at which a leading replica has a queue to
 * the end of that term, and makes all decisions about messages.
 *
 * Requests and timers only record their effect and schedule a pass. A pass plans each queue, lets the mover
 * plan, and proposes the result as one state entry. */
#ifndef QUEUE_LEADER_LEADER_H
#define QUEUE_LEADER_LEADER_H

#include "node/env/pace.h"
#include "node/queue/leader/outputs.h"
#include "node/queue/leader/replica.h"
#include "node/queue/stream/screening.h"
#include "node/queue/table/fate.h"

struct served_queue;

/* Only the files of this folder change the fields. */
struct leader {
    struct queue_replica *replica;
    struct queue_log *log;
    uint64_t term;
    int64_t end;    /* The queues end here: after the last proposed record, or at an open transaction. */
    int64_t now_ms; /* The log's time in the current pass or request. */
    struct env_timer time_wait; /* Runs until the node knows the cluster time. */
    /* False while the node may lack a change of the settings. They then discard no message and no queue. */
    bool has_current_settings;
    bool is_primary; /* Otherwise passes only inspect the queues, and the plan waits. */
    bool is_active;  /* See archive_is_active. */

    struct doubt doubt; /* That of the table when the term began. */
    struct queue_plan plan;
    struct outputs outputs;
    struct bytes event; /* The buffer of recorder.c. */
    struct record_cache *records;
    struct record_cache *uncommitted; /* For the queues with `read-uncommitted`; NULL before the first one. */
    struct sorted_set queues;         /* struct served_queue, by id. */
    struct sorted_set awake;          /* Those that are not dormant. */
    uint64_t dormant_check_ns;        /* When the others are checked next. */
    uint64_t planned_removals;        /* Counts how often the awake queues have seen `removed`. */
    struct offset_set removed;        /* The offsets whose removal the queues have not seen yet. */
    struct offset_set purged;         /* The part of `removed` that causes no advisories. */
    struct bytes removed_subjects;    /* For some of `removed`: a u64 offset, the subject and a zero byte. */
    struct offset_set unchecked;      /* Private to retention.c, like the next four fields. */
    int64_t checked_end;
    int64_t inherited_end;            /* The records below it stay until a queue has consumed them. */
    uint64_t checks, checks_ns;       /* The checks of one loop iteration, and its time. */
    int64_t erasure_end;              /* A relocation frees the settled records below it at any cost. */
    struct time_search *start_search; /* For the queues with `start-time`. */

    struct pace pace; /* For the passes of a log that has many queues. */
    struct env_task task;
    struct env_timer timer;
    uint64_t wake_in_ns; /* During a pass: the shortest delay after which a queue needs another. */
    uint64_t timer_due_ns;
    uint64_t lazy_until_ns; /* When operations that are not urgent must be proposed; 0 if there are none. */
    bool has_prepared;      /* A transaction has had prepared acknowledgements in this term. */
    struct orphan_wait {
        int64_t first_id;
        uint64_t until_ns;
    } orphans; /* Private to prepared.c. */
    bool may_have_fences;
    uint64_t fence_overdue_ns; /* Of the topic's fence. Private to fence.c. */
    bool has_new_stats;        /* It has called `stats_changed` since leader_each_stats. */
    bool is_planning;
    bool proposes_own_batch; /* True during leader_propose_tied. */
};

/* The plan starts from `table`. */
struct leader *leader_create(struct queue_replica *replica, uint64_t term, const struct queue_table *table);
/* Fails the pending requests and detaches the holders. */
void leader_destroy(struct leader *l);

/* Creates, updates and drops queues according to the runtime's definitions. */
void leader_read_definitions(struct leader *l);
/* Creates or updates only this queue. */
void leader_define_queue(struct leader *l, const struct queue_meta *meta, uint32_t partitions);
/* Executes a router's frame, except an append, for one of the queues. */
void leader_receive(struct leader *l, struct queue_peer from, const Flotilla__QueueFrame *frame);
/* Executes a QueuePrepare for one of the queues. The coordinator has just confirmed its transaction. */
void leader_prepare(struct leader *l, const struct recipient *from, const Flotilla__QueuePrepare *request);
/* Implements `before_marker` of struct queue_log_listener. */
int leader_before_marker(struct leader *l, const struct marker *marker);
bool leader_has_queues(const struct leader *l);
/* Returns the offset of the next proposed record. It is beyond `end` while a transaction is undecided. */
int64_t leader_log_end(const struct leader *l);
/* Return the end of a queue that has these settings, and the cache from which it reads. */
int64_t leader_end_for(const struct leader *l, const struct queue_settings *s);
struct record_cache *leader_records_for(struct leader *l, const struct queue_settings *s);
/* Returns the nearest offset between the log's start and that end. */
int64_t leader_limit_offset(const struct leader *l, const struct queue_settings *s, int64_t offset);
struct served_queue *leader_find_queue(const struct leader *l, uint64_t queue_id); /* NULL if unknown. */
bool leader_serves(const struct leader *l, uint64_t queue_id);
struct message_fate leader_fate(const struct leader *l, uint64_t queue_id, const struct record *record);
void leader_link_reset(struct leader *l, uint32_t node_id);
void leader_node_died(struct leader *l, uint32_t node_id);
void leader_each_stats(struct leader *l,
                       void (*each)(void *data, uint64_t queue_id, const struct queue_stats *stats),
                       void *data);

/* Returns the `dedup-window` of the queue that owns the log, or 0. */
int64_t leader_dedup_window_ms(const struct leader *l);
/* Counts and records the duplicates that the log has dropped, in each of its queues. */
void leader_note_duplicates(struct leader *l, const int64_t *originals, size_t count);
/* Decides about each record of a publish. Leaves `screening` empty if it accepts all. Returns 0,
 * ERR_QUEUE_FULL or ERR_QUEUE_LOADING, as QueueAppend in queue_peer.proto describes. */
int leader_admit(struct leader *l, const struct batch_header *header, const struct slice *batch,
                 struct screening *screening);
/* `verdicts` are those of leader_admit for this batch, or NULL. */
void leader_batch_proposed(struct leader *l, const struct batch_header *header, const struct slice *batch,
                           const struct bytes *verdicts);
void leader_batch_committed(struct leader *l);
void leader_entry_committed(struct leader *l);
void leader_compacted(struct leader *l);
void leader_retention_changed(struct leader *l);
void leader_removing(struct leader *l, int64_t first, int64_t end);

/* Runs a pass now, unless the log has many queues and must wait for a turn. */
void leader_plan(struct leader *l);
/* Runs a pass for only this queue. If it planned the others too, they would need turns of their own, without
 * end. */
void leader_plan_in_turn(struct leader *l, struct served_queue *q);
/* Returns `is_active && has_current_settings`. If the latter is false, it schedules another pass. */
bool leader_may_discard(struct leader *l);
/* Runs a pass at the end of the loop iteration. */
void leader_wake(struct leader *l);
/* During a pass, these request another after a delay, or at a time of the log's clock. */
void leader_wake_in(struct leader *l, uint64_t delay_ns);
void leader_wake_at(struct leader *l, int64_t time_ms);

/* Works like plan_propose_tied. */
int leader_propose_tied(struct leader *l, const struct state_entry *tied, const struct slice *batch);

/* These implement struct mover_engine. */
bool leader_find_departure(struct leader *l, uint64_t queue_id, int64_t offset, struct departure *departure);
void leader_mark_waiting(struct leader *l, uint64_t queue_id, int64_t offset);
bool leader_next_departure(struct leader *l, uint64_t queue_id, int64_t offset, struct departure *departure);
void leader_finish_move(struct leader *l, uint64_t queue_id, int64_t offset, enum move_result result);
int leader_reopen(struct leader *l, uint64_t queue_id, int64_t offset, const struct record *letter,
                  bool only_checks);
void leader_record_move(struct leader *l, const void *operations, size_t size);
int32_t leader_count_fitting(struct leader *l, const struct batch_header *header, const struct slice *batch,
                             bool breaks_cycle);
bool leader_awaits_moves(const struct leader *l);
int leader_record_tied(struct leader *l, const void *operations, size_t size, const struct slice *batch);

#endif
