/* The `flotilla cluster` commands: status, drain, upgrade, log-level and throttle. */
#include "client/cli/commands/commands.h"
#include "client/cli/util/operation.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    SETTLE_MS = 300,
    LISTED_NODES_MAX = 9, /* The listeners of a larger cluster would hide the rest of the status. */
};

static json_t *problems_json(const struct flotilla_cluster_info *info)
{
    json_t *problems = json_array();
    for (size_t i = 0; i < info->problem_count; i++) {
        const struct flotilla_problem *p = info->problems[i];
        /* NULL if the message quotes a path that is not valid UTF-8. */
        json_t *message = json_string(p->message);
        json_array_append_new(problems,
                              json_pack("{s:o, s:s, s:s, s:o?, s:s}", "node",
                                        p->node_id != 0 ? json_integer(p->node_id) : json_null(), "code",
                                        p->code, "severity", p->warning ? "warning" : "error", "message",
                                        message, "advice", p->advice));
    }
    return problems;
}

static json_t *count_json(const struct flotilla_cluster_info *info, uint32_t count)
{
    return info->metadata_missing ? json_null() : json_integer(count);
}

static json_t *listeners_json(const struct flotilla_node_info *node)
{
    json_t *listeners = json_array();
    for (size_t i = 0; i < node->listener_count; i++) {
        const struct flotilla_listener_info *l = node->listeners[i];
        json_array_append_new(listeners,
                              json_pack("{s:s, s:s, s:s, s:s, s:i}", "name", l->name, "protocol", l->protocol,
                                        "security", l->security, "host", l->host, "port", l->port));
    }
    return listeners;
}

static void print_cluster_json(const struct flotilla_cluster_info *info)
{
    json_t *nodes = json_array();
    for (size_t i = 0; i < info->node_count; i++) {
        const struct flotilla_node_info *n = info->nodes[i];
        json_array_append_new(
            nodes, json_pack("{s:I, s:s, s:I, s:b, s:b, s:b, s:I, s:I, s:I, s:I}", "id", (json_int_t)n->id,
                             "host", n->host, "port", (json_int_t)n->port, "alive", n->alive, "answered",
                             n->answered, "draining", n->draining, "leads", (json_int_t)n->leads, "preferred",
                             (json_int_t)n->preferred, "replicas", (json_int_t)n->replicas, "uptime_ms",
                             (json_int_t)n->uptime_ms));
        json_object_set_new(json_array_get(nodes, i), "rack",
                            n->rack[0] != '\0' ? cli_json_text(n->rack) : json_null());
        json_object_set_new(json_array_get(nodes, i), "joining", json_boolean(n->joining));
        json_object_set_new(json_array_get(nodes, i), "leaving", json_boolean(n->leaving));
        json_object_set_new(json_array_get(nodes, i), "voter", json_boolean(n->voter));
        json_object_set_new(json_array_get(nodes, i), "listeners", listeners_json(n));
        json_object_set_new(json_array_get(nodes, i), "max_feature_level",
                            n->max_feature_level != 0 ? json_integer(n->max_feature_level) : json_null());
    }
    json_t *root = json_pack("{s:s, s:I, s:o, s:o, s:o, s:o, s:o, s:b, s:o}", "cluster_id", info->cluster_id,
                             "controller", (json_int_t)info->controller_id, "topics",
                             count_json(info, info->topics), "partitions", count_json(info, info->partitions),
                             "leaderless", count_json(info, info->leaderless), "under_replicated",
                             count_json(info, info->under_replicated), "nodes", nodes, "healthy",
                             info->healthy, "problems", problems_json(info));
    json_object_set_new(root, "moving", count_json(info, info->moving));
    json_object_set_new(root, "feature_level", count_json(info, info->feature_level));
    cli_print_json(root);
}

static const char *node_state(const struct flotilla_node_info *n)
{
    if (!n->alive && n->answered) {
        return "isolated";
    }
    if (n->joining) {
        return n->alive ? "joining" : "down,joining";
    }
    if (n->leaving) {
        return n->alive ? "leaving" : "down,leaving";
    }
    if (!n->alive) {
        return "down";
    }
    return n->draining ? "draining" : "up";
}

enum { ADDRESS_SIZE = 270 };

