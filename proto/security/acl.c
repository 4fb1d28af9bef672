/* The names of the access control enums, and of the resources in virtual hosts. */
#include "proto/security/acl.h"
#include <string.h>

#define NAME_OF(names, value) ((unsigned)(value) < sizeof(names) / sizeof(names[0]) ? names[value] : NULL)

const char *acl_resource_name(enum acl_resource resource)
{
    static const char *const names[] = {
        NULL,       "any",     "topic",  "group", "cluster", "transactional-id", [ACL_QUEUE] = "queue",
        "exchange", "subject", "schema", "role",  "scope"};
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
                                        "idempotent-write",
                                        "monitor",
                                        "operate",
                                        "assume"};
    return NAME_OF(names, operation);
}

const char *acl_permission_name(enum acl_permission permission)
{
    static const char *const names[] = {NULL, "any", "deny", "allow"};
    return NAME_OF(names, permission);
}

static const char *after_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

const char *acl_user_of(const char *principal)
{
    return after_prefix(principal, ACL_USER_PREFIX);
}

const char *acl_role_of(const char *principal)
{
    return after_prefix(principal, ACL_ROLE_PREFIX);
}

struct acl acl_membership(const char *principal, const char *role)
{
    return (struct acl){ACL_ROLE, ACL_LITERAL, role, principal, ACL_WILDCARD, ACL_ASSUME, ACL_ALLOW};
}

void acl_scoped_name(const char *vhost, const char *name, char scoped[ACL_SCOPED_NAME_SIZE])
{
    bool is_default = strcmp(vhost, "/") == 0;
    if (!is_default || name[0] == '@') {
        *scoped++ = '@';
        for (size_t i = 0; !is_default && i < ACL_NAME_MAX && vhost[i] != '\0'; i++) {
            if (vhost[i] == '/' || vhost[i] == '%')
                scoped = stpcpy(scoped, vhost[i] == '/' ? "%2F" : "%25");
            else
                *scoped++ = vhost[i];
        }
        *scoped++ = '/';
    }
    size_t size = strnlen(name, ACL_NAME_MAX);
    memcpy(scoped, name, size);
    scoped[size] = '\0';
}

void acl_vhost_prefix(const char *vhost, char prefix[ACL_SCOPED_NAME_SIZE])
{
    acl_scoped_name(vhost, "", prefix);
    if (prefix[0] == '\0')
        strcpy(prefix, "@/");
}
