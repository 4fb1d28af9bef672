/* Stores ACLs and decides requests; see acl_table.h. */
#include "node/security/acl_table.h"
#include "node/base/assert.h"
#include "node/base/sorted_set.h"
#include "node/security/names.h"
#include "node/security/roles.h"
#include "node/security/scope_rules.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

enum { PREFIX_SIZE = sizeof(ACL_USER_PREFIX) - 1 };
_Static_assert(sizeof(ACL_ROLE_PREFIX) - 1 == PREFIX_SIZE, "all names begin at the same offset");

/* The rules of one principal. It exists while it has a rule. */
struct principal {
    struct sorted_set rules; /* Of struct entry, in the order of compare_rule. */
    size_t membership_count; /* Its rules with ACL_ASSUME. */
    char name[];             /* Includes the prefix. */
};

struct entry {
    struct acl rule;
    char text[]; /* The rule's name and host. */
};

struct acl_table {
    struct sorted_set principals;
    struct scope_set scopes;
    size_t count, text_bytes, scope_denials;
    struct acl_table *builtin; /* The built-in roles, or NULL. */
};

/* ---- validation ---- */

_Static_assert(ACL_ADDRESS_SIZE >= INET6_ADDRSTRLEN, "every address must fit");

const char *acl_normalize_address(const char *host, char buffer[ACL_ADDRESS_SIZE])
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, host, &v4) == 1)
        return inet_ntop(AF_INET, &v4, buffer, ACL_ADDRESS_SIZE);
    if (inet_pton(AF_INET6, host, &v6) != 1)
        return NULL;
    if (IN6_IS_ADDR_V4MAPPED(&v6))
        return inet_ntop(AF_INET, &v6.s6_addr[12], buffer, ACL_ADDRESS_SIZE);
    return inet_ntop(AF_INET6, &v6, buffer, ACL_ADDRESS_SIZE);
}

/* Returns the form of a rule's host that the table stores, or NULL if it is invalid. */
static const char *normalize_host(const char *host, char buffer[ACL_ADDRESS_SIZE])
{
    return strcmp(host, ACL_WILDCARD) == 0 ? host : acl_normalize_address(host, buffer);
}

static bool is_wildcard(const struct acl *rule)
{
    return rule->pattern == ACL_LITERAL && strcmp(rule->name, ACL_WILDCARD) == 0;
}

static const char *check_principal(const char *principal)
{
    const char *role = principal != NULL ? acl_role_of(principal) : NULL;
    if (role == NULL)
        return principal != NULL && access_name_is_valid(acl_user_of(principal))
                   ? NULL
                   : "the principal must be " ACL_USER_PREFIX " followed by * or by " NAME_RULE
                     ", " ACL_ROLE_PREFIX "NAME, or " ACL_USER_PREFIX ACL_SCOPE_PREFIX "SCOPE";
    if (role_is_builtin(role))
        return "the roles viewer, operator and admin cannot be changed; put the rule into another role";
    return role_name_is_valid(role) ? NULL : "the name of a role must be " ROLE_NAME_RULE;
}

static const char *check_membership(const struct acl *rule)
{
    if (rule->resource != ACL_ROLE || rule->operation != ACL_ASSUME || rule->permission != ACL_ALLOW ||
        rule->pattern != ACL_LITERAL)
        return "a rule that assigns a role must allow the operation assume on one role with a literal name";
    if (acl_role_of(rule->principal) != NULL)
        return "a role cannot have another role; assign both to the user";
    return role_name_is_valid(rule->name) ? NULL : "the name of a role must be " ROLE_NAME_RULE;
}

