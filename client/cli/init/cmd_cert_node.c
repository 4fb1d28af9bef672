/* The command `flotilla cert node`, which adds the directory of a new node to those of `flotilla init`. */
#include "client/cli/base/cli.h"
#include "client/cli/init/cluster_files.h"

#include "node/config/settings.h"
#include <glob.h>
#include <string.h>

struct new_node {
    const char *address, *join;
    struct port_options ports;
    struct node_config existing; /* The settings of a node that the directory has already. */
    struct node_config parsed;   /* The arguments, which the node's own parser has checked. */
    char join_text[CONFIG_PEERS_MAX * ADDRESS_TEXT_SIZE];
    struct cluster_plan plan;
    struct error error;
};

static bool load_existing(struct new_node *n)
{
    char pattern[INIT_PATH_SIZE];
    struct settings_state state = {.config = &n->existing};
    struct error error;
    glob_t found;
    bool ok = glob(init_path(pattern, n->plan.directory, "node*/flotilla.yaml"), 0, NULL, &found) == 0
                  ? config_file_load(&state, found.gl_pathv[0], &error) == 0 ||
                        init_fail(&n->error, "%s", error_describe(&error))
                  : init_fail(&n->error,
                              "%.200s has no node's configuration; pass the directory that `flotilla init` "
                              "created with --dir",
                              n->plan.directory);
    globfree(&found);
    return ok && (n->existing.cluster_id[0] != 0 ||
                  init_fail(&n->error, "the configuration in %.200s has no cluster-id", n->plan.directory));
}

static void add_contact(struct new_node *n, const char *host, uint16_t port)
{
    char address[ADDRESS_TEXT_SIZE];
    strcat(strcat(n->join_text, n->join_text[0] != 0 ? "," : ""), address_format(host, port, address));
}

static bool parse(struct new_node *n, const char *setting, const char *text)
{
    struct error error;
    return setting_set(settings_find(setting), &n->parsed, text, &error) == 0 ||
           init_fail(&n->error, "%s", error_describe(&error));
}

static bool choose_contacts(struct new_node *n)
{
    const struct node_config *source = n->join != NULL ? &n->parsed : &n->existing;
    if (n->join != NULL && !parse(n, "join", n->join)) {
        return false;
    }
    for (unsigned i = 0; i < source->join_count; i++) {
        add_contact(n, source->join[i].host, source->join[i].port);
    }
    for (unsigned i = 0; source->join_count == 0 && i < source->peer_count; i++) {
        add_contact(n, source->peers[i].host, source->peers[i].port);
    }
    return n->join_text[0] != 0 || init_fail(&n->error, "--join is required for this cluster");
}

static bool make_plan(struct new_node *n)
{
    const struct config_peer *node = &n->parsed.peers[0];
    if (!parse(n, "peers", n->address) || !load_existing(n) || !choose_contacts(n)) {
        return false;
    }
    if (n->parsed.peer_count != 1 || host_is_wildcard(node->host)) {
        return init_fail(&n->error, "name one node, with the host at which the other nodes reach it");
    }
    n->plan.cluster_id = n->existing.cluster_id;
    n->plan.join = n->join_text;
    n->plan.peer_secret_file = n->existing.security.peer_secret_file;
    n->plan.secrets_key_file = n->existing.security.secrets_key_file;
    n->plan.archive = &n->existing.archive;
    n->plan.has_peer_secret = n->existing.security.peer_cert_file[0] == 0;
    n->plan.count = 1;
    n->plan.nodes[0] = (struct planned_node){.id = node->id, .host = node->host, .peer_port = node->port};
    for (unsigned i = 0; i < built_protocols.count; i++) {
        bool inherits = n->ports.values[i] == PORT_NOT_SET && n->existing.ports[i] != 0;
        n->plan.nodes[0].ports[i] = inherits ? n->existing.ports[i] : port_options_get(&n->ports, i);
    }
    return true;
}

static int create_node(const struct cli_command *self, struct new_node *n)
{
    char directory[INIT_PATH_SIZE], path[INIT_PATH_SIZE];
    const struct planned_node *node = &n->plan.nodes[0];
    int status = !make_plan(n)                                  ? CLI_USAGE
                 : !cluster_files_add_node(&n->plan, &n->error) ? CLI_FAILED
                                                                : CLI_OK;
    if (status != CLI_OK) {
        cli_error(self, "%s", n->error.message);
        return status;
    }
    cluster_files_node_directory(&n->plan, node, directory);
    printf("Created the key and configuration of node %u in %s.\n"
           "Copy that directory to %s, and start the node there. It then joins the cluster:\n\n"
           "  flotillad --config ",
           node->id, directory, node->host);
    cli_print_shell_word(init_path(path, directory, "flotilla.yaml"));
    putchar('\n');
    return CLI_OK;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct new_node n = {.ports = {.are_inherited = true, .min = 1, .max = UINT16_MAX},
                         .existing.protocols = &built_protocols,
                         .plan.directory = "flotilla-cluster"};
    const struct cli_option options[] = {
        {"dir", 'd', CLI_TEXT, &n.plan.directory, "DIR", "the directory that flotilla init created", 0, 0},
        {"ca", 0, CLI_TEXT, &n.plan.authority, "DIR",
         "the directory with ca.crt and ca.key (default: ca in --dir)", 0, 0},
        {"join", 0, CLI_TEXT, &n.join, "HOST:PORT,...",
         "peer ports of running nodes (default: the first nodes)", 0, 0},
        {"san", 0, CLI_LIST, &n.plan.names, "HOST",
         "another name or address at which clients reach the node; repeatable", 0, 0},
        {"data-dir", 0, CLI_TEXT, &n.plan.data_dir, "DIR",
         "the node's data directory (default: data, next to the configuration file)", 0, 0},
        {"crl-url", 0, CLI_TEXT, &n.plan.crl_url, "URL",
         "where the revocation list is published (default: on the node's HTTP port)", 0, 0},
    };
    char **rest = NULL;
    int status = port_options_parse(&n.ports, self, options, CLI_COUNT(options), argc, argv, &rest, 1);
    if (status == CLI_OK) {
        n.address = rest[0];
        status = create_node(self, &n);
    }
    cli_list_free(&n.plan.names);
    return status;
}

const struct cli_command cert_node_commands[] = {
    {
        .name = "cert node",
        .arguments = "ID@HOST:PORT",
        .summary = "Create the key, certificate and configuration of a node that joins a secure cluster",
        .common = "dir data-dir san join",
        .examples = "  flotilla cert node 4@thirteen:9292\n"
                    "  flotilla cert node 5@10.0.0.5:9292 --join 10.0.0.4:9292 --data-dir /var/lib/flotilla",
        .run = run,
    },
    {0},
};
