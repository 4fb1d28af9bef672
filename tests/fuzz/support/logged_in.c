/* Logs in each new session by wrapping session_init; see logged_in.h. */
#include "tests/fuzz/support/logged_in.h"

#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/service/access/access_admin.h"
#include "proto/util/units.h"
#include <stdlib.h>

#define USER "alice"

enum { SEED = 1, TIMEOUT_S = 10, PROPAGATION_MS = 200 };

static void (*adjust_target)(struct node_config *config);

__typeof__(session_init) __real_session_init, __wrap_session_init;

void __wrap_session_init(struct session *session, struct sessions *sessions, const struct endpoint *listener,
                         const char *peer)
{
    __real_session_init(session, sessions, listener, peer);
    session_set_user(session, USER);
}

static void enforce(struct node_config *config)
{
    config->security.access_control = ACCESS_ENFORCE;
    strcpy(config->security.super_users, LOCAL_NODES_ADMIN);
    if (adjust_target != NULL)
        adjust_target(config);
}

static void on_granted(struct admin_req *req, int status)
{
    ASSERT(status == 0);
    *(bool *)req->data = true;
}

static bool is_granted(void *data)
{
    return *(bool *)data;
}

static void grant(struct local_nodes *cluster)
{
    static const enum acl_resource types[] = {
        ACL_TOPIC, ACL_GROUP, ACL_TRANSACTIONAL_ID, ACL_QUEUE, ACL_EXCHANGE, ACL_SUBJECT, ACL_SCHEMA};
    enum { TYPES = sizeof types / sizeof *types };
    struct acl rules[1 + 2 * TYPES] = {
        {ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME, "User:" USER, ACL_WILDCARD, ACL_ALL, ACL_ALLOW}};
    size_t count = 1;
    for (size_t i = 0; i < TYPES; i++) {
        rules[count++] =
            (struct acl){types[i], ACL_LITERAL, ACL_WILDCARD, "User:" USER, ACL_WILDCARD, ACL_ALL, ACL_ALLOW};
        rules[count++] =
            (struct acl){types[i], ACL_PREFIXED, "z", "User:" USER, ACL_WILDCARD, ACL_ALL, ACL_DENY};
    }
    struct session session;
    bool is_done = false;
    struct admin_req req = {.data = &is_done};
    session_init_internal(&session, &cluster->nodes[0]->service.sessions);
    admin_create_acls(&session, &req, rules, count, on_granted);
    ASSERT(sim_run_until(cluster->sim, TIMEOUT_S * NS_PER_S, is_granted, &is_done));
    sim_run_for(cluster->sim, PROPAGATION_MS * NS_PER_MS);
}

void logged_in_nodes_open(struct local_nodes *cluster, unsigned count,
                          void (*adjust)(struct node_config *config))
{
    setenv("CMOCKA_TEST_ABORT", "1", 0);
    adjust_target = adjust;
    local_nodes_open_simulated(cluster, SEED, count, enforce);
    grant(cluster);
}
