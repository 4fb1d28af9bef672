/* A search is a chain of steps, each of which reads a file or sends a request, and ends in succeed or fail.
 */
#include "node/bucket/credentials.h"
#include "node/bucket/aws.h"
#include "node/env/compute.h"
#include "node/env/http_client.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <ctype.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define NO_CREDENTIALS                                                                                       \
    "there are no credentials; set archive-credentials-file or AWS_ACCESS_KEY_ID and "                       \
    "AWS_SECRET_ACCESS_KEY, "                                                                                \
    "or give the instance or pod a role"

enum {
    DOCUMENT_MAX_BYTES = 256 * 1024,
    LOCAL_TIMEOUT_MS = 2000, /* For the services on this machine. */
    STS_TIMEOUT_MS = 10000,
    REREAD_MS = 60000, /* For credentials without an expiry. */
    RETRY_MS = 10000,
    LIFETIME_MIN_MS = 2000, /* Credentials that seem expired suggest a wrong clock, which S3 then reports. */
    RENEWAL_MAX_MS = 3600 * 1000,
};

struct credentials_source {
    struct env *env;
    struct logger *logger;
    const struct archive_config *config;
    const char *region;
    void (*fetched)(void *data, const struct store_result *result);
    void *data;
    struct credentials current;
    uint64_t renew_ms, expires_ms; /* Monotonic times. Without credentials, the second is 0. */
    bool is_destroyed;

    /* The search, whose step is a file, a transfer or the task. */
    bool is_searching;
    const char *origin; /* For messages. */
    struct credentials found;
    struct env_task task;
    struct http_transfer *transfer;
    struct bytes headers; /* Of the next request. */
    struct {
        struct env_work work;
        bool is_pending;
        char path[CONFIG_PATH_SIZE];
        int status;
        char *text;
        void (*next)(struct credentials_source *s, int status, char *text);
    } file;
};

static const char *variable(const struct credentials_source *s, const char *name)
{
    return aws_variable(s->config, name);
}

static void wipe(struct bytes *b)
{
    if (b->data != NULL)
        explicit_bzero(b->data, b->capacity);
    bytes_close(b);
    *b = (struct bytes){0};
}

static bool is_printable(const char *text)
{
    while (*text >= ' ' && *text <= '~')
        text++;
    return *text == '\0';
}

static char *trim(char *text)
{
    size_t length = strlen(text);
    while (length > 0 && isspace((unsigned char)text[length - 1]))
        text[--length] = '\0';
    return text + strspn(text, " \t");
}

/* Leaves the field empty if the value is NULL or unfit for a header. */
static void set_field(char *field, size_t size, const char *value)
{
    snprintf(field, size, "%s", value != NULL && strlen(value) < size && is_printable(value) ? value : "");
}

/* ---- the end of a search ---- */

static void finish(struct credentials_source *s, const struct store_result *result)
{
    char quoted[ERROR_MESSAGE_SIZE];
    s->is_searching = false;
    explicit_bzero(&s->found, sizeof s->found);
    wipe(&s->headers);
    if (result->error.code != 0) {
        s->renew_ms = env_now_ms(s->env) + RETRY_MS;
        if (env_now_ms(s->env) < s->expires_ms)
            LOG(s->logger, LOG_WARN, "cannot renew the credentials for the bucket", "reason=%s",
                logger_quote(quoted, sizeof quoted, result->error.message));
    }
    s->fetched(s->data, result);
}

static void fail(struct credentials_source *s, bool is_transient, const char *detail)
{
    struct store_result result = {.is_transient = is_transient};
    error_set(&result.error, is_transient ? ERR_UNREACHABLE : ERR_PERMISSION, "%s gave no credentials: %s",
              s->origin, detail);
    finish(s, &result);
}

static void fail_without_source(struct credentials_source *s)
{
    finish(s, &(struct store_result){.error = {.code = ERR_PERMISSION, .message = NO_CREDENTIALS}});
}

