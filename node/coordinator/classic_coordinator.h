/* Connects the classic group state machine (classic.h) of one __consumer_offsets partition to the node's
 * clock and log. It has the same lifetime as the partition's coordinator (coordinator.h); coordinator_classic
 * returns it. */
#ifndef COORDINATOR_CLASSIC_COORDINATOR_H
#define COORDINATOR_CLASSIC_COORDINATOR_H

#include "node/coordinator/classic/classic.h"
#include "node/env/env.h"

struct classic_coordinator;
struct group_coordinator;
struct group_state;

/* Settings, and the callbacks that deliver JoinGroup and SyncGroup responses. */
struct classic_options {
    struct classic_settings settings;
    void (*joined)(void *data, void *request, const struct classic_joined *response);
    void (*synced)(void *data, void *request, const struct classic_synced *response);
};

struct classic_coordinator *classic_coordinator_create(struct group_state *state);
void classic_coordinator_destroy(struct classic_coordinator *c);

/* These functions call their counterparts in classic.h with the current time, or those in
 * native/engine_classic.h if the engine has the group. */
void classic_coordinator_join(struct classic_coordinator *c, const struct classic_join *join);
void classic_coordinator_sync(struct classic_coordinator *c, const struct classic_sync *sync);
int16_t classic_coordinator_heartbeat(struct classic_coordinator *c, const char *group, const char *member_id,
                                      const char *instance_id, int32_t generation);
int16_t classic_coordinator_leave(struct classic_coordinator *c, const char *group, const char *member_id,
                                  const char *instance_id);
int16_t classic_coordinator_check_commit(struct classic_coordinator *c, const char *group,
                                         const char *member_id, const char *instance_id, int32_t generation);
void classic_coordinator_stop_wait(struct classic_coordinator *c, const char *group, void *request);
/* Removes an empty group from memory when it is deleted. */
void classic_coordinator_delete_group(struct classic_coordinator *c, const char *group);
void classic_coordinator_unload_group(struct classic_coordinator *c, const char *group);
void classic_coordinator_load_group(struct classic_coordinator *c, const char *group);
/* Returns true if the engine serves the classic members of the group. */
bool classic_coordinator_forwards(const struct classic_coordinator *c, const char *group);
const struct classic *classic_coordinator_groups(const struct classic_coordinator *c);

/* Returns true if the group's offsets must be kept because it has members, or had members at or after the
 * wall-clock time `since_ms`. */
bool classic_coordinator_keeps(const struct classic_coordinator *c, const char *group, int64_t since_ms);

#endif
