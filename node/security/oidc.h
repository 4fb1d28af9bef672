/* The messages of a login through OpenID Connect: the authorization code flow (Core 1.0, section 3.1) with
 * PKCE (RFC 7636), and the provider's configuration (Discovery 1.0). oauth.h sends them.
 *
 * A node stores nothing about a login in progress. The browser holds a random *flow secret* in a cookie, and
 * the state, the nonce and the code verifier are digests of it, so any node can finish the login. */
#ifndef SECURITY_OIDC_H
#define SECURITY_OIDC_H

#include "node/config/config.h"
#include "proto/bytes.h"
#include "proto/error.h"

enum {
    OIDC_FLOW_SIZE = 32,
    OIDC_DIGEST_SIZE = 44, /* Base64url of SHA-256, with the terminating zero. */
    OIDC_SECRET_SIZE = 1024,
};

struct oidc_provider {
    char authorization_url[CONFIG_PATH_SIZE], token_url[CONFIG_PATH_SIZE], jwks_url[CONFIG_PATH_SIZE];
    bool wants_secret_in_body; /* True if it does not accept the client's secret in a header. */
};

struct oidc_client {
    const struct security_config *config;
    char secret[OIDC_SECRET_SIZE]; /* Empty for a public client. */
    char discovery_url[CONFIG_PATH_SIZE];
    bool has_provider;
    struct oidc_provider provider;
};

/* What the browser brings back from the provider. */
struct oidc_grant {
    uint8_t flow[OIDC_FLOW_SIZE];
    const char *code, *state, *redirect_uri;
};

/* Reads the secret's file, and blocks meanwhile. Returns 0, or ERR_INVALID_CONFIG and a message. */
int oidc_client_init(struct oidc_client *c, const struct security_config *config, struct error *error);
/* Takes the provider's configuration from the document at `discovery_url`. Returns NULL, or a static reason
 * and keeps the previous configuration. */
const char *oidc_discover(struct oidc_client *c, const struct bytes *document);

/* These two require `has_provider`, and append text with a terminating zero. */

/* Writes the address at which the user logs in. */
void oidc_authorization_url(const struct oidc_client *c, const uint8_t flow[OIDC_FLOW_SIZE],
                            const char *redirect_uri, struct bytes *url);
/* Writes the body of the token request, and USER:PASSWORD for it unless it needs none. */
void oidc_token_request(const struct oidc_client *c, const struct oidc_grant *grant, struct bytes *form,
                        struct bytes *credentials);

/* Returns true if the provider's response belongs to a login that this browser has started. */
bool oidc_state_matches(const struct oidc_grant *grant);
void oidc_nonce(const uint8_t flow[OIDC_FLOW_SIZE], char nonce[OIDC_DIGEST_SIZE]);
/* Appends the ID token of a token response and returns NULL. Otherwise returns a static reason. */
const char *oidc_take_id_token(const struct bytes *response, struct bytes *token);

#endif
