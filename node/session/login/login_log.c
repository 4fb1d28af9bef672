/* The node-wide state of logins, and their metrics, audit events and log lines. */
#include "node/session/login/login_internal.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

static const char *method_name(unsigned method)
{
    if (method < SASL_MECHANISMS)
        return sasl_mechanism_name(method);
    if (method == LOGIN_SIGNATURE)
        return "access-key";
    if (method == LOGIN_SESSION)
        return "cookie";
    if (method == LOGIN_OIDC)
        return "oidc";
    return method == LOGIN_CERTIFICATE ? "certificate" : "unknown";
}

void logins_open(struct sessions *s)
{
    static const char *const outcomes[LOGIN_OUTCOMES] = {"success", "failure", "not_ready"};
    static const char *const ends[SESSION_ENDS] = {
        "reason=\"expired\"", "reason=\"user_deleted\"", "reason=\"certificate_revoked\"",
        "reason=\"access_key_deleted\"", "reason=\"cookie_revoked\""};
    struct logins *logins = s->logins = memory_zalloc(sizeof(*logins));
    list_init(&logins->password_queue);
    list_init(&logins->conversions);
    metrics_add_counter(s->metrics, &logins->password_hashes_metric, "flotilla_password_hashes_total",
                        "Passwords that were hashed for a login with PLAIN or over HTTP.", "",
                        &logins->password_hashes);
    for (unsigned method = 0; method < LOGIN_METHODS; method++) {
        for (unsigned outcome = 0; outcome < LOGIN_OUTCOMES; outcome++) {
            char labels[64];
            snprintf(labels, sizeof(labels), "method=\"%s\",result=\"%s\"", method_name(method),
                     outcomes[outcome]);
            metrics_add_counter(s->metrics, &logins->outcome_metrics[method][outcome],
                                "flotilla_logins_total",
                                "Logins and re-authentications of clients, by method and result.", labels,
                                &logins->outcomes[method][outcome]);
        }
    }
    for (unsigned end = 0; end < SESSION_ENDS; end++)
        metrics_add_counter(
            s->metrics, &logins->end_metrics[end], "flotilla_sessions_ended_total",
            "Connections closed because their session expired, their user or access key was deleted or "
            "their certificate or session cookie was revoked.",
            ends[end], &logins->ends[end]);
}

void logins_close(struct sessions *s)
{
    struct logins *logins = s->logins;
    mechanism_stop_jobs(logins);
    metrics_remove(&logins->password_hashes_metric);
    for (unsigned method = 0; method < LOGIN_METHODS; method++)
        for (unsigned outcome = 0; outcome < LOGIN_OUTCOMES; outcome++)
            metrics_remove(&logins->outcome_metrics[method][outcome]);
    for (unsigned end = 0; end < SESSION_ENDS; end++)
        metrics_remove(&logins->end_metrics[end]);
    bytes_close(&logins->recent_logouts);
    free(logins);
    s->logins = NULL;
}

/* Returns true if the audit log has a recent success of the same user, method, key, address and listener. */
static bool repeats_audited_login(const struct login *l, const char *method)
{
    const struct session *session = l->session;
    struct env *env = session->sessions->env;
    struct recent_logins *audited = &session->sessions->logins->audited;
    char host[SESSION_PEER_SIZE];
    session_peer_host(session, host);
    const struct sasl_text texts[] = {{session->user, strlen(session->user)},
                                      {method, strlen(method)},
                                      {l->access_key_id, strlen(l->access_key_id)},
                                      {host, strlen(host)},
                                      {session->listener, strlen(session->listener)}};
    return !recent_logins_add(audited, env,
                              recent_logins_hash(audited, env, texts, sizeof(texts) / sizeof(texts[0])));
}

void login_record(const struct login *l, unsigned method, enum login_outcome outcome, const char *user,
                  const char *reason)
{
    const struct session *session = l->session;
    struct sessions *s = session->sessions;
    char quoted[2 * SASL_NAME_SIZE];
    s->logins->outcomes[method][outcome]++;
    if (outcome == LOGIN_SUCCESS && l->is_per_request && repeats_audited_login(l, method_name(method)))
        return;
    /* The key's id lets an operator see whether a key is still in use. */
    char detail[AUDITED_DETAIL_SIZE];
    snprintf(detail, sizeof(detail), "%s%s%s", l->access_key_id, reason != NULL ? ": " : "",
             reason != NULL ? reason : "");
    access_audit(session,
                 (struct audit_event){
                     .kind = AUDIT_LOGIN,
                     .user = user,
                     .operation = method_name(method),
                     .allowed = outcome == LOGIN_SUCCESS,
                     .detail = method == LOGIN_SIGNATURE && l->access_key_id[0] != '\0' ? detail : reason});
    if (outcome == LOGIN_FAILURE)
        LOG_LIMITED(&s->logins->failure_log, env_now_ms(s->env), session->peer, s->logger, LOG_WARN,
                    "a login failed", "peer=%s listener=%s method=%s user=%s reason=\"%s\"", session->peer,
                    session->listener, method_name(method), logger_quote(quoted, sizeof(quoted), user),
                    reason);
    else if (outcome == LOGIN_NOT_READY)
        LOG_LIMITED(&s->logins->failure_log, env_now_ms(s->env), session->peer, s->logger, LOG_INFO,
                    "a client must repeat its login", "peer=%s listener=%s method=%s reason=\"%s\"",
                    session->peer, session->listener, method_name(method), reason);
}

void login_record_end(const struct login *l, enum session_end end, const char *reason)
{
    l->session->sessions->logins->ends[end]++;
    access_audit(l->session,
                 (struct audit_event){.kind = AUDIT_LOGIN, .operation = "end-session", .detail = reason});
}
