/* Encodes and decodes the users, ACLs and quotas in a metadata snapshot. Decoding validates each record, but
 * does not apply the limits on the size of the tables, which only restrict changes. */
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/access/permissions.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static void pack_acl(void *data, const struct acl *rule)
{
    struct access_pack *pack = data;
    size_t i = pack->snapshot.n_acls++;
    pack->acls[i] = acl_encode(rule);
    pack->snapshot.acls[i] = &pack->acls[i];
}

void access_pack_init(struct access_pack *pack, const struct access_tables *t)
{
    *pack = (struct access_pack){.snapshot = FLOTILLA__ACCESS_SNAPSHOT__INIT};
    Flotilla__AccessSnapshot *snapshot = &pack->snapshot;

    snapshot->users = (Flotilla__UserRecord **)t->users.items;
    snapshot->n_users = t->users.count;
    snapshot->seeded_users = (char **)t->seeded.items;
    snapshot->n_seeded_users = t->seeded.count;
    snapshot->permissions = (Flotilla__PermissionRecord **)t->permissions.items;
    snapshot->n_permissions = t->permissions.count;
    if (t->has_salt_secret)
        snapshot->salt_secret = (ProtobufCBinaryData){SALT_SECRET_SIZE, (uint8_t *)t->salt_secret};

    pack->acls = memory_alloc((acl_table_count(t->acls) + 1) * sizeof(*pack->acls));
    snapshot->acls = memory_alloc((acl_table_count(t->acls) + 1) * sizeof(*snapshot->acls));
    acl_table_each(t->acls, NULL, pack_acl, pack);

    pack->quotas = memory_alloc((t->quotas.count + 1) * sizeof(*pack->quotas));
    snapshot->quotas = memory_alloc((t->quotas.count + 1) * sizeof(*snapshot->quotas));
    snapshot->n_quotas = t->quotas.count;
    for (size_t i = 0; i < t->quotas.count; i++) {
        pack->quotas[i] = quota_encode(t->quotas.items[i]);
        snapshot->quotas[i] = &pack->quotas[i];
    }

    browser_sessions_pack(&t->sessions, snapshot);
    snapshot->recent_changes = (uint64_t *)t->recent_changes;
    snapshot->n_recent_changes = t->recent_change_count;
}

void access_pack_close(struct access_pack *pack)
{
    browser_sessions_pack_close(&pack->snapshot);
    free(pack->acls);
    free(pack->snapshot.acls);
    free(pack->quotas);
    free(pack->snapshot.quotas);
}

/* The keys are added one by one, which detects a repeated id. */
static bool restore_user(struct access_tables *t, const Flotilla__UserRecord *user)
{
    Flotilla__UserRecord keyless = *user;
    keyless.n_keys = 0;
    access_tables_put_user(t, &keyless);
    for (size_t i = 0; i < user->n_keys; i++)
        if (!access_tables_add_key(t, user->name, user->keys[i]))
            return false;
    return true;
}

static bool restore_users(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_users; i++)
        if (!user_record_is_valid(snapshot->users[i]) || !restore_user(t, snapshot->users[i]))
            return false;
    for (size_t i = 0; i < snapshot->n_seeded_users; i++)
        access_tables_mark_seeded(t, snapshot->seeded_users[i]);
    t->has_salt_secret = snapshot->salt_secret.len == SALT_SECRET_SIZE;
    if (t->has_salt_secret)
        memcpy(t->salt_secret, snapshot->salt_secret.data, SALT_SECRET_SIZE);
    return t->has_salt_secret || (snapshot->salt_secret.len == 0 && snapshot->n_users == 0);
}

int access_tables_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot)
{
    if (!restore_users(t, snapshot) || !permissions_restore(t, snapshot) ||
        !browser_sessions_restore(&t->sessions, snapshot) || snapshot->n_recent_changes > RECENT_CHANGES_MAX)
        return ERR_CORRUPT;
    for (size_t i = 0; i < snapshot->n_acls; i++) {
        const struct acl rule = acl_decode(snapshot->acls[i]);
        if (acl_check(&rule) != NULL || !acl_table_add(t->acls, &rule))
            return ERR_CORRUPT;
    }
    for (size_t i = 0; i < snapshot->n_quotas; i++) {
        const struct quota_meta quota = quota_decode(snapshot->quotas[i]);
        if (quota_check(&quota.entity) != NULL)
            return ERR_CORRUPT;
        access_tables_put_quota(t, &quota);
    }
    for (size_t i = 0; i < snapshot->n_recent_changes; i++)
        t->recent_changes[t->recent_change_count++] = snapshot->recent_changes[i];
    return 0;
}
