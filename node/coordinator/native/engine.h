/* The engine is the state machine for the native consumer groups of one __consumer_offsets partition. It
 * performs no I/O and reads no clock.
 *
 *    joins, heartbeats, lost connections, new topics --> engine --> records --> the log --> group_table
 *                                                          |                                   |
 *                              responses and pushes <------+<------------ committed -----------+
 *
 * Durable state is in the group_table, which only committed records change. The engine itself tracks only
 * each member's connection and last heartbeat.
 *
 * Each group has at most one transition in flight. A transition converts all events since the previous one
 * into records. Responses and pushes are sent after the records commit, so clients never see state that a new
 * coordinator would lack.
 *
 * Reconciliation is incremental, as in KIP-848. An assignor computes a target assignment for each member.
 * Partitions outside a member's target are revoked, but the member owns them until it reports their release
 * or times out. An unowned partition goes to the member whose target contains it. All other partitions stay
 * with their owners.
 *
 * A group can mix two kinds of member. A native member joins over a connection, on which the engine pushes
 * its assignments. A Kafka member polls: the responses to its heartbeats carry its assignments, and its
 * connections have no meaning (engine_poll.c). While a group changes between Kafka's two protocols, some of
 * the members that poll use the classic one (engine_classic.h). */
#ifndef COORDINATOR_NATIVE_ENGINE_H
#define COORDINATOR_NATIVE_ENGINE_H

#include "node/base/list.h"
#include "node/coordinator/group/classic_messages.h"
#include "node/coordinator/group/records.h"
#include "node/coordinator/group/topics.h"
#include "node/coordinator/native/engine_poll.h"
#include "node/coordinator/native/engine_push.h"
#include "node/coordinator/native/group_table.h"

#define ENGINE_PROTOCOL "flotilla"

struct engine;
struct engine_transition;

struct engine_settings {
    uint32_t session_timeout_ms; /* The three timeouts are defaults for members that specify none. */
    uint32_t grace_ms;
    uint32_t revocation_timeout_ms;
    uint32_t poll_session_timeout_ms; /* The session timeout of members that poll. */
    uint32_t poll_interval_ms;        /* Their heartbeat interval, or 0 for each client's default. */
    uint32_t members_max;             /* Maximum number of members per group. */
    uint32_t groups_max;              /* Maximum number of groups; 0 means unlimited. */
    /* Joins that would grow the table beyond this are rejected; 0 means unlimited. */
    size_t table_bytes_max;
    bool skips_revocations; /* SABOTAGE_REVOCATION_UNCONFIRMED. */
    bool assigns_early;     /* SABOTAGE_ASSIGNED_WHILE_REVOKING. */
    bool drops_owners;      /* SABOTAGE_CONVERSION_DROPS_OWNERS. */
    struct env *env;        /* Only for the limits. May be NULL. */
};

struct engine_time {
    uint64_t now_ms; /* Monotonic clock. */
    int64_t wall_ms;
};

/* Kinds of membership change, for logs and metrics. */
enum engine_change {
    MEMBER_JOINED,
    MEMBER_RETURNED, /* The member rejoined with its existing id. */
    MEMBER_REPLACED, /* A new member with the same instance id replaced it. */
    MEMBER_LEFT,
    MEMBER_DIED,
};
struct engine_log_event {
    enum engine_change change;
    const char *group;
    const char *member_id;
    const char *instance_id;
    const char *reason; /* Cause of MEMBER_DIED; otherwise empty. */
    size_t members;     /* Number of members after the change. */
    int64_t epoch;
};

struct engine_effects {
    /* Replicates the transition's records with acks=all, after all earlier records. Must then call
     * engine_transition_done exactly once, never from inside this call. */
    void (*replicate)(void *data, struct engine_transition *transition);
    /* Sends the response to a join or leave request. */
    void (*respond)(void *data, void *request, int status, const char *message, int64_t epoch);
    /* Pushes an assignment to a member. Returns false if the connection's buffer is full; the engine then
     * retries at the member's next heartbeat. */
    bool (*push)(void *data, struct engine_connection *c, const struct engine_push *push);
    void (*log_event)(void *data, const struct engine_log_event *log_event);
    /* Reports that the members own their targets again, or that none is left. May be NULL. */
    void (*rebalanced)(void *data, const char *group, size_t members, uint64_t duration_ms);
    /* Returns true if the engine has used up its time slice. engine_run then defers the remaining work and
     * asks to be called again soon. */
    bool (*should_yield)(void *data);
    /* Completes a poll. `message` is static, or NULL. */
    void (*polled)(void *data, struct engine_poll *poll, int status, const char *message);

    /* The remaining effects serve conversions (engine_classic.h). All may be NULL. */
    /* Returns a heap copy of the classic group with this name, or NULL if it has no members. */
    Flotilla__ClassicValue *(*copy_classic)(void *data, const char *group);
    /* Returns true if there is capacity for one more classic group of this size. */
    bool (*classic_fits)(void *data, const char *group, const Flotilla__ClassicValue *value);
    /* Returns the topic's name, or NULL if it is unknown. */
    const char *(*topic_name)(void *data, const uint8_t topic_id[TOPIC_ID_SIZE]);
    void (*joined)(void *data, void *request, const struct classic_joined *response);
    void (*synced)(void *data, void *request, const struct classic_synced *response);
};

/* Creates the engine when this node becomes the coordinator. Every member in the table has one session
 * timeout to reconnect. */
