/* The state machine for the classic consumer groups of one __consumer_offsets partition. It implements
 * Kafka's JoinGroup/SyncGroup protocol without I/O or a clock. struct classic holds the groups and their
 * members.
 *
 *               join                  all members joined,        the leader's assignment
 *               |                     or the timeout expired     is replicated
 *    EMPTY -----+----> PREPARING ------------------> COMPLETING -------------------> STABLE
 *      ^               ^      |                          |                             |
 *      |  no members remain   |   a member joins, leaves or changes its metadata       |
 *      +----------------------+<-------------------------+-----------------------------+
 *
 * A transition writes one record with a group's generation, members and assignment. The record is committed
 * before any member receives its assignment, so a new coordinator continues from the table without a
 * rebalance.
 *
 * JoinGroup and SyncGroup responses are delivered through struct classic_effects. The caller keeps `request`
 * valid until then, or cancels it. Errors are Kafka error codes (proto/kafka/errors.h). All strings and bytes
 * passed in are copied. */
#ifndef COORDINATOR_CLASSIC_CLASSIC_H
#define COORDINATOR_CLASSIC_CLASSIC_H

#include "node/coordinator/classic/classic_table.h"
#include "node/coordinator/group/classic_messages.h"
#include <stdint.h>

struct classic;
struct classic_transition;
struct engine_topics;

struct classic_settings {
    uint32_t initial_delay_ms; /* Time that an empty group waits for more members after a join. */
    uint32_t session_min_ms, session_max_ms;
    uint32_t members_max;   /* Maximum number of members per group. */
    uint32_t groups_max;    /* Maximum number of groups; 0 means unlimited. */
    size_t bytes_max;       /* Maximum size of one group's member metadata and assignments. */
    size_t table_bytes_max; /* Maximum size of one coordinator's table; 0 means unlimited. */
    size_t node_bytes_max;  /* Maximum memory for the members of all groups on this node. */
    size_t *node_bytes;     /* Node-wide counter to which node_bytes_max applies. */
    struct env *env;        /* Only for the limits. May be NULL. */
};

enum classic_state { CLASSIC_EMPTY, CLASSIC_PREPARING, CLASSIC_COMPLETING, CLASSIC_STABLE };

struct classic_effects {
    /* Replicates the transition's record with acks=all, after all earlier records. Must then call
     * classic_transition_done exactly once, never from inside this call. */
    void (*replicate)(void *data, struct classic_transition *transition);
    void (*joined)(void *data, void *request, const struct classic_joined *response);
    void (*synced)(void *data, void *request, const struct classic_synced *response);
    /* Logs a group event. */
    void (*log_event)(void *data, const char *group, const char *member_id, const char *message,
                      int32_t generation, size_t members);
    /* Reports that the members have their new assignments, or that none is left. May be NULL. */
    void (*rebalanced)(void *data, const char *group, size_t members, uint64_t duration_ms);
    /* Generates a unique member id of the form "<prefix>-<uuid>", at most 300 bytes long. */
    void (*new_id)(void *data, const char *prefix, char *out, size_t size);
    /* Returns the wall-clock time in milliseconds since the epoch. */
    int64_t (*wall_ms)(void *data);
    /* Returns the cluster's topics, valid until the next call, or NULL while they are not known. */
    const struct engine_topics *(*topics)(void *data);
};

/* Loads the groups in `table` when this node becomes their coordinator. Every member's session timeout
 * restarts at `now_ms`. */
struct classic *classic_create(const struct classic_table *table, const struct classic_settings *settings,
                               const struct classic_effects *effects, void *data, uint64_t now_ms);
/* Fails all waiting requests with NOT_COORDINATOR and frees the state machine. Transitions in flight complete
 * later, without effect. */
void classic_destroy(struct classic *c);

/* ---- requests; `group` must not be an empty string ---- */

void classic_join(struct classic *c, const struct classic_join *join, uint64_t now_ms);

