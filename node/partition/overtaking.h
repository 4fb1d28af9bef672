/* What a partition knows about the readers that its log start offset overtakes.
 *
 * A commit does not show whether a group has read the deleted records before it, which its consumer may have
 * prefetched, or has jumped over them. The leader knows, because it has rejected the consumer's read. The
 * state is in memory, so a new leader reports instead that any reader may have been rejected. It
 * knows only when it has applied a deletion itself, and its predecessor may have done so earlier. */
#ifndef PARTITION_OVERTAKING_H
#define PARTITION_OVERTAKING_H

#include "proto/bytes.h"

struct partition;

enum {
    OVERTAKEN_ANYWHERE = -1,
    /* A record is endangered once retention would delete it under limits of this size. */
    ENDANGERED_PERCENT = 80,
    /* How much later than the leader a replica is assumed to apply a deletion: with one of the next
     * heartbeats, or else after an election or a restart. */
    DELETION_DELAY_MS = 1000,
    INHERITED_DELETION_DELAY_MS = 15000,
};

struct overtaking {
    int64_t offset; /* That of the rejected read, or OVERTAKEN_ANYWHERE. */
    int64_t start;  /* The log start offset at that time. */
    int64_t end; /* Where the reader has continued. It exceeds `start` after a reset to the latest offset. */
    int64_t age_ms;
    int64_t delay_ms; /* A deletion may be older than `age_ms` by this much. It is 0 for a read. */
};

/* Notes a rejected read on the leader. Has no effect unless partition_has_overtaken. `reader` is the id of a
 * session. */
void partition_note_overtaken(struct partition *p, uint64_t reader, int64_t offset);
/* Notes the result of an offset lookup, with which an overtaken reader finds its new position. */
void partition_note_lookup(struct partition *p, uint64_t reader, int64_t offset);

/* Appends the recent overtakings. */
void overtakings_encode(const struct partition *p, struct bytes *out);
/* Reads the next one. Returns false at the end, or if it is malformed. */
bool overtakings_next(struct reader *r, struct overtaking *o);

/* Returns the offset below which the records are deleted or endangered. Reads no record. `is_held` is true
 * for a reader that suspends the retention by age. */
int64_t partition_endangered_end(const struct partition *p, bool is_held);

/* ---- for this folder ---- */

/* Notes the log start offset, on every replica. */
void overtakings_note_start(struct partition *p, int64_t start);
/* Notes that the replica has opened, or that its role has changed. */
void overtakings_note_role(struct partition *p);

#endif
