/* Stores the permissions of users; see permissions.h. */
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include <string.h>

/* ---- lookups ---- */

static int compare_permission(const void *key, const void *item)
{
    const Flotilla__PermissionRecord *a = key, *b = item;
    int order = strcmp(a->user, b->user);
    if (order == 0)
        order = (a->kind > b->kind) - (a->kind < b->kind);
    if (order == 0)
        order = strcmp(a->vhost, b->vhost);
    return order != 0 ? order : strcmp(a->exchange, b->exchange);
}

static int compare_user(const void *user, const void *item)
{
    return strcmp(user, ((const Flotilla__PermissionRecord *)item)->user);
}

/* Returns the user's permission with this index, or NULL after its last one. */
static Flotilla__PermissionRecord *of_user(const struct access_tables *t, const char *user, size_t index)
{
    index += sorted_set_position(&t->permissions, user, compare_user);
    return index < t->permissions.count && compare_user(user, t->permissions.items[index]) == 0
               ? t->permissions.items[index]
               : NULL;
}

const Flotilla__PermissionRecord *metadata_permission_at(const struct metadata *m, const char *user,
                                                         size_t index)
{
    if (user != NULL)
        return of_user(m->access, user, index);
    return index < m->access->permissions.count ? m->access->permissions.items[index] : NULL;
}

const Flotilla__PermissionRecord *metadata_permission(const struct metadata *m, const char *user,
                                                      enum permission_kind kind, const char *vhost,
                                                      const char *exchange)
{
    const Flotilla__PermissionRecord key = {
        .user = (char *)user, .kind = kind, .vhost = (char *)vhost, .exchange = (char *)exchange};
    return sorted_set_find(&m->access->permissions, &key, compare_permission);
}

bool metadata_user_has_tag(const struct metadata *m, const char *user, const char *tag)
{
    const Flotilla__PermissionRecord *p = metadata_permission(m, user, PERMISSION_TAGS, "", "");
    for (size_t i = 0; p != NULL && i < p->n_tags; i++)
        if (strcmp(p->tags[i], tag) == 0)
            return true;
    return false;
}

void permission_add_rules(const Flotilla__PermissionRecord *permission, bool includes_explicit,
                          struct acl_table *rules)
{
    for (size_t i = 0; i < permission->n_rules; i++) {
        const struct acl rule = acl_decode(permission->rules[i]->acl);
        if (includes_explicit || !permission->rules[i]->is_explicit)
            (void)acl_table_add(rules, &rule);
    }
}

/* Returns the rules that the user's permissions own. The caller destroys the table. */
static struct acl_table *owned_rules(const struct access_tables *t, const char *user)
{
    struct acl_table *owned = acl_table_create();
    const Flotilla__PermissionRecord *p;
    for (size_t i = 0; (p = of_user(t, user, i)) != NULL; i++)
        permission_add_rules(p, false, owned);
    return owned;
}

/* ---- changes ---- */

static const char *check_record(const Flotilla__PermissionRecord *p)
{
    if (p->kind >= PERMISSION_KINDS || (p->vhost[0] == '\0') != (p->kind == PERMISSION_TAGS) ||
        (p->exchange[0] != '\0') != (p->kind == PERMISSION_TOPIC))
        return "the names of the permission do not fit its kind";
    for (size_t i = 0; i < p->n_rules; i++) {
        if (p->rules[i]->acl == NULL)
            return "a rule of the permission is empty";
        const struct acl rule = acl_decode(p->rules[i]->acl);
        const char *fault = acl_check(&rule);
        if (fault != NULL)
            return fault;
    }
    return NULL;
}

int permissions_check(const struct command_check *c, const Flotilla__PermissionRecord *permission)
{
    const struct access_tables *t = c->m->access;
    const Flotilla__PermissionRecord *former =
        sorted_set_find(&t->permissions, permission, compare_permission);
    size_t freed_bytes = former != NULL ? definition_size(&former->base) : 0;
    if (former == NULL &&
        of_user(t, permission->user, metadata_limit(c->m, LIMIT_USER_PERMISSIONS) - 1) != NULL)
        return command_reject_at_limit(c, LIMIT_USER_PERMISSIONS);
    if (t->permission_bytes - freed_bytes + definition_size(&permission->base) >
        metadata_limit(c->m, LIMIT_PERMISSION_BYTES))
        return command_reject_at_limit(c, LIMIT_PERMISSION_BYTES);
    const char *fault = check_record(permission);
    return fault != NULL ? command_reject(c, ERR_INVALID_ARGUMENT, "%s", fault) : 0;
}