const char *acl_check(const struct acl *rule)
{
    char buffer[ACL_ADDRESS_SIZE];
    if (rule->resource == ACL_RESOURCE_ANY || acl_resource_name(rule->resource) == NULL)
        return "the resource type must be topic, group, cluster, transactional-id, queue, exchange, subject, "
               "schema, role or scope";
    if (rule->pattern != ACL_LITERAL && rule->pattern != ACL_PREFIXED)
        return "the pattern type must be literal or prefixed";
    if (!access_name_is_valid(rule->name))
        return "the resource name must be " NAME_RULE;
    if (rule->resource == ACL_CLUSTER && strcmp(rule->name, ACL_CLUSTER_NAME) != 0)
        return "the name of the cluster resource must be " ACL_CLUSTER_NAME;
    if (rule->resource == ACL_SCOPE && (rule->pattern != ACL_LITERAL || rule->operation != ACL_ALTER))
        return "a rule for a scope has the operation alter and the literal pattern type";
    if (rule->resource == ACL_SCOPE && !scope_is_valid(rule->name) &&
        !(is_wildcard(rule) && rule->permission == ACL_DENY))
        return "a scope must be " SCOPE_RULE;
    /* A deny rule for "orders.>" would otherwise be accepted and deny nothing. */
    if (rule->resource == ACL_SUBJECT && !is_wildcard(rule) && strpbrk(rule->name, "*>") != NULL)
        return "a rule for subjects cannot contain * or >; use a prefix such as \"orders.\", or * alone for "
               "all";
    const char *fault = check_principal(rule->principal);
    if (fault != NULL)
        return fault;
    if (rule->host == NULL || normalize_host(rule->host, buffer) == NULL)
        return "the host must be an IPv4 address, an IPv6 address or *; names and ranges are not supported";
    if (rule->operation == ACL_OPERATION_ANY || acl_operation_name(rule->operation) == NULL)
        return "the operation must be a specific one, or all";
    if (rule->permission != ACL_ALLOW && rule->permission != ACL_DENY)
        return "the permission must be allow or deny";
    if ((rule->operation == ACL_MONITOR || rule->operation == ACL_OPERATE) && rule->resource != ACL_CLUSTER)
        return "the operations monitor and operate apply only to the cluster";
    return rule->resource == ACL_ROLE || rule->operation == ACL_ASSUME ? check_membership(rule) : NULL;
}

const char *acl_check_filter(const struct acl *filter)
{
    if (acl_resource_name(filter->resource) == NULL && filter->resource != ACL_KAFKA_ANY)
        return "the filter has an unknown resource type";
    if (acl_pattern_name(filter->pattern) == NULL)
        return "the filter has an unknown pattern type";
    if (acl_operation_name(filter->operation) == NULL && filter->operation != ACL_KAFKA_OPERATION_ANY)
        return "the filter has an unknown operation";
    if (acl_permission_name(filter->permission) == NULL)
        return "the filter has an unknown permission";
    return NULL;
}

size_t acl_text_bytes(const struct acl *rule)
{
    return strlen(rule->name) + strlen(rule->principal) + strlen(rule->host);
}

/* ---- order ---- */

static int compare_principal(const void *principal, const void *item)
{
    return strcmp(principal, ((const struct principal *)item)->name);
}

/* Compares like compare_principal. The first letter identifies a prefix. */
static int compare_parts(const char *prefix, const char *name, const struct principal *p)
{
    return prefix[0] != p->name[0] ? prefix[0] - p->name[0] : strcmp(name, p->name + PREFIX_SIZE);
}

static int compare_user(const void *user, const void *item)
{
    return compare_parts(ACL_USER_PREFIX, user, item);
}

static int compare_role(const void *role, const void *item)
{
    return compare_parts(ACL_ROLE_PREFIX, role, item);
}

/* Selects the rules of a principal for one resource pattern and host. Searching with an empty host finds the
 * pattern's first rule. */
struct key {
    enum acl_resource resource;
    enum acl_pattern pattern;
    const char *name; /* Need not be terminated, so that it can be a prefix of a request's name. */
    size_t name_size;
    const char *host;
};

static int compare_pattern(const struct key *key, const struct acl *rule)
{
    if (key->resource != rule->resource)
        return (int)key->resource - (int)rule->resource;
    if (key->pattern != rule->pattern)
        return (int)key->pattern - (int)rule->pattern;
    int order = strncmp(key->name, rule->name, key->name_size);
    return order != 0 ? order : -(rule->name[key->name_size] != '\0');
}

static int compare_key(const void *data, const void *item)
{
    const struct key *key = data;
    const struct acl *rule = item;
    int order = compare_pattern(key, rule);
    return order != 0 ? order : strcmp(key->host, rule->host);
}

