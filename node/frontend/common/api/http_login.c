/* Turns the credentials of an HTTP request into a login; see http_login.h. */
#include "node/base/hash.h"
#include "node/config/config.h"
#include "node/frontend/common/api/cookies.h"
#include "node/frontend/common/api/http_login.h"
#include "node/session/login/login.h"
#include "node/session/pools.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum { NAME_PREFIX_MAX = 32 };

/* The number of waiting logins from an address, or from an address for one name. */
struct login_tally {
    UT_hash_handle hh;
    unsigned count;
    char key[];
};

struct http_login {
    struct http_logins *logins;
    struct list node; /* Link in http_logins.waiting. The tallies are set while it is linked. */
    struct login_tally *host, *name;
    struct session session;
    struct login login;
    void (*ended)(struct http_response *response);
    struct http_response *response;
    bool is_pending;
    int status; /* The result of the check. */
};

void http_logins_init(struct http_logins *logins, unsigned reserved)
{
    *logins = (struct http_logins){.reserved = reserved};
    list_init(&logins->waiting);
}

/* ---- waiting logins ---- */

static struct login_tally *tally_add(struct http_logins *logins, const char *key)
{
    struct login_tally *t;
    HASH_FIND_STR(logins->tallies, key, t);
    if (t == NULL) {
        t = memory_zalloc(sizeof(*t) + strlen(key) + 1);
        strcpy(t->key, key);
        HASH_ADD_STR(logins->tallies, key, t);
    }
    t->count++;
    return t;
}

static void tally_subtract(struct http_logins *logins, struct login_tally *t)
{
    if (--t->count > 0)
        return;
    HASH_DEL(logins->tallies, t);
    free(t);
}

static void begin_wait(struct http_login *h, const char *name)
{
    char host[SESSION_PEER_SIZE], key[SESSION_PEER_SIZE + 1 + NAME_PREFIX_MAX];
    session_peer_host(&h->session, host);
    snprintf(key, sizeof(key), "%s %.*s", host, NAME_PREFIX_MAX, name);
    h->host = tally_add(h->logins, host);
    h->name = tally_add(h->logins, key);
    list_push(&h->logins->waiting, &h->node);
    h->logins->count++;
}

static void end_wait(struct http_login *h, int status)
{
    h->is_pending = false;
    h->status = status;
    if (list_empty(&h->node))
        return;
    list_remove(&h->node);
    h->logins->count--;
    tally_subtract(h->logins, h->host);
    tally_subtract(h->logins, h->name);
}

static struct http_login *select_victim(const struct http_logins *logins)
{
    struct http_login *victim = LIST_ITEM(list_first(&logins->waiting), struct http_login, node);
    LIST_FOR_EACH (node, &logins->waiting) {
        struct http_login *h = LIST_ITEM(node, struct http_login, node);
        if (h->host->count != victim->host->count ? h->host->count > victim->host->count
                                                  : h->name->count >= victim->name->count)
            victim = h;
    }
    return victim;
}

/* Every request comes here, so logins give back the connections that they have borrowed from the requests.
 * A rejection costs the connection. Otherwise the recently correct passwords, which never wait, could be
 * guessed without a hash or a TLS handshake. */
static void enforce_limit(const struct http_login *newcomer)
{
    struct http_logins *logins = newcomer->logins;
    const struct fair_pool *requests = sessions_pool(newcomer->session.sessions, POOL_HTTP_REQUESTS);
    uint64_t unused = requests->capacity > requests->used ? requests->capacity - requests->used : 0;
    while (logins->count > logins->reserved + unused / 2) {
        struct http_login *victim = select_victim(logins);
        login_close(&victim->login);
        end_wait(victim, ERR_OVERLOADED);
        http_add_header(victim->response, "Connection", "close");
        if (victim != newcomer)
            http_resume(victim->response);
    }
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
    if (!h->is_pending)
        return; /* The session has ended after its check. login_admit reports that. */
    end_wait(h, status);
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
    struct http_login *h = container_of(login, struct http_login, login);
    complete(h, ERR_AUTHENTICATION_FAILED);
    if (h->ended != NULL)
        h->ended(h->response);
}

