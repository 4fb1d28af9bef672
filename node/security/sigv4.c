/* Parses and verifies this header, whose three parameters may have any order:
 *
 *   AWS4-HMAC-SHA256 Credential=KEY/DAY/REGION/SERVICE/aws4_request, SignedHeaders=NAME;NAME, Signature=HEX
 */
#include "node/security/sigv4.h"
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define ALGORITHM   "AWS4-HMAC-SHA256"
#define TERMINATOR  "aws4_request"
#define TIME_FORMAT "%Y%m%dT%H%M%SZ"
#define HEX_DIGITS  "0123456789abcdef"
#define BLANKS      " \t"

enum { DAY_LENGTH = sizeof("YYYYMMDD") - 1, SIGNED_HEADERS_MAX = 64 };

bool sigv4_reject(struct sigv4_claim *claim, enum sigv4_fault fault, const char *reason)
{
    claim->fault = fault;
    claim->reason = reason;
    return false;
}

static const char *first_header(const struct sigv4_request *request, const char *name)
{
    size_t position = 0;
    return request->next_header(request->headers, name, &position);
}

static void format_digest(const uint8_t digest[SHA256_DIGEST_LENGTH], char hex[SIGV4_HEX_SIZE])
{
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++) {
        hex[2 * i] = HEX_DIGITS[digest[i] >> 4];
        hex[2 * i + 1] = HEX_DIGITS[digest[i] & 15];
    }
    hex[SIGV4_HEX_SIZE - 1] = '\0';
}

static void hash(const void *data, size_t size, char hex[SIGV4_HEX_SIZE])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    const uint8_t *result = SHA256(data, size, digest);
    ASSERT(result != NULL);
    format_digest(digest, hex);
}

/* ---- the Authorization header ---- */

struct authorization {
    char text[SIGV4_AUTHORIZATION_MAX + 1];
    char *credential, *signed_headers, *signature; /* Point into `text`. */
};

static bool split_authorization(const char *header, struct authorization *a)
{
    if (strlen(header) > SIGV4_AUTHORIZATION_MAX ||
        strncmp(header, ALGORITHM " ", strlen(ALGORITHM " ")) != 0)
        return false;
    strcpy(a->text, header + strlen(ALGORITHM));
    a->credential = a->signed_headers = a->signature = NULL;
    char *rest;
    for (char *value = strtok_r(a->text, ", ", &rest); value != NULL; value = strtok_r(NULL, ", ", &rest)) {
        const char *name = strsep(&value, "=");
        char **field = strcmp(name, "Credential") == 0      ? &a->credential
                       : strcmp(name, "SignedHeaders") == 0 ? &a->signed_headers
                       : strcmp(name, "Signature") == 0     ? &a->signature
                                                            : NULL;
        if (value == NULL || field == NULL || *field != NULL)
            return false;
        *field = value;
    }
    return a->credential != NULL && a->signed_headers != NULL && a->signature != NULL;
}

static bool parse_key_id(const char *id, struct sigv4_claim *claim)
{
    if (!access_key_id_is_valid(id))
        return sigv4_reject(
            claim, SIGV4_UNKNOWN_KEY,
            "the access key is not one of Flotilla; create one with flotilla user key create");
    strcpy(claim->key_id, id);
    return true;
}

static bool parse_time(const char *text, struct sigv4_claim *claim)
{
    struct tm fields = {0};
    if (text != NULL && strptime(text, TIME_FORMAT, &fields) != NULL) {
        /* Formatting the result again rejects what strptime tolerates, such as February 30. */
        claim->time_ms = (int64_t)timegm(&fields) * 1000;
        if (strftime(claim->time, sizeof(claim->time), TIME_FORMAT, &fields) == sizeof(claim->time) - 1 &&
            strcmp(claim->time, text) == 0)
            return true;
    }
    return sigv4_reject(claim, SIGV4_INCOMPLETE, "the header X-Amz-Date must have the form YYYYMMDDTHHMMSSZ");
}