static int compare_rule(const void *data, const void *item)
{
    const struct acl *a = data, *b = item;
    int order = compare_key(&(struct key){a->resource, a->pattern, a->name, strlen(a->name), a->host}, b);
    if (order == 0)
        order = (int)a->operation - (int)b->operation;
    return order != 0 ? order : (int)a->permission - (int)b->permission;
}

static struct principal *find_user(const struct acl_table *t, const char *user)
{
    return sorted_set_find(&t->principals, user, compare_user);
}

/* ---- changes ---- */

struct acl_table *acl_table_create(void)
{
    return memory_zalloc(sizeof(struct acl_table));
}

static void principal_destroy(void *item)
{
    struct principal *p = item;
    sorted_set_clear(&p->rules, free);
    free(p);
}

void acl_table_destroy(struct acl_table *t)
{
    if (t == NULL)
        return;
    sorted_set_clear(&t->principals, principal_destroy);
    scope_set_close(&t->scopes);
    acl_table_destroy(t->builtin);
    free(t);
}

static struct acl normalize(const struct acl *rule, char host[ACL_ADDRESS_SIZE])
{
    struct acl normalized = *rule;
    normalized.host = normalize_host(rule->host, host);
    ASSERT(normalized.host != NULL);
    return normalized;
}

bool acl_table_contains(const struct acl_table *t, const struct acl *rule)
{
    char host[ACL_ADDRESS_SIZE];
    const struct acl key = normalize(rule, host);
    const struct principal *p = sorted_set_find(&t->principals, rule->principal, compare_principal);
    return p != NULL && sorted_set_find(&p->rules, &key, compare_rule) != NULL;
}

static struct entry *entry_create(const struct principal *p, const struct acl *rule)
{
    size_t name_size = strlen(rule->name) + 1, host_size = strlen(rule->host) + 1;
    struct entry *e = memory_alloc(sizeof(*e) + name_size + host_size);
    e->rule = *rule;
    e->rule.name = memcpy(e->text, rule->name, name_size);
    e->rule.host = memcpy(e->text + name_size, rule->host, host_size);
    e->rule.principal = p->name;
    return e;
}

bool acl_table_add(struct acl_table *t, const struct acl *rule)
{
    if (acl_table_contains(t, rule))
        return false;
    char host[ACL_ADDRESS_SIZE];
    const struct acl key = normalize(rule, host);
    struct principal *p = sorted_set_find(&t->principals, rule->principal, compare_principal);
    if (p == NULL) {
        p = memory_zalloc(sizeof(*p) + strlen(rule->principal) + 1);
        strcpy(p->name, rule->principal);
        sorted_set_insert(&t->principals, p->name, compare_principal, p);
    }
    sorted_set_insert(&p->rules, &key, compare_rule, entry_create(p, &key));
    p->membership_count += key.operation == ACL_ASSUME;
    scope_set_add(&t->scopes, acl_named_scope(rule));
    t->scope_denials += acl_denied_scope(rule) != NULL;
    t->count++;
    t->text_bytes += acl_text_bytes(&key);
    return true;
}

bool acl_table_remove(struct acl_table *t, const struct acl *rule)
{
    char host[ACL_ADDRESS_SIZE];
    const struct acl key = normalize(rule, host);
    struct principal *p = sorted_set_find(&t->principals, rule->principal, compare_principal);
    struct entry *e = p != NULL ? sorted_set_remove(&p->rules, &key, compare_rule) : NULL;
    if (e == NULL)
        return false;
    p->membership_count -= key.operation == ACL_ASSUME;
    scope_set_remove(&t->scopes, acl_named_scope(rule));
    t->scope_denials -= acl_denied_scope(rule) != NULL;
    t->count--;
    t->text_bytes -= acl_text_bytes(&e->rule);
    free(e);
    if (p->rules.count == 0)
        principal_destroy(sorted_set_remove(&t->principals, p->name, compare_principal));
    return true;
}

const struct scope_set *acl_table_scopes(const struct acl_table *t)
{
    return &t->scopes;
}

size_t acl_table_count(const struct acl_table *t)
{
    return t->count;
}

size_t acl_table_text_bytes(const struct acl_table *t)
{
    return t->text_bytes;
}

