/* Compares changes of users, ACLs and quotas with the rights of a delegate; see delegate.h. */
#include "node/cluster/metadata/shares/delegate.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/metadata/shares/usage.h"
#include "node/env/sabotage.h"
#include "node/security/names.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PREFIX_SIZE = sizeof(ACL_USER_PREFIX) - 1,
    /* A scope may fill this fraction of each table, and delegates leave the same fraction free. */
    TABLE_PARTS = 16,
};

struct delegate {
    const struct metadata *m;
    const char *user;
    struct scope_set scopes;
    /* Its rules, from whichever host. Each has the principal EVERYONE, and a role's have the host of the
     * membership. */
    struct acl_table *allowed;
    struct bytes denied; /* Of struct acl, without the denials of every user, which grantees have too. */
    struct bytes public; /* Of struct acl: what every user is allowed. */
    struct bytes names;  /* Of char *: those of the denials that deny_attached_queue has added. */
    struct sorted_set verdicts; /* Of struct verdict, by principal. */
};

struct verdict {
    bool is_managed;
    char principal[];
};

#define EVERYONE ACL_USER_PREFIX ACL_WILDCARD

static bool is_any(const char *text)
{
    return strcmp(text, ACL_WILDCARD) == 0;
}

static bool hosts_overlap(const char *a, const char *b)
{
    return is_any(a) || is_any(b) || strcmp(a, b) == 0;
}

