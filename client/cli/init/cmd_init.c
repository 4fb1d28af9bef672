/* The command `flotilla init`, which creates the keys and the configuration of a secure cluster. */
#include "client/cli/base/cli.h"
#include "client/cli/init/cluster_files.h"

#include "node/config/settings.h"
#include <errno.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

_Static_assert((int)PLAN_NODES_MAX == (int)CONFIG_PEERS_MAX, "a plan holds every peer");

struct init {
    const char *peers, *cluster_id, *archive, *start_as;
    struct port_options ports;
    struct node_config config; /* Holds the values that the node's own parser has checked. */
    struct cluster_plan plan;
    struct error error;
};

static bool parse_setting(struct init *init, const char *name, const char *text)
{
    struct error error;
    return text == NULL || setting_set(settings_find(name), &init->config, text, &error) == 0 ||
           init_fail(&init->error, "--%s: %s", name, error_describe(&error));
}

/* In a list without ids, the hosts are numbered from 1, and the port is optional. A node does not accept that
 * form, because its id must not depend on the order of a list. */
static bool parse_peers(struct init *init)
{
    if (strchr(init->peers, '@') != NULL)
        return parse_setting(init, "peers", init->peers);
    char *peers;
    size_t size;
    FILE *out = open_memstream(&peers, &size);
    if (out == NULL)
        abort();
    const char *host = init->peers;
    unsigned id = 0;
    do {
        host += strspn(host, " ");
        const size_t length = strcspn(host, ",");
        const bool has_port = memchr(host, ':', length) != NULL && host[length - 1] != ']';
        fprintf(out, "%u@%.*s%s%.1s", ++id, (int)length, host, has_port ? "" : ":9292", host + length);
        host += length;
    } while (*host++ == ',');
    fclose(out);
    const bool is_valid = parse_setting(init, "peers", peers);
    free(peers);
    return is_valid;
}

/* Generates a version 4 UUID (RFC 9562), unless the cluster has an id. */
static bool complete_cluster_id(struct init *init)
{
    char *id = init->config.cluster_id;
    unsigned char bytes[16];
    if (id[0] != 0) {
        return true;
    }
    if (RAND_bytes(bytes, sizeof(bytes)) != 1) {
        return init_fail(&init->error, "cannot get random bytes");
    }
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    for (size_t i = 0; i < sizeof(bytes); i++) {
        id += sprintf(id, "%s%02x", i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "", bytes[i]);
    }
    return true;
}

/* ---- nodes that share a machine ---- */

static bool on_same_machine(const struct planned_node *a, const struct planned_node *b)
{
    return strcasecmp(a->host, b->host) == 0 || (host_is_loopback(a->host) && host_is_loopback(b->host));
}

static bool shares_machine(const struct cluster_plan *plan, const struct planned_node *node)
{
    for (const struct planned_node *n = plan->nodes; n < plan->nodes + plan->count; n++) {
        if (n != node && on_same_machine(n, node)) {
            return true;
        }
    }
    return false;
}

static bool port_is_planned(const struct cluster_plan *plan, const struct planned_node *node, uint16_t port)
{
    for (const struct planned_node *n = plan->nodes; n < plan->nodes + plan->count; n++) {
        for (unsigned i = 0; i < built_protocols.count; i++) {
            if (on_same_machine(n, node) && (port == n->peer_port || port == n->ports[i])) {
                return true;
            }
        }
    }
    return false;
}

/* Returns the lowest port from `first` on that no node uses on the machine of `node`. */
static uint16_t next_port(const struct cluster_plan *plan, const struct planned_node *node, int64_t first)
{
    uint16_t port = (uint16_t)first;
    while (port_is_planned(plan, node, port)) {
        port++;
    }
    return port;
}

