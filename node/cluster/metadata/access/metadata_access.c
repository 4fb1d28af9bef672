/* Stores the users, ACLs and quotas of the cluster metadata, and implements the lookups. */
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/security/names.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static void quota_destroy(void *item)
{
    struct quota_meta *quota = item;
    free((char *)quota->entity.user);
    free((char *)quota->entity.client_id);
    free(quota);
}

void access_tables_init(struct access_tables *t)
{
    *t = (struct access_tables){.acls = acl_table_create()};
    acl_table_add_builtin_roles(t->acls);
}

void access_tables_close(struct access_tables *t)
{
    sorted_set_clear(&t->users, definition_free);
    sorted_set_clear(&t->keys, free);
    sorted_set_clear(&t->seeded, free);
    sorted_set_clear(&t->quotas, quota_destroy);
    sorted_set_clear(&t->permissions, definition_free);
    acl_table_destroy(t->acls);
    scope_set_close(&t->limited_scopes);
    browser_sessions_close(&t->sessions);
}

uint64_t metadata_access_version(const struct metadata *m)
{
    return m->access->version;
}

/* ---- users ---- */

static int compare_user(const void *name, const void *item)
{
    return strcmp(name, ((const Flotilla__UserRecord *)item)->name);
}

static int compare_key(const void *id, const void *item)
{
    return strcmp(id, ((const struct user_key *)item)->key->id);
}

static int compare_text(const void *text, const void *item)
{
    return strcmp(text, item);
}

static void index_key(struct access_tables *t, const Flotilla__UserRecord *user,
                      const Flotilla__AccessKeyRecord *key)
{
    const struct user_key entry = {user, key};
    sorted_set_insert(&t->keys, key->id, compare_key, memory_dup(&entry, sizeof(entry)));
}

void access_tables_put_user(struct access_tables *t, const Flotilla__UserRecord *user)
{
    Flotilla__UserRecord *former = sorted_set_remove(&t->users, user->name, compare_user);
    for (size_t i = 0; former != NULL && i < former->n_keys; i++)
        free(sorted_set_remove(&t->keys, former->keys[i]->id, compare_key));
    if (user->n_verifiers == 0 && user->imported == NULL) {
        permissions_remove_user(t, user->name);
        acl_table_remove_memberships(t->acls, user->name);
        /* Delegates must not use up the record of deleted names. */
        bool is_in_scope = scope_set_of_member(acl_table_scopes(t->acls), user->name) != NULL;
        if (former != NULL && t->seeded.count < (is_in_scope ? SEEDED_NAMES_MAX / 2u : SEEDED_NAMES_MAX))
            access_tables_mark_seeded(t, user->name);
    } else {
        Flotilla__UserRecord *copy = definition_copy(&user->base);
        sorted_set_insert(&t->users, copy->name, compare_user, copy);
        for (size_t i = 0; i < copy->n_keys; i++)
            index_key(t, copy, copy->keys[i]);
    }
    definition_free(former);
}

bool access_tables_add_key(struct access_tables *t, const char *name, const Flotilla__AccessKeyRecord *key)
{
    struct user_draft d;
    user_draft_init(&d, sorted_set_find(&t->users, name, compare_user));
    if (d.record.n_keys == USER_KEYS_MAX || sorted_set_find(&t->keys, key->id, compare_key) != NULL)
        return false;
    d.keys[d.record.n_keys++] = (Flotilla__AccessKeyRecord *)key;
    access_tables_put_user(t, &d.record);
    return true;
}

void access_tables_replace_key(struct access_tables *t, const char *id, Flotilla__AccessKeyRecord *key)
{
    const struct user_key *found = sorted_set_find(&t->keys, id, compare_key);
    struct user_draft d;
    user_draft_init(&d, found->user);
    d.record.n_keys = 0;
    for (size_t i = 0; i < found->user->n_keys; i++)
        if (d.keys[i] != found->key || key != NULL)
            d.keys[d.record.n_keys++] = d.keys[i] == found->key ? key : d.keys[i];
    access_tables_put_user(t, &d.record);
}

void access_tables_mark_seeded(struct access_tables *t, const char *name)
{
    if (sorted_set_find(&t->seeded, name, compare_text) == NULL)
        sorted_set_insert(&t->seeded, name, compare_text, memory_strdup(name));
}

