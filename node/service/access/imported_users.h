/* Administrative calls for what users bring from RabbitMQ: password hashes, and permissions that are kept as
 * notes (node/cluster/metadata/access/notes.h). They follow the contract of access_admin.h. */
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

/* ---- notes ---- */

struct note {
    const char *user; /* Empty for a note of the cluster, which works without access control too. */
    const char *name;
    const char *text; /* If it is empty, a change deletes the note. */
    /* Only in a change. */
    const struct acl *rules;
    size_t rule_count;
    /* Only in a description: true if one of the rules has been deleted since. */
    bool is_modified;
};

/* Replaces a note and its rules atomically. Fails with ERR_NOT_FOUND if the user, or the note to delete, does
 * not exist. */
void admin_set_note(const struct session *session, struct admin_req *req, const struct note *note,
                    admin_cb cb);
/* Describes the notes of a user, or of all users if it is NULL. A user's own notes need no right. */
int admin_describe_notes(const struct session *session, const char *user,
                         void (*each)(void *data, const struct note *note), void *data);
/* Adds the rules that any note owns, and optionally those that one borrows, to `rules`. It needs the right to
 * describe ACLs. */
int admin_collect_note_rules(const struct session *session, bool includes_borrowed, struct acl_table *rules);

#endif
