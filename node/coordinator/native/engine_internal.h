/* Private types and functions shared by the engine*.c files. */
#ifndef COORDINATOR_NATIVE_ENGINE_INTERNAL_H
#define COORDINATOR_NATIVE_ENGINE_INTERNAL_H

#include "node/base/state_machine.h"
#include "node/coordinator/native/engine_classic.h"

enum {
    /* Joins within this interval are batched into one transition. */
    ENGINE_BATCH_MS = 3,
    /* Interval between calls of engine_run while any group has members. */
    ENGINE_POLL_MS = 100,
    /* A call that is late by more than this means that the node was paused. */
    ENGINE_STALL_MS = 1000,
    /* Delay before retrying a failed transition or rechecking a timed-out member. */
    ENGINE_RETRY_MS = 100,
};

/* The coordinator's knowledge of a member that polls; see engine_poll.c. */
struct poller {
    struct partition_set sent;     /* The assignment in the last response that had one. */
    int64_t sent_epoch;            /* The epoch with which `sent` was first sent. */
    struct partition_set may_hold; /* The partitions that the member may be reading, or may start to read. */
    struct partition_set report;   /* The partitions that the member last reported as owned. */
    int64_t seen_epoch;            /* The highest epoch in the member's heartbeats. */
};

/* How the coordinator reaches a member. The member's partitions are not part of this state, because they are
 * committed (struct member_assignment). The session is freed when the member's removal commits.
 *
 * A native member has a connection, on which the coordinator pushes. A Kafka member polls with heartbeats,
 * which may *report* the partitions that it owns.
 *
 *    native member:  NEW or DISCONNECTED -> CONNECTED   A join commits.
 *                    CONNECTED -> DISCONNECTED          The connection is lost.
 *                    NEW -> DISCONNECTED                A new coordinator loads it, or its join commits after
 *                                                       the loss of the connection.
 *    Kafka member:   NEW -> POLLING                     A join commits, or its classic group is converted.
 *                    NEW -> INHERITED                   A new coordinator loads it.
 *                    INHERITED -> POLLING               A join commits, or a report arrives.
 *
 * A join may also repeat a state, or change the kind of a member by reusing the id of one that it replaces.
 * The table therefore forbids only a return to NEW or INHERITED. */
enum member_session_state {
    MEMBER_SESSION_NEW,          /* It has just been created, and leaves this state within the same call. */
    MEMBER_SESSION_CONNECTED,    /* The engine pushes assignments. The session timeout runs. */
    MEMBER_SESSION_DISCONNECTED, /* The member keeps its partitions until the grace period ends. */
    MEMBER_SESSION_POLLING,      /* Responses carry the assignments. The session timeout runs. */
    MEMBER_SESSION_INHERITED,    /* The member polls, but only an earlier coordinator has its report. */
};

#define NO_REPORT_EPOCH INT64_MIN

/* The volatile state of a member, which only the current coordinator has. */
struct member_session {
    struct state_machine sm;
    struct list node; /* Link in connection->sessions. */
    struct engine_group *group;
    struct engine_connection *connection; /* NULL unless the session is CONNECTED. */
    char *member_id;
    uint64_t last_seen_ms;
    uint64_t lost_ms;  /* Time at which the connection was lost. */
    uint64_t grace_ms; /* Time for which the member may stay disconnected. */
    uint64_t revoking_since_ms;
    int64_t revoking_epoch;          /* The epoch of the revocation that began at revoking_since_ms. */
    int64_t reported_epoch;          /* Of the last report during a revocation, or NO_REPORT_EPOCH. */
    struct partition_set still_held; /* Revoked partitions that the member held at its last report. */
    int64_t pushed_epoch;
    bool pushed_stable;
    struct poller poller; /* Replaces the connection, the report and the push state if the member polls. */
    UT_hash_handle hh;
};

enum event_kind { EVENT_JOIN, EVENT_LEAVE, EVENT_HEARTBEAT };

/* A request that awaits its response. */
struct event {
    struct list node;
    struct list by_connection; /* Link in connection->joins; used only for a native join. */
    enum event_kind kind;
    void *request;
    struct engine_poll *poll; /* If not NULL, it replaces `request` and `connection`. */
    struct engine_connection *connection;
    char *member_id;
    char *instance_id;
    int64_t epoch;
    bool mixed;
    Flotilla__MemberValue *value;
    struct partition_set owned;
    /* The join of a classic member has its subscription, from which the transition derives `owned`. */
    struct bytes subscription;
    bool has_new_id; /* True if the classic member has sent no id. */
    int status;      /* Result to send when the transition completes. */
    const char *message;
    enum engine_change change;
    char *replaced; /* Id of the member that this join replaced, or NULL. */
};

