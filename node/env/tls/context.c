/* Builds OpenSSL contexts: protocol versions, cipher suites, certificates and pre-shared keys. */
#include "node/base/assert.h"
#include "node/env/tls/internal.h"
#include "proto/util/memory.h"
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Every suite has forward secrecy and authenticated encryption. AES-128 is first because it is the fastest.
 */
#define TLS_1_2_SUITES                                                                                       \
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"               \
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305"
#define TLS_1_3_SUITES "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
/* A pre-shared key is tied to the hash function of one suite. */
#define PSK_SUITE "TLS_AES_128_GCM_SHA256"
/* Finite-field groups are left out, because a client could make each handshake very expensive with them. */
#define GROUPS "X25519:P-256:P-384:P-521"

enum {
    CERTIFICATE_LIST_MAX_BYTES = 16 * 1024,
    /* A longer list of CA names is not sent, because it would inflate every handshake. */
    AUTHORITY_NAMES_MAX = 32,
};

/* ---- pre-shared keys ---- */

/* OpenSSL treats a key as a session, and needs a session id context for it if certificates are verified too.
 */
static const unsigned char psk_id_context[] = "psk";

static const struct tls_context *context_of(const SSL *ssl)
{
    return SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
}

/* Returns the key in the form that OpenSSL expects, or NULL. */
static SSL_SESSION *create_psk_session(SSL *ssl, const struct tls_psk *psk)
{
    static const unsigned char suite_id[] = {0x13, 0x01}; /* PSK_SUITE */
    SSL_SESSION *session = SSL_SESSION_new();
    if (session != NULL && SSL_SESSION_set1_master_key(session, psk->key, sizeof(psk->key)) == 1 &&
        SSL_SESSION_set1_id_context(session, psk_id_context, sizeof(psk_id_context)) == 1 &&
        SSL_SESSION_set_cipher(session, SSL_CIPHER_find(ssl, suite_id)) == 1 &&
        SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION) == 1)
        return session;
    SSL_SESSION_free(session);
    return NULL;
}

static int on_offer_psk(SSL *ssl, const EVP_MD *digest, const unsigned char **identity, size_t *size,
                        SSL_SESSION **session)
{
    const struct tls_psk *psk = &context_of(ssl)->psks[0];
    (void)digest;
    *identity = psk->identity;
    *size = sizeof(psk->identity);
    *session = create_psk_session(ssl, psk);
    return *session != NULL;
}

/* Selects a key by its identity, which is public. OpenSSL then verifies that the other side has the key. If
 * no key matches, the handshake needs certificates, and fails if the context has none. */
static int on_find_psk(SSL *ssl, const unsigned char *identity, size_t size, SSL_SESSION **session)
{
    const struct tls_context *context = context_of(ssl);
    *session = NULL;
    for (unsigned i = 0; *session == NULL && i < context->psk_count; i++)
        if (size == TLS_PSK_IDENTITY_SIZE && memcmp(identity, context->psks[i].identity, size) == 0)
            *session = create_psk_session(ssl, &context->psks[i]);
    return 1;
}

/* The identity of a key is an HMAC under that key, so all nodes derive the same one and it reveals nothing.
 */
static bool use_psks(struct tls_context *context, const struct tls_options *options)
{
    static const unsigned char label[] = "flotilla psk identity";
    ASSERT(options->psk_count <= TLS_PSKS_MAX);
    ASSERT(!context->has_certificate || options->verify == TLS_VERIFY_REQUIRED);
    context->psk_count = options->psk_count;
    for (unsigned i = 0; i < options->psk_count; i++) {
        struct tls_psk *psk = &context->psks[i];
        memcpy(psk->key, options->psks[i], TLS_PSK_SIZE);
        if (HMAC(EVP_sha256(), psk->key, TLS_PSK_SIZE, label, sizeof(label) - 1, psk->identity, NULL) == NULL)
            return false;
    }
    SSL_CTX_set_psk_use_session_callback(context->ssl, on_offer_psk);
    SSL_CTX_set_psk_find_session_callback(context->ssl, on_find_psk);
    return SSL_CTX_set_ciphersuites(context->ssl, PSK_SUITE) == 1 &&
           SSL_CTX_set_session_id_context(context->ssl, psk_id_context, sizeof(psk_id_context)) == 1;
}