/* `expiration` is a time such as "2030-01-31T12:00:00Z", or NULL. */
static void succeed(struct credentials_source *s, const char *expiration)
{
    struct tm fields = {0};
    uint64_t now_ms = env_now_ms(s->env);
    if (s->found.key_id[0] == '\0' || s->found.secret[0] == '\0') {
        fail(s, false, "the access key or its secret is missing or malformed");
        return;
    }
    s->current = s->found;
    s->renew_ms = now_ms + REREAD_MS;
    s->expires_ms = UINT64_MAX;
    if (expiration != NULL && strptime(expiration, "%Y-%m-%dT%H:%M:%S", &fields) != NULL) {
        uint64_t lifetime_ms =
            (uint64_t)max_i64((int64_t)timegm(&fields) * 1000 - env_wall_ms(s->env), LIFETIME_MIN_MS);
        s->renew_ms = now_ms + min_u64(lifetime_ms / 2, RENEWAL_MAX_MS);
        s->expires_ms = now_ms + lifetime_ms;
    }
    finish(s, &(struct store_result){0});
}

/* ---- steps ---- */

static void run_read(struct env_work *work)
{
    struct credentials_source *s = container_of(work, struct credentials_source, file.work);
    struct env_file *file;
    if ((s->file.status = env_file_open(s->env, s->file.path, ENV_READ, &file)) != 0)
        return;
    ssize_t size = env_file_read(file, s->file.text, DOCUMENT_MAX_BYTES, 0);
    if (size < 0)
        s->file.status = (int)size;
    else
        s->file.status = size == DOCUMENT_MAX_BYTES ? ERR_TOO_LARGE : 0;
    env_file_close(s->env, file);
}

static void on_read(struct env_work *work)
{
    struct credentials_source *s = container_of(work, struct credentials_source, file.work);
    char *text = s->file.text;
    s->file.is_pending = false;
    if (s->is_destroyed)
        free(s);
    else
        s->file.next(s, s->file.status, text);
    explicit_bzero(text, DOCUMENT_MAX_BYTES);
    free(text);
}

/* Reads the file `directory` + `name`. */
static void read_file(struct credentials_source *s, const char *directory, const char *name,
                      void (*next)(struct credentials_source *s, int status, char *text))
{
    snprintf(s->file.path, sizeof s->file.path, "%s%s", directory, name);
    s->file.text = memory_zalloc(DOCUMENT_MAX_BYTES);
    s->file.next = next;
    s->file.is_pending = true;
    env_compute(s->env, &s->file.work, run_read, on_read);
}

static void fail_to_read(struct credentials_source *s, const char *reason)
{
    struct store_result result = {0};
    error_set(&result.error, ERR_PERMISSION, "cannot get credentials with the file %s: %s", s->file.path,
              reason);
    finish(s, &result);
}

/* Sends the request to `base` + `path`, with s->headers. */
static void send_request(struct credentials_source *s, struct http_outbound request, const char *base,
                         const char *path)
{
    struct bytes url = {0};
    size_t length = strlen(base);
    aws_append(&url, "%.*s%s", (int)(path[0] == '/' && base[length - 1] == '/' ? length - 1 : length), base,
               path);
    aws_append(&s->headers, "%s", "");
    request.url = (const char *)url.data;
    request.headers = (const char *)s->headers.data;
    request.response_max_bytes = DOCUMENT_MAX_BYTES;
    request.timeout_ms = request.timeout_ms > 0 ? request.timeout_ms : LOCAL_TIMEOUT_MS;
    request.ca_file = request.ca_file != NULL ? request.ca_file : "";
    request.data = s;
    s->transfer = env_trusted_http_send(s->env, &request);
    bytes_close(&url);
}