/* ---- roles ---- */

static void add_builtin_rule(void *table, const struct acl *rule)
{
    (void)acl_table_add(table, rule);
}

void acl_table_add_builtin_roles(struct acl_table *t)
{
    t->builtin = acl_table_create();
    role_each_builtin_rule(add_builtin_rule, t->builtin);
}

static const struct principal *find_role(const struct acl_table *t, const char *role)
{
    const struct principal *p = sorted_set_find(&t->principals, role, compare_role);
    return p != NULL || t->builtin == NULL ? p : find_role(t->builtin, role);
}

bool acl_table_has_role(const struct acl_table *t, const char *role)
{
    return find_role(t, role) != NULL;
}

/* Returns the first of the user's memberships, which are adjacent. */
static void *const *memberships_of(const struct principal *user)
{
    const struct key first = {ACL_ROLE, ACL_LITERAL, "", 0, ""};
    return user->rules.items + sorted_set_position(&user->rules, &first, compare_key);
}

size_t acl_table_membership_count(const struct acl_table *t, const char *user)
{
    const struct principal *p = user != NULL ? find_user(t, user) : NULL;
    size_t most = p != NULL ? p->membership_count : 0;
    for (size_t i = 0; user == NULL && i < t->principals.count; i++)
        most = max_u64(most, ((const struct principal *)t->principals.items[i])->membership_count);
    return most;
}

void acl_table_remove_memberships(struct acl_table *t, const char *user)
{
    while (acl_table_membership_count(t, user) > 0)
        (void)acl_table_remove(t, memberships_of(find_user(t, user))[0]);
}

static bool applies_to_host(const struct acl *rule, const char *host)
{
    return host == NULL || strcmp(rule->host, ACL_WILDCARD) == 0 || strcmp(rule->host, host) == 0;
}

/* Visits the principals whose rules apply to a request: the user, the wildcard, and their roles. */
static void each_principal(const struct acl_table *t, const struct access_request *request,
                           void (*visit)(void *data, const struct principal *p), void *data)
{
    const struct principal *users[] = {find_user(t, request->user), find_user(t, ACL_WILDCARD)}, *role;
    for (unsigned i = 0; i < 2; i++) {
        if (users[i] == NULL)
            continue;
        visit(data, users[i]);
        for (size_t k = 0; k < users[i]->membership_count; k++) {
            const struct acl *rule = memberships_of(users[i])[k];
            if (applies_to_host(rule, request->host) && (role = find_role(t, rule->name)) != NULL)
                visit(data, role);
        }
    }
    char name[ROLE_NAME_MAX + 1];
    for (const char *list = request->roles; role_list_next(&list, name);)
        if ((role = find_role(t, name)) != NULL)
            visit(data, role);
}

struct listing {
    void (*each_rule)(void *data, const struct acl *rule);
    void (*each_role)(void *data, const char *role);
    void *data;
    enum acl_resource resource;
};

static void list_rules(void *data, const struct principal *p)
{
    const struct listing *l = data;
    for (size_t i = 0; p != NULL && i < p->rules.count; i++)
        l->each_rule(l->data, p->rules.items[i]);
}

static void list_role(void *data, const struct principal *p)
{
    const struct listing *l = data;
    if (acl_role_of(p->name) != NULL)
        l->each_role(l->data, p->name + PREFIX_SIZE);
}

void acl_table_each_of_user(const struct acl_table *t, const struct access_request *request,
                            void (*each)(void *data, const struct acl *rule), void *data)
{
    each_principal(t, request, list_rules, &(struct listing){.each_rule = each, .data = data});
}

static void list_rules_of_type(void *data, const struct principal *p)
{
    const struct listing *l = data;
    size_t at =
        sorted_set_position(&p->rules, &(struct key){l->resource, ACL_LITERAL, "", 0, ""}, compare_key);
    for (; at < p->rules.count && ((const struct acl *)p->rules.items[at])->resource == l->resource; at++)
        l->each_rule(l->data, p->rules.items[at]);
}