struct engine *engine_create(const struct group_table *table, const struct engine_settings *settings,
                             const struct engine_effects *effects, void *data, struct engine_time time);
/* Fails all waiting requests with ERR_NOT_LEADER, notifies the members that the coordinator has moved, and
 * frees the engine. Transitions in flight complete later, without effect. */
void engine_destroy(struct engine *e);

/* ---- events; engine_run processes them ---- */

struct engine_join {
    const char *group;
    const char *member_id;
    int64_t epoch;
    /* The engine takes ownership, and replaces zero timeouts with its defaults. */
    Flotilla__MemberValue *value;
    struct partition_set owned;           /* The engine takes ownership. */
    struct engine_connection *connection; /* Connection on which assignments are pushed. */
    bool mixed;    /* True if the group has classic members, in which case the join is rejected. */
    void *request; /* Passed to the `respond` callback. */
};
void engine_join(struct engine *e, struct engine_join *join, struct engine_time time);
/* Records a heartbeat. `owned` is NULL if the member did not report its partitions; otherwise the engine
 * takes ownership of it. Returns 0 or ERR_UNKNOWN_MEMBER. */
int engine_heartbeat(struct engine *e, const char *group, const char *member_id, int64_t epoch,
                     struct partition_set *owned, struct engine_time time);
/* Queues the removal of the member with `member_id`, or with `instance_id` if `member_id` is empty. */
void engine_leave(struct engine *e, const char *group, const char *member_id, const char *instance_id,
                  void *request, struct engine_time time);
/* Handles a poll, which must stay in place until the `polled` effect. A heartbeat that changes nothing
 * completes inside the call. Returns true if engine_run has work to do.
 * A poll can fail with:
 *
 * - ERR_UNKNOWN_MEMBER, also if the group does not exist.
 * - ERR_FENCED_EPOCH if the epoch does not belong to the member's current membership.
 * - ERR_FENCED_MEMBER if another member has taken over the instance id.
 * - ERR_INSTANCE_IN_USE if a join names the instance id of a member that has not stepped away.
 * - ERR_INVALID_PATTERN if the regular expression exceeds this node's limits.
 * - ERR_COORDINATOR_LOADING if the engine needs the member to repeat all fields.
 * - ERR_MIXED_PROTOCOLS, with the reason, if the group is a classic one that cannot convert.
 * - The errors of engine_join. */
bool engine_poll(struct engine *e, const char *group, struct engine_poll *poll, struct engine_time time);
void engine_connection_init(struct engine_connection *c);
/* Starts the grace period of every member that used the connection. */
void engine_connection_lost(struct engine_connection *c, struct engine_time time);
/* Recomputes the assignments of all groups. */
void engine_topics_changed(struct engine *e);
/* Does so only for the groups that the changes after version `since` can affect. */
void engine_topics_changed_since(struct engine *e, const struct engine_topics *topics, uint64_t since);

/* Runs the transitions that are due. Returns the time at which it must be called again, or UINT64_MAX if that
 * is not needed before the next event. If the call comes much later than requested, the engine assumes that
 * the node was paused and extends the member deadlines. No transition starts while `topics` is NULL. */
uint64_t engine_run(struct engine *e, const struct engine_topics *topics, struct engine_time time);

const struct group_records *engine_transition_records(const struct engine_transition *transition);
/* Completes and frees a transition; call engine_run afterwards. A status of 0 means that the records are
 * committed and applied to the table. After an error they may or may not be committed, and the transition's
 * requests fail with that error. */
void engine_transition_done(struct engine_transition *transition, int status, struct engine_time time);

/* ---- queries ---- */

enum { ENGINE_WAIT = 1 };
struct engine_waiter {
    struct list node;
    void (*cb)(struct engine_waiter *w);
};
/* Checks whether offsets for these partitions may be committed now, and counts the commit as a heartbeat.
 * `member_id` is empty for a non-member. `epoch` is the member epoch at which the records were read. Returns:
 *
 * - 0 if the commit may be proposed.
 * - ERR_UNKNOWN_MEMBER if the member is not in the group.
 * - ERR_FENCED_MEMBER if the member does not own a partition, or `epoch` predates its ownership.
 *   As in Kafka (KIP-1251), a member that polls may commit any partition with its current epoch.
 * - ERR_GROUP_NOT_EMPTY if a non-member commits to a group with members.
 * - ENGINE_WAIT if a transition is in flight. Check again when `cb` runs, which also happens when the engine
 *   is destroyed. */
int engine_check_commit(struct engine *e, const char *group, const char *member_id, int64_t epoch,
                        const struct topic_partition *partitions, size_t count, struct engine_time time,
                        struct engine_waiter *waiter, void (*cb)(struct engine_waiter *w));
/* Checks the identity that a member that polls gives in other requests. Returns 0, ERR_UNKNOWN_MEMBER or
 * ERR_FENCED_EPOCH. */
int engine_check_poller(const struct engine *e, const char *group, const char *member_id, int64_t epoch);
/* Returns true if the group has members, or a join that is not committed yet. */
bool engine_has_members(const struct engine *e, const char *group);
/* Returns true if the group has no queued events and no transition due or in flight. */
bool engine_is_idle(const struct engine *e, const char *group);
/* Returns the time since the member's last heartbeat, or 0 for an unknown member. */
uint64_t engine_heartbeat_age_ms(const struct engine *e, const char *group, const char *member_id,
                                 struct engine_time time);
size_t engine_member_count(const struct engine *e);

#endif
