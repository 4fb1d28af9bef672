/* The model of a queue log. It replays each committed entry once, when the first replica applies it, and
 * keeps the fate of every record in every queue. Unlike an engine, it sees the records and forgets nothing.
 *
 * - A record is not taken up, open, or settled for a cause that the workload or the settings have given.
 * - A message has one lease at a time and none once it is settled. Its delivery numbers rise by one.
 * - Every delivery has a committed lease, and no two deliveries to applications have the same number.
 * - No message is leased before it is due, ahead of an unsettled message of its key, beyond the rate, or
 *   while another single active consumer has leases.
 * - A holder gets only what its selector matches. With affinity, a key is with one holder at a time, in
 * order, and a sticky one stays until that holder leaves.
 * - Under their rules, redeliveries follow the order of return, and first deliveries the original pace.
 * - A lease ends only by a settlement, at its deadline, or together with its holder (holders.h).
 * - A relocated message is live exactly once, and keeps its state. An open one also keeps its offset.
 * - A redrive reopens a message at most once, and it then waits for the leases of its key.
 * - A seek skips no more than was requested, and the messages from its offset on are new again.
 * - No lease exceeds max-in-flight, and a queue with a delay stores no published message without a due time.
 * - The log never starts above an unsettled message, unless it has a size limit. */
#ifndef SIM_QUEUES_REPLAY_H
#define SIM_QUEUES_REPLAY_H

#include "node/queue/table/table.h"
#include "proto/queue/timings.h"
#include "tests/sim/queues/holders.h"
#include "tests/sim/queues/messages.h"

/* The observers search for this text, with which the keys of some messages begin. */
#define SEARCHED_KEY "key1"

struct record_model {
    struct tracked_message *message;
    struct message_facts facts;
    int color;
    bool is_dead_letter;
    const struct definition *origin; /* The first queue with the name in which it died, or NULL. */
    bool is_relocated;               /* True for the copy that a relocation has appended. */
    bool is_hole;                    /* A skip, a marker, or a record of an aborted transaction. */
    bool has_searched_key, has_traceparent;
    uint64_t version; /* See message_version. */
};

/* The values in between are those of enum message_state. */
enum { FATE_BACKLOG = 0, FATE_SETTLED = MESSAGE_MOVING + 1 };

struct time_bounds {
    int64_t earliest_ms, latest_ms;
};

/* One record in one queue. */
struct copy {
    int fate;
    uint32_t deliveries, failures;
    struct holder_id holder;
    int64_t time_ms, rank, relocated_by, reopened_ms; /* As in struct range. */
    bool is_being_relocated;                          /* Its copy is committed, and the tied entry is next. */
    uint64_t relocated_at; /* The index at which it was carried out of the backlog, or 0. */
    uint64_t turn;         /* Of a ready message: the queue's `returns` after its return, or 0. */
    struct move_facts move;
    uint64_t leased_term; /* The term in which its latest lease began. */
    struct time_bounds leased;
    uint32_t leases;   /* The number of committed leases. */
    uint32_t sent;     /* The number of deliveries that leaders have sent, without repetitions. */
    uint64_t received; /* A bit for each of the first delivery numbers that an application has seen. */
    bool is_acknowledged, is_rejected;       /* By an application. */
    struct tracked_transaction *transaction; /* It plans to acknowledge the current lease. May be NULL. */
    bool is_rejected_by_transaction;         /* That transaction plans to reject it instead. */
    bool has_ended_key;                      /* A message has ended its key during the current lease. */
    bool has_freed_key;                      /* It is a dead letter that has waited for a target. */
    bool has_settlement;                     /* A router has sent one during the current lease. */
    uint32_t deliveries_before_seek; /* The highest such number. An application may still receive them. */
    const char *client_id;           /* Of the application that has received the current lease, or NULL. */
    uint64_t reopened_version;       /* Of the edit that replaces its record, or 0. */
    bool has_recorded_edit;          /* Until the operation that stores the edit. */
    uint32_t edit_rounds;            /* How often the editors have chosen it. */
    uint32_t recorded_delivery;      /* The number in its latest event about a lease, or 0. */
    bool has_recorded_end;           /* The next operation must end it, for `recorded_cause`. */
    enum queue_total recorded_cause;
    bool is_in_delivery; /* This field and the next are private to spans.c. */
    uint64_t calm_term;
    uint32_t edited_sizes; /* A bit for the body size of each edit with which it has departed. */
};

