#include "client/cli/init/certificates.h"

#include "node/config/address.h"
#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <string.h>
#include <unistd.h>

/* A certificate is valid from a day before its creation, so that hosts whose clocks are behind accept it. */
enum { BACKDATE_S = 86400, SERIAL_BITS = 127 };

struct profile {
    const char *constraints, *usage, *extended_usage;
};

static const struct profile authority_profile = {"critical,CA:TRUE,pathlen:0", "critical,keyCertSign,cRLSign",
                                                 NULL};
static const struct profile node_profile = {"critical,CA:FALSE", "critical,digitalSignature",
                                            "serverAuth,clientAuth"};
static const struct profile client_profile = {"critical,CA:FALSE", "critical,digitalSignature", "clientAuth"};

static bool openssl_fail(struct init_error *error, const char *action)
{
    const char *reason = ERR_reason_error_string(ERR_get_error());
    ERR_clear_error();
    return init_fail(error, "cannot %s: %s", action, reason != NULL ? reason : "unknown error in OpenSSL");
}

/* ---- names ---- */

static bool add_name(GENERAL_NAMES **names, int type, const char *text, struct init_error *error)
{
    if (*names == NULL) {
        *names = GENERAL_NAMES_new();
    }
    GENERAL_NAME *name = *names != NULL ? a2i_GENERAL_NAME(NULL, NULL, NULL, type, text, 0) : NULL;
    for (int i = 0; name != NULL && i < sk_GENERAL_NAME_num(*names); i++) {
        if (GENERAL_NAME_cmp(name, sk_GENERAL_NAME_value(*names, i)) == 0) {
            GENERAL_NAME_free(name);
            return true;
        }
    }
    if (name == NULL || sk_GENERAL_NAME_push(*names, name) == 0) {
        GENERAL_NAME_free(name);
        return openssl_fail(error, "add a name to the certificate");
    }
    return true;
}

bool names_add_host(GENERAL_NAMES **names, const char *text, struct init_error *error)
{
    char host[ADDRESS_HOST_SIZE], reason[200];
    bool is_wildcard = strncmp(text, "*.", 2) == 0;
    if (host_parse(is_wildcard ? text + 2 : text, host, reason, sizeof(reason)) != 0 || host[0] == 0) {
        return init_fail(error, "\"%.80s\" is not a host name or an IP address", text);
    }
    host[strcspn(host, "%")] = 0; /* A certificate cannot hold the zone of an IPv6 address. */
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
    int type = address != NULL ? GEN_IPADD : GEN_DNS;
    ASN1_OCTET_STRING_free(address);
    return add_name(names, type, is_wildcard ? text : host, error);
}

bool names_add_uri(GENERAL_NAMES **names, const char *uri, struct init_error *error)
{
    return add_name(names, GEN_URI, uri, error);
}

/* ---- signing ---- */

static bool set_serial(X509 *certificate)
{
    BIGNUM *serial = BN_new();
    bool ok = serial != NULL && BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
              BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(certificate)) != NULL;
    BN_free(serial);
    return ok;
}

static bool set_validity(X509 *certificate, const X509 *issuer, int64_t lifetime_ms)
{
    int days = (int)(lifetime_ms / CERTIFICATE_DAY_MS);
    long seconds = (long)(lifetime_ms % CERTIFICATE_DAY_MS / 1000);
    if (X509_gmtime_adj(X509_getm_notBefore(certificate), -BACKDATE_S) == NULL ||
        X509_time_adj_ex(X509_getm_notAfter(certificate), days, seconds, NULL) == NULL) {
        return false;
    }
    const ASN1_TIME *limit = X509_get0_notAfter(issuer);
    return ASN1_TIME_compare(X509_get0_notAfter(certificate), limit) <= 0 ||
           X509_set1_notAfter(certificate, limit);
}

static bool add_extension(X509 *certificate, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, nid, value);
    bool ok = extension != NULL && X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return ok;
}

static bool add_extensions(X509 *c, X509 *issuer, const struct profile *profile, GENERAL_NAMES *names)
{
    return add_extension(c, issuer, NID_basic_constraints, profile->constraints) &&
           add_extension(c, issuer, NID_key_usage, profile->usage) &&
           (profile->extended_usage == NULL ||
            add_extension(c, issuer, NID_ext_key_usage, profile->extended_usage)) &&
           add_extension(c, issuer, NID_subject_key_identifier, "hash") &&
           (issuer == c || add_extension(c, issuer, NID_authority_key_identifier, "keyid,issuer")) &&
           (names == NULL || X509_add1_ext_i2d(c, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT) == 1);
}

/* Returns a signed certificate, or NULL. An authority that has no certificate yet signs its own. */
static X509 *sign(const struct key_pair *authority, const X509_NAME *subject, EVP_PKEY *key,
                  const struct profile *profile, GENERAL_NAMES *names, int64_t lifetime_ms)
{
    X509 *c = X509_new(), *issuer = authority->certificate != NULL ? authority->certificate : c;
    if (c != NULL && X509_set_version(c, X509_VERSION_3) && set_serial(c) &&
        X509_set_subject_name(c, subject) && X509_set_issuer_name(c, X509_get_subject_name(issuer)) &&
        X509_set_pubkey(c, key) && set_validity(c, issuer, lifetime_ms) &&
        add_extensions(c, issuer, profile, names) && X509_sign(c, authority->key, EVP_sha256()) > 0) {
        return c;
    }
    X509_free(c);
    return NULL;
}

