/* Membership in groups whose coordinator computes the assignment (coordinator/native/engine.h). groups.h has
 * the rules for requests and callbacks. */
#ifndef SERVICE_GROUPS_NATIVE_MEMBERS_H
#define SERVICE_GROUPS_NATIVE_MEMBERS_H

#include "node/coordinator/native/engine_push.h"
#include "node/service/groups/groups.h"

/* Delivers assignments to group members. Each connection embeds one, which all of its members share. */
struct member_channel {
    /* Private. */
    const struct session *session;
    bool (*push)(struct member_channel *channel, const struct engine_push *assignment);
    struct engine_connection connection;
};

/* Initializes a channel. `push` returns false if the connection is full, and is then called again after the
 * member's next heartbeat. A member whose session loses the right to read the group is removed, and its last
 * push has the status ERR_GROUP_DENIED. */
void member_channel_init(struct member_channel *channel, const struct session *session,
                         bool (*push)(struct member_channel *channel, const struct engine_push *assignment));
/* Starts the grace period of the channel's members. `push` is not called again. */
void member_channel_close(struct member_channel *channel, struct service *s);

/* Strings are never NULL. */
struct member_spec {
    const char *instance_id; /* Empty for a dynamic member. */
    const char *rack;
    char **topics;
    size_t topic_count;
    const char *pattern;
    const char *assignor;
    uint32_t session_timeout_ms, grace_ms, revocation_timeout_ms; /* 0 selects the node's default. */
};

struct member_req {
    struct group_req base;

    /* Set by the caller. */
    const char *member_id;
    int64_t epoch;           /* The member's epoch. A successful join updates it. */
    struct member_spec spec; /* Used by group_join. group_leave uses only `instance_id`. */
    /* Partitions that the member owns, for join and heartbeat. The caller closes the set after the
     * callback. */
    struct partition_set owned;
    bool reports_owned; /* True if a heartbeat includes `owned`. */

    uint32_t heartbeat_interval_ms; /* Set by group_join. */

    /* Private. */
    struct member_channel *channel;
};

/* Joins a group, and completes once the membership is committed. Assignments follow through `channel`, which
 * must stay open until the callback or async_cancel. They contain only topics that the session may
 * describe. Fails with ERR_TOPIC_DENIED if `spec.topics` names any other. */
void group_join(const struct session *session, struct member_req *req, struct member_channel *channel,
                group_cb cb);
/* Renews the member's session. Can fail with ERR_UNKNOWN_MEMBER. */
void group_heartbeat(const struct session *session, struct member_req *req, group_cb cb);
/* Removes the member with `member_id`, or if that is empty, the one with `spec.instance_id`. */
void group_leave(const struct session *session, struct member_req *req, group_cb cb);

#endif
