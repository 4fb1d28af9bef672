/* Divides a coordinator's space for members and offsets among users (session/creators.h). A group counts for
 * each user who has made it grow. */
#ifndef SERVICE_GROUPS_GROUP_FAIR_SHARE_H
#define SERVICE_GROUPS_GROUP_FAIR_SHARE_H

#include "node/coordinator/space.h"
#include "node/service/groups/group_op.h"

/* Returns the number of coordinators of which this core may have a replica. */
double group_tables_per_core(const struct service *service);
/* Returns true if the request's group may grow by `added_bytes`. Otherwise it has finished the request. */
bool group_req_may_grow(struct group_req *req, const struct group_coordinator *coordinator,
                        enum group_space space, size_t added_bytes);

/* Does the same for the offsets that a producer's transaction adds. */
bool group_req_may_add_pending(struct group_req *req, const struct group_coordinator *coordinator,
                               int64_t producer_id, const struct offset_commit *offsets, size_t count);

/* Returns the user_tag of the creator of a group that this node coordinates, or 0. */
uint64_t group_creator(const struct service *s, const char *group);

/* Returns false if storing the settings of a share group would exceed the user's share. A call of
 * several changes asks before its first. */
bool group_may_have_settings(const struct session *session, const char *group);
#define GROUP_SETTINGS_SHARE_MESSAGE                                                                         \
    "the user has its share of the limit group_settings; delete unused groups"

#endif
