/* Logs in on a connection with AUTHENTICATE requests, and renews the session before it expires. A renewal is
 * one more request on the ready connection, so other requests and subscriptions continue during it. */
#include "client/core/base/connection.h"
#include "proto/security/base64.h"
#include "proto/security/secret.h"
#include <arpa/inet.h>

enum {
    NONCE_BYTES = 24,
    RENEWAL_MIN_MS = 100, /* Limits the rate of renewals with a token that is about to expire. */
    RENEWAL_RETRY_MS = 1000,
    LIFETIME_MAX_MS = INT32_MAX,
};

/* ---- secrets ---- */

struct secret {
    char text[SASL_TOKEN_MAX + 3]; /* Has space for a line break and a zero byte. */
    struct error error;            /* Why secret_load has failed. */
};

/* Gets the current password or token. Returns false after describing the problem. */
static bool secret_load(struct core *core, struct secret *secret)
{
    const struct client_security *s = &core->security;
    bool is_token = s->mechanism == MECHANISM_OAUTHBEARER;
    const char *kind = is_token ? "token" : "password", *path = is_token ? s->token_file : s->password_file;
    int limit = is_token ? SASL_TOKEN_MAX : SCRAM_PASSWORD_MAX;
    char *text = secret->text;

    if (s->password[0] != '\0') {
        strcpy(text, s->password);
        return true;
    }
    int size = s->token_cb != NULL
                   ? s->token_cb(s->token_data, text, SASL_TOKEN_MAX)
                   : core->io.read_secret(core->io.data, path, text, sizeof(secret->text) - 1);
    if (s->token_cb != NULL && (size <= 0 || size > limit)) {
        (void)error_set(&secret->error, ERR_AUTHENTICATION_FAILED, "the token callback provided no token");
        return false;
    }
    if (size < 0) {
        (void)error_set(&secret->error, ERR_AUTHENTICATION_FAILED, "cannot read the %s file %.300s: %s", kind,
                        secret_safe_path(path), error_text(size));
        return false;
    }
    size -= size > 0 && text[size - 1] == '\n';
    size -= size > 0 && text[size - 1] == '\r';
    text[size] = '\0';
    if (size > 0 && size <= limit && strcspn(text, is_token ? "\001\r\n " : "\r\n") == (size_t)size)
        return true;
    (void)error_set(&secret->error, ERR_AUTHENTICATION_FAILED,
                    "the %s%s%.300s must be one line of 1 to %d characters%s", kind,
                    path[0] != '\0' ? " in " : "", path, limit,
                    is_token ? ", without spaces and without the word Bearer" : "");
    return false;
}

/* ---- the exchange ---- */

static void login_send(struct core_endpoint *e, const char *mechanism, struct sasl_message *message)
{
    Flotilla__AuthenticateRequest m = FLOTILLA__AUTHENTICATE_REQUEST__INIT;

    m.mechanism = (char *)mechanism;
    m.token = (ProtobufCBinaryData){message->size, (uint8_t *)message->data};
    core_endpoint_request(e, &e->authenticate, FRAME_AUTHENTICATE, &m.base, NULL);
    explicit_bzero(message->data, message->size);
    if (e->state == ENDPOINT_HANDSHAKE)
        core_endpoint_await_handshake(e);
}

static void login_start(struct core_endpoint *e)
{
    struct core *core = e->core;
    int64_t mechanism = core->security.mechanism;
    struct secret secret;
    struct sasl_message message;
    uint8_t random[NONCE_BYTES];
    char nonce[BASE64_TEXT_SIZE(NONCE_BYTES)] = "";

    if (mechanism == MECHANISM_SCRAM_SHA_256 || mechanism == MECHANISM_SCRAM_SHA_512) {
        core->io.random(core->io.data, random, sizeof(random));
        base64_encode(random, sizeof(random), nonce);
    }
    if (secret_load(core, &secret)) {
        sasl_begin(&e->exchange, &core->security, secret.text, nonce, &message);
        login_send(e, client_security_mechanism(&core->security), &message);
    } else if (e->state == ENDPOINT_READY) {
        /* The session is still valid, and the secret may be available again before it expires. */
        core_log(core, FLOTILLA_LOG_WARNING, "msg=\"cannot renew the session\" node=%u reason=\"%s\"",
                 e->node_id, error_describe(&secret.error));
        core_timer_set(&core->timers, &e->renewal, core->now + RENEWAL_RETRY_MS * CORE_MS);
    } else {
        core_endpoint_fail(e, ERR_AUTHENTICATION_FAILED, "%s", error_describe(&secret.error));
    }
    explicit_bzero(&secret, sizeof(secret));
}

static void login_continue(struct core_endpoint *e, const ProtobufCBinaryData *challenge)
{
    struct core *core = e->core;
    struct secret secret;
    struct sasl_message message;

    const char *problem = secret_load(core, &secret)
                              ? sasl_continue(&e->exchange, &core->security, secret.text, &core->key_cache,
                                              challenge->data, challenge->len, &message)
                              : error_describe(&secret.error);
    if (problem != NULL)
        core_endpoint_fail(e, ERR_AUTHENTICATION_FAILED, "%s", problem);
    else
        login_send(e, "", &message);
    explicit_bzero(&secret, sizeof(secret));
}

/* Schedules the renewal at 60 to 75 percent of the lifetime, so the clients of a restarted node do not all
 * renew together. */
