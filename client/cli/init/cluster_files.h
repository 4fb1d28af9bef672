/* Writes the keys and the configuration of a secure cluster, for `flotilla init` and `flotilla local start`.
 *
 * A struct cluster_plan describes the nodes. The result is one directory:
 *
 *   DIR/ca/       ca.crt, ca.key, ca.crl, ...         stays with the operator
 *   DIR/admin/    ca.crt, password, context.json      the administrator's credentials
 *   DIR/node-N/   flotilla.yaml, node.crt, node.key, ca.crt, ca.crl, secrets.key, initial-users
 *
 * With a peer secret, one DIR/node/ serves all nodes and also holds peer.secret.
 *
 * Invariants: no existing file is changed; a node's directory holds neither the CA's key nor a password; and
 * the paths in a node's configuration are relative, so its directory can be copied anywhere. */
#ifndef CLI_INIT_CLUSTER_FILES_H
#define CLI_INIT_CLUSTER_FILES_H

#include "client/cli/base/cli.h"
#include "client/cli/init/files.h"
#include "client/cli/util/port_options.h"

struct archive_config;

#define CLUSTER_ADMIN_USER "admin"
#define SECRETS_KEY_FILE   "secrets.key"

enum { PLAN_NODES_MAX = 7 };

struct planned_node {
    unsigned id;
    const char *host;
    uint16_t peer_port;
    uint16_t ports[PROTOCOLS_MAX]; /* For each of built_protocols. 0 leaves an optional protocol off. */
};

struct cluster_plan {
    const char *directory; /* For a new cluster, it must not exist, or be empty. */
    const char *cluster_id;
    const char *data_dir; /* As written to the configuration, or NULL for "data" next to it. */
    const char *crl_url;  /* As in struct certificate_request, or NULL for the nodes' HTTP listeners. */
    struct planned_node nodes[PLAN_NODES_MAX];
    unsigned count;
    struct cli_list names; /* Further hosts for the certificates: "HOST" for all nodes, "ID=HOST" for one. */
    bool has_peer_secret;  /* If true, the shared configuration has the ports of the first node. */
    /* The key to copy. Without one, a new cluster gets a new key, and a further node gets none. */
    const char *secrets_key_file;
    const struct archive_config *archive; /* The settings to write, where they are set. May be NULL. */
    /* These fields are only for cluster_files_add_node. */
    const char *join;             /* The value of the setting. */
    const char *authority;        /* The CA's directory, or NULL for DIR/ca. */
    const char *peer_secret_file; /* The file to copy if `has_peer_secret`. */
};

bool cluster_files_write(const struct cluster_plan *plan, struct error *error);
/* Adds DIR/node-N/ for the plan's only node, which joins the cluster of an existing directory. */
bool cluster_files_add_node(const struct cluster_plan *plan, struct error *error);
/* Creates a file with a new key for the secrets or for an archive. */
bool cluster_files_write_key(const char *path, struct error *error);
/* Writes the path of a node's directory to `out` and returns `out`. */
const char *cluster_files_node_directory(const struct cluster_plan *plan, const struct planned_node *node,
                                         char out[INIT_PATH_SIZE]);

#endif
