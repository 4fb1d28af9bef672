/* Drives the connections of a login storm with poll(2). */
#include "tests/bench/cluster/login_storm.h"

#include "proto/security/base64.h"
#include "proto/security/scram.h"
#include "tests/cluster/support/users.h"
#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#define MECHANISM "SCRAM-SHA-256"

enum { TIMEOUT_MS = 60000, SPARE_FILES = 256, MESSAGE_SIZE = 512 };
/* Preparing a retry costs CPU time. Without a limit, one pass over all clients could outlast the node's login
 * deadline, and every retry would fail before this single thread returned to it. */
enum { RETRIES_PER_PASS = 16 };
enum { SASL_HANDSHAKE = 17, SASL_AUTHENTICATE = 36 };
/* Offsets in a response, whose size and correlation id come first. The SASL message follows an error
 * message, which is empty after success, and its own length. */
enum { ERROR_AT = 8, SASL_MESSAGE_AT = 16 };

/* The event that a client waits for. */
enum stage { CONNECTION, TLS_HANDSHAKE, MECHANISMS, SERVER_FIRST, SERVER_FINAL, LOGGED_IN, FAILED };

struct client {
    SSL *ssl;
    enum stage stage;
    char client_first[MESSAGE_SIZE]; /* Includes the GS2 header "n,,". */
    char response[MESSAGE_SIZE];
    size_t received;
};

struct storm {
    SSL_CTX *context;
    struct sockaddr_in address;
    unsigned attempts;
    const char *user;
    char password[USER_PASSWORD_SIZE];
    bool is_salted;
    uint8_t salted_password[SCRAM_KEY_MAX];
};

/* ---- SASL over the Kafka protocol ---- */

static size_t put_integer(unsigned char *out, size_t value, size_t width)
{
    for (size_t i = 0; i < width; i++) {
        out[i] = (unsigned char)(value >> 8 * (width - 1 - i));
    }
    return width;
}

/* Sends SaslHandshake v1 or SaslAuthenticate v0. The request is so small that it fits the socket's buffer. */
static bool send_request(struct client *c, unsigned api_key, const char *text)
{
    unsigned char frame[32 + MESSAGE_SIZE];
    size_t size = 4, length = strlen(text);
    size += put_integer(frame + size, api_key, 2);
    size += put_integer(frame + size, api_key == SASL_HANDSHAKE ? 1 : 0, 2); /* The version. */
    size += put_integer(frame + size, c->stage, 4);                          /* The correlation id. */
    size += put_integer(frame + size, 0, 2);                                 /* An empty client id. */
    size += put_integer(frame + size, length, api_key == SASL_HANDSHAKE ? 2 : 4);
    memcpy(frame + size, text, length);
    size += length;
    put_integer(frame, size - 4, 4);
    return SSL_write(c->ssl, frame, (int)size) > 0;
}

static bool salt_password(struct storm *s, const char *salt_text, const char *iterations)
{
    uint8_t salt[SCRAM_SALT_MAX];
    ssize_t size = base64_decode(salt_text, strlen(salt_text), salt, sizeof(salt));
    if (size > 0) {
        scram_salt_password(SCRAM_SHA_256, s->password, strlen(s->password), salt, (size_t)size,
                            (uint32_t)strtoul(iterations, NULL, 10), s->salted_password);
        s->is_salted = true;
    }
    return s->is_salted;
}

static bool send_proof(struct storm *s, struct client *c, const char *server_first)
{
    char nonce[128], salt[128], iterations[8], message[3 * MESSAGE_SIZE], final[MESSAGE_SIZE];
    char proof_text[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)];
    uint8_t proof[SCRAM_KEY_MAX];
    if (sscanf(server_first, "r=%127[^,],s=%127[^,],i=%7[0-9]", nonce, salt, iterations) != 3 ||
        !(s->is_salted || salt_password(s, salt, iterations))) {
        return false;
    }
    snprintf(message, sizeof(message), "%s,%s,c=biws,r=%s", c->client_first + strlen("n,,"), server_first,
             nonce);
    scram_client_proof(SCRAM_SHA_256, s->salted_password, message, strlen(message), proof);
    base64_encode(proof, scram_key_size(SCRAM_SHA_256), proof_text);
    snprintf(final, sizeof(final), "c=biws,r=%s,p=%s", nonce, proof_text);
    return send_request(c, SASL_AUTHENTICATE, final);
}

static bool has_response(const struct client *c)
{
    uint32_t size;
    memcpy(&size, c->response, sizeof(size));
    return c->received >= SASL_MESSAGE_AT && c->received == sizeof(size) + ntohl(size);
}

/* Handles a complete response. Returns the next stage. */
static enum stage handle_response(struct storm *s, struct client *c)
{
    c->response[c->received] = 0;
    c->received = 0;
    if (c->response[ERROR_AT] != 0 || c->response[ERROR_AT + 1] != 0) {
        return FAILED;
    }
    switch (c->stage) {
    case MECHANISMS:
        return send_request(c, SASL_AUTHENTICATE, c->client_first) ? SERVER_FIRST : FAILED;
    case SERVER_FIRST:
        return send_proof(s, c, c->response + SASL_MESSAGE_AT) ? SERVER_FINAL : FAILED;
    default:
        return LOGGED_IN;
    }
}

/* ---- connections ---- */

