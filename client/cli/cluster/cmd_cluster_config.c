/* The `flotilla cluster config` commands: get, set and unset. */
#include "client/cli/usage/settings.h"
#include "client/cli/util/operation.h"

#include <string.h>

enum { NAMES_MAX = 64 };

/* Keeps only the settings that the command names. Returns false after printing an error. */
static bool select_settings(const struct cli_command *self, const struct cli_session *s, json_t *defaults)
{
    json_t *named = json_object();
    for (int i = 0; i < s->rest_count; i++) {
        json_t *value = json_object_get(cli_member(defaults, "settings"), s->rest[i]);
        if (settings_list_has(defaults, "unused", s->rest[i]) ||
            json_object_set(named, s->rest[i], value) != 0) {
            cli_error(
                self,
                "no cluster-wide default %s is set or in use; `flotilla cluster config get --all` lists them",
                s->rest[i]);
            json_decref(named);
            return false;
        }
    }
    return json_object_set_new(defaults, "settings", named) == 0;
}

static int get(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool all = false;
    struct cli_option options[] = {ALL_SETTINGS_OPTION(all), CLI_TARGET_OPTIONS(s.target)};
    json_t *defaults;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, NAMES_MAX);
    if (status == CLI_OK)
        status = cli_end(self, &s, cli_call(&s, "getDefaults", json_object(), &defaults));
    if (status != CLI_OK)
        return status;

    bool is_known = s.rest_count == 0 || select_settings(self, &s, defaults);
    if (is_known)
        s.target.json ? cli_print_json(json_incref(defaults))
                      : settings_print_topic(defaults, all || s.rest_count > 0);
    json_decref(defaults);
    return is_known ? CLI_OK : CLI_FAILED;
}

/* Adds NAME=VALUE or, if `is_unset`, NAME. Returns false after printing an error. */
static bool add_change(const struct cli_command *self, json_t *settings, char *name, bool is_unset)
{
    char number[SETTING_NUMBER_SIZE], *equals = strchr(name, '=');
    const char *value = NULL;
    if (!is_unset && equals == NULL) {
        cli_error(self, "%s: expected NAME=VALUE, such as log.retention.ms=1d", name);
        return false;
    }
    if (!is_unset) {
        *equals = '\0';
        if ((value = setting_plain_value(self, name, equals + 1, number)) == NULL)
            return false;
    }
    if (json_object_get(settings, name) == NULL &&
        json_object_set_new(settings, name, json_pack("s?", value)) == 0)
        return true;
    cli_error(self, "%s is given twice, or is not UTF-8", name);
    return false;
}

static int change(const struct cli_command *self, int argc, char **argv, bool is_unset)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    char text[64];
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, NAMES_MAX);
    if (status != CLI_OK)
        return status;

    json_t *settings = json_object();
    for (int i = 0; i < s.rest_count; i++) {
        if (!add_change(self, settings, s.rest[i], is_unset)) {
            json_decref(settings);
            cli_end(self, &s, 0);
            return CLI_USAGE;
        }
    }
    snprintf(text, sizeof(text), "changed %d cluster-wide default%s", s.rest_count,
             s.rest_count == 1 ? "" : "s");
    return cli_finish_operation(self, &s, &(struct cli_operation){"alterDefaults", .text = text},
                                json_pack("{so}", "settings", settings));
}

static int set(const struct cli_command *self, int argc, char **argv)
{
    return change(self, argc, argv, false);
}

static int unset(const struct cli_command *self, int argc, char **argv)
{
    return change(self, argc, argv, true);
}

const struct cli_command cluster_config_commands[] = {
    {
        .name = "cluster config get",
        .arguments = "[NAME...]",
        .summary = "Show the cluster-wide defaults for topics",
        .examples =
            "  flotilla cluster config get --all\n  flotilla cluster config get log.retention.ms --json",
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
