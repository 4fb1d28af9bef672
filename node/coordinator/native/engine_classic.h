/* Lets a running group change between Kafka's classic protocol and KIP-848, as in the section "Supporting
 * Online Consumer Group Upgrade" of that KIP.
 *
 *                        the first KIP-848 member joins
 *    classic group  ---------------------------------------->  group of the engine, whose assignor
 *    (classic.h)    <----------------------------------------  also serves the classic members
 *                        the last KIP-848 member is removed
 *
 * Each conversion is one transition, which deletes one form of the group and stores the other with all
 * members and their partitions (engine_convert.c). No request may reach the group while it is in flight.
 *
 * In the engine, a classic member is never a group leader. JoinGroup reports the partitions that it still
 * holds, and gives it a new epoch as its generation. SyncGroup returns the assignment of that epoch. After
 * any later change, Heartbeat makes it join again. The member counts as holding all of its partitions between
 * two joins, so a new coordinator needs no further knowledge of it.
 *
 * Errors are Kafka error codes. */
#ifndef COORDINATOR_NATIVE_ENGINE_CLASSIC_H
#define COORDINATOR_NATIVE_ENGINE_CLASSIC_H

#include "node/coordinator/native/engine.h"

/* Queues a join, which the `joined` effect completes, possibly inside this call. `new_id` is the id for a
 * member that has none. */
void engine_classic_join(struct engine *e, const struct classic_join *join, const char *new_id,
                         struct engine_time time);
/* Drops the reference to a join's request. The join still takes effect. */
void engine_classic_stop_wait(struct engine *e, const char *group, const void *request);
/* Calls the `synced` effect before it returns. */
void engine_classic_sync(struct engine *e, const struct classic_sync *sync, struct engine_time time);
int16_t engine_classic_heartbeat(struct engine *e, const char *group, const char *member_id,
                                 const char *instance_id, int32_t generation, struct engine_time time);
/* Checks the identity that a classic member gives. Every generation of its membership is valid. */
int16_t engine_classic_check(const struct engine *e, const char *group, const char *member_id,
                             const char *instance_id, int32_t generation);
bool engine_has_classic_member(const struct engine *e, const char *group, const char *member_id);

/* Returns true if a conversion of the group is in flight. */
bool engine_is_converting(const struct engine *e, const char *group);
/* Returns the name of the group if the transition converts it, and otherwise NULL. The engine must exist. */
const char *engine_transition_converts(const struct engine_transition *transition);

#endif
