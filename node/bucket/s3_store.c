/* Uses PutObject, GetObject, ListObjectsV2 and DeleteObject of the Amazon S3 API.
 *
 * A body is not part of the signature, which would cost a pass of SHA-256. Its signed CRC lets the server
 * reject a corrupt upload, and the envelope protects it from then on. */
#include "node/base/assert.h"
#include "node/bucket/aws.h"
#include "node/bucket/credentials.h"
#include "node/bucket/s3_location.h"
#include "node/env/http_client.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <sodium/utils.h>
#include <stdlib.h>

#define UNSIGNED_PAYLOAD "UNSIGNED-PAYLOAD"

enum {
    STALL_MS = BUCKET_PATIENCE_MS / 2,
    /* An upload shows no progress while the socket's buffer drains and the server stores the object. */
    STALL_BYTES_PER_MS = 512,
    STALL_MAX_MS = 60000,
    ERROR_MAX_BYTES = 64 * 1024,
    LISTING_MAX_BYTES = 8 * 1024 * 1024, /* For 1,000 keys of 1 KiB, escaped. */
    KEY_SIZE = CONFIG_PATH_SIZE + BUCKET_NAME_SIZE,
    PAGE_TOKEN_SIZE = 4096,
};

struct s3_store {
    struct store base;
    struct env *env;
    const struct archive_config *config;
    struct s3_location location;
    struct credentials_source *credentials;
    struct list waiting; /* The attempts that need credentials. */
};

struct attempt {
    struct s3_store *store;
    struct store_call *call;
    struct list node;
    struct http_transfer *transfer;
    struct env_task task; /* Reports `failure`. */
    struct store_result failure;
    char *page_token; /* Continues a listing whose last page had no usable name. */
};

static void free_attempt(struct attempt *a)
{
    a->call->attempt = NULL;
    list_remove(&a->node);
    env_task_stop(a->store->env, &a->task);
    free(a->page_token);
    free(a);
}

static void finish(struct attempt *a, struct store_result *result)
{
    struct store_call *call = a->call;
    free_attempt(a);
    call->done(call, result);
}

/* ---- responses ---- */

static const struct known_error {
    const char *code;
    int status;
    bool is_transient, discards_credentials;
    const char *advice;
} known_errors[] = {
    {"NoSuchBucket", ERR_UNREACHABLE, false, false,
     "the bucket does not exist; create it, or correct the URL"},
    {"AccessDenied", ERR_PERMISSION, false, true,
     "access is denied; allow s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket"},
    {"InvalidAccessKeyId", ERR_PERMISSION, false, true,
     "the server does not know the access key; check the credentials"},
    {"SignatureDoesNotMatch", ERR_PERMISSION, false, true,
     "the signature is rejected; check the secret access key"},
    {"InvalidToken", ERR_PERMISSION, false, true, "the session token is rejected; check the credentials"},
    {"ExpiredToken", ERR_PERMISSION, true, true, "the session token has expired; renew the credentials"},
    {"RequestTimeTooSkewed", ERR_UNREACHABLE, false, false,
     "this machine's clock differs too much from the server's; correct it"},
    {"PermanentRedirect", ERR_UNREACHABLE, false, false,
     "the bucket is in another region; add ?region=REGION to the URL"},
    {"AuthorizationHeaderMalformed", ERR_UNREACHABLE, false, false,
     "the region may be wrong; add ?region=REGION to the URL"},
    {"IllegalLocationConstraintException", ERR_UNREACHABLE, false, false,
     "the bucket is in another region; add ?region=REGION to the URL"},
    {"NotImplemented", ERR_UNSUPPORTED, false, false,
     "the server lacks a feature, such as conditional writes; upgrade it, or use another"},
    {"RequestTimeout", ERR_UNREACHABLE, true, false, "the upload was too slow; check the network"},
    {"BadDigest", ERR_UNREACHABLE, true, false, "the upload was corrupted on its way; check the network"},
};

