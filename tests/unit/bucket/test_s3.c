/* Checks the requests of an S3 bucket, and its handling of scripted responses. */
#include "node/bucket/bucket.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/certificates.h"
#include <stdio.h>
#include <stdlib.h>

#define KEYS                "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"
#define ERROR(code, more)   "<Error><Code>" code "</Code>" more "</Error>"
#define LISTING(more, rest) "<ListBucketResult><IsTruncated>" more "</IsTruncated>" rest "</ListBucketResult>"
#define KEY(name)           "<Contents><Key>" name "</Key></Contents>"
#define ROLE(id, time)                                                                                       \
    "{\"AccessKeyId\":\"" id                                                                                 \
    "\",\"SecretAccessKey\":\"s\",\"Token\":\"t\",\"Expiration\":\"2026-01-01T" time "Z\"}"

enum { PENDING = 1 };

static struct sim *sim;
static struct env *env;
static struct archive_config config;
static struct bucket *bucket;
static struct bucket_req req;
static int status;
static struct error error;
static char names[256];

/* The pending request. A test responds to each before the next is sent. */
static struct http_outbound pending;
static char url[512], headers[1024];

static struct http_transfer *send_request(struct http_client *client, const struct http_outbound *request)
{
    assert_null(pending.done);
    pending = *request;
    snprintf(url, sizeof url, "%s", request->url);
    snprintf(headers, sizeof headers, "%s", request->headers);
    return (struct http_transfer *)client;
}

static bool has_news(void *data)
{
    (void)data;
    return pending.done != NULL || status != PENDING;
}

static void await_news(void)
{
    assert_true(sim_run_until(sim, 5 * NS_PER_S, has_news, NULL));
}

static void respond(unsigned code, const char *body)
{
    struct http_outbound request = pending;
    struct http_outcome outcome = {.status = code, .body = slice_copy(body, strlen(body))};
    assert_non_null(request.done);
    pending.done = NULL;
    request.done(request.data, &outcome);
    slice_unref(&outcome.body);
    await_news();
}

static int open_bucket(const char *location, char *const *environment)
{
    const struct bucket_options options = {.env = env, .url = location, .config = &config};
    bucket_close(bucket);
    bucket = NULL;
    config.environment = environment;
    return bucket_open(&options, &bucket, &error);
}

static void on_done(struct bucket_req *r, int result)
{
    status = result;
    names[0] = '\0';
    for (size_t i = 0; i < r->name_count; i++)
        strcat(strcat(names, r->names[i]), " ");
}

static void list(const char *after)
{
    status = PENDING;
    bucket_list(bucket, &req, "cuts/", after, on_done);
    await_news();
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("no \"%s\" in: %s", part, text);
}

static int set_up(void **)
{
    static struct http_client client = {send_request, NULL};
    sim = sim_create(1);
    env = sim_host_env(sim_host_create(sim, "node"));
    env->trusted_http = &client;
    config = (struct archive_config){.is_unencrypted = true};
    return 0;
}