const Flotilla__UserRecord *metadata_user(const struct metadata *m, const char *name)
{
    return sorted_set_find(&m->access->users, name, compare_user);
}

void metadata_each_user(const struct metadata *m, void (*each)(void *data, const Flotilla__UserRecord *user),
                        void *data)
{
    for (size_t i = 0; i < m->access->users.count; i++)
        each(data, m->access->users.items[i]);
}

size_t metadata_user_count(const struct metadata *m)
{
    return m->access->users.count;
}

const struct user_key *metadata_access_key(const struct metadata *m, const char *id)
{
    return sorted_set_find(&m->access->keys, id, compare_key);
}

bool metadata_user_was_seeded(const struct metadata *m, const char *name)
{
    return sorted_set_find(&m->access->seeded, name, compare_text) != NULL;
}

const uint8_t *metadata_salt_secret(const struct metadata *m)
{
    return m->access->has_salt_secret ? m->access->salt_secret : NULL;
}

/* ---- ACLs ---- */

const struct acl_table *metadata_acls(const struct metadata *m)
{
    return m->access->acls;
}

const char *metadata_account(const struct metadata *m, const char *user)
{
    if (user == NULL)
        return NULL;
    const struct scope *s = scope_set_of_member(acl_table_scopes(m->access->acls), user);
    if (s == NULL)
        s = scope_set_of_member(&m->access->limited_scopes, user);
    return s != NULL ? s->account : user;
}

uint64_t metadata_accounts_digest(const struct metadata *m)
{
    return acl_table_scopes(m->access->acls)->digest + m->access->limited_scopes.digest;
}

/* ---- quotas ---- */

const char *quota_check(const struct quota_entity *entity)
{
    if (entity->user_scope >= QUOTA_SCOPES || entity->client_id_scope >= QUOTA_SCOPES ||
        (entity->user_scope == QUOTA_UNUSED && entity->client_id_scope == QUOTA_UNUSED))
        return "a quota must apply to a user, a client id, or both";
    if (entity->user_scope == QUOTA_NAMED && !access_name_is_valid(entity->user))
        return "the user name must be " NAME_RULE;
    if (entity->client_id_scope == QUOTA_NAMED && !access_name_is_valid(entity->client_id))
        return "the client id must be " NAME_RULE;
    const char *scope = entity->user_scope == QUOTA_NAMED ? scope_of_account(entity->user) : NULL;
    if (scope != NULL && (!scope_is_valid(scope) || entity->client_id_scope != QUOTA_UNUSED))
        return "the quota of a scope has no client id, and the scope must be " SCOPE_RULE;
    return NULL;
}

/* Ignores a name whose scope is not QUOTA_NAMED. */
static int compare_entity(const void *key, const void *item)
{
    const struct quota_entity *a = key, *b = &((const struct quota_meta *)item)->entity;
    int order = (int)a->user_scope - (int)b->user_scope;
    if (order == 0 && a->user_scope == QUOTA_NAMED)
        order = strcmp(a->user, b->user);
    if (order == 0)
        order = (int)a->client_id_scope - (int)b->client_id_scope;
    if (order == 0 && a->client_id_scope == QUOTA_NAMED)
        order = strcmp(a->client_id, b->client_id);
    return order;
}

const struct quota_meta *access_tables_quota(const struct access_tables *t, const struct quota_entity *entity)
{
    return sorted_set_find(&t->quotas, entity, compare_entity);
}

static struct quota_meta *quota_copy(const struct quota_meta *quota)
{
    struct quota_meta *copy = memory_dup(quota, sizeof(*quota));
    struct quota_entity *e = &copy->entity;
    e->user = e->user_scope == QUOTA_NAMED ? memory_strdup(e->user) : NULL;
    e->client_id = e->client_id_scope == QUOTA_NAMED ? memory_strdup(e->client_id) : NULL;
    return copy;
}

uint64_t quota_limit(const struct quota_meta *quota, enum quota_kind kind)
{
    return kind == QUOTA_STORAGE ? quota->storage_bytes : quota->bytes_per_s[kind];
}

