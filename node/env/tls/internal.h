/* The types that the files of node/env/tls share. */
#ifndef ENV_TLS_INTERNAL_H
#define ENV_TLS_INTERNAL_H

#include "node/env/tls/tls.h"
#include <openssl/ssl.h>
#include <stdatomic.h>

enum {
    TLS_RECORD_SIZE = 16 * 1024, /* The most plaintext that one record can hold. */
    TLS_INPUT_SIZE = 256 * 1024,
    TLS_PSK_IDENTITY_SIZE = 32,
    /* OpenSSL's level 2 requires 112 bits of security: RSA keys of 2048 bits, and no SHA-1 signatures. */
    TLS_SECURITY_LEVEL = 2,
};

/* Handshakes that share one time budget per loop iteration. */
struct handshake_queue {
    struct env *env;
    struct list waiting; /* Streams with unprocessed handshake input; see schedule_handshake. */
    struct env_timer timer;
    uint64_t iteration_ns; /* The start of the loop iteration that `used_ns` refers to. */
    uint64_t used_ns;
};

struct tls {
    struct env *env;
    BIO_METHOD *bio_method;
    unsigned stream_count;
    struct handshake_queue handshakes[TLS_KINDS];
    struct tls_counters counters[TLS_KINDS];
    /* These buffers are in use only during one callback, so all streams can share them. */
    unsigned char input[TLS_INPUT_SIZE];   /* Ciphertext from the last read. */
    unsigned char record[TLS_RECORD_SIZE]; /* Joins small slices into one record. */
};

struct tls_psk {
    uint8_t key[TLS_PSK_SIZE];
    unsigned char identity[TLS_PSK_IDENTITY_SIZE];
};

struct tls_context {
    struct tls *tls;
    atomic_uint references;
    SSL_CTX *ssl;
    STACK_OF(X509) * authorities; /* NULL if there are none. */
    STACK_OF(X509_CRL) * crls;    /* NULL if there are none. */
    enum tls_kind kind;
    struct tls_psk psks[TLS_PSKS_MAX];
    unsigned psk_count;
    bool has_certificate;
};

/* The parsed PEM texts of struct tls_options. */
struct tls_credentials {
    STACK_OF(X509) * chain; /* The leaf is first. */
    EVP_PKEY *key;
    STACK_OF(X509) * authorities; /* NULL if there are none. */
    STACK_OF(X509_CRL) * crls;    /* NULL if there are none. */
};

/* Parses the texts, and checks the signatures of the CRLs and that the key is strong and matches the
 * certificate. Returns 0, or ERR_INVALID_CONFIG and the fault in `report`. The caller must close `c` in both
 * cases. */
int credentials_parse(struct tls_credentials *c, const struct tls_options *options, struct tls_report *report,
                      struct error *error);
void credentials_close(struct tls_credentials *c);
/* Returns a new store that trusts each of the authorities, whether it is a root or an intermediate. */
X509_STORE *credentials_trust_store(const struct tls_credentials *c);

/* Returns all certificates of the text, or NULL if it has none or one of them is malformed. */
STACK_OF(X509) * certificates_parse(struct tls_pem pem);
/* Returns true if one of the CRLs, which may be NULL, lists a certificate of the chain. */
bool certificates_are_revoked(const STACK_OF(X509) * chain, const STACK_OF(X509_CRL) * crls);
/* Implements tls_stream_recheck for a chain that was verified earlier. */
const char *context_recheck_chain(const struct tls_context *context, const STACK_OF(X509) * chain);
/* Returns the earliest expiry of the certificates, in milliseconds since the epoch. */
int64_t certificates_expiry_ms(const STACK_OF(X509) * certificates);
/* Implements tls_stream_certificate_name. */
int certificate_name(const X509 *certificate, enum tls_name type, unsigned index, char name[TLS_NAME_SIZE]);

/* Returns the reason of the oldest error in this thread's OpenSSL error queue, and empties the queue. */
const char *tls_take_error(void);

#endif
