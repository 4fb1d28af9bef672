/* The `flotilla topic` commands: create, list, describe, alter and delete. */
#include "client/cli/topics/topic_usage.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/settings.h"
#include "client/cli/util/operation.h"
#include "client/cli/util/placement.h"

#include "client/cli/queues/display.h"
#include "client/cli/queues/routes.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Converts NAME=VALUE items, and the names to reset, to the argument "settings". Returns NULL after printing
 * an error. */
static json_t *parse_settings(const struct cli_command *self, const struct cli_list *config,
                              const struct cli_list *reset)
{
    json_t *settings = json_object();
    bool is_valid = true, is_text = true;
    for (size_t i = 0; is_valid && i < config->count; i++) {
        char number[SETTING_NUMBER_SIZE];
        const char *item = config->items[i], *equals = strchr(item, '='), *value = NULL;
        char *name = strndup(item, strcspn(item, "="));
        if (equals == NULL) {
            cli_error(self, "--config takes NAME=VALUE, not \"%s\"", item);
        } else {
            value = setting_plain_value(self, name, equals + 1, number);
        }
        is_valid = value != NULL;
        is_text &= !is_valid || json_object_set_new(settings, name, json_string(value)) == 0;
        free(name);
    }
    for (size_t i = 0; reset != NULL && i < reset->count; i++) {
        is_text &= json_object_set_new(settings, reset->items[i], json_null()) == 0;
    }
    if (!is_text) {
        cli_error(self, "the names and values of settings must be UTF-8");
    }
    if (is_valid && is_text) {
        return settings;
    }
    json_decref(settings);
    return NULL;
}

/* Returns NULL for 0, so that the argument is omitted. */
static json_t *optional_count(int64_t count)
{
    return count != 0 ? json_integer(count) : NULL;
}

/* Warns that a topic has two replicas. A majority then requires both, so the topic is less available than one
 * with a single replica. */
static void warn_about_two_replicas(const char *topic)
{
    fprintf(
        stderr,
        "warning: topic %s has two replicas and tolerates no failure: a partition stops when either of its "
        "nodes is down. Use three replicas.\n",
        topic);
}

/* Converts "1,2,3/2,3,4" to the argument "assignment". Returns NULL after printing an error. */
static json_t *parse_assignment(const struct cli_command *self, const char *text)
{
    json_t *assignment = json_array();
    uint32_t ids[CLI_REPLICAS_MAX];
    size_t count, replicas = 0;
    while ((text = cli_parse_replicas(self, "assignment", text, ids, &count)) != NULL) {
        if (replicas != 0 && count != replicas) {
            cli_error(self, "--assignment needs the same number of nodes for every partition");
            break;
        }
        replicas = count;
        json_array_append_new(assignment, json_pack("{so}", "replicas", cli_ids_json(ids, count)));
        if (*text++ == '\0') {
            return assignment;
        }
    }
    json_decref(assignment);
    return NULL;
}

