/* Turns the credentials of an HTTP request into a login; see http_login.h. */
#include "node/frontend/http/http_login.h"
#include "node/config/config.h"
#include "node/service/access/login.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

struct http_login {
    struct list node; /* Link in http_logins.waiting. */
    struct session session;
    struct login login;
    struct http_response *response;
    char name[32]; /* The start of the user name that a password is for. */
    int status;    /* The result of the check. */
};

void http_logins_init(struct http_logins *logins, unsigned limit)
{
    logins->limit = limit;
    list_init(&logins->waiting);
}

/* ---- the Authorization header ---- */

/* Returns the credentials in `header` if it has the scheme, which is not case-sensitive. Otherwise NULL. */
static const char *credentials_of(const char *header, const char *scheme)
{
    size_t size = strlen(scheme);
    if (strncasecmp(header, scheme, size) != 0 || header[size] != ' ')
        return NULL;
    return header + size + strspn(header + size, " ");
}

/* Translates base64(USER:PASSWORD) (RFC 7617). Malformed input yields a message that PLAIN rejects. */
static void translate_basic(const char *credentials, struct bytes *message)
{
    size_t text_size = strlen(credentials);
    unsigned char *out = bytes_extend(message, 1 + text_size);
    ssize_t size = base64_decode(credentials, text_size, out + 1, text_size);
    unsigned char *colon = size > 0 ? memchr(out + 1, ':', (size_t)size) : NULL;
    out[0] = '\0';
    if (colon != NULL)
        *colon = '\0';
    message->size = colon != NULL ? 1 + (size_t)size : 0;
}

static void translate_bearer(const char *token, struct bytes *message)
{
    static const char prefix[] = "n,,\1auth=Bearer ";
    bytes_append(message, prefix, strlen(prefix));
    bytes_append(message, token, strlen(token));
    bytes_append(message, "\1\1", 2);
}

/* Builds the SASL message for the header. Returns the name of its mechanism, or "" for an unknown scheme. */
static const char *translate(const char *header, struct bytes *message)
{
    const char *basic = credentials_of(header, "Basic"), *bearer = credentials_of(header, "Bearer");
    if (basic != NULL) {
        translate_basic(basic, message);
        return sasl_mechanism_name(SASL_PLAIN);
    }
    if (bearer != NULL) {
        translate_bearer(bearer, message);
        return sasl_mechanism_name(SASL_OAUTHBEARER);
    }
    return "";
}

/* ---- the login ---- */

static void complete(struct http_login *h, int status)
{
    if (list_empty(&h->node))
        return; /* The session has ended after its check. login_admit reports that. */
    list_remove(&h->node);
    h->status = status;
    http_resume(h->response);
}

static void on_step_done(struct login *login, const struct login_result *result)
{
    /* The only challenge of these mechanisms is the rejection of a token. */
    bool is_challenge = result->status == 0 && !result->is_done;
    complete(container_of(login, struct http_login, login),
             is_challenge ? ERR_AUTHENTICATION_FAILED : result->status);
}

static void on_ended(struct login *login, const char *reason)
{
    (void)reason;
    complete(container_of(login, struct http_login, login), ERR_AUTHENTICATION_FAILED);
}

/* A stream logs in again for each part, and has a limit of its own. A proven login does not wait. */
static bool is_exempt(const struct http_login *h)
{
    return h->response->continuation != NULL || login_is_proven(&h->login);
}

/* A flood from one address leaves room for other names there, and more for other addresses. */
static bool may_wait(const struct http_logins *logins, const struct http_login *new)
{
    char host[SESSION_PEER_SIZE], other[SESSION_PEER_SIZE];
    unsigned all = 0, from_host = 0, for_name = 0;
    session_peer_host(&new->session, host);
    LIST_FOR_EACH (node, &logins->waiting) {
        const struct http_login *h = LIST_ITEM(node, struct http_login, node);
        if (is_exempt(h))
            continue;
        session_peer_host(&h->session, other);
        all++;
        from_host += strcmp(host, other) == 0;
        for_name += strcmp(new->name, h->name) == 0;
    }
    return all < logins->limit &&
           (from_host == 0 || 2 * all < logins->limit || (for_name == 0 && 4 * all < 3 * logins->limit));
}

