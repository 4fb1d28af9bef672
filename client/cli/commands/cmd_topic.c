/* The `flotilla topic` commands: create, list, describe, alter and delete. */
#include "client/cli/commands/commands.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/setting_units.h"
#include "client/cli/util/placement.h"
#include "client/cli/util/topic_usage.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

static void free_pairs(char **pairs, size_t count)
{
    if (pairs == NULL) {
        return;
    }
    for (size_t i = 0; i < 2 * count; i++) {
        free(pairs[i]);
    }
    free(pairs);
}

/* Splits NAME=VALUE items into the array of names and plain values that the library expects. The caller frees
 * it with free_pairs. Returns NULL after printing an error. */
static char **config_pairs(const struct cli_command *self, const struct cli_list *list)
{
    char **pairs = calloc(2 * list->count + 1, sizeof(*pairs));
    if (pairs == NULL) {
        abort();
    }
    for (size_t i = 0; i < list->count; i++) {
        char number[SETTING_NUMBER_SIZE];
        const char *equals = strchr(list->items[i], '='), *value = NULL;
        if (equals == NULL) {
            cli_error(self, "--config takes NAME=VALUE, not \"%s\"", list->items[i]);
        } else {
            pairs[2 * i] = strndup(list->items[i], (size_t)(equals - list->items[i]));
            value = setting_plain_value(self, pairs[2 * i], equals + 1, number);
        }
        if (value == NULL) {
            free_pairs(pairs, list->count);
            return NULL;
        }
        pairs[2 * i + 1] = strdup(value);
    }
    return pairs;
}

enum { CHECK_TIMEOUT_MS = 1000 };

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

static bool has_two_replicas(const struct flotilla_topic_info *topic)
{
    return topic->partition_count > 0 && topic->partitions[0]->replication_factor == 2;
}

/* Parses "1,2,3/2,3,4" into an array that the caller frees, and sets the two counts. Returns NULL after
 * printing an error. */
static uint32_t *parse_assignment(const struct cli_command *self, const char *text, int64_t *partitions,
                                  int64_t *replicas)
{
    if (*partitions != 0 || *replicas != 0) {
        cli_error(self, "--assignment determines --partitions and --replicas; leave those out");
        return NULL;
    }
    uint32_t *ids = calloc(strlen(text) + CLI_REPLICAS_MAX, sizeof(*ids));
    if (ids == NULL) {
        abort();
    }
    size_t count;
    while ((text = cli_parse_replicas(self, "assignment", text, ids + *partitions * *replicas, &count)) !=
           NULL) {
        if ((*partitions)++ > 0 && (int64_t)count != *replicas) {
            cli_error(self, "--assignment needs the same number of nodes for every partition");
            break;
        }
        *replicas = (int64_t)count;
        if (*text++ == '\0') {
            return ids;
        }
    }
    free(ids);
    return NULL;
}

/* Creates the topic and warns if it has two replicas. `replicas` 0 selects the cluster's default, which is
 * two on a two-node cluster. `assignment` may be NULL. Returns 0 or a library error. */
