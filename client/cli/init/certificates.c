#include "client/cli/init/certificates.h"

#include "client/cli/init/crl.h"
#include "node/config/address.h"
#include <errno.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SERIAL_BITS = 127 };

struct profile {
    const char *constraints, *usage, *extended_usage;
};

static const struct profile authority_profile = {"critical,CA:TRUE,pathlen:0", "critical,keyCertSign,cRLSign",
                                                 NULL};
static const struct profile node_profile = {"critical,CA:FALSE", "critical,digitalSignature",
                                            "serverAuth,clientAuth"};
static const struct profile client_profile = {"critical,CA:FALSE", "critical,digitalSignature", "clientAuth"};

/* ---- names ---- */

static bool add_name(GENERAL_NAMES **names, int type, const char *text, struct error *error)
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
        return init_fail_openssl(error, "add a name to the certificate");
    }
    return true;
}

bool names_add_host(GENERAL_NAMES **names, const char *text, struct error *error)
{
    char host[ADDRESS_HOST_SIZE];
    bool is_wildcard = strncmp(text, "*.", 2) == 0;
    if (host_parse(is_wildcard ? text + 2 : text, host, NULL) != 0 || host[0] == 0) {
        return init_fail(error, "\"%.80s\" is not a host name or an IP address", text);
    }
    host[strcspn(host, "%")] = 0; /* A certificate cannot hold the zone of an IPv6 address. */
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
    int type = address != NULL ? GEN_IPADD : GEN_DNS;
    ASN1_OCTET_STRING_free(address);
    return add_name(names, type, is_wildcard ? text : host, error);
}

bool names_add_uri(GENERAL_NAMES **names, const char *uri, struct error *error)
{
    return add_name(names, GEN_URI, uri, error);
}

/* ---- distribution points ---- */

bool crl_url_check(const char *url, struct error *error)
{
    if (url == NULL) {
        return true;
    }
    bool ok =
        (strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0) && strlen(url) < CRL_URL_SIZE;
    /* A comma would start another name in OpenSSL's syntax for extensions. */
    for (const char *c = url; ok && *c != 0; c++) {
        ok = *c > ' ' && *c <= '~' && *c != ',';
    }
    return ok || init_fail(error,
                           "\"%.80s\" is not a URL for a CRL: it must begin with http:// or https://, and "
                           "have at most %d ASCII characters without spaces or commas",
                           url, CRL_URL_SIZE - 1);
}

/* Writes the name under which nodes serve the CRL of a certificate's issuer, and returns `out`. */
static const char *crl_file_name(const X509 *certificate, char out[32])
{
    snprintf(out, 32, "%08lx.crl", X509_NAME_hash_ex(X509_get_issuer_name(certificate), NULL, NULL, NULL));
    return out;
}

/* Copies the first distribution point, or "" if there is none. */
static void read_crl_url(const X509 *certificate, char url[CRL_URL_SIZE])
{
    CRL_DIST_POINTS *points = X509_get_ext_d2i(certificate, NID_crl_distribution_points, NULL, NULL);
    const DIST_POINT *point = sk_DIST_POINT_value(points, 0);
    const GENERAL_NAME *name = point != NULL && point->distpoint != NULL && point->distpoint->type == 0
                                   ? sk_GENERAL_NAME_value(point->distpoint->name.fullname, 0)
                                   : NULL;
    url[0] = 0;
    if (name != NULL && name->type == GEN_URI && ASN1_STRING_length(name->d.ia5) < CRL_URL_SIZE) {
        snprintf(url, CRL_URL_SIZE, "%.*s", ASN1_STRING_length(name->d.ia5),
                 ASN1_STRING_get0_data(name->d.ia5));
    }
    CRL_DIST_POINTS_free(points);
}

/* Returns the distribution point for the successor of `old`, or NULL for the authority's default. A URL that
 * names the list of another CA is kept only as its directory. */
