/* Groups ACLs by role; see role_view.h. */
#include "node/service/access/role_view.h"
#include "node/security/roles.h"
#include "node/service/metadata_view.h"
#include <stdlib.h>
#include <string.h>

struct selection {
    const char *name;
    struct bytes rules; /* Of pointers to struct acl. */
};

/* Returns the role that the rule belongs to or assigns, or NULL. */
static const char *role_of(const struct acl *rule)
{
    return rule->resource == ACL_ROLE ? rule->name : acl_role_of(rule->principal);
}

static void select_rule(void *data, const struct acl *rule)
{
    struct selection *s = data;
    const char *role = role_of(rule);
    if (role != NULL && (s->name == NULL || strcmp(role, s->name) == 0))
        bytes_append(&s->rules, &rule, sizeof(rule));
}

/* A role's own rules precede its memberships, because "Role:" sorts before "User:". */
static int compare_rules(const void *left, const void *right)
{
    const struct acl *a = *(const struct acl *const *)left, *b = *(const struct acl *const *)right;
    int order = strcmp(role_of(a), role_of(b));
    return order != 0 ? order : strcmp(a->principal, b->principal);
}

int admin_describe_roles(const struct session *session, const char *name,
                         void (*each)(void *data, const struct role_view *role), void *data)
{
    struct selection s = {.name = name};
    int status = admin_describe_acls(session, NULL, select_rule, &s);
    for (unsigned i = 0; status == 0 && role_builtin_name(i) != NULL; i++)
        acl_table_each_of_role(metadata_acls(view_metadata(session->service)), role_builtin_name(i),
                               select_rule, &s);
    const struct acl **rules = (const struct acl **)s.rules.data;
    size_t count = s.rules.size / sizeof(*rules);
    if (count > 0)
        qsort(rules, count, sizeof(*rules), compare_rules);
    for (size_t i = 0; i < count;) {
        struct role_view role = {.name = role_of(rules[i]), .rules = rules + i};
        for (; i < count && strcmp(role_of(rules[i]), role.name) == 0; i++)
            *(rules[i]->resource == ACL_ROLE ? &role.membership_count : &role.rule_count) += 1;
        role.memberships = role.rules + role.rule_count;
        each(data, &role);
    }
    bytes_close(&s.rules);
    return status;
}

void admin_each_role_of(const struct session *session, const struct user_view *user,
                        void (*each)(void *data, const char *role), void *data)
{
    acl_table_each_role(metadata_acls(view_metadata(session->service)),
                        &(struct access_request){.user = user->name}, each, data);
}
