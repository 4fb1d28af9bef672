/* The part of the cluster metadata that controls clients: users, ACLs and quotas. Like the rest of
 * `struct metadata`, it changes only by applying commands. A returned pointer is valid until the next apply
 * or restore. */
#ifndef CLUSTER_METADATA_ACCESS_METADATA_ACCESS_H
#define CLUSTER_METADATA_ACCESS_METADATA_ACCESS_H

#include "node/cluster/metadata/metadata.h"
#include "node/security/acl_table.h"
#include "proto/security/access_key.h"
#include "proto/security/imported_password.h"

/* Limits on the tables. Together they keep this part of a snapshot below 25 MiB. Applying a command checks
 * them, so a different value changes the format. */
enum {
    SEEDED_NAMES_MAX = 10000, /* Beyond this, the names of deleted users are not recorded. */
    USER_KEYS_MAX = 4,
};

/* Returns a number that increases when a user, an ACL or a quota changes, at a logout, and when a snapshot is
 * restored. */
uint64_t metadata_access_version(const struct metadata *m);

/* ---- users ---- */

/* These two return a copy, which is zeroed if the user lacks the credential. */
struct scram_verifier user_verifier(const Flotilla__UserRecord *user, enum scram_mechanism mechanism);
struct imported_password user_imported(const Flotilla__UserRecord *user);

const Flotilla__UserRecord *metadata_user(const struct metadata *m, const char *name); /* NULL if unknown. */
/* Calls `each` for every user, in name order. */
void metadata_each_user(const struct metadata *m, void (*each)(void *data, const Flotilla__UserRecord *user),
                        void *data);
size_t metadata_user_count(const struct metadata *m);

struct user_key {
    const Flotilla__UserRecord *user;
    const Flotilla__AccessKeyRecord *key;
};
const struct user_key *metadata_access_key(const struct metadata *m, const char *id); /* NULL if unknown. */

/* Returns true if a node has ever proposed this name as an initial user, or if a user of this name has been
 * deleted. Such a name is never seeded again. */
bool metadata_user_was_seeded(const struct metadata *m, const char *name);

enum { SALT_SECRET_SIZE = 32 };
/* Returns the cluster's random secret from which the salts of unknown users are derived, so that all nodes
 * report the same salt. Returns NULL until the first user has been created or a node with access
 * control has started. */
const uint8_t *metadata_salt_secret(const struct metadata *m);
/* Returns true if the controller must add a new secret to `change`. */
bool metadata_needs_salt_secret(const struct metadata *m, const Flotilla__MetadataCommand *change);

/* ---- ACLs ---- */

const struct acl_table *metadata_acls(const struct metadata *m);

/* Returns the name under which a user's fair shares count: the account of its scope, or else `user` itself,
 * which may be NULL. */
const char *metadata_account(const struct metadata *m, const char *user);
/* Returns a number that changes whenever one of those results does. */
uint64_t metadata_accounts_digest(const struct metadata *m);

/* ---- permissions (permissions.h) ---- */

/* The values are stored in the metadata log. Restrictions sort before the rights that they restrict. */
enum permission_kind {
    PERMISSION_TOPIC = 0, /* Has vhost, exchange, write and read. */
    PERMISSION_TAGS = 1,  /* Has tags. */
    PERMISSION_VHOST = 2, /* Has vhost, configure, write and read. */
    PERMISSION_KINDS
};

/* The names that the kind lacks must be empty. Returns NULL if there is no such permission. */
const Flotilla__PermissionRecord *metadata_permission(const struct metadata *m, const char *user,
                                                      enum permission_kind kind, const char *vhost,
                                                      const char *exchange);
/* Indexes the permissions of a user, or of all if it is NULL, in key order. Returns NULL after the last. */
const Flotilla__PermissionRecord *metadata_permission_at(const struct metadata *m, const char *user,
                                                         size_t index);
bool metadata_user_has_tag(const struct metadata *m, const char *user, const char *tag);
/* Adds the rules that the permission owns, and optionally its other ones, to `rules`. */
void permission_add_rules(const Flotilla__PermissionRecord *permission, bool includes_explicit,
                          struct acl_table *rules);

/* ---- quotas ---- */

/* QUOTA_KINDS counts the rates. QUOTA_STORAGE is only for metadata_quota_for. */
enum quota_kind { QUOTA_PRODUCE, QUOTA_FETCH, QUOTA_KINDS, QUOTA_STORAGE = QUOTA_KINDS };

/* Ordered from the least to the most specific. The values are stored in the metadata log. */
enum quota_scope {
    QUOTA_UNUSED = 0,  /* The quota does not depend on this part of the client's identity. */
    QUOTA_DEFAULT = 1, /* Applies separately to each value that has no more specific quota. */
    QUOTA_NAMED = 2,
};
#define QUOTA_SCOPES (QUOTA_NAMED + 1u)

/* Selects clients by user, by client id, or by both (KIP-55). At least one scope is not QUOTA_UNUSED. A name
 * is NULL unless its scope is QUOTA_NAMED. */
struct quota_entity {
    enum quota_scope user_scope, client_id_scope;
    const char *user, *client_id;
};

struct quota_meta {
    struct quota_entity entity;
    uint64_t bytes_per_s[QUOTA_KINDS]; /* The limit on each node; 0 if it is not set. */
    uint64_t storage_bytes; /* The limit in the whole cluster, or 0. It does not depend on a client id. */
};

/* Returns NULL if the entity is valid, and otherwise a constant text that states the fault. */
const char *quota_check(const struct quota_entity *entity);
/* Returns the most specific quota that limits this kind of traffic for a client, or NULL. As in Kafka, the
 * user scope takes precedence over the client id scope. */
const struct quota_meta *metadata_quota_for(const struct metadata *m, enum quota_kind kind, const char *user,
                                            const char *client_id);
/* Returns the quota that limits all users of the user's scope together, or NULL. */
const struct quota_meta *metadata_scope_quota(const struct metadata *m, enum quota_kind kind,
                                              const char *user);
bool metadata_has_storage_quotas(const struct metadata *m);
/* Counts the storage quotas that were added or removed, since this node has loaded its last snapshot. */
uint64_t metadata_storage_quota_changes(const struct metadata *m);
/* Returns the limit on the disk space of the user's topics and queues, or 0 if there is none or `user` is
 * NULL. */
uint64_t metadata_storage_quota(const struct metadata *m, const char *user);
/* Returns the user whose storage quota applies to a topic, which may be private, or NULL. */
const char *metadata_topic_owner(const struct metadata *m, const struct topic_meta *topic);
size_t metadata_quota_count(const struct metadata *m);
/* Calls `each` for every quota, in a deterministic order. */
void metadata_each_quota(const struct metadata *m, void (*each)(void *data, const struct quota_meta *quota),
                         void *data);
/* Does so only for the quotas with the user part of `entity`, and with its client id part if it has one. */
void metadata_each_quota_of(const struct metadata *m, const struct quota_entity *entity,
                            void (*each)(void *data, const struct quota_meta *quota), void *data);

#endif
