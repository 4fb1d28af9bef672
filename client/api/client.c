/* Implements the public client's lifecycle, and the waiters, results and blocking requests that the other API
 * files use. */
#include "client/api/client.h"
#include "client/context/context.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <time.h>

enum { DEFAULT_PORT = 9192, ARENA_LIMIT = 256 * 1024 * 1024, STRUCT_SIZE_MAX = 4096 };

int client_error(char *error, size_t error_size, int status, const char *format, ...)
{
    va_list arguments;

    status = client_public_error(status);
    if (error == NULL || error_size == 0)
        return status;
    va_start(arguments, format);
    vsnprintf(error, error_size, format, arguments);
    va_end(arguments);
    return status;
}

int client_report(int status, const struct error *cause, char *error, size_t error_size)
{
    return client_error(error, error_size, status, "%s", status != 0 ? error_describe(cause) : "");
}

int client_return(int result, char *error, size_t error_size)
{
    return result >= 0 ? result : client_error(error, error_size, result, "%s", error_text(result));
}

int client_copy_struct(void *copy, size_t size, const void *given, char *error, size_t error_size)
{
    size_t given_size = given != NULL ? *(const size_t *)given : 0;

    memset(copy, 0, size);
    /* The size of a pointer is a common mistake, which would silently leave out every field. */
    if (given_size <= sizeof(size_t) || given_size % sizeof(size_t) != 0 || given_size > STRUCT_SIZE_MAX)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "a struct is NULL or has no valid struct_size: initialize it with its macro");
    for (size_t i = size; i < given_size; i++)
        if (((const char *)given)[i] != 0)
            return client_error(
                error, error_size, ERR_UNSUPPORTED,
                "a struct sets a field that libflotilla %s does not have: upgrade the library",
                flotilla_version());
    memcpy(copy, given, given_size < size ? given_size : size);
    return 0;
}

int client_check_topic(const char *topic, char *error, size_t error_size)
{
    if (topic == NULL || topic[0] == '\0' || strlen(topic) >= CORE_TOPIC_SIZE)
        return client_error(error, error_size, ERR_INVALID_TOPIC, "%s", error_text(ERR_INVALID_TOPIC));
    return 0;
}

int client_check_process(const struct flotilla_client *client, char *error, size_t error_size)
{
    if (!driver_is_forked(client->driver))
        return 0;
    return client_error(error, error_size, ERR_UNSUPPORTED,
                        "a forked process cannot use its parent's client: create a new client");
}

int client_check_may_block(const struct flotilla_client *client, char *error, size_t error_size)
{
    int rc = client_check_process(client, error, error_size);

    if (rc != 0 || !driver_is_own_thread(client->driver))
        return rc;
    return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                        "blocking calls are not allowed in a callback on the background thread");
}

uint64_t client_timeout_ns(int timeout_ms)
{
    return (uint64_t)(timeout_ms >= 0 ? timeout_ms : INT32_MAX) * 1000000;
}

uint32_t client_node_timeout_ms(int timeout_ms)
{
    return timeout_ms < 0 ? INT32_MAX : (uint32_t)(timeout_ms - timeout_ms / 10);
}

uint64_t client_now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

uint64_t client_hook_now_ns(void *data)
{
    (void)data;
    return client_now_ns();
}

int64_t client_wall_clock_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* ---- bootstrap list ---- */

/* Parses "host", "host:port" or "[v6]:port", modifying `entry` in place. Returns false for any other
 * format. */
static bool parse_address(char *entry, char **host, uint16_t *port)
{
    char *colon = strrchr(entry, ':');
    char *bracket = strchr(entry, ']');
    char *end;

    *host = entry;
    *port = DEFAULT_PORT;
    if (bracket != NULL && entry[0] == '[') {
        *host = entry + 1;
        *bracket = '\0';
        colon = bracket[1] == ':' ? bracket + 1 : NULL;
    }
    if (colon != NULL) {
        *colon = '\0';
        long number = strtol(colon + 1, &end, 10);
        if (*end != '\0' || end == colon + 1 || number < 1 || number > UINT16_MAX)
            return false;
        *port = (uint16_t)number;
    }
    /* A slash indicates a URL, which is rejected. */
    return (*host)[0] != '\0' && strchr(*host, '/') == NULL;
}

static int add_bootstrap_list(struct driver *driver, const char *list, char *error, size_t error_size)
{
    char *copy = strdup(list);
    char *state = NULL;
    int count = 0;
    int rc = 0;

    if (copy == NULL)
        return client_return(ERR_OUT_OF_MEMORY, error, error_size);
    for (char *entry = strtok_r(copy, ", ", &state); entry != NULL && rc == 0;
         entry = strtok_r(NULL, ", ", &state)) {
        char *host;
        uint16_t port;
        if (!parse_address(entry, &host, &port) || !driver_add_bootstrap(driver, host, port))
            rc = client_error(error, error_size, ERR_INVALID_ARGUMENT,
                              "bootstrap list '%.100s': not host:port", list);
        count++;
    }
    free(copy);
    if (rc == 0 && count == 0)
        rc = client_error(error, error_size, ERR_INVALID_ARGUMENT, "the bootstrap list is empty");
    return rc;
}

