/* Private types and functions of the classic group state machine (classic.h). */
#ifndef COORDINATOR_CLASSIC_CLASSIC_INTERNAL_H
#define COORDINATOR_CLASSIC_CLASSIC_INTERNAL_H

#include "node/base/list.h"
#include "node/base/state_machine.h"
#include "node/coordinator/classic/classic.h"
#include "proto/kafka/errors.h"
#include "proto/util/timer_heap.h"

struct owned_bytes {
    unsigned char *data;
    size_t size;
};

struct owned_protocol {
    char *name;
    struct owned_bytes metadata;
};

/* The life cycle of a member. It can be removed in any state, after the response to its waiting request.
 *
 *            JoinGroup            response           SyncGroup            response
 *    NEW --------------> JOINING ----------> JOINED -----------> SYNCING ----------> SYNCED
 *
 * A member *owes* a SyncGroup from the start of a generation until it sends one. REJOINING differs from
 * JOINING only in that nothing is owed. A response may be an error. The other transitions are:
 *
 *    JOINED    -> JOINING     JoinGroup
 *    SYNCED    -> REJOINING   JoinGroup
 *    REJOINING -> JOINING     A generation starts. The response follows immediately.
 *    REJOINING -> SYNCED      A response without a new generation, as after a static member's restart.
 *    SYNCED    -> JOINED      A generation starts without the JoinGroup of this static member.
 *    SYNCED    -> SYNCING     A repeated SyncGroup.
 *    JOINED    -> SYNCED      SyncGroup in a stable group, which responds immediately.
 *    JOINING   -> REJOINING   The same while a JoinGroup waits.
 *    NEW       -> SYNCED      The member is loaded from the table. */
enum classic_member_state {
    CLASSIC_MEMBER_NEW,       /* It is about to join, or is loaded from the table and becomes SYNCED. */
    CLASSIC_MEMBER_JOINING,   /* Its JoinGroup waits, and it will owe a SyncGroup. */
    CLASSIC_MEMBER_JOINED,    /* It owes the SyncGroup of this generation. */
    CLASSIC_MEMBER_SYNCING,   /* Its SyncGroup waits until the leader's assignment is committed. */
    CLASSIC_MEMBER_SYNCED,    /* It has sent the SyncGroup of this generation, and no request waits. */
    CLASSIC_MEMBER_REJOINING, /* Its JoinGroup waits, and it owes no SyncGroup unless a generation starts. */
};

struct classic_member {
    struct state_machine sm;
    void *request;      /* The request that waits. NULL if there is none, or if its connection has closed. */
    struct list node;   /* Link in the group's member list, in join order. */
    size_t *node_bytes; /* Node-wide memory counter, which includes `held_bytes`. */
    size_t held_bytes;
    char *id;
    char *instance_id; /* NULL for a dynamic member. */
    char *client_id, *client_host;
    uint32_t session_timeout_ms, rebalance_timeout_ms;
    struct owned_protocol *protocols;
    size_t protocol_count;
    size_t metadata_bytes; /* Size of the member's latest JoinGroup, from classic_join_size. */
    struct owned_bytes assignment;
    int32_t generation; /* If not 0, it is kept from a KIP-848 group, and valid until the next generation. */
    uint64_t last_seen_ms;
    UT_hash_handle by_id, by_instance;
};

static inline bool classic_member_is_joining(const struct classic_member *m)
{
    return sm_is_any(&m->sm, SM_BIT(CLASSIC_MEMBER_JOINING) | SM_BIT(CLASSIC_MEMBER_REJOINING));
}

static inline bool classic_member_is_syncing(const struct classic_member *m)
{
    return sm_is(&m->sm, CLASSIC_MEMBER_SYNCING);
}

static inline bool classic_member_owes_sync(const struct classic_member *m)
{
    return sm_is_any(&m->sm, SM_BIT(CLASSIC_MEMBER_JOINING) | SM_BIT(CLASSIC_MEMBER_JOINED));
}

