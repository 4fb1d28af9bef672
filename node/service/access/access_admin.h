/* Administrative calls for users, ACLs and quotas. The changes follow the contract of admin/admin.h,
 * including `validate_only`. Each call checks the session's rights, and each change is written to the audit
 * log.
 *
 * A session without the right on the cluster may act as a delegate (authority.h), and then sees only its
 * scopes.
 *
 * With access-control off, the calls for users and ACLs fail with ERR_SECURITY_DISABLED. Quotas always work.
 * A denial takes precedence over that error. Every call fails with ERR_NOT_READY until access_is_ready.
 *
 * A successful change is in effect on every live node, unless the request's `error` names some that are
 * late. A change takes effect at most once, even if it is forwarded again after a lost response. It fails
 * with ERR_TOO_LARGE at a limit of metadata_access.h. The arguments and the session are not used after the
 * submitting call returns. */
#ifndef SERVICE_ACCESS_ACCESS_ADMIN_H
#define SERVICE_ACCESS_ACCESS_ADMIN_H

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/service/admin/admin.h"

/* The describing calls return 0 or an error, and call `each` before they return. Its arguments are valid only
 * during the callback. */

/* ---- users ---- */

struct credential_change {
    enum scram_mechanism mechanism;
    bool remove; /* If true, the remaining fields are ignored. */
    uint32_t iterations;
    const uint8_t *salt, *salted_password; /* Computed by the client, or by admin_set_password. */
    size_t salt_size, salted_password_size;
};

enum user_condition { USER_ANY, USER_MUST_BE_NEW, USER_MUST_EXIST };

/* Applies the changes to one user atomically; each mechanism may occur once. Removing the last credential
 * deletes the user. Fails with ERR_INVALID_CREDENTIAL (name, iterations or sizes), ERR_UNSUPPORTED_MECHANISM,
 * ERR_EXISTS (a repeated mechanism, or USER_MUST_BE_NEW), or ERR_NOT_FOUND (a missing user or credential).
 *
 * Deleting the last super user that has a password fails with ERR_INVALID_ARGUMENT. */
void admin_alter_user(const struct session *session, struct admin_req *req, const char *name,
                      enum user_condition condition, const struct credential_change *changes, size_t count,
                      admin_cb cb);

struct password_change {
    const char *user, *password;
    enum user_condition condition;
    uint32_t iterations;                         /* At most SCRAM_ITERATIONS_MAX. */
    const struct credential_change *credentials; /* Salted by the client. Used if `password` is NULL. */
    size_t credential_count;
    int64_t
        length; /* Of the password behind `credentials`, in characters; -1 if the client has not stated it. */
};
/* Calls admin_alter_user with credentials for all mechanisms, or with the given ones. A mechanism that gets
 * none is removed, because it would still accept the old password. Unlike in the other calls, the session and
 * the strings must stay valid until the callback. Fails with ERR_INVALID_CREDENTIAL below
 * min-password-length. */
void admin_set_password(const struct session *session, struct admin_req *req,
                        const struct password_change *change, admin_cb cb);

/* The part of that call that reports and audits a short password. */
void admin_reject_password(const struct session *session, struct admin_req *req,
                           const struct password_change *change, admin_cb cb);

struct password_verdict {
    bool matches; /* True if each of the user's verifiers derives from one of the credentials. */
    /* The salts and iterations with which to compute the credentials. A mechanism is 0 if it is not set, and
     * the keys are zero. */
    struct scram_verifier salts[SCRAM_MECHANISMS];
};
/* Compares salted passwords with the stored ones. It needs the right to replace them, because it could be
 * used to guess them. Returns 0, ERR_CLUSTER_DENIED or ERR_NOT_FOUND. */
int admin_check_password(const struct session *session, const char *name,
                         const struct credential_change *credentials, size_t count,
                         struct password_verdict *verdict);
/* Deletes a user with all credentials and access keys. The user's ACLs and quotas remain. */
void admin_delete_user(const struct session *session, struct admin_req *req, const char *name, admin_cb cb);

/* Gives an existing user an access key, or deletes the key if `secret` is NULL. Adding the same key again
 * succeeds. Fails with ERR_INVALID_CREDENTIAL (format of a new key), ERR_INVALID_ARGUMENT (of an id to
 * delete), ERR_NOT_FOUND (user or key), or ERR_EXISTS. */
void admin_alter_access_key(const struct session *session, struct admin_req *req, const char *user,
                            const char *id, const char *secret, admin_cb cb);

struct user_view {
    const char *name;
    bool is_super_user;
    uint32_t iterations[SCRAM_MECHANISMS]; /* Indexed by enum scram_mechanism minus 1; 0 if not set. */
    enum password_algorithm imported;      /* That of its imported password while it has no other, or 0. */
    struct {
        const char *id;
        int64_t created_ms;
    } keys[USER_KEYS_MAX];
    unsigned key_count;
};
/* Reports the named user, or all users if `name` is NULL. Returns ERR_NOT_FOUND for an unknown name. */
int admin_describe_users(const struct session *session, const char *name,
                         void (*each)(void *data, const struct user_view *user), void *data);

/* ---- ACLs ---- */

/* Limit on the rules that one call creates or deletes. The audit log can buffer about this many events. */
enum { ACLS_PER_CHANGE_MAX = 5000 };

/* Returns 0 if `rule` can be created, or ERR_INVALID_ARGUMENT and a message. */
int admin_check_acl(const struct acl *rule, struct error *error);
/* Creates the rules atomically. A rule that exists already is not an error; an invalid one fails the call. */
void admin_create_acls(const struct session *session, struct admin_req *req, const struct acl *rules,
                       size_t count, admin_cb cb);
/* Deletes the rules that `filter` selects in this node's metadata when the call starts. After success, and
 * just before `cb`, `deleted` is called for each of them. Fails with ERR_NOT_READY while the node knows that
 * its metadata may be outdated. */
void admin_delete_acls(const struct session *session, struct admin_req *req, const struct acl *filter,
                       void (*deleted)(struct admin_req *req, const struct acl *rule), admin_cb cb);
/* The rules stay valid until the caller returns to the event loop. */
int admin_describe_acls(const struct session *session, const struct acl *filter,
                        void (*each)(void *data, const struct acl *rule), void *data);

/* ---- quotas ---- */

struct quota_change {
    bool changes[QUOTA_KINDS];
    uint64_t bytes_per_s[QUOTA_KINDS]; /* 0 removes the limit. */
    bool changes_storage;
    uint64_t storage_bytes;
};
void admin_alter_quota(const struct session *session, struct admin_req *req,
                       const struct quota_entity *entity, const struct quota_change *change, admin_cb cb);
/* Charges a topic or a queue to the storage quota of `user`, or of no user if that is empty. The other one is
 * NULL. */
void admin_assign_owner(const struct session *session, struct admin_req *req, const char *topic,
                        const char *vhost, const char *queue, const char *user, admin_cb cb);
/* `selected` is NULL for all quotas, or selects as in metadata_each_quota_of. */
int admin_describe_quotas(const struct session *session, const struct quota_entity *selected,
                          void (*each)(void *data, const struct quota_meta *quota), void *data);
/* Describes the quotas that name the session's user or the default user, which needs no right. */
int admin_describe_own_quotas(const struct session *session,
                              void (*each)(void *data, const struct quota_meta *quota), void *data);

#endif