static const char *inherit_crl_url(const struct authority *authority, X509 *old, char url[CRL_URL_SIZE])
{
    char name[32];
    read_crl_url(old, url);
    char *slash = strrchr(url, '/');
    if (slash != NULL && X509_issuer_name_cmp(old, authority->pair.certificate) == 0) {
        return url;
    }
    if (slash == NULL || authority->crl_url[0] != 0 || strcmp(slash + 1, crl_file_name(old, name)) != 0) {
        return NULL;
    }
    slash[1] = 0;
    return url;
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
    if (X509_gmtime_adj(X509_getm_notBefore(certificate), -CERTIFICATE_BACKDATE_S) == NULL ||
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

static bool add_distribution_point(X509 *c, X509 *issuer, const char *url)
{
    char value[CRL_URL_SIZE + 64], name[32];
    if (url[0] == 0) {
        return true;
    }
    snprintf(value, sizeof(value), "URI:%s%s", url,
             url[strlen(url) - 1] == '/' ? crl_file_name(c, name) : "");
    return add_extension(c, issuer, NID_crl_distribution_points, value);
}

static bool keep_copy(const struct authority *authority, const X509 *certificate, struct error *error)
{
    char directory[INIT_PATH_SIZE], path[INIT_PATH_SIZE], name[64];
    BIGNUM *serial = ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), NULL);
    char *digits = serial != NULL ? BN_bn2hex(serial) : NULL;
    BN_free(serial);
    if (digits == NULL) {
        return init_fail_openssl(error, "format the serial number");
    }
    snprintf(name, sizeof(name), "%s.crt", digits);
    OPENSSL_free(digits);
    /* If the directory is missing afterwards, the write reports it. */
    (void)mkdir(init_path(directory, authority->directory, "issued"), 0700);
    return certificate_write(certificate, init_path(path, directory, name), error);
}

/* Sets `*certificate`, even after a failure. An authority that has no certificate yet signs its own. */
static bool sign(const struct authority *authority, const X509_NAME *subject, EVP_PKEY *key,
                 const struct certificate_request *request, X509 **certificate, struct error *error)
{
    bool is_own = authority->pair.certificate == NULL;
    const struct profile *profile = is_own             ? &authority_profile
                                    : request->is_node ? &node_profile
                                                       : &client_profile;
    const char *crl_url = request->crl_url != NULL ? request->crl_url : authority->crl_url;
    if (!crl_url_check(crl_url[0] != 0 ? crl_url : request->crl_url, error)) {
        return false;
    }
    X509 *c = X509_new(), *issuer = is_own ? c : authority->pair.certificate;
    *certificate = c;
    bool ok = c != NULL && key != NULL && X509_set_version(c, X509_VERSION_3) && set_serial(c) &&
              X509_set_subject_name(c, subject) && X509_set_issuer_name(c, X509_get_subject_name(issuer)) &&
              X509_set_pubkey(c, key) && set_validity(c, issuer, request->lifetime_ms) &&
              add_extensions(c, issuer, profile, request->names) &&
              (is_own || add_distribution_point(c, issuer, crl_url)) &&
              X509_sign(c, authority->pair.key, EVP_sha256()) > 0;
    return ok ? is_own || keep_copy(authority, c, error) : init_fail_openssl(error, "create the certificate");
}

static EVP_PKEY *generate_key(void)
{
    return EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
}

/* `issued` may be the authority's own pair. */
bool authority_issue(const struct authority *authority, const struct certificate_request *request,
                     struct key_pair *issued, struct error *error)
{
    X509_NAME *subject = X509_NAME_new();
    issued->key = generate_key();
    bool ok =
        subject != NULL && X509_NAME_add_entry_by_NID(subject, NID_commonName, MBSTRING_UTF8,
                                                      (const unsigned char *)request->common_name, -1, -1, 0);
    ok = ok ? sign(authority, subject, issued->key, request, &issued->certificate, error)
            : init_fail_openssl(error, "create the certificate");
    X509_NAME_free(subject);
    return ok;
}

