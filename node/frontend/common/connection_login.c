/* Connects a client connection to its login (session/login/login.h): passes on what TLS has established,
 * lifts the limits of prelogin.h after a success, and closes the connection after a failure or at the end of
 * the session. */
#include "node/frontend/common/admission.h"
#include "node/frontend/common/request.h"
#include "node/security/keyring.h"
#include "node/service/metadata_view.h"
#include "node/session/login/pending_rights.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"

static void apply_frame_limit(struct connection *c)
{
    bool is_limited = prelogin_applies(&c->prelogin) && c->max_frame_size > PRELOGIN_FRAME_MAX_SIZE;
    c->input.max_frame_size = is_limited ? PRELOGIN_FRAME_MAX_SIZE : c->max_frame_size;
}

void connection_set_max_frame_size(struct connection *c, size_t size)
{
    c->max_frame_size = size;
    apply_frame_limit(c);
}

static void lift_limits(struct connection *c)
{
    prelogin_remove(c);
    connection_set_pool_user(c, session_pool_user(&c->session));
    apply_frame_limit(c);
}

/* ---- steps ---- */

static void cancel_step(struct request *r)
{
    request_finish(r);
}

void connection_login_step(struct connection *c, struct request *r, struct sasl_text token)
{
    c->login_request = r;
    c->login_token_size = token.size;
    if (r != NULL)
        r->cancel = cancel_step;
    login_step(&c->login, token);
}

bool connection_login_offers(const struct connection *c, enum sasl_mechanism mechanism)
{
    const char *names[SASL_MECHANISMS];
    unsigned count = login_mechanisms(&c->login, names);
    for (unsigned i = 0; i < count; i++)
        if (strcmp(names[i], sasl_mechanism_name(mechanism)) == 0)
            return true;
    return false;
}

static void put_credentials(struct bytes *out, enum sasl_mechanism mechanism,
                            const struct login_credentials *credentials)
{
    static const char bearer[] = "n,,\1auth=Bearer ";
    if (mechanism == SASL_OAUTHBEARER) {
        bytes_append(out, bearer, strlen(bearer));
        bytes_append(out, credentials->secret.data, credentials->secret.size);
        bytes_append(out, "\1\1", 2);
    } else {
        bytes_append(out, credentials->identity.data, credentials->identity.size);
        bytes_put_u8(out, 0);
        bytes_append(out, credentials->user.data, credentials->user.size);
        bytes_put_u8(out, 0);
        bytes_append(out, credentials->secret.data, credentials->secret.size);
    }
}

int connection_login_with(struct connection *c, enum sasl_mechanism mechanism,
                          const struct login_credentials *credentials)
{
    const char *name = sasl_mechanism_name(mechanism);
    int rv = login_begin(&c->login, (struct sasl_text){name, strlen(name)});
    if (rv != 0)
        return rv;
    struct bytes message = {0};
    put_credentials(&message, mechanism, credentials);
    connection_login_step(c, NULL, (struct sasl_text){(const char *)message.data, message.size});
    explicit_bzero(message.data, message.size);
    bytes_close(&message);
    return 0;
}

static void on_step_done(struct login *login, const struct login_result *result)
{
    struct connection *c = container_of(login, struct connection, login);
    struct request *r = c->login_request;
    c->login_request = NULL;
    c->login_token_size = 0;
    if (result->is_done)
        lift_limits(c);
    /* If the connection is closing, the request is canceled with it. */
    if (!connection_is_open(c) || (result->is_done && !admission_confirm_login(c)))
        return;
    /* The user may arrive with the restore, and applications give up after a rejected login. Operators need
     * the true result. */
    struct login_result reported = *result;
    if (result->status == ERR_AUTHENTICATION_FAILED && !c->protocol->has_admin_clients &&
        view_awaits_definitions(c->server->service))
        reported.status = ERR_NOT_READY;
    c->protocol->send_login_result(c, r, &reported);
    if (result->status != 0)
        connection_finish(c);
    else
        connection_resume_later(c);
}

static void on_session_ended(struct login *login, const char *reason)
{
    struct connection *c = container_of(login, struct connection, login);
    /* The error must be retriable, because the client may have new credentials by now. */
    c->protocol->send_error(c, ERR_CLOSED, reason);
    connection_finish(c);
}

void connection_recheck_certificate(struct connection *c)
{
    if (!connection_is_open(c) || !tls_stream_has_certificate(c->stream))
        return;
    enum listener_security security = c->listener->config->advertised.security;
    const char *reason =
        tls_stream_recheck(c->stream, keyring_listener_context(c->server->keyring, security));
    if (reason == NULL)
        return;
    LOG_REJECTION(c, "closed a connection whose certificate is no longer valid",
                  "peer=%s listener=%s reason=\"%s\"", env_stream_peer(c->stream), c->session.listener,
                  reason);
    login_revoke_certificate(&c->login, reason);
}

/* ---- the start of a connection ---- */

void connection_login_init(struct connection *c)
{
    static const struct login_callbacks callbacks = {on_step_done, on_session_ended};
    login_init(&c->login, &c->session, &callbacks);
    if (login_is_required(&c->login))
        prelogin_add(c);
    else
        connection_start_reading(c);
    connection_set_max_frame_size(c, c->input.max_frame_size);
}

void connection_login_start(struct connection *c)
{
    connection_recheck_certificate(c); /* The CAs or CRLs may have changed during the handshake. */
    if (!connection_is_open(c))
        return;
    struct login_channel channel = {.is_encrypted = tls_stream_is_encrypted(c->stream),
                                    .is_loopback = env_stream_is_loopback(c->stream),
                                    .certificate_expiry_ms = tls_stream_certificate_expiry_ms(c->stream)};
    c->entry.is_encrypted = channel.is_encrypted;
    if (channel.is_encrypted &&
        tls_stream_certificate_name(c->stream, keyring_client_name_type(c->server->keyring), 0,
                                    channel.certificate_name) != 0)
        channel.certificate_name[0] = '\0';
    int rv = login_set_channel(&c->login, &channel);
    /* Only the protocol of operators can report this later, in login_admit. */
    if (rv == 0 && c->session.is_authenticated && !c->protocol->has_admin_clients &&
        login_awaits_rights(&c->session, c->session.user, c->session.roles))
        rv = ERR_NOT_READY;
    if (rv != 0) {
        c->protocol->send_error(c, rv, NULL);
        connection_finish(c);
    } else if (c->session.is_authenticated) {
        lift_limits(c);
        (void)admission_confirm_login(c);
    }
}
