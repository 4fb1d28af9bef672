/* Simulated nodes have no HTTP listeners, so these logins call the service directly. */
#include "node/cluster/cluster.h"
#include "node/security/sigv4.h"
#include "node/session/login/login.h"
#include "tests/sim/security/signatures.h"

/* Returns true if the node immediately accepts the signature as `user`. A login that waits is abandoned. */
static bool is_accepted(struct service *s, const char *user, const char *secret)
{
    static const struct endpoint listener = {.name = "sqs", .protocol = "sqs"};
    static const struct login_callbacks callbacks;
    struct sigv4_claim claim = {
        .key_id = TARGET_KEY_ID, .service = "sqs", .time_ms = cluster_time_ms(s->cluster)};
    struct session session;
    struct login login;
    sigv4_sign(&claim, secret, claim.signature);
    session_init(&session, &s->sessions, &listener, "10.0.0.1:1");
    login_init(&login, &session, &callbacks);
    login_with_signature(&login, &claim);
    bool is_user = strcmp(session.user, user) == 0;
    login_close(&login);
    return is_user;
}

void signatures_check(const struct access_history *h, const struct target *owner)
{
    CLUSTER_FOR_EACH_NODE (n, h->cluster) {
        if (!cluster_node_is_up(n) || n->node->service.draining)
            continue;
        struct service *s = &n->node->service;
        if (is_accepted(s, owner->name, "wrong"))
            history_fail(h->history, "node %u has accepted a signature with a wrong secret", n->id);
        bool accepts = is_accepted(s, owner->name, TARGET_KEY_SECRET);
        if ((accepts || access_is_ready(&s->sessions)) &&
            !target_may_have(owner, ATTRIBUTE_KEY, accepts, h->floors[n->slot]))
            history_fail(h->history, "node %u has %s access key", n->id,
                         accepts ? "accepted a deleted" : "rejected a valid");
        counters_add(h->history->counters, accepts ? "signatures_accepted" : "signatures_not_accepted", 1);
    }
}
