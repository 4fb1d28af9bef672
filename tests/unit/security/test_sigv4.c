/* Tests Signature Version 4 with requests that botocore 1.45 has signed, and with changes to each part. */
#include "node/security/sigv4.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define SECRET  "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define TIME_MS INT64_C(1767225600000)
#define HEADERS                                                                                              \
    "host:node1:9324\nx-amz-date:20260101T000000Z\nx-amz-target:AmazonSQS.ListQueues\n"                      \
    "authorization:AWS4-HMAC-SHA256 Credential=FLOTAAAAAAAAAAAAAAAA/20260101/"

/* The lines of a request are its method, its target, its body and its headers. */
static const char plain[] =
    "POST\n/\n{}\n" HEADERS "us-east-1/sqs/aws4_request, SignedHeaders=host;x-amz-date;x-amz-target, "
    "Signature=4a9c8d9e9196f69fa3b0c78b531d7f09008c7fcb7f299d222f063567bb695a12";
static const char unusual[] = "POST\n/0/a%20b\n{}\nx-note: a   b \nx-note:c\n" HEADERS
                              "local/sqs/aws4_request, SignedHeaders=host;x-amz-date;x-amz-target;x-note, "
                              "Signature=68fb149114388583fe9b92bc23309737425491c8e684c344d33899ed6b524493";

static const char *next_header(const void *headers, const char *name, size_t *position)
{
    char *const *lines = headers;
    while (lines[*position] != NULL) {
        const char *line = lines[(*position)++];
        if (strncmp(line, name, strlen(name)) == 0 && line[strlen(name)] == ':')
            return line + strlen(name) + 1;
    }
    return NULL;
}

static enum sigv4_fault check(const char *text, const char *secret, int64_t now_ms)
{
    char copy[4096], *rest = strcpy(copy, text), *lines[16] = {NULL};
    struct sigv4_claim claim;
    for (size_t i = 0; rest != NULL; i++)
        lines[i] = strsep(&rest, "\n");
    struct sigv4_parameter query[4];
    size_t query_count = 0;
    char *pairs = lines[1];
    strsep(&pairs, "?");
    for (char *value; (value = strsep(&pairs, "&")) != NULL; query_count++) {
        query[query_count].name = strsep(&value, "=");
        query[query_count].value = value;
    }
    const struct sigv4_request request = {.service = "sqs",
                                          .method = lines[0],
                                          .path = lines[1],
                                          .query = query,
                                          .query_count = query_count,
                                          .next_header = next_header,
                                          .headers = lines + 3,
                                          .body = lines[2],
                                          .body_size = strlen(lines[2])};
    bool is_valid = sigv4_parse(&request, &claim) && sigv4_verify(&claim, secret, now_ms);
    assert_int_equal(is_valid, claim.fault == SIGV4_OK);
    return claim.fault;
}

static enum sigv4_fault check_replaced(const char *part, const char *replacement)
{
    char text[4096];
    const char *at = strstr(plain, part);
    assert_non_null(at);
    snprintf(text, sizeof(text), "%.*s%s%s", (int)(at - plain), plain, replacement, at + strlen(part));
    return check(text, SECRET, TIME_MS);
}

TEST(test_signatures_of_botocore_need_their_secret)
{
    assert_int_equal(check(plain, SECRET, TIME_MS), SIGV4_OK);
    assert_int_equal(check(unusual, SECRET, TIME_MS), SIGV4_OK);
    assert_int_equal(check(plain, "another", TIME_MS), SIGV4_MISMATCH);
}

TEST(test_clocks_may_differ_by_15_minutes)
{
    for (int64_t sign = -1; sign <= 1; sign += 2) {
        assert_int_equal(check(plain, SECRET, TIME_MS + sign * 900000), SIGV4_OK);
        assert_int_equal(check(plain, SECRET, TIME_MS + sign * 900001), SIGV4_SKEWED);
    }
}

TEST(test_no_byte_can_be_changed)
{
    for (size_t i = 0; plain[i] != '\0'; i++) {
        char text[sizeof(plain)];
        strcpy(text, plain)[i] ^= 1;
        assert_int_not_equal(check(text, SECRET, TIME_MS), SIGV4_OK);
    }
}

TEST(test_each_change_has_its_fault)
{
    static const struct {
        const char *part, *replacement;
        enum sigv4_fault fault;
    } cases[] = {
        {", ", ",", SIGV4_OK},
        {"host:", "via:proxy\nhost:", SIGV4_OK},
        {"host:",
         "x-amz-content-sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a\nhost:",
         SIGV4_OK},
        {"host:", "x-amz-content-sha256:UNSIGNED-PAYLOAD\nhost:", SIGV4_MISMATCH},
        {"host:", "x-amz-target:AmazonSQS.DeleteQueue\nhost:", SIGV4_MISMATCH},
        {"ListQueues", "ListQueues\nx-amz-target:AmazonSQS.DeleteQueue", SIGV4_MISMATCH},
        {"{}", "{ }", SIGV4_MISMATCH},
        {"/sqs/", "/sns/", SIGV4_MISMATCH},
        {"/20260101/", "/20260102/", SIGV4_MISMATCH},
        {"host:", "x-amz-security-token:t\nhost:", SIGV4_UNKNOWN_KEY},
        {"FLOT", "AKIA", SIGV4_UNKNOWN_KEY},
        {"authorization", "other", SIGV4_MISSING},
        {"/\n", "/?X-Amz-Signature=0\n", SIGV4_INCOMPLETE},
        {"/\n", "/?Action=DeleteQueue\n", SIGV4_MISMATCH},
        {"HMAC", "ECDSA-P256", SIGV4_INCOMPLETE},
        {"host;", "", SIGV4_INCOMPLETE},
        {";x-amz-date", "", SIGV4_INCOMPLETE},
        {";x-amz-target", "", SIGV4_INCOMPLETE},
        {"host;", "host;host;", SIGV4_INCOMPLETE},
        {"0101T", "0230T", SIGV4_INCOMPLETE},
        {"us-east-1", SECRET SECRET, SIGV4_INCOMPLETE},
        {"Signature=", "Signature=0, Signature=", SIGV4_INCOMPLETE},
        {"5a12", "", SIGV4_INCOMPLETE},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        if (check_replaced(cases[i].part, cases[i].replacement) != cases[i].fault)
            fail_msg("replacing \"%s\" by \"%s\" has another result", cases[i].part, cases[i].replacement);

    char padding[SIGV4_AUTHORIZATION_MAX] = "";
    assert_int_equal(check_replaced(",", memset(padding, ' ', sizeof(padding) - 1)), SIGV4_INCOMPLETE);
}
