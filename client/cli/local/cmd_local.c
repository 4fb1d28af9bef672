/* The `flotilla local` commands, which run a cluster on this machine and inject faults into it. */
#include "client/cli/base/cli.h"
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/local_internal.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/workload/shop.h"
#include "client/context/profile.h"

#include "proto/node_id.h"
#include <ctype.h>
#include <inttypes.h>
#include <jansson.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define DIRECTORY_VARIABLE "FLOTILLA_LOCAL_DIR"
enum { NODES_DEFAULT = 3, READY_TIMEOUT_MS = 30000 };

/* Returns the value of --dir, or its default if `given` is NULL. */
static const char *directory_or_default(const char *given)
{
    const char *variable = getenv(DIRECTORY_VARIABLE);
    return given != NULL ? given : variable != NULL && variable[0] != 0 ? variable : ".flotilla";
}

static struct cli_option directory_option(const char **directory)
{
    return (struct cli_option){
        "dir",
        'd',
        CLI_TEXT,
        directory,
        "DIR",
        "the cluster's directory; default: " DIRECTORY_VARIABLE ", which `local env` sets, or .flotilla",
        0,
        0};
}

static struct cli_option json_option(bool *json)
{
    return (struct cli_option){"json", 0, CLI_FLAG, json, NULL, "print one line of JSON instead of a table",
                               0,      0};
}

static struct cli_option timeout_option(int64_t *timeout_ms, const char *help)
{
    return (struct cli_option){"timeout", 0, CLI_DURATION, timeout_ms, "TIME", help, 1, 3600000};
}

/* Flags for the arguments that a `local` command accepts in addition to --dir. `local start` and `local add`
 * have their own parsers. */
enum { TAKES_NODE = 1, TAKES_JSON = 2, TAKES_NOW = 4, TAKES_LINES = 8, TAKES_YES = 16 };

struct local_target {
    struct local_cluster cluster;
    unsigned node; /* The NODE argument, or 0 if the command has none. */
    bool json;
    bool now;
    bool follow;
    bool yes;
    int64_t lines;
};

static int parse_options(const struct cli_command *self, int argc, char **argv, unsigned takes,
                         struct local_target *t, const char **directory, char ***rest)
{
    struct cli_option options[6];
    size_t n = 0;
    int count = 0, positional = takes & TAKES_NODE ? 1 : 0;
    options[n++] = directory_option(directory);
    if (takes & TAKES_JSON) {
        options[n++] = json_option(&t->json);
    }
    if (takes & TAKES_NOW) {
        options[n++] = (struct cli_option){
            "now", 0, CLI_FLAG, &t->now, NULL, "use kill -9 instead of a graceful stop", 0, 0};
    }
    if (takes & TAKES_YES) {
        options[n++] = (struct cli_option)YES_OPTION(t->yes);
    }
    if (takes & TAKES_LINES) {
        options[n++] = (struct cli_option){
            "count", 'n', CLI_NUMBER, &t->lines, "N", "number of lines to print", 1, 1000000};
        options[n++] =
            (struct cli_option){"follow", 'f', CLI_FLAG, &t->follow, NULL, "keep printing new lines", 0, 0};
    }
    return cli_parse(self, options, n, argc, argv, rest, positional, &count, positional);
}

static int parse_target(const struct cli_command *self, int argc, char **argv, unsigned takes,
                        struct local_target *t)
{
    const char *directory = NULL;
    char **rest = NULL;
    memset(t, 0, sizeof(*t));
    t->lines = 20;
    int status = parse_options(self, argc, argv, takes, t, &directory, &rest);
    if (status != CLI_OK) {
        return status;
    }

    if (!local_load(&t->cluster, directory_or_default(directory))) {
        cli_error(self, "%s", t->cluster.error);
        return CLI_FAILED;
    }
    if (takes & TAKES_NODE) {
        char *end;
        unsigned long id = strtoul(rest[0], &end, 10);
        if (*end != 0 || id < 1 || id > t->cluster.count) {
            cli_error(self, "there is no node \"%s\"; this cluster has nodes 1 to %u", rest[0],
                      t->cluster.count);
            return CLI_USAGE;
        }
        t->node = (unsigned)id;
    }
    return CLI_OK;
}

