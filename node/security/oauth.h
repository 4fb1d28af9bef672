/* Validates OAuth 2 access tokens in JWT form (RFC 7519, RFC 8725) against the keys of one issuer.
 *
 * The keys come from the configured JWK set, which a separate thread fetches at start-up, periodically, and
 * at a limited rate when a token names an unknown key. A token never selects the source of its key. With
 * oauth-client-id, the provider's configuration is fetched before the keys. All
 * functions and callbacks run on the event loop. */
#ifndef SECURITY_OAUTH_H
#define SECURITY_OAUTH_H

#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/env/env.h"
#include "node/security/oidc.h"
#include "node/security/jwt.h"

/* Limits a token from a client. An ID token comes from the provider, and may list many groups. */
enum { OAUTH_TOKEN_MAX = 32 * 1024 };

struct oauth;

/* Sets `*oauth` to NULL if no issuer is configured. `config` must outlive it. Returns 0, or
 * ERR_INVALID_CONFIG and a message. An issuer that is unreachable does not stop the start. */
int oauth_open(struct env *env, struct logger *logger, struct metrics *metrics,
               const struct node_config *config, struct oauth **oauth, struct error *error);
/* Frees `oauth` and calls `closed`, possibly before it returns. No check may be pending. Accepts NULL. */
void oauth_close(struct oauth *oauth, void (*closed)(void *data), void *data);

struct oauth_check {
    struct role_filter role_filter; /* Set by the caller. */

    /* Results. */
    char user[USER_NAME_MAX + 1]; /* oauth-user-prefix followed by the value of oauth-user-claim. */
    char roles[ROLE_LIST_SIZE];   /* From oauth-roles-claim. */
    uint64_t lifetime_ms;         /* Time until the token expires; greater than 0. */
    const char *reason; /* Why the token was rejected. A static string for the log, not for clients. */

    void *private_; /* NULL in a check that is not pending. */
};

/* Validates a token, which is copied. `cb` runs exactly once, never from inside this call, unless the check
 * is stopped. Its status is 0, ERR_AUTHENTICATION_FAILED, or ERR_NOT_READY if the key is unknown and the
 * issuer cannot be reached. */
void oauth_check_token(struct oauth *oauth, struct oauth_check *check, const char *token, size_t token_size,
                       void (*cb)(struct oauth_check *check, int status));
/* Returns the console's client of OpenID Connect, or NULL if `oauth` is NULL or has none. */
const struct oidc_client *oauth_client(const struct oauth *oauth);
/* Works like oauth_check_token for the ID token that the provider returns for a grant, which is copied.
 * Requires a client with `has_provider`. Grants are redeemed one at a time, so this returns
 * ERR_OVERLOADED if LIMIT_OAUTH_GRANTS of the client's address `host` are waiting, and otherwise 0. */
int oauth_check_grant(struct oauth *oauth, struct oauth_check *check, const struct oidc_grant *grant,
                      const char *host, void (*cb)(struct oauth_check *check, int status));
/* Prevents the callback, after which `check` may be freed. Has no effect on a zeroed or completed check. */
void oauth_check_stop(struct oauth_check *check);

#endif
