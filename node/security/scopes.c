/* Validates scopes, and finds the scope of a name; see scopes.h. */
#include "node/security/scopes.h"
#include "node/security/acl_table.h"
#include "node/security/names.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { PREFIX_SIZE = sizeof(ACL_SCOPE_PREFIX) - 1 };

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool scope_is_valid(const char *scope)
{
    if (!access_name_is_valid(scope) || PREFIX_SIZE + strlen(scope) > USER_NAME_MAX)
        return false;
    return scope[0] == '@' ? strchr(scope, '/') == scope + strlen(scope) - 1 : strpbrk(scope, "*@") == NULL;
}

const char *scope_of_account(const char *account)
{
    return account != NULL && starts_with(account, ACL_SCOPE_PREFIX) ? account + PREFIX_SIZE : NULL;
}

static int compare_scope(const void *name, const void *item)
{
    return strcmp(name, ((const struct scope *)item)->name);
}

void scope_set_add(struct scope_set *set, const char *name)
{
    if (!scope_is_valid(name))
        return;
    struct scope *s = sorted_set_find(&set->scopes, name, compare_scope);
    if (s == NULL) {
        s = memory_zalloc(sizeof(*s) + PREFIX_SIZE + strlen(name) + 1);
        s->name = strcpy(stpcpy(s->account, ACL_SCOPE_PREFIX), name);
        sorted_set_insert(&set->scopes, name, compare_scope, s);
        set->digest += user_tag(name);
    }
    s->references++;
}

void scope_set_remove(struct scope_set *set, const char *name)
{
    struct scope *s = name != NULL ? sorted_set_find(&set->scopes, name, compare_scope) : NULL;
    if (s == NULL || --s->references > 0)
        return;
    set->digest -= user_tag(name);
    free(sorted_set_remove(&set->scopes, name, compare_scope));
}

void scope_set_close(struct scope_set *set)
{
    sorted_set_clear(&set->scopes, free);
}

const struct scope *scope_set_find(const struct scope_set *set, const char *name)
{
    return sorted_set_find(&set->scopes, name, compare_scope);
}

/* Treats a scope as equal to every name that begins with it. */
static int compare_prefix(const void *name, const void *item)
{
    const struct scope *s = item;
    return strncmp(name, s->name, strlen(s->name));
}

const struct scope *scope_set_of_member(const struct scope_set *set, const char *user_or_role)
{
    char vhost[ACL_SCOPED_NAME_SIZE];
    if (set->scopes.count == 0 || scope_of_account(user_or_role) != NULL ||
        strcmp(user_or_role, ANONYMOUS_USER) == 0)
        return NULL;
    const char *at = strchr(user_or_role, '@');
    if (at == NULL)
        return sorted_set_find(&set->scopes, user_or_role, compare_prefix);
    acl_vhost_prefix(at + 1, vhost);
    return at[1] != '\0' ? scope_set_find(set, vhost) : NULL;
}

const struct scope *scope_set_of_resource(const struct scope_set *set, enum acl_resource resource,
                                          const char *name)
{
    bool is_in_vhost = acl_resource_is_scoped(resource);
    if (resource == ACL_ROLE)
        return scope_set_of_member(set, name);
    if (resource == ACL_CLUSTER || resource == ACL_SCOPE || strcmp(name, ACL_WILDCARD) == 0 ||
        (name[0] == '@' && !is_in_vhost))
        return NULL;
    const struct scope *s = sorted_set_find(&set->scopes, name, compare_prefix);
    return s == NULL && is_in_vhost && name[0] != '@' ? scope_set_find(set, ACL_DEFAULT_VHOST_PREFIX) : s;
}

const struct scope *scope_set_overlap(const struct scope_set *set, const char *name)
{
    size_t at = sorted_set_position(&set->scopes, name, compare_prefix);
    const struct scope *s = at < set->scopes.count ? set->scopes.items[at] : NULL;
    return s != NULL && starts_with(s->name, name) != starts_with(name, s->name) ? s : NULL;
}
