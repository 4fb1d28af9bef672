/* Parses and checks certificates, keys and CRLs. Nothing here uses shared state, so any thread may call it.
 */
#include "node/base/assert.h"
#include "node/env/tls/internal.h"
#include <limits.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

enum { KEY_SECURITY_BITS_MIN = 112, DATE_SIZE = 32, PRIVATE_AUTHORITIES_MAX = 16 };
#define END_OF_YEAR_9999_MS INT64_C(253402300799000)

const char *tls_take_error(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return reason != NULL ? reason : "unknown error";
}

__attribute__((format(printf, 4, 5))) static int reject(struct tls_report *report, enum tls_part part,
                                                        struct error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    error_vset(error, ERR_INVALID_CONFIG, format, arguments);
    va_end(arguments);
    report->faulty_part = part;
    ERR_clear_error();
    return ERR_INVALID_CONFIG;
}

/* ---- parsing ---- */

/* Replaces OpenSSL's default callback, which would prompt on the terminal. */
static int on_passphrase(char *buffer, int size, int is_writing, void *was_requested)
{
    (void)buffer;
    (void)size;
    (void)is_writing;
    if (was_requested != NULL)
        *(bool *)was_requested = true;
    return -1;
}

static BIO *open_pem(struct tls_pem pem)
{
    ASSERT(pem.size <= INT_MAX);
    BIO *bio = BIO_new_mem_buf(pem.size > 0 ? pem.text : "", (int)pem.size);
    ASSERT(bio != NULL);
    ERR_clear_error();
    return bio;
}

STACK_OF(X509) * certificates_parse(struct tls_pem pem)
{
    BIO *bio = open_pem(pem);
    STACK_OF(X509) *certificates = sk_X509_new_null();
    for (X509 *next; (next = PEM_read_bio_X509(bio, NULL, on_passphrase, NULL)) != NULL;)
        sk_X509_push(certificates, next);
    bool reached_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    BIO_free(bio);
    if (reached_end && sk_X509_num(certificates) > 0)
        return certificates;
    sk_X509_pop_free(certificates, X509_free);
    return NULL;
}

static int parse_key(struct tls_credentials *c, struct tls_pem pem, struct tls_report *report,
                     struct error *error)
{
    bool is_encrypted = false;
    BIO *bio = open_pem(pem);
    c->key = PEM_read_bio_PrivateKey(bio, NULL, on_passphrase, &is_encrypted);
    BIO_free(bio);
    if (c->key == NULL && is_encrypted)
        return reject(report, TLS_PART_KEY, error, "the key is encrypted; decrypt it with `openssl pkey`");
    if (c->key == NULL)
        return reject(report, TLS_PART_KEY, error, "it contains no valid private key in PEM format");
    if (X509_check_private_key(sk_X509_value(c->chain, 0), c->key) != 1)
        return reject(report, TLS_PART_KEY, error, "the key does not match the first certificate");
    if (EVP_PKEY_get_security_bits(c->key) < KEY_SECURITY_BITS_MIN)
        return reject(report, TLS_PART_KEY, error,
                      "the key of %d bits is too weak; use P-256, or RSA with at least 2048 bits",
                      EVP_PKEY_get_bits(c->key));
    return 0;
}

static bool is_signed_by_any(X509_CRL *crl, const STACK_OF(X509) * authorities)
{
    for (int i = 0; i < sk_X509_num(authorities); i++) {
        const X509 *authority = sk_X509_value(authorities, i);
        if (X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_subject_name(authority)) == 0 &&
            X509_CRL_verify(crl, X509_get0_pubkey(authority)) == 1)
            return true;
    }
    return false;
}

static int check_crl_signatures(const struct tls_credentials *c, struct tls_pem further_signers,
                                struct tls_report *report, struct error *error)
{
    STACK_OF(X509) *signers = certificates_parse(further_signers);
    int rv = 0;
    for (int i = 0; rv == 0 && i < sk_X509_CRL_num(c->crls); i++) {
        X509_CRL *crl = sk_X509_CRL_value(c->crls, i);
        char issuer[64];
        if (!is_signed_by_any(crl, c->authorities) && !is_signed_by_any(crl, signers))
            rv = reject(report, TLS_PART_CRLS, error,
                        "the CRL of %s is not signed by a configured CA; remove the CRL or add its CA",
                        X509_NAME_oneline(X509_CRL_get_issuer(crl), issuer, sizeof(issuer)));
    }
    sk_X509_pop_free(signers, X509_free);
    ERR_clear_error();
    return rv;
}