static bool make_plan(struct init *init)
{
    struct cluster_plan *plan = &init->plan;
    if (init->peers == NULL) {
        return init_fail(&init->error, "--peers is required, for example --peers ten,eleven,twelve");
    }
    if (!parse_peers(init) || !parse_setting(init, "cluster-id", init->cluster_id) ||
        !parse_setting(init, "data-dir", plan->data_dir) || !parse_setting(init, "archive", init->archive) ||
        !parse_setting(init, "start-as", init->start_as) || !complete_cluster_id(init)) {
        return false;
    }
    if (init->config.archive.start_as == START_AS_STANDBY && init->archive == NULL) {
        return init_fail(&init->error, "--start-as standby needs the primary's --archive");
    }
    if (init->archive != NULL && strncmp(init->archive, "s3://", 5) != 0 &&
        strncmp(init->archive, "file:///", 8) != 0) {
        return init_fail(&init->error, "--archive must be s3://BUCKET/PREFIX or file:///DIRECTORY");
    }
    if (plan->secrets_key_file != NULL && access(plan->secrets_key_file, R_OK) != 0) {
        return init_fail(&init->error, "cannot read %.300s: %s", plan->secrets_key_file, strerror(errno));
    }
    plan->archive = &init->config.archive;
    plan->cluster_id = init->config.cluster_id;
    plan->count = init->config.peer_count;
    for (unsigned i = 0; i < plan->count; i++) {
        const struct config_peer *peer = &init->config.peers[i];
        if (host_is_wildcard(peer->host)) {
            return init_fail(&init->error,
                             "--peers: no node can connect to %s; give each host's name or address",
                             peer->host);
        }
        plan->nodes[i] = (struct planned_node){.id = peer->id, .host = peer->host, .peer_port = peer->port};
    }
    for (struct planned_node *node = plan->nodes; node < plan->nodes + plan->count; node++) {
        if (plan->data_dir != NULL && plan->data_dir[0] == '/' && shares_machine(plan, node)) {
            return init_fail(&init->error,
                             "several nodes run on %s, and they cannot share --data-dir; omit it",
                             node->host);
        }
        for (unsigned i = 0; i < built_protocols.count; i++) {
            uint16_t first = port_options_get(&init->ports, i);
            node->ports[i] = first != 0 ? next_port(plan, node, first) : 0;
        }
    }
    return true;
}

/* ---- the next steps ---- */

static void print_path(const char *before, const char *directory, const char *name)
{
    char path[INIT_PATH_SIZE];
    fputs(before, stdout);
    cli_print_shell_word(init_path(path, directory, name));
}

static void print_start_command(const struct cluster_plan *plan, const struct planned_node *node)
{
    char directory[INIT_PATH_SIZE], data[32];
    print_path("  flotillad --config ", cluster_files_node_directory(plan, node, directory), "flotilla.yaml");
    if (plan->has_peer_secret) {
        printf(" --node-id %u", node->id);
    }
    /* A shared configuration cannot hold the settings that differ between the nodes of one machine. */
    if (plan->has_peer_secret && shares_machine(plan, node)) {
        snprintf(data, sizeof(data), "data-%u", node->id);
        print_path(" --data-dir ", plan->directory, data);
        for (unsigned i = 0; i < built_protocols.count; i++) {
            if (node->ports[i] != 0) {
                printf(" --%s %u", built_protocols.items[i]->port_setting, node->ports[i]);
            }
        }
        if (host_is_loopback(node->host)) {
            printf(" --listen-host %s", node->host);
        }
    }
    printf("    # on %s\n", node->host);
}

static void print_next_steps(const struct cluster_plan *plan, bool may_be_running)
{
    printf("Created cluster %s in %s:\n\n%s"
           "  admin/    the password and the connection profile of the user " CLUSTER_ADMIN_USER "\n"
           "  ca/       the key that issues certificates; keep it off the nodes\n\n",
           plan->cluster_id, plan->directory,
           plan->has_peer_secret
               ? "  node/     the keys and configuration of all nodes; copy it to each host\n"
               : "  node-N/   the key and configuration of node N; copy it to that node's host\n");
    if (plan->archive->url[0] != 0) {
        puts("Keep a copy of a node's " SECRETS_KEY_FILE
             " at another site. No restore is possible without it.\n");
    }
    fputs(may_be_running
              ? "If this cluster is already running, do not copy flotilla.yaml or start the nodes\n"
                "with it. Follow \"Secure a running cluster\" in docs/how-to/secure-a-cluster.md.\n\n"
                "If it is new, start the nodes:\n\n"
              : "Start the nodes:\n\n",
          stdout);
    for (unsigned i = 0; i < plan->count; i++) {
        print_start_command(plan, &plan->nodes[i]);
    }
    printf("\nThen connect:\n\n");
    char *absolute = realpath(plan->directory, NULL);
    print_path("  export FLOTILLA_CONTEXT=", absolute != NULL ? absolute : plan->directory,
               "admin/context.json");
    free(absolute);
    printf("\n  flotilla cluster status\n");
}