/* Returns the resident memory of a process in bytes, or 0 if it is unknown. */
static uint64_t resident_bytes(pid_t pid)
{
    char path[64];
    unsigned long pages = 0;
    snprintf(path, sizeof(path), "/proc/%d/statm", (int)pid);
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return 0;
    }
    if (fscanf(f, "%*u %lu", &pages) != 1) {
        pages = 0;
    }
    fclose(f);
    return (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static void print_status_json(const struct local_cluster *c)
{
    json_t *nodes = json_array();
    for (unsigned i = 0; i < c->count; i++) {
        const struct local_node *n = &c->nodes[i];
        pid_t pid = 0;
        enum local_state state = local_node_state(c, n->id, &pid);
        json_array_append_new(nodes, json_pack("{s:i, s:s, s:i, s:I}", "id", (int)n->id, "state",
                                               local_state_name(n, state), "pid", (int)pid, "rss_bytes",
                                               (json_int_t)(pid != 0 ? resident_bytes(pid) : 0)));
        local_ports_to_json(n, json_array_get(nodes, i));
        if (state == LOCAL_DOWN) {
            char end[LOCAL_END_SIZE];
            json_object_set_new(json_array_get(nodes, i), "end",
                                json_string(local_describe_end(c, n->id, end)));
        }
    }
    json_t *root = json_pack("{s:s, s:s, s:b, s:o}", "directory", c->directory, "cluster_id", c->cluster_id,
                             "secure", c->secure, "nodes", nodes);
    char url[64];
    if (local_console_url(c, url, sizeof(url))) {
        json_object_set_new(root, "console", json_string(url));
    }
    json_dumpf(root, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(root);
}

static struct cli_table *create_status_table(void)
{
    enum { FIXED = 5 };
    const char *headings[FIXED + PROTOCOLS_MAX] = {"NODE", "STATE", "PID", "MEMORY", "PEERS"};
    bool right[FIXED + PROTOCOLS_MAX] = {true, false, true, true, true};
    char names[PROTOCOLS_MAX][PROTOCOL_NAME_SIZE] = {{0}};
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const char *name = built_protocols.items[i]->name;
        for (size_t k = 0; name[k] != 0; k++) {
            names[i][k] = (char)toupper(name[k]);
        }
        headings[FIXED + i] = names[i];
        right[FIXED + i] = true;
    }
    return cli_table_create(headings, right, FIXED + built_protocols.count);
}

static void print_status(const struct local_cluster *c)
{
    struct cli_table *table = create_status_table();
    for (unsigned i = 0; i < c->count; i++) {
        const struct local_node *n = &c->nodes[i];
        pid_t pid = 0;
        char memory[32] = "-";
        enum local_state state = local_node_state(c, n->id, &pid);
        if (pid != 0) {
            cli_bytes(memory, sizeof(memory), resident_bytes(pid));
        }
        cli_table_cell(table, "%u", n->id);
        cli_table_cell(table, "%s", local_state_name(n, state));
        cli_table_cell(table, pid != 0 ? "%d" : "-", (int)pid);
        cli_table_cell(table, "%s", memory);
        cli_table_cell(table, "%u", n->peer_port);
        for (unsigned k = 0; k < built_protocols.count; k++) {
            cli_table_cell(table, "%u", n->ports[k]);
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    for (const struct local_node *n = c->nodes; n < c->nodes + c->count; n++) {
        char end[LOCAL_END_SIZE];
        if (!n->is_retired && local_node_state(c, n->id, NULL) == LOCAL_DOWN) {
            printf("Node %u %s.\n", n->id, local_describe_end(c, n->id, end));
        }
    }
    char url[64];
    if (local_console_url(c, url, sizeof(url))) {
        printf("\nConsole: %s\n", url);
    }
}

static void warn_about_lost_node(const struct cli_command *self, struct local_cluster *c)
{
    if (!local_check_none_lost(c)) {
        cli_error(self, "%s", c->error);
    }
}

/* Warns if the options differ from the existing cluster, whose layout they do not change. */
static void warn_about_ignored(const struct cli_command *self, const struct local_cluster *c, int64_t nodes,
                               int64_t port_base, const struct cli_list *node_options)
{
    if ((nodes != 0 && nodes != c->count && nodes != c->founders) ||
        (port_base != 0 && port_base != c->nodes[0].client_port) || node_options->count > 0) {
        cli_error(self,
                  "%s already contains a cluster of %u nodes from port %u, so --nodes, --port-base and "
                  "--node-option are ignored. To replace it, run `flotilla local destroy --dir %s` first",
                  c->directory, c->count, c->nodes[0].client_port, c->directory);
    }
}

static bool change_cores(const struct cli_command *self, struct local_cluster *c, unsigned cores)
{
    bool ok = local_change_cores(c, cores);
    for (unsigned id = 1; ok && id <= c->count; id++) {
        if (local_node_state(c, id, NULL) != LOCAL_DOWN) {
            cli_error(self, "node %u keeps its cores until `flotilla local restart %u`", id, id);
        }
    }
    return ok;
}

/* A failure is only a warning, because every node serves the console too, without the buttons. */
static void start_console(const struct cli_command *self, struct local_cluster *c)
{
    if (!local_start_console(c)) {
        cli_error(self, "%s", c->error);
    }
}

static int start(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = NULL, *archive_option = NULL, *key_option = NULL, *start_as = NULL;
    int64_t nodes = 0, cores = 0, port_base = 0, timeout_ms = READY_TIMEOUT_MS;
    bool json = false, secure = false;
    struct cli_list node_options = {NULL, 0};
    struct cli_option options[] = {
        {"nodes", 0, CLI_NUMBER, &nodes, "N", "number of nodes (default: 3)", 1, LOCAL_FOUNDERS_MAX},
        {"cores", 0, CLI_NUMBER, &cores, "N", "event loops of each node (default: 1, or as before)", 1,
         HOST_CORES_MAX},
        directory_option(&directory),
        {"port-base", 'p', CLI_NUMBER, &port_base, "PORT",
         "first port; ten per node, 30 or more with --cores (default: a free range)", 1024, 65000},
        {"secure", 0, CLI_FLAG, &secure, NULL, "use TLS and access control, with a new CA and administrator",
         0, 0},
        {"archive", 0, CLI_TEXT, &archive_option, "DIR",
         "back up continuously to this directory or s3:// URL", 0, 0},
        {"start-as", 0, CLI_TEXT, &start_as, "ROLE",
         "standby, or restore to accept no writes before a restore", 0, 0},
        {"archive-key-file", 0, CLI_TEXT, &key_option, "FILE",
         "the key of the archive to write, restore or follow (default: DIR.key)", 0, 0},
        {"node-option", 'o', CLI_LIST, &node_options, "--X=Y",
         "pass this option to every flotillad; repeatable", 0, 0},
        timeout_option(&timeout_ms, "how long to wait while the start makes no progress"),
        json_option(&json),
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    struct local_cluster c;
    if (status != CLI_OK) {
        return status;
    }

    bool is_default = directory == NULL;
    directory = directory_or_default(directory);
    bool exists = local_load(&c, directory);
    struct local_archive archive;
    bool ok = true;
    bool is_prepared = local_prepare_archive(&c, archive_option, key_option, !exists, &archive);
    archive.start_as = start_as;
    if (!exists) {
        ok = is_prepared &&
             local_create_with_cores(&c, directory, nodes != 0 ? (unsigned)nodes : NODES_DEFAULT,
                                     (unsigned)cores, port_base, &node_options) &&
             local_use_archive(&c, &archive) && (!secure || local_secure(&c));
    } else if ((secure && !c.secure) || !is_prepared || !local_has_archive(&c, &archive)) {
        ok = local_fail(&c,
                        "%s already contains a cluster without %s. To replace it, run `flotilla local "
                        "destroy --dir %s` first",
                        directory, secure && !c.secure ? "security" : "this archive and key", directory);
    } else {
        warn_about_ignored(self, &c, nodes, port_base, &node_options);
        warn_about_lost_node(self, &c);
        ok = cores == 0 || cores == c.cores || change_cores(self, &c, (unsigned)cores);
    }
    cli_list_free(&node_options);
    for (unsigned id = 1; ok && id <= c.count; id++) {
        ok = c.nodes[id - 1].is_retired || local_node_state(&c, id, NULL) != LOCAL_DOWN ||
             local_start_node(&c, id);
    }
    if (!ok || !local_wait_ready(&c, timeout_ms)) {
        cli_error(self, "%s", c.error);
        if (ok && !exists) {
            cli_error(self, "run `flotilla local destroy --dir %s` before trying again", directory);
        }
        return CLI_FAILED;
    }
    start_console(self, &c);
    json ? print_status_json(&c) : print_status(&c);
    if (!json && archive.url[0] != 0) {
        cli_line(stdout, "Archive: %s", archive.url);
        cli_line(stdout, "Its key: %s (keep it: no restore is possible without it)", archive.key_file);
    }
    if (!json && cli_is_terminal(stdout)) {
        printf("\nTo point other commands at it:  eval \"$(flotilla local env%s%s)\"\n",
               is_default ? "" : " --dir ", is_default ? "" : directory);
    }
    return CLI_OK;
}

static bool add_nodes(struct local_cluster *c, unsigned count, unsigned replaces, int64_t timeout_ms)
{
    bool ok = false;
    for (unsigned id = 1; id <= c->count; id++) {
        ok |= local_node_state(c, id, NULL) == LOCAL_RUNNING;
    }
    if (!ok) {
        return local_fail(c, "no node is running; run `flotilla local start --dir %s` first", c->directory);
    }
    for (unsigned i = 0; ok && i < count; i++) {
        ok = local_add_node(c, NULL, replaces) && local_start_node(c, c->count) &&
             local_wait_joined(c, c->count, timeout_ms);
    }
    return ok;
}

static int add(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = NULL;
    int64_t nodes = 1, replaces = 0, timeout_ms = READY_TIMEOUT_MS;
    bool json = false;
    const struct cli_option options[] = {
        directory_option(&directory),
        {"count", 'n', CLI_NUMBER, &nodes, "N", "number of nodes to add", 1, LOCAL_NODES_MAX - 1},
        {"replaces", 0, CLI_NUMBER, &replaces, "ID",
         "remove this node, which is down, and take over its replicas", 1, LOCAL_NODES_MAX},
        timeout_option(&timeout_ms, "how long to wait while a join makes no progress"),
        json_option(&json),
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    struct local_cluster c;
    if (status != CLI_OK) {
        return status;
    }

    if (replaces != 0 && nodes != 1) {
        cli_error(self, "--replaces adds one node; omit --count");
        return CLI_USAGE;
    }
    if (!local_load(&c, directory_or_default(directory)) ||
        !add_nodes(&c, (unsigned)nodes, (unsigned)replaces, timeout_ms)) {
        cli_error(self, "%s", c.error);
        return CLI_FAILED;
    }
    json ? print_status_json(&c) : print_status(&c);
    return CLI_OK;
}

static int status(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_JSON, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    t.json ? print_status_json(&t.cluster) : print_status(&t.cluster);
    return CLI_OK;
}

/* Removes the variables that still select the credentials of another cluster. */
static void print_unset_commands(void)
{
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *field = &client_profile_fields[i];
        if (field->option != NULL && getenv(field->variable) != NULL) {
            printf("unset %s\n", field->variable);
        }
    }
    if (getenv("FLOTILLA_CONTEXT") != NULL) {
        printf("unset FLOTILLA_CONTEXT\n");
    }
}

static void print_credentials(const struct local_cluster *c)
{
    char path[4200];
    local_security_path(c, "admin/ca.crt", path, sizeof(path));
    printf("export FLOTILLA_CA_FILE=");
    cli_print_shell_word(path);
    local_security_path(c, "admin/password", path, sizeof(path));
    printf("\nexport FLOTILLA_USER=" CLUSTER_ADMIN_USER "\nexport FLOTILLA_PASSWORD_FILE=");
    cli_print_shell_word(path);
    putchar('\n');
}

/* The shell reads a secure cluster's password from its file, so the output does not contain it. The password
 * is hexadecimal and needs no escaping in a URL. */
#define ADMIN_LOGIN CLUSTER_ADMIN_USER ":$(cat \"$FLOTILLA_PASSWORD_FILE\")@"

/* Exports the address of each node for the protocol with this index. */
static void print_addresses(const struct local_cluster *c, unsigned index)
{
    const struct protocol_url *url = &built_protocols.items[index]->url;
    if (url->variable == NULL || c->nodes[0].ports[index] == 0) {
        return;
    }
    const char *login = !c->secure ? url->guest_login : url->has_login ? ADMIN_LOGIN : NULL;
    const char *quote = c->secure && url->has_login ? "\"" : "";
    printf("export %s=%s", url->variable, quote);
    for (unsigned i = 0; i < c->count; i++) {
        if (i == 0 || !url->has_one_prefix) {
            printf("%s%s", c->secure ? url->tls_prefix : url->prefix, login != NULL ? login : "");
        }
        printf("%s:%u%s", c->nodes[i].host, c->nodes[i].ports[index], i + 1 < c->count ? "," : "");
    }
    printf("%s\n", quote);
}

/* Leaves only the nodes that a client can connect to. Their positions no longer match their ids. */
static void drop_retired(struct local_cluster *c)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < c->count; i++) {
        if (!c->nodes[i].is_retired) {
            c->nodes[kept++] = c->nodes[i];
        }
    }
    c->count = kept;
}

static void print_urls(const char *variable, const struct local_cluster *c, unsigned count)
{
    printf("export %s=", variable);
    for (unsigned i = 0; i < count; i++)
        printf("%s%s://%s:%u", i > 0 ? "," : "", c->secure ? "https" : "http", c->nodes[i].host,
               local_port(&c->nodes[i], PROTOCOL_HTTP));
    putchar('\n');
}

static int environment(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, 0, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    char bootstrap[256];
    drop_retired(&t.cluster);
    local_bootstrap(&t.cluster, bootstrap, sizeof(bootstrap));
    printf("export FLOTILLA_BOOTSTRAP=%s\n", bootstrap);
    print_urls("FLOTILLA_HTTP", &t.cluster, 1); /* Commands such as curl take only one. */
    print_urls("FLOTILLA_HTTP_NODES", &t.cluster, t.cluster.count);
    printf("export " DIRECTORY_VARIABLE "=");
    cli_print_shell_word(t.cluster.directory);
    putchar('\n');
    print_unset_commands();
    if (t.cluster.secure) {
        print_credentials(&t.cluster);
    }
    for (unsigned i = 0; i < built_protocols.count; i++) {
        print_addresses(&t.cluster, i);
    }
    return CLI_OK;
}

static int signal_node(const struct cli_command *self, int argc, char **argv, int signal, const char *verb)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_NODE, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    if (!local_signal(&t.cluster, t.node, signal) ||
        (signal == SIGKILL && !local_wait_down(&t.cluster, t.node, 10000))) {
        cli_error(self, "%s", t.cluster.error);
        return CLI_FAILED;
    }
    printf("%s node %u\n", verb, t.node);
    return CLI_OK;
}

static int kill_node(const struct cli_command *self, int argc, char **argv)
{
    return signal_node(self, argc, argv, SIGKILL, "killed");
}

static int pause_node(const struct cli_command *self, int argc, char **argv)
{
    return signal_node(self, argc, argv, SIGSTOP, "paused");
}

static int resume_node(const struct cli_command *self, int argc, char **argv)
{
    return signal_node(self, argc, argv, SIGCONT, "resumed");
}

/* Returns true if all nodes are running. Otherwise the cluster cannot become ready, and waiting is
 * pointless. */
static bool all_nodes_running(const struct local_cluster *c)
{
    unsigned running = 0;
    for (unsigned id = 1; id <= c->count; id++) {
        running += c->nodes[id - 1].is_retired || local_node_state(c, id, NULL) == LOCAL_RUNNING;
    }
    return running == c->count;
}

static int restart_node(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_NODE | TAKES_NOW, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    if (t.cluster.nodes[t.node - 1].is_retired) {
        cli_error(self, "node %u has been removed from the cluster; `flotilla local add` starts a new node",
                  t.node);
        return CLI_FAILED;
    }
    warn_about_lost_node(self, &t.cluster);
    bool ok = true;
    if (local_node_state(&t.cluster, t.node, NULL) != LOCAL_DOWN) {
        if (local_node_state(&t.cluster, t.node, NULL) == LOCAL_PAUSED) {
            local_signal(&t.cluster, t.node, SIGCONT);
        }
        ok = local_signal(&t.cluster, t.node, t.now ? SIGKILL : SIGTERM) &&
             local_wait_down(&t.cluster, t.node, 30000);
    }
    ok = ok && local_start_node(&t.cluster, t.node);
    if (!ok || (all_nodes_running(&t.cluster) && !local_wait_ready(&t.cluster, READY_TIMEOUT_MS))) {
        cli_error(self, "%s", t.cluster.error);
        return CLI_FAILED;
    }
    printf("restarted node %u\n", t.node);
    return CLI_OK;
}

static int stop(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_NOW, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    if (!local_stop(&t.cluster, t.now, 30000)) {
        cli_error(self, "%s", t.cluster.error);
        return CLI_FAILED;
    }
    warn_about_lost_node(self, &t.cluster);
    cli_line(stdout, "stopped the cluster in %s", t.cluster.directory);
    return CLI_OK;
}

static int destroy(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_YES, &t);
    if (parsed == CLI_OK) {
        parsed =
            deletion_confirm(self, NULL, t.yes, "the cluster in %s and all its data", t.cluster.directory);
    }
    if (parsed != CLI_OK) {
        return parsed;
    }

    warn_about_lost_node(self, &t.cluster);
    if (!local_destroy(&t.cluster)) {
        cli_error(self, "%s", t.cluster.error);
        return CLI_FAILED;
    }
    cli_line(stdout, "destroyed the cluster in %s", t.cluster.directory);
    if (access(t.cluster.directory, F_OK) == 0) {
        cli_error(self, "%s was not removed, because it contains other files", t.cluster.directory);
    }
    return CLI_OK;
}

