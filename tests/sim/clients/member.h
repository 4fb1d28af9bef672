/* A consumer group member on a simulated client. It polls for batches, holds some of them for a while,
 * commits its progress, and can be made to stop polling. It reports its actions to the group's history. */
#ifndef SIM_CLIENTS_MEMBER_H
#define SIM_CLIENTS_MEMBER_H

#include "tests/sim/checkers/group_history.h"
#include "tests/sim/clients/client.h"

struct sim_member;

/* Creates a member and joins the group. `name` is copied. The member is static if the client's options set
 * group.instance.id. */
struct sim_member *member_create(struct sim_client *client, struct group_history *group, const char *name,
                                 bool by_pattern);
/* Stops polling and processing for `duration_ns`. */
void member_hang(struct sim_member *m, uint64_t duration_ns);
/* Notes that the cluster was restored, which has removed the member from its group. */
void member_restored(struct sim_member *m);
/* Releases all partitions gracefully and stops. A static member may keep its membership instead of leaving
 * the group. */
void member_leave(struct sim_member *m, bool keeps_assignment);
bool member_has_left(const struct sim_member *m);
/* Returns true if the member has received a permanent error and must be restarted. */
bool member_is_broken(const struct sim_member *m);
/* Returns true if the member has joined the group and knows of no rebalance in progress. */
bool member_is_stable(const struct sim_member *m);
bool member_owns(const struct sim_member *m, unsigned topic, unsigned partition);
/* Returns the number of partitions that the member owns, including those of untracked topics. */
unsigned member_owned_count(const struct sim_member *m);

/* The information needed to send a commit on behalf of a member after it has been killed. */
struct member_zombie {
    char group[16];
    char member_id[CORE_MEMBER_ID_SIZE];
    int64_t epoch;
    uint8_t topic_id[CORE_TOPIC_ID_SIZE];
    unsigned topic, partition, tenure;
    int64_t offset;
};
/* Fills in `out` for one of the member's partitions. Returns false if the member has read from none of the
 * partitions that it owns. */
bool member_zombie(struct sim_member *m, struct member_zombie *out);

#endif
