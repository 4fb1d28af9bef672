/* TLS for the driver's connections, with OpenSSL. This module encrypts and decrypts in memory; connection.c
 * owns the sockets.
 *
 * A struct client_tls holds a client's trusted CAs and its certificate. A struct client_tls_session belongs
 * to one connection. Every session verifies the node's certificate chain and its host name or IP address, and
 * no option turns that off. After client_tls_create, only the background thread calls these functions. */
#ifndef CLIENT_DRIVER_TLS_H
#define CLIENT_DRIVER_TLS_H

#include "client/core/core.h"
#include "proto/error.h"
#include <sys/types.h>

struct client_tls;
struct client_tls_session;

/* Loads the files that `security` names. Returns NULL after setting `error`, which names the file. */
struct client_tls *client_tls_create(const struct client_security *security, struct error *error);
void client_tls_destroy(struct client_tls *tls); /* Accepts NULL. Destroy the sessions first. */
/* Loads the files again if one has changed. If they are unusable, keeps the previous certificates and returns
 * false after setting `error`. */
bool client_tls_refresh(struct client_tls *tls, struct error *error);

/* Creates a session with a node that must prove to be `host`, or tls.server.name if that is set. */
struct client_tls_session *client_tls_session_create(struct client_tls *tls, const char *host);
void client_tls_session_destroy(struct client_tls_session *s); /* Accepts NULL. */

/* Passes bytes from the socket. They must stay valid until client_tls_handshake or client_tls_read returns 0
 * or an error. */
void client_tls_received(struct client_tls_session *s, const void *data, size_t size);
/* Advances the handshake. Returns 1 when it is complete, 0 if it needs more input, or an error. */
int client_tls_handshake(struct client_tls_session *s);
/* Decrypts at most `size` bytes. Returns their number, 0 if more input is needed, or an error. */
ssize_t client_tls_read(struct client_tls_session *s, void *data, size_t size);
/* Encrypts the first bytes of `slices`, at most 256 KiB. Returns their number, or an error. */
ssize_t client_tls_write(struct client_tls_session *s, const struct core_slice *slices, size_t count);
/* Queues the alert that announces an orderly close. */
void client_tls_shutdown(struct client_tls_session *s);
/* Takes the bytes that must be written to the socket. Any function above may produce some. They stay valid
 * until the next call of this function. */
struct core_slice client_tls_output(struct client_tls_session *s);
/* Returns the cause of ERR_TLS and what to do about it. The only other error is ERR_CONNECTION_LOST. */
const char *client_tls_failure(const struct client_tls_session *s);

#endif
