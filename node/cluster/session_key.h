/* The key with which this process signs the console's session cookies. It exists only in memory. */
#ifndef CLUSTER_SESSION_KEY_H
#define CLUSTER_SESSION_KEY_H

#include "node/security/session_token.h"

struct cluster;

/* Sets `claims->key_id` and signs the claims. Requires access control and cluster_access_ready, by which time
 * the metadata has the public key. */
void cluster_sign_session(const struct cluster *c, struct session_claims *claims, const char *user,
                          const char *roles, char text[SESSION_TOKEN_SIZE]);

#endif
