/* Starts, checks and ends browser sessions; see browser_session.h. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/browser_sessions.h"
#include "node/cluster/session_key.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/security/user_tag.h"
#include "node/session/host_limits.h"
#include "node/session/login/login_internal.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

enum { LOGOUT_TIMEOUT_MS = 5000 };

uint64_t browser_session_realm(const struct sessions *s)
{
    return access_is_ready(s) ? metadata_browser_sessions(cluster_metadata(s->cluster))->realm : 0;
}

bool browser_session_is_used(const struct login *l)
{
    return l->method == LOGIN_SESSION;
}

static void audit_session(const struct login *l, const char *operation, uint64_t id, int status)
{
    char name[17];
    snprintf(name, sizeof(name), "%016" PRIx64, id);
    access_audit(l->session, (struct audit_event){.kind = AUDIT_LOGIN,
                                                  .operation = operation,
                                                  .resource = "session",
                                                  .name = name,
                                                  .allowed = status == 0,
                                                  .detail = status != 0 ? error_text(status) : NULL});
}

int browser_session_start(const struct login *l, char token[SESSION_TOKEN_SIZE], uint64_t *lifetime_ms)
{
    const struct sessions *s = l->session->sessions;
    uint64_t now_ms = env_now_ms(s->env);
    if (s->config->security.access_control == ACCESS_OFF)
        return ERR_SECURITY_DISABLED;
    if (!l->session->is_authenticated || (l->deadline_ms != 0 && l->deadline_ms <= now_ms) ||
        (l->method != SASL_PLAIN && l->method != SASL_OAUTHBEARER && l->method != LOGIN_OIDC))
        return ERR_LOGIN_REQUIRED;
    *lifetime_ms =
        min_u64(BROWSER_SESSION_MAX_MS, l->deadline_ms != 0 ? l->deadline_ms - now_ms : UINT64_MAX);
    struct session_claims claims = {.version = metadata_version(cluster_metadata(s->cluster)),
                                    .password_changed = l->claims.password_changed,
                                    .started_ms = cluster_time_ms(s->cluster)};
    claims.expires_ms = claims.started_ms + (int64_t)*lifetime_ms;
    env_random_bytes(s->env, &claims.id, sizeof(claims.id));
    cluster_sign_session(s->cluster, &claims, l->session->user, l->session->roles, token);
    audit_session(l, "start-session", claims.id, 0);
    return 0;
}

/* ---- checking a token ---- */

const char *browser_session_revocation(const struct sessions *s, const char *name,
                                       const struct session_claims *claims)
{
    const struct metadata *m = cluster_metadata(s->cluster);
    const Flotilla__UserRecord *user = metadata_user(m, name);
    if (claims->password_changed == 0 && s->oauth == NULL)
        return "the session was started with a token, and oauth-issuer is no longer set";
    if (claims->password_changed != 0 && user == NULL)
        return "the user was deleted";
    if (claims->password_changed != 0 && user->password_changed != claims->password_changed)
        return "the password has changed";
    if (browser_session_is_logged_out(metadata_browser_sessions(m), user_tag(name), claims->id,
                                      claims->version) &&
        !env_sabotaged(s->env, SABOTAGE_LOGOUT_IGNORED))
        return "the session was logged out";
    return NULL;
}

/* Returns the time that is left of a session, also under a session-lifetime that was lowered meanwhile. */
static int64_t remaining_ms(const struct sessions *s, const struct session_claims *claims, int64_t now_ms)
{
    uint64_t configured_ms = s->config->security.session_lifetime_ms;
    int64_t limit_ms =
        (int64_t)min_u64(BROWSER_SESSION_MAX_MS, configured_ms != 0 ? configured_ms : UINT64_MAX);
    if (claims->expires_ms <= now_ms || claims->started_ms <= now_ms - limit_ms)
        return 0;
    return min_i64(claims->expires_ms, min_i64(claims->started_ms, now_ms) + limit_ms) - now_ms;
}

static struct session_verdict reject(const char *reason, bool is_signed)
{
    return (struct session_verdict){ERR_AUTHENTICATION_FAILED, reason, is_signed, 0};
}

