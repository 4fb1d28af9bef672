/* TLS for the HTTP listeners. libmicrohttpd uses GnuTLS, so this module applies the policy of
 * node/env/tls/tls.h to that library, with the files that the keyring has checked.
 *
 * libmicrohttpd cannot replace its credentials while it runs. Each connection therefore gets the current
 * `struct https_credentials` before its handshake, and keeps a reference until it closes. This header is
 * private to the HTTP frontend. */
#ifndef FRONTEND_COMMON_HTTP_HTTPS_H
#define FRONTEND_COMMON_HTTP_HTTPS_H

#include "node/frontend/common/http/http.h"
#include "proto/error.h"
#include <gnutls/gnutls.h>

/* TLS 1.2 and 1.3, ECDHE, AEAD, and keys of at least 112 bits of security. */
#define HTTPS_PRIORITIES                                                                                     \
    "SECURE128:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-KX-ALL:+ECDHE-ECDSA:+ECDHE-RSA:"                         \
    "-CIPHER-ALL:+AES-128-GCM:+AES-256-GCM:+CHACHA20-POLY1305:-MAC-ALL:+AEAD:"                               \
    "-GROUP-ALL:+GROUP-X25519:+GROUP-SECP256R1:+GROUP-SECP384R1:+GROUP-SECP521R1:"                           \
    "%SERVER_PRECEDENCE:%NO_TICKETS:%PROFILE_MEDIUM"

enum { HTTPS_REASON_SIZE = 192 };

/* Immutable and reference-counted, so any thread may use it. */
struct https_credentials;

/* Returns credentials with one reference, or NULL and ERR_TLS. They keep a reference to `context`,
 * which decides about revocation, so that all listeners agree. */
struct https_credentials *https_credentials_create(const struct tls_options *options,
                                                   struct tls_context *context, struct error *error);
struct https_credentials *https_credentials_ref(struct https_credentials *c);
void https_credentials_unref(struct https_credentials *c); /* Accepts NULL. */

/* The TLS state of one connection. Only the HTTP thread uses it. */
struct https_session {
    gnutls_session_t gnutls; /* libmicrohttpd frees it before it reports that the connection has closed. */
    struct https_credentials *credentials;
    bool has_finished;               /* The client's last handshake message has arrived. */
    bool is_accepted;                /* The client's certificate, or its absence, has passed the checks. */
    char failure[HTTPS_REASON_SIZE]; /* Why it has not, for the log. */
};

/* Prepares a connection before its handshake. Takes over one reference to `credentials`. */
void https_session_init(struct https_session *s, gnutls_session_t gnutls,
                        struct https_credentials *credentials);
void https_session_close(struct https_session *s);
/* Returns why the handshake of a closed connection did not finish, or NULL if it did. */
const char *https_session_failure(const struct https_session *s);
/* Returns why `current` rejects the certificate that the session's own credentials have accepted, or NULL. */
const char *https_session_recheck(const struct https_session *s, const struct https_credentials *current);
/* Fills the TLS fields of a request. Returns false if the connection must not be served. */
bool https_session_describe(const struct https_session *s, enum tls_name name, struct http_request *request);

#endif