static int parse_crls(struct tls_credentials *c, const struct tls_options *options, struct tls_report *report,
                      struct error *error)
{
    BIO *bio = open_pem(options->crls);
    c->crls = sk_X509_CRL_new_null();
    for (X509_CRL *next; (next = PEM_read_bio_X509_CRL(bio, NULL, on_passphrase, NULL)) != NULL;)
        sk_X509_CRL_push(c->crls, next);
    bool reached_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    BIO_free(bio);
    if (!reached_end || sk_X509_CRL_num(c->crls) <= 0)
        return reject(report, TLS_PART_CRLS, error,
                      "it is not a list of valid CRLs in PEM format; `openssl crl -inform DER` converts one");
    return check_crl_signatures(c, options->crl_signers, report, error);
}

int credentials_parse(struct tls_credentials *c, const struct tls_options *options, struct tls_report *report,
                      struct error *error)
{
    static const char malformed[] = "it is not a list of valid certificates in PEM format";
    *c = (struct tls_credentials){.chain = certificates_parse(options->certificate)};
    if (c->chain == NULL)
        return reject(report, TLS_PART_CERTIFICATE, error, malformed);
    if (options->verify != TLS_VERIFY_NONE || options->authorities.size > 0) {
        c->authorities = certificates_parse(options->authorities);
        if (c->authorities == NULL)
            return reject(report, TLS_PART_AUTHORITIES, error, malformed);
    }
    int rv = options->crls.size > 0 ? parse_crls(c, options, report, error) : 0;
    return rv == 0 ? parse_key(c, options->key, report, error) : rv;
}

void credentials_close(struct tls_credentials *c)
{
    sk_X509_pop_free(c->chain, X509_free);
    sk_X509_pop_free(c->authorities, X509_free);
    sk_X509_CRL_pop_free(c->crls, X509_CRL_free);
    EVP_PKEY_free(c->key);
}

X509_STORE *credentials_trust_store(const struct tls_credentials *c)
{
    X509_STORE *store = X509_STORE_new();
    ASSERT(store != NULL);
    for (int i = 0; i < sk_X509_num(c->authorities); i++)
        X509_STORE_add_cert(store, sk_X509_value(c->authorities, i));
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    return store;
}

/* ---- dates ---- */

/* Returns 0 for a malformed time, so such a certificate counts as expired. */
static int64_t time_ms(const ASN1_TIME *time)
{
    struct tm fields;
    return ASN1_TIME_to_tm(time, &fields) == 1 ? (int64_t)timegm(&fields) * 1000 : 0;
}

static const char *format_date(int64_t ms, char out[DATE_SIZE])
{
    struct tm fields;
    time_t seconds = (time_t)(ms / 1000);
    strftime(out, DATE_SIZE, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &fields));
    return out;
}

int64_t certificates_expiry_ms(const STACK_OF(X509) * certificates)
{
    int64_t earliest_ms = INT64_MAX;
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        int64_t expiry_ms = time_ms(X509_get0_notAfter(sk_X509_value(certificates, i)));
        if (expiry_ms < earliest_ms)
            earliest_ms = expiry_ms;
    }
    return earliest_ms;
}

static int check_chain_dates(const struct tls_credentials *c, int64_t now_ms, struct tls_report *report,
                             struct error *error)
{
    char date[DATE_SIZE];
    for (int i = 0; i < sk_X509_num(c->chain); i++) {
        const X509 *certificate = sk_X509_value(c->chain, i);
        const char *which = i == 0 ? "the certificate" : "an intermediate certificate";
        int64_t start_ms = time_ms(X509_get0_notBefore(certificate));
        int64_t end_ms = time_ms(X509_get0_notAfter(certificate));
        if (end_ms <= now_ms)
            return reject(
                report, TLS_PART_CERTIFICATE, error,
                "%s expired at %s; renew it, for example with `flotilla cert renew flotilla-cluster`", which,
                format_date(end_ms, date));
        if (start_ms > now_ms)
            return reject(report, TLS_PART_CERTIFICATE, error,
                          "%s is not valid before %s; check this host's clock", which,
                          format_date(start_ms, date));
    }
    report->certificate_expiry_ms = certificates_expiry_ms(c->chain);
    return 0;
}

/* Returns the earliest expiry after `now_ms`, or 0 if there is none. */
static int64_t next_expiry_ms(const STACK_OF(X509) * certificates, int64_t now_ms)
{
    int64_t next_ms = 0;
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        int64_t end_ms = time_ms(X509_get0_notAfter(sk_X509_value(certificates, i)));
        if (end_ms > now_ms && (next_ms == 0 || end_ms < next_ms))
            next_ms = end_ms;
    }
    return next_ms;
}

