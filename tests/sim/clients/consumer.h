/* A consumer application on a simulated client. It reads one topic from a given start position or from its
 * group's committed offsets, and reports every record to the history. It also verifies that offsets are
 * consecutive and that it starts at the correct offset. */
#ifndef SIM_CLIENTS_CONSUMER_H
#define SIM_CLIENTS_CONSUMER_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/clients/client.h"

struct sim_consumer;

/* The known progress of a consumer group that has one consumer at a time. It outlives its consumers. */
struct consumer_group {
    char name[32];
    struct consumer_group_partition {
        int64_t acked; /* Highest offset whose commit was acknowledged. */
        int64_t read;  /* Offset after the last record delivered to the group. */
    } partitions[HISTORY_PARTITIONS];
};

struct sim_consumer_options {
    const char *name; /* Name used in violation messages. It is copied. */
    unsigned topic;
    struct consumer_group *group; /* If NULL, the consumer reads from `start`. */
    enum flotilla_start start;    /* Used only without a group. */
    int64_t start_value;
    /* Number of partitions for which `start_value` was chosen. Partitions added later may be shorter. */
    unsigned partitions;
    uint64_t commit_ns; /* Average interval between commits. */
};

struct sim_consumer *consumer_create(struct sim_client *client, struct history *history,
                                     const struct sim_consumer_options *options);
/* Returns the offset after the last record received, or -1 if there is none yet. */
int64_t consumer_position(const struct sim_consumer *c, unsigned partition);

#endif
