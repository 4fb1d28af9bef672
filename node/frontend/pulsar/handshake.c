/* CONNECT, the login and its renewal. Clients give up after AUTHENTICATION, so only wrong credentials may
 * cause it. */
#include "node/frontend/pulsar/handshake.h"
#include "node/frontend/common/admission.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

#define SERVER_VERSION "Flotilla"
#define STARTING       "this node is starting; try again or connect to another one"

enum { PROTOCOL_VERSION_MIN = 15, RENEWAL_MIN_MS = 1000 };

static void reject(struct pulsar_connection *c, Pulsar__Code code, const char *text)
{
    pulsar_send_error(c, UINT64_MAX, code, text);
    pulsar_finish(c);
}

static void establish(struct pulsar_connection *c)
{
    if (login_admit(&c->base.login) != 0) {
        reject(c, PULSAR__CODE__AUTHENTICATION,
               "the node requires a login; use a token, a user and password (basic), or a certificate");
    } else if (!view_is_loaded(c->base.server->service)) {
        reject(c, PULSAR__CODE__NOT_READY, STARTING);
    } else if (admission_establish(&c->base)) {
        Pulsar__Features features = PULSAR__FEATURES__INIT;
        Pulsar__Connected connected = PULSAR__CONNECTED__INIT;
        features.has_watches_topics = features.watches_topics = true;
        features.has_looks_up_without_creating = features.looks_up_without_creating = true;
        connected.server_version = pulsar_text(SERVER_VERSION);
        connected.has_protocol_version = connected.has_max_message_size = true;
        connected.protocol_version = c->protocol_version;
        connected.max_message_size = PULSAR_MESSAGE_MAX_BYTES;
        connected.features = &features;
        pulsar_send(c, PULSAR__COMMAND__TYPE__CONNECTED, &connected);
    }
}

static void on_metadata(struct discovery *wait)
{
    pulsar_end_wait(wait->data, PULSAR_WAIT_METADATA);
    establish(wait->data);
}

static void establish_when_loaded(struct pulsar_connection *c)
{
    if (view_is_loaded(c->base.server->service)) {
        establish(c);
        return;
    }
    c->metadata_wait.data = c;
    discovery_await_metadata(&c->base.session, &c->metadata_wait, on_metadata);
    pulsar_begin_wait(c, PULSAR_WAIT_METADATA);
}

static void on_refresh(struct env_timer *timer)
{
    struct pulsar_connection *c = container_of(timer, struct pulsar_connection, refresh);
    Pulsar__Credentials credentials = PULSAR__CREDENTIALS__INIT;
    Pulsar__Auth challenge = PULSAR__AUTH__INIT;
    credentials.method = pulsar_text("token");
    credentials.has_data = true;
    credentials.data =
        (ProtobufCBinaryData){strlen("PulsarAuthRefresh"), (uint8_t *)pulsar_text("PulsarAuthRefresh")};
    challenge.credentials = &credentials;
    pulsar_send(c, PULSAR__COMMAND__TYPE__AUTH_CHALLENGE, &challenge);
}

void pulsar_login_result(struct connection *base, struct request *r, const struct login_result *result)
{
    struct pulsar_connection *c = pulsar_connection_of(base);
    (void)r;
    if (result->status != 0) {
        reject(c,
               result->status == ERR_AUTHENTICATION_FAILED ? PULSAR__CODE__AUTHENTICATION
                                                           : PULSAR__CODE__NOT_READY,
               error_text(result->status));
    } else if (!result->is_done) { /* OAUTHBEARER reports an invalid token as a challenge. */
        connection_login_step(base, NULL, (struct sasl_text){"\1", 1});
    } else {
        /* A client may return its old token until shortly before that expires, and is then asked again. */
        if (c->refreshes_login && result->lifetime_ms >= RENEWAL_MIN_MS)
            env_timer_start(base->server->env, &c->refresh, result->lifetime_ms / 4 * 3 * NS_PER_MS,
                            on_refresh);
        if (base->state == CONNECTION_NEW)
            establish_when_loaded(c);
    }
}

/* Returns false if the node cannot check such credentials. */
static bool log_in(struct pulsar_connection *c, const char *method, ProtobufCBinaryData data)
{
    bool is_token = method != NULL && strcmp(method, "token") == 0;
    enum sasl_mechanism mechanism = is_token ? SASL_OAUTHBEARER : SASL_PLAIN;
    if (data.len == 0 || (!is_token && (method == NULL || strcmp(method, "basic") != 0)) ||
        !connection_login_offers(&c->base, mechanism))
        return false;
    const char *text = (const char *)data.data, *colon = is_token ? NULL : memchr(text, ':', data.len);
    struct login_credentials credentials = {.secret = {text, data.len}};
    if (colon != NULL) {
        credentials.user = (struct sasl_text){text, (size_t)(colon - text)};
        credentials.secret = (struct sasl_text){colon + 1, data.len - credentials.user.size - 1};
    }
    if (connection_login_with(&c->base, mechanism, &credentials) != 0)
        reject(c, PULSAR__CODE__AUTHENTICATION, "this connection cannot log in with that method");
    explicit_bzero(data.data, data.len);
    return true;
}

void pulsar_connect(struct pulsar_connection *c, const Pulsar__Connect *connect)
{
    session_set_client_id(&c->base.session, connect->client_version, strlen(connect->client_version));
    c->protocol_version = connect->protocol_version < PULSAR_PROTOCOL_VERSION ? connect->protocol_version
                                                                              : PULSAR_PROTOCOL_VERSION;
    c->refreshes_login = connect->features != NULL && connect->features->refreshes_login;
    if (c->protocol_version < PROTOCOL_VERSION_MIN)
        reject(c, PULSAR__CODE__UNSUPPORTED_VERSION,
               "the client is too old; use one for Pulsar 2.5 or later");
    else if (connect->original_principal != NULL)
        reject(c, PULSAR__CODE__NOT_ALLOWED,
               "logins through a Pulsar proxy are not supported; use a TCP proxy");
    else if (log_in(c, connect->method, connect->credentials))
        return;
    else if (connect->credentials.len > 0 && login_is_required(&c->base.login))
        reject(c, PULSAR__CODE__AUTHENTICATION,
               "the methods are basic, which requires TLS, and token, which also requires an OAuth issuer");
    else
        establish_when_loaded(c);
}

void pulsar_renew_login(struct pulsar_connection *c, const Pulsar__Auth *response)
{
    /* Without a renewal, the session ends when it expires. */
    if (response->credentials != NULL)
        log_in(c, response->credentials->method, response->credentials->data);
}