static void explain_error(struct s3_store *s, const struct http_outcome *response, const char *code,
                          struct store_result *result)
{
    unsigned status = response->status;
    struct known_error e = {code, status == 401 || status == 403 ? ERR_PERMISSION : ERR_UNREACHABLE,
                            status >= 500 || status == 408 || status == 409 || status == 429, false,
                            status >= 500 || status == 429
                                ? "the server is failing or overloaded"
                                : "the request is rejected; check the URL and the credentials"};
    char detail[160];
    for (size_t i = 0; i < sizeof known_errors / sizeof known_errors[0]; i++)
        if (strcmp(code, known_errors[i].code) == 0)
            e = known_errors[i];
    if (e.discards_credentials)
        credentials_discard(s->credentials);
    /* The first two name the right region. */
    if (!aws_xml_text(response->body, NULL, "Region", detail, sizeof detail) || detail[0] == '\0' ||
        status != 400)
        if (!aws_xml_text(response->body, NULL, "Endpoint", detail, sizeof detail))
            aws_xml_text(response->body, NULL, "Message", detail, sizeof detail);
    error_set(&result->error, e.status, "%s (%s responded with %u%s%s%s%s)", e.advice, s->location.host,
              status, code[0] != '\0' ? " " : "", code, detail[0] != '\0' ? ": " : "", detail);
    result->is_transient = e.is_transient;
}

/* Returns true if the listing must continue with the attempt's new token. */
static bool parse_listing(struct attempt *a, struct slice xml, struct store_result *result)
{
    const struct store_request *r = &a->call->request;
    const struct s3_location *l = &a->store->location;
    char key[KEY_SIZE], truncated[8], token[PAGE_TOKEN_SIZE], previous[BUCKET_NAME_SIZE];
    size_t prefix_length = strlen(l->prefix), folder_length = strlen(r->name);
    /* The page of a web server or a proxy must not pass for an empty archive. */
    if (!aws_xml_text(xml, NULL, "IsTruncated", truncated, sizeof truncated) ||
        memmem(xml.data, xml.size, "</ListBucketResult>", strlen("</ListBucketResult>")) == NULL) {
        error_set(&result->error, ERR_UNREACHABLE, "%s responded with no S3 listing; check the endpoint",
                  l->host);
        return false;
    }
    strcpy(previous, r->after);
    for (size_t position = 0; aws_xml_text(xml, &position, "Key", key, sizeof key);) {
        const char *name = key + prefix_length;
        size_t size_before = result->names.size;
        if (strncmp(key, l->prefix, prefix_length) == 0 && strncmp(name, r->name, folder_length) == 0)
            store_add_name(result, r->name, name + folder_length);
        if (result->names.size == size_before)
            continue;
        if (strcmp(name, previous) <= 0) {
            error_set(&result->error, ERR_UNSUPPORTED,
                      "%s does not list names in order; use a general purpose bucket", l->host);
            return false;
        }
        strcpy(previous, name);
    }
    result->has_more = strcmp(truncated, "true") == 0;
    if (!result->has_more || result->names.size > 0)
        return false;
    aws_xml_text(xml, NULL, "NextContinuationToken", token, sizeof token);
    if (token[0] == '\0' || (a->page_token != NULL && strcmp(token, a->page_token) == 0)) {
        error_set(&result->error, ERR_UNREACHABLE, "%s responded with a listing that cannot be continued",
                  l->host);
        return false;
    }
    free(a->page_token);
    a->page_token = memory_strdup(token);
    return true;
}

static void send_or_wait(struct attempt *a);

