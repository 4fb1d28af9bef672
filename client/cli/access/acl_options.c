/* Checks the options of the `flotilla acl` commands and expands them into rules. */
#include "client/cli/access/acl_options.h"

#include "proto/queue/settings.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

/* A set of operations is a bit mask. */
#define OP(name) (1u << ACL_##name)

struct expansion {
    const struct cli_command *command;
    struct acl_options *options;
    enum acl_purpose purpose;
    enum acl_permission permission;
    unsigned operations; /* From --operation. */
};

/* ---- operations ---- */

/* Compares without case and separators, so that Kafka's "DescribeConfigs" is accepted too. */
static bool is_spelling_of(const char *text, size_t size, const char *name)
{
    for (size_t i = 0; i < size; i++) {
        name += *name == '-';
        if (text[i] == '-' || text[i] == '_') {
            continue;
        }
        if (tolower((unsigned char)text[i]) != *name++) {
            return false;
        }
    }
    return *name == 0;
}

static bool parse_operations(struct expansion *e, const char *text)
{
    do {
        size_t size = strcspn(text, ",");
        enum acl_operation op = ACL_ALL;
        while (op < ACL_OPERATION_END && !is_spelling_of(text, size, acl_operation_name(op))) {
            op++;
        }
        if (op == ACL_OPERATION_END) {
            cli_error(e->command, "unknown operation \"%.*s\"; `flotilla %s --help` lists the operations",
                      (int)size, text, e->command->name);
            return false;
        }
        e->operations |= 1u << op;
        text += size;
    } while (*text++ == ',');
    return true;
}

/* Returns the operations that have a meaning for this type of resource. */
static unsigned operations_of(enum acl_resource resource)
{
    unsigned common = OP(ALL) | OP(DESCRIBE), configs = OP(DESCRIBE_CONFIGS) | OP(ALTER_CONFIGS);
    switch (resource) {
    case ACL_TOPIC:
        return common | configs | OP(READ) | OP(WRITE) | OP(CREATE) | OP(DELETE) | OP(ALTER);
    case ACL_QUEUE:
        return common | OP(READ) | OP(WRITE) | OP(CREATE) | OP(DELETE) | OP(ALTER);
    case ACL_EXCHANGE:
        return common | OP(READ) | OP(WRITE) | OP(CREATE) | OP(DELETE);
    case ACL_SUBJECT:
        return OP(ALL) | OP(READ) | OP(WRITE);
    case ACL_SCHEMA:
        return common | configs | OP(READ) | OP(WRITE) | OP(DELETE);
    case ACL_SCOPE:
        return OP(ALTER);
    case ACL_GROUP:
        return common | configs | OP(READ) | OP(DELETE);
    case ACL_CLUSTER:
        return common | configs | OP(CREATE) | OP(ALTER) | OP(CLUSTER_ACTION) | OP(IDEMPOTENT_WRITE) |
               OP(MONITOR) | OP(OPERATE);
    default:
        return common | OP(WRITE);
    }
}

/* Returns the operations that --producer and --consumer stand for; for Kafka's resources, they are those of
 * kafka-acls. A client may create its topics, queues and exchanges, but works without that right. */
static unsigned preset_operations(const struct expansion *e, enum acl_resource resource)
{
    unsigned producer = 0, consumer = 0;
    unsigned create = e->purpose != ACL_TO_EXPLAIN ? OP(CREATE) : 0;
    if (resource == ACL_TOPIC || resource == ACL_EXCHANGE) {
        producer = OP(WRITE) | OP(DESCRIBE) | create;
        consumer = OP(READ) | OP(DESCRIBE);
    } else if (resource == ACL_QUEUE) {
        /* Binding the queue to one of the exchanges needs the right to write to it. */
        producer = OP(WRITE) | OP(DESCRIBE) | create;
        consumer = OP(READ) | OP(DESCRIBE) | create | (e->options->exchanges.count > 0 ? OP(WRITE) : 0);
    } else if (resource == ACL_SUBJECT) {
        producer = OP(WRITE);
        consumer = OP(READ);
    } else if (resource == ACL_SCHEMA) {
        producer = OP(READ) | OP(WRITE);
        consumer = OP(READ);
    } else if (resource == ACL_GROUP) {
        consumer = OP(READ);
    } else if (resource == ACL_TRANSACTIONAL_ID) {
        producer = OP(WRITE) | OP(DESCRIBE);
    }
    return (e->options->producer ? producer : 0) | (e->options->consumer ? consumer : 0);
}

