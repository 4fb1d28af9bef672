/* Implements the fixture for tests of access control. */
#include "node/app/node_internal.h"
#include "node/service/access/access_admin.h"
#include "proto/error.h"
#include "tests/unit/support/access_node.h"

#include "tests/runner/c_test.h"

enum { WAIT_MS = 20000 };

void access_node_open(struct access_node *n, uint64_t seed, void (*adjust)(struct node_config *config))
{
    static const char *const users[] = {"alice", "bob", NULL};
    local_nodes_open_with_users(&n->cluster, seed, 1, users, adjust);
    local_nodes_connect(&n->cluster, 0, &n->admin);
}

void access_node_close(struct access_node *n)
{
    client_close(&n->admin);
    local_nodes_close(&n->cluster);
}

void access_node_connect(struct access_node *n, struct client *c, const char *user)
{
    if (user != NULL)
        local_nodes_connect_as(&n->cluster, 0, c, user);
    else
        client_start(c, n->cluster.env, node_client_port(n->cluster.nodes[0]));
}

void access_node_connect_kafka(struct access_node *n, struct kafka_client *c, const char *user)
{
    kafka_client_open(c, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    if (user != NULL)
        assert_int_equal(kafka_client_login(c, user, NULL), 0);
}

struct session access_node_session(struct access_node *n, const char *user, const char *peer)
{
    struct node *node = n->cluster.nodes[0];
    struct session session;
    session_init(&session, &node->service.sessions, &node->listeners.items[0].advertised, peer);
    if (user != NULL)
        session_set_user(&session, user);
    return session;
}

/* ---- rules ---- */

struct acl alice_may(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    return (struct acl){resource, ACL_LITERAL, name, "User:alice", ACL_WILDCARD, operation, ACL_ALLOW};
}

static void on_changed(struct admin_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

static bool is_true(void *data)
{
    return *(bool *)data;
}

void access_node_add_rules(struct access_node *n, const struct acl *rules, size_t count)
{
    const struct session session = access_node_session(n, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    bool done = false;
    struct admin_req req = {.data = &done};
    admin_create_acls(&session, &req, rules, count, on_changed);
    run_until(n->cluster.env, is_true, &done, WAIT_MS);
}

void access_node_add_rule(struct access_node *n, struct acl rule)
{
    access_node_add_rules(n, &rule, 1);
}

static void on_deleted(struct admin_req *req, const struct acl *rule)
{
    (void)req;
    (void)rule;
}

void access_node_delete_rules(struct access_node *n, const struct acl *filter)
{
    static const struct acl all = {.resource = ACL_RESOURCE_ANY,
                                   .pattern = ACL_PATTERN_ANY,
                                   .operation = ACL_OPERATION_ANY,
                                   .permission = ACL_PERMISSION_ANY};
    const struct session session = access_node_session(n, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    bool done = false;
    struct admin_req req = {.data = &done};
    admin_delete_acls(&session, &req, filter != NULL ? filter : &all, on_deleted, on_changed);
    run_until(n->cluster.env, is_true, &done, WAIT_MS);
}

/* ---- groups ---- */

void access_node_commit(struct access_node *n, const char *group, const uint8_t topic_id[16])
{
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT, *offsets = &offset;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    offset.topic_id = topic_id_field(topic_id);
    request.group = (char *)(uintptr_t)group;
    request.offsets = &offsets;
    request.n_offsets = 1;
    assert_int_equal(client_call_status(&n->admin, FRAME_COMMIT_OFFSETS, &request.base), 0);
}
