/* A small certificate authority on top of OpenSSL, with P-256 keys.
 *
 * A struct key_pair is a certificate and its private key. An authority is a self-signed key pair, stored in a
 * directory as ca.crt and ca.key. Every certificate follows RFC 5280 strictly: it has a random serial number,
 * key identifiers, and critical basic constraints and key usage. A certificate never outlasts its authority.
 */
#ifndef CLI_INIT_CERTIFICATES_H
#define CLI_INIT_CERTIFICATES_H

#include "client/cli/init/files.h"
#include <openssl/x509v3.h>
#include <stdint.h>

#define CERTIFICATE_DAY_MS      INT64_C(86400000)
#define CERTIFICATE_LIFETIME_MS (730 * CERTIFICATE_DAY_MS)
#define AUTHORITY_LIFETIME_MS   (3650 * CERTIFICATE_DAY_MS)

/* Start with a zeroed struct, and call key_pair_close even after a failure. */
struct key_pair {
    X509 *certificate;
    EVP_PKEY *key;
};

struct certificate_request {
    const char *common_name; /* At most 64 characters. */
    GENERAL_NAMES *names;    /* The subject alternative names, or NULL. */
    bool is_node; /* A node's certificate is valid for servers and clients, others only for clients. */
    int64_t lifetime_ms;
};

/* Creates an authority and writes it to a new directory. */
bool authority_create(struct key_pair *authority, const char *directory, int64_t lifetime_ms,
                      struct init_error *error);
bool authority_load(struct key_pair *authority, const char *directory, struct init_error *error);
/* Creates a key and its certificate. */
bool authority_issue(const struct key_pair *authority, const struct certificate_request *request,
                     struct key_pair *issued, struct init_error *error);
/* Returns a new certificate with the subject, public key and purpose of `old`, or NULL. `names` may be NULL.
 */
X509 *authority_renew(const struct key_pair *authority, X509 *old, GENERAL_NAMES *names, int64_t lifetime_ms,
                      struct init_error *error);

/* Creates PREFIX.key and PREFIX.crt. */
bool key_pair_write(const struct key_pair *pair, const char *prefix, struct init_error *error);
void key_pair_close(struct key_pair *pair);

bool certificate_write(const X509 *certificate, const char *path, struct init_error *error);
/* Returns the first certificate in a PEM file, or NULL. */
X509 *certificate_read(const char *path, struct init_error *error);

/* These functions append a name unless the list has it. They create the list if `*names` is NULL. A host is
 * an IP address or a DNS name, which may begin with "*.". */
bool names_add_host(GENERAL_NAMES **names, const char *host, struct init_error *error);
bool names_add_uri(GENERAL_NAMES **names, const char *uri, struct init_error *error);

#endif