/* A member id that was issued with MEMBER_ID_REQUIRED and has not been used to join yet. */
struct classic_pending {
    char *id;
    uint64_t expires_ms;
    UT_hash_handle hh;
};

struct classic_group {
    struct classic *classic;
    char *name;
    uint64_t creator; /* A user_tag, or 0. */
    enum classic_state state;
    int32_t generation;
    char *protocol_type; /* Empty until the first member joins. */
    char *protocol;      /* Empty until a protocol is chosen. */
    char *leader;        /* Empty until a leader is chosen. */
    struct list members;
    size_t member_count;
    struct classic_member *by_id, *by_instance; /* by_instance holds only static members. */
    struct classic_pending *pending;
    uint64_t unbalanced_ms;    /* When the group last ceased to be STABLE or EMPTY, or 0. */
    uint64_t rebalance_ms;     /* Deadline for joining while the group is PREPARING. */
    uint64_t extends_until_ms; /* Latest end of the initial rebalance delay; 0 outside that delay. */
    uint64_t sync_ms;          /* Deadline for sending SyncGroup; 0 once all members have sent it. */
    bool persisting;           /* True while the leader's assignment is being replicated. */
    struct heap_timer check;   /* Due no later than any of the group's deadlines. */
    UT_hash_handle hh;
};

struct classic_transition {
    struct list node;
    struct classic *classic; /* NULL after the coordinator has stopped. */
    char *group;
    bool assigns; /* True if the record stores the leader's assignment for `generation`. */
    int32_t generation;
    Flotilla__ClassicValue *value;
    size_t added_bytes; /* Number of bytes that the record adds to the table. */
    /* If this record replaces a restarted static member, its new member id; otherwise NULL. The JoinGroup
     * response waits for the record. */
    char *replaced;
    bool may_skip_assignment;
    char *old_leader;
};

struct classic {
    const struct classic_table *table;
    struct classic_settings settings;
    const struct classic_effects *effects;
    void *data;
    struct classic_group *groups;
    struct timer_heap checks; /* Of the groups. Its times are in milliseconds. */
    struct list transitions;
    size_t in_flight_bytes; /* Number of bytes that transitions in flight will add to the table. */
};

/* ---- classic.c ---- */

bool classic_node_has_capacity(const struct classic *c, size_t bytes);
bool classic_table_has_capacity(const struct classic *c, size_t bytes);

/* ---- classic_member.c ---- */

struct classic_member *classic_member_create(const struct classic *c, const char *id,
                                             const char *instance_id);
void classic_member_destroy(struct classic_member *m);
/* Both make a request wait. No other request of the member may be waiting. */
void classic_member_begin_join(struct classic_member *m, void *request);
void classic_member_begin_sync(struct classic_member *m, void *request);
/* Ends the wait of a JoinGroup or SyncGroup. Returns the request, or NULL if its connection has closed. */
void *classic_member_end_wait(struct classic_member *m);
/* Records a SyncGroup that does not wait. */
void classic_member_note_sync(struct classic_member *m);
/* Makes the member owe the SyncGroup of a new generation. */
void classic_member_enter_generation(struct classic_member *m);
void classic_member_describe(struct classic_member *m, const struct classic_join *join);
void classic_member_assign(struct classic_member *m, struct classic_bytes assignment);
size_t classic_join_size(const struct classic_join *join);
/* Returns true if `join` has the same protocols and metadata as the member's previous join. */
bool classic_member_is_same(const struct classic_member *m, const struct classic_join *join);
const struct owned_bytes *classic_member_metadata(const struct classic_member *m, const char *protocol);
/* Returns the time at which the member's session expires, unless it is waiting for a response. */
uint64_t classic_member_expires_ms(const struct classic_member *m);
struct classic_bytes owned_bytes_view(const struct owned_bytes *b);

/* ---- classic_group.c ---- */

/* Both return NULL for an unknown group. The second has the next classic_run check the group, which any
 * change needs unless it only extends a session. */
