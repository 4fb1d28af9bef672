/* The interface between consumer_workload.c and the members in consumer_workload_member.c. */
#ifndef CLI_WORKLOAD_CONSUMER_WORKLOAD_MEMBER_H
#define CLI_WORKLOAD_CONSUMER_WORKLOAD_MEMBER_H

#include "client/cli/workload/consumer_workload.h"

/* Both start functions return false after setting m->error. */
bool crew_member_run(struct crew_member *m); /* Starts the member as a thread. */
/* Starts the member as a process, plus a thread that reads its output. */
bool crew_member_spawn(struct crew_member *m);
/* Records that a member has processed the record at `offset`. */
void crew_note(struct crew *c, int member, int32_t partition, int64_t offset);

#endif
