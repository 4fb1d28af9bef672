/* The state that authentication, authorization and quotas share: the node's view of users, ACLs and quotas,
 * and the notification of changes to it. */
#ifndef SESSION_ACCESS_H
#define SESSION_ACCESS_H

#include "node/security/audit.h"
#include "node/session/sessions.h"

/* Returns true once this process has applied all metadata that was committed when it started. Before that,
 * its users and ACLs may be missing or outdated, so no login may succeed and no ACL may allow anything. The
 * node also waits until its initial users are seeded.
 *
 * The result never becomes false again. A node that is cut off from the majority keeps deciding by the users
 * and ACLs that it last received. */
bool access_is_ready(const struct sessions *s);

/* Is notified after a user, an ACL or a quota has changed, and when access_is_ready becomes true. */
struct access_observer {
    void (*changed)(struct access_observer *observer); /* May remove this observer or any other. */
    struct list node;                                  /* Private. */
};
/* The observer must stay in place until it is removed. */
void access_add_observer(struct sessions *s, struct access_observer *observer);
void access_remove_observer(struct access_observer *observer);
/* Notifies all observers. The owner of the sessions calls this. */
void access_changed(struct sessions *s);

/* Writes `event` to the audit log, with the session's address, frontend, listener and client id. If
 * `event.user` is NULL, it is the session's user. Returns false if the event was not recorded. */
bool access_audit(const struct session *session, struct audit_event event);

enum { AUDITED_DETAIL_SIZE = 512 };

/* An administrative change whose outcome is not known yet. It may outlive its session. */
struct audited_change;
/* The arguments become the fields of struct audit_event. `operation` and `resource` must be static, and the
 * others are copied. Returns NULL if the node keeps no audit log. */
struct audited_change *access_change_begin(const struct session *session, const char *operation,
                                           const char *resource, const char *name, const char *detail);
/* Writes the outcome to the audit log and frees `change`. Accepts NULL. */
void access_change_end(struct audited_change *change, int status);

#endif
