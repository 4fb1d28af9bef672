/* The `flotilla cluster` commands: status, drain, check-stop, upgrade, log-level and throttle. */
#include "client/cli/cluster/node_argument.h"
#include "client/cli/cluster/node_control.h"
#include "client/cli/util/operation.h"
#include "proto/node_id.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    SETTLE_MS = 300,
    LISTED_NODES_MAX = 9, /* The listeners of a larger cluster would hide the rest of the status. */
};

static void state_cell(struct cli_table *table, const json_t *node)
{
    const char *state = cli_member_text(node, "state");
    bool is_alive = cli_member_is_true(node, "alive");
    if (!is_alive && cli_member_is_true(node, "answered"))
        cli_table_cell(table, "isolated");
    else if (strcmp(state, "active") != 0)
        cli_table_cell(table, "%s%s", is_alive ? "" : "down,", state);
    else
        cli_table_cell(table, "%s",
                       !is_alive                              ? "down"
                       : cli_member_is_true(node, "draining") ? "draining"
                                                              : "up");
}

/* Adds an address as --bootstrap takes it. Port 0 means that the node has published no address. */
static void address_cell(struct cli_table *table, const json_t *item)
{
    const char *host = cli_member_text(item, "host");
    int port = (int)cli_member_integer(item, "port");
    if (port == 0)
        cli_table_cell(table, "%s", host[0] != '\0' ? host : "-");
    else
        cli_table_cell(table, strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, port);
}

static void role_cell(struct cli_table *table, const json_t *node)
{
    cli_table_cell(table, "%s", cli_member_is_true(node, "voter") ? "voter" : "learner");
}

static void rack_cell(struct cli_table *table, const json_t *node)
{
    const char *rack = cli_member_text(node, "rack");
    cli_table_cell(table, "%s", rack[0] != '\0' ? rack : "-");
}

static void cores_cell(struct cli_table *table, const json_t *node)
{
    int64_t cores = cli_member_integer(node, "cores"), wanted = cli_member_integer(node, "wanted_cores");
    cli_table_cell(table, wanted > 0 && wanted != cores ? "%" PRId64 "/%" PRId64 : "%" PRId64, cores, wanted);
}

static void busiest_cell(struct cli_table *table, const json_t *node)
{
    const json_t *utilization = cli_member(node, "utilization");
    cli_table_cell(table, utilization != NULL ? "%.0f%%" : "-", 100 * json_number_value(utilization));
}

/* Omits the program's name from a text such as "flotillad/1.2.3". */
static void version_cell(struct cli_table *table, const json_t *node)
{
    const char *slash = strchr(cli_member_text(node, "version"), '/');
    cli_table_cell(table, "%s", slash != NULL ? slash + 1 : "-");
}

static void print_nodes(const json_t *nodes)
{
    struct cli_column columns[] = {
        {"NODE", .path = "id", .format = COLUMN_NUMBER},
        {"STATE", .cell = state_cell},
        {"ADDRESS", .cell = address_cell},
        {"LEADS", .path = "leaders", .format = COLUMN_NUMBER},
        {"PREFERRED", .path = "preferred_leaders", .format = COLUMN_NUMBER},
        {"REPLICAS", .path = "replicas", .format = COLUMN_NUMBER},
        {"METADATA", .path = "none", .format = COLUMN_OPTIONAL},
        {"RACK", .path = "rack"},
        {"CORES", .path = "none", .format = COLUMN_OPTIONAL},
        {"BUSIEST", .path = "none", .format = COLUMN_OPTIONAL},
        {"VERSION", .cell = version_cell},
        {0},
    };
    /* These columns are empty, and thus omitted, unless a node needs them. */
    enum { ROLE = 6, RACK, CORES, BUSIEST };
    const json_t *node;
    size_t i;
    json_array_foreach(nodes, i, node)
    {
        if (!cli_member_is_true(node, "voter"))
            columns[ROLE].cell = role_cell;
        if (cli_member_text(node, "rack")[0] != '\0')
            columns[RACK].cell = rack_cell;
        if (cli_member_integer(node, "cores") > 1 || cli_member_integer(node, "wanted_cores") > 1) {
            columns[CORES].cell = cores_cell;
            columns[BUSIEST].cell = busiest_cell;
            columns[CORES].format = columns[BUSIEST].format = COLUMN_NUMBER;
        }
    }
    cli_print_table(nodes, columns);
}

