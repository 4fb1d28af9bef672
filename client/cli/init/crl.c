#include "client/cli/init/crl.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

/* ---- the file ---- */

/* Returns the list, or NULL. A missing file is an error, because a new list would lack the earlier entries.
 */
static X509_CRL *read_crl(const struct authority *authority, struct error *error)
{
    char path[INIT_PATH_SIZE];
    FILE *file = fopen(init_path(path, authority->directory, "ca.crl"), "re");
    if (file == NULL) {
        init_fail(error, "cannot read %s: %s; restore it from a node's copy", path, strerror(errno));
        return NULL;
    }
    X509_CRL *crl = PEM_read_X509_CRL(file, NULL, NULL, NULL);
    fclose(file);
    if (crl == NULL || X509_CRL_verify(crl, authority->pair.key) != 1) {
        init_fail(error, "%s does not begin with a CRL of ca.crt; restore it from a node's copy", path);
        X509_CRL_free(crl);
        return NULL;
    }
    return crl;
}

/* Like read_crl, for a change. Without the lock, one of two concurrent changes would be lost. The caller must
 * call unlock_crl, even after a failure. */
static X509_CRL *lock_crl(const struct authority *authority, int *lock, struct error *error)
{
    *lock = open(authority->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*lock < 0 || flock(*lock, LOCK_EX) != 0) {
        init_fail(error, "cannot lock %s: %s", authority->directory, strerror(errno));
        return NULL;
    }
    return read_crl(authority, error);
}

static void unlock_crl(X509_CRL *crl, int lock)
{
    X509_CRL_free(crl);
    if (lock >= 0) {
        close(lock);
    }
}

static bool write_crl(const X509_CRL *crl, const char *path, struct error *error)
{
    char *data = NULL;
    BIO *pem = BIO_new(BIO_s_mem());
    long size = pem != NULL && PEM_write_bio_X509_CRL(pem, crl) ? BIO_get_mem_data(pem, &data) : 0;
    bool ok = size > 0 ? init_replace_file(path, MODE_PUBLIC, data, (size_t)size, error)
                       : init_fail_openssl(error, "encode the CRL");
    BIO_free(pem);
    return ok;
}

bool crl_copy(const struct authority *authority, const char *path, struct error *error)
{
    X509_CRL *crl = read_crl(authority, error);
    bool ok = crl != NULL && write_crl(crl, path, error);
    X509_CRL_free(crl);
    return ok;
}

/* ---- signing ---- */

static bool increment_number(X509_CRL *crl)
{
    ASN1_INTEGER *old = X509_CRL_get_ext_d2i(crl, NID_crl_number, NULL, NULL), *next = ASN1_INTEGER_new();
    uint64_t number = 0;
    bool ok = next != NULL && (old == NULL || ASN1_INTEGER_get_uint64(&number, old)) &&
              ASN1_INTEGER_set_uint64(next, number + 1) &&
              X509_CRL_add1_ext_i2d(crl, NID_crl_number, next, 0, X509V3_ADD_REPLACE) == 1;
    ASN1_INTEGER_free(old);
    ASN1_INTEGER_free(next);
    return ok;
}

/* Signs the next version of the list, and replaces the authority's file. */
static bool publish(const struct authority *authority, X509_CRL *crl, struct error *error)
{
    char path[INIT_PATH_SIZE];
    ASN1_TIME *start = X509_gmtime_adj(NULL, -CERTIFICATE_BACKDATE_S);
    bool ok = start != NULL && X509_CRL_set1_lastUpdate(crl, start) &&
              X509_CRL_set1_nextUpdate(crl, X509_get0_notAfter(authority->pair.certificate)) &&
              increment_number(crl) && X509_CRL_sort(crl) &&
              X509_CRL_sign(crl, authority->pair.key, EVP_sha256()) > 0;
    ASN1_TIME_free(start);
    return ok ? write_crl(crl, init_path(path, authority->directory, "ca.crl"), error)
              : init_fail_openssl(error, "sign the CRL");
}

