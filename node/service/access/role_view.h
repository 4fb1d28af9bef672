/* Groups the ACLs that a session may describe by role. The calls follow the contract of access_admin.h, whose
 * calls for ACLs also change roles. */
#ifndef SERVICE_ACCESS_ROLE_VIEW_H
#define SERVICE_ACCESS_ROLE_VIEW_H

#include "node/service/access/access_admin.h"

struct role_view {
    const char *name;
    const struct acl *const *rules, *const *memberships;
    size_t rule_count, membership_count; /* One of them may be 0. */
};
/* Reports the named role if it has a rule or a member, or if `name` is NULL all such roles in name order. */
int admin_describe_roles(const struct session *session, const char *name,
                         void (*each)(void *data, const struct role_view *role), void *data);
/* Reports, possibly twice, the existing roles that are assigned to a user from admin_describe_users. */
void admin_each_role_of(const struct session *session, const struct user_view *user,
                        void (*each)(void *data, const char *role), void *data);

#endif