void access_tables_put_quota(struct access_tables *t, const struct quota_meta *quota)
{
    const struct quota_entity *entity = &quota->entity;
    struct quota_meta *former = sorted_set_remove(&t->quotas, entity, compare_entity);
    bool has_limit = false;
    for (unsigned kind = 0; kind <= QUOTA_STORAGE; kind++) {
        unsigned *count = &t->quota_counts[kind][entity->user_scope][entity->client_id_scope];
        *count -= former != NULL && quota_limit(former, kind) != 0;
        *count += quota_limit(quota, kind) != 0;
        has_limit = has_limit || quota_limit(quota, kind) != 0;
    }
    t->storage_quota_changes += (former != NULL && former->storage_bytes != 0) != (quota->storage_bytes != 0);
    if (has_limit) {
        struct quota_meta *copy = quota_copy(quota);
        sorted_set_insert(&t->quotas, entity, compare_entity, copy);
        scope_set_add(&t->limited_scopes, scope_of_account(copy->entity.user));
    }
    if (former != NULL) {
        scope_set_remove(&t->limited_scopes, scope_of_account(former->entity.user));
        quota_destroy(former);
    }
}

const struct quota_meta *metadata_quota_for(const struct metadata *m, enum quota_kind kind, const char *user,
                                            const char *client_id)
{
    const struct access_tables *t = m->access;
    if (t->quotas.count == 0)
        return NULL;
    for (unsigned user_scope = QUOTA_SCOPES; user_scope-- > 0;) {
        for (unsigned client_id_scope = QUOTA_SCOPES; client_id_scope-- > 0;) {
            if (t->quota_counts[kind][user_scope][client_id_scope] == 0)
                continue;
            const struct quota_meta *quota =
                access_tables_quota(t, &(struct quota_entity){user_scope, client_id_scope, user, client_id});
            if (quota != NULL && quota_limit(quota, kind) != 0)
                return quota;
        }
    }
    return NULL;
}

const struct quota_meta *metadata_scope_quota(const struct metadata *m, enum quota_kind kind,
                                              const char *user)
{
    const struct scope *s = user != NULL ? scope_set_of_member(&m->access->limited_scopes, user) : NULL;
    if (s == NULL)
        return NULL;
    const struct quota_meta *quota =
        access_tables_quota(m->access, &(struct quota_entity){QUOTA_NAMED, .user = s->account});
    return quota_limit(quota, kind) != 0 ? quota : NULL;
}

bool metadata_has_storage_quotas(const struct metadata *m)
{
    const unsigned(*counts)[QUOTA_SCOPES] = m->access->quota_counts[QUOTA_STORAGE];
    return counts[QUOTA_DEFAULT][QUOTA_UNUSED] + counts[QUOTA_NAMED][QUOTA_UNUSED] > 0;
}

uint64_t metadata_storage_quota_changes(const struct metadata *m)
{
    return m->access->storage_quota_changes;
}

uint64_t metadata_storage_quota(const struct metadata *m, const char *user)
{
    const struct quota_meta *quota = user != NULL ? metadata_quota_for(m, QUOTA_STORAGE, user, "") : NULL;
    if (quota == NULL)
        quota = metadata_scope_quota(m, QUOTA_STORAGE, user);
    return quota != NULL ? quota->storage_bytes : 0;
}

const char *metadata_topic_owner(const struct metadata *m, const struct topic_meta *topic)
{
    return topic->queue_id != 0 ? metadata_queue_by_id(m, topic->queue_id)->user : topic->owner;
}

void metadata_each_quota(const struct metadata *m, void (*each)(void *data, const struct quota_meta *quota),
                         void *data)
{
    for (size_t i = 0; i < m->access->quotas.count; i++)
        each(data, m->access->quotas.items[i]);
}

void metadata_each_quota_of(const struct metadata *m, const struct quota_entity *entity,
                            void (*each)(void *data, const struct quota_meta *quota), void *data)
{
    const struct sorted_set *quotas = &m->access->quotas;
    for (size_t i = sorted_set_position(quotas, entity, compare_entity); i < quotas->count; i++) {
        struct quota_meta compared = *(const struct quota_meta *)quotas->items[i];
        if (entity->client_id_scope == QUOTA_UNUSED)
            compared.entity.client_id_scope = QUOTA_UNUSED;
        if (compare_entity(entity, &compared) != 0)
            return;
        each(data, quotas->items[i]);
    }
}

size_t metadata_quota_count(const struct metadata *m)
{
    return m->access->quotas.count;
}