static int create_and_check(struct cli_session *s, uint32_t partitions, uint32_t replicas,
                            const uint32_t *assignment, char **pairs, size_t pair_count)
{
    const struct flotilla_topic_info *topic = NULL;
    int rc = flotilla_topic_create_assigned(s->client, s->rest[0], partitions, replicas, assignment,
                                            (const char *const *)pairs, pair_count, (int)s->target.timeout_ms,
                                            CLI_ERROR(*s));
    if (rc == 0 && replicas == 0) {
        flotilla_topic_describe(s->client, s->rest[0], CHECK_TIMEOUT_MS, &topic, NULL, 0);
    }
    if (rc == 0 && (topic != NULL ? has_two_replicas(topic) : replicas == 2)) {
        warn_about_two_replicas(s->rest[0]);
    }
    flotilla_result_free(topic);
    return rc;
}

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t partitions = 0, replicas = 0;
    const char *assignment = NULL;
    bool if_not_exists = false, exists = false;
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
    char **pairs = status < 0 ? config_pairs(self, &config) : NULL;
    uint32_t *ids = pairs != NULL && assignment != NULL
                        ? parse_assignment(self, assignment, &partitions, &replicas)
                        : NULL;
    if (status < 0 && (pairs == NULL || (assignment != NULL && ids == NULL))) {
        cli_end(self, &s, 0);
        status = CLI_USAGE;
    } else if (status < 0) {
        int rc = create_and_check(&s, (uint32_t)partitions, (uint32_t)replicas, ids, pairs, config.count);
        exists = if_not_exists && rc == FLOTILLA_ERR_TOPIC_EXISTS;
        status = cli_end(self, &s, exists ? 0 : rc);
    }
    free(ids);
    free_pairs(pairs, config.count);
    cli_list_free(&config);
    if (status >= 0) {
        return status;
    }
    if (s.target.json) {
        cli_print_json(json_pack("{s:s, s:b}", "topic", s.rest[0], "created", !exists));
    } else {
        printf(exists ? "%s already exists\n" : "created %s\n", s.rest[0]);
    }
    return CLI_OK;
}

static json_t *partition_json(const struct flotilla_partition_info *p)
{
    return json_pack("{s:I, s:I, s:I, s:o}", "partition", (json_int_t)p->index, "leader",
                     (json_int_t)p->leader_id, "leader_epoch", (json_int_t)p->leader_epoch, "replicas",
                     cli_ids_json(p->replicas, p->replica_count));
}

/* Returns the JSON object that `topic list` prints for one topic. */
static json_t *topic_json(const struct flotilla_topic_info *topic)
{
    json_t *partitions = json_array();
    for (size_t i = 0; i < topic->partition_count; i++) {
        json_array_append_new(partitions, partition_json(topic->partitions[i]));
    }
    return json_pack("{s:s, s:b, s:o}", "topic", topic->name, "internal", topic->internal, "partitions",
                     partitions);
}

static const char *compaction_state(const struct flotilla_compaction_info *c)
{
    if (c->cleaning) {
        return "cleaning";
    }
    if (c->error != 0) {
        return "failed";
    }
    if (c->cleaned_offset < c->target_offset) {
        return "due";
    }
    return c->held_by != 0 ? "held" : "idle";
}

static json_t *compaction_json(const struct flotilla_compaction_info *c)
{
    return json_pack("{s:s, s:I, s:I, s:I, s:I, s:s?, s:o}", "state", compaction_state(c), "target_offset",
                     (json_int_t)c->target_offset, "cleaned_offset", (json_int_t)c->cleaned_offset,
                     "horizon_offset", (json_int_t)c->horizon_offset, "dirty_bytes",
                     (json_int_t)c->dirty_bytes, "error",
                     c->error != 0 ? flotilla_error_name(c->error) : NULL, "held_by",
                     c->held_by != 0 ? json_integer(c->held_by) : json_null());
}

static json_t *description_json(const struct flotilla_topic_info *topic)
{
    json_t *root = topic_json(topic), *config = json_object();
    for (size_t i = 0; i < topic->partition_count; i++) {
        const struct flotilla_partition_info *p = topic->partitions[i];
        json_object_update_new(
            json_array_get(json_object_get(root, "partitions"), i),
            json_pack("{s:o, s:I, s:I, s:I, s:I, s:I}", "in_sync", cli_ids_json(p->in_sync, p->in_sync_count),
                      "log_start_offset", (json_int_t)p->log_start_offset, "high_watermark",
                      (json_int_t)p->high_watermark, "end_offset", (json_int_t)p->end_offset, "size_bytes",
                      (json_int_t)p->size_bytes, "last_stable_offset", (json_int_t)p->last_stable_offset));
        json_object_update_new(json_array_get(json_object_get(root, "partitions"), i), cli_move_json(p));
        if (p->compaction != NULL) {
            json_object_set_new(json_array_get(json_object_get(root, "partitions"), i), "compaction",
                                compaction_json(p->compaction));
        }
    }
    for (size_t i = 0; i < topic->config_count; i++) {
        json_object_set_new(config, topic->config[i]->name, json_string(topic->config[i]->value));
    }
    json_object_set_new(root, "config", config);
    return root;
}