/* Returns the operations to expand for this type of resource, or 0 after printing an error. */
static unsigned select_operations(const struct expansion *e, enum acl_resource resource)
{
    if (e->options->producer || e->options->consumer) {
        unsigned operations = preset_operations(e, resource);
        if (operations == 0) {
            cli_error(e->command, "--%s does not go with --%s", acl_resource_name(resource),
                      e->options->producer ? "producer" : "consumer");
        }
        return operations;
    }
    if (e->purpose == ACL_TO_SELECT) {
        return e->operations != 0 ? e->operations : OP(OPERATION_ANY);
    }
    unsigned meaningless = e->operations & ~operations_of(resource);
    if (meaningless != 0) {
        cli_error(e->command, "the operation %s does not apply to %s %s",
                  acl_operation_name((enum acl_operation)__builtin_ctz(meaningless)),
                  resource == ACL_EXCHANGE ? "an" : "a", acl_resource_name(resource));
        return 0;
    }
    return e->operations;
}

/* ---- resources ---- */

static bool check_name(const struct expansion *e, enum acl_resource resource, const char *name)
{
    bool is_wildcard = strcmp(name, ACL_WILDCARD) == 0;
    const char *problem = NULL;
    if (name[0] == 0 || strlen(name) > ACL_NAME_MAX) {
        problem = "a name has 1 to 255 bytes";
    } else if (e->purpose == ACL_TO_SELECT) {
        return true; /* Other tools may have created rules that the following checks would reject. */
    } else if (is_wildcard && e->purpose == ACL_TO_EXPLAIN) {
        problem = "name the one that the client uses";
    } else if (is_wildcard && e->options->prefix) {
        problem = "'*' already means all names, so omit --prefix";
    } else if (!is_wildcard && resource == ACL_TOPIC && strchr(name, '*') != NULL) {
        problem = "'*' works only on its own; for a prefix, omit it and add --prefix";
    } else if (resource == ACL_TOPIC && strchr(name, ',') != NULL) {
        problem = "a topic name has no commas; repeat --topic for each topic";
    }
    if (problem != NULL) {
        cli_error(e->command, "--%s \"%s\": %s", acl_resource_name(resource), name, problem);
    }
    return problem == NULL;
}

/* Adds a copy of `rule` for each host. */
static void add_rules(const struct expansion *e, struct acl rule)
{
    struct acl_options *o = e->options;
    size_t copies = o->hosts.count > 0 ? o->hosts.count : 1;
    const char *default_host = e->purpose == ACL_TO_CREATE ? ACL_WILDCARD : NULL;
    o->rules = memory_checked(reallocarray(o->rules, o->count + copies, sizeof(*o->rules)));
    for (size_t i = 0; i < copies; i++) {
        rule.host = o->hosts.count > 0 ? o->hosts.items[i] : default_host;
        o->rules[o->count++] = rule;
    }
}

static void add_operations(const struct expansion *e, unsigned operations, enum acl_resource resource,
                           enum acl_pattern pattern, const char *name)
{
    for (enum acl_operation op = ACL_OPERATION_ANY; op < ACL_OPERATION_END; op++) {
        if (operations & (1u << op)) {
            add_rules(e, (struct acl){.resource = resource,
                                      .pattern = pattern,
                                      .name = name,
                                      .principal = e->options->user != NULL ? e->options->principal : NULL,
                                      .operation = op,
                                      .permission = e->permission});
        }
    }
}

static bool add_resource(const struct expansion *e, enum acl_resource resource, enum acl_pattern pattern,
                         const char *name)
{
    unsigned operations = select_operations(e, resource);
    add_operations(e, operations, resource, pattern, name);
    return operations != 0;
}

