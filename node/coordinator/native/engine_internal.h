/* Private types and functions shared by the engine*.c files. */
#ifndef COORDINATOR_NATIVE_ENGINE_INTERNAL_H
#define COORDINATOR_NATIVE_ENGINE_INTERNAL_H

#include "node/coordinator/native/engine.h"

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

/* The volatile state of a member, which only the current coordinator has. */
struct session {
    struct list node; /* Link in connection->sessions. */
    struct engine_group *group;
    struct engine_connection *connection; /* NULL while the member is disconnected. */
    char *member_id;
    uint64_t last_seen_ms;
    uint64_t lost_ms;  /* Time at which the connection was lost. */
    uint64_t grace_ms; /* Time for which the member may stay disconnected. */
    uint64_t revoking_since_ms;
    int64_t revoking_epoch; /* The epoch of the revocation that began at revoking_since_ms. */
    bool reported;          /* True once the member has reported its partitions after a revocation. */
    int64_t reported_epoch;
    struct partition_set still_held; /* Revoked partitions that the member held at its last report. */
    int64_t pushed_epoch;
    bool pushed_stable;
    UT_hash_handle hh;
};

enum event_kind { EVENT_JOIN, EVENT_LEAVE };

/* A join or leave request that awaits its response. */
struct event {
    struct list node;
    struct list by_connection; /* Link in connection->joins; unused for a leave. */
    enum event_kind kind;
    void *request;
    struct engine_connection *connection;
    char *member_id;
    char *instance_id;
    int64_t epoch;
    bool mixed;
    Flotilla__MemberValue *value;
    struct partition_set owned;
    int status; /* Result to send when the transition completes. */
    const char *message;
    enum engine_change change;
    char *replaced; /* Id of the member that this join replaced, or NULL. */
};

struct pattern;

struct engine_group {
    struct engine *engine;
    char *name;
    struct session *sessions; /* Hash table keyed by member id. */
    struct list events;
    struct engine_transition *transition; /* The transition in flight, or NULL. */
    struct list waiters;
    struct list due_node; /* Link in engine->due; unlinked if nothing is due. */
    uint64_t due_ms;
    bool retarget;
    struct pattern *patterns; /* Cached matches of the members' topic patterns. */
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
};

/* ---- engine.c ---- */

void engine_watch_deadline(struct engine *e, uint64_t at_ms);

/* ---- engine_session.c ---- */

struct session *session_find(const struct engine_group *g, const char *member_id);
struct session *session_find_or_create(struct engine_group *g, const char *member_id);
void session_free(struct session *s);
void session_bind(struct session *s, struct engine_connection *c, struct engine_time time);
void session_disconnect(struct session *s, uint64_t grace_ms, uint64_t now_ms);
/* Returns the time at which the member times out, and stores the cause in `reason`. */
uint64_t session_deadline(const struct session *s, const struct consumer_member *m, const char **reason);
/* Pushes the member's assignment, unless it has already been sent. */
void session_push(struct session *s, const struct consumer_member *m, bool stable);
void session_push_end(struct session *s, int status, const char *message);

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
    struct session *session;                /* May be NULL. */
    bool described;                         /* True if `value` comes from a join in this transition. */
    /* Partitions that a restarted static member reported as owned; otherwise NULL. */
    const struct partition_set *held;
    struct member_share share;
};
struct draft {
    struct engine_group *group;
    const struct consumer_group *previous; /* The group's committed state; NULL for a new group. */
    struct draft_member *members;          /* Members in join order. */
    size_t count, capacity;
    int64_t epoch; /* The group's new epoch, used if the transition changes partition ownership. */
    size_t added_bytes;
    bool retarget;
};

/* ---- engine_target.c ---- */

/* Recomputes the target assignment of every member. */
void draft_retarget(struct draft *d, const struct engine_topics *topics);

/* ---- engine_pattern.c ---- */

bool topic_pattern_matches(const char *pattern, const char *name);
/* Matches all patterns needed for the group's next transition against the topics. Returns false if the time
 * slice ended first. */
bool patterns_match_topics(struct engine_group *g, const struct engine_topics *topics);
/* Returns true if the pattern matches the topic with this index. patterns_match_topics must have
 * completed. */
bool pattern_has_topic(const struct pattern *p, size_t topic);
const struct pattern *pattern_find(const struct engine_group *g, const char *text);
/* Discards the cached matches when the topics change or the group is freed. */
void patterns_clear(struct engine_group *g);

#endif
