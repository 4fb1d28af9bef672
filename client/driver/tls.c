/* Implements the client's TLS contexts and sessions. */
#include "client/driver/tls.h"
#include "proto/error.h"
#include "proto/security/secret.h"
#include "proto/util/memory.h"
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/stat.h>

enum { RECORD_SIZE = 16 * 1024, WRITE_LIMIT = 256 * 1024 };
enum { CA_FILE, CERT_FILE, KEY_FILE, FILE_COUNT };

struct watched_file {
    char path[OPTION_PATH_SIZE]; /* Empty if the option is not set. */
    struct stat loaded;          /* The file's status at the last attempt to load it. */
};

struct client_tls {
    SSL_CTX *context;
    BIO_METHOD *method;
    struct watched_file files[FILE_COUNT];
    char server_name[OPTION_TEXT_SIZE];
};

struct client_tls_session {
    SSL *ssl;
    char name[OPTION_TEXT_SIZE]; /* The name or address that the certificate must contain. */
    struct core_slice input;     /* Received bytes that OpenSSL has not read yet. */
    /* OpenSSL appends to `queued` while the socket may still be writing from `taken`. */
    struct bytes queued, taken;
    char failure[CORE_MESSAGE_SIZE];
};

/* Returns the cause of OpenSSL's first queued error. */
static const char *openssl_reason(void)
{
    unsigned long code = ERR_peek_error();
    const char *reason = ERR_SYSTEM_ERROR(code) ? error_text(error_from_errno(ERR_GET_REASON(code)))
                                                : ERR_reason_error_string(code);

    return reason != NULL ? reason : "unknown error";
}

/* ---- the BIO between OpenSSL and a session's buffers ---- */

static int bio_read(BIO *bio, char *data, size_t size, size_t *done)
{
    struct core_slice *input = &((struct client_tls_session *)BIO_get_data(bio))->input;

    BIO_clear_retry_flags(bio);
    *done = size < input->size ? size : input->size;
    if (*done == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(data, input->data, *done);
    input->data += *done;
    input->size -= *done;
    return 1;
}

static int bio_write(BIO *bio, const char *data, size_t size, size_t *done)
{
    struct client_tls_session *s = BIO_get_data(bio);

    bytes_append(&s->queued, data, size);
    *done = size;
    return 1;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* ---- contexts ---- */

/* Replaces OpenSSL's default callback, which would prompt for a key's passphrase on the terminal. */
static int no_passphrase(char *buffer, int size, int is_writing, void *data)
{
    (void)buffer, (void)size, (void)is_writing, (void)data;
    return -1;
}

/* Applies the revocation lists that the CA file contains. A CA needs none, and an outdated one stays in
 * force. */
static int on_verify(int is_valid, X509_STORE_CTX *verification)
{
    int error = X509_STORE_CTX_get_error(verification);

    if (is_valid || (error != X509_V_ERR_UNABLE_TO_GET_CRL && error != X509_V_ERR_CRL_HAS_EXPIRED &&
                     error != X509_V_ERR_CRL_NOT_YET_VALID))
        return is_valid;
    X509_STORE_CTX_set_error(verification, X509_V_OK);
    return 1;
}

static bool context_load_files(SSL_CTX *context, const struct watched_file *files, struct error *error)
{
    const char *ca = files[CA_FILE].path, *cert = files[CERT_FILE].path, *key = files[KEY_FILE].path;

    if (ca[0] == '\0' && SSL_CTX_set_default_verify_paths(context) != 1)
        (void)error_set(error, ERR_INVALID_ARGUMENT, "cannot load the system's CA certificates: %s",
                        openssl_reason());
    else if (ca[0] != '\0' && SSL_CTX_load_verify_file(context, ca) != 1)
        (void)error_set(error, ERR_INVALID_ARGUMENT, "cannot load CA certificates from %s: %s", ca,
                        openssl_reason());
    else if (cert[0] != '\0' && SSL_CTX_use_certificate_chain_file(context, cert) != 1)
        (void)error_set(error, ERR_INVALID_ARGUMENT, "cannot load the client certificate from %s: %s",
                        secret_safe_path(cert), openssl_reason());
    else if (cert[0] != '\0' && (SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) != 1 ||
                                 SSL_CTX_check_private_key(context) != 1))
        (void)error_set(
            error, ERR_INVALID_ARGUMENT,
            "cannot load the key from %s: %s; it must match the certificate and have no passphrase",
            secret_safe_path(key), openssl_reason());
    else
        return true;
    return false;
}

/* Replaces the context with one that holds the current files. Sessions keep their old context alive. */
static bool context_replace(struct client_tls *tls, struct error *error)
{
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    if (context == NULL) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "cannot initialize OpenSSL: %s", openssl_reason());
        ERR_clear_error();
        return false;
    }
    /* The system's configuration may have set a higher minimum. */
    if (SSL_CTX_get_min_proto_version(context) < TLS1_2_VERSION)
        SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, on_verify);
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context),
                                X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
    SSL_CTX_set_default_passwd_cb(context, no_passphrase);
    bool is_loaded = context_load_files(context, tls->files, error);
    ERR_clear_error();
    SSL_CTX_free(is_loaded ? tls->context : context);
    if (is_loaded)
        tls->context = context;
    return is_loaded;
}

