/* A small certificate authority on top of OpenSSL, with P-256 keys.
 *
 * A struct key_pair is a certificate and its private key. An authority is a self-signed key pair with a
 * directory:
 *
 *   ca.crt, ca.key
 *   ca.crl              its revocation list (crl.h)
 *   crl-url             where that list is published, if it is
 *   issued/SERIAL.crt   a copy of every certificate that it has signed, so that each can be revoked
 *
 * Every certificate follows RFC 5280 strictly: it has a random serial number, key identifiers, and critical
 * basic constraints and key usage. A certificate never outlasts its authority. */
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

enum {
    /* Certificates and CRLs are valid from a day before their creation, for hosts whose clocks are behind. */
    CERTIFICATE_BACKDATE_S = 86400,
    CRL_URL_SIZE = 512,
};

/* Start with a zeroed struct, and close `pair` even after a failure. */
struct authority {
    struct key_pair pair;
    char directory[INIT_PATH_SIZE];
    char crl_url[CRL_URL_SIZE]; /* The default distribution point, or "". */
};

struct certificate_request {
    const char *common_name; /* At most 64 characters. */
    GENERAL_NAMES *names;    /* The subject alternative names, or NULL. */
    bool is_node; /* A node's certificate is valid for servers and clients, others only for clients. */
    int64_t lifetime_ms;
    /* The CRL distribution point, or NULL for the default. If it ends with a slash, HASH.crl is appended,
     * where HASH identifies the authority. */
    const char *crl_url;
};

/* Returns true if `url` is NULL, or usable as a distribution point. */
bool crl_url_check(const char *url, struct error *error);

/* Creates an authority with an empty CRL and writes it to a new directory. `crl_url` may be NULL. */
bool authority_create(struct authority *authority, const char *directory, int64_t lifetime_ms,
                      const char *crl_url, struct error *error);
bool authority_load(struct authority *authority, const char *directory, struct error *error);
/* Like authority_load, but renews the CA and its CRL, with the same key, if it expires within `needed_ms`. */
bool authority_load_extended(struct authority *authority, const char *directory, int64_t needed_ms,
                             struct error *error);
/* Creates a key and its certificate. */
bool authority_issue(const struct authority *authority, const struct certificate_request *request,
                     struct key_pair *issued, struct error *error);
/* Creates a certificate with the subject and purpose of `old`, which replace those of the request. By default
 * it also keeps the distribution point. `renewed->key` is set only if `has_new_key`; otherwise the key stays,
 * and must not be revoked. */
bool authority_renew(const struct authority *authority, X509 *old, const struct certificate_request *request,
                     bool has_new_key, struct key_pair *renewed, struct error *error);

/* Creates PREFIX.key and PREFIX.crt. */
bool key_pair_write(const struct key_pair *pair, const char *prefix, struct error *error);
/* Replaces the certificate in `path`. If the pair has a key, `path` is PREFIX.crt, and PREFIX.key is replaced
 * too. */
bool key_pair_replace(const struct key_pair *pair, const char *path, struct error *error);
void key_pair_close(struct key_pair *pair);

bool certificate_write(const X509 *certificate, const char *path, struct error *error);
/* Returns the first certificate in a PEM file, or NULL. */
X509 *certificate_read(const char *path, struct error *error);

/* These functions append a name unless the list has it. They create the list if `*names` is NULL. A host is
 * an IP address or a DNS name, which may begin with "*.". */
bool names_add_host(GENERAL_NAMES **names, const char *host, struct error *error);
bool names_add_uri(GENERAL_NAMES **names, const char *uri, struct error *error);

#endif
