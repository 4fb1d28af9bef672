/* The interface between consumer_workload.c and the members in consumer_workload_member.c. */
#ifndef CLUSTER_SUPPORT_CONSUMER_WORKLOAD_MEMBER_H
#define CLUSTER_SUPPORT_CONSUMER_WORKLOAD_MEMBER_H

#include "tests/cluster/support/consumer_workload.h"

/* Starts the member as a thread. Returns false after setting m->error. */
bool consumer_workload_member_run(struct consumer_workload_member *m);
/* Starts the member as a process, plus a thread that reads its output. Returns false after setting
 * m->error. */
bool consumer_workload_member_spawn(struct consumer_workload_member *m);
/* Records that a member has processed the record at `offset`. */
void consumer_workload_record(struct consumer_workload *c, int member, int32_t partition, int64_t offset);

#endif