static void each_of_user(const struct metadata *m, const char *user,
                         void (*each)(void *data, const struct acl *rule), void *data)
{
    char principal[PREFIX_SIZE + USER_NAME_MAX + 1];
    snprintf(principal, sizeof(principal), ACL_USER_PREFIX "%s", user);
    const struct acl filter = {ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, principal, NULL,
                               ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
    acl_table_each(metadata_acls(m), &filter, each, data);
}

/* ---- the delegate's own rights ---- */

struct collection {
    struct delegate *d;
    const char *host; /* That of the membership through which the rules apply. */
    bool is_public;
};

static void collect_rule(void *data, const struct acl *stored)
{
    const struct collection *c = data;
    struct acl rule = *stored;
    if (!hosts_overlap(c->host, rule.host))
        return;
    rule.host = is_any(rule.host) ? c->host : rule.host;
    rule.principal = EVERYONE;
    if (rule.resource == ACL_ROLE) {
        acl_table_each_of_role(metadata_acls(c->d->m), rule.name, collect_rule,
                               &(struct collection){c->d, rule.host, c->is_public});
    } else if (rule.permission == ACL_ALLOW) {
        (void)acl_table_add(c->d->allowed, &rule);
        if (c->is_public)
            bytes_append(&c->d->public, &rule, sizeof(rule));
    } else if (!c->is_public) {
        bytes_append(&c->d->denied, &rule, sizeof(rule));
    }
}

/* A denial to read a topic covers its queues (service/queue_access.c). */
static void deny_attached_queue(void *data, const struct queue_meta *q)
{
    struct delegate *d = data;
    char scoped[ACL_SCOPED_NAME_SIZE];
    const struct acl read = {ACL_TOPIC,    ACL_LITERAL, q->settings.topic, EVERYONE,
                             ACL_WILDCARD, ACL_READ,    ACL_ALLOW};
    size_t stored_count = d->denied.size / sizeof(struct acl) - d->names.size / sizeof(char *);
    for (size_t i = 0; read.name != NULL && i < stored_count; i++) {
        const struct acl *stored = (const struct acl *)d->denied.data + i;
        if (!acl_conflicts(&read, stored))
            continue;
        acl_scoped_name(q->vhost, q->name, scoped);
        char *name = memory_strdup(scoped);
        const struct acl denial = {ACL_QUEUE, ACL_LITERAL, name, EVERYONE, stored->host, ACL_READ, ACL_DENY};
        bytes_append(&d->names, &name, sizeof(name));
        bytes_append(&d->denied, &denial, sizeof(denial));
    }
}

static void collect_rights(struct delegate *d, const char *roles)
{
    static const struct acl inboxes = {ACL_SUBJECT,  ACL_PREFIXED, INBOX_PREFIX, EVERYONE,
                                       ACL_WILDCARD, ACL_ALL,      ACL_ALLOW};
    struct collection own = {d, ACL_WILDCARD, false};
    char *list = memory_strdup(roles), *rest;
    d->allowed = acl_table_create();
    each_of_user(d->m, d->user, collect_rule, &own);
    for (char *role = strtok_r(list, ",", &rest); role != NULL; role = strtok_r(NULL, ",", &rest))
        acl_table_each_of_role(metadata_acls(d->m), role, collect_rule, &own);
    each_of_user(d->m, ACL_WILDCARD, collect_rule, &(struct collection){d, ACL_WILDCARD, true});
    bytes_append(&d->public, &inboxes, sizeof(inboxes));
    if (d->denied.size > 0)
        metadata_each_queue(d->m, deny_attached_queue, d);
    free(list);
}

struct scope_search {
    struct delegate *d;
    struct access_request request;
};

/* Only a rule that names a scope can delegate it, so the other scopes need no check. */
static void collect_scope(void *data, const struct acl *rule)
{
    struct scope_search *s = data;
    struct access_request request = s->request;
    request.name = rule->name;
    if (rule->permission == ACL_ALLOW && acl_table_allows(metadata_acls(s->d->m), &request, NULL))
        scope_set_add(&s->d->scopes, rule->name);
}

struct delegate *delegate_create(const struct metadata *m, const char *user, const char *roles,
                                 const char *host)
{
    struct delegate d = {.m = m, .user = user};
    struct scope_search search = {&d, {user, host, ACL_ALTER, ACL_SCOPE, "", roles}};
    acl_table_each_of_type(metadata_acls(m), &search.request, collect_scope, &search);
    if (d.scopes.scopes.count == 0)
        return NULL;
    collect_rights(&d, roles);
    return memory_dup(&d, sizeof(d));
}

void delegate_destroy(struct delegate *d)
{
    if (d == NULL)
        return;
    scope_set_close(&d->scopes);
    acl_table_destroy(d->allowed);
    for (size_t i = 0; i < d->names.size / sizeof(char *); i++)
        free(((char **)d->names.data)[i]);
    bytes_close(&d->names);
    bytes_close(&d->denied);
    bytes_close(&d->public);
    sorted_set_clear(&d->verdicts, free);
    free(d);
}

const struct scope_set *delegate_scopes(const struct delegate *d)
{
    return &d->scopes;
}

/* Returns true if the rule allows a request that a rule denies to the delegate. */
static bool evades_denial(const struct delegate *d, const struct acl *rule)
{
    const struct acl *denied = (const struct acl *)d->denied.data;
    for (size_t i = 0; i < d->denied.size / sizeof(*denied); i++)
        if (acl_conflicts(rule, &denied[i]))
            return d->m->env == NULL || !env_sabotaged(d->m->env, SABOTAGE_DELEGATE_EVADES_DENIAL);
    return false;
}

/* ---- what it sees ---- */

bool delegate_sees_user(const struct delegate *d, const char *user)
{
    return d == NULL || scope_set_of_member(&d->scopes, user) != NULL;
}

bool delegate_sees_rule(const struct delegate *d, const struct acl *rule)
{
    if (d == NULL)
        return true;
    if (rule->principal != NULL &&
        !delegate_sees_user(d, rule->principal + strnlen(rule->principal, PREFIX_SIZE)))
        return false;
    return rule->name == NULL || rule->resource == ACL_RESOURCE_ANY ||
           scope_set_of_resource(&d->scopes, rule->resource, rule->name) != NULL;
}

bool delegate_sees_permission(const struct delegate *d, const Flotilla__PermissionRecord *permission)
{
    char vhost[ACL_SCOPED_NAME_SIZE];
    if (d == NULL)
        return true;
    const struct scope *s = scope_set_of_member(&d->scopes, permission->user);
    acl_vhost_prefix(permission->vhost, vhost);
    return s != NULL && (permission->kind == PERMISSION_TAGS || scope_set_find(&d->scopes, vhost) != NULL ||
                         (s->name[0] != '@' && strcmp(vhost, ACL_DEFAULT_VHOST_PREFIX) == 0));
}

bool delegate_sees_quota(const struct delegate *d, const struct quota_entity *entity)
{
    if (d == NULL || entity->user_scope != QUOTA_NAMED)
        return d == NULL;
    const char *scope = scope_of_account(entity->user);
    return scope != NULL ? scope_set_find(&d->scopes, scope) != NULL : delegate_sees_user(d, entity->user);
}

/* ---- what it manages. A fault is a constant text, or NULL if there is none. ---- */

static const char *principal_fault(struct delegate *d, const char *type, const char *name);

static const char *rule_fault(struct delegate *d, const struct acl *rule)
{
    if (rule->permission != ACL_ALLOW)
        return "only an administrator changes deny rules";
    if (rule->resource == ACL_ROLE)
        return principal_fault(d, ACL_ROLE_PREFIX, rule->name);
    /* A rule that names an internal topic gives more than one for its prefix does. */
    if (scope_set_of_resource(&d->scopes, rule->resource, rule->name) == NULL ||
        (rule->resource == ACL_TOPIC && topic_name_is_internal(rule->name)))
        return "it is outside the scope";
    if (!acl_table_includes(d->allowed, rule))
        return "the delegate lacks this right, or has it from fewer hosts";
    return evades_denial(d, rule) ? "a rule denies some of it to the delegate; name less" : NULL;
}

static const char *permission_fault(struct delegate *d, const Flotilla__PermissionRecord *p)
{
    const char *fault = delegate_sees_permission(d, p) ? NULL : "it is outside the scope";
    /* These two tags give rights beyond their rules. */
    for (size_t i = 0; i < p->n_tags; i++)
        if ((strcmp(p->tags[i], "policymaker") == 0 || strcmp(p->tags[i], "monitoring") == 0) &&
            !metadata_user_has_tag(d->m, d->user, p->tags[i]))
            return "the delegate lacks one of the tags";
    for (size_t i = 0; i < p->n_rules && fault == NULL; i++) {
        if (p->rules[i]->acl == NULL)
            return "a rule is missing";
        const struct acl rule = acl_decode(p->rules[i]->acl);
        fault = acl_check(&rule) != NULL ? acl_check(&rule) : rule_fault(d, &rule);
    }
    return fault;
}

struct review {
    struct delegate *d;
    bool is_managed;
};

/* A user's own deny rules outlast whatever a delegate does. Those of a role would end with the membership. */
static void review_rule(void *data, const struct acl *rule)
{
    struct review *r = data;
    if (r->is_managed && (rule->permission == ACL_ALLOW || acl_role_of(rule->principal) != NULL))
        r->is_managed = rule_fault(r->d, rule) == NULL;
}

static bool could_grant_rights_of(struct delegate *d, const char *principal)
{
    struct review r = {d, true};
    const char *name = principal + PREFIX_SIZE;
    const Flotilla__PermissionRecord *p;
    if (acl_role_of(principal) != NULL) {
        acl_table_each_of_role(metadata_acls(d->m), name, review_rule, &r);
        return r.is_managed;
    }
    each_of_user(d->m, name, review_rule, &r);
    for (size_t i = 0; r.is_managed && (p = metadata_permission_at(d->m, name, i)) != NULL; i++)
        r.is_managed = permission_fault(d, p) == NULL;
    return r.is_managed && strcmp(name, d->user) != 0;
}

static int compare_verdict(const void *principal, const void *item)
{
    return strcmp(principal, ((const struct verdict *)item)->principal);
}

/* `type` begins with ACL_USER_PREFIX or ACL_ROLE_PREFIX. */
static const char *principal_fault(struct delegate *d, const char *type, const char *name)
{
    char principal[PREFIX_SIZE + USER_NAME_MAX + 1];
    if (!delegate_sees_user(d, name))
        return "the users and roles of a scope begin with its prefix and have no @, or end in @VHOST";
    snprintf(principal, sizeof(principal), "%.*s%s", PREFIX_SIZE, type, name);
    struct verdict *v = sorted_set_find(&d->verdicts, principal, compare_verdict);
    if (v == NULL) {
        v = memory_zalloc(sizeof(*v) + strlen(principal) + 1);
        sorted_set_insert(&d->verdicts, strcpy(v->principal, principal), compare_verdict, v);
        v->is_managed = could_grant_rights_of(d, principal);
    }
    return v->is_managed ? NULL
                         : "it has rules that the delegate could not have created; ask an administrator";
}

bool delegate_manages_user(struct delegate *d, const char *user)
{
    return d == NULL || principal_fault(d, ACL_USER_PREFIX, user) == NULL;
}

bool delegate_manages_rule(struct delegate *d, const struct acl *rule)
{
    return d == NULL || (principal_fault(d, rule->principal, rule->principal + PREFIX_SIZE) == NULL &&
                         rule_fault(d, rule) == NULL);
}

/* Other users must not be a way around the delegate's own quota. `user` is in one of its scopes. */
static const char *quota_fault(const struct delegate *d, const char *user)
{
    for (enum quota_kind kind = 0; kind <= QUOTA_STORAGE; kind++) {
        const struct quota_meta *own = metadata_quota_for(d->m, kind, d->user, "");
        bool is_limited = (own != NULL && own->entity.user_scope != QUOTA_UNUSED) ||
                          metadata_scope_quota(d->m, kind, d->user) != NULL;
        if (is_limited && metadata_scope_quota(d->m, kind, user) == NULL)
            return "the delegate has a quota that the scope lacks; an administrator must run flotilla quota "
                   "set " ACL_SCOPE_PREFIX "SCOPE";
    }
    return NULL;
}

/* A delegate who sets a credential can log in as the user, who also has the rights of every user. */
static const char *credential_fault(const struct delegate *d, const char *user)
{
    const struct acl *public = (const struct acl *)d->public.data;
    for (size_t i = 0; i < d->public.size / sizeof(*public); i++)
        if (evades_denial(d, &public[i]))
            return "every user has a right that a rule denies to the delegate; ask an administrator";
    return quota_fault(d, user);
}

/* ---- a scope's part of the tables ---- */

struct usage {
    const struct delegate *d;
    const struct scope *scope;
    uint64_t amounts[LIMIT_IDS];
    const char *last_name; /* Saves a search for each further rule of a principal. */
    bool is_last_counted;
};

static bool is_counted(struct usage *u, const char *name)
{
    if (name != u->last_name)
        u->is_last_counted = name != NULL && scope_set_of_member(&u->d->scopes, name) == u->scope;
    u->last_name = name;
    return u->is_last_counted;
}

static void add_amount(struct usage *u, const char *name, enum limit_id id, uint64_t amount)
{
    u->amounts[id] += is_counted(u, name) ? amount : 0;
}

static void count_user(void *data, const Flotilla__UserRecord *user)
{
    add_amount(data, user->name, LIMIT_USERS, 1);
    add_amount(data, user->name, LIMIT_ACCESS_KEYS, user->n_keys);
}

static void count_rule(void *data, const struct acl *rule)
{
    struct usage *u = data;
    if (!is_counted(u, rule->principal + PREFIX_SIZE))
        return;
    u->amounts[LIMIT_ACLS]++;
    u->amounts[LIMIT_ACL_BYTES] += acl_text_bytes(rule);
}

static void count_quota(void *data, const struct quota_meta *quota)
{
    add_amount(data, quota->entity.user, LIMIT_QUOTAS, 1);
}

/* Counts only the tables to which `added` adds. */
static void count_stored(struct usage *u, const uint64_t added[LIMIT_IDS])
{
    const struct metadata *m = u->d->m;
    const Flotilla__PermissionRecord *p;
    if (added[LIMIT_USERS] + added[LIMIT_ACCESS_KEYS] > 0)
        metadata_each_user(m, count_user, u);
    if (added[LIMIT_ACLS] > 0)
        acl_table_each(metadata_acls(m), NULL, count_rule, u);
    if (added[LIMIT_QUOTAS] > 0)
        metadata_each_quota(m, count_quota, u);
    for (size_t i = 0; added[LIMIT_PERMISSION_BYTES] > 0 && (p = metadata_permission_at(m, NULL, i)) != NULL;
         i++)
        if (is_counted(u, p->user))
            u->amounts[LIMIT_PERMISSION_BYTES] += definition_size(&p->base);
}

static void count_if_new(struct usage *u, const Flotilla__AclRecord *record)
{
    const struct acl rule = acl_decode(record);
    if (!acl_table_contains(metadata_acls(u->d->m), &rule))
        count_rule(u, &rule);
}

#define COMMAND(name) FLOTILLA__METADATA_COMMAND__COMMAND_##name

static void count_added(struct usage *u, const Flotilla__MetadataCommand *command)
{
    const struct metadata *m = u->d->m;
    if (command->command_case == COMMAND(ALTER_USER)) {
        const Flotilla__AlterUser *c = command->alter_user;
        add_amount(u, c->name, LIMIT_USERS, !c->remove_all && metadata_user(m, c->name) == NULL);
    } else if (command->command_case == COMMAND(ALTER_KEY)) {
        add_amount(u, command->alter_key->user, LIMIT_ACCESS_KEYS, !command->alter_key->remove);
    } else if (command->command_case == COMMAND(ALTER_QUOTA)) {
        const struct quota_meta quota = quota_decode(command->alter_quota->quota);
        add_amount(u, quota.entity.user, LIMIT_QUOTAS, access_tables_quota(m->access, &quota.entity) == NULL);
    } else if (command->command_case == COMMAND(CREATE_ACLS)) {
        for (size_t i = 0; i < command->create_acls->n_rules; i++)
            count_if_new(u, command->create_acls->rules[i]);
    } else if (command->command_case == COMMAND(SET_PERMISSION)) {
        const Flotilla__PermissionRecord *p = command->set_permission;
        add_amount(u, p->user, LIMIT_PERMISSION_BYTES, definition_size(&p->base));
        for (size_t i = 0; i < p->n_rules; i++)
            count_if_new(u, p->rules[i]->acl);
    }
}

static int check_space(const struct command_check *c, const struct delegate *d, const struct scope *scope,
                       const Flotilla__MetadataCommand *command)
{
    static const enum limit_id shared_limits[] = {LIMIT_USERS,     LIMIT_ACCESS_KEYS,      LIMIT_ACLS,
                                                  LIMIT_ACL_BYTES, LIMIT_PERMISSION_BYTES, LIMIT_QUOTAS};
    struct usage added = {d, .scope = scope}, stored = added;
    count_added(&added, command);
    count_stored(&stored, added.amounts);
    for (size_t i = 0; i < sizeof(shared_limits) / sizeof(shared_limits[0]); i++) {
        enum limit_id id = shared_limits[i];
        if (added.amounts[id] == 0)
            continue;
        uint64_t limit = metadata_limit(c->m, id), part = (limit + TABLE_PARTS - 1) / TABLE_PARTS;
        if (stored.amounts[id] + added.amounts[id] > part) {
            limit_share_reached(c->m->env, id, scope->account);
            return command_reject(c, ERR_TOO_LARGE,
                                  "the share of scope %.64s in the limit %s is %" PRIu64
                                  "; delete unused entries, or ask an administrator",
                                  scope->name, limit_spec(id)->name, part);
        }
        if (metadata_usage(c->m, id, 0) + added.amounts[id] > limit - part)
            return command_reject_at_limit(c, id);
    }
    return 0;
}

/* ---- commands ---- */

static int deny_if(const struct command_check *c, const char *fault, const char *what, const char *name)
{
    return fault != NULL ? command_reject(c, ERR_CLUSTER_DENIED, "a delegate cannot change %s \"%.80s\": %s",
                                          what, name, fault)
                         : 0;
}

static int check_user(const struct command_check *c, struct delegate *d, const char *user,
                      bool sets_credential)
{
    const char *fault = principal_fault(d, ACL_USER_PREFIX, user);
    return deny_if(c, fault == NULL && sets_credential ? credential_fault(d, user) : fault, "the user", user);
}

static int check_rules(const struct command_check *c, struct delegate *d, const Flotilla__AclList *list)
{
    int rc = 0;
    for (size_t i = 0; i < list->n_rules && rc == 0; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        char what[64];
        if (acl_check(&rule) != NULL)
            return command_reject(c, ERR_INVALID_ARGUMENT, "%s", acl_check(&rule));
        rc = deny_if(c, principal_fault(d, rule.principal, rule.principal + PREFIX_SIZE), "the rules of",
                     rule.principal);
        snprintf(what, sizeof(what), "the right %s on %s", acl_operation_name(rule.operation),
                 acl_resource_name(rule.resource));
        if (rc == 0)
            rc = deny_if(c, rule_fault(d, &rule), what, rule.name);
    }
    return rc;
}

static int check_permission(const struct command_check *c, struct delegate *d,
                            const Flotilla__PermissionRecord *p)
{
    int rc = check_user(c, d, p->user, false);
    return rc != 0 ? rc : deny_if(c, permission_fault(d, p), "this permission of", p->user);
}

static int check_quota(const struct command_check *c, struct delegate *d, const Flotilla__QuotaRecord *quota)
{
    if (quota == NULL || quota->user_scope != QUOTA_NAMED || scope_of_account(quota->user) != NULL)
        return command_reject(c, ERR_CLUSTER_DENIED,
                              "a delegate changes only quotas that name one of its users");
    int rc = check_user(c, d, quota->user, false);
    return rc != 0 ? rc : deny_if(c, quota_fault(d, quota->user), "the quota of", quota->user);
}

static int check_rights(const struct command_check *c, struct delegate *d,
                        const Flotilla__MetadataCommand *command)
{
    switch (command->command_case) {
    case COMMAND(ALTER_USER):
        return check_user(c, d, command->alter_user->name,
                          command->alter_user->n_set > 0 || command->alter_user->imported != NULL);
    case COMMAND(ALTER_KEY):
        return check_user(c, d, command->alter_key->user, !command->alter_key->remove);
    case COMMAND(CREATE_ACLS):
        return check_rules(c, d, command->create_acls);
    case COMMAND(DELETE_ACLS):
        return check_rules(c, d, command->delete_acls);
    case COMMAND(SET_PERMISSION):
        return check_permission(c, d, command->set_permission);
    case COMMAND(DELETE_PERMISSION):
        return check_permission(c, d, command->delete_permission);
    case COMMAND(ALTER_QUOTA):
        return check_quota(c, d, command->alter_quota->quota);
    default:
        return command_reject(c, ERR_CLUSTER_DENIED,
                              "a delegate cannot make this change; ask an administrator");
    }
}

int delegate_check_command(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__Delegate *client = command->delegate;
    struct delegate *d = delegate_create(c->m, client->user, client->roles, client->host);
    if (d == NULL)
        return command_reject(c, ERR_CLUSTER_DENIED, "the delegation has been withdrawn");
    int rc = check_rights(c, d, command);
    for (size_t i = 0; i < d->scopes.scopes.count && rc == 0; i++)
        rc = check_space(c, d, d->scopes.scopes.items[i], command);
    delegate_destroy(d);
    return rc;
}
