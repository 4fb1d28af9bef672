/* Records the actions of the members of one consumer group and verifies these invariants:
 * - A member starts a partition no later than the first unprocessed record, and no earlier than the last
 *   acknowledged commit.
 * - A commit covers only records that the group has processed, and committed offsets never decrease.
 * - Once a commit of a later owner is acknowledged, no new commit of an earlier owner succeeds.
 * - At the end of the run, the group has processed every record.
 *
 * A tenure is the period in which one member owns one partition. Tenures are numbered in the order in which
 * the members learn of their assignments. An acknowledged commit in one tenure proves that all earlier
 * tenures of that partition have ended. */
#ifndef SIM_CHECKERS_GROUP_HISTORY_H
#define SIM_CHECKERS_GROUP_HISTORY_H

#include "tests/sim/checkers/history.h"

/* Consumer groups read every topic except the last one, in which retention deletes records. */
enum { GROUP_TOPICS = HISTORY_RETAINED };

struct group_history {
    char name[16];
    struct history *history; /* Receives the violations and counters. */
    unsigned tenures;        /* Number of tenures started so far. */
    unsigned commits;        /* Number of commits acknowledged so far. */
    /* The owner may set it, to learn of each record that a member processes. */
    void (*on_processed)(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                         int64_t offset);
    struct group_history_partition {
        unsigned committed_by; /* Latest tenure with an acknowledged commit, or 0. */
        int64_t committed;     /* Highest acknowledged committed offset. */
        struct group_history_advance {
            unsigned at; /* Value of `commits`. */
            int64_t offset;
        } * advances; /* Every value of `committed`, oldest first. */
        size_t advance_count;
        unsigned char *processed; /* One flag per rank, set once the record is processed. */
        int64_t capacity;
        int64_t prefix; /* First rank that has not been processed. */
    } partitions[GROUP_TOPICS][HISTORY_PARTITIONS];
};

void group_history_init(struct group_history *g, const char *name, struct history *history);
void group_history_close(struct group_history *g);

unsigned group_history_begin_tenure(struct group_history *g);
/* Checks the first offset that a new owner receives. `known_commits` is the value of `commits` at the
 * member's last poll before the assignment. The check ignores later commits, because a member may get its
 * first record before it learns that it was replaced: after it was frozen, cut off from its coordinator, or
 * removed by a restore. */
void group_history_first(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                         int64_t offset, unsigned known_commits);
/* `member` is the name of the member's host. */
void group_history_processed(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                             int64_t offset);
/* Returns true if a later owner of the partition has an acknowledged commit. `tenure` identifies the earlier
 * owner. */
bool group_history_is_superseded(const struct group_history *g, unsigned topic, unsigned partition,
                                 unsigned tenure);
/* Records and checks an acknowledged commit. `was_superseded` is the result of group_history_is_superseded at
 * the time the commit was sent. */
void group_history_committed(struct group_history *g, const char *member, unsigned topic, unsigned partition,
                             unsigned tenure, int64_t offset, bool was_superseded);
/* Returns the first offset that the group has not processed. */
int64_t group_history_prefix(const struct group_history *g, unsigned topic, unsigned partition);
/* Takes back all commits, and the processing of lost records. Call it after history_roll_back. */
void group_history_roll_back(struct group_history *g);

#endif