struct pattern;
enum pattern_syntax { PATTERN_GLOB, PATTERN_REGEX, PATTERN_SYNTAXES };

struct engine_group {
    struct engine *engine;
    char *name;
    struct member_session *sessions; /* Hash table keyed by member id. */
    struct list events;
    struct engine_transition *transition; /* The transition in flight, or NULL. */
    struct list waiters;
    struct list due_node; /* Link in engine->due; unlinked if nothing is due. */
    uint64_t due_ms;
    bool retarget;
    int64_t balanced_epoch;                     /* The group's epoch at the end of its last rebalance. */
    uint64_t unbalanced_ms;                     /* When the present rebalance began, or 0. */
    struct pattern *patterns[PATTERN_SYNTAXES]; /* Cached matches of the members' topic patterns. */
    UT_hash_handle hh;
};

struct engine {
    const struct group_table *table;
    struct engine_settings settings;
    struct engine_effects effects;
    void *data;
    struct engine_group *groups;
    struct list due;
    size_t in_flight_bytes;    /* Number of bytes that transitions in flight will add to the table. */
    uint64_t next_deadline_ms; /* No member can time out before this time. */
    uint64_t expected_ms;      /* Time at which engine_run should next be called. */
};

struct engine_transition {
    struct engine *engine; /* NULL after the engine was destroyed. */
    struct engine_group *group;
    struct group_records records;
    struct list events;
    char **dead; /* Ids of the members that timed out; `reasons` has the causes. */
    const char **reasons;
    size_t dead_count;
    size_t added_bytes; /* Maximum number of bytes that the records add to the table. */
    bool converts;      /* True if the records turn a classic group into the engine's, or the reverse. */
};

static inline bool event_is_classic(const struct event *event)
{
    return event->value != NULL && event->value->classic != NULL;
}

/* Returns true if the member sends ConsumerGroupHeartbeat. */
static inline bool member_uses_kip_848(const Flotilla__MemberValue *value)
{
    return value->polls && value->classic == NULL;
}

/* ---- engine.c ---- */

void engine_watch_deadline(struct engine *e, uint64_t at_ms);
struct engine_group *engine_group_find(const struct engine *e, const char *name);
bool engine_group_is_idle(const struct engine_group *g);
/* Returns the member's committed state, or NULL. */
const struct consumer_member *engine_find_member(const struct engine *e, const char *group,
                                                 const char *member_id);
/* Queues an event for the group's next transition, which becomes due at `due_ms` at the latest. */
struct event *engine_add_event(struct engine *e, const char *group, enum event_kind kind,
                               const char *member_id, uint64_t due_ms);

/* ---- engine_poll.c ---- */

/* Initializes the state of a member that an earlier coordinator served. */
void poller_load(struct poller *p, const struct member_assignment *share);
void poller_close(struct poller *p);
/* Returns true if `epoch` belongs to the current membership. The member's epoch advances without its
 * knowledge, and responses get lost, so every epoch since the join is valid. */
bool poller_has_epoch(const Flotilla__MemberValue *value, const struct member_assignment *share,
                      int64_t epoch);
/* Completes a poll whose transition has committed. */
void poll_complete(struct engine_group *g, const struct event *event, uint64_t now_ms);

/* ---- engine_classic.c ---- */

/* Returns the heap value of a classic member, from the first of its protocols, or NULL if that subscription
 * is malformed or too large. */
Flotilla__MemberValue *classic_member_value(const struct classic_join *join);
/* Appends an encoded assignment to `out`. Returns false if it omits a topic whose name is unknown. */
bool classic_write_assignment(const struct engine *e, const struct partition_set *set, struct bytes *out);
bool classic_supports(const Flotilla__MemberValue *value, const char *protocol);
void classic_join_complete(const struct engine *e, const struct event *event, int status);

/* ---- engine_session.c ---- */

struct member_session *session_find(const struct engine_group *g, const char *member_id);
struct member_session *session_find_or_create(struct engine_group *g, const char *member_id);
void session_free(struct member_session *s);
/* Starts the session of a member that an earlier coordinator served. */
void session_inherit(struct member_session *s, const struct consumer_member *m, uint64_t now_ms);
void session_start_polling(struct member_session *s);
void session_bind(struct member_session *s, struct engine_connection *c, struct engine_time time);
void session_disconnect(struct member_session *s, uint64_t grace_ms, uint64_t now_ms);
/* Returns the time at which the member times out, and stores the cause in `reason`. */
uint64_t session_deadline(const struct member_session *s, const struct consumer_member *m,
                          const char **reason);
