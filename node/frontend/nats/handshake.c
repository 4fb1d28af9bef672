/* CONNECT: the client's options and its login. Clients stop reconnecting after an authorization error, so
 * only wrong credentials may cause one. */
#include "node/frontend/common/admission.h"
#include "node/frontend/common/api/json_count.h"
#include "node/frontend/nats/nats_connection.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define AUTHORIZATION_VIOLATION "Authorization Violation"
#define STARTING                "this node is starting; try again or connect to another one"

enum { OPTIONS_MAX = 256 };

void nats_handshake_complete(struct nats_connection *c)
{
    const struct service *s = c->base.server->service;
    if (login_admit(&c->base.login) != 0) {
        nats_connection_fail(c, NATS_FAILURE_LOGIN, AUTHORIZATION_VIOLATION);
    } else if (!view_is_loaded(s)) {
        nats_connection_fail(c, NATS_FAILURE_UNAVAILABLE, STARTING);
    } else if (admission_establish(&c->base)) {
        nats_connection_establish(c);
    }
}

static void on_metadata(struct discovery *wait)
{
    struct nats_connection *c = wait->data;
    nats_connection_end_wait(c, NATS_WAIT_METADATA);
    nats_handshake_complete(c);
    nats_acknowledge(c);
}

static void complete_when_loaded(struct nats_connection *c)
{
    if (view_is_loaded(c->base.server->service)) {
        nats_handshake_complete(c);
        nats_acknowledge(c);
        return;
    }
    c->metadata_wait.data = c;
    discovery_await_metadata(&c->base.session, &c->metadata_wait, on_metadata);
    nats_connection_begin_wait(c, NATS_WAIT_METADATA);
}

/* ---- the login ---- */

void nats_handshake_login_result(struct connection *base, struct request *r,
                                 const struct login_result *result)
{
    struct nats_connection *c = nats_connection_of(base);
    (void)r;
    if (result->status == ERR_AUTHENTICATION_FAILED)
        nats_connection_fail(c, NATS_FAILURE_LOGIN, AUTHORIZATION_VIOLATION);
    else if (result->status != 0)
        nats_connection_fail(c, NATS_FAILURE_UNAVAILABLE, STARTING);
    else if (result->is_done)
        complete_when_loaded(c);
    else /* OAUTHBEARER reports an invalid token as a challenge, which must be acknowledged. */
        connection_login_step(base, NULL, (struct sasl_text){"\1", 1});
}

/* Returns an empty text if the option is not a string. */
static struct sasl_text text_option(const json_t *options, const char *key)
{
    const json_t *value = json_object_get(options, key);
    return (struct sasl_text){json_string_value(value), json_string_length(value)};
}

static void log_in(struct nats_connection *c, const json_t *options)
{
    struct sasl_text token = text_option(options, "auth_token"), user = text_option(options, "user");
    enum sasl_mechanism mechanism = token.size > 0 ? SASL_OAUTHBEARER : SASL_PLAIN;
    const struct login_credentials credentials = {
        .user = user, .secret = token.size > 0 ? token : text_option(options, "pass")};
    /* Like a NATS server without users, a node that needs no login ignores what it cannot check. */
    bool is_ignored = !login_is_required(&c->base.login) && !connection_login_offers(&c->base, mechanism);
    if (text_option(options, "nkey").size > 0 || text_option(options, "jwt").size > 0)
        nats_connection_fail(
            c, NATS_FAILURE_LOGIN,
            AUTHORIZATION_VIOLATION
            ": nkeys and NATS JWTs are not supported; use a password, an OAuth token or a certificate");
    else if ((token.size == 0 && user.size == 0) || is_ignored)
        complete_when_loaded(c);
    else if (connection_login_with(&c->base, mechanism, &credentials) != 0)
        nats_connection_fail(c, NATS_FAILURE_LOGIN,
                             mechanism == SASL_PLAIN ? AUTHORIZATION_VIOLATION ": a password requires TLS"
                                                     : AUTHORIZATION_VIOLATION
                                 ": a token requires TLS and an OAuth issuer");
}

/* ---- options ---- */

/* Leaves `flag` unchanged if the option is missing. Returns false if it has another type. */
static bool read_flag(const json_t *options, const char *key, bool *flag)
{
    const json_t *value = json_object_get(options, key);
    if (json_is_boolean(value))
        *flag = json_is_true(value);
    return value == NULL || json_is_null(value) || json_is_boolean(value);
}

/* Returns NULL or the text for -ERR. */
static const char *read_options(const json_t *options, struct nats_options *out)
{
    if (!json_is_object(options) || !read_flag(options, "verbose", &out->verbose) ||
        !read_flag(options, "pedantic", &out->pedantic) || !read_flag(options, "echo", &out->echo) ||
        !read_flag(options, "headers", &out->headers) ||
        !read_flag(options, "no_responders", &out->no_responders))
        return "Parser Error";
    json_int_t protocol = json_integer_value(json_object_get(options, "protocol"));
    out->accepts_info = protocol == 1;
    if (protocol != 0 && protocol != 1)
        return "invalid client protocol";
    if (out->no_responders && !out->headers)
        return "no responders requires headers support";
    if (text_option(options, "account").size > 0)
        return "accounts are not supported";
    if (text_option(options, "cluster").size > 0 || text_option(options, "gateway").size > 0)
        return "routes, gateways and leaf nodes are not supported";
    return NULL;
}

void nats_handshake_connect(struct nats_connection *c, const struct nats_operation *op)
{
    if (c->base.state != CONNECTION_NEW) {
        nats_connection_fail(c, NATS_FAILURE_PROTOCOL, "CONNECT must be the first operation");
        return;
    }
    json_t *options = NULL;
    if (json_count_values(op->payload, op->payload_size) <= OPTIONS_MAX)
        options = json_loadb((const char *)op->payload, op->payload_size, 0, NULL);
    const char *fault = read_options(options, &c->options);
    if (fault != NULL) {
        nats_connection_fail(c, NATS_FAILURE_PROTOCOL, fault);
    } else {
        struct sasl_text name = text_option(options, "name");
        session_set_client_id(&c->base.session, name.data, name.size);
        log_in(c, options);
    }
    json_decref(options);
}