/* Returns true for the status 200, and otherwise ends the search. */
static bool accept_response(struct credentials_source *s, const struct http_outcome *response)
{
    char code[64], detail[128];
    s->transfer = NULL;
    if (response->status == 200)
        return true;
    aws_xml_text(response->body, NULL, "Code", code, sizeof code);
    snprintf(detail, sizeof detail, "HTTP status %u%s%s; check the role", response->status,
             code[0] != '\0' ? ", " : "", code);
    fail(s, response->status == 0 || response->status == 429 || response->status >= 500,
         response->status == 0 ? response->error : detail);
    return false;
}

/* Copies a response of one line. Returns false after it has ended the search. */
static bool accept_line(struct credentials_source *s, const struct http_outcome *response, char *line,
                        size_t size)
{
    if (!accept_response(s, response))
        return false;
    line[0] = '\0';
    if (response->body.size > 0 && response->body.size < size)
        snprintf(line, size, "%.*s", (int)response->body.size, (const char *)response->body.data);
    line[strcspn(line, "\r\n")] = '\0';
    if (line[0] != '\0' && is_printable(line))
        return true;
    fail(s, false, "its response is malformed");
    return false;
}

static void on_json_credentials(void *data, const struct http_outcome *response)
{
    struct credentials_source *s = data;
    if (!accept_response(s, response))
        return;
    json_t *json = json_loadb((const char *)response->body.data, response->body.size, 0, NULL);
    set_field(s->found.key_id, sizeof s->found.key_id,
              json_string_value(json_object_get(json, "AccessKeyId")));
    set_field(s->found.secret, sizeof s->found.secret,
              json_string_value(json_object_get(json, "SecretAccessKey")));
    set_field(s->found.token, sizeof s->found.token, json_string_value(json_object_get(json, "Token")));
    succeed(s, json_string_value(json_object_get(json, "Expiration")));
    json_decref(json);
}

/* ---- the instance metadata service, version 2 ---- */

#define ROLES_PATH "/latest/meta-data/iam/security-credentials/"