struct queue_model {
    struct log_model *log;
    const struct definition *definition;
    int64_t start_offset;
    uint64_t settled[QUEUE_TOTALS]; /* The settled messages, by cause. */
    uint64_t declined;      /* The confirmed messages that the queue lacks, which its first log must count. */
    uint64_t reopened;      /* The number of redriven messages that have come in without a new record. */
    int64_t unsettled_from; /* All records below it are settled or are not the queue's. */
    int64_t before_policy_ttl[POLICY_TTLS]; /* Private to policies.c. */
    struct bytes copies;                    /* An array of struct copy, indexed by replay_slot. */
    struct bytes key_owners;                /* Private to fates.c. */
    bool had_affinity;    /* A key may keep a message, and those behind it, from any holder. */
    bool had_selector;    /* A consumer with a selector has got a lease. */
    uint64_t bucket_term; /* The term that the token bucket belongs to. */
    uint64_t bucket_ns;
    double tokens;
    uint64_t recorded_ends; /* The number of copies with `has_recorded_end`. */
    uint64_t returns;       /* The number of times that a delivered message has become ready. */
    struct pace_model {
        uint64_t term; /* The leader of this term keeps the pace at least for the offsets below `end`. */
        int64_t end;
        int64_t timestamp_ms; /* Of the last record that it has leased from the backlog, or 0. */
        uint64_t leased_ns;   /* The earliest time at which it can have done so. */
    } pace;
    struct expected_times {
        uint64_t term, count, min_sum_ms, max_sum_ms;
    } times[QUEUE_TIMINGS]; /* Private to times.c. */
};

struct log_model {
    struct queue_verifier *verifier;
    uint64_t id;
    uint32_t partition;
    char name[48];
    bool is_private;
    bool has_size_limit, has_records;
    uint64_t open_limit; /* Limit on the open messages of a queue. */

    uint64_t index;      /* Of the last entry that was replayed. */
    bool is_entry_large; /* It may have had no room for some events. */
    struct bytes tied;
    struct {
        int64_t first, last;
    } skips[16]; /* The offsets that losses have skipped, in order. Each run has one slot. */
    size_t skip_count;
    struct bytes records;   /* An array of struct record_model, indexed by replay_slot. */
    struct bytes undecided; /* For replay.c: the batches of open transactions. */
    struct queue_table table;
    struct sorted_set queues; /* struct queue_model, by queue id. */
    struct holder_models holders;
    struct bytes digests; /* For taps.c: an array of uint32_t. */
    /* What the newest leader has read since `rest_ns`: its clock, and a record's time minus its timestamp. */
    struct time_bounds since_rest, shifts;

    uint64_t term;        /* Of the newest leader. */
    uint64_t rest_ns;     /* When a leader last had no uncommitted operation. */
    int64_t latest_ms;    /* The highest time that a leader has read. */
    int64_t lag_ms;       /* The most by which such a time was behind the leader's wall time. */
    int64_t start_offset; /* The highest of all replicas. */
};

/* ---- replay.c: replaying ---- */

struct log_model *replay_find(const struct queue_verifier *v, uint64_t log_id); /* NULL if it is unknown. */
void replay_add(struct queue_verifier *v, struct log_model *log);
/* Lets a log in memory begin at this offset. */
void replay_begin_at(struct log_model *log, int64_t offset);
/* These two ignore an entry that was replayed before. */
void replay_apply_batch(struct log_model *log, uint64_t index, const struct slice *batch);
void replay_apply_state(struct log_model *log, uint64_t index, const void *entry, size_t size);
/* Reports that a leader has read the cluster time `time_ms`, while its wall time was `wall_ms`. */
void replay_note_clock(struct log_model *log, int64_t time_ms, int64_t wall_ms);
/* Checks the log start offset of a replica. */
void replay_check_start(struct log_model *log, int64_t offset);
/* Compares the cursors and the timer with the fates of the records. */
void replay_check_cursors(struct queue_model *q);

/* Returns the offset's index in the model's arrays. All skipped offsets share one slot, which is a hole. */
size_t replay_slot(const struct log_model *log, int64_t offset);
/* Returns the first offset of the next slot. */
int64_t replay_next(const struct log_model *log, int64_t offset);
int64_t replay_end(const struct log_model *log);
/* Returns the first offset of the oldest open transaction, or replay_end. */
int64_t replay_stable_end(const struct log_model *log);
const struct record_model *replay_record(const struct log_model *log, int64_t offset);
/* Returns the earliest cluster time to which a leader can have converted the record's timestamp. */
int64_t replay_time_ms(const struct log_model *log, int64_t offset);
/* Returns the record's due time in this queue, or 0. */
int64_t replay_due_ms(const struct queue_model *q, int64_t offset);
/* Returns true if a leader may have applied key affinity, even if no lease has shown that yet. */
bool replay_may_have_affinity(const struct queue_model *q);
struct queue_model *replay_queue(const struct log_model *log, uint64_t queue_id); /* NULL if it is unknown. */
/* Returns the part of the queue that has a position as clients see it, or NULL. */
struct queue_model *replay_queue_at(const struct queue_verifier *v, const struct definition *d,
                                    uint32_t partition, int64_t offset);