static void on_response(void *data, const struct http_outcome *response)
{
    struct attempt *a = data;
    const struct store_request *r = &a->call->request;
    const char *host = a->store->location.host;
    struct store_result result = {0};
    unsigned status = response->status;
    char code[64] = "";
    a->transfer = NULL;
    if (status >= 300)
        aws_xml_text(response->body, NULL, "Code", code, sizeof code);
    if (status == 0) {
        error_set(&result.error, ERR_UNREACHABLE, "no response from %s: %s; check %s", host, response->error,
                  response->is_untrusted ? "its TLS certificate and archive-ca-file"
                                         : "the endpoint and the network");
        result.is_transient = !response->is_untrusted;
    } else if (status == 404 && strcmp(code, "NoSuchKey") == 0 && r->verb != STORE_PUT &&
               r->verb != STORE_CREATE) {
        if (r->verb == STORE_GET)
            error_set(&result.error, ERR_NOT_FOUND, "it does not exist");
    } else if (status == 412 && r->verb == STORE_CREATE) {
        error_set(&result.error, ERR_EXISTS, "it exists");
    } else if (status == 416 && r->verb == STORE_GET) {
        /* The range begins after the object's end, so the result is empty. */
    } else if (status >= 300) {
        explain_error(a->store, response, code, &result);
    } else if (r->verb == STORE_GET && status != 206 && r->position > 0) {
        error_set(&result.error, ERR_UNSUPPORTED, "%s ignores the range of a read; use another server", host);
    } else if (r->verb == STORE_GET) {
        result.body = slice_ref(response->body);
    } else if (r->verb == STORE_LIST && parse_listing(a, response->body, &result)) {
        send_or_wait(a);
        return;
    }
    finish(a, &result);
}

/* ---- requests ---- */

/* The signature needs the parameters in this order. */
static void write_list_query(const struct attempt *a, struct bytes *query)
{
    const struct store_request *r = &a->call->request;
    const char *prefix = a->store->location.prefix;
    if (a->page_token != NULL) {
        aws_append(query, "continuation-token=");
        aws_append_encoded(query, a->page_token, "");
        aws_append(query, "&");
    }
    aws_append(query, "list-type=2&prefix=");
    aws_append_encoded(query, prefix, "");
    aws_append_encoded(query, r->name, "");
    if (a->page_token == NULL && r->after[0] != '\0') {
        aws_append(query, "&start-after=");
        aws_append_encoded(query, prefix, "");
        aws_append_encoded(query, r->after, "");
    }
}

static void write_path(const struct s3_location *l, const struct store_request *r, struct bytes *path)
{
    if (l->is_path_style)
        aws_append(path, "/%s", l->bucket);
    if (!l->is_path_style || r->verb != STORE_LIST)
        aws_append(path, "/");
    if (r->verb != STORE_LIST) {
        aws_append_encoded(path, l->prefix, "/");
        aws_append_encoded(path, r->name, "/");
    }
}

/* The signature needs the headers in this order. */
static void write_headers(const struct s3_location *l, const struct store_request *r, const char *time,
                          const char *token, struct bytes *headers)
{
    bool is_write = r->verb == STORE_PUT || r->verb == STORE_CREATE;
    if (is_write)
        aws_append(headers, "content-type:application/octet-stream\n");
    aws_append(headers, "host:%s\n", l->host);
    if (r->verb == STORE_CREATE)
        aws_append(headers, "if-none-match:*\n");
    if (r->verb == STORE_GET && !r->is_whole)
        aws_append(headers, "range:bytes=%" PRIu64 "-%" PRIu64 "\n", r->position, r->position + r->size - 1);
    if (is_write) {
        unsigned char crc[sizeof r->body_crc];
        char text[16];
        store_be32(crc, r->body_crc);
        aws_append(headers, "x-amz-checksum-crc32c:%s\n",
                   sodium_bin2base64(text, sizeof text, crc, sizeof crc, sodium_base64_VARIANT_ORIGINAL));
    }
    aws_append(headers, "x-amz-content-sha256:" UNSIGNED_PAYLOAD "\nx-amz-date:%s\n", time);
    if (token[0] != '\0')
        aws_append(headers, "x-amz-security-token:%s\n", token);
}

