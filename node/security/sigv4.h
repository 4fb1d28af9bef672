/* Creates and verifies AWS Signature Version 4 in the Authorization header of an HTTP request, as specified
 * in "Create a signed AWS API request" of the IAM User Guide. sigv4_parse reduces a request to a small claim,
 * which can be verified later, when the secret is known.
 *
 * Anyone can send this input. The functions are thread-safe, and hash each byte of a request at most once. */
#ifndef SECURITY_SIGV4_H
#define SECURITY_SIGV4_H

#include "proto/bytes.h"
#include "proto/security/access_key.h"
#include <stdint.h>

enum {
    SIGV4_SKEW_MAX_MS = 15 * 60 * 1000,
    SIGV4_AUTHORIZATION_MAX = 2048, /* Limit in bytes on the header's value. */
    SIGV4_REGION_MAX = 63,
    SIGV4_SECRET_MAX = 256,
    SIGV4_HEX_SIZE = 65, /* A SHA-256 digest as a string. */
};

/* Both parts are percent-encoded, as received. */
struct sigv4_parameter {
    const char *name, *value;
};

struct sigv4_request {
    const char *service; /* The static name that the signature must be scoped to, such as "sqs". */
    const char *method;
    const char *path; /* As received, without the query. */
    const struct sigv4_parameter *query;
    size_t query_count;
    /* Returns the value of the next header with this lowercase name, or NULL, and advances `position`, which
     * starts at 0. */
    const char *(*next_header)(const void *headers, const char *name, size_t *position);
    const void *headers;
    const void *body;
    size_t body_size;
};

/* Each fault corresponds to one error code of AWS. */
enum sigv4_fault {
    SIGV4_OK,
    SIGV4_MISSING,     /* The request is not signed. */
    SIGV4_INCOMPLETE,  /* The signature is malformed, or covers too little. */
    SIGV4_UNKNOWN_KEY, /* The cluster has not issued the credentials. */
    SIGV4_SKEWED,      /* The request's time is too far from ours. */
    SIGV4_MISMATCH,
};

/* It has no pointers into the request. */
struct sigv4_claim {
    enum sigv4_fault fault;
    const char *reason; /* Explains a fault. It is static, and contains nothing from the request. */
    char key_id[ACCESS_KEY_ID_LENGTH + 1]; /* Empty unless the request names a key with a valid id. */
    /* The remaining fields are valid only without a fault. */
    int64_t time_ms;
    char time[sizeof("YYYYMMDDTHHMMSSZ")];
    char region[SIGV4_REGION_MAX + 1];
    const char *service;
    char request_hash[SIGV4_HEX_SIZE];
    char signature[SIGV4_HEX_SIZE];
};

/* These three return false after they have stored a fault in the claim. */

/* Accepts any region. The signature must cover the body, Host, X-Amz-Date and any X-Amz-Target. */
bool sigv4_parse(const struct sigv4_request *request, struct sigv4_claim *claim);
/* Checks the signature in constant time, and then its age. Requires a claim without a fault. */
bool sigv4_verify(struct sigv4_claim *claim, const char *secret, int64_t now_ms);
bool sigv4_reject(struct sigv4_claim *claim, enum sigv4_fault fault, const char *reason);

/* Computes the signature that sigv4_verify expects. `secret` has at most SIGV4_SECRET_MAX bytes. */
void sigv4_sign(const struct sigv4_claim *claim, const char *secret, char signature[SIGV4_HEX_SIZE]);

/* An outgoing request. The path, the query and the headers already have their canonical form. */
struct sigv4_outbound {
    const char *key_id, *secret, *region, *service;
    const char *time; /* The value of X-Amz-Date, from sigv4_format_time. */
    const char *method, *path, *query;
    const char *payload_hash;
};
void sigv4_format_time(int64_t time_ms, char text[sizeof("YYYYMMDDTHHMMSSZ")]);
/* Signs all `headers`, which are sorted lines of the form "name:value\n", and appends Authorization to them.
 */
void sigv4_authorize(const struct sigv4_outbound *request, struct bytes *headers);

#endif
