/* A transfer belongs to the loop, then to the thread, and then to the loop again, which frees it. A canceled
 * transfer takes the same path. */
#include "node/env/http/curl_client.h"
#include "node/base/assert.h"
#include "node/env/http/forbidden_address.h"
#include "node/env/http/public_address.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/thread.h"
#include "proto/version.h"
#include <curl/curl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    DISCARDED_BYTES_MAX = 64 * 1024, /* Reading a response to its end only serves to keep the connection. */
    BULK_BUFFER_BYTES = 512 * 1024,  /* Saves system calls in large transfers. */
    IDLE_WAIT_MS = 60000,
};

struct curl_client {
    struct http_client base;
    struct env *env;
    bool is_trusted;
    size_t transfers; /* The number that are not freed yet. Only the loop uses it. */
    CURLM *multi;     /* NULL until the first request. */
    pthread_t thread;
    bool has_thread;
    atomic_bool is_stopping;
    pthread_mutex_t mutex;
    struct list submitted; /* Protected by `mutex`. */
    struct list running;   /* This field and the next two belong to the thread. */
    long running_max;
    struct host_cache cluster_hosts;
};

struct http_transfer {
    struct curl_client *client;
    struct list node;
    struct env_post completion;
    CURL *curl;
    struct curl_slist *headers;
    struct buf *body_owner;
    size_t discarded_bytes;
    size_t response_max_bytes;
    char error[CURL_ERROR_SIZE];
    bool needs_public_address;
    char *cluster_hosts;
    const char *rejection; /* The static reason why the last address or the response was not used, or NULL. */
    atomic_bool is_canceled;
    struct http_outcome outcome;
    void (*done)(void *data, const struct http_outcome *outcome);
    void *data;
};

static void on_completed(struct env_post *completion)
{
    struct http_transfer *t = container_of(completion, struct http_transfer, completion);
    t->client->transfers--;
    if (!atomic_load(&t->is_canceled))
        t->done(t->data, &t->outcome);
    slice_unref(&t->outcome.body);
    buf_unref(t->body_owner);
    free(t->cluster_hosts);
    free(t);
}