/* `authority` may be `pair` itself. */
static bool generate(const struct key_pair *authority, const struct certificate_request *request,
                     const struct profile *profile, struct key_pair *pair, struct init_error *error)
{
    X509_NAME *subject = X509_NAME_new();
    pair->key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    if (subject != NULL && pair->key != NULL &&
        X509_NAME_add_entry_by_NID(subject, NID_commonName, MBSTRING_UTF8,
                                   (const unsigned char *)request->common_name, -1, -1, 0)) {
        pair->certificate =
            sign(authority, subject, pair->key, profile, request->names, request->lifetime_ms);
    }
    X509_NAME_free(subject);
    return pair->certificate != NULL || openssl_fail(error, "create the certificate");
}

bool authority_issue(const struct key_pair *authority, const struct certificate_request *request,
                     struct key_pair *issued, struct init_error *error)
{
    return generate(authority, request, request->is_node ? &node_profile : &client_profile, issued, error);
}

X509 *authority_renew(const struct key_pair *authority, X509 *old, GENERAL_NAMES *names, int64_t lifetime_ms,
                      struct init_error *error)
{
    if (X509_check_ca(old) != 0) {
        init_fail(error, "the certificate belongs to a CA; create a new CA with `flotilla cert ca`");
        return NULL;
    }
    bool is_node = (X509_get_extended_key_usage(old) & XKU_SSL_SERVER) != 0;
    X509 *renewed = sign(authority, X509_get_subject_name(old), X509_get0_pubkey(old),
                         is_node ? &node_profile : &client_profile, names, lifetime_ms);
    if (renewed == NULL) {
        openssl_fail(error, "create the certificate");
    }
    return renewed;
}

/* ---- files ---- */

/* Writes the content of a memory BIO to a new file and frees the BIO. */
static bool write_pem(BIO *pem, bool is_encoded, const char *path, mode_t mode, struct init_error *error)
{
    char *data = NULL;
    long size = is_encoded ? BIO_get_mem_data(pem, &data) : 0;
    bool ok = size > 0 ? init_create_file(path, mode, data, (size_t)size, error)
                       : openssl_fail(error, "encode PEM");
    BIO_free(pem);
    return ok;
}

bool certificate_write(const X509 *certificate, const char *path, struct init_error *error)
{
    BIO *pem = BIO_new(BIO_s_mem());
    return write_pem(pem, pem != NULL && PEM_write_bio_X509(pem, certificate), path, MODE_PUBLIC, error);
}

bool key_pair_write(const struct key_pair *pair, const char *prefix, struct init_error *error)
{
    char key_path[INIT_PATH_SIZE], certificate_path[INIT_PATH_SIZE];
    snprintf(key_path, sizeof(key_path), "%.4200s.key", prefix);
    snprintf(certificate_path, sizeof(certificate_path), "%.4200s.crt", prefix);
    BIO *pem = BIO_new(BIO_s_secmem());
    bool is_encoded = pem != NULL && PEM_write_bio_PrivateKey(pem, pair->key, NULL, NULL, 0, NULL, NULL);
    if (!write_pem(pem, is_encoded, key_path, MODE_SECRET, error)) {
        return false;
    }
    if (!certificate_write(pair->certificate, certificate_path, error)) {
        unlink(key_path);
        return false;
    }
    return true;
}

void key_pair_close(struct key_pair *pair)
{
    X509_free(pair->certificate);
    EVP_PKEY_free(pair->key);
    *pair = (struct key_pair){0};
}

X509 *certificate_read(const char *path, struct init_error *error)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        init_fail(error, "cannot read %s: %s", path, strerror(errno));
        return NULL;
    }
    X509 *certificate = PEM_read_X509(file, NULL, NULL, NULL);
    fclose(file);
    if (certificate == NULL) {
        init_fail(error, "%s does not contain a PEM certificate", path);
    }
    return certificate;
}

bool authority_create(struct key_pair *authority, const char *directory, int64_t lifetime_ms,
                      struct init_error *error)
{
    /* Each authority has its own name, because some verifiers try only the first CA with a matching name. */
    char name[32], prefix[INIT_PATH_SIZE];
    unsigned suffix;
    if (RAND_bytes((unsigned char *)&suffix, sizeof(suffix)) != 1) {
        return openssl_fail(error, "get random bytes");
    }
    snprintf(name, sizeof(name), "Flotilla CA %08x", suffix);
    const struct certificate_request request = {.common_name = name, .lifetime_ms = lifetime_ms};
    return generate(authority, &request, &authority_profile, authority, error) &&
           init_create_directory(directory, error) &&
           key_pair_write(authority, init_path(prefix, directory, "ca"), error);
}

bool authority_load(struct key_pair *authority, const char *directory, struct init_error *error)
{
    char path[INIT_PATH_SIZE];
    authority->certificate = certificate_read(init_path(path, directory, "ca.crt"), error);
    if (authority->certificate == NULL) {
        return false;
    }
    if (X509_check_ca(authority->certificate) == 0) {
        return init_fail(error, "%s is not the certificate of a CA", path);
    }
    if (X509_cmp_current_time(X509_get0_notAfter(authority->certificate)) <= 0) {
        return init_fail(error, "%s has expired; create a new CA with `flotilla cert ca`", path);
    }
    FILE *file = fopen(init_path(path, directory, "ca.key"), "re");
    if (file == NULL) {
        return init_fail(error, "cannot read %s: %s", path, strerror(errno));
    }
    authority->key = PEM_read_PrivateKey(file, NULL, NULL, NULL);
    fclose(file);
    return (authority->key != NULL && X509_check_private_key(authority->certificate, authority->key) == 1) ||
           init_fail(error, "%s does not contain the private key of ca.crt", path);
}
