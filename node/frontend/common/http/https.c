/* Builds GnuTLS credentials and verifies client certificates; see https.h. */
#include "node/frontend/common/http/https.h"
#include "proto/util/memory.h"
#include <gnutls/x509.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

enum { HANDSHAKE_MAX_BYTES = 32 * 1024 };

struct https_credentials {
    atomic_uint references;
    gnutls_certificate_credentials_t gnutls;
    struct tls_context *context;
    enum tls_verify verify;
};

/* ---- credentials ---- */

static gnutls_datum_t datum_of(struct tls_pem pem)
{
    return (gnutls_datum_t){(unsigned char *)(uintptr_t)pem.text, (unsigned)pem.size};
}

struct https_credentials *https_credentials_create(const struct tls_options *options,
                                                   struct tls_context *context, struct error *error)
{
    const gnutls_datum_t certificate = datum_of(options->certificate), key = datum_of(options->key),
                         authorities = datum_of(options->authorities);
    struct https_credentials *c = memory_zalloc(sizeof(*c));
    atomic_init(&c->references, 1);
    c->context = tls_context_ref(context);
    c->verify = options->verify;
    int rv = gnutls_certificate_allocate_credentials(&c->gnutls);
    if (rv >= 0)
        rv = gnutls_certificate_set_x509_key_mem(c->gnutls, &certificate, &key, GNUTLS_X509_FMT_PEM);
    if (rv >= 0 && c->verify != TLS_VERIFY_NONE)
        rv = gnutls_certificate_set_x509_trust_mem(c->gnutls, &authorities, GNUTLS_X509_FMT_PEM);
    if (rv >= 0)
        return c;

    error_set(error, ERR_TLS, "%s", gnutls_strerror(rv));
    https_credentials_unref(c);
    return NULL;
}

struct https_credentials *https_credentials_ref(struct https_credentials *c)
{
    atomic_fetch_add(&c->references, 1);
    return c;
}

void https_credentials_unref(struct https_credentials *c)
{
    if (c == NULL || atomic_fetch_sub(&c->references, 1) > 1)
        return;
    if (c->gnutls != NULL)
        gnutls_certificate_free_credentials(c->gnutls);
    tls_context_unref(c->context);
    free(c);
}

/* ---- the handshake ---- */

/* libmicrohttpd closes a failed connection without an alert, which would leave the client without a cause. */
static int reject(struct https_session *s, gnutls_alert_description_t alert, const char *reason,
                  const char *detail)
{
    snprintf(s->failure, sizeof(s->failure), "%s%s", reason, detail);
    (void)gnutls_alert_send(s->gnutls, GNUTLS_AL_FATAL, alert);
    return GNUTLS_E_CERTIFICATE_ERROR;
}

static const char *explain_status(unsigned status)
{
    if (status & GNUTLS_CERT_EXPIRED)
        return "certificate has expired";
    if (status & GNUTLS_CERT_NOT_ACTIVATED)
        return "certificate is not yet valid";
    if (status & GNUTLS_CERT_PURPOSE_MISMATCH)
        return "unsuitable certificate purpose";
    if (status & GNUTLS_CERT_INSECURE_ALGORITHM)
        return "its key or signature is too weak";
    return "it is not signed by a CA of tls-client-ca-file";
}

/* Returns why the credentials' context rejects the client's chain. Returns NULL if it is valid or empty. */
static const char *check_chain(gnutls_session_t gnutls, const struct https_credentials *credentials)
{
    unsigned count = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(gnutls, &count);
    if (chain == NULL || count == 0)
        return NULL;
    struct bytes text;
    gnutls_datum_t pem;
    bytes_init(&text);
    for (unsigned i = 0; i < count && gnutls_pem_base64_encode2("CERTIFICATE", &chain[i], &pem) == 0; i++) {
        bytes_append(&text, pem.data, pem.size);
        gnutls_free(pem.data);
    }
    const char *reason =
        tls_context_check_client(credentials->context, (struct tls_pem){(const char *)text.data, text.size});
    bytes_close(&text);
    return reason;
}

const char *https_session_recheck(const struct https_session *s, const struct https_credentials *current)
{
    return current != s->credentials && current->verify != TLS_VERIFY_NONE ? check_chain(s->gnutls, current)
                                                                           : NULL;
}