static void complete(struct http_transfer *t, CURLcode result)
{
    long status = 0;
    curl_off_t retry_after_s = 0;
    curl_easy_getinfo(t->curl, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_getinfo(t->curl, CURLINFO_RETRY_AFTER, &retry_after_s);
    /* If the body is discarded, a final status counts even if the rest is too long or too slow. */
    if (status >= 200 && (result == CURLE_OK || t->response_max_bytes == 0)) {
        t->outcome.status = (unsigned)status;
        t->outcome.retry_after_s = retry_after_s;
    } else {
        const char *error = t->error[0] != '\0' ? t->error : curl_easy_strerror(result);
        snprintf(t->outcome.error, sizeof(t->outcome.error), "%s",
                 t->rejection != NULL ? t->rejection : error);
        t->outcome.is_untrusted =
            result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;
    }
    curl_easy_cleanup(t->curl);
    curl_slist_free_all(t->headers);
    env_post(t->client->env, &t->completion, on_completed);
}

/* ---- the thread ---- */

static size_t on_discarded_bytes(char *bytes, size_t size, size_t count, void *data)
{
    struct http_transfer *t = data;
    (void)bytes;
    t->discarded_bytes += size * count;
    return t->discarded_bytes <= DISCARDED_BYTES_MAX ? size * count : 0;
}

/* The buffer has no other reference yet, so this thread may replace it. */
static void grow_body(struct http_transfer *t, size_t needed)
{
    struct slice *body = &t->outcome.body;
    curl_off_t announced = -1;
    curl_easy_getinfo(t->curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
    size_t capacity = announced >= (curl_off_t)needed ? (size_t)announced : 2 * needed;
    struct buf *larger = buf_create(min_size(capacity, t->response_max_bytes));
    if (body->size > 0)
        memcpy(larger->data, body->data, body->size);
    buf_unref(body->owner);
    *body = (struct slice){larger, larger->data, body->size};
}

static size_t on_body_bytes(char *bytes, size_t size, size_t count, void *data)
{
    struct http_transfer *t = data;
    struct slice *body = &t->outcome.body;
    size_t needed = body->size + size * count;
    if (needed > t->response_max_bytes) {
        t->rejection = "the response is longer than expected";
        return 0;
    }
    if (body->owner == NULL || needed > body->owner->capacity)
        grow_body(t, needed);
    memcpy(body->data + body->size, bytes, size * count);
    body->size = needed;
    return size * count;
}

static const char *check_address(struct http_transfer *t, const struct sockaddr *address)
{
    if (address_is_cloud_metadata(address))
        return "the host's address is link-local or a cloud's metadata service, which no webhook may call";
    if (t->needs_public_address && !address_is_public(address))
        return "the host's address is not public";
    if (address_is_of_hosts(address, t->cluster_hosts, &t->client->cluster_hosts))
        return "the address is a port of this cluster, which no webhook may call";
    return NULL;
}

/* Checks the very address that libcurl connects to, so a name cannot change between check and use. */
static curl_socket_t on_open_socket(void *data, curlsocktype purpose, struct curl_sockaddr *to)
{
    struct http_transfer *t = data;
    (void)purpose;
    t->rejection = t->client->is_trusted ? NULL : check_address(t, &to->addr);
    return t->rejection != NULL ? CURL_SOCKET_BAD
                                : socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

static void end_running(struct http_transfer *t, CURLcode result)
{
    list_remove(&t->node);
    curl_multi_remove_handle(t->client->multi, t->curl);
    complete(t, result);
}

static void start_submitted(struct curl_client *c)
{
    pthread_mutex_lock(&c->mutex);
    while (!list_empty(&c->submitted)) {
        struct http_transfer *t = LIST_ITEM(list_first(&c->submitted), struct http_transfer, node);
        list_remove(&t->node);
        list_push(&c->running, &t->node);
        if (curl_multi_add_handle(c->multi, t->curl) != CURLM_OK)
            end_running(t, CURLE_FAILED_INIT);
    }
    pthread_mutex_unlock(&c->mutex);
}

static void end_canceled(struct curl_client *c)
{
    for (struct list *node = list_first(&c->running); node != &c->running;) {
        struct http_transfer *t = LIST_ITEM(node, struct http_transfer, node);
        node = node->next;
        if (atomic_load(&t->is_canceled))
            end_running(t, CURLE_ABORTED_BY_CALLBACK);
    }
}

static void advance_running(struct curl_client *c)
{
    int running = 0, remaining;
    curl_multi_perform(c->multi, &running);
    /* The caller's limit on requests thus also limits the idle connections. */
    if (running > c->running_max) {
        c->running_max = running;
        curl_multi_setopt(c->multi, CURLMOPT_MAXCONNECTS, c->running_max);
    }
    for (const CURLMsg *m; (m = curl_multi_info_read(c->multi, &remaining)) != NULL;) {
        char *transfer;
        curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &transfer);
        end_running((struct http_transfer *)transfer, m->data.result);
    }
}

static void *run_thread(void *data)
{
    struct curl_client *c = data;
    while (!atomic_load(&c->is_stopping)) {
        start_submitted(c);
        end_canceled(c);
        advance_running(c);
        curl_multi_poll(c->multi, NULL, 0, IDLE_WAIT_MS, NULL);
    }
    return NULL;
}

/* ---- the loop ---- */

static struct curl_slist *split_headers(const char *lines)
{
    struct curl_slist *list = curl_slist_append(NULL, "Expect:"); /* Saves the wait for 100 Continue. */
    char *copy = memory_strdup(lines), *rest;
    for (char *line = strtok_r(copy, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        list = curl_slist_append(list, line);
        ASSERT(list != NULL);
    }
    free(copy);
    return list;
}

static CURLcode configure_body(struct http_transfer *t, const struct http_outbound *request)
{
    CURL *curl = t->curl;
    if (request->response_max_bytes > BULK_BUFFER_BYTES)
        curl_easy_setopt(curl, CURLOPT_BUFFERSIZE, (long)BULK_BUFFER_BYTES);
    if (request->body_size > BULK_BUFFER_BYTES)
        curl_easy_setopt(curl, CURLOPT_UPLOAD_BUFFERSIZE, (long)BULK_BUFFER_BYTES);
    if (strcmp(request->method, "GET") == 0 || strcmp(request->method, "DELETE") == 0)
        return CURLE_OK;
    const char *body = request->body_size > 0 ? (const char *)request->body : "";
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, (long)request->body_size);
    if (request->body_owner == NULL)
        return curl_easy_setopt(curl, CURLOPT_COPYPOSTFIELDS, body);
    t->body_owner = buf_ref(request->body_owner);
    return curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
}

static CURLcode configure(struct http_transfer *t, const struct http_outbound *request)
{
    CURL *curl = t->curl;
    curl_easy_setopt(curl, CURLOPT_PRIVATE, t);
    curl_easy_setopt(curl, CURLOPT_URL, request->url);
    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request->method);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, t->headers);
    curl_easy_setopt(curl, CURLOPT_USERAGENT, version_of_node);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    if (!t->client->is_trusted || strncmp(request->url, "https:", strlen("https:")) != 0)
        curl_easy_setopt(curl, CURLOPT_PROXY, ""); /* Overrides the environment's variables. */
    if (t->client->is_trusted) /* The details would show a user the addresses of the internal network. */
        curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, t->error);
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    if (request->stall_ms > 0) {
        curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, (long)request->stall_ms);
        curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
        curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, (long)(request->stall_ms / 1000));
    }