/* Advances a client until it would block. Returns the events to wait for, or 0 if it has finished. */
static short advance(struct storm *s, struct client *c)
{
    while (c->stage < LOGGED_IN) {
        ERR_clear_error();
        int result = c->stage == TLS_HANDSHAKE
                         ? SSL_connect(c->ssl)
                         : SSL_read(c->ssl, c->response + c->received, (int)(MESSAGE_SIZE - 1 - c->received));
        int error = SSL_get_error(c->ssl, result);
        if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
            return error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
        }
        if (result <= 0) {
            c->stage = FAILED;
        } else if (c->stage == TLS_HANDSHAKE) {
            c->stage = send_request(c, SASL_HANDSHAKE, MECHANISM) ? MECHANISMS : FAILED;
        } else {
            c->received += (size_t)result;
            c->stage = has_response(c) ? handle_response(s, c) : c->stage;
        }
    }
    return 0;
}

/* Creates the socket and the ClientHello in advance, so that the
 * node receives all handshakes within a very short time. */
static void prepare(struct storm *s, struct client *c)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    *c = (struct client){.ssl = SSL_new(s->context), .stage = CONNECTION};
    BIO *not_connected = BIO_new(BIO_s_mem());
    BIO *hello = BIO_new(BIO_s_mem());
    if (fd < 0 || c->ssl == NULL || not_connected == NULL || hello == NULL) {
        abort();
    }
    SSL_set_bio(c->ssl, not_connected, hello);
    SSL_connect(c->ssl);
    SSL_set0_rbio(c->ssl, BIO_new_socket(fd, BIO_CLOSE));
    snprintf(c->client_first, sizeof(c->client_first), "n,,n=%.64s,r=storm-client-%08u", s->user,
             s->attempts++);
}

/* Sends the prepared ClientHello on a socket that has become writable. */
static void send_hello(struct client *c)
{
    char *hello;
    long size = BIO_get_mem_data(SSL_get_wbio(c->ssl), &hello);
    BIO *socket = SSL_get_rbio(c->ssl);
    c->stage = BIO_write(socket, hello, (int)size) == size ? TLS_HANDSHAKE : FAILED;
    BIO_up_ref(socket);
    SSL_set0_wbio(c->ssl, socket);
}

/* Returns what to poll. If connect fails at once, poll reports a hangup and sending the ClientHello fails. */
static struct pollfd start_connecting(struct storm *s, struct client *c)
{
    int fd = SSL_get_rfd(c->ssl);
    (void)connect(fd, (const struct sockaddr *)&s->address, sizeof(s->address));
    return (struct pollfd){.fd = fd, .events = POLLOUT};
}

/* Returns the number of clients that have not logged in by the deadline. */
static unsigned run(struct storm *s, struct client *clients, struct pollfd *sockets, unsigned count)
{
    uint64_t deadline_ns = cli_now_ns() + TIMEOUT_MS * 1000000ull;
    unsigned waiting = count;
    for (unsigned i = 0; i < count; i++) {
        sockets[i] = start_connecting(s, &clients[i]);
    }
    while (waiting > 0 && cli_now_ns() < deadline_ns) {
        unsigned retries = 0;
        poll(sockets, count, 10);
        for (unsigned i = 0; i < count; i++) {
            struct client *c = &clients[i];
            if (c->stage == FAILED && retries++ < RETRIES_PER_PASS) {
                SSL_free(c->ssl);
                prepare(s, c);
                sockets[i] = start_connecting(s, c);
            }
            if (sockets[i].revents == 0) {
                continue;
            }
            if (c->stage == CONNECTION) {
                send_hello(c);
            }
            sockets[i].events = advance(s, c);
            if (c->stage >= LOGGED_IN) {
                sockets[i].fd = -1;
                waiting -= c->stage == LOGGED_IN;
            }
        }
    }
    return waiting;
}

static bool raise_file_limit(unsigned needed)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return false;
    }
    limit.rlim_cur = limit.rlim_max;
    return limit.rlim_max >= needed && setrlimit(RLIMIT_NOFILE, &limit) == 0;
}

bool login_storm(const struct local_node *node, const struct client_profile *profile, unsigned count,
                 struct login_storm_result *result)
{
    struct storm s = {.user = profile->user,
                      .address = {.sin_family = AF_INET, .sin_port = htons(local_port(node, "kafka"))}};
    if (!user_read_password(profile, s.password) || !raise_file_limit(count + SPARE_FILES)) {
        return false;
    }
    s.context = SSL_CTX_new(TLS_client_method());
    struct client *clients = calloc(count, sizeof(*clients));
    struct pollfd *sockets = calloc(count, sizeof(*sockets));
    if (s.context == NULL || clients == NULL || sockets == NULL ||
        inet_pton(AF_INET, node->host, &s.address.sin_addr) != 1) {
        abort();
    }
    for (unsigned i = 0; i < count; i++) {
        prepare(&s, &clients[i]);
    }

    uint64_t began_ns = cli_now_ns();
    result->missing = run(&s, clients, sockets, count);
    result->seconds = (double)(cli_now_ns() - began_ns) / 1e9;
    result->failed_attempts = s.attempts - count;

    for (unsigned i = 0; i < count; i++) {
        SSL_free(clients[i].ssl);
    }
    free(sockets);
    free(clients);
    SSL_CTX_free(s.context);
    return true;
}
