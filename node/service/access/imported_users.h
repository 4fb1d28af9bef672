/* Administrative calls for what users bring from RabbitMQ: password hashes, and permissions
 * (node/cluster/metadata/access/permissions.h). They follow the contract of access_admin.h. */
#ifndef SERVICE_ACCESS_IMPORTED_USERS_H
#define SERVICE_ACCESS_IMPORTED_USERS_H

#include "node/service/access/access_admin.h"

/* ---- passwords ---- */

/* Replaces all credentials of a user, like admin_set_password. The session and `user` must stay valid until
 * the callback. */
void admin_import_password(const struct session *session, struct admin_req *req, const char *user,
                           enum user_condition condition, const struct password_hash *hash, admin_cb cb);
/* The second half of that call, after the hash has been salted. */
void admin_store_imported(const struct session *session, struct admin_req *req, const char *user,
                          enum user_condition condition, const struct imported_password *imported,
                          admin_cb cb);
/* Has no effect if logins no longer use the imported password. */
password_converter admin_convert_imported;
/* Copies the password that was last imported for a user. It needs the right to replace it, because it could
 * be used to guess it. Returns 0, ERR_CLUSTER_DENIED or ERR_NOT_FOUND. */
int admin_read_imported(const struct session *session, const char *user, struct imported_password *imported);

/* ---- permissions ---- */

/* Replaces a permission and its ACLs atomically, or deletes both if `rules` is NULL. `detail` is for the
 * audit log. Fails with ERR_NOT_FOUND if the user, or the permission to delete, does not exist. */
void admin_set_permission(const struct session *session, struct admin_req *req,
                          const Flotilla__PermissionRecord *permission, const struct acl_table *rules,
                          const char *detail, admin_cb cb);
/* Describes the permissions of a user, or of all users if it is NULL. A user's own ones need no right.
 * `is_modified` is true if one of the rules has been deleted since. */
int admin_describe_permissions(const struct session *session, const char *user,
                               void (*each)(void *data, const Flotilla__PermissionRecord *permission,
                                            bool is_modified),
                               void *data);
/* Adds the rules that permissions own to `rules`. It needs the right to describe ACLs. */
int admin_collect_permission_rules(const struct session *session, struct acl_table *rules);

/* Copies all permissions, so that a worker can read them. It needs the right to describe ACLs. The caller
 * closes the copies with permission_copies_close. */
int admin_copy_permissions(const struct session *session, struct bytes *copies);
/* Adds all rules of the selected permissions to `rules`, including those that also exist explicitly. */
void permission_copies_add_rules(const struct bytes *copies,
                                 bool (*selects)(const void *data, const Flotilla__PermissionRecord *p),
                                 const void *data, struct acl_table *rules);
void permission_copies_close(struct bytes *copies);

#endif
