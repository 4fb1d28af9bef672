/* Generates keys and certificates with OpenSSL; see certificates.h. */
#include "tests/unit/support/certificates.h"
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEFAULT_NOT_BEFORE_MS INT64_C(1000000000000)
#define DEFAULT_NOT_AFTER_MS  INT64_C(4000000000000)

static void require(bool condition, const char *step)
{
    if (condition)
        return;
    fprintf(stderr, "test certificates: can't %s\n", step);
    ERR_print_errors_fp(stderr);
    abort();
}

static void set_subject(X509 *x, const char *subject)
{
    char *copy = strdup(subject), *rest = copy;
    for (char *field; (field = strtok_r(rest, "/", &rest)) != NULL;) {
        const char *type = strsep(&field, "=");
        require(X509_NAME_add_entry_by_txt(X509_get_subject_name(x), type, MBSTRING_UTF8,
                                           (const unsigned char *)field, -1, -1, 0) == 1,
                "set the subject");
    }
    free(copy);
}

static void add_extension(X509 *x, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;
    if (value == NULL)
        return;
    X509V3_set_ctx(&context, issuer, x, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, nid, value);
    require(extension != NULL && X509_add_ext(x, extension, -1) == 1, "add an extension");
    X509_EXTENSION_free(extension);
}

static X509 *create_unsigned(EVP_PKEY *key, const struct certificate_options *o)
{
    X509 *x = X509_new();
    uint64_t serial;
    require(RAND_bytes((unsigned char *)&serial, sizeof(serial)) == 1, "draw a serial number");
    X509_set_version(x, X509_VERSION_3);
    ASN1_INTEGER_set_uint64(X509_get_serialNumber(x), serial | 1);
    ASN1_TIME_set(X509_getm_notBefore(x),
                  (o->not_before_ms != 0 ? o->not_before_ms : DEFAULT_NOT_BEFORE_MS) / 1000);
    ASN1_TIME_set(X509_getm_notAfter(x),
                  (o->not_after_ms != 0 ? o->not_after_ms : DEFAULT_NOT_AFTER_MS) / 1000);
    set_subject(x, o->subject != NULL ? o->subject : "/CN=test");
    X509_set_pubkey(x, key);
    return x;
}

static void sign(X509 *x, X509 *issuer, EVP_PKEY *issuer_key, const struct certificate_options *o)
{
    X509_set_issuer_name(x, X509_get_subject_name(issuer));
    add_extension(x, issuer, NID_basic_constraints, o->is_authority ? "critical,CA:TRUE" : "CA:FALSE");
    add_extension(x, issuer, NID_key_usage, o->is_authority ? "critical,keyCertSign" : "digitalSignature");
    add_extension(x, issuer, NID_subject_key_identifier, "hash");
    add_extension(x, issuer, NID_authority_key_identifier, x != issuer ? "keyid" : NULL);
    add_extension(x, issuer, NID_subject_alt_name, o->names);
    add_extension(x, issuer, NID_ext_key_usage, o->usage);
    require(X509_sign(x, issuer_key, EVP_sha256()) > 0, "sign");
}

static void sign_by(X509 *x, const struct certificate *issuer, const struct certificate_options *o)
{
    BIO *text = BIO_new_mem_buf(issuer->pem, -1), *key_text = BIO_new_mem_buf(issuer->key_pem, -1);
    X509 *issuer_x = PEM_read_bio_X509(text, NULL, NULL, NULL);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(key_text, NULL, NULL, NULL);
    require(issuer_x != NULL && key != NULL, "read the issuer");
    sign(x, issuer_x, key, o);
    EVP_PKEY_free(key);
    X509_free(issuer_x);
    BIO_free(key_text);
    BIO_free(text);
}

static void take_text(BIO *bio, char *out, int size)
{
    int n = BIO_read(bio, out, size);
    require(n > 0 && n < size, "store the PEM text");
    out[n] = '\0';
}

