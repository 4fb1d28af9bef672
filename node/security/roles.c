/* Defines the built-in roles, and handles lists of names; see roles.h. */
#include "node/security/roles.h"
#include "node/security/names.h"
#include <string.h>

_Static_assert(ROLE_NAME_MAX == 128, "ROLE_NAME_RULE states the limit");

#define OP(name) (1u << ACL_##name)

enum { BUILTIN_ROLES = 3 };

static const char *const principals[BUILTIN_ROLES] = {ACL_ROLE_PREFIX "viewer", ACL_ROLE_PREFIX "operator",
                                                      ACL_ROLE_PREFIX "admin"};

/* A viewer lacks describe-configs on the cluster, which lists the users that have quotas. */
static const struct {
    enum acl_resource resource;
    unsigned operations[BUILTIN_ROLES];
} builtin_rights[] = {
    {ACL_CLUSTER, {OP(MONITOR), OP(OPERATE) | OP(DESCRIBE) | OP(ALTER_CONFIGS), OP(ALL)}},
    {ACL_TOPIC, {OP(DESCRIBE) | OP(DESCRIBE_CONFIGS), OP(CREATE) | OP(ALTER) | OP(ALTER_CONFIGS), OP(ALL)}},
    {ACL_GROUP, {OP(DESCRIBE) | OP(DESCRIBE_CONFIGS), OP(DESCRIBE) | OP(ALTER_CONFIGS), OP(ALL)}},
    {ACL_TRANSACTIONAL_ID, {OP(DESCRIBE), OP(DESCRIBE), OP(ALL)}},
    {ACL_QUEUE, {OP(DESCRIBE), OP(CREATE) | OP(ALTER), OP(ALL)}},
    {ACL_EXCHANGE, {OP(DESCRIBE), OP(CREATE) | OP(DESCRIBE), OP(ALL)}},
    {ACL_SUBJECT, {0, 0, OP(ALL)}},
    {ACL_SCHEMA, {OP(READ) | OP(DESCRIBE_CONFIGS), OP(READ) | OP(DESCRIBE_CONFIGS), OP(ALL)}},
};

void role_each_builtin_rule(void (*each)(void *data, const struct acl *rule), void *data)
{
    for (size_t i = 0; i < sizeof(builtin_rights) / sizeof(builtin_rights[0]); i++) {
        enum acl_resource resource = builtin_rights[i].resource;
        const char *name = resource == ACL_CLUSTER ? ACL_CLUSTER_NAME : ACL_WILDCARD;
        for (unsigned role = 0; role < BUILTIN_ROLES; role++)
            for (enum acl_operation op = ACL_ALL; op < ACL_OPERATION_END; op++)
                if ((builtin_rights[i].operations[role] & 1u << op) != 0)
                    each(data, &(struct acl){resource, ACL_LITERAL, name, principals[role], ACL_WILDCARD, op,
                                             ACL_ALLOW});
    }
}

const char *role_builtin_name(unsigned index)
{
    return index < BUILTIN_ROLES ? acl_role_of(principals[index]) : NULL;
}

bool role_is_builtin(const char *name)
{
    for (unsigned role = 0; role < BUILTIN_ROLES; role++)
        if (strcmp(name, role_builtin_name(role)) == 0)
            return true;
    return false;
}

bool role_name_is_valid(const char *name)
{
    return access_name_is_valid(name) && strlen(name) <= ROLE_NAME_MAX && strchr(name, ',') == NULL &&
           strcmp(name, ACL_WILDCARD) != 0;
}

bool role_list_next(const char **list, char name[ROLE_NAME_MAX + 1])
{
    if (*list == NULL || **list == '\0')
        return false;
    size_t size = strcspn(*list, ","), copied = size <= ROLE_NAME_MAX ? size : 0;
    memcpy(name, *list, copied);
    name[copied] = '\0';
    *list += size + ((*list)[size] == ',');
    return true;
}

bool role_list_contains(const char *list, const char *name)
{
    for (char other[ROLE_NAME_MAX + 1]; role_list_next(&list, other);)
        if (strcmp(other, name) == 0)
            return true;
    return false;
}

bool role_list_add(char list[ROLE_LIST_SIZE], const char *name)
{
    if (role_list_contains(list, name))
        return true;
    size_t used = strlen(list), count = used > 0;
    for (size_t i = 0; i < used; i++)
        count += list[i] == ',';
    if (count >= ROLE_LIST_NAMES_MAX || used + (used > 0) + strlen(name) >= ROLE_LIST_SIZE)
        return false;
    strcpy(stpcpy(list + used, used > 0 ? "," : ""), name);
    return true;
}

void role_list_collect(void *list, const char *name)
{
    (void)role_list_add(list, name);
}