static const char *instance_endpoint(const struct credentials_source *s)
{
    const char *endpoint = variable(s, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
    return endpoint != NULL ? endpoint : "http://169.254.169.254";
}

static void on_instance_role(void *data, const struct http_outcome *response)
{
    struct credentials_source *s = data;
    struct bytes path = {0};
    char role[256];
    if (!accept_line(s, response, role, sizeof role))
        return;
    aws_append(&path, ROLES_PATH);
    aws_append_encoded(&path, role, "+=,@");
    send_request(s, (struct http_outbound){.method = "GET", .done = on_json_credentials},
                 instance_endpoint(s), (const char *)path.data);
    bytes_close(&path);
}

static void on_instance_token(void *data, const struct http_outcome *response)
{
    struct credentials_source *s = data;
    char token[1024];
    if (response->status == 0 && s->current.key_id[0] == '\0') { /* This machine seems to be no instance. */
        s->transfer = NULL;
        fail_without_source(s);
    } else if (accept_line(s, response, token, sizeof token)) {
        wipe(&s->headers);
        aws_append(&s->headers, "x-aws-ec2-metadata-token: %s\n", token);
        send_request(s, (struct http_outbound){.method = "GET", .done = on_instance_role},
                     instance_endpoint(s), ROLES_PATH);
    }
}

static void ask_instance(struct credentials_source *s)
{
    s->origin = "the instance metadata service";
    aws_append(&s->headers, "x-aws-ec2-metadata-token-ttl-seconds: 60\n");
    send_request(s, (struct http_outbound){.method = "PUT", .done = on_instance_token}, instance_endpoint(s),
                 "/latest/api/token");
}

/* ---- the container's endpoint ---- */

static void ask_container(struct credentials_source *s, const char *token)
{
    const char *relative = variable(s, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const struct http_outbound request = {.method = "GET", .done = on_json_credentials};
    s->origin = "the container's credentials endpoint";
    if (token != NULL && !is_printable(token)) {
        fail(s, false, "the authorization token is malformed");
        return;
    }
    if (token != NULL)
        aws_append(&s->headers, "authorization: %s\n", token);
    if (relative != NULL)
        send_request(s, request, "http://169.254.170.2", relative);
    else
        send_request(s, request, variable(s, "AWS_CONTAINER_CREDENTIALS_FULL_URI"), "");
}

static void on_container_token(struct credentials_source *s, int status, char *text)
{
    if (status != 0)
        fail_to_read(s, error_text(status));
    else
        ask_container(s, trim(text));
}

/* ---- web identity ---- */

static void on_role_assumed(void *data, const struct http_outcome *response)
{
    struct credentials_source *s = data;
    char expiration[64];
    if (!accept_response(s, response))
        return;
    aws_xml_text(response->body, NULL, "AccessKeyId", s->found.key_id, sizeof s->found.key_id);
    aws_xml_text(response->body, NULL, "SecretAccessKey", s->found.secret, sizeof s->found.secret);
    aws_xml_text(response->body, NULL, "SessionToken", s->found.token, sizeof s->found.token);
    aws_xml_text(response->body, NULL, "Expiration", expiration, sizeof expiration);
    succeed(s, expiration);
}

static void on_web_token(struct credentials_source *s, int status, char *text)
{
    struct bytes form = {0}, regional = {0};
    const char *session = variable(s, "AWS_ROLE_SESSION_NAME"),
               *endpoint = variable(s, "AWS_ENDPOINT_URL_STS");
    if (status != 0) {
        fail_to_read(s, error_text(status));
        return;
    }
    endpoint = endpoint != NULL ? endpoint : variable(s, "AWS_ENDPOINT_URL");
    aws_append(&regional, "https://sts.%s.%s", s->region, aws_domain(s->region));
    aws_append(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    aws_append_encoded(&form, variable(s, "AWS_ROLE_ARN"), "");
    aws_append(&form, "&RoleSessionName=");
    aws_append_encoded(&form, session != NULL ? session : "flotilla", "");
    aws_append(&form, "&WebIdentityToken=");
    aws_append_encoded(&form, trim(text), "");
    aws_append(&s->headers, "content-type: application/x-www-form-urlencoded\n");
    s->origin = "STS, for the web identity,";
    send_request(s,
                 (struct http_outbound){.method = "POST",
                                        .body = form.data,
                                        .body_size = form.size,
                                        .timeout_ms = STS_TIMEOUT_MS,
                                        .ca_file = endpoint != NULL ? s->config->ca_file : "",
                                        .done = on_role_assumed},
                 endpoint != NULL ? endpoint : (const char *)regional.data, "/");
    wipe(&form);
    bytes_close(&regional);
}

/* ---- the order of the places ---- */

static void search_role(struct credentials_source *s)
{
    const char *web_token = variable(s, "AWS_WEB_IDENTITY_TOKEN_FILE");
    const char *container_token = variable(s, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    const char *skips_instance = variable(s, "AWS_EC2_METADATA_DISABLED");
    bool is_container = variable(s, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != NULL ||
                        variable(s, "AWS_CONTAINER_CREDENTIALS_FULL_URI") != NULL;
    if (web_token != NULL && variable(s, "AWS_ROLE_ARN") != NULL)
        read_file(s, "", web_token, on_web_token);
    else if (is_container && container_token != NULL)
        read_file(s, "", container_token, on_container_token);
    else if (is_container)
        ask_container(s, variable(s, "AWS_CONTAINER_AUTHORIZATION_TOKEN"));
    else if (skips_instance == NULL || strcasecmp(skips_instance, "true") != 0)
        ask_instance(s);
    else
        fail_without_source(s);
}

static void parse_profile(struct credentials *c, char *text, const char *profile)
{
    bool is_selected = false;
    for (char *line; (line = strsep(&text, "\n")) != NULL;) {
        char *name = trim(strsep(&line, "="));
        if (name[0] == '[') {
            name[strcspn(name, "]")] = '\0';
            is_selected = strcmp(trim(name + 1), profile) == 0;
        } else if (!is_selected || line == NULL) {
            continue;
        } else if (strcasecmp(name, "aws_access_key_id") == 0) {
            set_field(c->key_id, sizeof c->key_id, trim(line));
        } else if (strcasecmp(name, "aws_secret_access_key") == 0) {
            set_field(c->secret, sizeof c->secret, trim(line));
        } else if (strcasecmp(name, "aws_session_token") == 0) {
            set_field(c->token, sizeof c->token, trim(line));
        }
    }
}

/* If the operator has named the file or the profile, another identity must not take its place. */
static void on_profiles(struct credentials_source *s, int status, char *text)
{
    const char *profile = variable(s, "AWS_PROFILE");
    bool is_named = s->config->credentials_file[0] != '\0' || profile != NULL ||
                    variable(s, "AWS_SHARED_CREDENTIALS_FILE") != NULL;
    char reason[200];
    profile = profile != NULL ? profile : "default";
    if (status == 0)
        parse_profile(&s->found, text, profile);
    snprintf(reason, sizeof reason,
             "it needs a section [%.64s] with aws_access_key_id and aws_secret_access_key", profile);
    if (s->found.key_id[0] != '\0' && s->found.secret[0] != '\0')
        succeed(s, NULL);
    else if (is_named)
        fail_to_read(s, status != 0 ? error_text(status) : reason);
    else
        search_role(s);
}

static void search(struct env_task *task)
{
    struct credentials_source *s = container_of(task, struct credentials_source, task);
    const char *shared_file = variable(s, "AWS_SHARED_CREDENTIALS_FILE"), *home = variable(s, "HOME");
    if (s->config->credentials_file[0] != '\0') {
        read_file(s, "", s->config->credentials_file, on_profiles);
    } else if (variable(s, "AWS_ACCESS_KEY_ID") != NULL) {
        s->origin = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        set_field(s->found.key_id, sizeof s->found.key_id, variable(s, "AWS_ACCESS_KEY_ID"));
        set_field(s->found.secret, sizeof s->found.secret, variable(s, "AWS_SECRET_ACCESS_KEY"));
        set_field(s->found.token, sizeof s->found.token, variable(s, "AWS_SESSION_TOKEN"));
        succeed(s, NULL);
    } else if (shared_file != NULL) {
        read_file(s, "", shared_file, on_profiles);
    } else if (home != NULL) {
        read_file(s, home, "/.aws/credentials", on_profiles);
    } else {
        search_role(s);
    }
}

const struct credentials *credentials_get(struct credentials_source *s)
{
    uint64_t now_ms = env_now_ms(s->env);
    bool is_valid = now_ms < s->expires_ms;
    if (!s->is_searching && (!is_valid || now_ms >= s->renew_ms)) {
        s->is_searching = true;
        env_defer(s->env, &s->task, search);
    }
    return is_valid ? &s->current : NULL;
}

void credentials_discard(struct credentials_source *s)
{
    s->expires_ms = 0;
}

struct credentials_source *
credentials_source_create(const struct bucket_options *options, const char *region,
                          void (*fetched)(void *data, const struct store_result *result), void *data)
{
    struct credentials_source *s = memory_zalloc(sizeof *s);
    s->env = options->env;
    s->logger = options->logger;
    s->config = options->config;
    s->region = region;
    s->fetched = fetched;
    s->data = data;
    return s;
}

void credentials_source_destroy(struct credentials_source *s)
{
    env_task_stop(s->env, &s->task);
    if (s->transfer != NULL)
        env_trusted_http_stop(s->env, s->transfer);
    wipe(&s->headers);
    explicit_bzero(&s->current, sizeof s->current);
    explicit_bzero(&s->found, sizeof s->found);
    s->is_destroyed = true;
    if (!s->file.is_pending)
        free(s);
}
