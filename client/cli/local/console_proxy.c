/* Exchanges the requests of the local console with the nodes; see console_internal.h.
 *
 * The proxy adds no credential, and passes Host, Origin and Sec-Fetch-Site on unchanged, so a node checks a
 * request as if the browser had sent it directly. */
#include "client/cli/local/console_internal.h"

#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <curl/curl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { CHECK_MS = 100, CHUNK_BYTES = 32 << 10, JSON_BYTES_MAX = 1 << 20 };

struct console_reply {
    struct console *console;
    unsigned node_id;
    int client_fd;
    CURLM *multi;
    CURL *easy;
    struct curl_slist *request_headers, *headers;
    unsigned status; /* 0 until all headers have arrived. */
    struct bytes body;
    size_t passed_bytes; /* The part of `body` that the client has. */
    enum { TRANSFER_RUNNING, TRANSFER_COMPLETE, TRANSFER_FAILED } transfer;
};

/* Returns true for the headers that describe one connection or its framing (RFC 9110, section 7.6.1). */
static bool is_hop_by_hop(const char *name)
{
    static const char *const names[] = {"Connection", "Keep-Alive", "Transfer-Encoding", "Content-Length",
                                        "TE",         "Trailer",    "Upgrade",           "Expect"};
    for (size_t i = 0; i < CLI_COUNT(names); i++) {
        if (strcasecmp(name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_running(struct console *console, unsigned id)
{
    pthread_mutex_lock(&console->mutex);
    bool result = local_node_state(&console->cluster, id, NULL) == LOCAL_RUNNING;
    pthread_mutex_unlock(&console->mutex);
    return result;
}

/* ---- one transfer ---- */

static enum MHD_Result copy_request_header(void *data, enum MHD_ValueKind kind, const char *name,
                                           const char *value)
{
    struct console_reply *r = data;
    char *line;
    (void)kind;
    if (!is_hop_by_hop(name) && value != NULL && asprintf(&line, "%s: %s", name, value) >= 0) {
        line[strcspn(line, "\r\n")] = 0;
        r->request_headers = curl_slist_append(r->request_headers, line);
        free(line);
    }
    return MHD_YES;
}

static size_t on_header(char *text, size_t one, size_t size, void *data)
{
    struct console_reply *r = data;
    char *line = strndup(text, size);
    long status = 0;
    (void)one;
    if (line == NULL) {
        return 0;
    }
    line[strcspn(line, "\r\n")] = 0;
    if (line[0] != 0) {
        r->headers = curl_slist_append(r->headers, line);
    } else if (curl_easy_getinfo(r->easy, CURLINFO_RESPONSE_CODE, &status) == CURLE_OK && status >= 200) {
        r->status = (unsigned)status;
    }
    free(line);
    return size;
}

static size_t on_body(char *chunk, size_t one, size_t size, void *data)
{
    (void)one;
    bytes_append(&((struct console_reply *)data)->body, chunk, size);
    return size;
}

static void set_destination(struct console_reply *r, const char *target)
{
    const struct local_cluster *c = &r->console->cluster;
    char url[64], ca_file[4200];
    pthread_mutex_lock(&r->console->mutex);
    local_node_url(c, &c->nodes[r->node_id - 1], url, sizeof(url));
    local_security_path(c, "admin/ca.crt", ca_file, sizeof(ca_file));
    pthread_mutex_unlock(&r->console->mutex);
    curl_easy_setopt(r->easy, CURLOPT_URL, url);
    curl_easy_setopt(r->easy, CURLOPT_REQUEST_TARGET, target);
    curl_easy_setopt(r->easy, CURLOPT_CAINFO, ca_file);
    curl_easy_setopt(r->easy, CURLOPT_CAPATH, NULL);
    curl_easy_setopt(r->easy, CURLOPT_PROXY, "");
}

/* Each transfer has its own connection, because libcurl repeats any request when a reused one breaks. */
static struct console_reply *start_transfer(struct console *console, const struct console_request *request,
                                            unsigned node_id)
{
    struct console_reply *r = memory_alloc(sizeof(*r));
    *r = (struct console_reply){
        .console = console,
        .node_id = node_id,
        .client_fd =
            MHD_get_connection_info(request->connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
        .multi = curl_multi_init(),
        .easy = curl_easy_init()};
    bytes_init(&r->body);
    MHD_get_connection_values(request->connection, MHD_HEADER_KIND, copy_request_header, r);
    /* An empty value removes a header that libcurl would add. */
    static const char *const defaults[] = {"Expect:", "Accept:", "Content-Type:"};
    for (size_t i = 0; i < CLI_COUNT(defaults); i++) {
        r->request_headers = curl_slist_append(r->request_headers, defaults[i]);
    }
    set_destination(r, request->target);
    if (request->body.size > 0) {
        curl_easy_setopt(r->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.size);
        curl_easy_setopt(r->easy, CURLOPT_COPYPOSTFIELDS, request->body.data);
    }
    curl_easy_setopt(r->easy, CURLOPT_NOBODY, (long)(strcmp(request->method, "HEAD") == 0));
    curl_easy_setopt(r->easy, CURLOPT_CUSTOMREQUEST, request->method);
    curl_easy_setopt(r->easy, CURLOPT_HTTPHEADER, r->request_headers);
    curl_easy_setopt(r->easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(r->easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(r->easy, CURLOPT_HEADERFUNCTION, on_header);
    curl_easy_setopt(r->easy, CURLOPT_HEADERDATA, r);
    curl_easy_setopt(r->easy, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(r->easy, CURLOPT_WRITEDATA, r);
    if (curl_multi_add_handle(r->multi, r->easy) != CURLM_OK) {
        r->transfer = TRANSFER_FAILED;
    }
    return r;
}

static void destroy_reply(void *data)
{
    struct console_reply *r = data;
    curl_multi_remove_handle(r->multi, r->easy);
    curl_easy_cleanup(r->easy);
    curl_multi_cleanup(r->multi);
    curl_slist_free_all(r->request_headers);
    curl_slist_free_all(r->headers);
    bytes_close(&r->body);
    free(r);
}

/* Continues a running transfer for at most CHECK_MS. It fails if the node is frozen or the client has left.
 * A timeout could not tell a frozen node from a long poll, but the state of the process can. */
static void advance(struct console_reply *r)
{
    int events = 0, count;
    struct pollfd client = {.fd = r->client_fd, .events = POLLRDHUP};
    bool ok = curl_multi_poll(r->multi, NULL, 0, CHECK_MS, &events) == CURLM_OK &&
              curl_multi_perform(r->multi, &count) == CURLM_OK;
    const CURLMsg *end = curl_multi_info_read(r->multi, &count);
    if (end != NULL) {
        r->transfer = end->data.result == CURLE_OK ? TRANSFER_COMPLETE : TRANSFER_FAILED;
    } else if (!ok || (events == 0 && (!is_running(r->console, r->node_id) || poll(&client, 1, 0) > 0))) {
        r->transfer = TRANSFER_FAILED;
    }
}

static bool may_have_arrived(const struct console_reply *r)
{
    curl_off_t ready_us = 1; /* It is 0 if no connection was established. */
    long sent_bytes = 1;
    curl_easy_getinfo(r->easy, CURLINFO_CONNECT_TIME_T, &ready_us);
    curl_easy_getinfo(r->easy, CURLINFO_REQUEST_SIZE, &sent_bytes);
    return ready_us > 0 || sent_bytes > 0;
}

/* ---- the choice of the node ---- */

enum console_outcome console_forward(struct console *console, const struct console_request *request,
                                     struct console_reply **reply)
{
    const bool is_read = strcmp(request->method, "GET") == 0 || strcmp(request->method, "HEAD") == 0;
    pthread_mutex_lock(&console->mutex);
    const unsigned count = console->cluster.count, first = console->current;
    pthread_mutex_unlock(&console->mutex);
    *reply = NULL;
    for (unsigned i = 0; i < count; i++) {
        const unsigned index = (first + i) % count;
        if (!is_running(console, index + 1)) {
            continue;
        }
        struct console_reply *r = start_transfer(console, request, index + 1);
        while (r->status == 0 && r->transfer == TRANSFER_RUNNING) {
            advance(r);
        }
        if (r->status == 0) {
            bool may_repeat = is_read || !may_have_arrived(r);
            destroy_reply(r);
            if (!may_repeat) {
                return CONSOLE_INTERRUPTED;
            }
            continue;
        }
        if (*reply != NULL) {
            destroy_reply(*reply);
        }
        *reply = r;
        /* After a 503 from a node that is starting or stopping, another one may do better. */
        if (r->status != MHD_HTTP_SERVICE_UNAVAILABLE || !is_read) {
            console->current = index;
            break;
        }
    }
    return *reply != NULL ? CONSOLE_RESPONDED : CONSOLE_NO_NODE;
}

/* ---- the response ---- */

/* Reads from the node only when the client has taken the previous chunk, which limits the memory. */
static ssize_t read_body(void *data, uint64_t position, char *out, size_t capacity)
{
    struct console_reply *r = data;
    (void)position;
    if (r->passed_bytes == r->body.size) {
        r->passed_bytes = r->body.size = 0;
    }
    while (r->body.size == 0 && r->transfer == TRANSFER_RUNNING) {
        advance(r);
    }
    if (r->body.size == 0) {
        return r->transfer == TRANSFER_COMPLETE ? MHD_CONTENT_READER_END_OF_STREAM
                                                : MHD_CONTENT_READER_END_WITH_ERROR;
    }
    size_t size = (size_t)min_u64(capacity, r->body.size - r->passed_bytes);
    memcpy(out, r->body.data + r->passed_bytes, size);
    r->passed_bytes += size;
    return (ssize_t)size;
}

struct MHD_Response *console_reply_stream(struct console_reply *r, unsigned *status)
{
    curl_off_t length = -1;
    curl_easy_getinfo(r->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length);
    struct MHD_Response *response = MHD_create_response_from_callback(
        r->status == MHD_HTTP_NO_CONTENT || r->status == MHD_HTTP_NOT_MODIFIED ? 0
        : length < 0                                                           ? MHD_SIZE_UNKNOWN
                                                                               : (uint64_t)length,
        CHUNK_BYTES, read_body, r, destroy_reply);
    *status = r->status;
    if (response == NULL) {
        destroy_reply(r);
        return NULL;
    }
    for (const struct curl_slist *line = r->headers; line != NULL; line = line->next) {
        char *value = line->data, *name = strsep(&value, ":");
        if (value != NULL && !is_hop_by_hop(name)) {
            MHD_add_response_header(response, name, value + strspn(value, " \t"));
        }
    }
    return response;
}

json_t *console_reply_json(struct console_reply *r, unsigned *status)
{
    while (r->transfer == TRANSFER_RUNNING && r->body.size < JSON_BYTES_MAX) {
        advance(r);
    }
    json_t *result = json_loadb((const char *)r->body.data, r->body.size, 0, NULL);
    *status = r->status;
    destroy_reply(r);
    return result;
}
