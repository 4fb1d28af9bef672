/* Runs SaslHandshake and SaslAuthenticate on librdkafka's connections; see scram_login.h. */
#include "client/cli/migrate/kafka/scram_login.h"

#include "client/core/base/sasl.h"
#include "proto/kafka/codec.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <errno.h>
#include <openssl/err.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sodium.h>
#include <stdlib.h>
#include <sys/socket.h>

enum { FIXED_VERSION = 0x020601ff, RESPONSE_MAX = 4096, ARENA_BYTES = 256 * 1024, NONCE_BYTES = 24 };

static const char interceptor_name[] = "flotilla-scram";

/* librdkafka has one thread for each broker, with at most one connection. */
static _Thread_local struct broker_socket {
    enum { LOGIN_NOT_NEEDED, LOGIN_NEEDED, LOGIN_FAILED } state;
    int fd;
    SSL *ssl; /* NULL without TLS. librdkafka owns both. */
} current;

/* One login on `current`. */
struct exchange {
    const struct client_security *security;
    uint64_t deadline_ns;
    struct arena arena;
    struct sasl_key_cache keys;
    unsigned char response[RESPONSE_MAX];
    struct kafka_error error;
};

/* ---- requests ---- */

/* Returns the number of bytes moved. If that is 0, it sets `*events` to what the socket must wait for, or to
 * 0 if the connection has ended. */
static size_t try_transfer(bool sends, unsigned char *data, size_t size, short *events)
{
    if (current.ssl == NULL) {
        ssize_t moved = sends ? send(current.fd, data, size, MSG_NOSIGNAL) : recv(current.fd, data, size, 0);
        *events = moved == 0 || errno != EAGAIN ? 0 : sends ? POLLOUT : POLLIN;
        return moved > 0 ? (size_t)moved : 0;
    }
    size_t moved;
    ERR_clear_error();
    if (sends ? SSL_write_ex(current.ssl, data, size, &moved) : SSL_read_ex(current.ssl, data, size, &moved))
        return moved;
    int reason = SSL_get_error(current.ssl, 0);
    *events = reason == SSL_ERROR_WANT_READ ? POLLIN : reason == SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
    return 0;
}

static bool transfer(struct exchange *x, bool sends, unsigned char *data, size_t size)
{
    for (size_t done = 0, moved; done < size; done += moved) {
        struct pollfd wanted = {.fd = current.fd};
        const uint64_t now_ns = cli_now_ns();
        if (now_ns >= x->deadline_ns)
            return kafka_fail(&x->error, "the broker did not respond in time");
        if ((moved = try_transfer(sends, data + done, size - done, &wanted.events)) > 0)
            continue;
        if (wanted.events == 0)
            return kafka_fail(&x->error, "the broker closed the connection");
        poll(&wanted, 1, (int)((x->deadline_ns - now_ns) / NS_PER_MS) + 1);
    }
    return true;
}

static bool send_request(struct exchange *x, int16_t key, int16_t version, const void *request)
{
    const struct kafka_request_header header = {key, version, 0, kafka_string_of("flotilla-migrate")};
    struct bytes frame;
    bytes_init(&frame);
    bytes_put_u32(&frame, 0);
    kafka_request_header_encode(&header, &frame);
    kafka_encode(KAFKA_REQUEST, key, version, request, &frame);
    store_be32(frame.data, (uint32_t)frame.size - 4);
    bool ok = transfer(x, true, frame.data, frame.size);
    bytes_close(&frame);
    return ok;
}

/* Sends a request and waits for its response, which is valid until the next call. */
static bool call(struct exchange *x, int16_t key, int16_t version, const void *request, void *response)
{
    int32_t correlation_id;
    size_t header_size;
    if (!send_request(x, key, version, request) || !transfer(x, false, x->response, 4))
        return false;
    const size_t size = load_be32(x->response);
    if (size > RESPONSE_MAX)
        return kafka_fail(&x->error, "the broker's response is too large");
    if (!transfer(x, false, x->response, size))
        return false;
    return (kafka_response_header_decode(key, version, x->response, size, &correlation_id, &header_size) ==
                0 &&
            kafka_decode(KAFKA_RESPONSE, key, version, x->response + header_size, size - header_size,
                         &x->arena, response) == 0) ||
           kafka_fail(&x->error, "the broker's response is malformed");
}

