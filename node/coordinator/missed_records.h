/* Reads and replicates the counts of missed records (offsets/missed.h). A count belongs to a committed
 * offset, and is deleted with it. `replica` is this node's replica of the group's partition. */
#ifndef COORDINATOR_MISSED_RECORDS_H
#define COORDINATOR_MISSED_RECORDS_H

#include "node/coordinator/offsets/missed.h"

struct groups;
struct partition;

struct missed_state {
    struct missed_count count;
    struct commit_trail trail; /* It ends with the committed offset. */
    bool is_changing;          /* True while a count of the position is being replicated. */
};

/* Returns false if the group has no offset in the partition. */
bool missed_records_find(struct partition *replica, const char *group, const uint8_t *topic_id,
                         uint32_t partition, struct missed_state *found);
/* Replicates a count in the background, unless it equals the stored one. After a failure, the caller derives
 * it again. Requires feature level 2, and that the count is not changing. */
void missed_records_store(struct partition *replica, const char *group, const uint8_t *topic_id,
                          uint32_t partition, const struct missed_count *count);

/* Sets or, with NULL, removes the observer of the increases that this node's coordinators have committed. */
typedef void (*missed_observer)(void *data, const char *group, int64_t records);
void groups_observe_missed(struct groups *g, missed_observer observer, void *data);

#endif
