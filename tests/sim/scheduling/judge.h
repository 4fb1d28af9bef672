/* Compares the deliveries of one queue with the model of the scheduler (tests/model/scheduler.h), within the
 * tolerances that docs/reference/queues.md states.
 *
 * Deliveries at different nodes have no order, so the judge works in rounds. A round begins with one action
 * of a client, and ends when the model has nothing to deliver. A message or a consumer is *passed over* in a
 * round if it has waited through all of it, while one that the model ranks lower was served. */
#ifndef SIM_SCHEDULING_JUDGE_H
#define SIM_SCHEDULING_JUDGE_H

#include "tests/model/scheduler.h"
#include "tests/sim/checkers/history.h"

enum verdict { BY_PRIORITY, BY_TURN, VERDICTS };

/* Zero it, set the first three fields, and call model_init. */
struct judge {
    struct history *history; /* Receives the violations. */
    const char *subject;     /* Describes the queue in them. */
    int partitions;
    struct model model; /* The owner reports the clients' actions to it. */
    int pollers; /* The owner counts the consumers that have polled. Each can leave an old turn to another
                    one. */

    /* The rest is private. */
    int known_consumers; /* Their number before this round. */
    int64_t idle_us;     /* For how long this round had a delivery that the model allows. */
    bool is_disturbed;   /* A leader has changed in this round. */
    bool was_disturbed;
    int64_t disturbed_us; /* The time of the last change. */
    struct {
        bool has_waited;
        int64_t since_us;        /* Since when it has waited. */
        int passed_by[VERDICTS]; /* The message that has passed it in this round, or MODEL_NONE. */
        int passes[VERDICTS];
    } messages[MODEL_MESSAGES];
    struct {
        bool has_waited;
        int passed_now[MODEL_CONSUMERS], passed[MODEL_CONSUMERS]; /* The turns of each other consumer. */
    } consumers[MODEL_CONSUMERS];
    struct {
        uint32_t consumers, partitions; /* Masks of those that were served in this round. */
    } served;
};

/* Call it before the round's action. */
void judge_begin_round(struct judge *j);
/* Advances the model's time, and checks work conservation. */
void judge_advance(struct judge *j, int64_t now_us);
/* Checks that the model allows the delivery, and applies it. */
void judge_delivery(struct judge *j, int message, int consumer);
/* Reports a change of a leader. Turns then start anew, and the limits apply late. */
void judge_disturb(struct judge *j);
/* Returns true if the model has nothing to deliver, now or when the rate allows it. */
bool judge_is_at_rest(const struct judge *j);
/* Checks priorities, fairness and progress, and applies the limits. The model must be at rest. */
void judge_end_round(struct judge *j);

#endif