static void print_listeners(const json_t *nodes)
{
    static const struct cli_column columns[] = {
        {"NODE", .path = "node", .format = COLUMN_NUMBER},
        {"LISTENER", .path = "name"},
        {"PROTOCOL", .path = "protocol"},
        {"SECURITY", .path = "security"},
        {"ADVERTISED", .cell = address_cell},
        {0},
    };
    json_t *rows = json_array(), *node, *listener;
    bool has_names = false;
    size_t i, k;
    json_array_foreach(nodes, i, node)
    {
        json_array_foreach(cli_member(node, "listeners"), k, listener)
        {
            has_names |= strcmp(cli_member_text(listener, "name"), "default") != 0;
            json_object_set(listener, "node", cli_member(node, "id"));
            json_array_append(rows, listener);
        }
    }
    if (has_names && json_array_size(nodes) > LISTED_NODES_MAX) {
        printf("\nThe listeners of all nodes are shown with --json.\n");
    } else if (has_names) {
        printf("\n");
        cli_print_table(rows, columns);
    }
    json_decref(rows);
}

static bool is_warning(const json_t *problem)
{
    return strcmp(cli_member_text(problem, "severity"), "warning") == 0;
}

/* Prints either the warnings or the errors, under their heading. */
static void print_problems(const json_t *cluster, bool warnings)
{
    const json_t *p;
    size_t i, printed = 0;
    json_array_foreach(cli_member(cluster, "problems"), i, p)
    {
        if (is_warning(p) != warnings)
            continue;
        if (printed++ == 0)
            printf("\n%s\n", warnings ? "Warnings:" : "The cluster is unhealthy:");
        printf("- %s", cli_colour(stdout, is_warning(p) ? CLI_YELLOW : CLI_RED));
        if (cli_member(p, "node") != NULL)
            printf("node %" PRId64 ": ", cli_member_integer(p, "node"));
        printf("%s%s\n  %s\n", cli_member_text(p, "message"), cli_colour(stdout, CLI_PLAIN),
               cli_member_text(p, "advice"));
    }
}

static void print_health(const json_t *cluster)
{
    if (cli_member_is_true(cluster, "healthy"))
        printf("\nThe cluster is healthy.\n");
    print_problems(cluster, false);
    print_problems(cluster, true);
}

static void print_summary(const json_t *cluster)
{
    int64_t controller = cli_member_integer(cluster, "controller"),
            topics = cli_member_integer(cluster, "topics");
    int64_t partitions = cli_member_integer(cluster, "partitions"),
            moving = cli_member_integer(cluster, "moving");
    int64_t leaderless = cli_member_integer(cluster, "leaderless"),
            behind = cli_member_integer(cluster, "under_replicated");
    printf("cluster %s, ", cli_member_text(cluster, "id"));
    const char *role = cli_member_text(cluster, "role");
    if (cli_member(cluster, "role") != NULL && strcmp(role, "primary") != 0)
        printf("%s%s%s, ", cli_colour(stdout, CLI_YELLOW), role, cli_colour(stdout, CLI_PLAIN));
    printf(controller != 0 ? "controller %" PRId64 : "no controller", controller);
    if (topics < 0) {
        printf(", topics not known yet\n\n");
        return;
    }
    printf(", feature level %" PRId64, cli_member_integer(cluster, "feature_level"));
    printf(", %" PRId64 " topic%s, %" PRId64 " partition%s", topics, topics == 1 ? "" : "s", partitions,
           partitions == 1 ? "" : "s");
    printf(", %s%" PRId64 " without leader, ",
           leaderless > 0 || behind != 0 ? cli_colour(stdout, CLI_YELLOW) : "", leaderless);
    printf(behind >= 0 ? "%" PRId64 " under-replicated" : "under-replicated unknown", behind);
    printf(moving > 0 ? "%s, %" PRId64 " moving\n\n" : "%s\n\n", cli_colour(stdout, CLI_PLAIN), moving);
}

