/* CONNECT: the version, the login, the virtual host, the client id and heartbeats. */
#include "node/frontend/common/admission.h"
#include "node/frontend/stomp/stomp_connection.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>

enum { HEARTBEAT_MIN_MS = 1000 };
enum { LOGS_IN, FINDS_VHOST, CLAIMS_ID, RESPONDS };

static const char *const versions[] = {"1.0", "1.1", "1.2"};

/* ---- heartbeats ---- */

static void on_send_timer(struct env_timer *timer)
{
    struct stomp_connection *c = container_of(timer, struct stomp_connection, send_timer);
    if (!connection_is_open(&c->base) || connection_is_leaving(&c->base))
        return;
    if (c->base.unsent_bytes == 0) {
        *connection_reserve_output(&c->base, 1) = '\n';
        connection_flush_later(&c->base);
    }
    env_timer_start(c->base.server->env, timer, c->send_interval_ms * NS_PER_MS / 2, on_send_timer);
}

static void on_receive_timer(struct env_timer *timer)
{
    struct stomp_connection *c = container_of(timer, struct stomp_connection, receive_timer);
    if (!connection_is_open(&c->base) || connection_is_leaving(&c->base))
        return;
    if (!c->has_input && !c->base.paused) {
        stomp_fail(c, NULL, "the client has missed two heartbeats");
        return;
    }
    c->has_input = c->base.paused; /* The node is not reading. */
    env_timer_start(c->base.server->env, timer, 2 * NS_PER_MS * c->receive_interval_ms, on_receive_timer);
}

static bool parse_interval(const char *text, size_t size, uint32_t *interval_ms)
{
    int64_t ms;
    if (!message_header_number(
            &(struct record_header){.value = (const unsigned char *)text, .value_size = size}, &ms) ||
        ms > INT32_MAX)
        return false;
    *interval_ms = ms > 0 && ms < HEARTBEAT_MIN_MS ? HEARTBEAT_MIN_MS : (uint32_t)ms;
    return true;
}

static bool parse_heartbeats(struct stomp_connection *c, const char *text)
{
    const char *comma = strchr(text, ','),
               *second = comma != NULL ? comma + 1 + strspn(comma + 1, " ") : NULL;
    return comma != NULL && parse_interval(text, (size_t)(comma - text), &c->receive_interval_ms) &&
           parse_interval(second, strlen(second), &c->send_interval_ms);
}

/* ---- the login ---- */

void stomp_login_result(struct connection *base, struct request *r, const struct login_result *result)
{
    (void)r;
    if (result->status == 0 && !result->is_done) /* OAUTHBEARER reports an invalid token as a challenge. */
        connection_login_step(base, NULL, (struct sasl_text){"\1", 1});
    else
        stomp_resume(stomp_connection_of(base), result->status,
                     result->status == ERR_AUTHENTICATION_FAILED
                         ? "the login or the passcode is invalid"
                         : "this node cannot check the login now; try again or connect to another one");
}

static struct sasl_text text_of(const char *value)
{
    return (struct sasl_text){value != NULL ? value : "", value != NULL ? strlen(value) : 0};
}

/* Returns true if there is nothing to check. */
static bool log_in(struct stomp_connection *c, const struct stomp_frame *f)
{
    const struct login_credentials credentials = {.user = text_of(stomp_header(f, "login")),
                                                  .secret = text_of(stomp_header(f, "passcode"))};
    enum sasl_mechanism mechanism = credentials.user.size > 0 ? SASL_PLAIN : SASL_OAUTHBEARER;
    /* Many clients send "guest" by default, so a node that needs no login ignores what it cannot check. */
    if (credentials.user.size + credentials.secret.size == 0 ||
        (!login_is_required(&c->base.login) && !connection_login_offers(&c->base, mechanism)))
        return true;
    stomp_suspend(c, FINDS_VHOST);
    if (connection_login_with(&c->base, mechanism, &credentials) != 0)
        stomp_reject(c,
                     mechanism == SASL_PLAIN
                         ? "a password requires TLS"
                         : "a passcode without a login is a token, which requires TLS and an OAuth issuer");
    return false;
}

/* ---- the virtual host ---- */

struct lookup {
    struct definition_req req;
    char vhost[QUEUE_NAME_MAX + 1]; /* A copy, because the request can outlive the connection. */
};

static bool is_ip_address(const char *host)
{
    int end = 0;
    (void)sscanf(host, "%*[0-9].%*[0-9].%*[0-9].%*[0-9]%n", &end);
    if (end > 0)
        return host[end] == '\0' || host[end] == ':';
    return strchr(host, ':') != strrchr(host, ':') &&
           host[strspn(host, "0123456789abcdefABCDEF:.[]")] == '\0';
}

static void note_other_vhost(void *has_others, const char *vhost)
{
    *(bool *)has_others |= strcmp(vhost, VHOST_DEFAULT) != 0;
}

/* Returns true if an unknown virtual host selects the default one, because most clients send the name of the
 * server. The node cannot know all of its names, so it guesses, but only while no other host could be meant.
 */