/* Records the current status of the files. Returns true if one has changed or was replaced. */
static bool files_changed(struct client_tls *tls)
{
    bool changed = false;

    for (struct watched_file *f = tls->files; f < tls->files + FILE_COUNT; f++) {
        struct stat now;
        if (f->path[0] == '\0' || stat(f->path, &now) != 0)
            continue;
        changed |= now.st_dev != f->loaded.st_dev || now.st_ino != f->loaded.st_ino ||
                   now.st_size != f->loaded.st_size || now.st_ctim.tv_sec != f->loaded.st_ctim.tv_sec ||
                   now.st_ctim.tv_nsec != f->loaded.st_ctim.tv_nsec;
        f->loaded = now;
    }
    return changed;
}

bool client_tls_refresh(struct client_tls *tls, struct error *error)
{
    return !files_changed(tls) || context_replace(tls, error);
}

struct client_tls *client_tls_create(const struct client_security *security, struct error *error)
{
    struct client_tls *tls = memory_zalloc(sizeof(*tls));

    strcpy(tls->files[CA_FILE].path, security->ca_file);
    strcpy(tls->files[CERT_FILE].path, security->cert_file);
    strcpy(tls->files[KEY_FILE].path, security->key_file);
    strcpy(tls->server_name, security->server_name);
    files_changed(tls);
    if (!context_replace(tls, error)) {
        free(tls);
        return NULL;
    }
    tls->method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "flotilla");
    if (tls->method == NULL)
        abort();
    BIO_meth_set_read_ex(tls->method, bio_read);
    BIO_meth_set_write_ex(tls->method, bio_write);
    BIO_meth_set_ctrl(tls->method, bio_control);
    return tls;
}

void client_tls_destroy(struct client_tls *tls)
{
    if (tls == NULL)
        return;
    SSL_CTX_free(tls->context);
    BIO_meth_free(tls->method);
    free(tls);
}

/* ---- sessions ---- */

/* Makes OpenSSL check the certificate's subject alternative names. A host name is also sent as SNI, which
 * must not carry an IP address (RFC 6066, section 3). Returns false if memory is exhausted. */
