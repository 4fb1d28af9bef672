/* Frames the requests of a model Kafka client and matches them with their responses. */
#include "tests/sim/kafka/connection.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/kafka/client.h"
#include <stdlib.h>

enum { CONNECT_TIMEOUT_MS = 300, LENGTH_BYTES = 4, READ_BYTES = 16 * 1024 };

struct pending_request {
    struct list node;
    int16_t api_key;
    int32_t correlation_id;
    uint64_t deadline_ms;
    model_response_cb cb;
    void *data;
};

static struct pending_request *oldest_request(const struct model_connection *c)
{
    return c->in_flight > 0 ? LIST_ITEM(list_first(&c->requests), struct pending_request, node) : NULL;
}

static void complete_oldest(struct model_connection *c, const void *response)
{
    struct pending_request *r = oldest_request(c);
    list_remove(&r->node);
    c->in_flight--;
    r->cb(r->data, response);
    free(r);
    model_client_wake(c->client);
}

void model_connection_close(struct model_connection *c)
{
    if (c->stream == NULL)
        return;
    model_trace(c->client, "closes the connection to %s with %u requests in flight", c->host, c->in_flight);
    env_stream_close(c->stream, NULL, NULL);
    c->stream = NULL;
    c->is_ready = false;
    c->has_failed = true;
    c->reconnect_ms = model_backoff_deadline_ms(c->client);
    bytes_clear(&c->input);
    model_client_refresh_metadata(c->client);
    while (c->in_flight > 0)
        complete_oldest(c, NULL);
}

/* ---- responses ---- */

/* Decodes the frame as the response to the oldest request. Returns NULL if it is malformed or belongs to
 * another request. */
static const void *decode_response(struct model_connection *c, const unsigned char *frame, size_t size)
{
    const struct pending_request *r = oldest_request(c);
    struct arena *arena = &c->client->arena;
    int32_t correlation_id;
    size_t header_size;
    if (r == NULL)
        return NULL;
    int16_t version = c->client->profile->versions[r->api_key];
    if (kafka_response_header_decode(r->api_key, version, frame, size, &correlation_id, &header_size) != 0 ||
        correlation_id != r->correlation_id)
        return NULL;
    arena_reset(arena);
    void *response = arena_alloc(arena, kafka_message_size(KAFKA_RESPONSE, r->api_key));
    int rv = kafka_decode(KAFKA_RESPONSE, r->api_key, version, frame + header_size, size - header_size, arena,
                          response);
    return rv == 0 ? response : NULL;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct model_connection *c = data;
    bytes_reserve(&c->input, READ_BYTES);
    *into = c->input.data + c->input.size;
    *size = c->input.capacity - c->input.size;
}

static void on_read(void *data, ssize_t n)
{
    struct model_connection *c = data;
    size_t consumed = 0;
    if (n < 0) {
        model_connection_close(c);
        return;
    }
    c->input.size += (size_t)n;
    while (c->input.size - consumed >= LENGTH_BYTES) {
        size_t size = load_be32(c->input.data + consumed);
        if (c->input.size - consumed - LENGTH_BYTES < size)
            break;
        const void *response = decode_response(c, c->input.data + consumed + LENGTH_BYTES, size);
        if (response == NULL) {
            model_fail(c->client, "%s sent a malformed or unexpected response", c->host);
            model_connection_close(c);
            return;
        }
        consumed += LENGTH_BYTES + size;
        complete_oldest(c, response);
        if (c->stream == NULL) /* The callback has closed the connection. */
            return;
    }
    c->input.size -= consumed;
    memmove(c->input.data, c->input.data + consumed, c->input.size);
}

/* ---- requests ---- */

/* A failed write also fails the read, which closes the connection. */
static void on_written(struct env_write *write, int status)
{
    (void)status;
    free(write);
}

static void write_frame(struct model_connection *c, const struct bytes *frame)
{
    struct env_write *write = memory_zalloc(sizeof(*write));
    struct slice slice = slice_copy(frame->data, frame->size);
    if (env_stream_write(c->stream, write, &slice, 1, on_written) == 0)
        return;
    slice_unref(&slice);
    free(write);
}

void model_connection_send(struct model_connection *c, int16_t api_key, const void *request, uint64_t wait_ms,
                           model_response_cb cb, void *data)
{
    struct model_client *client = c->client;
    const struct kafka_request_header header = {.api_key = api_key,
                                                .api_version = client->profile->versions[api_key],
                                                .correlation_id = c->next_correlation_id++,
                                                .client_id = kafka_string_of(client->profile->name)};
    struct bytes *frame = &client->output;
    ASSERT(c->is_ready || api_key == KAFKA_API_API_VERSIONS || api_key == KAFKA_API_SASL_HANDSHAKE ||
           api_key == KAFKA_API_SASL_AUTHENTICATE);
    bytes_clear(frame);
    bytes_put_u32(frame, 0);
    kafka_request_header_encode(&header, frame);
    int rv = kafka_encode(KAFKA_REQUEST, api_key, header.api_version, request, frame);
    ASSERT(rv == 0);
    store_be32(frame->data, (uint32_t)(frame->size - LENGTH_BYTES));

    struct pending_request *r = memory_alloc(sizeof(*r));
    *r = (struct pending_request){.api_key = api_key,
                                  .correlation_id = header.correlation_id,
                                  .deadline_ms = model_now_ms(client) + client->request_timeout_ms + wait_ms,
                                  .cb = cb,
                                  .data = data};
    list_push(&c->requests, &r->node);
    c->in_flight++;
    write_frame(c, frame);
}