static bool names_server(const struct stomp_connection *c, const char *host)
{
    const char *own = c->base.listener->config->advertised.address.host;
    bool has_others = false;
    if (host[0] == '\0' || strcasecmp(host, "localhost") == 0 || strcasecmp(host, own) == 0 ||
        is_ip_address(host))
        return true;
    view_each_vhost_name(c->base.server->service, note_other_vhost, &has_others);
    if (has_others)
        return false;
    for (const char *at = own; *at != '\0';) {
        size_t size = strcspn(at, ".");
        if (size == strlen(host) && strncasecmp(at, host, size) == 0)
            return true;
        at += size + (at[size] == '.');
    }
    return strpbrk(host, ".:") != NULL && strchr(host, '/') == NULL;
}

static void on_vhost_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (r->connection == NULL) {
        request_finish(r);
        return;
    }
    struct stomp_connection *c = stomp_connection_of(r->connection);
    r->cancel = NULL;
    const char *host = container_of(req, struct lookup, req)->vhost;
    strcpy(c->vhost, status == 0 ? host : VHOST_DEFAULT);
    struct error error;
    error_copy(&error, req->error);
    if (status == ERR_UNKNOWN_VHOST && names_server(c, host))
        status = 0;
    else if (status == ERR_UNKNOWN_VHOST)
        error_set(&error, status,
                  "no virtual host '%s'; create it, or set the header host to / for the default one", host);
    stomp_resume(c, status, error.message);
}

static void cancel_lookup(struct request *r)
{
    async_cancel(&((struct lookup *)r->state)->req.async);
    request_detach(r);
}

static bool find_vhost(struct stomp_connection *c, const char *host)
{
    if (login_admit(&c->base.login) != 0)
        return stomp_reject(c, "this node requires a login; send the headers login and passcode");
    if (host != NULL && strlen(host) > QUEUE_NAME_MAX)
        return stomp_reject(c, "the header host can have at most %d bytes", QUEUE_NAME_MAX);
    stomp_suspend(c, CLAIMS_ID);
    struct lookup *l = request_state(c->suspended, sizeof *l);
    strcpy(l->vhost, host != NULL ? host : VHOST_DEFAULT);
    l->req.data = c->suspended;
    c->suspended->cancel = cancel_lookup;
    vhost_find(&c->base.session, &l->req, l->vhost, on_vhost_found);
    return false;
}

/* ---- the frame ---- */

/* Returns the highest common version, or -1. */
static int negotiate(const struct stomp_frame *f)
{
    const char *accepted = stomp_header(f, "accept-version");
    int version = STOMP_1_2;
    while (version >= 0 && strstr(accepted != NULL ? accepted : "1.0", versions[version]) == NULL)
        version--;
    return version;
}

static void respond(struct stomp_connection *c, enum stomp_version version)
{
    char heartbeats[32], id[CLIENTS_ID_SIZE];
    snprintf(heartbeats, sizeof heartbeats, "%u,%u", c->send_interval_ms, c->receive_interval_ms);
    clients_format_id(c->base.server->service, c->base.session.id, id);
    stomp_begin_frame(c, "CONNECTED");
    stomp_put(c, "version", versions[version]);
    stomp_put(c, "server", "Flotilla");
    stomp_put(c, "session", id);
    stomp_put(c, "heart-beat", heartbeats);
    stomp_end_frame(c, slice_none());
    c->version = version;
    c->base.entry.describe = stomp_describe;
    c->has_input = true;
    if (c->send_interval_ms > 0)
        on_send_timer(&c->send_timer);
    if (c->receive_interval_ms > 0)
        on_receive_timer(&c->receive_timer);
}

bool stomp_handle_connect(struct stomp_connection *c, const struct stomp_frame *f)
{
    const char *heartbeats = stomp_header(f, "heart-beat"), *client_id = stomp_header(f, "client-id");
    int version = negotiate(f);
    if (version < 0)
        return stomp_reject(c, "the supported versions are 1.0, 1.1 and 1.2");
    if (version > STOMP_1_0 && heartbeats != NULL && !parse_heartbeats(c, heartbeats))
        return stomp_reject(c, "heart-beat must be two numbers of milliseconds, such as 10000,10000");
    if (client_id != NULL)
        session_set_client_id(&c->base.session, client_id, strlen(client_id));
    if (c->stage == LOGS_IN && !log_in(c, f))
        return false;
    if (c->stage <= FINDS_VHOST)
        return find_vhost(c, stomp_header(f, "host"));
    if (c->stage == CLAIMS_ID) {
        c->destinations = destinations_open(&c->base.session, c->vhost);
        destinations_set_client_id(c->destinations, stomp_destination_req(c),
                                   client_id != NULL ? client_id : "", true, stomp_on_destination);
        return stomp_suspend(c, RESPONDS);
    }
    if (!admission_establish(&c->base))
        return false;
    respond(c, (enum stomp_version)version);
    return true;
}