/* ---- the login ---- */

static bool select_mechanism(struct exchange *x)
{
    const struct kafka_sasl_handshake_request request = {
        kafka_string_of(client_security_mechanism(x->security))};
    struct kafka_sasl_handshake_response response;
    char offered[256] = "";
    if (!call(x, KAFKA_API_SASL_HANDSHAKE, 1, &request, &response))
        return false;
    if (response.error_code == 0)
        return true;
    for (int32_t i = 0; i < response.mechanisms.count; i++)
        snprintf(offered + strlen(offered), sizeof(offered) - strlen(offered), " %.*s",
                 (int)response.mechanisms.items[i].size, response.mechanisms.items[i].data);
    if (response.error_code == RD_KAFKA_RESP_ERR_UNSUPPORTED_SASL_MECHANISM)
        return kafka_fail(&x->error, "set --source-mechanism to one that the listener offers:%s", offered);
    return kafka_fail(&x->error, "the listener expects no login (%s)",
                      rd_kafka_err2str((rd_kafka_resp_err_t)response.error_code));
}

static bool authenticate(struct exchange *x, const struct sasl_message *message, struct kafka_bytes *reply)
{
    const struct kafka_sasl_authenticate_request request = {
        {(const unsigned char *)message->data, (int32_t)message->size}};
    struct kafka_sasl_authenticate_response response;
    if (!call(x, KAFKA_API_SASL_AUTHENTICATE, 0, &request, &response))
        return false;
    *reply = response.auth_bytes;
    const struct kafka_string reason =
        kafka_string_is_empty(response.error_message)
            ? kafka_string_of(rd_kafka_err2str((rd_kafka_resp_err_t)response.error_code))
            : response.error_message;
    return response.error_code == 0 || kafka_fail(&x->error, "%.*s", (int)reason.size, reason.data);
}

static bool prove_password(struct exchange *x)
{
    const struct client_security *s = x->security;
    struct sasl_exchange sasl;
    struct sasl_message message;
    struct kafka_bytes reply;
    unsigned char random[NONCE_BYTES];
    char nonce[2 * NONCE_BYTES + 1];
    if (RAND_bytes(random, sizeof(random)) != 1)
        return kafka_fail(&x->error, "OpenSSL has no random bytes");
    sasl_begin(&sasl, s, s->password, sodium_bin2hex(nonce, sizeof(nonce), random, sizeof(random)), &message);
    if (!authenticate(x, &message, &reply))
        return false;
    const char *problem =
        sasl_continue(&sasl, s, s->password, &x->keys, reply.data, (size_t)reply.size, &message);
    if (problem == NULL) {
        if (!authenticate(x, &message, &reply))
            return false;
        problem = sasl_finish(&sasl, s, reply.data, (size_t)reply.size);
    }
    return problem == NULL || kafka_fail(&x->error, "%s", problem);
}

/* ---- hooks ---- */

static int on_socket(int domain, int type, int protocol, void *opaque)
{
    (void)opaque;
    current = (struct broker_socket){LOGIN_NEEDED, socket(domain, type | SOCK_CLOEXEC, protocol), NULL};
    return current.fd;
}

/* librdkafka does not reveal its TLS sessions, but OpenSSL reports each one that the process creates. */
static void on_new_ssl(void *ssl, void *data, CRYPTO_EX_DATA *all, int index, long number, void *pointer)
{
    (void)data, (void)all, (void)index, (void)number, (void)pointer;
    if (current.state == LOGIN_NEEDED)
        current.ssl = ssl;
}

static void watch_new_ssl(void)
{
    SSL_get_ex_new_index(0, NULL, on_new_ssl, NULL, NULL);
}