void certificate_create(struct certificate *c, const struct certificate *issuer,
                        const struct certificate_options *options)
{
    EVP_PKEY *key = options->rsa_bits > 0 ? EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)options->rsa_bits)
                                          : EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    require(key != NULL, "generate a key");
    X509 *x = create_unsigned(key, options);
    if (issuer != NULL)
        sign_by(x, issuer, options);
    else
        sign(x, x, key, options);
    BIO *bio = BIO_new(BIO_s_mem());
    PEM_write_bio_X509(bio, x);
    take_text(bio, c->pem, sizeof(c->pem));
    PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL);
    take_text(bio, c->key_pem, sizeof(c->key_pem));
    BIO_free(bio);
    X509_free(x);
    EVP_PKEY_free(key);
}

void certificate_create_authority(struct certificate *c, const char *name)
{
    char subject[128];
    snprintf(subject, sizeof(subject), "/CN=%s", name);
    certificate_create(c, NULL, &(struct certificate_options){.subject = subject, .is_authority = true});
}

static X509 *parse(const struct certificate *c)
{
    BIO *text = BIO_new_mem_buf(c->pem, -1);
    X509 *x = PEM_read_bio_X509(text, NULL, NULL, NULL);
    require(x != NULL, "read a certificate");
    BIO_free(text);
    return x;
}

void certificate_append_crl(char *pem, size_t capacity, const struct certificate *issuer,
                            const struct certificate *revoked, int64_t next_update_ms)
{
    BIO *key_text = BIO_new_mem_buf(issuer->key_pem, -1), *out = BIO_new(BIO_s_mem());
    EVP_PKEY *key = PEM_read_bio_PrivateKey(key_text, NULL, NULL, NULL);
    ASN1_TIME *start = ASN1_TIME_set(NULL, DEFAULT_NOT_BEFORE_MS / 1000),
              *end = ASN1_TIME_set(NULL, next_update_ms / 1000);
    X509 *issuer_x = parse(issuer);
    X509_CRL *crl = X509_CRL_new();
    X509_CRL_set_issuer_name(crl, X509_get_subject_name(issuer_x));
    X509_CRL_set1_lastUpdate(crl, start);
    X509_CRL_set1_nextUpdate(crl, end);
    if (revoked != NULL) {
        X509 *x = parse(revoked);
        X509_REVOKED *entry = X509_REVOKED_new();
        X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(x));
        X509_REVOKED_set_revocationDate(entry, start);
        X509_CRL_add0_revoked(crl, entry);
        X509_free(x);
    }
    require(X509_CRL_sign(crl, key, EVP_sha256()) > 0 && PEM_write_bio_X509_CRL(out, crl) == 1, "sign a CRL");
    take_text(out, pem + strlen(pem), (int)(capacity - strlen(pem)));
    X509_CRL_free(crl);
    X509_free(issuer_x);
    ASN1_TIME_free(start);
    ASN1_TIME_free(end);
    EVP_PKEY_free(key);
    BIO_free(out);
    BIO_free(key_text);
}

struct tls_options certificate_tls_options(const struct certificate *own, const struct certificate *authority)
{
    struct tls_options options = {.certificate = {own->pem, strlen(own->pem)},
                                  .key = {own->key_pem, strlen(own->key_pem)}};
    if (authority != NULL) {
        options.authorities = (struct tls_pem){authority->pem, strlen(authority->pem)};
        options.verify = TLS_VERIFY_REQUIRED;
    }
    return options;
}

void certificate_write_file(struct env *env, const char *path, const char *text)
{
    struct env_file *file;
    const struct env_iovec content = {text, strlen(text)};
    require(env_file_open(env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file) == 0, "create a file");
    require(content.size == 0 || env_file_write(file, &content, 1, 0) == 0, "write a file");
    require(env_file_sync(file) == 0, "sync a file");
    env_file_close(env, file);
}
