/* The names of the access control enums. */
#include "proto/security/acl.h"

#define NAME_OF(names, value) ((unsigned)(value) < sizeof(names) / sizeof(names[0]) ? names[value] : NULL)

const char *acl_resource_name(enum acl_resource resource)
{
    static const char *const names[] = {NULL, "any", "topic", "group", "cluster", "transactional-id"};
    return NAME_OF(names, resource);
}

const char *acl_pattern_name(enum acl_pattern pattern)
{
    static const char *const names[] = {NULL, "any", "match", "literal", "prefixed"};
    return NAME_OF(names, pattern);
}

const char *acl_operation_name(enum acl_operation operation)
{
    static const char *const names[] = {NULL,
                                        "any",
                                        "all",
                                        "read",
                                        "write",
                                        "create",
                                        "delete",
                                        "alter",
                                        "describe",
                                        "cluster-action",
                                        "describe-configs",
                                        "alter-configs",
                                        "idempotent-write"};
    return NAME_OF(names, operation);
}

const char *acl_permission_name(enum acl_permission permission)
{
    static const char *const names[] = {NULL, "any", "deny", "allow"};
    return NAME_OF(names, permission);
}