/* `scope` is the rest of the credential after the key id, or NULL. */
static bool parse_scope(char *scope, struct sigv4_claim *claim)
{
    const char *day = strsep(&scope, "/"), *region = strsep(&scope, "/"), *service = strsep(&scope, "/");
    if (scope == NULL || strcmp(scope, TERMINATOR) != 0 || strlen(region) > SIGV4_REGION_MAX)
        return sigv4_reject(claim, SIGV4_INCOMPLETE,
                            "the credential must have the form KEY/DATE/REGION/SERVICE/" TERMINATOR);
    if (strlen(day) != DAY_LENGTH || memcmp(day, claim->time, DAY_LENGTH) != 0)
        return sigv4_reject(claim, SIGV4_MISMATCH, "the date of the credential is not that of X-Amz-Date");
    if (strcmp(service, claim->service) != 0)
        return sigv4_reject(claim, SIGV4_MISMATCH, "the credential is scoped to another service");
    strcpy(claim->region, region);
    return true;
}

static bool parse_signature(const char *text, struct sigv4_claim *claim)
{
    if (strspn(text, HEX_DIGITS) != SIGV4_HEX_SIZE - 1 || text[SIGV4_HEX_SIZE - 1] != '\0')
        return sigv4_reject(claim, SIGV4_INCOMPLETE,
                            "the signature must have 64 lowercase hexadecimal digits");
    strcpy(claim->signature, text);
    return true;
}

/* ---- the canonical request ---- */

