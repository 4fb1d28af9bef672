/* AMQP 1.0's SASL layer, on session/login/login.h. It does not use Proton, so a client gets none of Proton's
 * memory before its login. As in the 0-9-1 frontend, a PLAIN password may be a token, and EXTERNAL confirms
 * the login that the client's certificate has made. */
#include "node/frontend/amqp1/connection.h"
#include "node/frontend/common/token_password.h"
#include "proto/error.h"

enum outcome { SASL_OK, SASL_DENIED, SASL_TRY_AGAIN = 4 };

/* Where passwords cannot be checked and no login is required, they are ignored. */
static bool ignores_passwords(const struct amqp1_connection *c)
{
    return !login_is_required(&c->base.login) && !connection_login_offers(&c->base, SASL_PLAIN);
}

static void send_frame(struct amqp1_connection *c)
{
    struct bytes *out = &c->frontend->frame;
    amqp1_frame_end(out);
    amqp1_send_bytes(c, out->data, out->size);
}

static unsigned list_mechanisms(struct amqp1_connection *c, const char *names[SASL_MECHANISMS + 3])
{
    unsigned count = 0;
    if (c->base.session.is_authenticated)
        names[count++] = "EXTERNAL";
    count += login_mechanisms(&c->base.login, names + count);
    if (!connection_login_offers(&c->base, SASL_PLAIN) &&
        (ignores_passwords(c) || connection_login_offers(&c->base, SASL_OAUTHBEARER)))
        names[count++] = "PLAIN";
    if (!login_is_required(&c->base.login) || count == 0) /* The list must not be empty. */
        names[count++] = "ANONYMOUS";
    return count;
}

void amqp1_sasl_start(struct amqp1_connection *c)
{
    struct bytes *out = &c->frontend->frame;
    const char *names[SASL_MECHANISMS + 3];
    unsigned count = list_mechanisms(c, names);
    amqp1_send_bytes(c, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE);
    amqp1_frame_begin(out, AMQP1_SASL_MECHANISMS, 0, 1);
    size_t size_at = out->size + 1;
    bytes_append(out, (uint8_t[]){0xe0, 0, (uint8_t)count, 0xa3}, 4);
    for (unsigned i = 0; i < count; i++)
        amqp_put_short_string(out, amqp_text_of(names[i]));
    out->data[size_at] = (uint8_t)(out->size - size_at - 1);
    send_frame(c);
}

static void send_challenge(struct amqp1_connection *c, struct sasl_text token)
{
    amqp1_frame_begin(&c->frontend->frame, AMQP1_SASL_CHALLENGE, 0, 1);
    amqp1_frame_put_binary(&c->frontend->frame, token.data, token.size);
    send_frame(c);
}

static void conclude(struct amqp1_connection *c, enum outcome outcome, struct sasl_text token)
{
    struct bytes *out = &c->frontend->frame;
    amqp1_frame_begin(out, AMQP1_SASL_OUTCOME, 0, token.size > 0 ? 2 : 1);
    bytes_append(out, (uint8_t[]){0x50, outcome}, 2);
    if (token.size > 0)
        amqp1_frame_put_binary(out, token.data, token.size);
    send_frame(c);
    if (outcome == SASL_OK)
        amqp1_await_header(c);
}

static void reject(struct amqp1_connection *c, const char *reason)
{
    conclude(c, SASL_DENIED, (struct sasl_text){0});
    amqp1_fail(c, "amqp:unauthorized-access", "%s", reason);
}

static void admit(struct amqp1_connection *c)
{
    if (login_admit(&c->base.login) == 0)
        conclude(c, SASL_OK, (struct sasl_text){0});
    else
        reject(c, "the client must log in over TLS, with a password, a token or a certificate");
}

static void check_plain(struct amqp1_connection *c, struct sasl_text response)
{
    const char *last_zero = response.size > 0 ? memrchr(response.data, 0, response.size) : NULL;
    struct login_credentials token = {0};
    if (last_zero != NULL)
        token.secret =
            (struct sasl_text){last_zero + 1, (size_t)(response.data + response.size - last_zero - 1)};
    c->sends_token = password_is_token(&c->base, token.secret.data, token.secret.size);
    if (c->sends_token) {
        if (connection_login_with(&c->base, SASL_OAUTHBEARER, &token) != 0)
            reject(c, "a login with a token requires TLS");
    } else if (ignores_passwords(c)) {
        admit(c);
    } else if (login_begin(&c->base.login, (struct sasl_text){"PLAIN", 5}) == 0) {
        connection_login_step(&c->base, NULL, response);
    } else {
        reject(c, "a login with a password requires TLS");
    }
}

static void step(struct amqp1_connection *c, struct amqp_text response)
{
    if (c->sends_plain)
        check_plain(c, (struct sasl_text){response.data, response.size});
    else
        connection_login_step(&c->base, NULL, (struct sasl_text){response.data, response.size});
}

static void handle_init(struct amqp1_connection *c, struct amqp_text mechanism, struct amqp_text response)
{
    c->phase = AMQP1_AWAITS_SASL_RESPONSE;
    c->sends_plain = amqp_text_is(mechanism, "PLAIN");
    if (amqp_text_is(mechanism, "ANONYMOUS") || amqp_text_is(mechanism, "EXTERNAL"))
        admit(c);
    else if (!c->sends_plain &&
             login_begin(&c->base.login, (struct sasl_text){mechanism.data, mechanism.size}) != 0)
        reject(c, "the client chose a SASL mechanism that the node did not offer");
    else if (response.data == NULL)
        send_challenge(c, (struct sasl_text){0});
    else
        step(c, response);
}

void amqp1_sasl_frame(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    if (c->phase == AMQP1_AWAITS_SASL_INIT && frame->kind == AMQP1_SASL_INIT)
        handle_init(c, amqp1_field_text(&frame->fields[0]), amqp1_field_text(&frame->fields[1]));
    else if (c->phase == AMQP1_AWAITS_SASL_RESPONSE && frame->kind == AMQP1_SASL_RESPONSE)
        step(c, amqp1_field_text(&frame->fields[0]));
    else
        reject(c, "the client sent an unexpected frame during the login");
}

void amqp1_sasl_result(struct connection *base, struct request *r, const struct login_result *result)
{
    struct amqp1_connection *c = amqp1_connection_of(base);
    (void)r;
    if (result->status != 0)
        conclude(c, result->status == ERR_AUTHENTICATION_FAILED ? SASL_DENIED : SASL_TRY_AGAIN,
                 (struct sasl_text){0});
    else if (result->is_done)
        conclude(c, SASL_OK, result->token);
    else if (c->sends_token) /* OAUTHBEARER reports an invalid token as a challenge. */
        connection_login_step(base, NULL, (struct sasl_text){"\1", 1});
    else
        send_challenge(c, result->token);
}
