/* The keyring holds the node's TLS contexts: one for each kind of listener, and one for peers. It reads the
 * configured certificate, key, CA, CRL and secret files, and reloads them when their content changes.
 *
 * Invariant: a context is replaced only by one whose files were read completely and passed the same checks as
 * at start-up. Otherwise the previous context stays in use, and the failure is logged and counted. Open
 * connections keep their context, so their owners must check them again after a change. All functions run on
 * the event loop. */
#ifndef SECURITY_KEYRING_H
#define SECURITY_KEYRING_H

#include "node/base/metrics.h"
#include "node/config/config.h"
#include "node/env/tls/tls.h"
#include "node/security/key_findings.h"
#include "proto/error.h"

struct keyring;

/* Reads and checks the files. `config` must outlive the keyring. Returns 0, or ERR_INVALID_CONFIG and a
 * message with the setting, the file and the reason. Succeeds without any context if TLS is not configured.
 */
int keyring_open(struct env *env, struct logger *logger, struct metrics *metrics,
                 const struct node_config *config, struct keyring **keyring, struct error *error);
/* Frees the keyring. All TLS streams must have closed. Accepts NULL. */
void keyring_close(struct keyring *k);
/* Checks the files now, for example after SIGHUP, instead of at the next periodic check. */
void keyring_reload(struct keyring *k);
/* Visits the findings for the files in use, and for the CA files with which the node verifies servers. */
void keyring_each_finding(const struct keyring *k, key_finding_visitor each, void *data);

/* Return the current context, which is valid until the caller returns to the event loop, or NULL if that kind
 * of connection does not use TLS. */
struct tls_context *keyring_listener_context(const struct keyring *k, enum listener_security security);
struct tls_context *keyring_peer_context(const struct keyring *k);

/* Registers the one callback that runs after the listeners' contexts have changed. */
void keyring_on_listener_change(struct keyring *k, void (*changed)(void *data), void *data);
/* Like tls_context_export_crl, for the CRLs in use. */
bool keyring_export_crl(const struct keyring *k, uint32_t issuer_hash, struct bytes *der);

/* Writes the URI by which a certificate names a node. `cluster_id` has at most 63 bytes. */
void keyring_peer_uri(const char *cluster_id, uint32_t node_id, char uri[TLS_NAME_SIZE]);

/* The functions below serve a listener whose library has its own TLS implementation. */

/* Returns the current PEM texts and the policy of a TLS listener. They are valid until the caller returns to
 * the event loop. */
struct tls_options keyring_listener_options(const struct keyring *k, enum listener_security security);

/* Returns the part of a client certificate that tls-client-user selects. */
enum tls_name keyring_client_name_type(const struct keyring *k);

#endif
