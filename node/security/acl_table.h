/* A set of ACLs and the decision procedure over it. The table is part of the cluster metadata, so it is
 * deterministic and uses no I/O, clock or randomness.
 *
 * The decision follows Kafka's standard authorizer: a matching deny rule wins, otherwise a matching allow
 * rule permits, and no match denies. An allow rule for read, write, delete or alter also allows describe, and
 * one for alter-configs also allows describe-configs. Super users are handled by the caller.
 *
 * A role is the rules of the principal Role:NAME. They apply to a request that lists the role, and to the
 * users that a rule allows to assume it. A role exists while it has a rule, and cannot assume another one.
 *
 * The table is a sorted set of principals, each with a sorted set of its rules. A decision allocates nothing:
 * it runs a few binary searches in the rules of the user, of User:* and of each role. Hosts are stored in the
 * form of access_request.host, so all spellings of an address are the same rule. */
#ifndef SECURITY_ACL_TABLE_H
#define SECURITY_ACL_TABLE_H

#include "node/security/scopes.h"
#include "proto/security/acl.h"

/* As a prefix, it selects all queues or exchanges of the default virtual host, although most of their
 * resource names do not begin with it. */
#define ACL_DEFAULT_VHOST_PREFIX "@/"

struct acl_table;

struct acl_table *acl_table_create(void);
void acl_table_destroy(struct acl_table *t); /* Accepts NULL. */
/* Makes the built-in roles exist. Their rules are constant, and are neither counted nor selected by filters.
 */
void acl_table_add_builtin_roles(struct acl_table *t);

/* Return NULL if the rule or the filter is valid, and otherwise a constant text that states the fault. */
const char *acl_check(const struct acl *rule);
const char *acl_check_filter(const struct acl *filter);

/* In the next three functions, `rule` must be valid. Adding copies it. Adding and removing return false if
 * they change nothing. */
bool acl_table_add(struct acl_table *t, const struct acl *rule);
bool acl_table_remove(struct acl_table *t, const struct acl *rule);
bool acl_table_contains(const struct acl_table *t, const struct acl *rule);

/* Returns the scopes that some rule delegates, or denies something to (scope_rules.h). */
const struct scope_set *acl_table_scopes(const struct acl_table *t);
/* Returns true if one rule of the principal allows every request that the allow rule `rule` does. The table
 * must have no deny rules. */
bool acl_table_includes(const struct acl_table *t, const struct acl *rule);
/* Returns true if both rules would apply to some request if they had the same principal. The host of `denial`
 * must be normalized. */
bool acl_conflicts(const struct acl *grant, const struct acl *denial);

size_t acl_table_count(const struct acl_table *t);
/* Return the total length of the names, principals and hosts of one rule or of all rules. */
size_t acl_text_bytes(const struct acl *rule);
size_t acl_table_text_bytes(const struct acl_table *t);

enum { ACL_ADDRESS_SIZE = 46 };
/* Writes an IP address in the form of access_request.host, and returns `buffer`. Returns NULL if `host` is
 * not an IP address. */
const char *acl_normalize_address(const char *host, char buffer[ACL_ADDRESS_SIZE]);

/* Describes an attempted operation. */
struct access_request {
    const char *user; /* The principal's name, without ACL_USER_PREFIX. */
    const char *host; /* The client's IP address in the form of inet_ntop; IPv4 for an IPv4-mapped address. */
    enum acl_operation operation;
    enum acl_resource resource;
    const char *name;
    const char *roles; /* The list of roles (roles.h) in the client's token, or NULL. */
};

/* Returns true if the request is allowed. Unless `rule` is NULL, it receives the rule that decided, or NULL
 * if none matched; the pointer is valid until the table changes. The cost is logarithmic in the number of
 * rules. */
bool acl_table_allows(const struct acl_table *t, const struct access_request *request,
                      const struct acl **rule);
/* Returns true if the request is allowed for at least one resource of its type (KIP-679). Only the
 * resources whose names begin with `name` count. */
bool acl_table_allows_some(const struct acl_table *t, const struct access_request *request);
/* Calls `each` for the rules that `filter` selects, in a deterministic order. NULL selects all rules. */
void acl_table_each(const struct acl_table *t, const struct acl *filter,
                    void (*each)(void *data, const struct acl *rule), void *data);

/* Calls `each` for the rules of the request's user, of User:* and of their roles, whatever a rule's own host
 * is. It uses only the user, the host and the roles of `request`. A rule may be reported twice. */
void acl_table_each_of_user(const struct acl_table *t, const struct access_request *request,
                            void (*each)(void *data, const struct acl *rule), void *data);
/* Works like acl_table_each_of_user for the rules of the request's resource type, and does not visit the
 * others. */
void acl_table_each_of_type(const struct acl_table *t, const struct access_request *request,
                            void (*each)(void *data, const struct acl *rule), void *data);

/* ---- roles ---- */

bool acl_table_has_role(const struct acl_table *t, const char *role);
void acl_table_each_of_role(const struct acl_table *t, const char *role,
                            void (*each)(void *data, const struct acl *rule), void *data);
/* Calls `each`, possibly twice, for the existing roles that apply to `request`. If its host is NULL, the
 * memberships of all hosts count. */
void acl_table_each_role(const struct acl_table *t, const struct access_request *request,
                         void (*each)(void *data, const char *role), void *data);
/* Returns the number of rules that give `user` a role, or the highest such number if `user` is NULL. */
size_t acl_table_membership_count(const struct acl_table *t, const char *user);
void acl_table_remove_memberships(struct acl_table *t, const char *user);

#endif
