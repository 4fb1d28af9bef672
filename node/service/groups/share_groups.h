/* Membership in Kafka share groups (KIP-932). groups/groups.h has the rules for requests and callbacks.
 *
 * A share group exists while it has a member, a queue (share_queues.h) or SHARE_KEPT_MARK. It shares its name
 * space with the consumer groups: group_list, group_describe and group_delete cover both. */
#ifndef SERVICE_GROUPS_SHARE_GROUPS_H
#define SERVICE_GROUPS_SHARE_GROUPS_H

#include "node/coordinator/group/partition_set.h"
#include "node/service/groups/groups.h"
#include "node/service/queues/definitions/definitions.h"

enum { SHARE_JOIN = 0, SHARE_LEAVE = -1 }; /* Special member epochs. */

struct share_heartbeat_req {
    struct group_req base;

    /* Set by the caller. */
    const char *member_id;
    const char *rack; /* May be NULL. */
    int32_t epoch;
    bool interval_is_timeout; /* As in struct engine_poll. */
    bool has_topics;          /* False if the subscription is unchanged. */
    char **topics;
    size_t topic_count;

    /* Results. */
    int32_t new_epoch;
    uint32_t interval_ms;
    const struct partition_set *assigned; /* NULL if it is unchanged. Valid during the callback. */

    /* Private. */
    struct session creator; /* A copy, because a creation continues after async_cancel. */
    struct definition_req creation;
    unsigned creations;
};

/* Joins, stays in or leaves the group. A topic is assigned once its queue exists, which this call ensures.
 * Errors: ERR_UNKNOWN_MEMBER (join again), ERR_GROUP_FULL, ERR_TOPIC_DENIED, ERR_INVALID_ARGUMENT, and those
 * of share_group_check and share_queue_open. */
void share_heartbeat(const struct session *session, struct share_heartbeat_req *req, group_cb cb);

/* ---- for the service layer, on the group's coordinator ---- */

/* A hidden group setting. As in Kafka, a group whose offsets were deleted exists until it is deleted too. */
#define SHARE_KEPT_MARK "kept"

/* Returns true for a share group that this node coordinates. A consumer group keeps its name even if a queue
 * is created that would belong to a share group of that name. */
bool share_group_exists(const struct service *s, const char *group);
bool share_group_has_members(const struct service *s, const char *group);
/* Returns 0 if the call's group is a share group or can become one. Otherwise sets the message, and returns
 * ERR_UNKNOWN_GROUP for a consumer group, or ERR_LEADER_NOT_AVAILABLE. */
int share_group_check(struct group_req *req);

#endif
