/* Certificates and an OAuth issuer for tests of a frontend's logins. Such a test must also compile
 * unit/security/helper_issuer.c. */
#ifndef TESTS_UNIT_SUPPORT_SECURE_CONFIG_H
#define TESTS_UNIT_SUPPORT_SECURE_CONFIG_H

#include "node/config/config.h"
#include "node/env/tls/tls.h"

/* Indexes in the node's listeners. The first listener is native. */
enum { PLAINTEXT_LISTENER = 1, TLS_LISTENER };

/* Creates the keys. Both listeners will have `protocol`. */
void secure_config_init(const char *protocol);
/* Call this after closing the clients, and before closing the node. */
void secure_config_close(void);

/* These are `adjust` functions for local_nodes.h. Only the last requests the client's certificate. */
void secure(struct node_config *config);
void secure_with_issuer(struct node_config *config);
void secure_with_client_ca(struct node_config *config);

/* Returns a new reference to a client's context, which has a certificate for alice. */
struct tls_context *secure_client_context(struct env *env);
/* Returns a signed token, which the next call overwrites. */
const char *secure_token(struct env *env, const char *user, int64_t valid_s);

#endif