/* ---- the environment ---- */

/* Completes `options` from the variables and the context. `profile` receives the addresses to use. */
static int add_environment(struct flotilla_options *options, const char *bootstrap,
                           struct client_profile *profile, char *error, size_t error_size)
{
    struct client_security own;

    client_security_from(&own, options);
    bool has_password = own.password[0] != '\0', has_token = own.token_cb != NULL;
    client_security_wipe(&own);
    client_profile_from_options(profile, options);
    /* A list that is cut off here is only compared with the context's. */
    snprintf(profile->bootstrap, sizeof(profile->bootstrap), "%s", bootstrap != NULL ? bootstrap : "");
    profile->has_token_cb = has_token;

    struct error cause;
    if (!client_context_resolve(profile, NULL, &cause))
        return client_report(ERR_INVALID_ARGUMENT, &cause, error, error_size);

    if (has_password)
        profile->password_file[0] = '\0';
    return client_profile_to_options(profile, options, error, error_size);
}

static void warn_about_context(struct core *core, void *data)
{
    const struct client_settings *settings = data;

    (void)core;
    if (settings->log_cb != NULL)
        settings->log_cb(settings->log_data, FLOTILLA_LOG_WARNING,
                         "msg=\"the context is for other addresses and is not used\"");
}

/* ---- client lifecycle ---- */

static int start_driver(struct flotilla_client *client, const struct flotilla_options *options, char *error,
                        size_t error_size)
{
    struct client_security security;
    struct error cause;

    const char *problem = client_security_from(&security, options);
    int rc = problem != NULL ? error_set(&cause, ERR_INVALID_ARGUMENT, "%s", problem)
                             : driver_create(&client->driver, &client->settings, &security, &cause);
    client_security_wipe(&security);
    return client_report(rc, &cause, error, error_size);
}

