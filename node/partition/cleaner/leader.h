/* The leader's side of compaction. A check asks the followers of all compacted partitions that this node
 * leads for their progress, with one request per node, and then proposes the commands that the policy wants.
 *
 * A report counts only in the check that has requested it, and only while the process that sent it runs. A
 * replica that is wiped or repaired therefore holds the horizon back until it has cleaned again. */
#ifndef PARTITION_CLEANER_LEADER_H
#define PARTITION_CLEANER_LEADER_H

#include "node/partition/partition.h"

struct cleaner_leader {
    struct broker *broker; /* private; NULL after cleaner_leader_stop */
    struct rpc *rpc;
    struct list queries; /* The requests of the current check. */
    unsigned pending;    /* Number of them that await a response. */
};

/* Also starts to respond to the requests of other leaders. */
void cleaner_leader_start(struct cleaner_leader *l, struct broker *b, struct rpc *rpc);
/* The struct must stay in place until rpc_close has completed the requests in flight. */
void cleaner_leader_stop(struct cleaner_leader *l);
/* Starts a check, unless the previous one still waits for a response. */
void cleaner_leader_check(struct cleaner_leader *l);

#endif