const struct classic_group *classic_group_find(const struct classic *c, const char *name);
struct classic_group *classic_group_modify(struct classic *c, const char *name);
struct classic_group *classic_group_create(struct classic *c, const char *name);
void classic_group_destroy(struct classic_group *g);
/* Asserts that the group's state agrees with its members'. That holds between two events. */
void classic_group_check(const struct classic_group *g);
struct classic_member *classic_group_member(const struct classic_group *g, const char *id);
struct classic_member *classic_group_instance(const struct classic_group *g, const char *instance_id);
void classic_group_add(struct classic_group *g, struct classic_member *m);
void classic_group_rename(struct classic_group *g, struct classic_member *m, const char *id);
/* Removes and frees a member. It must have no waiting JoinGroup or SyncGroup request. */
void classic_group_remove(struct classic_group *g, struct classic_member *m);
struct classic_pending *classic_group_pending(const struct classic_group *g, const char *id);
void classic_group_add_pending(struct classic_group *g, const char *id, uint64_t expires_ms);
void classic_group_drop_pending(struct classic_group *g, struct classic_pending *p);
/* Returns the total size of the members' metadata and assignments in bytes. */
size_t classic_group_size(const struct classic_group *g);
void classic_text_set(char **text, const char *value);
/* Returns the protocol that the members would choose now, or "" if they have none in common. The group must
 * not be empty. */
const char *classic_group_vote(const struct classic_group *g);
/* Returns true if `join` has the group's protocol type and a protocol that all members support. */
bool classic_group_accepts(const struct classic_group *g, const struct classic_join *join);

/* Returns true if a record of the group's current state fits within the table's size limit. */
bool classic_group_fits(const struct classic_group *g);
/* Stores the group's current state in the transition and starts replicating it. */
void classic_group_replicate(struct classic_group *g, struct classic_transition *transition);
struct classic_transition *classic_transition_create(struct classic_group *g);

/* ---- classic_restart.c ---- */

/* Returns true if the assignment of static member `m` remains valid for its new process, which sent
 * `join`. */
bool classic_restart_keeps_assignment(const struct classic_group *g, const struct classic_member *m,
                                      const struct classic_join *join);

/* ---- classic_rebalance.c ---- */

/* Starts a rebalance after a membership change, or continues the current one. */
void classic_rebalance(struct classic_group *g, const char *reason, uint64_t now_ms);
/* Discards the assignment that a COMPLETING group is waiting for, and fails the SyncGroup requests. */
void classic_discard_assignment(struct classic_group *g);
/* Completes the join phase if all members have joined and the initial delay has ended. */
void classic_try_complete(struct classic_group *g, uint64_t now_ms);
/* Ends the join phase and removes the dynamic members that have not joined. */
void classic_complete_join(struct classic_group *g, uint64_t now_ms);
/* Reports the end of a rebalance, when the group has become STABLE or EMPTY. */
void classic_end_rebalance(struct classic_group *g, uint64_t now_ms);
void classic_member_evict(struct classic_group *g, struct classic_member *m, const char *reason,
                          uint64_t now_ms);
void classic_fail_join(struct classic_group *g, struct classic_member *m, int16_t error);
void classic_respond_join(struct classic_group *g, struct classic_member *m,
                          const struct classic_joined *response);
/* Sends the member's assignment or an error in response to `request`, unless that is NULL. */
void classic_send_assignment(struct classic_group *g, const struct classic_member *m, void *request,
                             int16_t error);
void classic_respond_sync(struct classic_group *g, struct classic_member *m, int16_t error);
/* Fails the member's waiting request, if it has one. */
void classic_fail_waiting(struct classic_group *g, struct classic_member *m, int16_t error);
void classic_respond_syncs(struct classic_group *g, int16_t error);
/* Sends an error response to a JoinGroup request immediately. */
void classic_reject_join(struct classic *c, void *request, int16_t error, const char *member_id);

#endif
