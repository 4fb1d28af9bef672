/* Lets a stopped replica (recovery_patch.h) adopt a peer's newer snapshot, which covers the hole that stops
 * it.
 *
 * The replica cannot apply entries that no replica has, and cannot replace them either, because its state
 * would then differ from the peer's. With the peer's snapshot it needs neither, and keeps its log, which may
 * have the last copies of later entries. */
#ifndef CONSENSUS_RECOVERY_ADOPTION_H
#define CONSENSUS_RECOVERY_ADOPTION_H

#include "node/consensus/peers/pull.h"

struct raft_group;

/* All zeros is an idle adoption. The fields are private. */
struct adoption {
    struct peer_pull pull;
    struct raft_group *group;
    uint64_t index;
    struct bytes record;
    uint32_t crc; /* Of `record`. */
    void (*cb)(struct adoption *adoption, uint64_t sequence);
};

/* Returns false if the stopped replica is not known to have the entries up to the snapshot at `index`. */
bool adoption_is_possible(const struct raft_group *g, uint64_t index);
/* Fetches the peer's snapshot at `index`, and puts it into the journal if it fits the log. Returns 0 if `cb`
 * will be called, or an error. `cb` gets the sequence of the put, or 0 if nothing was changed. */
int adoption_start(struct adoption *a, struct raft_group *g, uint32_t peer, uint64_t index,
                   void (*cb)(struct adoption *adoption, uint64_t sequence));
void adoption_close(struct adoption *a); /* Cancels a pending callback, and leaves `a` idle. */

/* Returns the requested chunk of the replica's snapshot, and sets `crc` to that of the entire snapshot. The
 * chunk is empty if the replica has another snapshot by now. */
struct slice adoption_read(const struct raft_group *g, const Flotilla__CatchupRequest *request,
                           uint32_t *crc);

#endif
