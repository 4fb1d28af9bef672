/* The vocabulary of access control, shared by the node, libflotilla and the tool. The model is Kafka's
 * (KIP-11, with the prefixed patterns of KIP-290), and every enum uses Kafka's wire values. The values are
 * also stored in the metadata log and must not change. */
#ifndef PROTO_SECURITY_ACL_H
#define PROTO_SECURITY_ACL_H

#include <stdbool.h>
#include <stddef.h>

#define ACL_WILDCARD     "*"
#define ACL_USER_PREFIX  "User:"
#define ACL_ROLE_PREFIX  "Role:"
#define ACL_SCOPE_PREFIX "Scope:" /* In place of a quota's user, it names all users of a scope together. */
#define ACL_CLUSTER_NAME "kafka-cluster" /* The name of the only resource of type ACL_CLUSTER. */

enum {
    USER_NAME_MAX = 255, /* Limit in bytes on the name of a principal, without ACL_USER_PREFIX. */
    ACL_NAME_MAX = 255,  /* Limit in bytes on a resource name. */
    ROLE_NAME_MAX = 128,
    ROLE_LIST_SIZE = 512, /* Holds the names of a token's roles, separated by commas, and a zero byte. */
};

/* In each enum, the values that end in _ANY or _MATCH are valid only in filters. */
enum acl_resource {
    ACL_RESOURCE_ANY = 1,
    ACL_TOPIC = 2,
    ACL_GROUP = 3,
    ACL_CLUSTER = 4,
    ACL_TRANSACTIONAL_ID = 5,
    ACL_KAFKA_ANY = 63, /* Selects the types above. It has no name. */
    /* Kafka has no such resources. The values leave space for the types that it may add. */
    ACL_QUEUE = 64,
    ACL_EXCHANGE = 65,
    ACL_SUBJECT = 66,
    ACL_SCHEMA = 67, /* A subject of the schema registry. */
    ACL_ROLE = 68,
    ACL_SCOPE = 69, /* A prefix, or @VHOST/. The right to alter it is a delegation. */
};
enum acl_pattern {
    ACL_PATTERN_ANY = 1,
    /* Selects the rules that apply to the named resource, including wildcard and prefixes. */
    ACL_PATTERN_MATCH = 2,
    ACL_LITERAL = 3,
    ACL_PREFIXED = 4,
};
enum acl_operation {
    ACL_OPERATION_ANY = 1,
    ACL_ALL = 2,
    ACL_READ = 3,
    ACL_WRITE = 4,
    ACL_CREATE = 5,
    ACL_DELETE = 6,
    ACL_ALTER = 7,
    ACL_DESCRIBE = 8,
    ACL_CLUSTER_ACTION = 9, /* Accepted for compatibility with Kafka's tools. No request requires it. */
    ACL_DESCRIBE_CONFIGS = 10,
    ACL_ALTER_CONFIGS = 11,
    ACL_IDEMPOTENT_WRITE = 12,
    /* Kafka has other operations with the following values, which Flotilla does not support. */
    ACL_MONITOR = 13, /* The part of describe on the cluster that lists neither users nor their rights. */
    ACL_OPERATE = 14, /* The part of alter on the cluster that cannot lead to further rights. */
    ACL_ASSUME = 15,  /* An allow rule for a role makes its principal a member. */
    ACL_OPERATION_END,
    ACL_KAFKA_OPERATION_ANY = 63, /* Selects Kafka's operations. It has no name. */
};
enum acl_permission { ACL_PERMISSION_ANY = 1, ACL_DENY = 2, ACL_ALLOW = 3 };

/* One rule, or a filter that selects rules. In a filter, a NULL string matches every value. The struct does
 * not own its strings. */
struct acl {
    enum acl_resource resource;
    enum acl_pattern pattern;
    const char *name;      /* A resource name, a prefix, or the literal ACL_WILDCARD for all names. */
    const char *principal; /* "User:NAME", "User:*" for all users, or "Role:NAME". */
    const char *host;      /* The client's IP address, or ACL_WILDCARD. */
    enum acl_operation operation;
    enum acl_permission permission;
};

/* Return lowercase names such as "transactional-id" and "describe-configs"; NULL for an invalid value. */
const char *acl_resource_name(enum acl_resource resource);
const char *acl_pattern_name(enum acl_pattern pattern);
const char *acl_operation_name(enum acl_operation operation);
const char *acl_permission_name(enum acl_permission permission);

static inline bool acl_resource_is_in_kafka(enum acl_resource resource)
{
    return resource < ACL_KAFKA_ANY;
}

static inline bool acl_operation_is_in_kafka(enum acl_operation operation)
{
    return operation <= ACL_IDEMPOTENT_WRITE;
}

/* Return the name in the principal of a user or of a role, or NULL for any other text. */
const char *acl_user_of(const char *principal);
const char *acl_role_of(const char *principal);
/* Returns the rule that gives a role to the principal of a user. It points to the arguments. */
struct acl acl_membership(const char *principal, const char *role);

/* Returns true if resources of the type belong to a virtual host. */
static inline bool acl_resource_is_scoped(enum acl_resource resource)
{
    return resource == ACL_QUEUE || resource == ACL_EXCHANGE;
}

enum { ACL_SCOPED_NAME_SIZE = 4 * ACL_NAME_MAX + 3 };
/* Writes the resource name of a queue or an exchange, or of a prefix of their names. Each argument is cut off
 * after ACL_NAME_MAX bytes. No two objects have the same resource name, and the result for a prefix is never
 * the prefix of a resource name in another virtual host:
 *
 *     NAME           in the default virtual host "/"
 *     @/NAME         in the default virtual host, if NAME begins with @
 *     @VHOST/NAME    otherwise, with each / and % of VHOST written as %2F and %25 */
void acl_scoped_name(const char *vhost, const char *name, char scoped[ACL_SCOPED_NAME_SIZE]);
/* Writes the prefix that selects everything in a virtual host: @VHOST/, or @/ for the default one. */
void acl_vhost_prefix(const char *vhost, char prefix[ACL_SCOPED_NAME_SIZE]);

#endif
