/* A test fixture: one node that enforces access control, with the users "alice" and "bob", who have no rights
 * at first. */
#ifndef UNIT_SUPPORT_ACCESS_NODE_H
#define UNIT_SUPPORT_ACCESS_NODE_H

#include "node/session/session.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

struct access_node {
    struct local_nodes cluster;
    struct client admin; /* Logged in as the super user. */
};

/* Starts the node, which is simulated unless `seed` is 0. `adjust` may be NULL. */
void access_node_open(struct access_node *n, uint64_t seed, void (*adjust)(struct node_config *config));
void access_node_close(struct access_node *n);

/* Connect to the node and log in. A NULL `user` skips the login. */
void access_node_connect(struct access_node *n, struct client *c, const char *user);
void access_node_connect_kafka(struct access_node *n, struct kafka_client *c, const char *user);
/* Returns a session for direct calls to the service, from the address `peer`. `user` may be NULL. */
struct session access_node_session(struct access_node *n, const char *user, const char *peer);

/* Returns a rule that allows alice the operation on one resource, from any host. */
struct acl alice_may(enum acl_operation operation, enum acl_resource resource, const char *name);
/* These three return once the node has applied the change. */
void access_node_add_rules(struct access_node *n, const struct acl *rules, size_t count);
void access_node_add_rule(struct access_node *n, struct acl rule);
/* Deletes the rules that `filter` selects, or all rules if it is NULL. */
void access_node_delete_rules(struct access_node *n, const struct acl *filter);

/* Commits an offset for partition 0 as the super user, which creates the group. */
void access_node_commit(struct access_node *n, const char *group, const uint8_t topic_id[16]);

#endif