static void login_schedule_renewal(struct core_endpoint *e, uint64_t lifetime_ms)
{
    struct core *core = e->core;
    uint64_t delay_ms = (lifetime_ms < LIFETIME_MAX_MS ? lifetime_ms : LIFETIME_MAX_MS) *
                        (600 + core_random(core) % 150) / 1000;

    core_timer_set(&core->timers, &e->renewal,
                   core->now + (delay_ms > RENEWAL_MIN_MS ? delay_ms : RENEWAL_MIN_MS) * CORE_MS);
}

static void login_finish(struct core_endpoint *e, const Flotilla__AuthenticateResponse *m)
{
    const char *problem = sasl_finish(&e->exchange, &e->core->security, m->token.data, m->token.len);

    if (problem != NULL) {
        core_endpoint_fail(e, ERR_AUTHENTICATION_FAILED, "%s", problem);
        return;
    }
    if (m->lifetime_ms > 0)
        login_schedule_renewal(e, m->lifetime_ms);
    if (e->state == ENDPOINT_HANDSHAKE)
        core_endpoint_ready(e);
}

static void login_on_error(struct core_endpoint *e, const Flotilla__Status *status)
{
    const struct client_security *s = &e->core->security;

    if (status->error != ERR_AUTHENTICATION_FAILED)
        core_endpoint_fail(e, status->error, "login failed: %s",
                           status->message[0] != '\0' ? status->message : error_text(status->error));
    else if (s->mechanism == MECHANISM_OAUTHBEARER)
        core_endpoint_fail(e, status->error,
                           "authentication failed: check the token's issuer, audience and expiry");
    else
        core_endpoint_fail(
            e, status->error,
            "authentication failed for user %s with %s: check the user name and the password%s", s->user,
            client_security_mechanism(s),
            s->mechanism != MECHANISM_PLAIN ? "; a password from RabbitMQ needs one login with PLAIN first"
                                            : "");
}

static void on_authenticate(struct core *core, struct core_request *request, int status,
                            const struct core_frame *frame)
{
    struct core_endpoint *e = container_of(request, struct core_endpoint, authenticate);

    if (status != 0)
        return;
    Flotilla__AuthenticateResponse *m = flotilla__authenticate_response__unpack(
        arena_allocator(&core->arena), frame->head.header_length, frame->header);
    if (m == NULL)
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed login response");
    else if (m->status != NULL && m->status->error != 0)
        login_on_error(e, m->status);
    else if (m->done)
        login_finish(e, m);
    else
        login_continue(e, &m->token);
}

static void on_renewal(struct core *core, struct core_timer *timer)
{
    struct core_endpoint *e = container_of(timer, struct core_endpoint, renewal);

    if (e->state == ENDPOINT_READY && !core->stopping)
        login_start(e);
}

void core_login_init(struct core_endpoint *e)
{
    e->authenticate.done = on_authenticate;
    e->renewal.cb = on_renewal;
}

/* ---- deciding whether to log in ---- */

static bool is_loopback(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;

    if (inet_pton(AF_INET, host, &v4) == 1)
        return ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    if (inet_pton(AF_INET6, host, &v6) == 1)
        return IN6_IS_ADDR_LOOPBACK(&v6);
    return strcmp(host, "localhost") == 0;
}

/* Returns true if the node offers `mechanism`. Otherwise lists the offered mechanisms in `list`. */
static bool is_offered(const Flotilla__HelloResponse *hello, const char *mechanism, char *list, size_t size)
{
    size_t used = 0;

    for (size_t i = 0; i < hello->n_mechanisms; i++) {
        if (strcmp(hello->mechanisms[i], mechanism) == 0)
            return true;
        if (used < size)
            used +=
                (size_t)snprintf(list + used, size - used, "%s%s", i > 0 ? ", " : "", hello->mechanisms[i]);
    }
    return false;
}

static void login_without_sasl(struct core_endpoint *e, const Flotilla__HelloResponse *hello)
{
    if (hello->login_required) {
        core_endpoint_fail(
            e, ERR_LOGIN_REQUIRED,
            "the node requires a login: provide a user and password, a token or a client certificate");
        return;
    }
    if (e->core->security.cert_file[0] != '\0' && hello->user[0] == '\0')
        core_log(e->core, FLOTILLA_LOG_WARNING,
                 "msg=\"the node does not identify this client by its certificate\" address=%s:%u", e->host,
                 e->port);
    core_endpoint_ready(e);
}

void core_login_begin(struct core_endpoint *e, const Flotilla__HelloResponse *hello)
{
    const struct client_security *s = &e->core->security;
    const char *mechanism = client_security_mechanism(s);
    char offered[128];

    if (s->mechanism == MECHANISM_AUTO)
        login_without_sasl(e, hello);
    else if (hello->n_mechanisms == 0)
        core_endpoint_fail(e, ERR_SECURITY_DISABLED,
                           "the node accepts no logins, because its access-control is off: "
                           "turn access control on, or connect without credentials");
    else if (s->mechanism == MECHANISM_OAUTHBEARER && !s->tls && !is_loopback(e->host))
        core_endpoint_fail(e, ERR_UNSUPPORTED_MECHANISM,
                           "a token is not sent to another host without TLS: turn TLS on");
    else if (!is_offered(hello, mechanism, offered, sizeof(offered)))
        core_endpoint_fail(e, ERR_UNSUPPORTED_MECHANISM, "the node does not offer %s here: use one of %s",
                           mechanism, offered);
    else
        login_start(e);
}