static bool session_expect_name(struct client_tls_session *s)
{
    X509_VERIFY_PARAM *parameters = SSL_get0_param(s->ssl);

    X509_VERIFY_PARAM_set_hostflags(parameters, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
                                                    X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
    if (X509_VERIFY_PARAM_set1_ip_asc(parameters, s->name) == 1)
        return true;
    size_t size = strlen(s->name);
    if (size > 1 && s->name[size - 1] == '.') /* Certificates omit the final dot of an absolute name. */
        s->name[size - 1] = '\0';
    return X509_VERIFY_PARAM_set1_host(parameters, s->name, 0) == 1 &&
           SSL_set_tlsext_host_name(s->ssl, s->name) == 1;
}

struct client_tls_session *client_tls_session_create(struct client_tls *tls, const char *host)
{
    struct client_tls_session *s = memory_zalloc(sizeof(*s));
    BIO *bio = BIO_new(tls->method);

    snprintf(s->name, sizeof(s->name), "%s", tls->server_name[0] != '\0' ? tls->server_name : host);
    s->ssl = SSL_new(tls->context);
    if (bio == NULL || s->ssl == NULL || !session_expect_name(s))
        abort();
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    SSL_set_bio(s->ssl, bio, bio);
    SSL_set_connect_state(s->ssl);
    return s;
}

void client_tls_session_destroy(struct client_tls_session *s)
{
    if (s == NULL)
        return;
    SSL_free(s->ssl);
    bytes_close(&s->queued);
    bytes_close(&s->taken);
    free(s);
}

static void describe_bad_certificate(struct client_tls_session *s, long result)
{
    const char *reason = X509_verify_cert_error_string(result);

    switch (result) {
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        snprintf(s->failure, sizeof(s->failure),
                 "the node's certificate is not valid for %s: connect to a name that it contains, or add "
                 "this one to it",
                 s->name);
        break;
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        snprintf(s->failure, sizeof(s->failure), "the node's %s: renew it, or check this host's clock",
                 reason);
        break;
    case X509_V_ERR_CERT_REVOKED:
        snprintf(s->failure, sizeof(s->failure),
                 "the node's certificate is revoked: the node needs a new key");
        break;
    default:
        snprintf(s->failure, sizeof(s->failure),
                 "the node's certificate is not trusted (%s): provide the cluster's CA certificate", reason);
    }
}

static void describe_protocol_error(struct client_tls_session *s)
{
    const char *text = "TLS failed";

    switch (ERR_GET_REASON(ERR_peek_error())) {
    case SSL_R_WRONG_VERSION_NUMBER:
    case SSL_R_PACKET_LENGTH_TOO_LONG:
        text = "this port does not use TLS: check the port, or turn TLS off";
        break;
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
        text = "the node requires a client certificate: provide a certificate and its key, and check that "
               "this is not the peer port";
        break;
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
        text = "the client certificate has expired: renew it";
        break;
    case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
        text = "the client certificate is revoked: get a new key and certificate";
        break;
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
    case SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
        text = "the node rejected the client certificate: use one that its tls-client-ca-file has signed, "
               "and check that this is not the peer port";
        break;
    }
    snprintf(s->failure, sizeof(s->failure), "%s (%s)", text, openssl_reason());
}

/* Translates the result of an OpenSSL call that made no progress. Returns 0 if it needs input, or an error.
 */
static int session_status(struct client_tls_session *s, int result)
{
    int kind = SSL_get_error(s->ssl, result);

    if (kind == SSL_ERROR_WANT_READ)
        return 0;
    if (kind == SSL_ERROR_ZERO_RETURN)
        return ERR_CONNECTION_LOST;
    if (SSL_get_verify_result(s->ssl) != X509_V_OK)
        describe_bad_certificate(s, SSL_get_verify_result(s->ssl));
    else
        describe_protocol_error(s);
    return ERR_TLS;
}

void client_tls_received(struct client_tls_session *s, const void *data, size_t size)
{
    s->input = (struct core_slice){data, size};
}

int client_tls_handshake(struct client_tls_session *s)
{
    ERR_clear_error();
    int result = SSL_do_handshake(s->ssl);
    return result == 1 ? 1 : session_status(s, result);
}

ssize_t client_tls_read(struct client_tls_session *s, void *data, size_t size)
{
    size_t done;

    ERR_clear_error();
    return SSL_read_ex(s->ssl, data, size, &done) == 1 ? (ssize_t)done : session_status(s, 0);
}

/* Every record costs a cipher setup and 22 bytes, so the slices are packed into full records. Only slices and
 * ends of slices that are shorter than a record are copied for that. */
ssize_t client_tls_write(struct client_tls_session *s, const struct core_slice *slices, size_t count)
{
    unsigned char record[RECORD_SIZE];
    size_t total = 0, used = 0, done;
    bool ok = true;

    ERR_clear_error();
    for (size_t i = 0; i < count; i++) {
        for (size_t at = 0, size; ok && at < slices[i].size && total < WRITE_LIMIT;
             at += size, total += size) {
            size_t left = slices[i].size - at;
            size = left < RECORD_SIZE - used ? left : RECORD_SIZE - used;
            if (size == RECORD_SIZE) {
                ok = SSL_write_ex(s->ssl, slices[i].data + at, size, &done) == 1;
                continue;
            }
            memcpy(record + used, slices[i].data + at, size);
            used = (used + size) % RECORD_SIZE;
            if (used == 0)
                ok = SSL_write_ex(s->ssl, record, RECORD_SIZE, &done) == 1;
        }
    }
    if (ok && used > 0)
        ok = SSL_write_ex(s->ssl, record, used, &done) == 1;
    explicit_bzero(record, total < RECORD_SIZE ? total : RECORD_SIZE); /* It may have held a password. */
    return ok ? (ssize_t)total : ERR_CONNECTION_LOST;
}

void client_tls_shutdown(struct client_tls_session *s)
{
    SSL_shutdown(s->ssl);
    ERR_clear_error();
}

struct core_slice client_tls_output(struct client_tls_session *s)
{
    struct bytes written = s->taken;

    s->taken = s->queued;
    s->queued = written;
    s->queued.size = 0;
    return (struct core_slice){s->taken.data, s->taken.size};
}

const char *client_tls_failure(const struct client_tls_session *s)
{
    return s->failure;
}