/* Takes over `arguments`, and returns the exit status. */
static int finish_creation(const struct cli_command *self, struct cli_session *s, json_t *arguments,
                           bool if_not_exists)
{
    json_t *topic;
    bool asks_for_two = cli_member_integer(arguments, "replicas") == 2;
    int rc = cli_call(s, "createTopic", arguments, &topic);
    bool exists = if_not_exists && rc == FLOTILLA_ERR_TOPIC_EXISTS;
    int status = cli_end(self, s, exists ? 0 : rc);
    if (status != CLI_OK) {
        return status;
    }

    if (cli_member_integer(topic, "replicas") == 2) {
        warn_about_two_replicas(s->rest[0]);
    } else if (asks_for_two && !exists) {
        fprintf(stderr,
                "note: topic %s has three replicas, because two would stop when either node is down\n",
                s->rest[0]);
    }
    if (s->target.json) {
        cli_print_json(exists ? json_object() : json_incref(topic));
    } else {
        printf(exists ? "%s already exists\n" : "created %s\n", s->rest[0]);
    }
    json_decref(topic);
    return CLI_OK;
}

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t partitions = 0, replicas = 0;
    const char *assignment = NULL;
    bool if_not_exists = false;
    struct cli_list config = {NULL, 0};
    struct cli_option options[] = {
        {"partitions", 'p', CLI_NUMBER, &partitions, "N",
         "number of partitions (default: the cluster's setting)", 1, 10000},
        {"replicas", 'r', CLI_NUMBER, &replicas, "N",
         "replicas per partition (default: the cluster's setting)", 1, 7},
        {"assignment", 0, CLI_TEXT, &assignment, "IDS/...",
         "pin each partition to these nodes, such as 1,2,3/2,3,4", 0, 0},
        {"config", 'c', CLI_LIST, &config, "NAME=VALUE",
         "set a topic setting, such as retention.ms=7d; repeatable", 0, 0},
        IF_NOT_EXISTS_OPTION(if_not_exists),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    json_t *settings = status == CLI_OK ? parse_settings(self, &config, NULL) : NULL, *nodes = NULL;
    cli_list_free(&config);
    if (status != CLI_OK) {
        return status;
    }

    if (assignment != NULL && (partitions != 0 || replicas != 0)) {
        cli_error(self, "--assignment determines --partitions and --replicas; leave those out");
    } else if (settings != NULL &&
               (assignment == NULL || (nodes = parse_assignment(self, assignment)) != NULL)) {
        json_t *arguments =
            json_pack("{ss so* so* so* so}", "name", s.rest[0], "partitions", optional_count(partitions),
                      "replicas", optional_count(replicas), "assignment", nodes, "settings", settings);
        return finish_creation(self, &s, arguments, if_not_exists);
    }
    json_decref(settings);
    cli_end(self, &s, 0);
    return CLI_USAGE;
}

/* ---- listing ---- */

#define SUMMARY_COLUMNS                                                                                      \
    {"TOPIC", .path = "name"}, {"PARTITIONS", "partitions", .format = COLUMN_NUMBER},                        \
        {"REPLICAS", "replicas", .format = COLUMN_NUMBER},                                                   \
    {                                                                                                        \
        "LEADERLESS", "leaderless", .format = COLUMN_NUMBER                                                  \
    }

/* Fetches the list twice, for the rates. Returns 0 or a library error. */
static int sample(struct cli_session *s, bool all, int64_t sample_ms, struct topic_usage *usage)
{
    struct topic_usage before;
    int rc = topic_usage_fetch(&before, s->client, all, NULL, (int)s->target.timeout_ms, &s->error);
    int64_t elapsed_ms = (int64_t)((cli_now_ns() - before.measured_ns) / 1000000);
    if (rc == 0) {
        cli_sleep_ms(elapsed_ms < sample_ms ? sample_ms - elapsed_ms : 0);
        rc = topic_usage_fetch(usage, s->client, all, &before, (int)s->target.timeout_ms, &s->error);
    }
    json_decref(before.list);
    return rc;
}

static void empty_cell(struct cli_table *table, const json_t *row)
{
    (void)row;
    cli_table_cell(table, "%s", "");
}

static bool any_has(const json_t *rows, const char *member)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        if (cli_member(json_array_get(rows, i), member) != NULL) {
            return true;
        }
    }
    return false;
}

static void print_topics(const json_t *topics, bool no_counts)
{
    static const struct cli_column short_columns[] = {SUMMARY_COLUMNS, {0}};
    const struct cli_column columns[] = {
        SUMMARY_COLUMNS,
        TOPIC_USAGE_COLUMNS,
        {"REMOTE", "remote_bytes", COLUMN_BYTES, any_has(topics, "remote_bytes") ? NULL : empty_cell},
        {0},
    };
    cli_print_table(topics, no_counts ? short_columns : columns);
}