/* ---- logging in ---- */

static void become_ready(struct model_connection *c)
{
    c->is_ready = true;
    c->has_failed = false;
}

static void on_authenticate(void *data, const void *response);

static void send_token(struct model_connection *c, const struct sasl_message *token)
{
    struct kafka_sasl_authenticate_request request = kafka_sasl_authenticate_request_default;
    request.auth_bytes = (struct kafka_bytes){(const unsigned char *)token->data, (int32_t)token->size};
    model_connection_send(c, KAFKA_API_SASL_AUTHENTICATE, &request, 0, on_authenticate, c);
}

static void on_authenticate(void *data, const void *response)
{
    struct model_connection *c = data;
    const struct kafka_sasl_authenticate_response *m = response;
    const struct credential *credential = &c->client->credential;
    const char *problem;
    if (m == NULL)
        return;
    if (m->error_code != KAFKA_ERR_NONE) {
        model_fail_on_error(c->client, KAFKA_API_SASL_AUTHENTICATE, m->error_code);
        return;
    }
    size_t size = (size_t)m->auth_bytes.size;
    if (c->exchange.step == SASL_SCRAM_CHALLENGE) {
        struct sasl_key_cache key = *credential->key;
        struct sasl_message token;
        problem = sasl_continue(&c->exchange, &credential->security, key.password, &key, m->auth_bytes.data,
                                size, &token);
        if (problem == NULL)
            send_token(c, &token);
    } else {
        /* The libraries renew a session at about 90 % of its lifetime. */
        uint64_t lifetime_ms = (uint64_t)m->session_lifetime_ms;
        problem = sasl_finish(&c->exchange, &credential->security, m->auth_bytes.data, size);
        c->renewal_ms = lifetime_ms != 0 ? model_now_ms(c->client) + lifetime_ms * 9 / 10 : 0;
        become_ready(c);
    }
    if (problem != NULL)
        model_fail(c->client, "cannot log in on %s: %s", c->host, problem);
}

static void on_handshake(void *data, const void *response)
{
    struct model_connection *c = data;
    const struct kafka_sasl_handshake_response *m = response;
    const struct client_security *security = &c->client->credential.security;
    struct sasl_message token;
    if (m == NULL)
        return;
    if (m->error_code != KAFKA_ERR_NONE) {
        model_fail_on_error(c->client, KAFKA_API_SASL_HANDSHAKE, m->error_code);
        return;
    }
    sasl_begin(&c->exchange, security, security->password, "model", &token);
    send_token(c, &token);
}

/* Starts a login. Requests that are in flight continue, but no new ones are sent until it ends. */
static void log_in(struct model_connection *c)
{
    struct kafka_sasl_handshake_request request = kafka_sasl_handshake_request_default;
    request.mechanism = kafka_string_of(client_security_mechanism(&c->client->credential.security));
    c->is_ready = false;
    model_connection_send(c, KAFKA_API_SASL_HANDSHAKE, &request, 0, on_handshake, c);
}

void model_connection_tick(struct model_connection *c)
{
    if (c->in_flight > 0 && model_now_ms(c->client) >= oldest_request(c)->deadline_ms) {
        model_count(c->client, "model_request_timeouts");
        model_connection_close(c);
    } else if (c->is_ready && c->renewal_ms != 0 && model_now_ms(c->client) >= c->renewal_ms) {
        model_count(c->client, "model_sessions_renewed");
        log_in(c);
    }
}

/* ---- connecting ---- */

static void on_api_versions(void *data, const void *response)
{
    struct model_connection *c = data;
    const struct kafka_api_versions_response *m = response;
    if (m == NULL)
        return;
    if (m->error_code != KAFKA_ERR_NONE)
        model_fail_on_error(c->client, KAFKA_API_API_VERSIONS, m->error_code);
    if (c->client->options.account != NO_ACCOUNT)
        log_in(c);
    else
        become_ready(c);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    struct model_connection *c = data;
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    if (stream != c->stream) /* The connection was closed while it was connecting. */
        return;
    if (status != 0) {
        model_connection_close(c);
        return;
    }
    env_stream_read_start(stream, &callbacks, c);
    /* The name selects the heartbeat interval, and whether Metadata lists a node that is down. */
    request.client_software_name =
        kafka_string_of(c->client->profile->family == MODEL_JAVA ? "apache-kafka-java" : "librdkafka");
    request.client_software_version = kafka_string_of("1");
    model_connection_send(c, KAFKA_API_API_VERSIONS, &request, 0, on_api_versions, c);
}

bool model_connection_ensure(struct model_connection *c)
{
    if (c->stream == NULL && model_now_ms(c->client) >= c->reconnect_ms) {
        int rv = env_connect(c->client->env, c->host, c->port, CONNECT_TIMEOUT_MS * NS_PER_MS, &c->stream,
                             on_connected, c);
        ASSERT(rv == 0);
    }
    return c->is_ready;
}

void model_connection_set_address(struct model_connection *c, struct kafka_string host, int32_t port)
{
    if (kafka_string_is(host, c->host) && port == c->port)
        return;
    model_connection_close(c);
    snprintf(c->host, sizeof(c->host), "%.*s", (int)host.size, host.data);
    c->port = (uint16_t)port;
}

void model_connection_init(struct model_connection *c, struct model_client *client)
{
    *c = (struct model_connection){.client = client};
    list_init(&c->requests);
    bytes_init(&c->input);
}