/* A password that was correct a moment ago passes even at the limit, so a flood of wrong ones cannot lock out
 * the users at its address. Any other attempt costs its connection, so guessing needs a TLS handshake each.
 */
static int try_password(struct http_logins *logins, struct http_login *h, struct sasl_text message)
{
    if (message.size > 0)
        snprintf(h->name, sizeof(h->name), "%s", message.data + 1); /* See translate_basic. */
    login_step(&h->login, message);
    if (is_exempt(h) || may_wait(logins, h))
        return 0;
    login_close(&h->login);
    http_add_header(h->response, "Connection", "close");
    return ERR_OVERLOADED;
}

static int try_token(struct http_logins *logins, struct http_login *h, struct sasl_text message)
{
    if (!is_exempt(h) && !may_wait(logins, h))
        return ERR_OVERLOADED;
    login_step(&h->login, message);
    return 0;
}

/* Starts the check of the Authorization header. Returns 0 or an error. */
static int start_check(struct http_logins *logins, struct http_login *h, const char *header)
{
    struct bytes message;
    bytes_init(&message);
    const char *mechanism = translate(header, &message);
    int rv = login_begin(&h->login, (struct sasl_text){mechanism, strlen(mechanism)});
    const struct sasl_text text = {(const char *)message.data, message.size};
    if (rv == 0)
        rv = credentials_of(header, "Basic") != NULL ? try_password(logins, h, text)
                                                     : try_token(logins, h, text);
    if (rv == 0)
        list_push(&logins->waiting, &h->node);
    if (message.data != NULL)
        explicit_bzero(message.data, message.capacity);
    bytes_close(&message);
    return rv;
}

struct http_login *http_login_start(struct http_logins *logins, struct service *s,
                                    const struct http_request *request, struct http_response *response)
{
    static const struct login_callbacks callbacks = {on_step_done, on_ended};
    struct login_channel channel = {.is_encrypted = request->is_encrypted,
                                    .is_loopback = request->is_loopback,
                                    .is_per_request = true,
                                    .certificate_expiry_ms = request->certificate_expiry_ms};
    struct http_login *h = memory_zalloc(sizeof(*h));
    snprintf(channel.certificate_name, sizeof(channel.certificate_name), "%s", request->certificate_name);
    list_init(&h->node);
    h->response = response;
    session_init(&h->session, s, request->listener, request->peer);
    login_init(&h->login, &h->session, &callbacks);
    h->status = login_set_channel(&h->login, &channel);
    if (h->status == 0 && request->authorization != NULL && s->config->security.access_control != ACCESS_OFF)
        h->status = start_check(logins, h, request->authorization);
    return h;
}

bool http_login_is_pending(const struct http_login *h)
{
    return !list_empty(&h->node);
}

int http_login_status(struct http_login *h)
{
    return h->status != 0 ? h->status : login_admit(&h->login);
}

const struct session *http_login_session(const struct http_login *h)
{
    return &h->session;
}

void http_login_destroy(struct http_login *h)
{
    login_close(&h->login);
    free(h);
}

const char *http_login_explain(int status)
{
    if (status != ERR_UNSUPPORTED_MECHANISM)
        return error_text(status);
    return "the authorization scheme is not available: Basic and Bearer require HTTPS, and Bearer also "
           "requires oauth-issuer";
}

void http_login_challenge(const struct service *s, const struct http_request *request,
                          struct http_response *response)
{
    /* A Basic challenge would make a browser open its own dialog over the login form of a script. */
    http_add_header(response, "WWW-Authenticate",
                    request->requested_with != NULL ? "Bearer realm=\"flotilla\""
                    : s->oauth != NULL              ? "Basic realm=\"flotilla\", Bearer realm=\"flotilla\""
                                                    : "Basic realm=\"flotilla\"");
}