/* Adds the rules for a name in the virtual host. All of its names are selected by their common prefix. */
static bool add_scoped_name(const struct expansion *e, enum acl_resource resource, const char *name)
{
    struct acl_options *o = e->options;
    bool is_wildcard = strcmp(name, ACL_WILDCARD) == 0;
    char *scoped = o->scoped_names[o->scoped_count++];
    acl_scoped_name(o->vhost, is_wildcard ? "" : name, scoped);
    if (scoped[0] == 0) {
        cli_error(e->command,
                  "no rule can select all of the default virtual host and no other; use a prefix, or omit "
                  "--vhost to select all virtual hosts");
        return false;
    }
    if (strlen(scoped) > ACL_NAME_MAX) {
        cli_error(e->command,
                  "with its virtual host, the name \"%s\" exceeds %d bytes; use --prefix with a shorter one",
                  name, ACL_NAME_MAX);
        return false;
    }
    return add_resource(e, resource, o->prefix || is_wildcard ? ACL_PREFIXED : ACL_LITERAL, scoped);
}

static bool add_name(const struct expansion *e, enum acl_resource resource, const char *name)
{
    if (e->options->vhost != NULL && acl_resource_is_scoped(resource)) {
        return add_scoped_name(e, resource, name);
    }
    return add_resource(e, resource, e->options->prefix ? ACL_PREFIXED : ACL_LITERAL, name);
}

/* Adds the rules with which a consumer can list the default dead-letter queue of `queue`. */
static void add_dead_letter_queue(const struct expansion *e, const char *queue)
{
    struct acl_options *o = e->options;
    if (!o->consumer || o->prefix || e->purpose == ACL_TO_EXPLAIN || strcmp(queue, ACL_WILDCARD) == 0) {
        return;
    }
    char name[QUEUE_NAME_MAX + 1];
    char *scoped = o->scoped_names[o->scoped_count++];
    queue_dead_letter_name(queue, &(struct queue_settings){0}, name);
    if (o->vhost != NULL) {
        acl_scoped_name(o->vhost, name, scoped);
    } else {
        strcpy(scoped, name);
    }
    if (strlen(scoped) <= ACL_NAME_MAX) {
        add_operations(e, OP(READ) | OP(DESCRIBE), ACL_QUEUE, ACL_LITERAL, scoped);
    }
}

static bool add_names(const struct expansion *e, enum acl_resource resource, const struct cli_list *names)
{
    for (size_t i = 0; i < names->count; i++) {
        if (!check_name(e, resource, names->items[i]) || !add_name(e, resource, names->items[i])) {
            return false;
        }
        if (resource == ACL_QUEUE) {
            add_dead_letter_queue(e, names->items[i]);
        }
    }
    return true;
}

/* ---- the command line ---- */

static size_t count_scoped(const struct acl_options *o)
{
    return o->queues.count + o->exchanges.count;
}

static size_t count_names(const struct acl_options *o)
{
    return o->topics.count + o->groups.count + o->transactional_ids.count + o->subjects.count +
           o->schemas.count + count_scoped(o);
}

bool acl_options_have_resource(const struct acl_options *o)
{
    return o->scopes.count > 0 || count_names(o) > 0 || o->cluster;
}

/* Returns NULL if the options go together, and otherwise the problem. */
static const char *check_combination(const struct acl_options *o, enum acl_purpose purpose)
{
    bool has_preset = o->producer || o->consumer;
    if (has_preset && o->operations.count > 0) {
        return "--operation does not go with --producer or --consumer";
    }
    if (has_preset && o->topics.count + o->subjects.count + o->schemas.count + count_scoped(o) == 0) {
        return "--producer and --consumer need --topic, --queue, --exchange, --subject or --schema";
    }
    if (o->vhost != NULL && count_scoped(o) == 0) {
        return "--vhost needs --queue or --exchange";
    }
    if (o->vhost != NULL && (o->vhost[0] == 0 || strlen(o->vhost) > ACL_NAME_MAX)) {
        return "the name of a virtual host has 1 to 255 bytes";
    }
    if (o->prefix && count_names(o) == 0) {
        return "--prefix needs --topic, --group, --transactional-id, --queue, --exchange, --subject or "
               "--schema";
    }
    if (purpose != ACL_TO_SELECT && !acl_options_have_resource(o)) {
        return "name a resource with --topic, --group, --transactional-id, --queue, --exchange, --subject, "
               "--schema or --cluster";
    }
    if (purpose != ACL_TO_SELECT && !has_preset && o->operations.count == 0) {
        return "name an operation, such as --operation read";
    }
    return NULL;
}

