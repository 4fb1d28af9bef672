/* Remembers the timestamps at a few offsets that are in the bucket. A consumer group that has stopped there
 * would otherwise cause a download whenever its lag is displayed. */
#ifndef PARTITION_KNOWN_TIMES_H
#define PARTITION_KNOWN_TIMES_H

#include <stdbool.h>
#include <stdint.h>

struct partition;

/* Has no effect unless the offset is remote. It may displace another offset. */
void partition_note_time(struct partition *p, int64_t offset, int64_t time_ms);
/* Returns true, and stores the time, if the offset is known. */
bool partition_known_time(const struct partition *p, int64_t offset, int64_t *time_ms);

#endif
