/* Simulated nodes have no HTTP listeners, so these sessions call the service directly. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/browser_sessions.h"
#include "node/session/login/login_internal.h"
#include "proto/util/memory.h"
#include "tests/sim/security/cookies.h"
#include <stdlib.h>

enum { STEPS_PER_CHANGE = 11 }; /* A prime, so that the changes go to all nodes. */

struct visit {
    struct cookies *cookies;
    struct session session;
    struct login login;
    struct browser_logout logout;
    char token[SESSION_TOKEN_SIZE];
};

static void start_session(struct cookies *c, struct visit *v, const struct metadata *m, const char *name)
{
    const Flotilla__UserRecord *user = metadata_user(m, name);
    uint64_t lifetime_ms;
    /* The floor that replaces old logouts may end a session that an outdated node starts. */
    if (user == NULL || metadata_version(m) < c->last_logout_version)
        return;
    session_set_user(&v->session, user->name);
    v->login.method = SASL_PLAIN; /* This saves the hash of a password. */
    v->login.claims.password_changed = user->password_changed;
    (void)browser_session_start(&v->login, c->token, &lifetime_ms);
}

static void on_logged_out(struct browser_logout *logout, int status)
{
    struct visit *v = container_of(logout, struct visit, logout);
    struct cookies *c = v->cookies;
    if (status == 0 && c->logout_version == 0 && strcmp(c->token, v->token) == 0)
        c->last_logout_version = c->logout_version =
            metadata_version(cluster_metadata(v->session.service->cluster));
    free(v);
}

/* Returns true if the callback has taken over `v`. */
static bool log_out(struct cookies *c, struct visit *v, const struct session_token *token)
{
    c->logout_was_requested = true;
    strcpy(v->token, c->token);
    session_set_user(&v->session, token->user);
    v->login.claims = token->claims;
    v->logout.cb = on_logged_out;
    return browser_session_end(&v->login, &v->logout) == 0;
}

static void check(const struct cookies *c, const struct access_history *h, const struct sim_node *n,
                  struct session_verdict verdict)
{
    bool is_logged_out = verdict.reason != NULL && strstr(verdict.reason, "logged out") != NULL;
    if (verdict.status == 0 && c->logout_version != 0 &&
        metadata_version(cluster_metadata(n->node->cluster)) >= c->logout_version)
        history_fail(h->history, "node %u has accepted a cookie after its logout", n->id);
    /* The floor of a recovery ends all sessions. */
    if (is_logged_out && !c->logout_was_requested &&
        metadata_browser_sessions(cluster_metadata(n->node->cluster))->floor == 0)
        history_fail(h->history, "node %u has ended a session without a logout", n->id);
    if (verdict.status == 0 || is_logged_out)
        counters_add(h->history->counters, is_logged_out ? "cookies_logged_out" : "cookies_accepted", 1);
}

void cookies_step(struct cookies *c, const struct access_history *h, const char *user)
{
    static const struct endpoint listener = {.name = "http", .protocol = PROTOCOL_HTTP};
    const struct sim_node *n = cluster_draw_core(&h->cluster->nodes[++c->steps % h->cluster->count]);
    if (!cluster_node_is_up(n) || n->node->service.draining || !access_is_ready(&n->node->service.sessions))
        return;
    struct visit *v = memory_zalloc(sizeof(*v));
    v->cookies = c;
    session_init(&v->session, &n->node->service.sessions, &listener, "10.0.0.1:1");
    v->login = (struct login){.session = &v->session, .is_encrypted = true};
    if (c->token[0] == '\0') {
        start_session(c, v, cluster_metadata(n->node->cluster), user);
    } else {
        struct session_token token;
        check(c, h, n,
              browser_session_check(&v->login, (struct sasl_text){c->token, strlen(c->token)}, &token));
        if (c->steps % STEPS_PER_CHANGE == 0 && c->logout_version != 0)
            *c = (struct cookies){.steps = c->steps, .last_logout_version = c->logout_version};
        else if (c->steps % STEPS_PER_CHANGE == 0 && log_out(c, v, &token))
            return;
    }
    free(v);
}