struct session_verdict browser_session_check(const struct login *l, struct sasl_text text,
                                             struct session_token *token)
{
    static const struct session_verdict behind = {ERR_NOT_READY,
                                                  "the node's metadata is older than the session", false, 0};
    const struct sessions *s = l->session->sessions;
    const struct metadata *m = cluster_metadata(s->cluster);
    const struct session_claims *claims = &token->claims;
    if (!session_token_parse(token, text.data, text.size))
        return reject("the session cookie is malformed", false);
    int64_t now_ms = cluster_time_ms(s->cluster), left_ms = remaining_ms(s, claims, now_ms);
    /* The key or the password may be in a change that this node has not applied yet. */
    bool is_behind = left_ms > 0 && claims->version > metadata_version(m);
    const struct session_key *key = metadata_session_key(m, claims->key_id, now_ms - BROWSER_SESSION_MAX_MS);
    if (key == NULL)
        return is_behind ? behind
                         : reject("the key of the session cookie is unknown or no longer valid", false);
    if (!session_token_verify(token, key->public_key) || !user_name_is_valid(token->user))
        return reject("the signature of the session cookie is not valid", false);
    if (left_ms == 0)
        return reject("the session has expired", true);
    if (!l->is_encrypted && !(l->is_loopback && claims->password_changed == 0))
        return reject("the session's credential would require TLS", true);
    if (claims->password_changed > metadata_version(m))
        return behind;
    const char *reason = browser_session_revocation(s, token->user, claims);
    return reason != NULL ? reject(reason, true) : (struct session_verdict){0, NULL, true, (uint64_t)left_ms};
}

/* ---- logouts ---- */

struct recent_logout {
    uint64_t user_tag, account_tag, expiry_ms;
};

/* The users of a scope have one share, because a delegate can create any number of them. */
static bool add_logout(struct bytes *recent, const struct session *session)
{
    struct env *env = session->sessions->env;
    const uint64_t now_ms = env_now_ms(env);
    const struct recent_logout added = {user_tag(session->user), user_tag(session->account),
                                        now_ms + LOGOUT_WINDOW_MS};
    struct recent_logout *items = (void *)recent->data;
    uint64_t count = 0, of_user = 0, of_account = 0;
    for (size_t i = 0; i < recent->size / sizeof added; i++) {
        if (items[i].expiry_ms <= now_ms)
            continue;
        of_user += items[i].user_tag == added.user_tag;
        of_account += items[i].account_tag == added.account_tag;
        items[count++] = items[i];
    }
    recent->size = count * sizeof added;
    if (!limit_admits(env, LIMIT_USER_LOGOUTS, of_user + 1) || !limit_admits(env, LIMIT_LOGOUTS, count + 1))
        return false;
    if (of_account >=
        fair_share(limit_value(env, LIMIT_LOGOUTS), count - of_account, session_is_admin(session))) {
        limit_reached(env, LIMIT_LOGOUTS);
        limit_share_reached(env, LIMIT_LOGOUTS, session->account);
        return false;
    }
    bytes_append(recent, &added, sizeof added);
    return true;
}

static bool admit_logout(const struct session *session)
{
    struct host_limits *host = host_limits_of(session->sessions->config);
    if (host == NULL)
        return add_logout(&session->sessions->logins->recent_logouts, session);
    bool is_added = add_logout(host_limits_lock_logouts(host), session);
    host_limits_unlock_logouts(host);
    return is_added;
}

static void on_logged_out(struct cluster_op *op)
{
    struct browser_logout *logout = container_of(op, struct browser_logout, op);
    audit_session(logout->login, "log-out", logout->login->claims.id, op->status);
    async_complete(&logout->async, op->status);
}

ASYNC_DEFINE_DELIVER(deliver, struct browser_logout)

static const struct async_type logout_type = {.deliver = deliver};

int browser_session_end(const struct login *l, struct browser_logout *logout)
{
    const struct sessions *s = l->session->sessions;
    Flotilla__LogoutRecord record = FLOTILLA__LOGOUT_RECORD__INIT;
    record.user_tag = user_tag(l->session->user);
    record.id = l->claims.id;
    record.version = l->claims.version;
    if (!admit_logout(l->session)) {
        audit_session(l, "log-out", record.id, ERR_OVERLOADED);
        return ERR_OVERLOADED;
    }
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT;
    change.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_LOG_OUT;
    change.log_out = &record;
    logout->op = (struct cluster_op){0};
    logout->login = l;
    async_begin(&logout->async, &logout_type, s->env);
    logout->op.timeout_ms = LOGOUT_TIMEOUT_MS;
    cluster_submit(s->cluster, &logout->op, &change, on_logged_out);
    async_submitted(&logout->async);
    return 0;
}
