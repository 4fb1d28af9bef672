/* The consumer protocol of the model's group members: the subscription in JoinGroup and the assignment in
 * SyncGroup. Every member subscribes to the first GROUP_TOPICS topics of the history. This code does not use
 * the node's decoder, so a bug in either one shows up as a mismatch. */
#ifndef SIM_KAFKA_ASSIGNMENT_H
#define SIM_KAFKA_ASSIGNMENT_H

#include "proto/bytes.h"
#include "proto/kafka/types.h"
#include "tests/sim/checkers/group_history.h"

struct model_assignment {
    unsigned partitions[GROUP_TOPICS]; /* One bit for each partition assigned to this member. */
    /* The partition counts that the group's leader knew. They travel as the assignor's user data. They are
     * UINT8_MAX if the coordinator has made the assignment, because it then watches the topics. */
    uint8_t partition_counts[GROUP_TOPICS];
};

/* In all functions, `names` are the `topics` of struct model_options. */
void model_subscription_encode(const char *const *names, struct bytes *out);
void model_assignment_encode(const char *const *names, const struct model_assignment *a, struct bytes *out);
/* Reads a topic's name. Returns its index, or GROUP_TOPICS if the groups do not subscribe to it. */
unsigned model_read_group_topic(const char *const *names, struct reader *r);
/* Decodes an assignment. Returns false if the bytes are malformed. Empty input is an empty assignment. */
bool model_assignment_decode(const char *const *names, struct kafka_bytes bytes, struct model_assignment *a);

#endif
