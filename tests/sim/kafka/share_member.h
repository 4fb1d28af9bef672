/* A model of the Java share consumer (KIP-932) with a slow application. It visits its partitions in turn. In
 * each, it acquires some records, processes them one by one, and accepts them. After any error of a session,
 * it closes the connection, which releases its records. */
#ifndef SIM_KAFKA_SHARE_MEMBER_H
#define SIM_KAFKA_SHARE_MEMBER_H

#include "tests/sim/checkers/group_history.h"
#include "tests/sim/kafka/client.h"

struct model_share_member;

/* Joins the group, which receives the processed records. Its memory is never freed. */
struct model_share_member *model_share_member_create(const struct model_options *options,
                                                     struct group_history *group, unsigned record_ms);
/* Leaves the group after it has accepted the current records. */
void model_share_member_leave(struct model_share_member *m);
/* Returns the number of records whose acceptance a leader has confirmed. */
int64_t model_share_member_accepted(const struct model_share_member *m);

#endif
