/* Implements group_owners.h. */
#include "node/service/groups/group_owners.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/pace.h"
#include "node/security/user_tag.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/metadata_view.h"

enum { NAME_COST = 500 }; /* As in env/pace.h. */

static void add_name(struct group_owners *owners, const char *name)
{
    id_map_set(&owners->names, user_tag(name), (void *)name);
}

static void add_user(void *owners, const Flotilla__UserRecord *user)
{
    add_name(owners, user->name);
}

/* The rules of a principal are adjacent, and share its text. */
static void add_principal(void *data, const struct acl *rule)
{
    struct group_owners *owners = data;
    if (rule->principal != owners->last_principal && acl_user_of(rule->principal) != NULL)
        add_name(owners, acl_user_of(rule->principal));
    owners->last_principal = rule->principal;
}

const char *group_owners_find(struct group_owners *owners, const struct service *s, const char *group)
{
    const struct metadata *m = view_metadata(s);
    uint64_t tag = group_creator(s, group);
    if (tag != 0 && owners->names.count == 0) {
        const struct sorted_set *scopes = &acl_table_scopes(metadata_acls(m))->scopes;
        metadata_each_user(m, add_user, owners);
        acl_table_each(metadata_acls(m), NULL, add_principal, owners);
        for (size_t i = 0; i < scopes->count; i++)
            add_name(owners, ((const struct scope *)scopes->items[i])->account);
        pace_charge(s->env, owners->names.count * NAME_COST);
    }
    return id_map_find(&owners->names, tag);
}

void group_owners_close(struct group_owners *owners)
{
    id_map_close(&owners->names);
}