bool acl_principal(const struct cli_command *command, const char *user, char principal[ACL_PRINCIPAL_SIZE])
{
    if (user[0] == 0 || strlen(user) > USER_NAME_MAX) {
        cli_error(command, "a user name has 1 to %d bytes", USER_NAME_MAX);
        return false;
    }
    snprintf(principal, ACL_PRINCIPAL_SIZE, "%s%s", acl_role_of(user) != NULL ? "" : ACL_USER_PREFIX, user);
    return true;
}

bool acl_options_expand(const struct cli_command *command, struct acl_options *o, const struct cli_session *s,
                        enum acl_purpose purpose, enum acl_permission permission)
{
    struct expansion e = {command, o, purpose, permission, 0};
    const char *problem = check_combination(o, purpose);
    if (problem != NULL) {
        cli_error(command, "%s", problem);
        return false;
    }
    if (s->rest_count > 0) {
        size_t prefix = strlen(ACL_USER_PREFIX);
        o->user = s->rest[0] + (strncmp(s->rest[0], ACL_USER_PREFIX, prefix) == 0 ? prefix : 0);
        if (!acl_principal(command, o->user, o->principal)) {
            return false;
        }
    }
    for (size_t i = 0; i < o->operations.count; i++) {
        if (!parse_operations(&e, o->operations.items[i])) {
            return false;
        }
    }
    if (!acl_options_have_resource(o)) {
        return add_resource(&e, ACL_RESOURCE_ANY, ACL_PATTERN_ANY, NULL);
    }
    o->scoped_names = memory_zalloc((count_scoped(o) + o->queues.count + 1) * sizeof(*o->scoped_names));
    return add_names(&e, ACL_TOPIC, &o->topics) && add_names(&e, ACL_GROUP, &o->groups) &&
           add_names(&e, ACL_TRANSACTIONAL_ID, &o->transactional_ids) &&
           add_names(&e, ACL_QUEUE, &o->queues) && add_names(&e, ACL_EXCHANGE, &o->exchanges) &&
           add_names(&e, ACL_SUBJECT, &o->subjects) && add_names(&e, ACL_SCHEMA, &o->schemas) &&
           add_names(&e, ACL_SCOPE, &o->scopes) &&
           (!o->cluster || add_resource(&e, ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME));
}

static bool can_begin_topic(const char *prefix)
{
    return prefix[strspn(prefix, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")] == 0;
}

bool acl_options_expand_delegation(const struct cli_command *command, struct acl_options *o,
                                   const struct cli_session *s, const char *scope)
{
    static const enum acl_resource resources[] = {
        ACL_TOPIC, ACL_GROUP, ACL_TRANSACTIONAL_ID, ACL_QUEUE, ACL_EXCHANGE, ACL_SUBJECT, ACL_SCHEMA};
    const struct expansion e = {command, o, ACL_TO_CREATE, ACL_ALLOW, 0};
    o->user = acl_user_of(s->rest[0]) != NULL ? acl_user_of(s->rest[0]) : s->rest[0];
    if (!acl_principal(command, o->user, o->principal)) {
        return false;
    }
    add_operations(&e, OP(ALTER), ACL_SCOPE, ACL_LITERAL, scope);
    for (size_t i = 0; i < CLI_COUNT(resources); i++) {
        if (scope[0] == '@' ? acl_resource_is_scoped(resources[i])
                            : resources[i] != ACL_TOPIC || can_begin_topic(scope)) {
            add_operations(&e, OP(ALL), resources[i], ACL_PREFIXED, scope);
        }
    }
    return true;
}

void acl_options_close(struct acl_options *o)
{
    cli_list_free(&o->topics);
    cli_list_free(&o->groups);
    cli_list_free(&o->transactional_ids);
    cli_list_free(&o->queues);
    cli_list_free(&o->exchanges);
    cli_list_free(&o->subjects);
    cli_list_free(&o->schemas);
    cli_list_free(&o->scopes);
    cli_list_free(&o->operations);
    cli_list_free(&o->hosts);
    cli_list_free(&o->roles);
    free(o->rules);
    free(o->scoped_names);
}
