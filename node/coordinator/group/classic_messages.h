/* The requests and responses of classic groups (classic/classic.h). Frontends may include this header. */
#ifndef COORDINATOR_GROUP_CLASSIC_MESSAGES_H
#define COORDINATOR_GROUP_CLASSIC_MESSAGES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct classic_bytes {
    const void *data;
    size_t size;
};

enum {
    CLASSIC_PROTOCOLS_MAX = 32, /* Maximum number of protocols per member. */
    GROUP_CLASSIC_ID_MAX = 319, /* Length of a member id in bytes. It includes the client id. */
};

struct classic_protocol {
    const char *name;
    struct classic_bytes metadata;
};

struct classic_join {
    const char *group;
    const char *member_id;   /* Empty for a new member. */
    const char *instance_id; /* NULL for a dynamic member. */
    const char *client_id, *client_host;
    const char *user; /* NULL or empty if the client has not logged in. */
    const char *roles; /* Those of the client's token, or NULL. */
    uint64_t creator; /* A user_tag, or 0. */
    const char *protocol_type;
    const struct classic_protocol *protocols;
    size_t protocol_count;
    int32_t session_timeout_ms, rebalance_timeout_ms;
    /* True if a new member must obtain an id and then rejoin with it (version 4 and later). */
    bool needs_member_id;
    bool may_skip_assignment; /* True if the client supports skip_assignment (version 9 and later). */
    void *request;
};

struct classic_assignment {
    const char *member_id;
    struct classic_bytes assignment;
};
struct classic_sync {
    const char *group, *member_id, *instance_id;
    const char *protocol_type, *protocol; /* NULL if the request omits them. */
    int32_t generation;
    const struct classic_assignment *assignments; /* Sent only by the group leader. */
    size_t assignment_count;
    void *request;
};

struct classic_view_member {
    const char *member_id, *instance_id; /* instance_id is NULL for a dynamic member. */
    const char *client_id, *client_host;
    struct classic_bytes subscription, assignment;
    uint64_t last_seen_ms; /* Monotonic time of the member's last activity. */
    /* Set only by classic_get_view: the subscription for the member's first protocol, which is known even
     * before the group has chosen one. */
    struct classic_bytes preferred_subscription;
};

struct classic_joined {
    int16_t error;
    int32_t generation; /* -1 if `error` is set. */
    const char *protocol_type, *protocol;
    const char *leader;
    const char *member_id;
    bool skip_assignment; /* True for a restarted static leader whose assignment remains valid. */
    const struct classic_view_member *members; /* Set only in the leader's response. */
    size_t member_count;
};

struct classic_synced {
    int16_t error;
    const char *protocol_type, *protocol;
    struct classic_bytes assignment;
};

#endif
