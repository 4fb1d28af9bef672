/* Postpones the logins of applications whose ACLs a restore or a promotion has yet to bring, because clients
 * retry a postponed login, but not a denial. */
#ifndef SESSION_LOGIN_PENDING_RIGHTS_H
#define SESSION_LOGIN_PENDING_RIGHTS_H

#include "node/session/session.h"

#define LOGIN_AWAITS_RIGHTS_REASON "the user's rights have yet to arrive with a restore or a promotion"

/* Returns true if the login of `user`, whose credentials are proven, must fail with ERR_NOT_READY. That
 * excludes the cluster's stored users, and operators, who may describe the cluster. login_admit returns that
 * error too, for such a user's certificate. */
bool login_awaits_rights(const struct session *session, const char *user, const char *roles);

#endif
