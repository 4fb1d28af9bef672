/* Starts one browser session after another, presents its cookie to the nodes in turn, and logs it out.
 *
 * Invariants: a node that has applied an acknowledged logout rejects the cookie, and no node reports a logout
 * that was never requested. */
#ifndef SIM_SECURITY_COOKIES_H
#define SIM_SECURITY_COOKIES_H

#include "node/security/session_token.h"
#include "tests/sim/security/access_history.h"

/* It starts out zeroed. */
struct cookies {
    char token[SESSION_TOKEN_SIZE]; /* Empty between two sessions. */
    unsigned steps;
    bool logout_was_requested;
    uint64_t logout_version; /* A metadata version that includes the logout, or 0. */
    uint64_t last_logout_version;
};

/* The password of `user` must not change. */
void cookies_step(struct cookies *c, const struct access_history *h, const char *user);

#endif
