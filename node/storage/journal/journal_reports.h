/* The journal's records of what the node must still report after a restart. */
#ifndef STORAGE_JOURNAL_JOURNAL_REPORTS_H
#define STORAGE_JOURNAL_JOURNAL_REPORTS_H

#include "node/storage/journal/journal.h"

/* A replica has continued without the end of its log, and the cluster metadata may lack that loss. */
struct journal_cut {
    /* Identifies the loss, or is 0 if there is none. It is odd and random for an only replica. It is even if
     * the loss is uncertain, and then follows from the term, so that the replicas report the same loss. */
    uint64_t id;
    int64_t offset; /* The first missing offset, or -1 if no entry remains. */
};
struct journal_cut journal_get_cut(const struct journal *j, uint64_t raft_group_id);
/* Replaces the group's cut. A zeroed one removes it. */
void journal_put_cut(struct journal *j, uint64_t raft_group_id, struct journal_cut cut);

/* Whether this directory was the last to hold a replica (node/cluster/recovery/holders.h). */
struct journal_holding {
    uint64_t loss_id;  /* The newest accepted loss of the whole replica that this directory knows, or 0. */
    bool is_displaced; /* Another directory has held the replica, which therefore waits for a later loss. */
};
struct journal_holding journal_get_holding(const struct journal *j, uint64_t raft_group_id);
void journal_put_holding(struct journal *j, uint64_t raft_group_id, struct journal_holding holding);

/* The wall-clock time at which the node last found corruption (env/corruption.h), or 0. */
int64_t journal_get_corruption_ms(const struct journal *j);
void journal_put_corruption_ms_lazy(struct journal *j, int64_t time_ms);

/* The wall-clock time before which all deleted data has left the node's files (cleaner/eraser.h), or 0. */
int64_t journal_get_erased_ms(const struct journal *j);
void journal_put_erased_ms_lazy(struct journal *j, int64_t time_ms);
/* Makes a flush write new files, which lack all obsolete records. Returns the sequence for
 * journal_is_rewritten. A full disk cancels the request. */
uint64_t journal_erase(struct journal *j);
bool journal_is_rewritten(const struct journal *j, uint64_t sequence);

#endif