/* Pushes the member's assignment, unless it has already been sent. */
void session_push(struct member_session *s, const struct consumer_member *m, bool stable);
void session_push_end(struct member_session *s, int status, const char *message);

/* ---- engine_transition.c ---- */

/* Builds the group's next transition from the table, the queued events and the sessions. The transition has
 * no records if nothing changed. */
struct engine_transition *engine_transition_build(struct engine_group *g, const struct engine_topics *topics,
                                                  struct engine_time time);
void engine_transition_free(struct engine_transition *transition);

/* A draft is a working copy of a group, from which a transition's records are derived. */
struct draft_member {
    const char *id;
    const Flotilla__MemberValue *value;
    const struct consumer_member *previous; /* The member's committed state; NULL for a new member. */
    struct member_session *session;         /* May be NULL. */
    bool described;                         /* True if `value` comes from an event in this transition. */
    /* The only partitions that the member can be reading, or NULL if there is no such knowledge. Others need
     * no revocation. It is set for a restarted static member and for members that poll. */
    const struct partition_set *held;
    struct member_assignment share;
    /* The partitions that the member owned in the classic group that this transition converts, or NULL. */
    const struct member_assignment *converted;
};
struct conversion;
struct draft {
    struct engine_group *group;
    const struct engine_topics *topics;
    struct conversion *conversion; /* The classic group that the draft has taken over, or NULL. */
    const char *obstacle;          /* The reason why a classic group of this name cannot convert, or NULL. */
    const struct consumer_group *previous; /* The group's committed state; NULL for a new group. */
    struct draft_member *members;          /* Members in join order. */
    size_t count, capacity;
    int64_t epoch;    /* The group's new epoch, used if the transition changes partition ownership. */
    uint64_t creator; /* A user_tag, or 0. */
    size_t added_bytes;
    bool retarget;
};

/* ---- engine_draft.c ---- */

/* Copies the group's committed state. */
void draft_begin(struct draft *d, struct engine_group *g, const struct engine_topics *topics);
void draft_end(struct draft *d);
/* Invalidates all pointers to members of the draft. */
struct draft_member *draft_add(struct draft *d, const char *id, const Flotilla__MemberValue *value);
struct draft_member *draft_find(struct draft *d, const char *id);
/* Invalidates all pointers to members of the draft. */
void draft_remove(struct draft *d, struct draft_member *m);
/* Returns true if the group's members use a protocol that this version does not know. */
bool draft_has_other_protocol(const struct draft *d);
/* Applies an event to the draft, or stores the reason for its rejection in the event. */
void draft_apply(struct draft *d, struct event *event);
/* Releases the member's revoked partitions that are not in `owned`. */
void draft_keep_owned(struct draft_member *m, const struct partition_set *owned);

static inline size_t growth(size_t before, size_t after)
{
    return after > before ? after - before : 0;
}

/* ---- engine_convert.c ---- */

/* Adds the members of the classic group with the same name, if a KIP-848 member is about to join it. Sets
 * either `conversion` or `obstacle` then. */
void draft_import_classic(struct draft *d);
/* Writes the records of a conversion in either direction, after the events and reports are applied. Returns
 * true if the draft's own records must still be written. */
bool draft_convert(struct draft *d, struct engine_transition *transition);
void conversion_free(struct conversion *c); /* Accepts NULL. */
/* Returns the first protocol of `value` that all classic members other than `except` support, or NULL. */
const char *draft_common_protocol(const struct draft *d, const Flotilla__MemberValue *value,
                                  const struct draft_member *except);

/* ---- engine_target.c ---- */

/* Returns the name of the group's assignor, which the oldest member chooses. A member that polls may leave
 * the choice to the next one. */
const char *draft_assignor(const struct draft *d);
/* Recomputes the target assignment of every member. */
void draft_retarget(struct draft *d, const struct engine_topics *topics);

/* ---- engine_pattern.c ---- */

/* Matches all patterns needed for the group's next transition against the topics. Returns false if the time
 * slice ended first. */
bool patterns_match_topics(struct engine_group *g, const struct engine_topics *topics);
/* Returns true if the pattern matches the topic with this index. patterns_match_topics must have
 * completed. */
bool pattern_has_topic(const struct pattern *p, size_t topic);
/* Returns the matches of the member's glob or regular expression, or NULL. */
const struct pattern *pattern_find(const struct engine_group *g, const Flotilla__MemberValue *member);
bool pattern_is_too_complex(const struct pattern *p); /* Accepts NULL. */
/* Discards the cached matches when the topics change or the group is freed. */
void patterns_clear(struct engine_group *g);

#endif