void classic_sync(struct classic *c, const struct classic_sync *sync, uint64_t now_ms);

int16_t classic_heartbeat(struct classic *c, const char *group, const char *member_id,
                          const char *instance_id, int32_t generation, uint64_t now_ms);
/* Removes the member with `member_id`, or with `instance_id` if `member_id` is empty. Returns a Kafka error
 * code. */
int16_t classic_leave(struct classic *c, const char *group, const char *member_id, const char *instance_id,
                      uint64_t now_ms);
/* Returns KAFKA_ERR_NONE if the member may commit offsets now, or the error for its response. */
int16_t classic_check_commit(struct classic *c, const char *group, const char *member_id,
                             const char *instance_id, int32_t generation, uint64_t now_ms);
/* Cancels a waiting JoinGroup or SyncGroup request whose connection has closed. The member stays in the
 * group. */
void classic_stop_wait(struct classic *c, const char *group, void *request, uint64_t now_ms);

/* Handles expired deadlines. Returns the time for the next call, or UINT64_MAX if none is needed. */
uint64_t classic_run(struct classic *c, uint64_t now_ms);

/* ---- transitions ---- */

const char *classic_transition_group(const struct classic_transition *transition);
const Flotilla__ClassicValue *classic_transition_value(const struct classic_transition *transition);
/* Completes and frees a transition. An `error` of 0 means that its record is committed and applied to the
 * table. After any other value, the record may or may not be committed. */
void classic_transition_done(struct classic_transition *transition, int16_t error, uint64_t now_ms);

/* ---- conversions (native/engine_classic.h) ---- */

/* Returns a heap copy of the group's current state, without the members that wait for their first assignment,
 * or NULL unless classic_has_members. */
Flotilla__ClassicValue *classic_copy_group(const struct classic *c, const char *group);
/* Returns true if a group of this size fits beside the others and `reserved_bytes`. */
bool classic_has_capacity_for(const struct classic *c, const char *group, const Flotilla__ClassicValue *value,
                              size_t reserved_bytes);
/* Removes the group from memory, if it exists. Its waiting requests fail with REBALANCE_IN_PROGRESS. */
void classic_unload_group(struct classic *c, const char *group);
/* Loads an unloaded group again, if it is in the table. */
void classic_load_group(struct classic *c, const char *group, uint64_t now_ms);
bool classic_accepts_session_timeout(const struct classic *c, int32_t timeout_ms);

/* ---- queries ---- */

struct classic_view {
    const char *group;
    enum classic_state state;
    const char *protocol_type, *protocol; /* Empty until they are chosen. */
    int32_t generation;
    struct classic_view_member *members;
    size_t member_count;
};
/* Fills `view`, or returns false if the group does not exist. The view is valid until the next call that
 * affects the group. Free it with classic_view_close. */
bool classic_get_view(const struct classic *c, const char *group, struct classic_view *view);
void classic_view_close(struct classic_view *view);
/* Calls `each` for every group. The views have a member count but no member list. */
void classic_each(const struct classic *c, void (*each)(void *data, const struct classic_view *view),
                  void *data);
void classic_each_name(const struct classic *c, void (*each)(void *data, const char *group), void *data);
bool classic_has_members(const struct classic *c, const char *group);

struct classic_usage {
    size_t bytes;          /* The members' metadata and assignments. */
    size_t overhead_bytes; /* What the members and the pending ids take of `node_bytes` besides. */
};
/* Visits all members of the group. Returns zeros for an unknown group. */
struct classic_usage classic_usage_of(const struct classic *c, const char *group);
/* Returns the user_tag of the group's creator, or 0. */
uint64_t classic_creator_of(const struct classic *c, const char *group);
/* Returns the size of the table, including the transitions in flight. */
size_t classic_table_bytes(const struct classic *c);

/* Removes an empty group from memory when it is deleted. */
void classic_delete_group(struct classic *c, const char *group);

#endif
