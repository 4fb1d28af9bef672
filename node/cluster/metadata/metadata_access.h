/* The part of the cluster metadata that controls clients: users, ACLs and quotas. Like the rest of
 * `struct metadata`, it changes only by applying commands. A returned pointer is valid until the next apply
 * or restore. */
#ifndef CLUSTER_METADATA_METADATA_ACCESS_H
#define CLUSTER_METADATA_METADATA_ACCESS_H

#include "node/cluster/metadata/metadata.h"
#include "node/security/acl_table.h"
#include "proto/security/scram.h"

/* Returns a number that increases when a user, an ACL or a quota changes, and when a snapshot is restored. */
uint64_t metadata_access_version(const struct metadata *m);

/* ---- users ---- */

/* A user exists while it has at least one verifier. */
struct user_meta {
    char name[USER_NAME_MAX + 1];
    /* The metadata version that created the user. It distinguishes a user from a deleted one of the same
     * name.
     */
    uint64_t created;
    /* The metadata version in which a verifier was last replaced or removed; at first equal to `created`. */
    uint64_t password_changed;
    /* Indexed by enum scram_mechanism minus 1. The mechanism of an unused entry is 0. */
    struct scram_verifier verifiers[SCRAM_MECHANISMS];
};

const struct user_meta *metadata_user(const struct metadata *m, const char *name); /* NULL if unknown. */
/* Calls `each` for every user, in name order. */
void metadata_each_user(const struct metadata *m, void (*each)(void *data, const struct user_meta *user),
                        void *data);

enum { SALT_SECRET_SIZE = 32 };
/* Returns the cluster's random secret from which the salts of unknown users are derived, so that all nodes
 * report the same salt. Returns NULL until the first user has been created. */
const uint8_t *metadata_salt_secret(const struct metadata *m);

/* ---- ACLs ---- */

const struct acl_table *metadata_acls(const struct metadata *m);

/* ---- quotas ---- */

enum quota_kind { QUOTA_PRODUCE, QUOTA_FETCH, QUOTA_KINDS };

enum quota_scope {
    QUOTA_UNUSED,  /* The quota does not depend on this part of the client's identity. */
    QUOTA_DEFAULT, /* Applies separately to each value that has no more specific quota. */
    QUOTA_NAMED,
};

/* Selects clients by user, by client id, or by both (KIP-55). At least one scope is not QUOTA_UNUSED. A name
 * is NULL unless its scope is QUOTA_NAMED. */
struct quota_entity {
    enum quota_scope user_scope, client_id_scope;
    const char *user, *client_id;
};

struct quota_meta {
    struct quota_entity entity;
    uint64_t bytes_per_s[QUOTA_KINDS]; /* The limit on each node; 0 if it is not set. */
};

/* Calls `each` for every quota, in a deterministic order. */
void metadata_each_quota(const struct metadata *m, void (*each)(void *data, const struct quota_meta *quota),
                         void *data);

#endif