static int create_cluster(const struct cli_command *self, struct init *init)
{
    int status = !make_plan(init)                                  ? CLI_USAGE
                 : !cluster_files_write(&init->plan, &init->error) ? CLI_FAILED
                                                                   : CLI_OK;
    if (status == CLI_OK) {
        print_next_steps(&init->plan, init->cluster_id != NULL);
    } else {
        cli_error(self, "%s", init->error.message);
    }
    return status;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct init init = {.ports = {.min = 1, .max = 65000}, .plan.directory = "flotilla-cluster"};
    const struct cli_option options[] = {
        {"peers", 0, CLI_TEXT, &init.peers, "HOST,...",
         "all nodes (required), each as ID@HOST:PORT to choose ids and peer ports; further nodes on a host "
         "get the next client ports",
         0, 0},
        {"dir", 'd', CLI_TEXT, &init.plan.directory, "DIR", "the directory to create", 0, 0},
        {"san", 0, CLI_LIST, &init.plan.names, "[ID=]HOST",
         "another name or address at which clients reach all nodes, or node ID; repeatable", 0, 0},
        {"peer-secret", 0, CLI_FLAG, &init.plan.has_peer_secret, NULL,
         "secure the peer port with a shared secret, and write one directory for all nodes", 0, 0},
        {"cluster-id", 0, CLI_TEXT, &init.cluster_id, "ID",
         "the id of an existing cluster (default: a random UUID)", 0, 0},
        {"data-dir", 0, CLI_TEXT, &init.plan.data_dir, "DIR",
         "the nodes' data directory (default: data, next to the configuration file)", 0, 0},
        {"archive", 0, CLI_TEXT, &init.archive, "URL",
         "back up continuously to s3://BUCKET/PREFIX or file:///DIRECTORY", 0, 0},
        {"start-as", 0, CLI_TEXT, &init.start_as, "ROLE",
         "standby, or restore to accept no writes before a restore", 0, 0},
        {"archive-key-file", 0, CLI_TEXT, &init.plan.secrets_key_file, "FILE",
         "the " SECRETS_KEY_FILE " of the cluster to restore or follow (default: a new key)", 0, 0},
        {"crl-url", 0, CLI_TEXT, &init.plan.crl_url, "URL",
         "where the revocation list is published (default: on the nodes' HTTP port)", 0, 0},
    };
    char **rest = NULL;
    int status = port_options_parse(&init.ports, self, options, CLI_COUNT(options), argc, argv, &rest, 0);
    if (status == CLI_OK) {
        status = create_cluster(self, &init);
    }
    cli_list_free(&init.plan.names);
    return status;
}

const struct cli_command init_commands[] = {
    {
        .name = "init",
        .arguments = "",
        .summary = "Create the keys and configuration of a secure cluster",
        .common = "peers dir data-dir san archive",
        .examples = "  flotilla init --peers ten,eleven,twelve\n"
                    "  flotilla init --peers 1@10.0.0.1:9292 --san flotilla.example.org --data-dir "
                    "/var/lib/flotilla\n"
                    "  flotilla init --peers 1@10.0.0.1:9292 --archive s3://backups/orders\n"
                    "  flotilla init --peers 1@10.0.0.1:9292 --nats-port 4222    # a further protocol",
        .run = run,
    },
    {0},
};