int64_t tls_pem_trust_expiry_ms(struct tls_pem pem, int64_t now_ms)
{
    STACK_OF(X509) *authorities = certificates_parse(pem);
    int64_t next_ms = next_expiry_ms(authorities, now_ms), last_ms = 0;
    for (int i = 0; i < sk_X509_num(authorities); i++) {
        int64_t end_ms = time_ms(X509_get0_notAfter(sk_X509_value(authorities, i)));
        if (end_ms > last_ms)
            last_ms = end_ms;
    }

    bool is_bundle = sk_X509_num(authorities) > PRIVATE_AUTHORITIES_MAX;
    sk_X509_pop_free(authorities, X509_free);
    return is_bundle || next_ms == 0 ? last_ms : next_ms;
}

void tls_pem_each_validity(struct tls_pem pem, void (*each)(void *data, int64_t start_ms, int64_t end_ms),
                           void *data)
{
    STACK_OF(X509) *certificates = certificates_parse(pem);
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        const X509 *certificate = sk_X509_value(certificates, i);
        each(data, time_ms(X509_get0_notBefore(certificate)), time_ms(X509_get0_notAfter(certificate)));
    }
    sk_X509_pop_free(certificates, X509_free);
}

/* Ignores an expired CA if another one remains, because a rotation may leave the old CA in the file. */
static int check_authority_dates(const struct tls_credentials *c, int64_t now_ms, struct tls_report *report,
                                 struct error *error)
{
    report->authority_expiry_ms = next_expiry_ms(c->authorities, now_ms);
    if (c->authorities != NULL && report->authority_expiry_ms == 0)
        return reject(report, TLS_PART_AUTHORITIES, error,
                      "every CA certificate in it has expired; renew it, for example with "
                      "`flotilla cert renew flotilla-cluster`");
    return 0;
}

/* ---- revocation ---- */

/* OpenSSL's own check is not used, because it rejects every certificate of a CA whose CRL is missing or out
 * of date, and cannot revoke an intermediate that is itself trusted. */
bool certificates_are_revoked(const STACK_OF(X509) * chain, const STACK_OF(X509_CRL) * crls)
{
    for (int i = 0; i < sk_X509_CRL_num(crls); i++)
        for (int j = 0; j < sk_X509_num(chain); j++)
            if (X509_CRL_get0_by_cert(sk_X509_CRL_value(crls, i), NULL, sk_X509_value(chain, j)) == 1)
                return true;
    return false;
}

static bool has_crl(const struct tls_credentials *c, const X509 *authority)
{
    for (int i = 0; i < sk_X509_CRL_num(c->crls); i++)
        if (X509_NAME_cmp(X509_CRL_get_issuer(sk_X509_CRL_value(c->crls, i)),
                          X509_get_subject_name(authority)) == 0)
            return true;
    return false;
}

static void describe_crls(const struct tls_credentials *c, struct tls_report *report)
{
    report->crl_next_update_ms = END_OF_YEAR_9999_MS;
    for (int i = 0; i < sk_X509_CRL_num(c->crls); i++) {
        const X509_CRL *crl = sk_X509_CRL_value(c->crls, i);
        const ASN1_TIME *next_update = X509_CRL_get0_nextUpdate(crl);
        if (next_update != NULL && time_ms(next_update) < report->crl_next_update_ms) {
            report->crl_next_update_ms = time_ms(next_update);
            report->crl_last_update_ms = time_ms(X509_CRL_get0_lastUpdate(crl));
        }
    }
    for (int i = 0; i < sk_X509_num(c->authorities); i++)
        report->authorities_without_crl += !has_crl(c, sk_X509_value(c->authorities, i));
    report->is_revoked = certificates_are_revoked(c->chain, c->crls);
}

/* ---- checks ---- */

/* Verifies the chain as the other side of a connection would. Returns an X509_V_ code. */
static int verify_chain(const struct tls_credentials *c, int purpose, int64_t now_ms)
{
    X509_STORE *store = credentials_trust_store(c);
    X509_STORE_CTX *verification = X509_STORE_CTX_new();
    int initialized = X509_STORE_CTX_init(verification, store, sk_X509_value(c->chain, 0), c->chain);
    ASSERT(initialized == 1);
    X509_STORE_CTX_set_purpose(verification, purpose);
    X509_STORE_CTX_set_time(verification, 0, (time_t)(now_ms / 1000));
    X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(verification), TLS_SECURITY_LEVEL);
    int result = X509_verify_cert(verification) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(verification);
    X509_STORE_CTX_free(verification);
    X509_STORE_free(store);
    return result;
}

