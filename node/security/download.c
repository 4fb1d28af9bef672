/* Runs one blocking libcurl transfer for each download. */
#include "node/security/download.h"
#include "node/base/assert.h"
#include "node/config/address.h"
#include "node/config/security_rules.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include "proto/version.h"
#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>

void download_library_init(void)
{
    CURLcode result = curl_global_init(CURL_GLOBAL_DEFAULT);
    ASSERT(result == CURLE_OK);
}

void download_library_close(void)
{
    curl_global_cleanup();
}

/* libcurl resolves "localhost" itself, always to a loopback address. */
static bool names_loopback(const char *url_host)
{
    char host[ADDRESS_HOST_SIZE];
    return host_parse(url_host, host, NULL) == 0 && host_is_loopback(host);
}

const char *download_check_url(const char *url, bool *is_file)
{
    CURLU *parsed = curl_url();
    char *scheme = NULL, *host = NULL, *user = NULL;
    const char *problem = "it must begin with https:// or file://";
    *is_file = false;
    if (curl_url_set(parsed, CURLUPART_URL, url, 0) == CURLUE_OK &&
        curl_url_get(parsed, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK) {
        *is_file = strcmp(scheme, "file") == 0;
        curl_url_get(parsed, CURLUPART_HOST, &host, 0);
        if (curl_url_get(parsed, CURLUPART_USER, &user, 0) == CURLUE_OK)
            problem = "it must not contain a user name or a password";
        else if (*is_file || strcmp(scheme, "https") == 0)
            problem = NULL;
        else if (strcmp(scheme, "http") == 0 && host != NULL)
            problem =
                names_loopback(host) ? NULL : "http:// is allowed only for a loopback address; use https://";
    }
    curl_free(scheme);
    curl_free(host);
    curl_free(user);
    curl_url_cleanup(parsed);
    return problem;
}

static size_t on_bytes(char *bytes, size_t size, size_t count, void *data)
{
    struct download *d = data;
    if (size * count > DOWNLOAD_MAX_BYTES - d->body.size)
        return 0;
    bytes_append(&d->body, bytes, size * count);
    return size * count;
}

static int on_progress(void *data, curl_off_t expected, curl_off_t received, curl_off_t to_send,
                       curl_off_t sent)
{
    struct download *d = data;
    (void)expected, (void)received, (void)to_send, (void)sent;
    return atomic_load(&d->aborted);
}

static void configure(CURL *curl, struct download *d)
{
    curl_easy_setopt(curl, CURLOPT_URL, d->url);
    curl_easy_setopt(curl, CURLOPT_USERAGENT, version_of_node);
    curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)DOWNLOAD_TIMEOUT_MS);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_bytes);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, d);
    curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, on_progress);
    curl_easy_setopt(curl, CURLOPT_XFERINFODATA, d);
    curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    if (d->form != NULL)
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, d->form);
    /* A proxy from the environment could alter a response that has no TLS. */
    if (strncasecmp(d->url, "https:", strlen("https:")) != 0)
        curl_easy_setopt(curl, CURLOPT_PROXY, "");
    if (d->ca_file[0] != '\0') {
        curl_easy_setopt(curl, CURLOPT_CAINFO, d->ca_file);
        curl_easy_setopt(curl, CURLOPT_CAPATH, (const char *)NULL);
    }
}

/* Unlike CURLOPT_USERPWD, a header of our own certainly keeps the percent-encoding of the credentials. */
static struct curl_slist *authorization_of(const char *credentials)
{
    static const char prefix[] = "Authorization: Basic ";
    size_t size = strlen(prefix) + BASE64_TEXT_SIZE(strlen(credentials));
    char *header = memory_alloc(size);
    strcpy(header, prefix);
    base64_encode(credentials, strlen(credentials), header + strlen(prefix));
    struct curl_slist *list = curl_slist_append(NULL, header);
    explicit_bzero(header, size);
    free(header);
    return list;
}

static bool is_world_writable_file(const char *url)
{
    CURLU *parsed = curl_url();
    char *path = NULL;
    bool is_writable = strncasecmp(url, "file:", strlen("file:")) == 0 &&
                       curl_url_set(parsed, CURLUPART_URL, url, 0) == CURLUE_OK &&
                       curl_url_get(parsed, CURLUPART_PATH, &path, CURLU_URLDECODE) == CURLUE_OK &&
                       security_is_world_writable(path);
    curl_free(path);
    curl_url_cleanup(parsed);
    return is_writable;
}

void download_run(struct download *d)
{
    CURLcode result = CURLE_FAILED_INIT;
    char detail[CURL_ERROR_SIZE] = "";
    long status = d->status = 0;
    bytes_init(&d->body);
    error_clear(&d->error);

    bool is_ca_writable = security_is_world_writable(d->ca_file);
    if (is_ca_writable || is_world_writable_file(d->url)) {
        error_set(&d->error, ERR_PERMISSION, "%s" WORLD_WRITABLE_REASON,
                  is_ca_writable ? "the CA file: " : "");
        return;
    }

    CURL *curl = curl_easy_init();
    if (curl != NULL) {
        struct curl_slist *headers = d->credentials != NULL ? authorization_of(d->credentials) : NULL;
        configure(curl, d);
        curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, detail);
        curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
        result = curl_easy_perform(curl);
        curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
        curl_easy_cleanup(curl);
        curl_slist_free_all(headers);
        d->status = status;
    }

    if (result == CURLE_WRITE_ERROR)
        error_set(&d->error, ERR_TOO_LARGE, "the document is larger than %d bytes", DOWNLOAD_MAX_BYTES);
    else if (result != CURLE_OK)
        error_set(&d->error, ERR_UNREACHABLE, "%s", detail[0] != '\0' ? detail : curl_easy_strerror(result));
    else if (status != 0 && status != 200) /* A file has no status. */
        error_set(&d->error, ERR_PROTOCOL, "the server responded with HTTP status %ld", status);
}

static void on_finished(struct env_post *post)
{
    struct download *d = container_of(post, struct download, post);
    if (d->has_thread)
        pthread_join(d->thread, NULL);
    d->cb(d);
}

static void *run_thread(void *data)
{
    struct download *d = data;
    download_run(d);
    env_post(d->env, &d->post, on_finished);
    return NULL;
}

void download_start(struct env *env, struct download *d, void (*cb)(struct download *d))
{
    d->env = env;
    d->cb = cb;
    atomic_store(&d->aborted, false);
    d->has_thread = thread_start(&d->thread, run_thread, d) == 0;
    if (!d->has_thread) {
        bytes_init(&d->body);
        error_set(&d->error, ERR_OUT_OF_MEMORY, "cannot start a thread");
        env_post(env, &d->post, on_finished);
    }
}

void download_abort(struct download *d)
{
    atomic_store(&d->aborted, true);
}