void http_login_on_end(struct http_login *h, void (*ended)(struct http_response *response))
{
    h->ended = ended;
}

/* Starts the check of the Authorization header. Returns 0 or an error. */
static int start_check(struct http_login *h, const char *header)
{
    struct bytes message;
    bytes_init(&message);
    const char *mechanism = translate(header, &message);
    int rv = login_begin(&h->login, (struct sasl_text){mechanism, strlen(mechanism)});
    h->is_pending = rv == 0;
    if (rv == 0)
        login_step(&h->login, (struct sasl_text){(const char *)message.data, message.size});
    /* A stream logs in again for each part, and has a limit of its own. A proven login does not wait. */
    if (rv == 0 && h->response->continuation == NULL && !login_is_proven(&h->login)) {
        bool has_name = credentials_of(header, "Basic") != NULL && message.size > 0;
        begin_wait(h, has_name ? (const char *)message.data + 1 : ""); /* See translate_basic. */
    }
    if (message.data != NULL)
        explicit_bzero(message.data, message.capacity);
    bytes_close(&message);
    return rv;
}

/* Starts the check of the session cookie, if there is one. Returns 0 or an error. */
static int check_cookie(struct http_login *h, const struct http_request *request)
{
    struct sasl_text token;
    int rv = cookie_find(h->session.service, request, COOKIE_SESSION, &token);
    /* A super user's certificate must work on a node that is not ready. */
    if (rv != 0)
        return rv == ERR_NOT_FOUND || h->session.is_authenticated ? 0 : rv;
    rv = login_with_session(&h->login, token);
    h->is_pending = rv != 0;
    if (rv != 0 && h->response->continuation == NULL)
        begin_wait(h, "");
    /* The browser would otherwise repeat the failure, even if it has a certificate. */
    if (rv == ERR_AUTHENTICATION_FAILED)
        cookie_set(h->session.service, request, h->response, COOKIE_SESSION, "", 0);
    return 0;
}

static struct http_login *create(struct http_logins *logins, struct service *s,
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
    h->logins = logins;
    h->response = response;
    http_session_init(&h->session, &s->sessions, request, response);
    login_init(&h->login, &h->session, &callbacks);
    h->status = login_set_channel(&h->login, &channel);
    return h;
}

struct http_login *http_login_start(struct http_logins *logins, struct service *s,
                                    const struct http_request *request, struct http_response *response)
{
    struct http_login *h = create(logins, s, request, response);
    if (h->status == 0 && s->config->security.access_control != ACCESS_OFF)
        h->status = request->authorization != NULL ? start_check(h, request->authorization)
                                                   : check_cookie(h, request);
    enforce_limit(h);
    return h;
}

struct http_login *http_login_start_with_grant(struct http_logins *logins, struct service *s,
                                               const struct http_request *request,
                                               struct http_response *response, const struct oidc_grant *grant)
{
    struct http_login *h = create(logins, s, request, response);
    if (h->status == 0) {
        h->is_pending = true;
        login_with_grant(&h->login, grant);
        begin_wait(h, "");
    }
    enforce_limit(h);
    return h;
}

bool http_login_is_pending(const struct http_login *h)
{
    return h->is_pending;
}

int http_login_status(struct http_login *h)
{
    return h->status != 0 ? h->status : login_admit(&h->login);
}

const struct session *http_login_session(const struct http_login *h)
{
    return &h->session;
}

const struct login *http_login_state(const struct http_login *h)
{
    return &h->login;
}

void http_login_destroy(struct http_login *h)
{
    login_close(&h->login);
    end_wait(h, ERR_CANCELED);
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
                    : s->sessions.oauth != NULL     ? "Basic realm=\"flotilla\", Bearer realm=\"flotilla\""
                                                    : "Basic realm=\"flotilla\"");
}