static int on_verify(gnutls_session_t gnutls)
{
    struct https_session *s = gnutls_session_get_ptr(gnutls);
    unsigned char oid[] = GNUTLS_KP_TLS_WWW_CLIENT;
    gnutls_typed_vdata_st purpose = {.type = GNUTLS_DT_KEY_PURPOSE_OID, .data = oid};
    unsigned count = 0, status = 0;
    if (gnutls_certificate_get_peers(gnutls, &count) == NULL || count == 0) {
        if (s->credentials->verify == TLS_VERIFY_REQUIRED)
            return reject(s, GNUTLS_A_CERTIFICATE_REQUIRED,
                          "the client sent no certificate, but this port requires one", "");
    } else if (gnutls_certificate_verify_peers(gnutls, &purpose, 1, &status) != 0 || status != 0) {
        return reject(s, GNUTLS_A_BAD_CERTIFICATE,
                      "the other side's certificate is invalid: ", explain_status(status));
    }
    const char *reason = check_chain(gnutls, s->credentials);
    if (reason != NULL)
        return reject(s, GNUTLS_A_BAD_CERTIFICATE, "the other side's certificate is invalid: ", reason);
    s->is_accepted = true;
    return 0;
}

static int on_finished(gnutls_session_t gnutls, unsigned type, unsigned when, unsigned is_incoming,
                       const gnutls_datum_t *message)
{
    struct https_session *s = gnutls_session_get_ptr(gnutls);
    (void)type;
    (void)when;
    (void)message;
    s->has_finished = s->has_finished || is_incoming;
    return 0;
}

void https_session_init(struct https_session *s, gnutls_session_t gnutls,
                        struct https_credentials *credentials)
{
    *s = (struct https_session){
        .gnutls = gnutls, .credentials = credentials, .is_accepted = credentials->verify == TLS_VERIFY_NONE};
    /* If this fails, the handshake fails too, because libmicrohttpd's own credentials have no key. */
    (void)gnutls_credentials_set(gnutls, GNUTLS_CRD_CERTIFICATE, credentials->gnutls);
    gnutls_session_set_ptr(gnutls, s);
    gnutls_handshake_set_max_packet_length(gnutls, HANDSHAKE_MAX_BYTES);
    gnutls_handshake_set_hook_function(gnutls, GNUTLS_HANDSHAKE_FINISHED, GNUTLS_HOOK_POST, on_finished);
    if (credentials->verify == TLS_VERIFY_NONE)
        return;
    gnutls_session_set_verify_function(gnutls, on_verify);
    gnutls_certificate_server_set_request(gnutls, GNUTLS_CERT_REQUEST);
}

void https_session_close(struct https_session *s)
{
    https_credentials_unref(s->credentials);
}

/* libmicrohttpd does not report the error of a handshake, so only our own rejections have an exact reason. */
const char *https_session_failure(const struct https_session *s)
{
    if (s->failure[0] != '\0')
        return s->failure;
    return s->has_finished ? NULL
                           : "the handshake did not finish; the client may not trust this node's "
                             "certificate, or may lack "
                             "TLS 1.2 with ECDHE and an AEAD cipher";
}

/* ---- the client's identity ---- */

static int64_t expiry_ms(const gnutls_datum_t *der)
{
    gnutls_x509_crt_t certificate;
    time_t seconds = -1;
    if (gnutls_x509_crt_init(&certificate) != 0)
        return -1;
    if (gnutls_x509_crt_import(certificate, der, GNUTLS_X509_FMT_DER) == 0)
        seconds = gnutls_x509_crt_get_expiration_time(certificate);
    gnutls_x509_crt_deinit(certificate);
    return (int64_t)seconds * 1000;
}

/* OpenSSL formats the name, so that a certificate is the same user on every listener. */
static void copy_name(const gnutls_datum_t *der, enum tls_name type, char name[TLS_NAME_SIZE])
{
    gnutls_datum_t pem;
    if (gnutls_pem_base64_encode2("CERTIFICATE", der, &pem) != 0)
        return;
    if (tls_pem_name((struct tls_pem){(const char *)pem.data, pem.size}, type, 0, name) != 0)
        name[0] = '\0';
    gnutls_free(pem.data);
}

bool https_session_describe(const struct https_session *s, enum tls_name name, struct http_request *request)
{
    unsigned count = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(s->gnutls, &count);
    request->is_encrypted = true;
    if (!s->is_accepted || s->credentials->verify == TLS_VERIFY_NONE || chain == NULL)
        return s->is_accepted;
    for (unsigned i = 0; i < count; i++) {
        int64_t ms = expiry_ms(&chain[i]);
        if (i == 0 || ms < request->certificate_expiry_ms)
            request->certificate_expiry_ms = ms;
    }
    copy_name(&chain[0], name, request->certificate_name);
    return true;
}
