/* The topic of a loss trial (loss_trial.h), with its clients and a model of its records. It has one partition
 * and an attached queue. All functions block like those of calls.h.
 *
 * Every read and every delivery is checked against the model. A client must get exactly the records that its
 * isolation shows, in order. It may pass one only after the operator has accepted its loss, and the queue may
 * repeat a finished job only after the operator has accepted that. */
#ifndef SIM_CORRUPTION_LOSSY_TOPIC_H
#define SIM_CORRUPTION_LOSSY_TOPIC_H

#include "tests/sim/corruption/calls.h"

enum { LOSSY_OFFSETS_MAX = 1024, LOSSY_REPLICAS_MAX = 3 };

enum lossy_fate {
    LOSSY_KEPT,
    LOSSY_ACCEPTED, /* The operator has accepted its loss. */
    LOSSY_GONE,     /* The replicas have carried that out, and no client has read it. */
};

struct lossy_transaction {
    int64_t producer_id, first_offset;
    bool commits;
};

struct lossy_record {
    size_t size;                                 /* Of the value, or 0 for a marker. */
    const struct lossy_transaction *transaction; /* May be NULL. */
    bool is_read;                                /* By any client. */
    bool is_delivered, is_finished;              /* By the queue. */
    enum lossy_fate fate;                        /* The trial sets it. */
};

enum lossy_isolation {
    LOSSY_UNCOMMITTED,
    LOSSY_FILTERED, /* read_committed, and the node removes the aborted batches. */
    LOSSY_LISTED,   /* read_committed, and the reader removes them, as a Kafka client does. */
    LOSSY_ISOLATIONS
};

struct lossy_topic {
    struct run *run;
    bool may_repeat_jobs; /* The trial sets it. */

    /* Read-only. */
    uint64_t raft_group_id, queue_id;
    struct sim_node *replicas[LOSSY_REPLICAS_MAX];
    unsigned replica_count;
    struct lossy_record records[LOSSY_OFFSETS_MAX]; /* By offset. */
    int64_t end_offset;
    int64_t read_offsets[LOSSY_ISOLATIONS]; /* Of the readers. The trial may set them to 0. */
};

/* The topic has fewer replicas if the cluster has fewer hosts. */
void lossy_topic_create(struct lossy_topic *t, struct run *r, unsigned replica_count);
/* Writes batches with new producers, and ends all of their transactions. The queue's worker runs meanwhile.
 */
void lossy_topic_write(struct lossy_topic *t, unsigned batches);
/* Lets each reader fetch once. Returns true if all of them have reached the end. */
bool lossy_topic_read(struct lossy_topic *t);
/* Receives a few messages, and acknowledges them. Returns true if no message is left to deliver. */
bool lossy_topic_work(struct lossy_topic *t);

#endif