/* Returns true if the cluster is unhealthy although no node reports an error. This happens for a few
 * milliseconds during a leadership transfer, while a partition has no leader. */
static bool may_be_transient(const json_t *cluster)
{
    const json_t *p;
    size_t i;
    json_array_foreach(cli_member(cluster, "problems"), i,
                       p) if (cli_member(p, "node") != NULL && !is_warning(p)) return false;
    return !cli_member_is_true(cluster, "healthy");
}

static int get_status(struct cli_session *s, json_t **cluster)
{
    int rc = cli_cluster_status(s->client, (int)s->target.timeout_ms, cluster, &s->error);
    if (rc != 0 || !may_be_transient(*cluster))
        return rc;
    json_decref(*cluster);
    nanosleep(&(struct timespec){.tv_nsec = SETTLE_MS * 1000000}, NULL);
    return cli_cluster_status(s->client, (int)s->target.timeout_ms, cluster, &s->error);
}

static int status(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    json_t *cluster;
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc == CLI_OK)
        rc = cli_end(self, &s, get_status(&s, &cluster));
    if (rc != CLI_OK)
        return rc;

    if (s.target.json) {
        cli_print_json(json_incref(cluster));
    } else {
        print_summary(cluster);
        print_nodes(cli_member(cluster, "nodes"));
        print_listeners(cli_member(cluster, "nodes"));
        print_health(cluster);
    }
    rc = cli_member_is_true(cluster, "healthy") ? CLI_OK : CLI_UNHEALTHY;
    json_decref(cluster);
    return rc;
}

/* Parses the arguments of a command that takes one node's id. Returns CLI_OK with `*id` set, or the exit
 * status.
 */
