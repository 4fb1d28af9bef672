/* A replica whose log may have had a longer tail, which it may have acknowledged (decision 7). Either its
 * last write is invalid, and it cannot tell a torn write from corruption. Or its tail is certainly lost, and
 * it is also corrupt with an unknown end (recovery_repair.h). The journal has the bounds
 * (journal/journal_doubt.h).
 *
 * Such a replica does not campaign, and votes only for a candidate that cannot lack those entries. While it
 * has no leader, it surveys the other voters. An entry that none of them has was not committed, or has no
 * copy left. Once all have reported, the most up-to-date report therefore replaces the bounds.
 *
 * Torn writes on all voters are normal after a power cut, but lost tails are not. If a majority does not know
 * where its logs ended, it may have committed entries that no report shows, so the next leader skips offsets.
 * If no voter knows that, the tail is a loss, which only the Raft group's owner can give up. */
#ifndef CONSENSUS_RECOVERY_DOUBT_H
#define CONSENSUS_RECOVERY_DOUBT_H

#include <stdbool.h>
#include <stdint.h>

struct message;
struct raft_group;

struct tail_doubt {
    bool may_exist;        /* False if the journal has no doubt, which saves the lookup. */
    bool has_judged_tails; /* Every voter has reported since this replica lost its tail. */
    uint64_t give_up_ms;   /* Earliest time to ask again whether a lost tail is given up. */
};

/* Loads the doubt from the journal. Call it after opening the log and before starting libraft. */
void doubt_note_opened(struct raft_group *g);
bool doubt_exists(const struct raft_group *g);
bool doubt_is_lost_tail(const struct raft_group *g);
/* Returns true if a log that ends at (term, index) has each of the doubtful entries that may be committed and
 * still has a copy. There must be a doubt. */
bool doubt_is_covered_by(const struct raft_group *g, uint64_t term, uint64_t index);
/* Returns true if that holds for this replica's own durable log. */
bool doubt_is_settled(const struct raft_group *g);
/* Ends the doubt of a replica that is not corrupt. */
void doubt_clear(struct raft_group *g);
/* Call it after storing a peer's report, and before the next vote. */
void doubt_note_reports(struct raft_group *g);
/* Takes over the duty to skip offsets from a peer on whose vote or report this replica is about to rely. */
void doubt_inherit_skip(struct raft_group *g, const struct message *message);
void doubt_tick(struct raft_group *g);

#endif
