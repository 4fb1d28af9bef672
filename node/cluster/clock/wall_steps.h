/* Measures durations between timestamps although the wall time has stepped. Pure; all times are wall times.
 *
 * The steps divide the past into *eras*, in each of which the wall time has run steadily. The age of a
 * timestamp is the sum of the eras since it. After a step back, two eras contain the same timestamps. The
 * later era then counts, so that nothing expires early. */
#ifndef CLUSTER_CLOCK_WALL_STEPS_H
#define CLUSTER_CLOCK_WALL_STEPS_H

#include "node/storage/directory/address_book.h"

/* Records a step by `size_ms` that has led to `now_ms`. This node may have overlooked it for `unseen_ms`. A
 * full list first merges two steps, after which some timestamps look younger, but none older. */
void wall_steps_add(struct wall_steps *steps, int64_t now_ms, int64_t size_ms, int64_t unseen_ms);
/* Appends a step from a file or a peer. Returns false if the list is full or a time is out of range. */
bool wall_steps_load(struct wall_steps *steps, struct wall_step step);
bool wall_steps_went_back(const struct wall_steps *steps);

/* Returns the age of a timestamp, which is negative if it lies in the future. */
int64_t wall_steps_age_ms(const struct wall_steps *steps, int64_t now_ms, int64_t timestamp_ms);
/* Returns the wall time of `age_ms` ago. */
int64_t wall_steps_ago_ms(const struct wall_steps *steps, int64_t now_ms, int64_t age_ms);
/* Returns the lowest wall time of the last `age_ms`. All lower timestamps are older than that. */
int64_t wall_steps_lowest_ms(const struct wall_steps *steps, int64_t now_ms, int64_t age_ms);

#endif
