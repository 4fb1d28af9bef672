/* The private data structures behind metadata_access.h. They are shared by metadata_access.c (storage and
 * lookups), access_apply.c (the commands) and access_snapshot.c. */
#ifndef CLUSTER_METADATA_ACCESS_ACCESS_TABLES_H
#define CLUSTER_METADATA_ACCESS_ACCESS_TABLES_H

#include "node/base/sorted_set.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/metadata/access/browser_sessions.h"
#include "node/cluster/metadata/metadata_tables.h"

enum { RECENT_CHANGES_MAX = 1024 };

struct access_tables {
    uint64_t version;         /* See metadata_access_version. It is local to the node. */
    struct sorted_set users;  /* Of Flotilla__UserRecord, by name. */
    struct sorted_set keys;   /* Of struct user_key, by id. It is an index into `users`. */
    struct sorted_set seeded; /* Of strings; see metadata_user_was_seeded. */
    struct acl_table *acls;
    struct sorted_set permissions; /* Of Flotilla__PermissionRecord, by key. */
    size_t permission_bytes;
    struct sorted_set quotas; /* Of struct quota_meta, by entity. */
    /* The number of quotas that limit a kind of traffic, indexed by the kind, the user scope and the client
     * id scope. A lookup skips the combinations that are not in use. */
    unsigned quota_counts[QUOTA_STORAGE + 1][QUOTA_SCOPES][QUOTA_SCOPES];
    uint64_t storage_quota_changes;  /* See metadata_storage_quota_changes. */
    struct scope_set limited_scopes; /* Those with a quota, which outlasts their delegation. */
    struct browser_sessions sessions;
    bool has_salt_secret;
    uint8_t salt_secret[SALT_SECRET_SIZE];
    /* The ids of the last applied changes, from oldest to newest. A node sends a change again if the response
     * is lost. The copy must not fail because of the original's effect, nor undo a later change. */
    uint64_t recent_changes[RECENT_CHANGES_MAX];
    size_t recent_change_count;
};

void access_tables_init(struct access_tables *t);
void access_tables_close(struct access_tables *t);

uint64_t quota_limit(const struct quota_meta *quota, enum quota_kind kind);

/* The arguments of these functions must be valid. */

/* Stores a copy of a user, which may point into the former record. A user without credentials is deleted. No
 * other user may have one of its keys. */
void access_tables_put_user(struct access_tables *t, const Flotilla__UserRecord *user);
/* Adds a key to an existing user. Returns false if the id is in use or the user has USER_KEYS_MAX keys. */
bool access_tables_add_key(struct access_tables *t, const char *name, const Flotilla__AccessKeyRecord *key);
/* Replaces an existing key, or removes it if `key` is NULL. */
void access_tables_replace_key(struct access_tables *t, const char *id, Flotilla__AccessKeyRecord *key);
void access_tables_mark_seeded(struct access_tables *t, const char *name);
const struct quota_meta *access_tables_quota(const struct access_tables *t,
                                             const struct quota_entity *entity);
/* Adds or replaces a quota. A quota without a limit is deleted. */
void access_tables_put_quota(struct access_tables *t, const struct quota_meta *quota);

/* Returns true if the change with this id is among the most recent ones. */
bool access_was_applied(const struct access_tables *t, uint64_t id);
void access_remember(struct access_tables *t, uint64_t id);

/* Storage for the AccessSnapshot of the tables while it is packed. It points into the tables. */
struct access_pack {
    Flotilla__AccessSnapshot snapshot;
    Flotilla__AclRecord *acls;
    Flotilla__QuotaRecord *quotas;
};
void access_pack_init(struct access_pack *pack, const struct access_tables *t);
void access_pack_close(struct access_pack *pack);
/* Fills empty tables from a snapshot. Returns 0 or ERR_CORRUPT. */
int access_tables_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot);

/* ---- access_apply.c ---- */

command_check_fn command_check_alter_user, command_check_seed_users, command_check_alter_key,
    command_check_create_acls, command_check_delete_acls, command_check_set_permission,
    command_check_delete_permission, command_check_alter_quota, command_check_assign_owner;
command_apply_fn command_alter_user, command_seed_users, command_log_out, command_alter_key,
    command_create_acls, command_delete_acls, command_set_permission, command_delete_permission,
    command_alter_quota, command_assign_owner;

#endif