void acl_table_each_of_type(const struct acl_table *t, const struct access_request *request,
                            void (*each)(void *data, const struct acl *rule), void *data)
{
    each_principal(t, request, list_rules_of_type,
                   &(struct listing){.each_rule = each, .data = data, .resource = request->resource});
}

void acl_table_each_of_role(const struct acl_table *t, const char *role,
                            void (*each)(void *data, const struct acl *rule), void *data)
{
    list_rules(&(struct listing){.each_rule = each, .data = data}, find_role(t, role));
}

void acl_table_each_role(const struct acl_table *t, const struct access_request *request,
                         void (*each)(void *data, const char *role), void *data)
{
    each_principal(t, request, list_role, &(struct listing){.each_role = each, .data = data});
}

/* ---- decisions ---- */

static bool covers_operation(const struct acl *rule, enum acl_operation operation)
{
    if (rule->operation == operation || rule->operation == ACL_ALL)
        return true;
    /* These two are parts of other operations, so a deny rule for those covers them too. */
    if (operation == ACL_OPERATE)
        return rule->operation == ACL_ALTER;
    if (operation == ACL_MONITOR)
        return covers_operation(rule, ACL_DESCRIBE) ||
               (rule->permission == ACL_ALLOW && rule->operation == ACL_OPERATE);
    if (rule->permission == ACL_DENY)
        return false;
    if (operation == ACL_DESCRIBE)
        return rule->operation == ACL_READ || rule->operation == ACL_WRITE || rule->operation == ACL_DELETE ||
               rule->operation == ACL_ALTER;
    return operation == ACL_DESCRIBE_CONFIGS && rule->operation == ACL_ALTER_CONFIGS;
}

struct decision {
    const struct access_request *request;
    enum acl_pattern pattern; /* See decide, also for the name. */
    const char *name;
    /* The first deny rule that matched. Without one, the first allow rule that has the resource's name, which
     * an internal topic requires, or else the first allow rule. */
    const struct acl *rule;
};

static void match_key(struct decision *d, const struct sorted_set *rules, const struct key *key)
{
    size_t at = sorted_set_position(rules, key, compare_key);
    for (; at < rules->count && compare_key(key, rules->items[at]) == 0; at++) {
        const struct acl *rule = rules->items[at];
        bool overrides =
            d->rule == NULL || (d->rule->permission == ACL_ALLOW &&
                                (rule->permission == ACL_DENY ||
                                 (strcmp(rule->name, d->name) == 0 && strcmp(d->rule->name, d->name) != 0)));
        if (overrides && covers_operation(rule, d->request->operation))
            d->rule = rule;
    }
}

static void match_pattern(struct decision *d, const struct sorted_set *rules, enum acl_pattern pattern,
                          const char *name, size_t name_size)
{
    match_key(d, rules, &(struct key){d->request->resource, pattern, name, name_size, ACL_WILDCARD});
    match_key(d, rules, &(struct key){d->request->resource, pattern, name, name_size, d->request->host});
}

/* Compares like compare_pattern, but places the key behind all rules with its pattern. */
static int compare_pattern_end(const void *key, const void *item)
{
    return compare_pattern(key, item) < 0 ? -1 : 1;
}

/* Matches the rules whose name is a prefix of `name`, from the longest to the shortest. All prefixes of a
 * name sort before it. If the closest such rule is not a prefix itself, no prefix can be longer than the part
 * that it has in common with the name, so the search continues with that part. */
static void match_prefixes(struct decision *d, const struct sorted_set *rules, const char *name)
{
    struct key key = {d->request->resource, ACL_PREFIXED, name, strlen(name), ""};
    while (key.name_size > 0) {
        size_t end = sorted_set_position(rules, &key, compare_pattern_end);
        const struct acl *closest = end > 0 ? rules->items[end - 1] : NULL;
        if (closest == NULL || closest->resource != key.resource || closest->pattern != ACL_PREFIXED)
            return;
        size_t common = 0;
        while (common < key.name_size && closest->name[common] == name[common])
            common++;
        key.name_size = common;
        if (closest->name[common] == '\0') {
            match_pattern(d, rules, ACL_PREFIXED, name, common);
            key.name_size--;
        }
    }
}

