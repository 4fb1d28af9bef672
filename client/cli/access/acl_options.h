/* The options with which the `flotilla acl` commands name resources and operations, and their expansion into
 * one rule for each combination of resource, operation and host. */
#ifndef CLI_ACCESS_ACL_OPTIONS_H
#define CLI_ACCESS_ACL_OPTIONS_H

#include "client/cli/util/connect.h"
#include "proto/security/acl.h"

enum { ACL_PRINCIPAL_SIZE = sizeof(ACL_USER_PREFIX) + USER_NAME_MAX };

/* Starts zeroed. */
struct acl_options {
    /* Set by cli_parse. */
    struct cli_list topics, groups, transactional_ids, queues, exchanges, subjects, schemas, scopes,
        operations, hosts, roles;
    const char *vhost;
    bool cluster, prefix, producer, consumer;

    /* Set by acl_options_expand. */
    const char *user; /* NULL if the command line has none. */
    char principal[ACL_PRINCIPAL_SIZE];
    struct acl *rules;
    size_t count;
    char (*scoped_names)[ACL_SCOPED_NAME_SIZE]; /* Private: storage for derived names. */
    size_t scoped_count;
};

/* clang-format off */
#define ACL_OPTIONS(o)                                                                                       \
    {"topic", 't', CLI_LIST, &(o).topics, "NAME", "a topic, or '*' for all; repeatable", 0, 0},              \
    {"group", 'g', CLI_LIST, &(o).groups, "NAME", "a consumer group, or '*' for all; repeatable", 0, 0},     \
    {"transactional-id", 0, CLI_LIST, &(o).transactional_ids, "ID",                                          \
     "a transactional id, or '*' for all; repeatable", 0, 0},                                                \
    {"queue", 0, CLI_LIST, &(o).queues, "NAME", "a queue, or '*' for all; repeatable", 0, 0},                \
    {"exchange", 0, CLI_LIST, &(o).exchanges, "NAME", "an exchange, or '*' for all; repeatable", 0, 0},      \
    {"vhost", 0, CLI_TEXT, &(o).vhost, "VHOST", "the virtual host of the queues and exchanges", 0, 0},        \
    {"subject", 0, CLI_LIST, &(o).subjects, "NAME", "a NATS subject, or '*' for all; repeatable", 0, 0},     \
    {"schema", 0, CLI_LIST, &(o).schemas, "SUBJECT",                                                         \
     "a subject of the schema registry, or '*' for all; repeatable", 0, 0},                                  \
    {"scope", 0, CLI_LIST, &(o).scopes, "SCOPE", "a delegated prefix, or @VHOST/; repeatable", 0, 0},        \
    {"cluster", 0, CLI_FLAG, &(o).cluster, NULL, "the cluster itself", 0, 0},                                \
    {"operation", 'o', CLI_LIST, &(o).operations, "NAME,...",                                                \
     "read, write, create, delete, alter, describe, describe-configs, alter-configs, idempotent-write, monitor, operate or all", 0, 0}
#define ACL_PREFIX_OPTION(o)                                                                                 \
    {"prefix", 0, CLI_FLAG, &(o).prefix, NULL, "the names are prefixes", 0, 0}
/* clang-format on */

enum acl_purpose {
    ACL_TO_CREATE,  /* Rules. A resource and an operation are required; the host defaults to all. */
    ACL_TO_SELECT,  /* Filters. Whatever the command line omits matches every value. */
    ACL_TO_EXPLAIN, /* Attempted operations. The host is NULL unless it is given. */
};

/* Fills `rules` from the parsed options and the session's positional argument, the user. Returns false after
 * printing an error. */
bool acl_options_expand(const struct cli_command *command, struct acl_options *o, const struct cli_session *s,
                        enum acl_purpose purpose, enum acl_permission permission);
/* Works like acl_options_expand for the right to alter a scope, and all rights on its resources. */
bool acl_options_expand_delegation(const struct cli_command *command, struct acl_options *o,
                                   const struct cli_session *s, const char *scope);
bool acl_options_have_resource(const struct acl_options *o);
void acl_options_close(struct acl_options *o);

/* Writes the principal of `user`, which may be Role:NAME. Returns false after printing an error if the name
 * is empty or too long. */
bool acl_principal(const struct cli_command *command, const char *user, char principal[ACL_PRINCIPAL_SIZE]);

#endif
