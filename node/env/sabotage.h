/* A sabotage is a deliberate bug that the simulator can enable in a node to prove that its checkers detect
 * the broken guarantee. Each has one bit, which only the simulated environment sets, and is tested at the one
 * place that implements the guarantee. The guards around libraft have separate switches (enum
 * consensus_guard). */
#ifndef ENV_SABOTAGE_H
#define ENV_SABOTAGE_H

#include "node/env/env.h"

/* X(NAME, "description of the injected bug") */
#define SABOTAGE_TABLE(X)                                                                                    \
    X(ACK_BEFORE_SYNC, "acknowledged before the sync")                                                       \
    X(SYNC_ERROR_IGNORED, "a failed sync is taken for a good one")                                           \
    X(DIRECTORY_NOT_SYNCED, "new files are not made durable in their directory")                             \
    X(TORN_TAIL_ACCEPTED, "batches behind a crash are believed without their checksum")                      \
    X(DAMAGE_CUT_AWAY, "damage in the middle of a log is cut away")                                          \
    X(SHORT_LOG_SERVED, "a log that has lost its end is taken for whole")                                    \
    X(ACK_BEFORE_QUORUM, "acks=all acknowledged before a quorum has it")                                     \
    X(VOTE_FORGOTTEN, "a vote forgotten at a start")                                                         \
    X(DAMAGED_VOTES, "a damaged replica votes")                                                              \
    X(NEWCOMER_VOTES, "a node with an emptied disk votes")                                                   \
    X(NEWCOMER_FORGETS, "a node with an emptied disk forgets at a start that it has not joined")             \
    X(MAJORITY_BOOTSTRAPS, "a majority of empty nodes bootstraps a new cluster")                             \
    X(CONTRADICTION_IGNORED, "a replica follows a leader that contradicts its committed entries")            \
    X(COMMIT_INDEX_FORGOTTEN, "a replica forgets its commit index at a restart")                             \
    X(STALE_LEADER_READS, "a leader answers where the end is without asking whether it still leads")         \
    X(UNCOMMITTED_SERVED, "records served before they are committed")                                        \
    X(RETRY_ACCEPTED, "a producer's retry accepted twice")                                                   \
    X(PRODUCERS_FORGOTTEN, "snapshots without the producers' sequences")                                     \
    X(PRODUCERS_EXPIRE_EARLY, "a producer's state expires while it may still retry")                         \
    X(REJECTION_FORGOTTEN, "a batch that follows a rejected one is reported as out of order")                \
    X(COMMIT_IN_MEMORY, "a group's offset acknowledged while it is in memory only")                          \
    X(OWNER_IGNORED, "a commit is taken from a member that owns nothing any more")                           \
    X(GENERATION_IGNORED, "a Kafka commit is accepted from a member of an earlier generation")               \
    X(IDENTITY_IGNORED, "another node's disk is accepted")                                                   \
    X(NO_BACK_PRESSURE, "more is taken in than the bounds allow")                                            \
    X(RETENTION_TOO_EARLY, "records deleted before their time")                                              \
    X(OWN_CLOCK_TRUSTED, "a node trusts its wall clock without comparing it")                                \
    X(UPGRADE_UNPREPARED, "the feature level is raised before all nodes have prepared for it")               \
    X(LISTENERS_UNPUBLISHED, "a node registers without its list of listeners")                               \
    X(METADATA_COMMAND_SKIPPED, "a follower skips a metadata command")                                       \
    X(COMPLETED_AT_ONCE, "an append completed inside of the call that asks for it")                          \
    X(COMPLETED_OUT_OF_ORDER, "appends completed to the core in another order")                              \
    X(APPEND_FAILS, "an append reported to the core as failed")                                              \
    X(TERM_FAILS, "a new term reported to the core as failed")                                               \
    X(INSTALL_FAILS, "an installed snapshot reported to the core as failed")                                 \
    X(SEND_FAILS, "a message that can't be sent reported by the call itself")

enum sabotage {
#define X(name, text) SABOTAGE_##name,
    SABOTAGE_TABLE(X)
#undef X
        SABOTAGES
};

_Static_assert(SABOTAGES <= 64, "a mask has 64 bits");

/* Returns true if the sabotage is enabled, which never happens outside the simulator. [worker] */
bool env_sabotaged(const struct env *env, enum sabotage sabotage);

#endif
