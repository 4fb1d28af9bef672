/* A Kafka consumer in a classic group with an eager assignor. It processes records as they arrive, commits
 * periodically and before it revokes its partitions, and reports all of that to the group's history.
 *
 *   JOINING --JoinGroup--> SYNCING --SyncGroup--> STABLE: OffsetFetch, Fetch, OffsetCommit, Heartbeat
 *      ^----------------------+---------------------/  rebalance, or the generation is lost
 *
 * With KIP-848, the member stays STABLE while its assignment changes; see member_polling.c.
 *
 * An error code that makes the Java consumer throw from poll() is a violation. The functions mirror those of
 * the native member in tests/sim/clients/member.h. */
#ifndef SIM_KAFKA_MEMBER_H
#define SIM_KAFKA_MEMBER_H

#include "tests/sim/checkers/group_history.h"
#include "tests/sim/kafka/client.h"

struct model_member;

/* Joins the group. A static member uses the name of its host as its instance id (KIP-345). */
struct model_member *model_member_create(const struct model_options *options,
                                         const struct model_profile *profile, struct group_history *group,
                                         bool is_static);
/* Makes a new member use the protocol of KIP-848 instead, which needs a profile with topic ids. */
void model_member_use_polling(struct model_member *m, bool by_pattern);
/* Makes a new member commit its offsets in transactions. The name of its host is the transactional id. */
void model_member_use_transactions(struct model_member *m);
/* Revives a killed member on `host`, as if it had only been suspended. The member waits until a later owner
 * of one of its partitions has committed. It then sends its own last commit, which the coordinator must
 * reject. */
void model_member_start_zombie(const struct model_member *dead, struct sim_host *host);
/* Makes the application of a new member need `record_ms` for each record. */
void model_member_slow_down(struct model_member *m, unsigned record_ms);
/* Sends only heartbeats for `duration_ns`, as if the application had stopped polling. */
void model_member_hang(struct model_member *m, uint64_t duration_ns);
/* Commits, revokes all partitions and, unless `keeps_membership`, sends LeaveGroup. */
void model_member_leave(struct model_member *m, bool keeps_membership);
bool model_member_has_left(const struct model_member *m);
/* Returns true once a connection to a coordinator has failed with a request in flight. */
bool model_member_has_lost_request(const struct model_member *m);
/* Returns true if another member has its instance id, or the cluster lacks its protocol; the application must
 * restart. */
bool model_member_is_fenced(const struct model_member *m);
bool model_member_is_stable(const struct model_member *m);
bool model_member_owns(const struct model_member *m, unsigned topic, unsigned partition);

#endif