static void match_principal(void *data, const struct principal *p)
{
    struct decision *d = data;
    if (d->pattern == ACL_LITERAL)
        match_pattern(d, &p->rules, ACL_LITERAL, d->name, strlen(d->name));
    match_prefixes(d, &p->rules, d->name);
    if (acl_resource_is_scoped(d->request->resource) && d->name[0] != '@')
        match_pattern(d, &p->rules, ACL_PREFIXED, ACL_DEFAULT_VHOST_PREFIX, strlen(ACL_DEFAULT_VHOST_PREFIX));
    match_pattern(d, &p->rules, ACL_LITERAL, ACL_WILDCARD, strlen(ACL_WILDCARD));
}

struct team_decision {
    const struct acl_table *table;
    struct decision decision;
};

static void match_scope(struct team_decision *d, const struct scope *scope)
{
    const struct principal *p = scope != NULL ? find_user(d->table, scope->account) : NULL;
    if (p != NULL)
        match_principal(&d->decision, p);
}

/* Delegations sort behind a principal's other rules. */
static void match_delegated_scopes(void *data, const struct principal *p)
{
    struct team_decision *d = data;
    for (size_t i = p->rules.count; i-- > 0;) {
        const struct acl *rule = p->rules.items[i];
        if (rule->resource != ACL_SCOPE)
            break;
        if (rule->permission == ACL_ALLOW)
            match_scope(d, scope_set_find(&d->table->scopes, rule->name));
    }
}

/* Returns the rule of one of the user's scopes that denies the request, or NULL. */
static const struct acl *find_scope_denial(const struct acl_table *t, struct decision undecided)
{
    struct team_decision d = {t, undecided};
    match_scope(&d, scope_set_of_member(&t->scopes, undecided.request->user));
    each_principal(t, undecided.request, match_delegated_scopes, &d);
    return d.decision.rule != NULL && d.decision.rule->permission == ACL_DENY ? d.decision.rule : NULL;
}

/* Returns the rule that decides about the resource `name`, or NULL. If `pattern` is ACL_PREFIXED, only the
 * rules that apply to every name with that prefix count. */
static const struct acl *decide(const struct acl_table *t, const struct access_request *request,
                                enum acl_pattern pattern, const char *name)
{
    struct decision d = {request, pattern, name, NULL};
    const struct acl *denial = t->scope_denials > 0 ? find_scope_denial(t, d) : NULL;
    if (denial != NULL)
        return denial;
    each_principal(t, request, match_principal, &d);
    return d.rule;
}

bool acl_table_allows(const struct acl_table *t, const struct access_request *request,
                      const struct acl **rule)
{
    const struct acl *decided = decide(t, request, ACL_LITERAL, request->name);
    if (rule != NULL)
        *rule = decided;
    return decided != NULL && decided->permission == ACL_ALLOW;
}

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns true if `rule` allows the request for a resource that no deny rule covers. */
static bool allows_some(const struct acl_table *t, const struct access_request *request,
                        const struct acl *rule)
{
    if (rule->resource != request->resource || rule->permission != ACL_ALLOW ||
        !covers_operation(rule, request->operation) || !applies_to_host(rule, request->host))
        return false;
    bool covers_prefix =
        is_wildcard(rule) || (rule->pattern == ACL_PREFIXED && starts_with(request->name, rule->name));
    if (!covers_prefix && !starts_with(rule->name, request->name))
        return false;
    const struct acl *decided = covers_prefix ? decide(t, request, ACL_PREFIXED, request->name)
                                              : decide(t, request, rule->pattern, rule->name);
    return decided->permission == ACL_ALLOW;
}

struct search {
    const struct acl_table *table;
    const struct access_request *request;
    bool is_found;
};

static void search_principal(void *data, const struct principal *p)
{
    struct search *s = data;
    for (size_t i = 0; !s->is_found && i < p->rules.count; i++)
        s->is_found = allows_some(s->table, s->request, p->rules.items[i]);
}

bool acl_table_allows_some(const struct acl_table *t, const struct access_request *request)
{
    struct search search = {t, request, false};
    each_principal(t, request, search_principal, &search);
    return search.is_found;
}

