/* The server's side of a SCRAM exchange (RFC 5802, section 5), and the check of a plain password against the
 * same verifier. The functions do no I/O and are thread-safe. */
#ifndef SECURITY_SCRAM_SERVER_H
#define SECURITY_SCRAM_SERVER_H

#include "node/security/sasl.h"
#include "proto/bytes.h"

enum { SCRAM_ITERATION_COST = 600 }; /* As in env/pace.h. */

enum { SCRAM_SERVER_NONCE_SIZE = 24 }; /* Random bytes that the server contributes to an exchange. */

/* The state between the two messages of a client. All fields are private. */
struct scram_server {
    struct bytes transcript; /* The GS2 header, followed by the AuthMessage so far. */
    size_t header_size;
    size_t nonce_position, nonce_size; /* The combined nonce, within the transcript. */
    size_t client_nonce_size;
};

/* Starts an exchange on a zeroed or closed struct, and appends the server-first-message to `response`. */
void scram_server_start(struct scram_server *s, const struct sasl_scram_first *first,
                        const struct scram_verifier *verifier, const uint8_t random[SCRAM_SERVER_NONCE_SIZE],
                        struct bytes *response);
/* Checks the client-final-message, once per exchange. Returns NULL and appends the server-final-message to
 * `response`, or returns the reason for the rejection as a static string. */
const char *scram_server_finish(struct scram_server *s, const struct scram_verifier *verifier,
                                struct sasl_text message, struct bytes *response);
void scram_server_close(struct scram_server *s); /* Accepts a zeroed struct. */

/* Makes a verifier for a user that does not exist, so that the exchange does not reveal this. No password
 * matches it. The salt depends only on the arguments, and is as stable as the salt of a real user. */
void scram_invent_verifier(enum scram_mechanism mechanism, const char *user, const uint8_t *secret,
                           size_t secret_size, struct scram_verifier *verifier);
/* Computes the keys of a verifier whose other fields are set. Takes several milliseconds of CPU time. */
void scram_derive_keys(struct scram_verifier *verifier, const void *password, size_t size);
/* Checks a password in constant time. Takes several milliseconds of CPU time. */
bool scram_password_matches(const struct scram_verifier *verifier, const void *password, size_t size);

#endif
