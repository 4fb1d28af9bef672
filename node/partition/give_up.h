/* Decides about the entries that no replica can read (consensus/lost_entries.h). Those that cost nothing are
 * given up immediately. The others become a loss in the cluster metadata, and stay a hole until an operator
 * accepts it (decision 8). This header is private to the partition module. */
#ifndef PARTITION_GIVE_UP_H
#define PARTITION_GIVE_UP_H

#include "node/base/list.h"
#include "node/env/env.h"
#include "node/partition/lost_offsets.h"

struct broker;
struct lost_entries;

/* A replacement marker has this coordinator epoch if it may have taken the index of a state entry. */
enum { COORDINATOR_EPOCH_OF_LOST_STATE = -2 };

struct give_ups {
    struct list all;
    struct env_timer timer;
    uint64_t table_hash; /* Of the losses from which the partitions have their lost offsets. */
};

void give_ups_start(struct broker *b); /* The broker must have its cluster. */
/* Implements `gives_up` of the Raft group. */
bool give_up_decide(void *partition, struct lost_entries *lost, struct bytes *markers);
/* Reads the partition's lost offsets from the metadata again, and skips those that are given up. */
void give_up_note_losses(struct partition *p);
void give_up_close(struct partition *p); /* The partition must have no reference left. */

#endif
