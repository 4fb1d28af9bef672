/* Browser sessions: a login that many HTTP requests share through a signed token, so that the browser need
 * not keep the credential (docs/decisions/0063-the-console.md). login_with_session accepts the token.
 *
 * Invariants:
 * - Only a password or a token of the issuer starts a session, so a session cannot extend itself.
 * - A session ends no later than the login that started it would have, and when its password changes.
 * - Starting a session stores nothing, and therefore works without a majority. */
#ifndef SESSION_LOGIN_BROWSER_SESSION_H
#define SESSION_LOGIN_BROWSER_SESSION_H

#include "node/cluster/common/cluster_op.h"
#include "node/env/async.h"
#include "node/session/host_limits.h"
#include "node/session/login/login.h"

enum {
    BROWSER_SESSION_MAX_MS = 12 * 60 * 60 * 1000,
    /* A logout is a change of the metadata that needs no right, so the limits `logouts` and
     * `user_logouts` apply to those of this period. */
    LOGOUT_WINDOW_MS = 10 * 1000,
};

/* Returns a number that is the same on all nodes of this cluster and differs in other clusters, or 0 until
 * the node can check sessions. */
uint64_t browser_session_realm(const struct sessions *s);

/* Starts a session for an admitted login. Returns 0, ERR_SECURITY_DISABLED, or ERR_LOGIN_REQUIRED if the
 * login has not used a password or a token. */
int browser_session_start(const struct login *l, char token[SESSION_TOKEN_SIZE], uint64_t *lifetime_ms);
/* Returns true if the login has used a session's token. */
bool browser_session_is_used(const struct login *l);

struct browser_logout {
    ASYNC_HEADER;

    void (*cb)(struct browser_logout *logout, int status); /* Set by the caller. */

    /* Private. */
    struct cluster_op op;
    const struct login *login;
};
/* Ends the session that `l` has used, on all nodes. Returns ERR_OVERLOADED at the limit on the rate, or 0,
 * and then calls `cb` within a few seconds. The login must stay in place until then. */
int browser_session_end(const struct login *l, struct browser_logout *logout);

#endif