static int tear_down(void **)
{
    bucket_close(bucket);
    bucket = NULL;
    sim_destroy(sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_url_and_variables_select_the_address)
{
    static const struct {
        const char *location;
        char *environment[5];
        const char *url, *region;
    } cases[] = {
        {"s3://b", {KEYS}, "https://b.s3.us-east-1.amazonaws.com/?list-type=2&prefix=cuts%2F", "/us-east-1/"},
        {"s3://b.c/p=1/q/",
         {KEYS, "AWS_REGION=eu-west-1"},
         "https://s3.eu-west-1.amazonaws.com/b.c?list-type=2&prefix=p%3D1%2Fq%2Fcuts%2F",
         "/eu-west-1/"},
        {"s3://b?region=cn-north-1",
         {KEYS, "AWS_REGION=x"},
         "https://b.s3.cn-north-1.amazonaws.com.cn/?",
         "/cn-north-1/"},
        {"s3://b",
         {KEYS, "AWS_ENDPOINT_URL=http://x", "AWS_ENDPOINT_URL_S3=https://y/"},
         "https://y/b?",
         "/us-east-1/"},
        {"s3://b/?endpoint=http://[::1]:9&region=auto",
         {KEYS, "AWS_ENDPOINT_URL=http://x"},
         "http://[::1]:9/b?",
         "/auto/"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_int_equal(open_bucket(cases[i].location, cases[i].environment), 0);
        list("");
        assert_contains(url, cases[i].url);
        assert_contains(headers, cases[i].region);
        respond(200, LISTING("false", ""));
        assert_int_equal(status, 0);
    }
}

TEST(test_bad_settings_are_rejected)
{
    static const char *const locations[] = {"",
                                            "/dir",
                                            "file://dir",
                                            "file:///",
                                            "s3://",
                                            "s3://key:secret@b",
                                            "s3://b//p",
                                            "s3://b/p/../q",
                                            "s3://b/a b",
                                            "s3://b?",
                                            "s3://b?acl=x",
                                            "s3://b?region=",
                                            "s3://b?region=a&region=b",
                                            "s3://b?endpoint=host",
                                            "s3://b?endpoint=http://",
                                            "s3://b?endpoint=http://h/path",
                                            "s3://b?endpoint=http://key:secret@h"};
    for (size_t i = 0; i < sizeof locations / sizeof locations[0]; i++) {
        assert_int_equal(open_bucket(locations[i], NULL), ERR_INVALID_CONFIG);
        assert_null(strstr(error.message, "secret"));
    }
    config.is_unencrypted = false;
    assert_int_equal(open_bucket("s3://b", NULL), ERR_INVALID_CONFIG);
    assert_contains(error.message, "archive-unencrypted");
    config = (struct archive_config){.is_unencrypted = true, .key_file = "/key"};
    assert_int_equal(open_bucket("s3://b", NULL), ERR_INVALID_CONFIG);
    assert_contains(error.message, "/key: the file does not exist");
}

TEST(test_permanent_errors_are_explained_and_not_retried)
{
    static char *const environment[] = {KEYS, NULL};
    static const struct {
        unsigned code;
        int status;
        const char *body, *words;
    } cases[] = {
        {404, ERR_NOT_FOUND, ERROR("NoSuchKey", ""), "cannot read the object cuts/1: it does not exist"},
        {404, ERR_UNREACHABLE, ERROR("NoSuchBucket", ""), "the bucket does not exist"},
        {404, ERR_UNREACHABLE, "<html>", "check the URL"},
        {403, ERR_PERMISSION, ERROR("AccessDenied", "<Message>a &lt;\nb</Message>"),
         "403 AccessDenied: a < b"},
        {403, ERR_PERMISSION, "", "credentials"},
        {403, ERR_UNREACHABLE, ERROR("RequestTimeTooSkewed", ""), "clock"},
        {400, ERR_UNREACHABLE, ERROR("AuthorizationHeaderMalformed", "<Region>eu-west-3</Region>"),
         "eu-west-3"},
        {301, ERR_UNREACHABLE, ERROR("PermanentRedirect", "<Endpoint>b.s3.eu-west-3</Endpoint>"), "?region="},
        {501, ERR_UNSUPPORTED, ERROR("NotImplemented", ""), "lacks a feature"},
        {200, ERR_CORRUPT, "", "truncated"},
    };
    assert_int_equal(open_bucket("s3://b", environment), 0);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        status = PENDING;
        bucket_get(bucket, &req, "cuts/1", 0, BUCKET_WHOLE, on_done);
        await_news();
        respond(cases[i].code, cases[i].body);
        assert_int_equal(status, cases[i].status);
        assert_contains(req.error.message, cases[i].words);
    }
}

TEST(test_listing_skips_foreign_names_and_rejects_other_documents)
{
    static char *const environment[] = {KEYS, NULL};
    assert_int_equal(open_bucket("s3://b/p", environment), 0);
    list("cuts/1");
    assert_contains(url, "&start-after=p%2Fcuts%2F1");
    respond(200, LISTING("true", KEY("p/cuts/1/x") KEY("p/cuts/2 &amp;")
                                     KEY("p") "<NextContinuationToken>a+=</NextContinuationToken>"));
    assert_contains(url, "?continuation-token=a%2B%3D&");
    respond(200, LISTING("true", KEY("p/cuts/3") KEY("p/cuts/4")));
    assert_string_equal(names, "cuts/3 cuts/4 ");
    assert_true(req.has_more);

    static const char *const bad[] = {"",
                                      "<html></html>",
                                      "<ListBucketResult><IsTruncated>false</IsTruncated><Key>",
                                      LISTING("true", ""),
                                      LISTING("false", KEY("p/cuts/4") KEY("p/cuts/3")),
                                      LISTING("false", KEY("p/cuts/1"))};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        list("cuts/1");
        respond(200, bad[i]);
        assert_true(status == ERR_UNREACHABLE || status == ERR_UNSUPPORTED);
    }
}

static void expect_listing_with(const char *credential)
{
    assert_contains(headers, credential);
    respond(200, LISTING("false", ""));
    assert_int_equal(status, 0);
}

TEST(test_expired_credentials_are_replaced)
{
    static char *const environment[] = {"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/role", NULL};
    assert_int_equal(open_bucket("s3://b", environment), 0);
    list("");
    assert_string_equal(url, "http://169.254.170.2/role");
    respond(503, "");
    respond(200, ROLE("first", "01:00:00"));
    expect_listing_with("Credential=first/");
    sim_run_for(sim, 3600 * NS_PER_S);
    list("");
    respond(200, ROLE("second", "02:00:00"));
    assert_contains(headers, "Credential=second/");
    respond(400, ERROR("ExpiredToken", ""));
    respond(200, ROLE("third", "02:00:00"));
    expect_listing_with("Credential=third/");
}

TEST(test_named_profile_is_never_replaced_by_another_identity)
{
    static char *const environment[] = {KEYS, "AWS_PROFILE=backup", NULL};
    strcpy(config.credentials_file, "/credentials");
    assert_int_equal(open_bucket("s3://b", environment), 0);
    list("");
    assert_int_equal(status, ERR_PERMISSION);
    certificate_write_file(env, "/credentials", "[default]\naws_access_key_id=a\naws_secret_access_key=b\n");
    list("");
    assert_contains(req.error.message, "needs a section [backup]");
    certificate_write_file(env, "/credentials",
                           "# x\r\n[ backup ]\r\naws_access_key_id = c\r\naws_secret_access_key = "
                           "d=\r\n[z]\naws_access_key_id=e");
    list("");
    expect_listing_with("Credential=c/");
}
