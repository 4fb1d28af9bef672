/* The states of a login, the delivery of results, and the lifetime of a session; see login.h. */
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/security/roles.h"
#include "node/session/authorize.h"
#include "node/session/login/login_internal.h"
#include "node/session/login/pending_rights.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

/* Limit on a lifetime. Timers and Kafka's clients convert it to nanoseconds, which would overflow for a
 * certificate that is valid for centuries. */
#define LIFETIME_MAX_MS (UINT64_C(365) * 24 * 60 * 60 * 1000)

#define NOT_READY_REASON   "the node has not loaded the users and ACLs since it started"
#define KEY_DELETED_REASON "the access key was deleted"

static struct sessions *sessions_of(const struct login *l)
{
    return l->session->sessions;
}

static enum access_control access_control_of(const struct login *l)
{
    return sessions_of(l)->config->security.access_control;
}

static void free_exchange(struct login *l)
{
    struct login_exchange *x = l->exchange;
    if (x == NULL)
        return;
    mechanism_close(x);
    routing_wait_stop(&x->lease);
    env_timer_stop(x->sessions->env, &x->timer);
    if (x->token.size > 0)
        explicit_bzero(x->token.data, x->token.size);
    bytes_close(&x->token);
    bytes_close(&x->response);
    free(x);
    l->exchange = NULL;
}

/* ---- the lifetime of a session ---- */

static void end_session(struct login *l, enum session_end end, const char *reason)
{
    login_record_end(l, end, reason);
    login_close(l);
    l->callbacks->ended(l, reason);
}

static void on_expiry(struct env_timer *timer)
{
    end_session(container_of(timer, struct login, expiry), SESSION_EXPIRED, "the session has expired");
}

void login_revoke_certificate(struct login *l, const char *reason)
{
    end_session(l, SESSION_CERTIFICATE_REVOKED, reason);
}

/* Returns true if the user that was created in this metadata version no longer exists. */
static bool is_deleted(const struct sessions *s, const char *name, uint64_t created)
{
    const Flotilla__UserRecord *user = metadata_user(cluster_metadata(s->cluster), name);
    return user == NULL || user->created != created;
}

static bool is_key_deleted(const struct login *l)
{
    return metadata_access_key(cluster_metadata(sessions_of(l)->cluster), l->access_key_id) == NULL;
}

