/* Translates AMQP's mechanisms for session/login/login.h (docs/reference/authentication.md).
 *
 * PLAIN and AMQPLAIN both carry a user and a password, and become a PLAIN exchange. A password that has the
 * form of a JSON Web Token becomes an OAUTHBEARER exchange if an issuer is configured, because AMQP clients
 * have no other way to send a token. EXTERNAL confirms the login that the client's certificate has already
 * made. */
#include "node/frontend/amqp/amqp_connection.h"
#include "node/frontend/common/token_password.h"
#include "proto/error.h"
#include <stdio.h>

struct sasl_credentials {
    struct amqp_text identity; /* The authorization id, which only PLAIN has. */
    struct amqp_text user, password;
};

/* AMQP clients always send credentials. Where they cannot be checked and no login is required, they are
 * ignored. */
static bool ignores_passwords(const struct amqp_connection *c)
{
    return !login_is_required(&c->base.login) && !connection_login_offers(&c->base, SASL_PLAIN);
}

const char *amqp_sasl_mechanisms(struct amqp_connection *c)
{
    if (c->base.session.is_authenticated)
        return "PLAIN AMQPLAIN EXTERNAL";
    if (ignores_passwords(c) || connection_login_offers(&c->base, SASL_PLAIN) ||
        connection_login_offers(&c->base, SASL_OAUTHBEARER))
        return "PLAIN AMQPLAIN";
    /* Offering PLAIN would make the client send its password without encryption. The list must not be empty.
     */
    LOG_REJECTION(&c->base, "an AMQP client cannot log in without TLS; use a TLS listener",
                  "peer=%s listener=%s", c->base.session.peer, c->base.session.listener);
    return "EXTERNAL";
}

/* ---- credentials ---- */

static bool take_until_zero(struct amqp_text *rest, struct amqp_text *field)
{
    const char *end = rest->size > 0 ? memchr(rest->data, 0, rest->size) : NULL;
    if (end == NULL)
        return false;
    *field = (struct amqp_text){rest->data, (size_t)(end - rest->data)};
    *rest = (struct amqp_text){end + 1, rest->size - field->size - 1};
    return true;
}

/* Returns false if the mechanism carries no password, or if the response is malformed. */
static bool parse_credentials(struct amqp_text mechanism, struct amqp_text response,
                              struct sasl_credentials *out)
{
    struct amqp_value user, password;
    *out = (struct sasl_credentials){.password = response};
    if (amqp_text_is(mechanism, "PLAIN"))
        return take_until_zero(&out->password, &out->identity) && take_until_zero(&out->password, &out->user);
    if (!amqp_text_is(mechanism, "AMQPLAIN") || !amqp_table_find(response, "LOGIN", &user) ||
        !amqp_table_find(response, "PASSWORD", &password))
        return false;
    out->user = user.bytes;
    out->password = password.bytes;
    return true;
}

/* ---- the exchange ---- */

static void reject(struct amqp_connection *c, const char *reason)
{
    enum amqp_method_kind cause =
        c->phase == AMQP_RUNNING ? AMQP_CONNECTION_UPDATE_SECRET : AMQP_CONNECTION_START_OK;
    amqp_connection_fail(c, AMQP_ACCESS_REFUSED, cause, "%s", reason);
}

static void check_credentials(struct amqp_connection *c, const struct sasl_credentials *credentials)
{
    const struct login_credentials sasl = {{credentials->identity.data, credentials->identity.size},
                                           {credentials->user.data, credentials->user.size},
                                           {credentials->password.data, credentials->password.size}};
    if (connection_login_with(&c->base, c->login == AMQP_LOGIN_TOKEN ? SASL_OAUTHBEARER : SASL_PLAIN,
                              &sasl) != 0)
        reject(c, "a login with a password requires TLS");
}

static void succeed(struct amqp_connection *c)
{
    if (login_admit(&c->base.login) != 0) {
        reject(c, error_text(ERR_LOGIN_REQUIRED));
        return;
    }
    if (c->base.session.is_authenticated)
        snprintf(c->user, sizeof(c->user), "%s", c->base.session.user);
    if (c->phase == AMQP_AWAITS_START_OK)
        amqp_handshake_logged_in(c);
    else if (c->phase == AMQP_RUNNING)
        amqp_send_method(c, 0, &(struct amqp_method){.kind = AMQP_CONNECTION_UPDATE_SECRET_OK});
}

void amqp_sasl_log_in(struct amqp_connection *c, struct amqp_text mechanism, struct amqp_text response)
{
    struct sasl_credentials credentials;
    if (amqp_text_is(mechanism, "EXTERNAL")) {
        c->login = AMQP_LOGIN_CERTIFICATE;
        if (login_admit(&c->base.login) == 0 && (c->base.session.is_authenticated || ignores_passwords(c)))
            succeed(c);
        else
            reject(c, "EXTERNAL requires TLS and a client certificate that names a user");
    } else if (!parse_credentials(mechanism, response, &credentials)) {
        reject(c, "the mechanism is not PLAIN, AMQPLAIN or EXTERNAL, or its response is malformed");
    } else if (password_is_token(&c->base, credentials.password.data, credentials.password.size)) {
        c->login = AMQP_LOGIN_TOKEN;
        check_credentials(c, &credentials);
    } else if (!ignores_passwords(c)) {
        c->login = AMQP_LOGIN_PASSWORD;
        check_credentials(c, &credentials);
    } else {
        (void)amqp_text_to_string(credentials.user, c->user);
        succeed(c);
    }
}

void amqp_sasl_update_secret(struct amqp_connection *c, struct amqp_text secret)
{
    if (!c->base.session.is_authenticated)
        succeed(c);
    else if (c->login == AMQP_LOGIN_CERTIFICATE)
        reject(c, "a login with a certificate has no secret to update");
    else
        check_credentials(c, &(struct sasl_credentials){.user = amqp_text_of(c->user), .password = secret});
}

void amqp_sasl_result(struct connection *base, struct request *r, const struct login_result *result)
{
    struct amqp_connection *c = amqp_connection_of(base);
    (void)r;
    if (result->status == ERR_AUTHENTICATION_FAILED)
        reject(c, error_text(result->status));
    else if (result->status != 0) /* Clients give up after ACCESS_REFUSED, but retry after this code. */
        amqp_connection_fail(c, AMQP_CONNECTION_FORCED, AMQP_NO_METHOD, "%s", error_text(result->status));
    else if (result->is_done)
        succeed(c);
    else /* OAUTHBEARER reports an invalid token as a challenge, which must be acknowledged. */
        connection_login_step(base, NULL, (struct sasl_text){"\1", 1});
}