/* ---- certificates ---- */

/* Returns 1 if the chain is valid. Otherwise `verification` holds the error. */
static int verify_chain(X509_STORE_CTX *verification, void *crls)
{
    if (X509_verify_cert(verification) != 1)
        return 0;
    if (!certificates_are_revoked(X509_STORE_CTX_get0_chain(verification), crls))
        return 1;
    X509_STORE_CTX_set_error(verification, X509_V_ERR_CERT_REVOKED);
    return 0;
}

const char *tls_context_check_client(const struct tls_context *context, struct tls_pem pem)
{
    STACK_OF(X509) *chain = certificates_parse(pem);
    if (chain == NULL)
        return "it is malformed";
    X509_STORE_CTX *verification = X509_STORE_CTX_new();
    int initialized = X509_STORE_CTX_init(verification, SSL_CTX_get_cert_store(context->ssl),
                                          sk_X509_value(chain, 0), chain);
    ASSERT(initialized == 1);
    X509_STORE_CTX_set_purpose(verification, X509_PURPOSE_SSL_CLIENT);
    X509_STORE_CTX_set_flags(verification, X509_V_FLAG_NO_CHECK_TIME);
    const char *reason = verify_chain(verification, context->crls) == 1
                             ? NULL
                             : X509_verify_cert_error_string(X509_STORE_CTX_get_error(verification));
    X509_STORE_CTX_free(verification);
    sk_X509_pop_free(chain, X509_free);
    ERR_clear_error();
    return reason;
}

/* Compares names and keys, so a CA whose certificate was renewed is still the same CA. */
static bool is_authority(const struct tls_context *context, const X509 *certificate)
{
    for (int i = 0; i < sk_X509_num(context->authorities); i++) {
        const X509 *authority = sk_X509_value(context->authorities, i);
        if (X509_subject_name_cmp(authority, certificate) == 0 &&
            ASN1_STRING_cmp(X509_get0_pubkey_bitstr(authority), X509_get0_pubkey_bitstr(certificate)) == 0)
            return true;
    }
    return false;
}

const char *context_recheck_chain(const struct tls_context *context, const STACK_OF(X509) * chain)
{
    if (certificates_are_revoked(chain, context->crls))
        return "the certificate was revoked";
    for (int i = 0; i < sk_X509_num(chain); i++)
        if (is_authority(context, sk_X509_value(chain, i)))
            return NULL;
    return "the certificate's CA is no longer trusted";
}

bool tls_context_export_crl(const struct tls_context *context, uint32_t issuer_hash, struct bytes *der)
{
    const X509_CRL *newest = NULL;
    for (int i = 0; context != NULL && i < sk_X509_CRL_num(context->crls); i++) {
        const X509_CRL *crl = sk_X509_CRL_value(context->crls, i);
        if (X509_NAME_hash_ex(X509_CRL_get_issuer(crl), NULL, NULL, NULL) == issuer_hash &&
            (newest == NULL ||
             ASN1_TIME_compare(X509_CRL_get0_lastUpdate(crl), X509_CRL_get0_lastUpdate(newest)) >= 0))
            newest = crl;
    }
    int size = newest != NULL ? i2d_X509_CRL(newest, NULL) : 0;
    if (size <= 0)
        return false;
    unsigned char *out = bytes_extend(der, (size_t)size);
    return i2d_X509_CRL(newest, &out) == size;
}