bool crl_create(const struct authority *authority, struct error *error)
{
    X509 *issuer = authority->pair.certificate;
    X509_CRL *crl = X509_CRL_new();
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, NULL, NULL, crl, 0);
    X509_EXTENSION *key_id = X509V3_EXT_nconf_nid(NULL, &context, NID_authority_key_identifier, "keyid");
    bool ok = crl != NULL && key_id != NULL && X509_CRL_set_version(crl, X509_CRL_VERSION_2) &&
              X509_CRL_set_issuer_name(crl, X509_get_subject_name(issuer)) &&
              X509_CRL_add_ext(crl, key_id, -1);
    ok = ok ? publish(authority, crl, error) : init_fail_openssl(error, "create the CRL");
    X509_EXTENSION_free(key_id);
    X509_CRL_free(crl);
    return ok;
}

bool crl_reissue(const struct authority *authority, struct error *error)
{
    int lock;
    X509_CRL *crl = lock_crl(authority, &lock, error);
    bool ok = crl != NULL && publish(authority, crl, error);
    unlock_crl(crl, lock);
    return ok;
}

/* ---- entries ---- */

static bool is_listed(X509_CRL *crl, X509 *certificate)
{
    return X509_CRL_get0_by_cert(crl, NULL, certificate) == 1;
}

bool crl_check_not_revoked(const struct authority *authority, X509 *certificate, struct error *error)
{
    X509_CRL *crl = read_crl(authority, error);
    bool ok =
        crl != NULL &&
        (!is_listed(crl, certificate) ||
         init_fail(error, "the certificate is revoked, so its key must not be used again; add --new-key"));
    X509_CRL_free(crl);
    return ok;
}

static bool add_entry(X509_CRL *crl, X509 *certificate, unsigned *added, struct error *error)
{
    if (is_listed(crl, certificate)) {
        return true;
    }
    X509_REVOKED *entry = X509_REVOKED_new();
    ASN1_TIME *date = X509_gmtime_adj(NULL, -CERTIFICATE_BACKDATE_S);
    bool ok = entry != NULL && date != NULL && X509_REVOKED_set_revocationDate(entry, date) &&
              X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificate)) &&
              X509_CRL_add0_revoked(crl, entry);
    ASN1_TIME_free(date);
    if (!ok) {
        X509_REVOKED_free(entry);
        return init_fail_openssl(error, "add an entry to the CRL");
    }
    (*added)++;
    return true;
}

static bool add_entries_for_key(const struct authority *authority, X509_CRL *crl, const EVP_PKEY *key,
                                unsigned *added, struct error *error)
{
    char directory[INIT_PATH_SIZE], path[INIT_PATH_SIZE];
    DIR *issued = opendir(init_path(directory, authority->directory, "issued"));
    if (issued == NULL) {
        return init_fail(error, "cannot read %s: %s", directory, strerror(errno));
    }
    bool ok = true;
    for (const struct dirent *entry; ok && (entry = readdir(issued)) != NULL;) {
        if (entry->d_name[0] == '.') {
            continue;
        }
        X509 *other = certificate_read(init_path(path, directory, entry->d_name), error);
        ok = other != NULL &&
             (EVP_PKEY_eq(X509_get0_pubkey(other), key) != 1 || add_entry(crl, other, added, error));
        X509_free(other);
    }
    closedir(issued);
    return ok;
}

bool crl_revoke(const struct authority *authority, X509 *certificate, unsigned *added, struct error *error)
{
    if (X509_check_ca(certificate) != 0) {
        return init_fail(error,
                         "the certificate belongs to a CA; remove it from the nodes' CA files instead");
    }
    if (X509_verify(certificate, authority->pair.key) != 1) {
        return init_fail(error, "the CA in %s has not issued this certificate; select its CA with --ca",
                         authority->directory);
    }
    int lock;
    X509_CRL *crl = lock_crl(authority, &lock, error);
    *added = 0;
    bool ok = crl != NULL && add_entry(crl, certificate, added, error) &&
              add_entries_for_key(authority, crl, X509_get0_pubkey(certificate), added, error) &&
              (*added == 0 || publish(authority, crl, error));
    unlock_crl(crl, lock);
    return ok;
}