/* Returns the earlier of two deadlines, where 0 means none. */
static uint64_t earlier(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

static const struct acl_table *acls_of(const struct sessions *s)
{
    return metadata_acls(cluster_metadata(s->cluster));
}

static bool role_exists(const void *sessions, const char *role)
{
    return acl_table_has_role(acls_of(sessions), role);
}

static void note_denial(void *has_denial, const struct acl *rule)
{
    *(bool *)has_denial |= rule->permission == ACL_DENY;
}

/* Returns true if the session may have fewer rights with `roles` than it has now. */
static bool narrows_rights(const struct session *session, const char *roles)
{
    char name[ROLE_NAME_MAX + 1];
    bool narrows = false;
    for (const char *list = session->roles; role_list_next(&list, name);)
        narrows |= !role_list_contains(roles, name);
    for (const char *list = roles; role_list_next(&list, name);)
        if (!role_list_contains(session->roles, name))
            acl_table_each_of_role(acls_of(session->sessions), name, note_denial, &narrows);
    return narrows;
}

static void on_rights_narrowed(struct env_timer *timer)
{
    end_session(container_of(timer, struct login, expiry), SESSION_EXPIRED,
                "the new token has other roles; connect again");
}

/* Authenticates or renews the session. Returns its lifetime, or 0 if it has no limit. */
static uint64_t start_session(struct login *l, unsigned method, const char *user, uint64_t token_deadline_ms)
{
    struct sessions *s = sessions_of(l);
    uint64_t now_ms = env_now_ms(s->env), configured_ms = s->config->security.session_lifetime_ms;
    uint64_t deadline_ms = earlier(earlier(token_deadline_ms, l->certificate_deadline_ms),
                                   configured_ms != 0 ? now_ms + configured_ms : 0);
    l->method = method;
    l->deadline_ms = deadline_ms;
    session_set_user(l->session, user);
    login_record(l, method, LOGIN_SUCCESS, user, NULL);
    if (deadline_ms == 0)
        return 0;
    uint64_t lifetime_ms = earlier(deadline_ms > now_ms ? deadline_ms - now_ms : 1, LIFETIME_MAX_MS);
    if (!env_sabotaged(s->env, SABOTAGE_SESSION_NEVER_EXPIRES))
        env_timer_start(s->env, &l->expiry, lifetime_ms * NS_PER_MS, on_expiry);
    return lifetime_ms;
}

/* ---- the result of a step ---- */

static void on_result(struct env_timer *timer)
{
    struct login_exchange *x = container_of(timer, struct login_exchange, timer);
    struct login *l = x->login;
    /* The metadata may have changed since the check, and the observer does not watch this user yet. */
    if (x->is_proven && x->user_created != 0 && is_deleted(x->sessions, x->user, x->user_created)) {
        exchange_reject(x, "the user was deleted");
        return;
    }
    if (x->is_proven && x->mechanism == LOGIN_SIGNATURE && is_key_deleted(l)) {
        (void)sigv4_reject(x->claim, SIGV4_UNKNOWN_KEY, KEY_DELETED_REASON);
        exchange_reject(x, KEY_DELETED_REASON);
        return;
    }
    /* A client can learn of a new password slightly before this node has applied it. The failure delay
     * usually covers that time. */
    if (x->status == ERR_AUTHENTICATION_FAILED && mechanism_has_outdated_verifier(x)) {
        exchange_postpone(x, PASSWORD_CHANGED_REASON);
        return;
    }
    struct bytes response = x->response; /* It must outlive the exchange. */
    struct login_result result = {x->status, {(const char *)response.data, response.size}, x->is_proven, 0};
    bytes_init(&x->response);
    if (result.status != 0) {
        login_close(l);
    } else if (result.is_done) {
        bool narrows = l->is_final && narrows_rights(l->session, x->oauth.roles);
        session_set_roles(l->session, x->oauth.roles);
        result.lifetime_ms = start_session(l, x->mechanism, x->user, x->token_deadline_ms);
        /* Open subscriptions hold copies of the former roles, also on other nodes. The login still succeeds,
         * because clients retry a closed connection, but not a rejected token. */
        if (narrows)
            env_timer_start(x->sessions->env, &l->expiry, 0, on_rights_narrowed);
        l->user_created = x->user_created;
        l->claims.password_changed = x->password_changed;
        l->is_final = true;
        l->state = LOGIN_IDLE;
        free_exchange(l);
    } else {
        l->state = LOGIN_EXCHANGING;
    }
    l->callbacks->step_done(l, &result);
    bytes_close(&response);
}

/* Delivers the result no earlier than `delay_ms` after the step began. */
static void complete_step(struct login_exchange *x, int status, uint64_t delay_ms)
{
    struct env *env = x->sessions->env;
    uint64_t due_ns = x->started_ns + delay_ms * NS_PER_MS, now_ns = env_now_ns(env);
    x->status = status;
    env_timer_start(env, &x->timer, due_ns > now_ns ? due_ns - now_ns : 0, on_result);
}

void exchange_challenge(struct login_exchange *x)
{
    complete_step(x, 0, 0);
}

void exchange_accept(struct login_exchange *x)
{
    const struct login *l = x->login;
    x->is_proven = true;
    if (!user_name_is_valid(x->user))
        exchange_reject(x, "the user name is reserved or invalid");
    else if (l->is_final && strcmp(x->user, l->session->user) != 0)
        exchange_reject(x, "a re-authentication must not change the user");
    else if (!l->is_final && login_awaits_rights(l->session, x->user, x->oauth.roles))
        exchange_postpone(x, LOGIN_AWAITS_RIGHTS_REASON);
    else
        complete_step(x, 0, 0);
}

void exchange_reject(struct login_exchange *x, const char *reason)
{
    /* A name that belongs to no user may be a password that was typed into the wrong field. */
    bool is_user = x->is_proven || metadata_user(cluster_metadata(x->sessions->cluster), x->user) != NULL;
    login_record(x->login, x->mechanism, LOGIN_FAILURE, is_user ? x->user : "", reason);
    x->is_rejected = true;
    x->is_proven = false;
    bytes_clear(&x->response);
    if (x->mechanism != SASL_OAUTHBEARER) {
        complete_step(x, ERR_AUTHENTICATION_FAILED, LOGIN_FAILURE_DELAY_MS);
        return;
    }
    /* The client receives the error as a challenge, and must acknowledge it (RFC 7628, section 3.2.2). */
    static const char challenge[] = "{\"status\":\"invalid_token\"}";
    bytes_append(&x->response, challenge, strlen(challenge));
    complete_step(x, 0, LOGIN_FAILURE_DELAY_MS);
}

void exchange_postpone(struct login_exchange *x, const char *reason)
{
    login_record(x->login, x->mechanism, LOGIN_NOT_READY, "", reason);
    x->is_proven = false;
    bytes_clear(&x->response);
    complete_step(x, ERR_NOT_READY, 0);
}

/* ---- steps ---- */

static void on_ready_timeout(struct env_timer *timer)
{
    struct login_exchange *x = container_of(timer, struct login_exchange, timer);
    x->awaits_ready = false;
    exchange_postpone(x, NOT_READY_REASON);
}

static void run_step(struct login_exchange *x)
{
    struct env *env = x->sessions->env;
    x->awaits_ready = false;
    x->started_ns = env_now_ns(env);
    env_timer_stop(env, &x->timer);
    if (x->is_rejected)
        complete_step(x, ERR_AUTHENTICATION_FAILED, 0);
    else
        mechanism_step(x);
}

void login_step(struct login *l, struct sasl_text token)
{
    ASSERT(l->state == LOGIN_EXCHANGING);
    struct login_exchange *x = l->exchange;
    l->state = LOGIN_CHECKING;
    x->steps++;
    if (x->token.size > 0)
        explicit_bzero(x->token.data, x->token.size);
    bytes_clear(&x->token);
    /* One byte beyond the limit suffices for the mechanism to reject the token. */
    size_t limit = x->mechanism == SASL_OAUTHBEARER ? SASL_MESSAGE_MAX : SASL_PASSWORD_MESSAGE_MAX;
    if (token.size > 0)
        bytes_append(&x->token, token.data, token.size <= limit ? token.size : limit + 1);
    if (access_is_ready(x->sessions) || env_sabotaged(x->sessions->env, SABOTAGE_LOGIN_BEFORE_READY)) {
        run_step(x);
        return;
    }
    x->awaits_ready = true;
    env_timer_start(x->sessions->env, &x->timer, LOGIN_READY_WAIT_MS * NS_PER_MS, on_ready_timeout);
}

bool login_is_proven(const struct login *l)
{
    return l->exchange != NULL && l->exchange->is_proven;
}

/* A new password does not end a session, so that passwords can be rotated without downtime (decision 53). */
static void on_access_changed(struct access_observer *observer)
{
    struct login *l = container_of(observer, struct login, observer);
    const char *reason = l->method == LOGIN_SESSION
                             ? browser_session_revocation(sessions_of(l), l->session->user, &l->claims)
                             : NULL;
    if (reason != NULL)
        end_session(l, SESSION_COOKIE_REVOKED, reason);
    else if (l->user_created != 0 && is_deleted(sessions_of(l), l->session->user, l->user_created) &&
             !env_sabotaged(sessions_of(l)->env, SABOTAGE_DELETED_USER_SERVED))
        end_session(l, SESSION_REVOKED, "the user was deleted");
    else if (l->method == LOGIN_SIGNATURE && is_key_deleted(l))
        end_session(l, SESSION_KEY_DELETED, KEY_DELETED_REASON);
    else if (l->exchange != NULL && l->exchange->awaits_ready && access_is_ready(sessions_of(l)))
        run_step(l->exchange);
}

/* ---- starting an exchange ---- */

static bool is_offered(const struct login *l, enum sasl_mechanism mechanism)
{
    if (access_control_of(l) == ACCESS_OFF || mechanism == SASL_MECHANISMS)
        return false;
    if (mechanism == SASL_OAUTHBEARER)
        return sessions_of(l)->oauth != NULL && (l->is_encrypted || l->is_loopback);
    return mechanism != SASL_PLAIN || l->is_encrypted;
}

unsigned login_mechanisms(const struct login *l, const char *names[SASL_MECHANISMS])
{
    unsigned count = 0;
    for (enum sasl_mechanism mechanism = 0; mechanism < SASL_MECHANISMS; mechanism++)
        if (is_offered(l, mechanism))
            names[count++] = sasl_mechanism_name(mechanism);
    return count;
}

static int reject_begin(struct login *l, enum sasl_mechanism mechanism, int error, const char *reason)
{
    login_record(l, mechanism, LOGIN_FAILURE, l->session->is_authenticated ? l->session->user : "", reason);
    login_close(l);
    return error;
}

static void open_exchange(struct login *l, unsigned mechanism)
{
    struct login_exchange *x = l->exchange = memory_zalloc(sizeof(*x));
    x->login = l;
    x->sessions = sessions_of(l);
    x->mechanism = mechanism;
    x->oauth.role_filter = (struct role_filter){role_exists, x->sessions};
    list_init(&x->password_node);
    l->state = LOGIN_EXCHANGING;
    if (!l->is_final)
        access_add_observer(x->sessions, &l->observer);
}

int login_begin(struct login *l, struct sasl_text name)
{
    enum sasl_mechanism mechanism = sasl_mechanism_find(name);
    if (access_control_of(l) == ACCESS_OFF)
        return ERR_SECURITY_DISABLED;
    if (!is_offered(l, mechanism))
        return reject_begin(l, mechanism, ERR_UNSUPPORTED_MECHANISM,
                            "the mechanism is unknown, requires TLS or is not configured");
    if (l->state != LOGIN_IDLE)
        return reject_begin(l, mechanism, ERR_PROTOCOL, "another exchange has not finished");
    if (l->is_final && !l->session->is_authenticated)
        return reject_begin(l, mechanism, ERR_PROTOCOL, "a login must precede all other requests");
    if (l->is_final && l->method != mechanism)
        return reject_begin(l, mechanism, ERR_PROTOCOL, "a re-authentication must not change the method");
    open_exchange(l, mechanism);
    return 0;
}

const char *login_claimed_user(const struct sessions *s, const struct sigv4_claim *claim)
{
    const struct user_key *found =
        access_is_ready(s) ? metadata_access_key(cluster_metadata(s->cluster), claim->key_id) : NULL;
    return found != NULL ? found->user->name : NULL;
}

void login_with_signature(struct login *l, struct sigv4_claim *claim)
{
    struct sessions *s = sessions_of(l);
    ASSERT(l->state == LOGIN_IDLE && !l->is_final && access_control_of(l) != ACCESS_OFF);
    /* The SDKs sign every request. A client that relies on its certificate, or on permissive access control,
     * signs with a placeholder. */
    if (claim->key_id[0] == '\0' && !login_is_required(l))
        return;
    strcpy(l->access_key_id, claim->key_id);
    const Flotilla__UserRecord *user = access_is_ready(s) ? signature_check(s, claim) : NULL;
    if (user != NULL) {
        (void)start_session(l, LOGIN_SIGNATURE, user->name, 0);
        l->is_final = true;
        access_add_observer(s, &l->observer);
        return;
    }
    /* Only a login that must wait, for the metadata or for the failure delay, needs an exchange. */
    open_exchange(l, LOGIN_SIGNATURE);
    l->exchange->claim = claim;
    login_step(l, (struct sasl_text){NULL, 0});
}

/* Opens an exchange whose only step needs no token. */
static struct login_exchange *open_check(struct login *l, unsigned method)
{
    ASSERT(l->state == LOGIN_IDLE && !l->is_final);
    open_exchange(l, method);
    l->state = LOGIN_CHECKING;
    l->exchange->started_ns = env_now_ns(sessions_of(l)->env);
    return l->exchange;
}

static void accept_cookie(struct login *l, const struct session_token *token, uint64_t lifetime_ms)
{
    l->claims = token->claims;
    session_set_roles(l->session,
                      sessions_of(l)->config->security.oauth_roles_claim[0] != '\0' ? token->roles : "");
    (void)start_session(l, LOGIN_SESSION, token->user, env_now_ms(sessions_of(l)->env) + lifetime_ms);
    l->is_final = true;
}

static void reject_cookie(struct login_exchange *x, const struct session_token *token,
                          struct session_verdict verdict)
{
    x->is_proven = verdict.is_signed; /* The failure is then recorded with the user's name. */
    if (verdict.is_signed)
        strcpy(x->user, token->user);
    (verdict.status == ERR_NOT_READY ? exchange_postpone : exchange_reject)(x, verdict.reason);
}

static void on_lease_timeout(struct env_timer *timer)
{
    struct login_exchange *x = container_of(timer, struct login_exchange, timer);
    routing_wait_stop(&x->lease);
    exchange_postpone(x, "the node cannot reach a majority, so the session may have ended");
}

static void on_leased(struct routing_wait *wait)
{
    struct login_exchange *x = container_of(wait, struct login_exchange, lease);
    struct login *l = x->login;
    struct session_token token;
    const struct session_verdict verdict =
        browser_session_check(l, (struct sasl_text){(const char *)x->token.data, x->token.size}, &token);
    env_timer_stop(x->sessions->env, &x->timer);
    if (verdict.status != 0) {
        reject_cookie(x, &token, verdict);
        return;
    }
    accept_cookie(l, &token, verdict.lifetime_ms);
    l->state = LOGIN_IDLE;
    free_exchange(l);
    l->callbacks->step_done(l, &(struct login_result){.is_done = true});
}

/* A logout completes only when each node has applied it or has lost its routing lease. */
int login_with_session(struct login *l, struct sasl_text text)
{
    enum { LEASE_WAIT_MS = 2000 };
    struct sessions *s = sessions_of(l);
    struct session_token token;
    const struct session_verdict verdict = browser_session_check(l, text, &token);
    if (verdict.status == 0 && cluster_may_route(s->cluster)) {
        accept_cookie(l, &token, verdict.lifetime_ms);
        access_add_observer(s, &l->observer);
        return 0;
    }
    struct login_exchange *x = open_check(l, LOGIN_SESSION);
    if (verdict.status != 0) {
        reject_cookie(x, &token, verdict);
        return verdict.status;
    }
    bytes_append(&x->token, text.data, text.size);
    env_timer_start(s->env, &x->timer, LEASE_WAIT_MS * NS_PER_MS, on_lease_timeout);
    cluster_await_routing(s->cluster, &x->lease, on_leased);
    return ERR_NOT_READY;
}

void login_with_grant(struct login *l, const struct oidc_grant *grant)
{
    mechanism_redeem(open_check(l, LOGIN_OIDC), grant);
}

/* ---- sessions ---- */

void login_init(struct login *l, struct session *session, const struct login_callbacks *callbacks)
{
    *l = (struct login){.session = session, .callbacks = callbacks, .observer.changed = on_access_changed};
    list_init(&l->observer.node);
}

void login_close(struct login *l)
{
    free_exchange(l);
    env_timer_stop(sessions_of(l)->env, &l->expiry);
    access_remove_observer(&l->observer);
    l->is_final = false; /* Makes login_admit check the state. */
    l->state = LOGIN_CLOSED;
}

static int log_in_with_certificate(struct login *l, const char *user)
{
    const struct sessions *s = sessions_of(l);
    /* Until the ACLs are loaded, the authorizer denies every request, and clients do not retry a denial. A
     * super user needs no ACLs, and can therefore examine a node that cannot reach a majority. */
    if (authorize_is_enforced(s) && !access_is_ready(s) && !authorize_is_super_user(s, user)) {
        login_record(l, LOGIN_CERTIFICATE, LOGIN_NOT_READY, user, NOT_READY_REASON);
        login_close(l);
        return ERR_NOT_READY;
    }
    (void)start_session(l, LOGIN_CERTIFICATE, user, 0);
    return 0;
}

int login_set_channel(struct login *l, const struct login_channel *channel)
{
    struct env *env = sessions_of(l)->env;
    l->is_encrypted = channel->is_encrypted;
    l->is_loopback = channel->is_loopback;
    l->is_per_request = channel->is_per_request;
    if (channel->certificate_expiry_ms == 0 || access_control_of(l) == ACCESS_OFF)
        return 0;
    /* The certificate may have expired since the handshake. */
    int64_t remaining_ms = channel->certificate_expiry_ms - env_wall_ms(env);
    l->certificate_deadline_ms = env_now_ms(env) + (remaining_ms > 0 ? (uint64_t)remaining_ms : 1);
    if (remaining_ms > 0 && user_name_is_valid(channel->certificate_name))
        return log_in_with_certificate(l, channel->certificate_name);
    l->has_unusable_certificate = true; /* This is no failure yet, because the client may use SASL. */
    return 0;
}

bool login_is_required(const struct login *l)
{
    return authorize_is_enforced(sessions_of(l)) && !l->session->is_authenticated;
}

int login_admit_first(struct login *l)
{
    if (l->state != LOGIN_IDLE)
        return ERR_LOGIN_REQUIRED;
    /* This check comes late, because an operator may have both a certificate and a password. */
    if (l->session->is_authenticated &&
        login_awaits_rights(l->session, l->session->user, l->session->roles)) {
        login_record(l, LOGIN_CERTIFICATE, LOGIN_NOT_READY, l->session->user, LOGIN_AWAITS_RIGHTS_REASON);
        return ERR_NOT_READY;
    }
    if (l->has_unusable_certificate)
        login_record(l, LOGIN_CERTIFICATE, LOGIN_FAILURE, "",
                     "the certificate has expired, or the name that tls-client-user selects is missing, "
                     "reserved or invalid");
    l->has_unusable_certificate = false;
    l->is_final = !login_is_required(l);
    return l->is_final ? 0 : ERR_LOGIN_REQUIRED;
}
