/* Generates keys and certificates for tests, so that none has to be committed. It needs only OpenSSL. Every
 * function aborts on failure. */
#ifndef TESTS_UNIT_SUPPORT_CERTIFICATES_H
#define TESTS_UNIT_SUPPORT_CERTIFICATES_H

#include "node/env/tls/tls.h"

/* Every field is optional. */
struct certificate_options {
    const char *subject; /* In the form "/O=Example/CN=alice". The default is "/CN=test". */
    /* Subject alternative names, such as "DNS:localhost,IP:127.0.0.1,URI:flotilla://c/node/1,email:a@b.c". */
    const char *names;
    const char *usage; /* The extended key usage, such as "clientAuth". By default every use is allowed. */
    /* Milliseconds since the epoch. The defaults are in 2001 and 2096, which covers the simulator's clock. */
    int64_t not_before_ms, not_after_ms;
    bool is_authority;
    unsigned rsa_bits; /* 0 selects a P-256 key. */
};

/* A certificate and its private key as zero-terminated PEM text. It owns no other memory. */
struct certificate {
    char pem[4096];
    char key_pem[4096];
};

/* Creates a certificate that `issuer` signs, or a self-signed one if `issuer` is NULL. */
void certificate_create(struct certificate *c, const struct certificate *issuer,
                        const struct certificate_options *options);
/* Creates a self-signed CA with the subject CN=`name`. */
void certificate_create_authority(struct certificate *c, const char *name);
/* Appends a CRL of `issuer` to the zero-terminated `pem`. It lists `revoked`, unless that is NULL. */
void certificate_append_crl(char *pem, size_t capacity, const struct certificate *issuer,
                            const struct certificate *revoked, int64_t next_update_ms);

/* Returns options with the certificate and key of `own`. Unless `authority` is NULL, they require that it has
 * signed the other side's certificate. The options refer to both arguments. */
struct tls_options certificate_tls_options(const struct certificate *own,
                                           const struct certificate *authority);

/* Replaces a file with `text`, on the real or the simulated disk of `env`. */
void certificate_write_file(struct env *env, const char *path, const char *text);

#endif