/* The offset must be below replay_end. The result is valid until the next batch is replayed. */
struct copy *replay_copy(struct queue_model *q, int64_t offset);
/* Returns true if the offset has a record that the queue's filter admits. */
bool replay_belongs(const struct queue_model *q, int64_t offset);
/* Returns true if the record belongs to the queue and is not settled. */
bool replay_is_unsettled(struct queue_model *q, int64_t offset);
/* Returns the unsettled message whose record is the first in the log, or replay_end. */
int64_t replay_oldest_record(struct queue_model *q);
/* Reports a violation that concerns one record of a queue. */
void replay_fail(const struct queue_model *q, int64_t offset, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Picks a dead letter that waits in a queue. Returns its record, or NULL if there is none. */
const struct record_model *replay_any_dead_letter(struct queue_verifier *v, const struct definition **queue,
                                                  struct message_ref *ref);

/* ---- fates.c: the rules for a change of fate ---- */

uint32_t fates_level(const struct queue_model *q, int64_t offset); /* The message's priority level. */
void fates_open(struct queue_model *q, int64_t offset, const struct range *range);
void fates_edit(struct queue_model *q, const struct range *edit);
void fates_settle(struct queue_model *q, int64_t offset, enum queue_total cause);
/* Follows a waiting message to its copy at `offset`. */
void fates_relocation(struct queue_model *q, int64_t offset);
void fates_seek(struct queue_model *q, int64_t offset);
/* Allows the queue with this name to purge and discard messages. */
void fates_allow_purge(struct queue_verifier *v, const char *queue);

/* ---- deliveries.c: what leaders, routers and applications do with leases ---- */

/* Checks the rate of the leases in a state entry that the leader of `term` has proposed at `now_ns`. */
void deliveries_proposed(struct log_model *log, uint64_t term, uint64_t now_ns, const void *entry,
                         size_t size);
void deliveries_sent(struct log_model *log, const Flotilla__QueueFrame *frame);
void deliveries_settling(struct log_model *log, uint64_t queue_id,
                         Flotilla__QueueSettlement *const *settlements, size_t count);

struct receipt {
    const char *queue;
    struct message_ref ref;
    const void *body;
    size_t body_size;
    const char *client_id; /* Must last for the run. NULL if it is unknown. */
};
/* Checks a message that an application has received. */
void deliveries_received(struct queue_verifier *v, const struct receipt *receipt);
/* Records the application's decision, before it passes that to its client. */
void deliveries_decided(struct queue_verifier *v, const struct receipt *receipt,
                        enum message_outcome outcome);

/* Records that the application acknowledges or rejects the message in a transaction. */
void deliveries_planned(struct queue_verifier *v, const struct receipt *receipt,
                        struct tracked_transaction *transaction, bool rejects);

/* ---- events.c ---- */

/* Must follow each operation's change of fates. */
void events_check(struct queue_model *q, const struct operation *op);
/* Must precede each change of a fate to FATE_SETTLED that a total counts. */
void events_note_end(struct queue_model *q, int64_t offset, enum queue_total cause);
/* Reports the edit with which a message is about to be reopened. */
void events_note_edit(struct queue_model *q, int64_t offset, const struct record *edited);

/* ---- spans.c ---- */

enum { SPANS_TRACEPARENT_SIZE = 56 };
struct message_event;

void spans_start(struct queue_verifier *v);
/* Returns false if the message is to be sent without one. */
bool spans_write_traceparent(const struct tracked_message *m, char text[SPANS_TRACEPARENT_SIZE]);
void spans_note_event(struct queue_model *q, int64_t offset, const struct message_event *e);
void spans_note_calm(struct queue_verifier *v); /* Reports that the faults have ended. */
bool spans_are_complete(struct queue_verifier *v, char *why, size_t why_size);

/* ---- times.c ---- */

void times_reset_bounds(struct log_model *log);
void times_widen(struct time_bounds *bounds, int64_t ms);
/* These two must precede the change of the message's fate. */
void times_note_put(struct queue_model *q, int64_t offset, const struct range *range);
void times_note_end(struct queue_model *q, int64_t offset, enum queue_total cause);
/* Checks the samples of the newest leader, which must be at rest. `timings` may be NULL. */
void times_check(struct queue_model *q, const struct queue_timings *timings);

/* ---- totals.c ---- */

/* Checks the committed totals. */
/* Returns the number of declined copies that the queue has counted as dead letters. */
uint64_t totals_kept(const struct queue_model *q);
void totals_check_state(struct queue_model *q);
/* Checks what the newest leader reports to have come in. */
void totals_check_published(struct queue_model *q, const Flotilla__QueueStats *stats);

/* ---- progress.c ---- */

/* Returns true if the queue has settled all its messages. Otherwise `why` describes one. */
bool progress_queue_is_drained(struct queue_verifier *v, const struct definition *d, char *why,
                               size_t why_size);

#endif
