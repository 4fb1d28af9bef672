/* The author of a definition is the client that has set it up, such as a binding or a webhook. The metadata
 * stores it, so that its rights can be checked for as long as the definition has an effect (decision 56). */
#ifndef SESSION_AUTHOR_H
#define SESSION_AUTHOR_H

#include "node/session/session.h"

/* Fills and returns `record`, which then points into the session. Returns NULL for the node itself, and for a
 * client that has not logged in. */
Flotilla__Author *author_of(const struct session *session, Flotilla__Author *record);
/* Starts a session with the present rights of the author's name. For NULL, it has not logged in. */
void session_init_author(struct session *session, struct sessions *sessions, const Flotilla__Author *author);
/* Returns true if access control is enforced and the user has been deleted, even if its name exists again.
 * The ACLs of a name outlast its user. Returns false for NULL. */
bool author_is_deleted(const struct sessions *s, const Flotilla__Author *author);
/* Returns true if the client could grant itself any right. Unlike for session_is_admin, an operator cannot.
 */
bool author_is_administrator(const struct session *session);

#endif