static void append(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* Every service except S3 encodes the already encoded path once more. */
static void append_path(struct bytes *out, const char *path)
{
    for (const unsigned char *c = (const unsigned char *)path; *c != '\0'; c++) {
        char text[sizeof("%FF")];
        snprintf(text, sizeof(text), isalnum(*c) || strchr("/-._~", *c) != NULL ? "%c" : "%%%02X", *c);
        append(out, text);
    }
}

/* Appends the only encoding of a name or a value that a signature may use, and a zero. */
static void append_reencoded(struct bytes *out, const char *text)
{
    for (const unsigned char *at = (const unsigned char *)text; *at != '\0'; at++) {
        char encoded[sizeof("%FF")];
        unsigned char c = *at == '+' ? ' ' : *at;
        if (c == '%' && isxdigit(at[1]) && isxdigit(at[2])) {
            c = (unsigned char)strtoul((const char[]){(char)at[1], (char)at[2], 0}, NULL, 16);
            at += 2;
        }
        snprintf(encoded, sizeof(encoded), isalnum(c) || memchr("-._~", c, 4) != NULL ? "%c" : "%%%02X", c);
        append(out, encoded);
    }
    bytes_put_u8(out, 0);
}

/* A pair is a name and a value, each with a terminating zero. */
static const char *value_of(const struct bytes *pair)
{
    return strchr((const char *)pair->data, '\0') + 1;
}

static int compare_pairs(const void *a, const void *b)
{
    const struct bytes *x = a, *y = b;
    int order = strcmp((const char *)x->data, (const char *)y->data);
    return order != 0 ? order : strcmp(value_of(x), value_of(y));
}

static void append_query(struct bytes *out, const struct sigv4_request *request)
{
    if (request->query_count == 0)
        return;
    struct bytes *pairs = memory_zalloc(request->query_count * sizeof(*pairs));
    for (size_t i = 0; i < request->query_count; i++) {
        append_reencoded(&pairs[i], request->query[i].name);
        append_reencoded(&pairs[i], request->query[i].value);
    }
    qsort(pairs, request->query_count, sizeof(*pairs), compare_pairs);
    for (size_t i = 0; i < request->query_count; i++) {
        append(out, i > 0 ? "&" : "");
        append(out, (const char *)pairs[i].data);
        append(out, "=");
        append(out, value_of(&pairs[i]));
        bytes_close(&pairs[i]);
    }
    free(pairs);
}

/* Appends the words of `value`, separated by single spaces. */
static void append_value(struct bytes *out, const char *value)
{
    value += strspn(value, BLANKS);
    while (*value != '\0') {
        size_t length = strcspn(value, BLANKS);
        bytes_append(out, value, length);
        value += length + strspn(value + length, BLANKS);
        if (*value != '\0')
            append(out, " ");
    }
}

/* Returns false if the request lacks the header. All values count, so none can be added to a signed request.
 */
static bool append_header(struct bytes *out, const struct sigv4_request *request, const char *name)
{
    size_t count = 0, position = 0;
    append(out, name);
    for (const char *value; (value = request->next_header(request->headers, name, &position)) != NULL;
         count++) {
        append(out, count == 0 ? ":" : ",");
        append_value(out, value);
    }
    append(out, "\n");
    return count > 0;
}

static bool append_headers(struct bytes *out, const struct sigv4_request *request, const char *signed_headers,
                           struct sigv4_claim *claim)
{
    const char *const required[] = {
        "host", "x-amz-date", first_header(request, "x-amz-target") != NULL ? "x-amz-target" : NULL, NULL};
    const char *const *missing = required;
    unsigned count = 0;
    char names[SIGV4_AUTHORIZATION_MAX + 1], *rest = strcpy(names, signed_headers);
    for (const char *name, *previous = ""; (name = strsep(&rest, ";")) != NULL; previous = name) {
        /* This also excludes repetitions, with which a small request could have a large canonical form. */
        if (strcmp(previous, name) >= 0 || strpbrk(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL)
            return sigv4_reject(claim, SIGV4_INCOMPLETE,
                                "SignedHeaders must be lowercase, sorted and distinct");
        if (++count > SIGNED_HEADERS_MAX)
            return sigv4_reject(claim, SIGV4_INCOMPLETE, "SignedHeaders lists more than 64 headers");
        if (!append_header(out, request, name))
            return sigv4_reject(claim, SIGV4_MISMATCH, "the request lacks a header that SignedHeaders lists");
        if (*missing != NULL && strcmp(*missing, name) == 0)
            missing++;
    }
    if (*missing != NULL)
        return sigv4_reject(claim, SIGV4_INCOMPLETE,
                            "SignedHeaders must list host, x-amz-date and any x-amz-target");
    append(out, "\n");
    append(out, signed_headers);
    append(out, "\n");
    return true;
}

static bool append_body_hash(struct bytes *out, const struct sigv4_request *request,
                             struct sigv4_claim *claim)
{
    char actual[SIGV4_HEX_SIZE];
    const char *declared = first_header(request, "x-amz-content-sha256");
    hash(request->body, request->body_size, actual);
    if (declared != NULL && strcmp(declared, actual) != 0)
        return sigv4_reject(
            claim, SIGV4_MISMATCH,
            "X-Amz-Content-Sha256 is not the hash of the body; UNSIGNED-PAYLOAD is not supported");
    append(out, actual);
    return true;
}

static bool hash_request(const struct sigv4_request *request, const char *signed_headers,
                         struct sigv4_claim *claim)
{
    struct bytes out;
    bytes_init(&out);
    append(&out, request->method);
    append(&out, "\n");
    append_path(&out, request->path);
    append(&out, "\n");
    append_query(&out, request);
    append(&out, "\n");
    bool is_complete =
        append_headers(&out, request, signed_headers, claim) && append_body_hash(&out, request, claim);
    if (is_complete)
        hash(out.data, out.size, claim->request_hash);
    bytes_close(&out);
    return is_complete;
}

static bool check_supported(const struct sigv4_request *request, struct sigv4_claim *claim)
{
    for (size_t i = 0; i < request->query_count; i++)
        if (strcmp(request->query[i].name, "X-Amz-Signature") == 0)
            return sigv4_reject(claim, SIGV4_INCOMPLETE,
                                "presigned URLs are not supported; use the Authorization header");
    if (first_header(request, "x-amz-security-token") != NULL)
        return sigv4_reject(
            claim, SIGV4_UNKNOWN_KEY,
            "session tokens (X-Amz-Security-Token) are not supported; unset AWS_SESSION_TOKEN");
    return true;
}

bool sigv4_parse(const struct sigv4_request *request, struct sigv4_claim *claim)
{
    struct authorization a;
    const char *header = first_header(request, "authorization");
    *claim = (struct sigv4_claim){.service = request->service};
    if (header == NULL)
        return check_supported(request, claim) &&
               sigv4_reject(claim, SIGV4_MISSING,
                            "the request is not signed; create an access key with flotilla user key create");
    if (!split_authorization(header, &a))
        return sigv4_reject(claim, SIGV4_INCOMPLETE,
                            "the Authorization header must be " ALGORITHM
                            " with Credential, SignedHeaders and Signature");
    return parse_key_id(strsep(&a.credential, "/"), claim) && check_supported(request, claim) &&
           parse_time(first_header(request, "x-amz-date"), claim) && parse_scope(a.credential, claim) &&
           parse_signature(a.signature, claim) && hash_request(request, a.signed_headers, claim);
}

/* ---- the signature ---- */

void sigv4_sign(const struct sigv4_claim *claim, const char *secret, char signature[SIGV4_HEX_SIZE])
{
    char day[DAY_LENGTH + 1] = "", text[320], key[sizeof("AWS4") + SIGV4_SECRET_MAX];
    uint8_t digest[SHA256_DIGEST_LENGTH];
    memcpy(day, claim->time, DAY_LENGTH);
    int text_size = snprintf(text, sizeof(text), ALGORITHM "\n%s\n%s/%s/%s/" TERMINATOR "\n%s", claim->time,
                             day, claim->region, claim->service, claim->request_hash);
    int key_size = snprintf(key, sizeof(key), "AWS4%s", secret);
    ASSERT((size_t)text_size < sizeof(text) && (size_t)key_size < sizeof(key));

    /* Each HMAC is the key of the next. The fourth is the signing key, and the fifth is the signature. */
    const char *const steps[] = {day, claim->region, claim->service, TERMINATOR, text};
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        const uint8_t *result =
            HMAC(EVP_sha256(), key, key_size, (const uint8_t *)steps[i], strlen(steps[i]), digest, NULL);
        ASSERT(result != NULL);
        memcpy(key, digest, sizeof(digest));
        key_size = sizeof(digest);
    }
    format_digest(digest, signature);
    OPENSSL_cleanse(key, sizeof(key));
}

bool sigv4_verify(struct sigv4_claim *claim, const char *secret, int64_t now_ms)
{
    char expected[SIGV4_HEX_SIZE];
    ASSERT(claim->fault == SIGV4_OK);
    sigv4_sign(claim, secret, expected);
    if (CRYPTO_memcmp(expected, claim->signature, sizeof(expected)) != 0)
        return sigv4_reject(
            claim, SIGV4_MISMATCH,
            "the signature does not match; check the secret access key, and that no proxy changes "
            "the Host header");
    if (claim->time_ms < now_ms - SIGV4_SKEW_MAX_MS || claim->time_ms > now_ms + SIGV4_SKEW_MAX_MS)
        return sigv4_reject(claim, SIGV4_SKEWED,
                            "X-Amz-Date is more than 15 minutes from the cluster's time; check the clocks");
    return true;
}

/* ---- outgoing requests ---- */

void sigv4_format_time(int64_t time_ms, char text[sizeof("YYYYMMDDTHHMMSSZ")])
{
    struct tm fields;
    time_t seconds = time_ms / 1000;
    if (strftime(text, sizeof("YYYYMMDDTHHMMSSZ"), TIME_FORMAT, gmtime_r(&seconds, &fields)) == 0)
        strcpy(text, "19700101T000000Z");
}

static void append_all(struct bytes *out, const char *const *texts)
{
    while (*texts != NULL)
        append(out, *texts++);
}

void sigv4_authorize(const struct sigv4_outbound *r, struct bytes *headers)
{
    struct bytes names = {0}, canonical = {0};
    for (const unsigned char *line = headers->data, *end = line + headers->size; line < end;) {
        const unsigned char *colon = memchr(line, ':', (size_t)(end - line));
        bytes_append(&names, line, (size_t)(colon - line));
        line = (const unsigned char *)memchr(line, '\n', (size_t)(end - line)) + 1;
        bytes_put_u8(&names, line < end ? ';' : '\0');
    }
    const char *signed_headers = (const char *)names.data;
    append_all(&canonical, (const char *[]){r->method, "\n", r->path, "\n", r->query, "\n", NULL});
    bytes_append(&canonical, headers->data, headers->size);
    append_all(&canonical, (const char *[]){"\n", signed_headers, "\n", r->payload_hash, NULL});

    struct sigv4_claim claim = {.service = r->service};
    char day[DAY_LENGTH + 1] = "";
    memcpy(day, r->time, DAY_LENGTH);
    snprintf(claim.time, sizeof(claim.time), "%s", r->time);
    snprintf(claim.region, sizeof(claim.region), "%s", r->region);
    hash(canonical.data, canonical.size, claim.request_hash);
    sigv4_sign(&claim, r->secret, claim.signature);
    append(headers, "authorization:" ALGORITHM " Credential=");
    append_all(headers, (const char *[]){r->key_id, "/", day, "/", r->region, "/", r->service, "/",
                                         TERMINATOR, ", SignedHeaders=", signed_headers,
                                         ", Signature=", claim.signature, "\n", NULL});
    bytes_close(&names);
    bytes_close(&canonical);
}