static int parse_with_node(const struct cli_command *self, struct cli_session *s, struct cli_option *options,
                           size_t option_count, int argc, char **argv, json_int_t *id)
{
    int rc = cli_parse(self, options, option_count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (rc != CLI_OK)
        return rc;

    *id = cli_parse_node(self, s->rest[0]);
    return *id != 0 ? CLI_OK : CLI_USAGE;
}

/* Calls an operation on a node, and prints the result for --json. Returns CLI_OK with `*result` set, or the
 * exit status. */
static int call_for_node(const struct cli_command *self, struct cli_session *s, const char *operation,
                         json_int_t id, json_t **result)
{
    int rc = cli_open(self, s);
    if (rc == CLI_OK)
        rc = cli_end(self, s, cli_call(s, operation, json_pack("{sI}", "node", id), result));
    if (rc == CLI_OK && s->target.json)
        cli_print_json(json_incref(*result));
    return rc;
}

static int drain(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool undo = false;
    struct cli_option options[] = {
        {"undo", 0, CLI_FLAG, &undo, NULL, "allow the node to lead partitions again", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    json_t *result = NULL;
    json_int_t id = 0;
    int rc = parse_with_node(self, &s, options, CLI_COUNT(options), argc, argv, &id);
    if (rc == CLI_OK)
        rc = call_for_node(self, &s, undo ? "undrainNode" : "drainNode", id, &result);
    if (rc != CLI_OK)
        return rc;

    if (!s.target.json && undo)
        printf("node %lld may lead again\n", id);
    else if (!s.target.json)
        printf("node %lld is draining and leads %" PRId64 " partitions\n", id,
               cli_member_integer(result, "leaders"));
    json_decref(result);
    return CLI_OK;
}

static void print_stop_check(json_int_t id, const json_t *check)
{
    int64_t small = cli_member_integer(check, "small");
    const char *example = cli_member_text(check, "example");
    if (!cli_member_is_true(check, "safe"))
        printf("do not stop node %lld now; logs that need it for their majority: %" PRId64 ", such as %s\n"
               "flotilla cluster status shows the nodes that are down or behind\n",
               id, cli_member_integer(check, "blocking"), example);
    else if (small > 0)
        printf("node %lld may be stopped\nwarning: logs with one or two replicas that are unavailable "
               "meanwhile: %" PRId64 ", such as %s\n",
               id, small, example);
    else
        printf("node %lld may be stopped\n", id);
}

static int check_stop(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    json_t *check = NULL;
    json_int_t id = 0;
    int rc = parse_with_node(self, &s, options, CLI_COUNT(options), argc, argv, &id);
    if (rc == CLI_OK)
        rc = call_for_node(self, &s, "checkStop", id, &check);
    if (rc != CLI_OK)
        return rc;

    if (!s.target.json)
        print_stop_check(id, check);
    rc = cli_member_is_true(check, "safe") ? CLI_OK : CLI_UNHEALTHY;
    json_decref(check);
    return rc;
}

/* A dry run comes first, so that an unreachable cluster is not mistaken for an interrupted upgrade. */
static int raise_level(struct cli_session *s, bool dry_run, json_t **result)
{
    int rc = cli_call(s, "upgradeCluster", json_pack("{sb}", "dry_run", true), dry_run ? result : NULL);
    if (rc != 0 || dry_run)
        return rc;
    rc = cli_call(s, "upgradeCluster", json_object(), result);
    if (rc == 0 || rc == FLOTILLA_ERR_UPGRADE_BLOCKED)
        return rc;

    return error_set(
        &s->error, FLOTILLA_ERR_TIMED_OUT,
        "the upgrade may have begun, so assume that rollback is no longer possible; run the upgrade "
        "again (%s)",
        s->error.message);
}

static int upgrade(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool dry_run = false;
    struct cli_option options[] = {
        {"dry-run", 0, CLI_FLAG, &dry_run, NULL, "check the nodes and show the new level, but change nothing",
         0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    json_t *result = NULL;
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc == CLI_OK)
        rc = cli_end(self, &s, raise_level(&s, dry_run, &result));
    if (rc != CLI_OK)
        return rc;

    int64_t previous = cli_member_integer(result, "previous_feature_level");
    int64_t level = cli_member_integer(result, "feature_level");
    if (s.target.json)
        cli_print_json(json_incref(result));
    else if (level == previous)
        printf("the cluster is already at feature level %" PRId64 ", the highest that its nodes support\n",
               level);
    else if (dry_run)
        printf("the feature level would rise from %" PRId64 " to %" PRId64 "; nothing was changed\n",
               previous, level);
    else
        printf("raised the feature level from %" PRId64 " to %" PRId64 "\n", previous, level);
    json_decref(result);
    return CLI_OK;
}

static int log_level(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 2, 2);
    if (rc != CLI_OK) {
        return rc;
    }

    uint32_t id = cli_parse_node(self, s.rest[0]);
    if (id != 0) {
        rc = cli_node_control(s.client, id, s.rest[1], NULL, 0, (int)s.target.timeout_ms, &s.error);
    }
    rc = cli_end(self, &s, id != 0 ? rc : 0);
    if (rc != CLI_OK || id == 0) {
        return id != 0 ? rc : CLI_USAGE;
    }
    printf(s.target.json ? "{\"node\":%" PRIu32 ",\"log_level\":\"%s\"}\n" : "node %" PRIu32 " logs at %s\n",
           id, s.rest[1]);
    return CLI_OK;
}

/* Applies the limits to one node and prints its state. Returns the exit status. */
static int throttle_node(const struct cli_command *self, struct cli_session *s, int64_t id, int64_t min,
                         int64_t max)
{
    char texts[3][32], message[ERROR_MESSAGE_SIZE + 64];
    json_t *state, *arguments = json_pack("{sI so* so*}", "node", (json_int_t)id, "min_bytes_per_s",
                                          min > 0 ? json_integer(min) : NULL, "max_bytes_per_s",
                                          max > 0 ? json_integer(max) : NULL);
    int rc = cli_call(s, min > 0 || max > 0 ? "alterThrottle" : "getThrottle", arguments, &state);
    if (rc != 0) {
        snprintf(message, sizeof(message), "node %" PRId64 ": %s", id, s->error.message);
        return cli_failed(self, &s->target, rc, message);
    }
    if (s->target.json)
        cli_print_json(json_incref(state));
    else
        printf("node %" PRId64 ": min %s/s, max %s/s, now %s/s\n", id,
               cli_bytes(texts[0], sizeof(texts[0]), (uint64_t)cli_member_integer(state, "min_bytes_per_s")),
               cli_bytes(texts[1], sizeof(texts[1]), (uint64_t)cli_member_integer(state, "max_bytes_per_s")),
               cli_bytes(texts[2], sizeof(texts[2]), (uint64_t)cli_member_integer(state, "bytes_per_s")));
    json_decref(state);
    return CLI_OK;
}

/* Applies the limits to every node and returns the exit status. It continues after a node fails, because the
 * limits matter most while a node is down. */
static int throttle_all(const struct cli_command *self, struct cli_session *s, int64_t min, int64_t max)
{
    json_t *list, *node;
    size_t i;
    int status = CLI_OK, rc = cli_call(s, "listNodes", json_object(), &list);
    if (rc != 0)
        return cli_failed(self, &s->target, rc, s->error.message);
    if (json_array_size(cli_member(list, "items")) == 0) {
        cli_error(self, "the list of nodes is not known yet; try again, or name a node");
        status = CLI_FAILED;
    }
    json_array_foreach(cli_member(list, "items"), i, node)
    {
        rc = throttle_node(self, s, cli_member_integer(node, "id"), min, max);
        status = rc != CLI_OK ? rc : status;
    }
    json_decref(list);
    return status;
}

static int throttle(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t min = 0, max = 0;
    struct cli_option options[] = {
        {"min", 0, CLI_SIZE, &min, "SIZE", "bytes per second that background I/O always gets (at least 1MiB)",
         1 << 20, INT64_MAX},
        {"max", 0, CLI_SIZE, &max, "SIZE",
         "highest rate, in bytes per second (at least 1MiB); urgent repairs run at it", 1 << 20, INT64_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    if (rc != CLI_OK) {
        return rc;
    }

    if (s.rest_count == 0) {
        rc = throttle_all(self, &s, min, max);
    } else {
        uint32_t id = cli_parse_node(self, s.rest[0]);
        rc = id != 0 ? throttle_node(self, &s, id, min, max) : CLI_USAGE;
    }
    cli_end(self, &s, 0);
    return rc;
}

const struct cli_command cluster_commands[] = {
    {
        .name = "cluster status",
        .arguments = "",
        .summary = "Show nodes, leaders and problems; exit status 5 if unhealthy",
        .examples = "  flotilla cluster status\n  flotilla cluster status --json",
        .run = status,
    },
    {
        .name = "cluster drain",
        .arguments = "NODE",
        .summary = "Move all leadership away from a node, before maintenance",
        .examples = "  flotilla cluster drain 2\n  flotilla cluster drain 2 --undo",
        .run = drain,
    },
    {
        .name = "cluster check-stop",
        .arguments = "NODE",
        .summary = "Check whether stopping a node would cost a majority; exit status 5 if so",
        .examples = "  flotilla cluster check-stop 2 && ssh two systemctl restart flotilla",
        .run = check_stop,
    },
    {
        .name = "cluster upgrade",
        .arguments = "",
        .summary = "Enable the features of a new version once all nodes run it; prevents rolling back",
        .examples = "  flotilla cluster upgrade --dry-run\n  flotilla cluster upgrade",
        .run = upgrade,
    },
    {
        .name = "cluster log-level",
        .arguments = "NODE LEVEL",
        .summary = "Set a node's log level until it restarts; run this on the node's host",
        .examples = "  flotilla cluster log-level 2 debug\n  flotilla cluster log-level 2 info",
        .run = log_level,
    },
    {
        .name = "cluster throttle",
        .arguments = "[NODE]",
        .summary = "Show or set the limits for background I/O on one or all nodes, until a restart",
        .examples =
            "  flotilla cluster throttle\n  flotilla cluster throttle --max 200MiB\n  flotilla cluster "
            "throttle 2 "
            "--min 64MiB",
        .run = throttle,
    },
    {0},
};