struct listing {
    bool all;
    bool no_counts;
    const struct flotilla_topics *before; /* The first measurement, or NULL with `no_counts`. */
    const struct flotilla_topics *now;
};

static void print_topics(const struct listing *l)
{
    static const char *const headings[] = {"TOPIC",   "PARTITIONS", "REPLICAS", "LEADERLESS",
                                           "RECORDS", "SIZE",       "RECORDS/S"};
    static const bool right[] = {false, true, true, true, true, true, true};
    struct cli_table *table = cli_table_create(headings, right, l->no_counts ? 4 : 7);
    for (size_t i = 0; i < l->now->count; i++) {
        const struct flotilla_topic_info *topic = l->now->topics[i];
        if (!l->all && topic->internal) {
            continue;
        }
        struct topic_usage usage = topic_usage_of(l->before, l->now, i);
        cli_table_cell(table, "%s", topic->name);
        cli_table_cell(table, "%zu", topic->partition_count);
        cli_table_cell(table, "%zu",
                       topic->partition_count > 0 ? topic->partitions[0]->replication_factor : 0);
        cli_table_cell(table, "%zu", usage.leaderless);
        if (!l->no_counts) {
            topic_usage_cells(table, &usage);
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_topics_json(const struct listing *l)
{
    json_t *root = json_array();
    for (size_t i = 0; i < l->now->count; i++) {
        if (!l->all && l->now->topics[i]->internal) {
            continue;
        }
        json_t *topic = topic_json(l->now->topics[i]);
        if (!l->no_counts) {
            struct topic_usage usage = topic_usage_of(l->before, l->now, i);
            json_object_update_new(topic, topic_usage_json(&usage));
        }
        json_array_append_new(root, topic);
    }
    cli_print_json(root);
}

/* Returns 0 or a library error. */
static int fetch_listing(struct cli_session *s, struct listing *l, int64_t sample_ms)
{
    int timeout_ms = (int)s->target.timeout_ms;
    if (l->no_counts) {
        return flotilla_topic_list(s->client, timeout_ms, &l->now, CLI_ERROR(*s));
    }
    int rc = flotilla_topic_measure(s->client, timeout_ms, &l->before, CLI_ERROR(*s));
    if (rc != 0) {
        return rc;
    }
    int64_t elapsed_ms = (int64_t)((cli_now_ns() - l->before->measured_ns) / 1000000);
    if (elapsed_ms < sample_ms) {
        cli_sleep_ms(sample_ms - elapsed_ms);
    }
    return flotilla_topic_measure(s->client, timeout_ms, &l->now, CLI_ERROR(*s));
}

static int list_topics(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct listing l = {0};
    int64_t sample_ms = TOPIC_USAGE_SAMPLE_MS;
    struct cli_option options[] = {
        {"all", 'a', CLI_FLAG, &l.all, NULL, "include internal topics", 0, 0},
        {"sample", 0, CLI_DURATION, &sample_ms, "TIME", "measure the rates over this time", 100, 3600000},
        {"no-counts", 0, CLI_FLAG, &l.no_counts, NULL, "omit records, sizes and rates, which is faster", 0,
         0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0) {
        status = cli_end(self, &s, fetch_listing(&s, &l, sample_ms));
    }
    if (status < 0) {
        s.target.json ? print_topics_json(&l) : print_topics(&l);
        status = CLI_OK;
    }
    flotilla_result_free(l.before);
    flotilla_result_free(l.now);
    return status;
}

static void offset_cell(struct cli_table *table, int64_t offset)
{
    cli_table_cell(table, offset >= 0 ? "%" PRId64 : "-", offset);
}

static void print_compaction_row(struct cli_table *table, uint32_t index,
                                 const struct flotilla_compaction_info *c)
{
    const char *state = compaction_state(c);
    char bytes[32];
    cli_table_cell(table, "%" PRIu32, index);
    offset_cell(table, c->horizon_offset);
    offset_cell(table, c->cleaned_offset);
    offset_cell(table, c->target_offset);
    cli_table_cell(table, "%s", cli_bytes(bytes, sizeof(bytes), c->dirty_bytes));
    if (strcmp(state, "failed") == 0) {
        cli_table_cell(table, "failed: %s", flotilla_error_name(c->error));
    } else if (strcmp(state, "held") == 0) {
        cli_table_cell(table, "held by node %" PRIu32, c->held_by);
    } else {
        cli_table_cell(table, "%s", state);
    }
}

/* Prints nothing unless the topic is compacted. */
static void print_compaction(const struct flotilla_topic_info *topic)
{
    static const char *const headings[] = {"PARTITION", "HORIZON", "CLEANED",
                                           "TARGET",    "DIRTY",   "COMPACTION"};
    static const bool right[] = {true, true, true, true, true, false};
    struct cli_table *table = cli_table_create(headings, right, 6);
    bool has_rows = false;
    for (size_t i = 0; i < topic->partition_count; i++) {
        const struct flotilla_partition_info *p = topic->partitions[i];
        if (p->compaction != NULL) {
            print_compaction_row(table, p->index, p->compaction);
            has_rows = true;
        }
    }
    if (has_rows) {
        cli_table_print(table, stdout);
        putchar('\n');
    }
    cli_table_destroy(table);
}

static bool has_open_transaction(const struct flotilla_topic_info *topic)
{
    for (size_t i = 0; i < topic->partition_count; i++) {
        if (topic->partitions[i]->last_stable_offset < topic->partitions[i]->high_watermark) {
            return true;
        }
    }
    return false;
}

static void print_partitions(const struct flotilla_topic_info *topic)
{
    static const char *const headings[] = {"PARTITION",   "LEADER",   "EPOCH",          "REPLICAS",
                                           "IN SYNC",     "START",    "HIGH WATERMARK", "SIZE",
                                           "LAST STABLE", "PLACEMENT"};
    static const bool right[] = {true, true, true, false, false, true, true, true, true, false};
    bool shows_stable = has_open_transaction(topic);
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < topic->partition_count; i++) {
        const struct flotilla_partition_info *p = topic->partitions[i];
        char text[CLI_IDS_TEXT_SIZE], bytes[32];
        cli_table_cell(table, "%" PRIu32, p->index);
        cli_table_cell(table, p->leader_id != 0 ? "%" PRIu32 : "none", p->leader_id);
        cli_table_cell(table, "%" PRId32, p->leader_epoch);
        cli_table_cell(table, "%s", cli_ids_text(text, p->replicas, p->replica_count));
        cli_table_cell(table, "%s",
                       p->in_sync_count > 0 ? cli_ids_text(text, p->in_sync, p->in_sync_count) : "-");
        offset_cell(table, p->log_start_offset);
        offset_cell(table, p->high_watermark);
        cli_table_cell(table, "%s",
                       p->size_bytes >= 0 ? cli_bytes(bytes, sizeof(bytes), (uint64_t)p->size_bytes) : "-");
        if (shows_stable) {
            offset_cell(table, p->last_stable_offset);
        } else {
            cli_table_cell(table, "%s", "");
        }
        cli_table_cell(table, "%s", cli_move_text(text, p));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static const char *source_of(const struct flotilla_config_entry *setting)
{
    return setting->is_cluster_default ? "cluster" : setting->is_default ? "default" : "set";
}

static void print_description(const struct flotilla_topic_info *topic)
{
    print_partitions(topic);
    putchar('\n');
    print_compaction(topic);
    if (topic->config_count == 0) { /* Every topic has settings, so the node has withheld them. */
        puts("Showing the settings needs the right describe-configs on this topic.");
        return;
    }
    static const char *const config_headings[] = {"SETTING", "VALUE", ""};
    struct cli_table *table = cli_table_create(config_headings, NULL, 3);
    for (size_t i = 0; i < topic->config_count; i++) {
        cli_table_cell(table, "%s", topic->config[i]->name);
        cli_table_cell(table, "%s", topic->config[i]->value);
        cli_table_cell(table, "%s", source_of(topic->config[i]));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_topic_info *topic = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0) {
        status = cli_end(
            self, &s,
            flotilla_topic_describe(s.client, s.rest[0], (int)s.target.timeout_ms, &topic, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    s.target.json ? cli_print_json(description_json(topic)) : print_description(topic);
    if (has_two_replicas(topic)) {
        fflush(stdout);
        warn_about_two_replicas(topic->name);
    }
    flotilla_result_free(topic);
    return CLI_OK;
}

struct alteration {
    int64_t partitions;
    int64_t replicas;
    struct cli_list config;
    struct cli_list reset;
};

/* Makes the changes other than that of the replication factor. Returns 0 or a library error. */
static int apply(struct cli_session *s, const struct alteration *a, char **pairs)
{
    if (a->partitions == 0 && a->config.count == 0 && a->reset.count == 0) {
        return 0;
    }
    return flotilla_topic_alter(s->client, s->rest[0], (uint32_t)a->partitions, (const char *const *)pairs,
                                a->config.count, a->reset.items, a->reset.count, (int)s->target.timeout_ms,
                                CLI_ERROR(*s));
}

/* Returns -1 if the caller should report success, or else an exit status. The settings change first, because
 * a lower min.insync.replicas may allow the replication factor. */
static int apply_all(const struct cli_command *self, struct cli_placed *placed, const struct alteration *a)
{
    char **pairs = NULL;
    if (a->partitions == 0 && a->replicas == 0 && a->config.count == 0 && a->reset.count == 0) {
        cli_error(self, "nothing to change: give --partitions, --replicas, --config or --reset");
    } else {
        pairs = config_pairs(self, &a->config);
    }
    if (pairs == NULL) {
        cli_end(self, placed->session, 0);
        return CLI_USAGE;
    }
    int rc = apply(placed->session, a, pairs);
    free_pairs(pairs, a->config.count);
    if (rc != 0 || a->replicas == 0) {
        return cli_end(self, placed->session, rc);
    }
    rc = cli_placed_set_factor(placed, a->replicas);
    if (rc == 0 && a->replicas == 2) {
        warn_about_two_replicas(placed->session->rest[0]);
    }
    return cli_placed_end(self, placed, rc);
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
    if (status < 0) {
        status = apply_all(self, &placed, &a);
    }
    cli_list_free(&a.config);
    cli_list_free(&a.reset);
    if (status >= 0) {
        return status;
    }
    printf(s.target.json ? "{\"topic\":\"%s\",\"altered\":true}\n" : "altered %s\n", s.rest[0]);
    return CLI_OK;
}

static int delete_topic(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {
        .kind = "topic", .effect = " and all its records", .missing = FLOTILLA_ERR_UNKNOWN_TOPIC};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status < 0 && deletion_asks(d.yes)) {
        status = deletion_name_queues(
            self, &s,
            &(struct affected_queues){s.rest[0],
                                      .effect = "reads this topic, and is deleted with its messages"});
    }
    if (status >= 0 || (status = deletion_open(self, &s, &d)) >= 0) {
        return status;
    }
    return deletion_end(self, &s, &d,
                        flotilla_topic_delete(s.client, s.rest[0], (int)s.target.timeout_ms, CLI_ERROR(s)));
}

const struct cli_command topic_commands[] = {
    {
        .name = "topic create",
        .arguments = "NAME",
        .summary = "Create a topic and wait until every partition accepts records",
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
        .summary = "Show a topic's partitions, leaders, offsets and settings",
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