static int list_topics(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct topic_usage usage = {0};
    bool all = false, no_counts = false;
    int64_t sample_ms = TOPIC_USAGE_SAMPLE_MS;
    struct cli_option options[] = {
        {"all", 'a', CLI_FLAG, &all, NULL, "include internal topics", 0, 0},
        {"sample", 0, CLI_DURATION, &sample_ms, "TIME", "measure the table's rates over this time", 100,
         3600000},
        {"no-counts", 0, CLI_FLAG, &no_counts, NULL, "omit records, sizes and rates, which is faster", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK) {
        return status;
    }

    int rc =
        no_counts || s.target.json
            ? cli_call_all(&s, "listTopics",
                           json_pack("{sb sb}", "hide_internal", !all, "figures", !no_counts), &usage.list)
            : sample(&s, all, sample_ms, &usage);
    status = cli_end(self, &s, rc);
    if (status != CLI_OK) {
        return status;
    }

    if (s.target.json) {
        cli_print_json(json_incref(usage.list));
    } else {
        print_topics(cli_member(usage.list, "items"), no_counts);
    }
    json_decref(usage.list);
    return CLI_OK;
}

/* ---- describing ---- */

static void leader_cell(struct cli_table *table, const json_t *row)
{
    int64_t leader = cli_member_integer(row, "leader");
    cli_table_cell(table, leader > 0 ? "%" PRId64 : "none", leader);
}

/* The API omits the cores if they are all 0. */
static void cores_cell(struct cli_table *table, const json_t *row)
{
    char text[CLI_IDS_TEXT_SIZE];
    const json_t *cores = cli_member(row, "cores");
    json_t *zeros = json_array();
    for (size_t i = 0; i < json_array_size(cli_member(row, "replicas")); i++)
        json_array_append_new(zeros, json_integer(0));
    cli_value_text(cores != NULL ? cores : zeros, text, sizeof(text));
    json_decref(zeros);
    cli_table_cell(table, "%s", text);
}

static void in_sync_cell(struct cli_table *table, const json_t *row)
{
    char text[CLI_IDS_TEXT_SIZE];
    cli_value_text(cli_member(row, "in_sync"), text, sizeof(text));
    cli_table_cell(table, "%s", text[0] != '\0' ? text : "-");
}

static void print_partitions(const json_t *rows)
{
    bool has_open_transaction = false, has_cores = false;
    const json_t *row;
    for (size_t i = 0; (row = json_array_get(rows, i)) != NULL; i++) {
        has_cores |= cli_member(row, "cores") != NULL;
        has_open_transaction |=
            cli_member_integer(row, "last_stable_offset") < cli_member_integer(row, "end_offset");
    }
    const struct cli_column columns[] = {
        {"PARTITION", "partition", .format = COLUMN_NUMBER},
        {"LEADER NODE", .format = COLUMN_NUMBER, .cell = leader_cell},
        {"EPOCH", "leader_epoch", .format = COLUMN_NUMBER},
        {"REPLICA NODES", .path = "replicas"},
        {"CORES", .cell = has_cores ? cores_cell : empty_cell},
        {"IN-SYNC NODES", .cell = in_sync_cell},
        {"START", "start_offset", .format = COLUMN_NUMBER},
        {"HIGH WATERMARK", "end_offset", .format = COLUMN_NUMBER},
        {"SIZE", "size_bytes", .format = COLUMN_BYTES},
        {"LAST STABLE", "last_stable_offset", COLUMN_NUMBER, has_open_transaction ? NULL : empty_cell},
        {"PLACEMENT", .cell = cli_placement_cell},
        {0},
    };
    cli_print_table(rows, columns);
    putchar('\n');
}

static void compaction_cell(struct cli_table *table, const json_t *row)
{
    const char *state = cli_member_text(row, "compaction.state");
    if (strcmp(state, "failed") == 0) {
        cli_table_cell(table, "failed: %s", cli_member_text(row, "compaction.error"));
    } else if (strcmp(state, "held") == 0) {
        cli_table_cell(table, "held by node %" PRId64, cli_member_integer(row, "compaction.held_by"));
    } else {
        cli_table_cell(table, "%s", state[0] != '\0' ? state : "-");
    }
}

/* Prints nothing unless the topic is compacted. */
static void print_compaction(const json_t *rows)
{
    static const struct cli_column columns[] = {
        {"PARTITION", "partition", .format = COLUMN_NUMBER},
        {"HORIZON", "compaction.horizon_offset", .format = COLUMN_NUMBER},
        {"CLEANED", "compaction.cleaned_offset", .format = COLUMN_NUMBER},
        {"TARGET", "compaction.target_offset", .format = COLUMN_NUMBER},
        {"DIRTY", "compaction.dirty_bytes", .format = COLUMN_BYTES},
        {"COMPACTION", .cell = compaction_cell},
        {0},
    };
    if (any_has(rows, "compaction")) {
        cli_print_table(rows, columns);
        putchar('\n');
    }
}

/* Prints nothing unless the topic has remote storage. */
static void print_remote(const json_t *rows)
{
    static const struct cli_column columns[] = {
        {"PARTITION", "partition", .format = COLUMN_NUMBER},
        {"LOCAL START", "local_start_offset", .format = COLUMN_NUMBER},
        {"LOCAL", "size_bytes", .format = COLUMN_BYTES},
        {"REMOTE", "remote_bytes", .format = COLUMN_BYTES},
        {"UPLOAD BACKLOG", "upload_backlog_bytes", .format = COLUMN_BYTES},
        {0},
    };
    if (any_has(rows, "remote_bytes")) {
        cli_print_table(rows, columns);
        putchar('\n');
    }
}

static void print_description(const json_t *topic, bool all)
{
    print_partitions(cli_member(topic, "partition_details"));
    print_compaction(cli_member(topic, "partition_details"));
    print_remote(cli_member(topic, "partition_details"));
    routes_print(cli_member(topic, "receivers"));
    if (cli_member(topic, "settings") != NULL) {
        settings_print_topic(topic, all);
    } else {
        puts("Showing the settings needs the right describe-configs on this topic.");
    }
    if (cli_member(topic, "migration") != NULL) {
        bool is_copying = strcmp(cli_member_text(topic, "migration.state"), "copying") == 0;
        putchar('\n');
        cli_line(stdout, "migration from Kafka cluster %s: %s", cli_member_text(topic, "migration.source"),
                 is_copying ? "copying; producers are rejected until `flotilla migrate cutover`"
                            : "complete");
    }
    printf("%s", cli_member(topic, "managed_by") != NULL ? "\n" : "");
    display_management(topic);
    if (cli_member(topic, "owner") != NULL) {
        printf("\nowner: %s\n", cli_member_text(topic, "owner"));
    }
    if (cli_member(topic, "declared_replicas") != NULL) {
        printf("\nreplicas: two were declared, and a third one lets the topic tolerate a failure\n");
    }
    if (cli_member_integer(topic, "replicas") == 2) {
        fflush(stdout);
        warn_about_two_replicas(cli_member_text(topic, "name"));
    }
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool all = false;
    struct cli_option options[] = {ALL_SETTINGS_OPTION(all), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK) {
        return status;
    }

    json_t *topic;
    status = cli_call(&s, "getTopic", json_pack("{ss sb}", "topic", s.rest[0], "figures", true), &topic);
    status = session_end(self, &s, status, topic);
    if (status != CLI_OK) {
        return status;
    }

    print_description(topic, all);
    json_decref(topic);
    return CLI_OK;
}

/* ---- altering and deleting ---- */

struct alteration {
    int64_t partitions;
    int64_t replicas;
    struct cli_list config;
    struct cli_list reset;
};

/* A confirmation from an earlier command must not let this one delete the records in the bucket. The
 * controller checks the settings together, so it rejects turning off unless this command confirms it. */
static void withdraw_old_confirmation(json_t *settings)
{
    static const char confirmation[] = "remote.log.delete.on.disable";
    if (json_object_get(settings, "remote.storage.enable") != NULL &&
        json_object_get(settings, confirmation) == NULL) {
        json_object_set_new(settings, confirmation, json_null());
    }
}

/* Returns CLI_OK if the caller should report success. The settings change first, because
 * a lower min.insync.replicas may allow the replication factor. */
static int apply_all(const struct cli_command *self, struct cli_placed *placed, const struct alteration *a)
{
    json_t *settings = NULL;
    if (a->partitions == 0 && a->replicas == 0 && a->config.count == 0 && a->reset.count == 0) {
        cli_error(self, "nothing to change: give --partitions, --replicas, --config or --reset");
    } else {
        settings = parse_settings(self, &a->config, &a->reset);
    }
    if (settings == NULL) {
        cli_end(self, placed->session, 0);
        return CLI_USAGE;
    }
    withdraw_old_confirmation(settings);
    int rc = 0;
    if (a->partitions != 0 || json_object_size(settings) > 0) {
        rc = cli_call(placed->session, "alterTopic",
                      json_pack("{ss so* sO}", "topic", placed->session->rest[0], "partitions",
                                optional_count(a->partitions), "settings", settings),
                      NULL);
    }
    json_decref(settings);
    if (rc != 0 || a->replicas == 0) {
        return cli_end(self, placed->session, rc);
    }
    rc = cli_placed_set_factor(placed, a->replicas);
    const json_t *first = json_array_get(cli_member(placed->placement, "items"), 0);
    const size_t target =
        json_array_size(cli_member(first, "replicas")) - json_array_size(cli_member(first, "removing"));
    if (rc == 0 && a->replicas == 2 && target <= 2) {
        warn_about_two_replicas(placed->session->rest[0]);
    }

    int status = cli_placed_end(self, placed, rc);
    return status == CLI_OK ? CLI_DONE : status;
}

static int alter(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct alteration a = {0};
    struct cli_placed placed = {.session = &s, .partition = CLI_ALL_PARTITIONS};
    struct cli_option options[] = {
        {"partitions", 'p', CLI_NUMBER, &a.partitions, "N",
         "increase the number of partitions to N; it cannot be reduced", 1, 10000},
        {"replicas", 'r', CLI_NUMBER, &a.replicas, "N", "change the number of replicas per partition", 1,
         CLI_REPLICAS_MAX},
        CLI_NO_WAIT_OPTION(placed),
        {"config", 'c', CLI_LIST, &a.config, "NAME=VALUE", "change a topic setting; repeatable", 0, 0},
        {"reset", 0, CLI_LIST, &a.reset, "NAME", "reset a setting to its default; repeatable", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status == CLI_OK) {
        status = apply_all(self, &placed, &a);
    }
    cli_list_free(&a.config);
    cli_list_free(&a.reset);
    if (status != CLI_OK) {
        return status;
    }

    printf(s.target.json ? "{}\n" : "altered %s\n", s.rest[0]);
    return CLI_OK;
}

static int delete_topic(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {
        .kind = "topic", .effect = " and all its records", .missing = FLOTILLA_ERR_UNKNOWN_TOPIC};
    bool discards = false;
    struct cli_option options[] = {{"discard-messages", 0, CLI_FLAG, &discards, NULL,
                                    "delete the topic even if its queues hold messages", 0, 0},
                                   DELETION_OPTIONS(d),
                                   CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK && deletion_asks(d.yes)) {
        status = deletion_name_queues(
            self, &s,
            &(struct affected_queues){
                s.rest[0], .effect = discards ? "reads this topic, and is deleted with its messages"
                                              : "reads this topic, and is deleted if it is empty"});
    }
    if (status == CLI_OK) {
        status = deletion_open(self, &s, &d);
    }
    if (status != CLI_OK) {
        return status;
    }

    json_t *arguments = json_pack("{ss sb}", "topic", s.rest[0], "discard_messages", discards);
    return deletion_end(self, &s, &d, cli_call(&s, "deleteTopic", arguments, NULL));
}

const struct cli_command topic_commands[] = {
    {
        .name = "topic create",
        .arguments = "NAME",
        .summary = "Create a topic and wait until every partition accepts records",
        .common = "partitions replicas config if-not-exists",
        .examples = "  flotilla topic create order.created --partitions 6 --replicas 3\n"
                    "  flotilla topic create clicks --config retention.ms=1h",
        .run = create,
    },
    {
        .name = "topic list",
        .arguments = "",
        .summary = "List the topics with their sizes and rates",
        .examples = "  flotilla topic list\n  flotilla topic list --json",
        .run = list_topics,
    },
    {
        .name = "topic describe",
        .arguments = "TOPIC",
        .summary = "Show a topic's partitions, offsets, receivers and changed settings",
        .examples = "  flotilla topic describe order.created",
        .run = describe,
    },
    {
        .name = "topic alter",
        .arguments = "TOPIC",
        .summary = "Add partitions to a topic, or change its settings or its number of replicas",
        .examples =
            "  flotilla topic alter order.created --partitions 12\n"
            "  flotilla topic alter order.created --replicas 5\n"
            "  flotilla topic alter order.created -c remote.storage.enable=true -c local.retention.ms=1d\n"
            "  flotilla topic alter order.created --config retention.bytes=10GiB --reset retention.ms",
        .run = alter,
    },
    {
        .name = "topic delete",
        .arguments = "TOPIC",
        .summary = "Delete a topic and its data",
        .examples = "  flotilla topic delete order.created",
        .run = delete_topic,
    },
    {0},
};