static int logs(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    int parsed = parse_target(self, argc, argv, TAKES_NODE | TAKES_LINES, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    char path[4300], count[32];
    local_node_path(&t.cluster, t.node, "log", path, sizeof(path));
    snprintf(count, sizeof(count), "%" PRId64, t.lines);
    execlp("tail", "tail", "-n", count, t.follow ? "-F" : "--", path, (char *)NULL);
    cli_error(self, "cannot run tail; the log is in %s", path);
    return CLI_FAILED;
}

static bool is_stopped(const struct local_cluster *c)
{
    for (unsigned id = 1; id <= c->count; id++) {
        if (local_node_state(c, id, NULL) != LOCAL_DOWN) {
            return false;
        }
    }
    return true;
}

static int traffic(const struct cli_command *self, int argc, char **argv)
{
    struct local_target t;
    struct local_cluster *c = &t.cluster;
    char url[64];
    int parsed = parse_target(self, argc, argv, 0, &t);
    if (parsed != CLI_OK) {
        return parsed;
    }

    if (is_stopped(c) || !local_console_url(c, url, sizeof(url))) {
        cli_error(self, "no node is running; run `flotilla local start --dir %s` first", c->directory);
        return CLI_FAILED;
    }
    struct flotilla_client *client = local_connect_as_admin(c);
    if (client == NULL) {
        cli_error(self, "%s", c->error);
        return CLI_FAILED;
    }

    struct error error;
    struct shop *shop = shop_open(client, &error);
    if (shop == NULL) {
        cli_error(self, "%s", error_describe(&error));
        flotilla_client_destroy(client);
        return CLI_FAILED;
    }
    printf("Sending orders until Ctrl-C, or until the cluster stops.\nConsole: %s\n", url);
    fflush(stdout);
    for (; !is_stopped(c); cli_sleep_ms(SHOP_TICK_MS)) {
        shop_tick(shop);
    }
    /* Closing the clients would wait for their last commits, which no node can accept. */
    _exit(CLI_OK);
}

static int console(const struct cli_command *self, int argc, char **argv)
{
    const char *directory = NULL;
    int64_t port = 0;
    const struct cli_option options[] = {
        directory_option(&directory),
        {"port", 'p', CLI_NUMBER, &port, "PORT", "port on 127.0.0.1 (default: as before, or a free one)",
         1024, 65535},
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    struct local_cluster c;
    if (status != CLI_OK) {
        return status;
    }

    if (local_load(&c, directory_or_default(directory))) {
        if (is_stopped(&c)) {
            local_fail(&c, "no node is running; run `flotilla local start --dir %s` first", c.directory);
        } else {
            local_stop_console(&c); /* A cluster has one console, and this one replaces it. */
            local_serve_console(&c, (uint16_t)port);
        }
    }
    cli_error(self, "%s", c.error);
    return CLI_FAILED;
}

const struct cli_command local_commands[] = {
    {
        .name = "local start",
        .arguments = "",
        .summary = "Start a cluster on this machine, or restart the stopped nodes of an existing one",
        .common = "nodes dir secure archive node-option",
        .examples =
            "  flotilla local start --nodes 3 --dir /tmp/cluster\n  eval \"$(flotilla local env --dir "
            "/tmp/cluster)\"\n  flotilla local start --secure\n"
            "  flotilla local start --archive /tmp/archive\n"
            "  flotilla local start --dir /tmp/restored --archive-key-file /tmp/archive.key",
        .run = start,
    },
    {
        .name = "local add",
        .arguments = "",
        .summary = "Start a further node, and wait until it has joined the cluster",
        .examples = "  flotilla local add --dir /tmp/cluster\n  flotilla local add --count 2\n"
                    "  flotilla local kill 2; flotilla local add --replaces 2",
        .run = add,
    },
    {
        .name = "local status",
        .arguments = "",
        .summary = "Show the state, memory usage and ports of a local cluster's nodes",
        .examples = "  flotilla local status --dir /tmp/cluster",
        .run = status,
    },
    {
        .name = "local console",
        .arguments = "",
        .summary = "Serve the console with buttons to kill, freeze and restart nodes, as `local start` does",
        .examples = "  flotilla local console\n  flotilla local console --port 8080",
        .run = console,
    },
    {
        .name = "local env",
        .arguments = "",
        .summary = "Print the variables that point other commands at the cluster",
        .examples = "  eval \"$(flotilla local env)\"; flotilla cluster status",
        .run = environment,
    },
    {
        .name = "local kill",
        .arguments = "NODE",
        .summary = "Kill a node (SIGKILL) to simulate a crash",
        .examples = "  flotilla local kill 2",
        .run = kill_node,
    },
    {
        .name = "local pause",
        .arguments = "NODE",
        .summary = "Freeze a node (SIGSTOP) to simulate a stalled machine",
        .examples = "  flotilla local pause 2",
        .run = pause_node,
    },
    {
        .name = "local resume",
        .arguments = "NODE",
        .summary = "Resume a frozen node (SIGCONT)",
        .examples = "  flotilla local resume 2",
        .run = resume_node,
    },
    {
        .name = "local restart",
        .arguments = "NODE",
        .summary = "Restart a node, or start it if it is down",
        .examples = "  flotilla local restart 2",
        .run = restart_node,
    },
    {
        .name = "local stop",
        .arguments = "",
        .summary = "Stop all nodes gracefully (SIGTERM), or with --now immediately (SIGKILL)",
        .examples = "  flotilla local stop\n  flotilla local stop --now",
        .run = stop,
    },
    {
        .name = "local destroy",
        .arguments = "",
        .summary = "Kill all nodes and remove their files",
        .examples = "  flotilla local destroy --dir /tmp/cluster",
        .run = destroy,
    },
    {
        .name = "local logs",
        .arguments = "NODE",
        .summary = "Print the last lines of a node's log",
        .examples = "  flotilla local logs 1 -n 50\n  flotilla local logs 2 --follow",
        .run = logs,
    },
    {
        .name = "local traffic",
        .arguments = "",
        .summary = "Send a small shop's orders through topics, groups and queues, to watch them",
        .examples = "  flotilla local traffic --dir /tmp/cluster",
        .run = traffic,
    },
    {0},
};
