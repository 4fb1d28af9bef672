/* What one replica of __consumer_offsets derives from its committed records. Internal to this room. */
#ifndef COORDINATOR_STATE_H
#define COORDINATOR_STATE_H

#include "node/coordinator/coordinator.h"
#include "node/coordinator/offsets/offsets_table.h"

struct group_state {
    struct partition *partition;
    struct groups *service; /* NULL: nobody is coordinated */
    struct offsets_table *offsets;
    struct group_table groups;
    struct classic_table classic;
    struct outbox outbox;
    struct queue commits;            /* offsets_commit_req in the outbox or in the log */
    struct coordinator *coordinator; /* NULL: not this replica, or not yet */
};

/* offsets_commit.c: some of the group's offsets are about to be in the table. */
bool offsets_commit_under_way(const struct group_state *state, const char *group);

/* coordinator.c */
void coordinator_start(struct group_state *state, uint64_t term);
void coordinator_stop(struct group_state *state);
struct engine *coordinator_engine(struct coordinator *c);

/* offsets.c: the removal of the group's offsets, of all or (not NULL) of these. A group may have more than
 * fit into a batch. False: `records` has enough for one, and something is left out. */
bool offsets_forget(const struct group_state *state, const char *group,
                    const struct partition_set *partitions, struct group_records *records);
bool offsets_forget_one(const char *group, const struct offsets_entry *entry, struct group_records *records);

#endif
