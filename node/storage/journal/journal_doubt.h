/* The journal's record of a log whose tail was cut or lost, although the replica may have acknowledged it
 * (consensus/recovery_doubt.h). The replica's terms and votes are intact.
 *
 * Clearing the corrupt flag removes the doubt. So does setting it without an end, by journal_put_corrupt or
 * journal_put_wiped, because the cause may then be a loss of votes. */
#ifndef STORAGE_JOURNAL_JOURNAL_DOUBT_H
#define STORAGE_JOURNAL_JOURNAL_DOUBT_H

#include "node/storage/journal/journal.h"

#define JOURNAL_DOUBT_UNBOUNDED UINT64_MAX

/* All fields are zero if there is no doubt. */
struct journal_doubt {
    /* No lost entry had a higher term or index. Both are JOURNAL_DOUBT_UNBOUNDED for a lost tail. */
    uint64_t term, index;
    uint64_t synced_index; /* For a lost tail, an index that the log had certainly reached. */
};
struct journal_doubt journal_get_doubt(const struct journal *j, uint64_t raft_group_id);

/* These return a sequence number, like the other puts. A second doubt widens the first. */

/* Records that the log's last write, which ended at `last_index` or before, is either torn or corrupt. */
uint64_t journal_put_doubtful_tail(struct journal *j, uint64_t raft_group_id, uint64_t last_index);
/* Marks the replica as corrupt with an unknown end, because synced entries are lost. Call it before lowering
 * the durable index. It adds no doubt if the end is already unknown for another reason. */
uint64_t journal_put_lost_tail(struct journal *j, uint64_t raft_group_id);
uint64_t journal_clear_doubt(struct journal *j, uint64_t raft_group_id);

#endif