#if CURL_AT_LEAST_VERSION(7, 87, 0)
    curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* A name lookup that hangs must not block the thread. */
#endif
    curl_easy_setopt(curl, CURLOPT_OPENSOCKETFUNCTION, on_open_socket);
    curl_easy_setopt(curl, CURLOPT_OPENSOCKETDATA, t);
    curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, on_discarded_bytes);
    curl_easy_setopt(curl, CURLOPT_HEADERDATA, t);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION,
                     request->response_max_bytes > 0 ? on_body_bytes : on_discarded_bytes);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, t);
    if (request->ca_file[0] != '\0') {
        curl_easy_setopt(curl, CURLOPT_CAINFO, request->ca_file);
        curl_easy_setopt(curl, CURLOPT_CAPATH, (const char *)NULL);
    }
    return configure_body(t, request);
}

/* Returns true if the thread is running. */
static bool start_thread(struct curl_client *c)
{
    if (c->multi == NULL) {
        CURLcode result = curl_global_init(CURL_GLOBAL_DEFAULT);
        c->multi = curl_multi_init();
        ASSERT(result == CURLE_OK && c->multi != NULL);
    }
    if (!c->has_thread)
        c->has_thread = thread_start(&c->thread, run_thread, c) == 0;
    return c->has_thread;
}

static struct http_transfer *submit(struct http_client *client, const struct http_outbound *request)
{
    struct curl_client *c = container_of(client, struct curl_client, base);
    bool has_thread = start_thread(c);
    struct http_transfer *t = memory_alloc(sizeof(*t));
    *t = (struct http_transfer){
        .client = c,
        .curl = curl_easy_init(),
        .headers = split_headers(request->headers),
        .response_max_bytes = request->response_max_bytes,
        .needs_public_address = request->needs_public_address,
        .cluster_hosts = memory_strdup(request->cluster_hosts != NULL ? request->cluster_hosts : ""),
        .done = request->done,
        .data = request->data};
    ASSERT(t->curl != NULL);
    c->transfers++;
    CURLcode result = has_thread ? configure(t, request) : CURLE_FAILED_INIT;
    if (result != CURLE_OK) {
        complete(t, result);
        return t;
    }
    pthread_mutex_lock(&c->mutex);
    list_push(&c->submitted, &t->node);
    pthread_mutex_unlock(&c->mutex);
    curl_multi_wakeup(c->multi);
    return t;
}

static void stop(struct http_client *client, struct http_transfer *t)
{
    atomic_store(&t->is_canceled, true);
    curl_multi_wakeup(container_of(client, struct curl_client, base)->multi);
}

struct http_client *curl_client_create(struct env *env, bool is_trusted)
{
    struct curl_client *c = memory_zalloc(sizeof(*c));
    c->base = (struct http_client){submit, stop};
    c->env = env;
    c->is_trusted = is_trusted;
    pthread_mutex_init(&c->mutex, NULL);
    list_init(&c->submitted);
    list_init(&c->running);
    return &c->base;
}

void curl_client_destroy(struct http_client *client)
{
    struct curl_client *c = container_of(client, struct curl_client, base);
    while (c->transfers > 0)
        env_run_once(c->env, true);
    if (c->has_thread) {
        atomic_store(&c->is_stopping, true);
        curl_multi_wakeup(c->multi);
        pthread_join(c->thread, NULL);
    }
    if (c->multi != NULL) {
        curl_multi_cleanup(c->multi);
        curl_global_cleanup();
    }
    host_cache_clear(&c->cluster_hosts);
    pthread_mutex_destroy(&c->mutex);
    free(c);
}