bool authority_renew(const struct authority *authority, X509 *old, const struct certificate_request *request,
                     bool has_new_key, struct key_pair *renewed, struct error *error)
{
    char url[CRL_URL_SIZE];
    struct certificate_request completed = *request;
    if (X509_check_ca(old) != 0) {
        return init_fail(error, "the certificate belongs to a CA; renew it by naming the cluster's "
                                "directory, or create a new CA with `flotilla cert ca`");
    }
    if (!has_new_key && !crl_check_not_revoked(authority, old, error)) {
        return false;
    }
    completed.is_node = (X509_get_extended_key_usage(old) & XKU_SSL_SERVER) != 0;
    if (completed.crl_url == NULL) {
        completed.crl_url = inherit_crl_url(authority, old, url);
    }
    renewed->key = has_new_key ? generate_key() : NULL;
    return sign(authority, X509_get_subject_name(old), has_new_key ? renewed->key : X509_get0_pubkey(old),
                &completed, &renewed->certificate, error);
}

/* ---- files ---- */

typedef bool file_writer(const char *path, mode_t mode, const void *data, size_t size, struct error *error);

/* Writes the content of a memory BIO to a file and frees the BIO. */
static bool write_pem(BIO *pem, bool is_encoded, file_writer *writer, const char *path, mode_t mode,
                      struct error *error)
{
    char *data = NULL;
    long size = is_encoded ? BIO_get_mem_data(pem, &data) : 0;
    bool ok =
        size > 0 ? writer(path, mode, data, (size_t)size, error) : init_fail_openssl(error, "encode PEM");
    BIO_free(pem);
    return ok;
}

static bool write_certificate(const X509 *certificate, file_writer *writer, const char *path,
                              struct error *error)
{
    BIO *pem = BIO_new(BIO_s_mem());
    return write_pem(pem, pem != NULL && PEM_write_bio_X509(pem, certificate), writer, path, MODE_PUBLIC,
                     error);
}

static bool write_key(const EVP_PKEY *key, file_writer *writer, const char *path, struct error *error)
{
    BIO *pem = BIO_new(BIO_s_secmem());
    bool is_encoded = pem != NULL && PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL);
    return write_pem(pem, is_encoded, writer, path, MODE_SECRET, error);
}

bool certificate_write(const X509 *certificate, const char *path, struct error *error)
{
    return write_certificate(certificate, init_create_file, path, error);
}

bool key_pair_write(const struct key_pair *pair, const char *prefix, struct error *error)
{
    char key_path[INIT_PATH_SIZE], certificate_path[INIT_PATH_SIZE];
    snprintf(key_path, sizeof(key_path), "%.4200s.key", prefix);
    snprintf(certificate_path, sizeof(certificate_path), "%.4200s.crt", prefix);
    if (!write_key(pair->key, init_create_file, key_path, error)) {
        return false;
    }
    if (!certificate_write(pair->certificate, certificate_path, error)) {
        unlink(key_path);
        return false;
    }
    return true;
}

bool key_pair_replace(const struct key_pair *pair, const char *path, struct error *error)
{
    if (pair->key != NULL) {
        char key_path[INIT_PATH_SIZE];
        const char *suffix = strrchr(path, '.');
        if (suffix == NULL || strcmp(suffix, ".crt") != 0) {
            return init_fail(error,
                             "a new key is written next to its certificate, whose name must end with .crt");
        }
        snprintf(key_path, sizeof(key_path), "%.*s.key", (int)(suffix - path), path);
        if (!write_key(pair->key, init_replace_file, key_path, error)) {
            return false;
        }
    }
    return write_certificate(pair->certificate, init_replace_file, path, error);
}

void key_pair_close(struct key_pair *pair)
{
    X509_free(pair->certificate);
    EVP_PKEY_free(pair->key);
    *pair = (struct key_pair){0};
}

X509 *certificate_read(const char *path, struct error *error)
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