static int check_usage(const struct tls_credentials *c, enum tls_kind kind, int64_t now_ms,
                       struct tls_report *report, struct error *error)
{
    X509 *leaf = sk_X509_value(c->chain, 0);
    if (X509_check_purpose(leaf, X509_PURPOSE_SSL_SERVER, 0) != 1)
        return reject(report, TLS_PART_CERTIFICATE, error,
                      "the certificate's key usage does not allow serverAuth");
    if (kind != TLS_FOR_PEERS)
        return 0;
    if (X509_check_purpose(leaf, X509_PURPOSE_SSL_CLIENT, 0) != 1)
        return reject(report, TLS_PART_CERTIFICATE, error,
                      "the certificate's key usage does not allow clientAuth");
    int result = verify_chain(c, X509_PURPOSE_SSL_SERVER, now_ms);
    if (result == X509_V_OK)
        result = verify_chain(c, X509_PURPOSE_SSL_CLIENT, now_ms);
    if (result != X509_V_OK)
        return reject(report, TLS_PART_CERTIFICATE, error,
                      "the certificate is not signed by a valid peer CA: %s",
                      X509_verify_cert_error_string(result));
    return 0;
}

int tls_check_certificates(const struct tls_options *options, int64_t now_ms, struct tls_report *report,
                           struct error *error)
{
    struct tls_credentials c;
    *report = (struct tls_report){0};
    int rv = credentials_parse(&c, options, report, error);
    if (rv == 0)
        rv = check_chain_dates(&c, now_ms, report, error);
    if (rv == 0)
        rv = check_authority_dates(&c, now_ms, report, error);
    if (rv == 0)
        rv = check_usage(&c, options->kind, now_ms, report, error);
    if (rv == 0 && c.crls != NULL)
        describe_crls(&c, report);
    credentials_close(&c);
    return rv;
}

/* ---- names ---- */

static int copy_name(const void *text, long size, char name[TLS_NAME_SIZE])
{
    if (size <= 0 || size >= TLS_NAME_SIZE || memchr(text, 0, (size_t)size) != NULL)
        return ERR_INVALID_ARGUMENT;
    memcpy(name, text, (size_t)size);
    name[size] = '\0';
    return 0;
}

/* Characters outside ASCII stay in UTF-8, as in the principal names of Kafka. */
static int copy_subject(const X509 *certificate, char name[TLS_NAME_SIZE])
{
    const unsigned long format = XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB;
    BIO *bio = BIO_new(BIO_s_mem());
    char *text = NULL;
    long size = 0;
    if (X509_NAME_print_ex(bio, X509_get_subject_name(certificate), 0, format) > 0)
        size = BIO_get_mem_data(bio, &text);
    int rv = copy_name(text, size, name);
    BIO_free(bio);
    return rv;
}

int certificate_name(const X509 *certificate, enum tls_name type, unsigned index, char name[TLS_NAME_SIZE])
{
    static const int general_types[] = {
        [TLS_NAME_DNS] = GEN_DNS, [TLS_NAME_URI] = GEN_URI, [TLS_NAME_EMAIL] = GEN_EMAIL};
    if (type == TLS_NAME_SUBJECT)
        return index == 0 ? copy_subject(certificate, name) : ERR_NOT_FOUND;
    int rv = ERR_NOT_FOUND;
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; rv == ERR_NOT_FOUND && i < sk_GENERAL_NAME_num(names); i++) {
        int general_type;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &general_type);
        if (general_type == general_types[type] && index-- == 0)
            rv = copy_name(ASN1_STRING_get0_data(value), ASN1_STRING_length(value), name);
    }
    GENERAL_NAMES_free(names);
    return rv;
}

int tls_pem_name(struct tls_pem pem, enum tls_name type, unsigned index, char name[TLS_NAME_SIZE])
{
    STACK_OF(X509) *chain = certificates_parse(pem);
    int rv = chain != NULL ? certificate_name(sk_X509_value(chain, 0), type, index, name) : ERR_NOT_FOUND;
    sk_X509_pop_free(chain, X509_free);
    return rv;
}

bool tls_pem_covers_host(struct tls_pem pem, const char *host)
{
    STACK_OF(X509) *chain = certificates_parse(pem);
    X509 *leaf = sk_X509_value(chain, 0);
    bool covers =
        leaf != NULL && (X509_check_ip_asc(leaf, host, 0) == 1 ||
                         X509_check_host(leaf, host, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) == 1);
    sk_X509_pop_free(chain, X509_free);
    return covers;
}