/* Frees a permission that has left the set, and deletes its ACLs except those in `kept`, which may be NULL.
 */
static void destroy(struct access_tables *t, Flotilla__PermissionRecord *p, const struct acl_table *kept)
{
    for (size_t i = 0; i < p->n_rules; i++) {
        const struct acl rule = acl_decode(p->rules[i]->acl);
        if (!p->rules[i]->is_explicit && (kept == NULL || !acl_table_contains(kept, &rule)))
            (void)acl_table_remove(t->acls, &rule);
    }
    t->permission_bytes -= definition_size(&p->base);
    definition_free(p);
}

void permissions_remove(struct access_tables *t, const Flotilla__PermissionRecord *key)
{
    Flotilla__PermissionRecord *p = sorted_set_remove(&t->permissions, key, compare_permission);
    if (p == NULL)
        return;
    struct acl_table *shared = owned_rules(t, p->user);
    destroy(t, p, shared);
    acl_table_destroy(shared);
}

void permissions_remove_user(struct access_tables *t, const char *user)
{
    for (Flotilla__PermissionRecord *p; (p = of_user(t, user, 0)) != NULL;)
        destroy(t, sorted_set_remove(&t->permissions, p, compare_permission), NULL);
}

void permissions_remove_vhost(struct access_tables *t, const char *vhost)
{
    for (size_t i = t->permissions.count; i-- > 0;) {
        const Flotilla__PermissionRecord *p = t->permissions.items[i];
        if (strcmp(p->vhost, vhost) == 0) {
            permissions_remove(t, p);
            t->version++;
        }
    }
}

static Flotilla__PermissionRecord *insert_copy(struct access_tables *t,
                                               const Flotilla__PermissionRecord *permission)
{
    Flotilla__PermissionRecord *p = definition_copy(&permission->base);
    sorted_set_insert(&t->permissions, p, compare_permission, p);
    t->permission_bytes += definition_size(&p->base);
    return p;
}

/* Marks the rules of a stored permission that are in `existing`, but not in `owned`, which may be NULL. */
static void mark_explicit(struct access_tables *t, Flotilla__PermissionRecord *p,
                          const struct acl_table *existing, const struct acl_table *owned)
{
    t->permission_bytes -= definition_size(&p->base);
    for (size_t i = 0; i < p->n_rules; i++) {
        const struct acl rule = acl_decode(p->rules[i]->acl);
        if (acl_table_contains(existing, &rule) && (owned == NULL || !acl_table_contains(owned, &rule)))
            p->rules[i]->is_explicit = true;
    }
    t->permission_bytes += definition_size(&p->base);
}

const Flotilla__PermissionRecord *permissions_put(struct access_tables *t,
                                                  const Flotilla__PermissionRecord *permission)
{
    permissions_remove(t, permission);
    struct acl_table *owned = owned_rules(t, permission->user);
    Flotilla__PermissionRecord *p = insert_copy(t, permission);
    mark_explicit(t, p, t->acls, owned);
    acl_table_destroy(owned);
    return p;
}

static int compare_name(const void *key, const void *item)
{
    return strcmp(key, item);
}

void permissions_mark_explicit(struct access_tables *t, const Flotilla__AclList *created)
{
    struct acl_table *rules = acl_table_create();
    struct sorted_set users = {0};
    for (size_t i = 0; i < created->n_rules; i++) {
        const struct acl rule = acl_decode(created->rules[i]);
        const char *user = acl_user_of(rule.principal);
        (void)acl_table_add(rules, &rule);
        if (user != NULL && sorted_set_find(&users, user, compare_name) == NULL)
            sorted_set_insert(&users, user, compare_name, (char *)user);
    }
    for (size_t k = 0; k < users.count; k++) {
        Flotilla__PermissionRecord *p;
        for (size_t i = 0; (p = of_user(t, users.items[k], i)) != NULL; i++)
            mark_explicit(t, p, rules, NULL);
    }
    sorted_set_clear(&users, NULL);
    acl_table_destroy(rules);
}

bool permissions_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_permissions; i++) {
        const Flotilla__PermissionRecord *p = snapshot->permissions[i];
        if (check_record(p) != NULL || sorted_set_find(&t->permissions, p, compare_permission) != NULL)
            return false;
        (void)insert_copy(t, p);
    }
    return true;
}
