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

#endif