bool acl_table_includes(const struct acl_table *t, const struct acl *rule)
{
    char host[ACL_ADDRESS_SIZE];
    const struct access_request request = {rule->principal + PREFIX_SIZE,
                                           normalize(rule, host).host,
                                           rule->operation,
                                           rule->resource,
                                           rule->name,
                                           ""};
    /* This prefix stands for names that do not begin with it, so the prefix "@" does not include it. */
    bool is_default_vhost = rule->pattern == ACL_PREFIXED && acl_resource_is_scoped(rule->resource) &&
                            strcmp(rule->name, ACL_DEFAULT_VHOST_PREFIX) == 0;
    return decide(t, &request, rule->pattern, is_default_vhost ? "" : rule->name) != NULL;
}

/* ---- filters ---- */

static bool selects_pattern(const struct acl *filter, const struct acl *rule)
{
    if (filter->pattern != ACL_PATTERN_ANY && filter->pattern != ACL_PATTERN_MATCH &&
        filter->pattern != rule->pattern)
        return false;
    if (filter->name == NULL || strcmp(filter->name, rule->name) == 0)
        return true;
    if (filter->pattern != ACL_PATTERN_MATCH)
        return false;
    if (rule->pattern != ACL_PREFIXED)
        return is_wildcard(rule);
    return starts_with(filter->name, rule->name) ||
           (acl_resource_is_scoped(rule->resource) && filter->name[0] != '@' &&
            strcmp(rule->name, ACL_DEFAULT_VHOST_PREFIX) == 0);
}

/* Returns true if `rule` applies to the name of `other`. */
static bool covers_name(const struct acl *rule, const struct acl *other)
{
    return selects_pattern(&(struct acl){.pattern = ACL_PATTERN_MATCH, .name = other->name}, rule);
}

bool acl_conflicts(const struct acl *grant, const struct acl *denial)
{
    char host[ACL_ADDRESS_SIZE];
    return grant->resource == denial->resource &&
           (denial->operation == ACL_ALL || covers_operation(grant, denial->operation)) &&
           (covers_name(grant, denial) || covers_name(denial, grant)) &&
           (strcmp(grant->host, ACL_WILDCARD) == 0 || strcmp(denial->host, ACL_WILDCARD) == 0 ||
            strcmp(normalize(grant, host).host, denial->host) == 0);
}

static bool selects_resource(enum acl_resource filter, enum acl_resource resource)
{
    return filter == ACL_RESOURCE_ANY || filter == resource ||
           (filter == ACL_KAFKA_ANY && acl_resource_is_in_kafka(resource));
}

static bool selects_operation(enum acl_operation filter, enum acl_operation operation)
{
    return filter == ACL_OPERATION_ANY || filter == operation ||
           (filter == ACL_KAFKA_OPERATION_ANY && acl_operation_is_in_kafka(operation));
}

static bool selects(const struct acl *filter, const struct acl *rule)
{
    return selects_resource(filter->resource, rule->resource) &&
           selects_operation(filter->operation, rule->operation) &&
           (filter->permission == ACL_PERMISSION_ANY || filter->permission == rule->permission) &&
           (filter->host == NULL || strcmp(filter->host, rule->host) == 0) && selects_pattern(filter, rule);
}

void acl_table_each(const struct acl_table *t, const struct acl *filter,
                    void (*each)(void *data, const struct acl *rule), void *data)
{
    char host[ACL_ADDRESS_SIZE];
    struct acl f = {.resource = ACL_RESOURCE_ANY,
                    .pattern = ACL_PATTERN_ANY,
                    .operation = ACL_OPERATION_ANY,
                    .permission = ACL_PERMISSION_ANY};
    if (filter != NULL)
        f = *filter;
    if (f.host != NULL && (f.host = normalize_host(f.host, host)) == NULL)
        return;
    size_t first =
        f.principal != NULL ? sorted_set_position(&t->principals, f.principal, compare_principal) : 0;
    for (size_t i = first; i < t->principals.count; i++) {
        const struct principal *p = t->principals.items[i];
        if (f.principal != NULL && strcmp(f.principal, p->name) != 0)
            break;
        for (size_t k = 0; k < p->rules.count; k++)
            if (selects(&f, p->rules.items[k]))
                each(data, p->rules.items[k]);
    }
}