static int client_create(struct flotilla_client **out, const char *bootstrap,
                         const struct flotilla_options *options, char *error, size_t error_size)
{
    struct flotilla_client *client = calloc(1, sizeof(*client));

    if (client == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    client_settings_from(&client->settings, options);
    int rc = start_driver(client, options, error, error_size);
    if (rc != 0) {
        free(client);
        return rc;
    }
    rc = add_bootstrap_list(client->driver, bootstrap, error, error_size);
    if (rc != 0) {
        flotilla_client_destroy(client);
        return rc;
    }
    *out = client;
    return client_error(error, error_size, 0, "%s", "");
}

int flotilla_client_create(struct flotilla_client **out, const char *bootstrap,
                           const struct flotilla_options *options, char *error, size_t error_size)
{
    struct client_profile profile;
    struct client_settings settings;

    *out = NULL;
    client_settings_from(&settings, options);
    if (bootstrap != NULL && !settings.environment)
        return client_create(out, bootstrap, options, error, error_size);
    struct flotilla_options *completed = client_options_copy(options);
    int rc = add_environment(completed, bootstrap, &profile, error, error_size);
    if (rc == 0)
        rc = client_create(out, bootstrap != NULL ? bootstrap : profile.bootstrap, completed, error,
                           error_size);
    if (rc == 0 && profile.skipped_context)
        driver_call((*out)->driver, warn_about_context, &settings);
    flotilla_options_destroy(completed);
    return rc;
}

void flotilla_client_destroy(struct flotilla_client *client)
{
    if (client == NULL || client_check_process(client, NULL, 0) != 0)
        return;
    driver_destroy(client->driver);
    free(client);
}

struct statistics_run {
    struct flotilla_statistics *result;
};

static void fill_statistics(struct core *core, void *data)
{
    core_statistics(core, ((struct statistics_run *)data)->result);
}

int flotilla_client_statistics(struct flotilla_client *client, const struct flotilla_statistics **statistics,
                               char *error, size_t error_size)
{
    struct statistics_run run = {NULL};
    int forked = client_check_process(client, error, error_size);

    *statistics = NULL;
    if (forked != 0)
        return forked;
    *statistics = run.result = client_result_create(sizeof(struct flotilla_statistics));
    if (run.result == NULL)
        return client_return(ERR_OUT_OF_MEMORY, error, error_size);
    driver_call(client->driver, fill_statistics, &run);
    return 0;
}

/* ---- waiters ---- */

void client_waiter_init(struct client_waiter *w)
{
    memset(w, 0, sizeof(*w));
    pthread_mutex_init(&w->lock, NULL);
    pthread_cond_init(&w->changed, NULL);
}

void client_waiter_close(struct client_waiter *w)
{
    pthread_cond_destroy(&w->changed);
    pthread_mutex_destroy(&w->lock);
    free(w->header);
}

void client_waiter_done(struct client_waiter *w, int status, const char *message)
{
    pthread_mutex_lock(&w->lock);
    w->status = status;
    snprintf(w->message, sizeof(w->message), "%s", message);
    w->is_done = true;
    pthread_cond_signal(&w->changed);
    pthread_mutex_unlock(&w->lock);
}

bool client_waiter_is_done(struct client_waiter *w)
{
    pthread_mutex_lock(&w->lock);
    bool done = w->is_done;
    pthread_mutex_unlock(&w->lock);
    return done;
}

/* Waits for the result and returns its status. No timeout is needed here, because the background thread
 * completes every request by its deadline. */
int client_waiter_wait(struct client_waiter *w, char *error, size_t error_size)
{
    pthread_mutex_lock(&w->lock);
    while (!w->is_done)
        pthread_cond_wait(&w->changed, &w->lock);
    pthread_mutex_unlock(&w->lock);
    return client_error(error, error_size, w->status, "%s", w->message);
}

/* ---- results ---- */

void *client_result_create(size_t body_size)
{
    struct client_result *result = calloc(1, sizeof(*result) + body_size);

    if (result == NULL)
        return NULL;
    arena_init(&result->arena, ARENA_LIMIT);
    return result->body;
}

static struct client_result *result_of(const void *body)
{
    return (struct client_result *)((char *)(uintptr_t)body - offsetof(struct client_result, body));
}

struct arena *client_result_arena(void *body)
{
    return &result_of(body)->arena;
}

void *client_result_alloc(void *body, size_t size)
{
    void *p = memory_checked(arena_alloc(&result_of(body)->arena, size));

    return memset(p, 0, size);
}

void flotilla_result_free(const void *result)
{
    if (result == NULL)
        return;
    arena_close(&result_of(result)->arena);
    free(result_of(result));
}

/* ---- requests ---- */

struct request_run {
    const struct client_request *request;
    struct core_call_options call;
    struct arena *arena;
    struct client_waiter waiter;
};

static void pack_request(void *data, const uint8_t *topic_id, struct bytes *out)
{
    const struct client_request *request = ((struct request_run *)data)->request;

    if (request->topic_id != NULL) {
        request->topic_id->data = (uint8_t *)topic_id;
        request->topic_id->len = CORE_TOPIC_ID_SIZE;
    }
    size_t size = protobuf_c_message_get_packed_size(request->message);
    protobuf_c_message_pack(request->message, bytes_extend(out, size));
}

/* The caller is blocked, so the background thread may use its arena. A payload that does not fit is
 * dropped, which makes the response malformed. */
static void keep_payload(void *data, const uint8_t *payload, size_t size)
{
    const struct request_run *run = data;
    uint8_t *copy = arena_alloc(run->arena, size);

    *run->request->payload = (ProtobufCBinaryData){0};
    if (copy != NULL)
        *run->request->payload = (ProtobufCBinaryData){size, memcpy(copy, payload, size)};
}

static void on_request_end(void *data, int status, const char *message, const uint8_t *header, size_t size,
                           bool maybe_applied)
{
    struct client_waiter *w = &((struct request_run *)data)->waiter;

    if (status == 0 && size > 0) {
        w->header = memory_alloc(size);
        memcpy(w->header, header, size);
        w->header_size = size;
    }
    w->maybe_applied = maybe_applied;
    client_waiter_done(w, status, message);
}

static void start_request(struct core *core, void *data)
{
    core_call(core, &((struct request_run *)data)->call);
}

static void request_run_init(struct request_run *run, const struct client_request *request,
                             struct arena *arena)
{
    *run = (struct request_run){.request = request, .call = request->call, .arena = arena};
    client_waiter_init(&run->waiter);
    run->call.pack = pack_request;
    run->call.cb = on_request_end;
    run->call.payload = request->payload != NULL ? keep_payload : NULL;
    run->call.data = run;
}

/* Waits for the response and unpacks it, as client_request_run describes. */
static int request_run_wait(struct request_run *run, const ProtobufCMessageDescriptor *type, void *response,
                            char *error, size_t error_size)
{
    int rc = client_waiter_wait(&run->waiter, error, error_size);

    if (rc != 0 || type == NULL)
        return rc;
    ProtobufCMessage *message = protobuf_c_message_unpack(type, arena_allocator(run->arena),
                                                          run->waiter.header_size, run->waiter.header);
    *(ProtobufCMessage **)response = message;
    if (message == NULL)
        return client_error(error, error_size, ERR_PROTOCOL, "malformed %s response",
                            frame_type_name(run->call.type));
    return 0;
}

int client_request_run(struct flotilla_client *client, const struct client_request *request,
                       struct arena *arena, const ProtobufCMessageDescriptor *type, void *response,
                       bool *maybe_applied, char *error, size_t error_size)
{
    struct request_run run;
    int rc = client_check_may_block(client, error, error_size);

    if (rc != 0)
        return rc;
    request_run_init(&run, request, arena);
    driver_call(client->driver, start_request, &run);
    rc = request_run_wait(&run, type, response, error, error_size);
    if (maybe_applied != NULL)
        *maybe_applied = run.waiter.maybe_applied;
    client_waiter_close(&run.waiter);
    return rc;
}