/* A broker becomes UP when TLS and ApiVersions are complete, and no request is in flight. */
static rd_kafka_resp_err_t on_state_change(rd_kafka_t *handle, int32_t broker_id, const char *protocol,
                                           const char *name, int port, const char *state, void *opaque)
{
    struct kafka_connection *c = opaque;
    (void)handle, (void)broker_id;
    if (current.state != LOGIN_NEEDED || strcmp(state, "UP") != 0)
        return 0;
    struct exchange x = {.security = c->scram,
                         .deadline_ns = cli_now_ns() + (uint64_t)c->timeout_ms * NS_PER_MS};
    arena_init(&x.arena, ARENA_BYTES);
    const bool ok = strcmp(protocol, "plaintext") != 0 && current.ssl == NULL
                        ? kafka_fail(&x.error, "librdkafka does not use this program's OpenSSL")
                        : select_mechanism(&x) && prove_password(&x);
    arena_close(&x.arena);
    explicit_bzero(&x.keys, sizeof(x.keys));
    current.state = ok ? LOGIN_NOT_NEEDED : LOGIN_FAILED;
    if (!ok) {
        kafka_note_failure(c, "%s:%d: %s authentication failed: %s", name, port,
                           client_security_mechanism(c->scram), x.error.text);
        shutdown(current.fd, SHUT_RDWR); /* The broker may be an impostor, so it must get no request. */
    }
    return 0;
}

static rd_kafka_resp_err_t on_new_handle(rd_kafka_t *handle, const rd_kafka_conf_t *conf, void *opaque,
                                         char *reason, size_t reason_size)
{
    (void)conf, (void)reason, (void)reason_size;
    return rd_kafka_interceptor_add_on_broker_state_change(handle, interceptor_name, on_state_change, opaque);
}

/* Returns false if the property is not set or does not fit. */
static bool get(const rd_kafka_conf_t *conf, const char *name, char *value, size_t capacity)
{
    size_t size = 0;
    return rd_kafka_conf_get(conf, name, NULL, &size) == RD_KAFKA_CONF_OK && size <= capacity &&
           rd_kafka_conf_get(conf, name, value, &capacity) == RD_KAFKA_CONF_OK;
}

bool scram_login_install(struct kafka_connection *c, rd_kafka_conf_t *conf, struct kafka_error *e)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    char protocol[32], mechanism[32];
    if (rd_kafka_version() >= FIXED_VERSION || !get(conf, "security.protocol", protocol, sizeof(protocol)) ||
        strncmp(protocol, "sasl_", 5) != 0 || !get(conf, "sasl.mechanisms", mechanism, sizeof(mechanism)))
        return true;
    const bool is_512 = strcmp(mechanism, "SCRAM-SHA-512") == 0;
    if (!is_512 && strcmp(mechanism, "SCRAM-SHA-256") != 0)
        return true;
    struct client_security *s = c->scram = memory_zalloc(sizeof(*s));
    s->mechanism = is_512 ? MECHANISM_SCRAM_SHA_512 : MECHANISM_SCRAM_SHA_256;
    if (!get(conf, "sasl.username", s->user, sizeof(s->user)) ||
        !get(conf, "sasl.password", s->password, sizeof(s->password)))
        return kafka_give_up(e, "%s needs a user of at most %zu bytes and a password of at most %zu",
                             mechanism, sizeof(s->user) - 1, sizeof(s->password) - 1);
    pthread_once(&once, watch_new_ssl);
    rd_kafka_conf_set(conf, "security.protocol", protocol + strlen("sasl_"), NULL, 0);
    rd_kafka_conf_set_socket_cb(conf, on_socket);
    rd_kafka_conf_interceptor_add_on_new(conf, interceptor_name, on_new_handle, c);
    return true;
}

void scram_login_uninstall(struct kafka_connection *c)
{
    if (c->scram != NULL)
        client_security_wipe(c->scram);
    free(c->scram);
    c->scram = NULL;
}

bool scram_login_has_failed(void)
{
    return current.state == LOGIN_FAILED;
}
