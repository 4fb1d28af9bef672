/* Handles AUTHENTICATE, which carries one step of a SASL exchange. */
#include "node/frontend/native/dispatch.h"
#include "proto/error.h"
#include <string.h>

static const char *begin_error_text(int error)
{
    if (error == ERR_UNSUPPORTED_MECHANISM)
        return "this connection cannot use the SASL mechanism; PLAIN and OAUTHBEARER require TLS, and "
               "OAUTHBEARER also requires oauth-issuer";
    if (error == ERR_PROTOCOL)
        return "a login must precede all other requests, and may be repeated only with the same mechanism";
    return NULL;
}

static void fail_and_close(struct request *r, int error, const char *message)
{
    struct connection *c = r->connection;
    request_fail(r, error, message);
    connection_finish(c);
}

void native_authenticate(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__AuthenticateRequest *m = (const Flotilla__AuthenticateRequest *)message;
    struct connection *c = r->connection;
    int rv = 0;
    if (m->mechanism[0] != '\0')
        rv = login_begin(&c->login, (struct sasl_text){m->mechanism, strlen(m->mechanism)});
    if (rv != 0)
        fail_and_close(r, rv, begin_error_text(rv));
    else if (c->login.state != LOGIN_EXCHANGING)
        fail_and_close(r, ERR_PROTOCOL, "the first AUTHENTICATE of an exchange must name a mechanism");
    else
        connection_login_step(c, r, (struct sasl_text){(const char *)m->token.data, m->token.len});
}

void native_send_login_result(struct connection *c, struct request *r, const struct login_result *result)
{
    if (result->status != 0) {
        request_fail(r, result->status, NULL);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__AuthenticateResponse response = FLOTILLA__AUTHENTICATE_RESPONSE__INIT;
    response.status = &status;
    response.token = (ProtobufCBinaryData){result->token.size, (uint8_t *)(uintptr_t)result->token.data};
    response.done = result->is_done;
    response.lifetime_ms = result->lifetime_ms;
    if (result->is_done)
        response.user = c->session.user;
    request_respond(r, &response.base);
}