/* Formats an address as --bootstrap takes it. Port 0 means that the node has published no address. */
static const char *format_address(const char *host, uint16_t port, char out[ADDRESS_SIZE])
{
    if (port == 0) {
        return host[0] != '\0' ? host : "-";
    }
    snprintf(out, ADDRESS_SIZE, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
    return out;
}

static bool has_named_listeners(const struct flotilla_cluster_info *info)
{
    for (size_t i = 0; i < info->node_count; i++) {
        for (size_t k = 0; k < info->nodes[i]->listener_count; k++) {
            if (strcmp(info->nodes[i]->listeners[k]->name, "default") != 0) {
                return true;
            }
        }
    }
    return false;
}

static void print_listeners(const struct flotilla_cluster_info *info)
{
    static const char *const headings[] = {"NODE", "LISTENER", "PROTOCOL", "SECURITY", "ADVERTISED"};
    static const bool right[] = {true, false, false, false, false};
    char address[ADDRESS_SIZE];
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < info->node_count; i++) {
        for (size_t k = 0; k < info->nodes[i]->listener_count; k++) {
            const struct flotilla_listener_info *l = info->nodes[i]->listeners[k];
            cli_table_cell(table, "%" PRIu32, info->nodes[i]->id);
            cli_table_cell(table, "%s", l->name);
            cli_table_cell(table, "%s", l->protocol);
            cli_table_cell(table, "%s", l->security);
            cli_table_cell(table, "%s", format_address(l->host, l->port, address));
        }
    }
    printf("\n");
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_problems(const struct flotilla_cluster_info *info)
{
    if (info->problem_count > 0) {
        printf("\n%s\n", info->healthy ? "Warnings:" : "The cluster is unhealthy:");
    }
    for (size_t i = 0; i < info->problem_count; i++) {
        const struct flotilla_problem *p = info->problems[i];
        printf("- %s", cli_colour(stdout, p->warning ? CLI_YELLOW : CLI_RED));
        if (p->node_id != 0) {
            printf("node %" PRIu32 ": ", p->node_id);
        }
        printf("%s%s\n  %s\n", p->message, cli_colour(stdout, CLI_PLAIN), p->advice);
    }
}

static void print_summary(const struct flotilla_cluster_info *info)
{
    printf("cluster %s, ", info->cluster_id);
    printf(info->controller_id != 0 ? "controller %" PRIu32 : "no controller", info->controller_id);
    if (info->metadata_missing) {
        printf(", topics not known yet\n\n");
        return;
    }
    printf(", feature level %" PRIu32, info->feature_level);
    printf(", %" PRIu32 " topic%s, %" PRIu32 " partition%s", info->topics, info->topics == 1 ? "" : "s",
           info->partitions, info->partitions == 1 ? "" : "s");
    printf(", %s%" PRIu32 " without leader, %" PRIu32 " under-replicated%s",
           info->leaderless + info->under_replicated > 0 ? cli_colour(stdout, CLI_YELLOW) : "",
           info->leaderless, info->under_replicated, cli_colour(stdout, CLI_PLAIN));
    printf(info->moving > 0 ? ", %" PRIu32 " moving\n\n" : "\n\n", info->moving);
}

static bool has_racks(const struct flotilla_cluster_info *info)
{
    for (size_t i = 0; i < info->node_count; i++) {
        if (info->nodes[i]->rack[0] != '\0') {
            return true;
        }
    }
    return false;
}

static bool has_learners(const struct flotilla_cluster_info *info)
{
    for (size_t i = 0; i < info->node_count; i++) {
        if (!info->nodes[i]->voter) {
            return true;
        }
    }
    return false;
}

static void print_cluster(const struct flotilla_cluster_info *info)
{
    static const char *const headings[] = {"NODE",      "STATE",    "ADDRESS",  "LEADS",
                                           "PREFERRED", "REPLICAS", "METADATA", "RACK"};
    static const bool right[] = {true, false, false, true, true, true, false, false};
    bool shows_roles = has_learners(info);
    bool shows_racks = has_racks(info);
    char address[ADDRESS_SIZE];
    print_summary(info);
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings) - !shows_racks);
    for (size_t i = 0; i < info->node_count; i++) {
        const struct flotilla_node_info *n = info->nodes[i];
        cli_table_cell(table, "%" PRIu32, n->id);
        cli_table_cell(table, "%s", node_state(n));
        cli_table_cell(table, "%s", format_address(n->host, n->port, address));
        cli_table_cell(table, "%" PRIu32, n->leads);
        cli_table_cell(table, "%" PRIu32, n->preferred);
        cli_table_cell(table, "%" PRIu32, n->replicas);
        cli_table_cell(table, "%s", !shows_roles ? "" : n->voter ? "voter" : "learner");
        if (shows_racks) {
            cli_table_cell(table, "%s", n->rack[0] != '\0' ? n->rack : "-");
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    if (has_named_listeners(info) && info->node_count > LISTED_NODES_MAX) {
        printf("\nThe listeners of all nodes are shown with --json.\n");
    } else if (has_named_listeners(info)) {
        print_listeners(info);
    }
    print_problems(info);
}

/* Returns true if the cluster is unhealthy although no node reports an error. This happens for a few
 * milliseconds during a leadership transfer, while a partition has no leader. */
static bool may_be_transient(const struct flotilla_cluster_info *info)
{
    for (size_t i = 0; i < info->problem_count; i++) {
        if (info->problems[i]->node_id != 0 && !info->problems[i]->warning) {
            return false;
        }
    }
    return !info->healthy;
}

static int get_status(struct cli_session *s, const struct flotilla_cluster_info **info)
{
    int rc = flotilla_cluster_status(s->client, (int)s->target.timeout_ms, info, CLI_ERROR(*s));
    if (rc != 0 || !may_be_transient(*info)) {
        return rc;
    }
    flotilla_result_free(*info);
    nanosleep(&(struct timespec){.tv_nsec = SETTLE_MS * 1000000}, NULL);
    return flotilla_cluster_status(s->client, (int)s->target.timeout_ms, info, CLI_ERROR(*s));
}

static int status(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_cluster_info *info = NULL;
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc < 0) {
        rc = cli_end(self, &s, get_status(&s, &info));
    }
    if (rc >= 0) {
        return rc;
    }
    s.target.json ? print_cluster_json(info) : print_cluster(info);
    rc = info->healthy ? CLI_OK : CLI_UNHEALTHY;
    flotilla_result_free(info);
    return rc;
}

