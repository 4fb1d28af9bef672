/* Everything that a replica records about each of the other replicas of its Raft group, in one array keyed by
 * node id. libraft keeps the match and next indexes itself (libraft_match_index).
 *
 * Invariants: the array has one element per replica except this node, in every role. The first NODE_SET_MAX
 * are in replica order, and the others in id order. Code identifies a follower by its node id and never
 * stores a position. followers_rebuild invalidates all pointers into the array. */
#ifndef CONSENSUS_FOLLOWERS_H
#define CONSENSUS_FOLLOWERS_H

#include "node/consensus/wire/message.h"

/* The entries that the leader keeps sending while it searches for the end of a follower's log. */
struct follower_probe {
    uint64_t first_index; /* The first entry of the probe; 0 if none was sent yet. */
    uint64_t first_sent_ms;
    uint64_t last_sent_ms;
};

/* How well a follower keeps up with the leader (leader_in_sync.h). */
struct follower_lag {
    uint64_t target_index; /* The index that the follower must reach next. */
    uint64_t target_ms;    /* Time at which the target was set. */
    bool is_in_sync;
    /* True if the follower was in sync under the previous leader, and the current leader has not confirmed
     * that yet. */
    bool is_inherited;
};

/* A follower's part in its leader's quiescence (quiescence.h). */
enum follower_quiescence { FOLLOWER_AWAKE, FOLLOWER_ASKED, FOLLOWER_QUIESCENT };

struct follower {
    uint32_t node_id;
    bool is_voter;
    enum follower_quiescence quiescence;

    /* The following fields are reset when this node becomes the leader. */
    uint64_t last_response_ms; /* Time of its last AppendEntries response; 0 if there was none. */
    struct follower_probe probe;
    struct follower_lag lag;
    /* True once it has acknowledged more than the first entry (recovery_uninitialized.h). */
    bool has_acknowledged;
    bool was_ready; /* For a learner, the last result of raft_group_replica_is_ready (leader_change.h). */
    uint64_t incarnation; /* The follower's RPC session id while it reports a wiped disk; otherwise 0. */
    /* For a wiped follower, the index of the entry that must commit before its acknowledgements count; 0 if
     * that entry is not appended yet (recovery_uninitialized.c). */
    uint64_t proof_index;

    /* The following fields are kept across terms. */
    uint64_t pushed_commit;       /* The commit index that leader_push_commit last sent. */
    uint64_t subscribed_until_ms; /* End of its subscription to commits (follower_reads.h), or 0. */
    uint64_t full_notice_ms;      /* When it next gets the snapshot if its disk is full (full_follower.h). */
    uint64_t read_round;          /* The last ReadIndex round that it confirmed. */
    struct replica_report report; /* Its last response to a survey (recovery_survey.h). */
    uint64_t report_expires_ms;   /* 0 if it has not reported since this replica was opened. */
    bool is_wiped;                /* As of that report. */
};

/* A zeroed struct is an empty set. */
struct followers {
    struct follower *array;
    unsigned count;
};

#define FOLLOWERS_FOREACH(f, followers)                                                                      \
    for (struct follower *f = (followers)->array; f && f < (followers)->array + (followers)->count; f++)

/* Makes the set match a new list of replicas, without `self`. The voters come first. A node that remains
 * keeps its state, and a new one starts with zeros. */
void followers_rebuild(struct followers *followers, const uint32_t *replicas, unsigned count,
                       unsigned voter_count, uint32_t self);
void followers_close(struct followers *followers);
/* Returns the follower, or NULL for this node and for a node without a replica. */
struct follower *followers_find(const struct followers *followers, uint32_t node_id);

#endif
