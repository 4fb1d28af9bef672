/* The line of all that wait for a message of one log: holders, with or without credit, and receives. It is
 * ordered by priority, and then by the oldest turn. dispatch.c deals the messages along it (decision 32).
 *
 * A waiter with credit gets leases. One with room gets an offer instead: the leader sets a number of messages
 * aside until the router claims them with a poll or a take, or declines. Only the number is set aside, so
 * the messages are still leased in their order. Nothing of this is replicated. */
#ifndef QUEUE_LEADER_LINE_H
#define QUEUE_LEADER_LINE_H

#include "node/base/state_machine.h"
#include "node/queue/leader/served_queue.h"

enum waiter_state {
    WAITER_WAITING,   /* Nothing is set aside. It may have neither credit nor room. */
    WAITER_DEALT,     /* Its offer leaves at the end of this pass. */
    WAITER_OFFERED,   /* The offer can still grow. */
    WAITER_CLAIMING,  /* Its poll or take is pending. */
    WAITER_RESTING,   /* It could not take a message that is ready, and would be offered it again. */
    WAITER_SUSPENDED, /* Its node has let an offer lapse, and has not asked since. */
};

/* The fields are read-only unless they are marked. */
struct line_waiter {
    struct state_machine state;
    struct recipient to; /* Public. Without a request id. */
    bool is_holder;      /* It is a part of a struct holder, and otherwise of a receive (takes.c). */
    int32_t priority;
    uint64_t turn;
    uint32_t room, set_aside; /* The first includes the second. */
    bool has_credit, may_lease;
    unsigned rank; /* Public: of its next message, as in QueueResult. */

    struct list node; /* This field and the following ones are private. */
    uint64_t entry;   /* The offer's time starts at its commit, because the router may await a result. */
    uint64_t until_ns;
};

/* The fields are read-only. */
struct line {
    struct sorted_set ready; /* The waiters that can be dealt a message, in order. */
    struct list claiming;    /* By `node`. */
    uint64_t set_aside;
    size_t holders_with_room, receives_with_room;

    struct list offered, resting; /* This field and the following ones are private. */
    uint64_t last_turn;
    struct bytes vacant_turns; /* Of uint64_t, the latest last. */
    uint64_t grace_until_ns;
};

/* Starts the grace period if an earlier leader may have had waiters. */
struct line *line_create(const struct served_queue *q);
void line_destroy(struct line *line); /* All waiters must have been reset. */
/* Starts a grace period, in which waiters can return that the leader has lost. */
void line_begin_grace(struct served_queue *q);
/* Returns true during that period, and then schedules a pass for its end. */
bool line_is_in_grace(struct served_queue *q);

/* Returns the first ready waiter that is served after one with this priority and turn, or NULL. */
struct line_waiter *line_next(const struct served_queue *q, int32_t priority, uint64_t turn);
/* Returns the number of ready waiters with this priority. */
size_t line_count_peers(const struct served_queue *q, int32_t priority);
/* Ends the offers and rests whose time is over. Call it before each deal. */
void line_advance(struct served_queue *q);
/* Reports that a node is running, which ends the suspension of its waiters. */
void line_note_request(struct served_queue *q, uint32_t node_id);
/* Sends the new offers. Call it after the results of each pass. */
void line_send_offers(struct served_queue *q);

/* The waiter starts at the end of the line, without credit or room. */
void waiter_join(struct served_queue *q, struct line_waiter *w, bool is_holder);
/* A long poll ends with each response, but its worker polls again. So it leaves its turn behind, and the next
 * one inherits the latest such turn. That needs no identity, and works at any node. The waiter must not be
 * ready. Returns false if there was none. */
bool waiter_inherit_turn(struct served_queue *q, struct line_waiter *w);
void waiter_leave_turn(struct served_queue *q, const struct line_waiter *w);
/* Takes the waiter out of the line, and sets its priority. It keeps its turn, and may then be freed. */
void waiter_reset(struct served_queue *q, struct line_waiter *w, int32_t priority);
bool waiter_is_ready(const struct served_queue *q, const struct line_waiter *w);
/* Reports whether the waiter can be given a lease now, and whether it may have messages at all. */
void waiter_update(struct served_queue *q, struct line_waiter *w, bool has_credit, bool may_lease);
/* Moves the waiter behind the others of its priority. */
void waiter_end_turn(struct served_queue *q, struct line_waiter *w);
/* Gives a new, ready waiter a place that differs among the logs, so that they do not all serve it together.
 */
void waiter_stagger(struct served_queue *q, struct line_waiter *w);

/* Implements QueueWait. */
void waiter_set_room(struct served_queue *q, struct line_waiter *w, uint32_t room);
/* Sets aside `count` more messages, at most the rest of the room, of which the first has this rank. */
void waiter_offer(struct served_queue *q, struct line_waiter *w, uint64_t count, unsigned rank);
/* Returns the messages that are set aside for a claiming waiter to the others. */
void waiter_release(struct served_queue *q, struct line_waiter *w);
void waiter_begin_claim(struct served_queue *q, struct line_waiter *w, uint32_t room);
/* Subtracts leases from the room and from what is set aside. */
void waiter_note_leases(struct served_queue *q, struct line_waiter *w, uint64_t count);
/* Ends a claim, and sets `rank` and `room` of its result. Messages still set aside are offered again. */
void waiter_end_claim(struct served_queue *q, struct line_waiter *w, Flotilla__QueueResult *result);
/* Makes no offer to a waiter whose claim has just ended, for a short time. */
void waiter_rest(struct served_queue *q, struct line_waiter *w);

#endif
