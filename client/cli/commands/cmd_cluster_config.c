/* The `flotilla cluster config` commands: get, set and unset. */
#include "client/cli/commands/commands.h"
#include "client/cli/usage/setting_units.h"
#include "client/cli/util/connect.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

enum { NAMES_MAX = 64 };

static const struct flotilla_config_entry *find(const struct flotilla_cluster_config *config,
                                                const char *name)
{
    for (size_t i = 0; i < config->count; i++) {
        if (strcmp(config->entries[i]->name, name) == 0) {
            return config->entries[i];
        }
    }
    return NULL;
}

static void print_json(const struct flotilla_config_entry *const *entries, size_t count)
{
    json_t *root = json_object();
    for (size_t i = 0; i < count; i++) {
        json_object_set_new(
            root, entries[i]->name,
            json_pack("{s:s, s:b}", "value", entries[i]->value, "set", !entries[i]->is_default));
    }
    cli_print_json(root);
}

static void print_table(const struct flotilla_config_entry *const *entries, size_t count)
{
    static const char *const headings[] = {"SETTING", "VALUE", ""};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < count; i++) {
        cli_table_cell(table, "%s", entries[i]->name);
        cli_table_cell(table, "%s", entries[i]->value);
        cli_table_cell(table, "%s", entries[i]->is_default ? "default" : "set");
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

/* Prints the named settings, or all of them. Returns the exit status. */
static int print_config(const struct cli_command *self, const struct cli_session *s,
                        const struct flotilla_cluster_config *config)
{
    const struct flotilla_config_entry *named[NAMES_MAX];
    for (int i = 0; i < s->rest_count; i++) {
        named[i] = find(config, s->rest[i]);
        if (named[i] == NULL) {
            cli_error(self, "no cluster-wide default %s is set or in use; omit the name to list them",
                      s->rest[i]);
            return CLI_FAILED;
        }
    }
    const struct flotilla_config_entry *const *entries = s->rest_count > 0 ? named : config->entries;
    size_t count = s->rest_count > 0 ? (size_t)s->rest_count : config->count;
    if (s->target.json) {
        print_json(entries, count);
    } else {
        print_table(entries, count);
    }
    return CLI_OK;
}

static int get(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_cluster_config *config = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, NAMES_MAX);
    if (status >= 0) {
        return status;
    }
    int rc = flotilla_cluster_config_describe(s.client, (int)s.target.timeout_ms, &config, CLI_ERROR(s));
    status = rc == 0 ? print_config(self, &s, config) : CLI_OK;
    flotilla_result_free(config);
    int ended = cli_end(self, &s, rc);
    return rc != 0 ? ended : status;
}

static int finish_change(const struct cli_command *self, struct cli_session *s, int rc)
{
    if (rc == 0 && s->target.json) {
        printf("{\"changed\":%d}\n", s->rest_count);
    } else if (rc == 0) {
        printf("changed %d cluster-wide default%s\n", s->rest_count, s->rest_count == 1 ? "" : "s");
    }
    int status = cli_end(self, s, rc);
    return status >= 0 ? status : CLI_OK;
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const char *pairs[2 * NAMES_MAX];
    char numbers[NAMES_MAX][SETTING_NUMBER_SIZE];
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, NAMES_MAX);
    if (status >= 0) {
        return status;
    }
    for (int i = 0; i < s.rest_count; i++) {
        char *equals = strchr(s.rest[i], '=');
        if (equals == NULL) {
            cli_error(self, "%s: expected NAME=VALUE, such as log.retention.ms=1d", s.rest[i]);
            cli_end(self, &s, 0);
            return CLI_USAGE;
        }
        *equals = '\0';
        pairs[2 * i] = s.rest[i];
        pairs[2 * i + 1] = setting_plain_value(self, s.rest[i], equals + 1, numbers[i]);
        if (pairs[2 * i + 1] == NULL) {
            cli_end(self, &s, 0);
            return CLI_USAGE;
        }
    }
    return finish_change(self, &s,
                         flotilla_cluster_config_alter(s.client, pairs, (size_t)s.rest_count, NULL, 0,
                                                       (int)s.target.timeout_ms, CLI_ERROR(s)));
}

static int unset(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, NAMES_MAX);
    if (status >= 0) {
        return status;
    }
    return finish_change(self, &s,
                         flotilla_cluster_config_alter(s.client, NULL, 0, (const char *const *)s.rest,
                                                       (size_t)s.rest_count, (int)s.target.timeout_ms,
                                                       CLI_ERROR(s)));
}

const struct cli_command cluster_config_commands[] = {
    {
        .name = "cluster config get",
        .arguments = "[NAME...]",
        .summary = "Show the cluster-wide defaults for topics",
        .examples = "  flotilla cluster config get\n  flotilla cluster config get log.retention.ms --json",
        .run = get,
    },
    {
        .name = "cluster config set",
        .arguments = "NAME=VALUE...",
        .summary = "Change defaults, for all existing and future topics without a value of their own",
        .examples = "  flotilla cluster config set log.retention.ms=1d num.partitions=12",
        .run = set,
    },
    {
        .name = "cluster config unset",
        .arguments = "NAME...",
        .summary = "Restore the built-in values of cluster-wide defaults",
        .examples = "  flotilla cluster config unset log.retention.ms",
        .run = unset,
    },
    {0},
};
