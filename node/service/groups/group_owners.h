/* Names the owner of a group: the account that has created it. A group stores only a user_tag, so the name
 * is known while a user, a rule or a scope has it. */
#ifndef SERVICE_GROUPS_GROUP_OWNERS_H
#define SERVICE_GROUPS_GROUP_OWNERS_H

#include "node/base/id_map.h"
#include "node/service/service.h"

/* A zeroed struct is ready for use. Close it in the same loop iteration. */
struct group_owners {
    struct id_map names; /* Private: the accounts by their tags, once they are needed. */
    const char *last_principal;
};

/* Returns the owner of a group that this node coordinates, or NULL. */
const char *group_owners_find(struct group_owners *owners, const struct service *s, const char *group);
void group_owners_close(struct group_owners *owners);

#endif
