/* The members of the share groups that this node coordinates. Internal to the service layer.
 *
 * The table is not replicated. No member owns a partition, so nothing depends on an agreement about the
 * members, and their heartbeats rebuild the table on a new coordinator. */
#ifndef SERVICE_GROUPS_SHARE_MEMBERS_H
#define SERVICE_GROUPS_SHARE_MEMBERS_H

#include "node/base/sorted_set.h"
#include "node/security/fair_pool.h"
#include "node/service/groups/share_groups.h"

struct share_member {
    char *id, *rack, *client_id;
    char host[SESSION_PEER_SIZE];
    struct sorted_set topics; /* The subscribed names. */
    struct partition_set assigned;
    int32_t epoch; /* Increases when `assigned` changes. */
    uint64_t heartbeat_ms, deadline_ms;
    struct fair_hold memory;
};

/* An entry without members remains valid during the loop iteration. */
struct share_group {
    char *name;
    int32_t epoch;             /* The highest epoch of a member so far. */
    int32_t leader_epoch;      /* The coordinator's term in which the members were added. */
    struct sorted_set members; /* By id. */
};

struct share_members *share_members_create(struct service *s);
void share_members_destroy(struct share_members *t);

/* Returns the entry, or NULL. */
const struct share_group *share_members_find(struct share_members *t, const char *group);
/* Calls `each` for the share groups that this node coordinates, including those that have only queues. */
void share_members_each_group(struct share_members *t, void (*each)(void *data, const struct share_group *g),
                              void *data);

/* Adds the member or extends its session, and stores a new subscription. Returns 0, ERR_UNKNOWN_MEMBER or
 * ERR_GROUP_FULL, for which it sets the request's message. */
int share_members_renew(struct share_members *t, struct share_heartbeat_req *req,
                        struct share_member **member);
/* Updates the member's assignment from the queues that exist. Returns 0 or ERR_GROUP_FULL. */
int share_members_assign(struct share_members *t, const char *group, struct share_member *m);
/* Has no effect for an unknown member. */
void share_members_remove(struct share_members *t, const char *group, const char *member_id);

#endif