uint32_t cli_parse_node(const struct cli_command *self, const char *text)
{
    char *end;
    unsigned long id = strtoul(text, &end, 10);
    if (end == text || *end != 0 || id == 0 || id > INT32_MAX) {
        cli_error(self, "\"%s\" is not a node id; `flotilla cluster status` lists the nodes", text);
        return 0;
    }
    return (uint32_t)id;
}

static int drain(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool undo = false;
    struct cli_option options[] = {
        {"undo", 'u', CLI_FLAG, &undo, NULL, "allow the node to lead partitions again", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    json_t *result;
    int rc = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (rc >= 0)
        return rc;
    json_int_t id = cli_parse_node(self, s.rest[0]);
    if ((rc = id != 0 ? cli_open(self, &s) : CLI_USAGE) >= 0)
        return rc;
    rc = cli_call(&s, undo ? "undrainNode" : "drainNode", json_pack("{sI}", "node", id), &result);
    if ((rc = cli_end(self, &s, rc)) >= 0)
        return rc;
    if (s.target.json)
        cli_print_json(json_incref(result));
    else if (undo)
        printf("node %lld may lead again\n", id);
    else
        printf("node %lld is draining and leads %" PRId64 " partitions\n", id,
               cli_member_integer(result, "leaders"));
    json_decref(result);
    return CLI_OK;
}

/* A dry run comes first, so that an unreachable cluster is not mistaken for an interrupted upgrade. */
static int raise_level(struct cli_session *s, bool dry_run, json_t **result)
{
    char cause[sizeof(s->error) / 2];
    int rc = cli_call(s, "upgradeCluster", json_pack("{sb}", "dry_run", true), dry_run ? result : NULL);
    if (rc != 0 || dry_run)
        return rc;
    rc = cli_call(s, "upgradeCluster", json_object(), result);
    /* After a lost response, a node reports this rejection as an unknown outcome. */
    if (rc == 0 || rc == FLOTILLA_ERR_UPGRADE_BLOCKED || strstr(s->error, "rollback") != NULL)
        return rc;
    snprintf(cause, sizeof(cause), "%.*s", (int)sizeof(cause) - 1, s->error);
    snprintf(s->error, sizeof(s->error),
             "the upgrade may have begun, so assume that rollback is no longer possible; run the upgrade "
             "again (%s)",
             cause);
    return FLOTILLA_ERR_TIMED_OUT;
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
    if (rc >= 0 || (rc = cli_end(self, &s, raise_level(&s, dry_run, &result))) >= 0)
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
    if (rc >= 0) {
        return rc;
    }
    uint32_t id = cli_parse_node(self, s.rest[0]);
    if (id != 0) {
        rc = flotilla_node_control(s.client, id, s.rest[1], NULL, 0, (int)s.target.timeout_ms, CLI_ERROR(s));
    }
    rc = cli_end(self, &s, id != 0 ? rc : 0);
    if (rc >= 0 || id == 0) {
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
    char texts[3][32], message[sizeof(s->error) + 64];
    json_t *state, *arguments = json_pack("{sI so* so*}", "node", (json_int_t)id, "min_bytes_per_s",
                                          min > 0 ? json_integer(min) : NULL, "max_bytes_per_s",
                                          max > 0 ? json_integer(max) : NULL);
    int rc = cli_call(s, min > 0 || max > 0 ? "alterThrottle" : "getThrottle", arguments, &state);
    if (rc != 0) {
        snprintf(message, sizeof(message), "node %" PRId64 ": %s", id, s->error);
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
        return cli_failed(self, &s->target, rc, s->error);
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
    if (rc >= 0) {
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