static void send_request(struct attempt *a, const struct credentials *c)
{
    static const char *const methods[] = {[STORE_PUT] = "PUT",
                                          [STORE_CREATE] = "PUT",
                                          [STORE_GET] = "GET",
                                          [STORE_LIST] = "GET",
                                          [STORE_DELETE] = "DELETE"};
    struct s3_store *s = a->store;
    const struct s3_location *l = &s->location;
    const struct store_request *r = &a->call->request;
    struct bytes path = {0}, query = {0}, url = {0}, headers = {0};
    char time[sizeof "YYYYMMDDTHHMMSSZ"];
    sigv4_format_time(env_wall_ms(s->env), time);
    write_path(l, r, &path);
    if (r->verb == STORE_LIST)
        write_list_query(a, &query);
    write_headers(l, r, time, c->token, &headers);
    const struct sigv4_outbound signed_part = {.key_id = c->key_id,
                                               .secret = c->secret,
                                               .region = l->region,
                                               .service = "s3",
                                               .time = time,
                                               .method = methods[r->verb],
                                               .path = (const char *)path.data,
                                               .query = query.size > 0 ? (const char *)query.data : "",
                                               .payload_hash = UNSIGNED_PAYLOAD};
    sigv4_authorize(&signed_part, &headers);
    bytes_put_u8(&headers, '\0');
    aws_append(&url, "%s://%s%s%s%s", l->is_https ? "https" : "http", l->host, signed_part.path,
               query.size > 0 ? "?" : "", signed_part.query);
    const struct http_outbound request = {
        .method = signed_part.method,
        .url = (const char *)url.data,
        .headers = (const char *)headers.data,
        .body = r->body.data,
        .body_size = r->body.size,
        .body_owner = r->body.owner,
        .response_max_bytes = r->verb == STORE_LIST ? LISTING_MAX_BYTES : max_size(r->size, ERROR_MAX_BYTES),
        .stall_ms = min_u64(STALL_MS + r->body.size / STALL_BYTES_PER_MS, STALL_MAX_MS),
        .ca_file = s->config->ca_file,
        .done = on_response,
        .data = a};
    a->transfer = env_trusted_http_send(s->env, &request);
    bytes_close(&path);
    bytes_close(&query);
    bytes_close(&url);
    bytes_close(&headers);
}

static void send_or_wait(struct attempt *a)
{
    const struct credentials *c = credentials_get(a->store->credentials);
    if (c != NULL)
        send_request(a, c);
    else
        list_push(&a->store->waiting, &a->node);
}

static void report_failure(struct env_task *task)
{
    struct attempt *a = container_of(task, struct attempt, task);
    struct store_result result = a->failure;
    finish(a, &result);
}

static void on_credentials(void *data, const struct store_result *result)
{
    struct s3_store *s = data;
    struct list waiting;
    list_move(&s->waiting, &waiting);
    while (!list_empty(&waiting)) {
        struct attempt *a = LIST_ITEM(list_first(&waiting), struct attempt, node);
        list_remove(&a->node);
        a->failure = *result;
        if (result->error.code == 0)
            send_or_wait(a);
        else
            env_defer(s->env, &a->task, report_failure); /* A callback may destroy the store. */
    }
}

static void start(struct store *store, struct store_call *call)
{
    struct attempt *a = call->attempt = memory_zalloc(sizeof *a);
    a->store = container_of(store, struct s3_store, base);
    a->call = call;
    list_init(&a->node);
    send_or_wait(a);
}

static void stop(struct store *store, struct store_call *call)
{
    struct attempt *a = call->attempt;
    (void)store;
    if (a->transfer != NULL)
        env_trusted_http_stop(a->store->env, a->transfer);
    free_attempt(a);
}

static void destroy(struct store *store)
{
    struct s3_store *s = container_of(store, struct s3_store, base);
    ASSERT(list_empty(&s->waiting));
    credentials_source_destroy(s->credentials);
    free(s);
}

const char *s3_store_create(const struct bucket_options *options, const char *location, struct store **store)
{
    struct s3_store *s = memory_zalloc(sizeof *s);
    const char *fault = s3_location_parse(&s->location, location, options->config);
    if (fault != NULL) {
        free(s);
        return fault;
    }
    s->base = (struct store){start, stop, destroy};
    s->env = options->env;
    s->config = options->config;
    s->credentials = credentials_source_create(options, s->location.region, on_credentials, s);
    list_init(&s->waiting);
    *store = &s->base;
    return NULL;
}
