/* Counts the records that a group has missed in one partition, because they were deleted before it read them
 * (docs/decisions/0030-consumer-groups.md). These functions have no I/O.
 *
 * A group misses records in two ways. It stays below the log start offset (missed_count_standing), or it
 * commits past a read that the leader has rejected (missed_count_commits). An offset is counted at most once,
 * because the count covers everything below its `end`. Counts are offsets without the skipped ones, as a lag
 * is. */
#ifndef COORDINATOR_OFFSETS_MISSED_H
#define COORDINATOR_OFFSETS_MISSED_H

#include "proto/bytes.h"

struct offset_set;

/* The replicated state; MissedValue in group.proto describes the fields. It starts out zeroed. */
struct missed_count {
    int64_t records;
    int64_t first, end;
    int64_t time_ms;
    bool may_be_prefetched;
};

enum { TRAIL_POINTS = 8 };

/* The recent committed offsets of a position, oldest first. Each replica derives it from the commits that it
 * applies, so it outlasts a failover. If commits are frequent, it omits those that are closest in time. */
struct commit_trail {
    unsigned count;
    struct trail_point {
        int64_t offset, time_ms;
    } points[TRAIL_POINTS];
};
void commit_trail_add(struct commit_trail *t, int64_t offset, int64_t time_ms);

/* What the partition's leader has reported. */
struct deletion_report {
    int64_t start;
    const struct offset_set *skips;
    const struct bytes *overtakings; /* See overtakings_encode. */
    int64_t time_ms, received_ms;    /* The coordinator's times before and after that of the report. */
};

/* Accounts for the commits between two times, which must precede the report. Repeating it changes nothing. */
void missed_count_commits(struct missed_count *m, const struct commit_trail *trail, int64_t since_ms,
                          int64_t until_ms, const struct deletion_report *report);
/* Counts the deleted records from `committed` on. All commits must have been accounted for. */
void missed_count_standing(struct missed_count *m, int64_t committed, bool has_member,
                           const struct deletion_report *report);
/* Notes that the offsets from `committed` to before `end` have no records, so that they never count. */
void missed_count_pass(struct missed_count *m, int64_t committed, int64_t end);

#endif
