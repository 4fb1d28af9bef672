/* How fast a node fetches what it has missed while records are stored on it. Gently at first: a replica that
 * was away for a moment has little to fetch, and nobody waits for it, while every producer waits for a disk,
 * a processor or a link that it shares with the catch-up. Twice as fast with each minute, because the fewer
 * copies there are, the more the next failure costs: after five minutes this no longer holds anything up. And
 * never so gently that what is stored meanwhile comes in as fast. */
#ifndef CONSENSUS_RECOVERY_CATCHUP_PACE_H
#define CONSENSUS_RECOVERY_CATCHUP_PACE_H

#include "node/consensus/slow_start.h"

enum { CATCHUP_FIRST_BYTES_PER_S = 4 * 1024 * 1024 };

/* A fetch is over: bytes per second that it may have taken. `here_per_s` are stored on this node meanwhile
 * (0: nothing, so that nobody has to be spared), and `there_per_s` on the leader's: what is written to the
 * partition that is behind is seen only there. */
uint64_t catchup_pace_next(struct slow_start *s, uint64_t now_ns, uint64_t here_per_s, uint64_t there_per_s);

#endif