bool authority_create(struct authority *authority, const char *directory, int64_t lifetime_ms,
                      const char *crl_url, struct error *error)
{
    /* Each authority has its own name, because some verifiers try only the first CA with a matching name. */
    char name[32], path[INIT_PATH_SIZE];
    unsigned suffix;
    if (RAND_bytes((unsigned char *)&suffix, sizeof(suffix)) != 1) {
        return init_fail_openssl(error, "get random bytes");
    }
    snprintf(name, sizeof(name), "Flotilla CA %08x", suffix);
    const struct certificate_request request = {.common_name = name, .lifetime_ms = lifetime_ms};
    snprintf(authority->directory, INIT_PATH_SIZE, "%s", directory);
    snprintf(authority->crl_url, CRL_URL_SIZE, "%s", crl_url != NULL ? crl_url : "");
    return crl_url_check(crl_url, error) && authority_issue(authority, &request, &authority->pair, error) &&
           init_create_directory(directory, error) &&
           key_pair_write(&authority->pair, init_path(path, directory, "ca"), error) &&
           crl_create(authority, error) &&
           (crl_url == NULL || init_create_file(init_path(path, directory, "crl-url"), MODE_PUBLIC, crl_url,
                                                strlen(crl_url), error));
}

static bool load_crl_url(struct authority *authority, struct error *error)
{
    char path[INIT_PATH_SIZE];
    FILE *file = fopen(init_path(path, authority->directory, "crl-url"), "re");
    if (file == NULL) {
        return errno == ENOENT || init_fail(error, "cannot read %s: %s", path, strerror(errno));
    }
    if (fgets(authority->crl_url, CRL_URL_SIZE, file) == NULL) {
        authority->crl_url[0] = 0;
    }
    authority->crl_url[strcspn(authority->crl_url, "\r\n")] = 0;
    fclose(file);
    return true;
}

static bool load_key_pair(struct key_pair *authority, const char *directory, struct error *error)
{
    char path[INIT_PATH_SIZE];
    authority->certificate = certificate_read(init_path(path, directory, "ca.crt"), error);
    if (authority->certificate == NULL) {
        return false;
    }
    if (X509_check_ca(authority->certificate) == 0) {
        return init_fail(error, "%s is not the certificate of a CA", path);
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

static bool load(struct authority *authority, const char *directory, struct error *error)
{
    snprintf(authority->directory, INIT_PATH_SIZE, "%s", directory);
    return load_key_pair(&authority->pair, directory, error) && load_crl_url(authority, error);
}

static bool lasts_for(const X509 *certificate, int64_t duration_ms)
{
    time_t end = time(NULL) + (time_t)(duration_ms / 1000);
    return X509_cmp_time(X509_get0_notAfter(certificate), &end) > 0;
}

bool authority_load(struct authority *authority, const char *directory, struct error *error)
{
    return load(authority, directory, error) &&
           (lasts_for(authority->pair.certificate, 0) ||
            init_fail(error,
                      "%s/ca.crt has expired; renew it with `flotilla cert renew flotilla-cluster`, or "
                      "create a new CA with `flotilla cert ca`",
                      directory));
}

/* The name, the key and the extensions stay, so the old and the new certificate verify the same signatures.
 */
static bool extend(struct authority *authority, int64_t lifetime_ms, struct error *error)
{
    char path[INIT_PATH_SIZE];
    X509 *c = authority->pair.certificate;
    if (!set_serial(c) || !set_validity(c, c, lifetime_ms) ||
        X509_sign(c, authority->pair.key, EVP_sha256()) <= 0) {
        return init_fail_openssl(error, "renew the CA");
    }

    /* The certificate is written last, so that a repetition after a failure renews the list too. */
    return crl_reissue(authority, error) &&
           write_certificate(c, init_replace_file, init_path(path, authority->directory, "ca.crt"), error);
}

bool authority_load_extended(struct authority *authority, const char *directory, int64_t needed_ms,
                             struct error *error)
{
    if (!load(authority, directory, error)) {
        return false;
    }

    /* Only its own issuer can extend an intermediate CA. */
    X509 *c = authority->pair.certificate;
    if (X509_verify(c, authority->pair.key) != 1) {
        return lasts_for(c, 0) ||
               init_fail(error, "%s/ca.crt has expired; get a new one from its issuer", directory);
    }
    if (lasts_for(c, needed_ms)) {
        return true;
    }

    /* OpenSSL caches the digest of a certificate, so the changed one is read again. */
    bool ok = extend(authority, needed_ms > AUTHORITY_LIFETIME_MS ? needed_ms : AUTHORITY_LIFETIME_MS, error);
    key_pair_close(&authority->pair);
    *authority = (struct authority){0};
    return ok && load(authority, directory, error);
}