static bool use_credentials(SSL_CTX *ssl, const struct tls_credentials *c, const struct tls_options *options)
{
    static const int modes[] = {[TLS_VERIFY_NONE] = SSL_VERIFY_NONE,
                                [TLS_VERIFY_OPTIONAL] = SSL_VERIFY_PEER,
                                [TLS_VERIFY_REQUIRED] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT};
    bool ok = SSL_CTX_use_certificate(ssl, sk_X509_value(c->chain, 0)) == 1 &&
              SSL_CTX_use_PrivateKey(ssl, c->key) == 1;
    for (int i = 1; ok && i < sk_X509_num(c->chain); i++)
        ok = SSL_CTX_add1_chain_cert(ssl, sk_X509_value(c->chain, i)) == 1;
    SSL_CTX_set_cert_store(ssl, credentials_trust_store(c));
    SSL_CTX_set_verify(ssl, modes[options->verify], NULL);
    SSL_CTX_set_cert_verify_callback(ssl, verify_chain, c->crls);
    /* The names let a client choose among several certificates. A peer has only one. */
    if (options->kind == TLS_FOR_CLIENTS && sk_X509_num(c->authorities) <= AUTHORITY_NAMES_MAX)
        for (int i = 0; ok && i < sk_X509_num(c->authorities); i++)
            ok = SSL_CTX_add_client_CA(ssl, sk_X509_value(c->authorities, i)) == 1;
    return ok;
}

/* ---- contexts ---- */

/* Sessions are never resumed, so every connection is verified against the current CAs. */
static bool set_policy(SSL_CTX *ssl, const struct tls_options *options)
{
    bool only_tls_1_3 = options->only_tls_1_3 || options->psk_count > 0;
    SSL_CTX_set_security_level(ssl, TLS_SECURITY_LEVEL);
    SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
    SSL_CTX_clear_options(ssl, SSL_OP_ALLOW_NO_DHE_KEX);
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_max_cert_list(ssl, CERTIFICATE_LIST_MAX_BYTES);
    return SSL_CTX_set_min_proto_version(ssl, only_tls_1_3 ? TLS1_3_VERSION : TLS1_2_VERSION) == 1 &&
           SSL_CTX_set_num_tickets(ssl, 0) == 1 && SSL_CTX_set_max_early_data(ssl, 0) == 1 &&
           SSL_CTX_set_cipher_list(ssl, TLS_1_2_SUITES) == 1 &&
           SSL_CTX_set_ciphersuites(ssl, TLS_1_3_SUITES) == 1 && SSL_CTX_set1_groups_list(ssl, GROUPS) == 1;
}

static int configure(struct tls_context *context, const struct tls_options *options, struct error *error)
{
    struct tls_credentials c = {0};
    struct tls_report report;
    context->has_certificate = options->psk_count == 0 || options->certificate.size > 0;
    int rv = context->has_certificate ? credentials_parse(&c, options, &report, error) : 0;
    if (rv == 0 &&
        (!set_policy(context->ssl, options) || (options->psk_count > 0 && !use_psks(context, options)) ||
         (context->has_certificate && !use_credentials(context->ssl, &c, options)))) {
        error_set(error, ERR_INVALID_CONFIG, "OpenSSL rejects it: %s", tls_take_error());
        rv = ERR_INVALID_CONFIG;
    }
    context->authorities = c.authorities;
    context->crls = c.crls;
    c.authorities = NULL;
    c.crls = NULL;
    credentials_close(&c);
    return rv;
}

int tls_context_create(struct tls *tls, const struct tls_options *options, struct tls_context **context,
                       struct error *error)
{
    ERR_clear_error();
    SSL_CTX *ssl = SSL_CTX_new(TLS_method());
    if (ssl == NULL) {
        return error_set(error, ERR_INVALID_CONFIG, "OpenSSL can't be initialized: %s", tls_take_error());
    }
    struct tls_context *created = memory_alloc(sizeof(*created));
    *created = (struct tls_context){.tls = tls, .references = 1, .ssl = ssl, .kind = options->kind};
    SSL_CTX_set_app_data(ssl, created);
    int rv = configure(created, options, error);
    if (rv == 0)
        *context = created;
    else
        tls_context_unref(created);
    return rv;
}

struct tls_context *tls_context_ref(struct tls_context *context)
{
    context->references++;
    return context;
}

void tls_context_unref(struct tls_context *context)
{
    if (context == NULL || --context->references > 0)
        return;
    SSL_CTX_free(context->ssl);
    sk_X509_pop_free(context->authorities, X509_free);
    sk_X509_CRL_pop_free(context->crls, X509_CRL_free);
    OPENSSL_cleanse(context->psks, sizeof(context->psks));
    free(context);
}
