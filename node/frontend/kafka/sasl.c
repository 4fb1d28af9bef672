/* Handles SaslHandshake and SaslAuthenticate, for the first login and for re-authentication (KIP-368).
 *
 * After SaslHandshake version 0, the tokens travel without Kafka headers, as a length and bytes (KIP-43). The
 * connection calls them bare tokens. Such an exchange cannot report an error, so the client only sees the
 * connection close. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/protocol.h"

enum { LENGTH_SIZE = 4 };

static int16_t handshake_error(int error)
{
    if (error == 0)
        return KAFKA_ERR_NONE;
    return error == ERR_UNSUPPORTED_MECHANISM ? KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM
                                              : KAFKA_ERR_ILLEGAL_SASL_STATE;
}

void kafka_sasl_handshake(struct request *r)
{
    const struct kafka_sasl_handshake_request *m = r->message;
    struct connection *c = r->connection;
    struct kafka_sasl_handshake_response response = kafka_sasl_handshake_response_default;
    struct kafka_string mechanisms[SASL_MECHANISMS];
    const char *names[SASL_MECHANISMS];
    unsigned count = login_mechanisms(&c->login, names);
    for (unsigned i = 0; i < count; i++)
        mechanisms[i] = kafka_string_of(names[i]);
    response.mechanisms.items = mechanisms;
    response.mechanisms.count = (int32_t)count;

    int rv = login_begin(&c->login, (struct sasl_text){m->mechanism.data, (size_t)m->mechanism.size});
    response.error_code = handshake_error(rv);
    if (rv == 0 && r->version == 0)
        kafka_connection_expect_bare_tokens(kafka_connection_of(c), true);
    /* With access control off, the connection stays usable, as on a PLAINTEXT listener of Kafka. */
    if (rv == 0 || rv == ERR_SECURITY_DISABLED)
        kafka_respond(r, &response);
    else
        kafka_respond_and_close(r, &response);
}

void kafka_sasl_authenticate(struct request *r)
{
    const struct kafka_sasl_authenticate_request *m = r->message;
    struct connection *c = r->connection;
    if (c->login.state == LOGIN_EXCHANGING) {
        connection_login_step(
            c, r, (struct sasl_text){(const char *)m->auth_bytes.data, (size_t)m->auth_bytes.size});
        return;
    }
    struct kafka_sasl_authenticate_response response = kafka_sasl_authenticate_response_default;
    response.error_code = KAFKA_ERR_ILLEGAL_SASL_STATE;
    if (c->server->config->security.access_control == ACCESS_OFF) {
        response.error_message = kafka_string_of(error_text(ERR_SECURITY_DISABLED));
        kafka_respond(r, &response);
    } else {
        response.error_message = kafka_string_of("SaslAuthenticate must follow SaslHandshake");
        kafka_respond_and_close(r, &response);
    }
}

static void send_bare_token(struct connection *c, struct sasl_text token)
{
    unsigned char *out = connection_reserve_output(c, LENGTH_SIZE + token.size);
    store_be32(out, (uint32_t)token.size);
    if (token.size > 0)
        memcpy(out + LENGTH_SIZE, token.data, token.size);
    connection_flush_later(c);
}

void kafka_send_login_result(struct connection *c, struct request *r, const struct login_result *result)
{
    struct kafka_sasl_authenticate_response response = kafka_sasl_authenticate_response_default;
    if (result->is_done)
        kafka_connection_expect_bare_tokens(kafka_connection_of(c), false);
    if (r == NULL) {
        if (result->status == 0)
            send_bare_token(c, result->token);
    } else if (result->status == 0) {
        response.auth_bytes =
            (struct kafka_bytes){(const unsigned char *)result->token.data, (int32_t)result->token.size};
        response.session_lifetime_ms = (int64_t)result->lifetime_ms;
        kafka_respond(r, &response);
    } else if (result->status == ERR_AUTHENTICATION_FAILED) {
        response.error_code = KAFKA_ERR_SASL_AUTHENTICATION_FAILED;
        /* The text is the same for every failure, so that it reveals nothing about the user. */
        response.error_message =
            kafka_string_of("authentication failed: the credentials are not valid; a password from RabbitMQ "
                            "needs one login with PLAIN before SCRAM works");
        kafka_respond_and_close(r, &response);
    } else {
        /* Clients give up after any error in this response, but retry when the connection closes. */
        kafka_finish_silently(r);
    }
}
