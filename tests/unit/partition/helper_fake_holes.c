/* The fake log has no holes, so this replaces the module that gives them up. */
#include "node/partition/internal.h"
#include "node/storage/log/log_holes.h"

bool log_next_hole(const struct log *log, uint64_t index, struct log_hole *hole)
{
    (void)log;
    (void)index;
    (void)hole;
    return false;
}

struct offset_run partition_hole_from(const struct partition *p, int64_t offset)
{
    (void)p;
    (void)offset;
    return (struct offset_run){INT64_MAX, INT64_MAX};
}

const struct lost_offsets *partition_lost_offsets(const struct partition *p)
{
    return &p->lost_offsets;
}

bool give_up_decide(void *partition, struct lost_entries *lost, struct bytes *markers)
{
    (void)partition;
    (void)lost;
    (void)markers;
    return false;
}

void give_ups_start(struct broker *b)
{
    (void)b;
}

void give_up_note_losses(struct partition *p)
{
    (void)p;
}

void give_up_close(struct partition *p)
{
    (void)p;
}
