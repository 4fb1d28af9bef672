#include "client/cli/usage/settings.h"

#include "client/cli/util/operation.h"
#include "proto/queue/settings.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <string.h>

const char *setting_plain_value(const struct cli_command *command, const char *name, const char *value,
                                char number[SETTING_NUMBER_SIZE])
{
    struct error error;
    const char *plain = setting_convert(name, value, number, &error);
    if (plain == NULL) {
        cli_error(command, "%s", error_describe(&error));
    }
    return plain;
}

struct cli_option setting_option(const struct queue_setting_key *key, const char **value,
                                 char help[SETTING_HELP_SIZE])
{
    char allowed[128];
    queue_setting_allowed(key, allowed, sizeof(allowed));
    bool is_boolean = strcmp(allowed, "false, true") == 0;
    /* Ranges rarely matter, and an error names them. */
    bool shows_allowed = !is_boolean && !isdigit(allowed[0]);
    snprintf(help, SETTING_HELP_SIZE, shows_allowed ? "%c%.*s (%s)" : "%c%.*s", tolower(key->help[0]),
             (int)strlen(key->help) - 2, key->help + 1, allowed);
    return (struct cli_option){.name = key->name,
                               .kind = is_boolean ? CLI_BOOLEAN : CLI_TEXT,
                               .value = value,
                               .argument = is_boolean ? "[false]" : queue_setting_placeholder(key),
                               .help = help};
}

/* ---- the table ---- */

struct listing {
    bool all;
    struct cli_table *table; /* NULL until it has a row. */
    size_t omitted;
};

/* Returns true if the setting is shown. The caller then adds the cell of its source. */
static bool begin_row(struct listing *l, const char *name, const char *value, bool is_changed)
{
    static const char *const headings[] = {"SETTING", "VALUE", "SOURCE"};
    if (!is_changed && !l->all) {
        l->omitted++;
        return false;
    }
    if (l->table == NULL)
        l->table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    cli_table_cell(l->table, "%s", name);
    cli_table_cell(l->table, "%s", value[0] != 0 ? value : is_changed ? "\"\"" : "-");
    return true;
}

static void finish(struct listing *l)
{
    if (l->table != NULL) {
        cli_table_print(l->table, stdout);
        cli_table_destroy(l->table);
    }
    if (l->omitted > 0)
        printf("%s settings have their defaults; --all shows them.\n",
               l->table != NULL ? "The other" : "All");
}

static void source_cell(struct cli_table *table, const json_t *q, const char *source)
{
    if (source == NULL || strcmp(source, "queue") == 0)
        cli_table_cell(table, "%s", source != NULL ? "set" : "default");
    else if (strcmp(source, "amqp-default") == 0)
        cli_table_cell(table, "default of AMQP");
    else if (strcmp(source, "implied") == 0)
        cli_table_cell(table, "implied");
    else if (strcmp(source, "policy") == 0)
        cli_table_cell(table, "policy %s", cli_member_text(q, "policy"));
    else
        cli_table_cell(table, "operator policy %s", cli_member_text(q, "operator_policy"));
}

void settings_print_queue(const json_t *queue, bool all)
{
    struct listing l = {.all = all};
    char text[UNITS_TEXT_SIZE];
    const char *name;
    json_t *value;
    json_object_foreach (cli_member(queue, "effective_settings"), name, value) {
        const char *source = json_string_value(json_object_get(cli_member(queue, "setting_sources"), name));
        if (begin_row(&l, name, queue_setting_with_unit(name, cli_member_text(value, ""), text),
                      source != NULL))
            source_cell(l.table, queue, source);
    }
    finish(&l);
}

bool settings_list_has(const json_t *topic, const char *list, const char *name)
{
    const json_t *item;
    for (size_t i = 0; (item = json_array_get(cli_member(topic, list), i)) != NULL; i++) {
        if (strcmp(cli_member_text(item, ""), name) == 0) {
            return true;
        }
    }
    return false;
}

void settings_print_topic(const json_t *topic, bool all)
{
    struct listing l = {.all = all};
    char text[SETTING_NUMBER_SIZE];
    const char *name;
    json_t *value;
    json_object_foreach (cli_member(topic, "settings"), name, value) {
        const char *source = settings_list_has(topic, "overridden", name)  ? "set"
                             : settings_list_has(topic, "inherited", name) ? "cluster"
                                                                           : NULL;
        if (!settings_list_has(topic, "unused", name) &&
            begin_row(&l, name, setting_with_unit(name, cli_member_text(value, ""), text), source != NULL))
            cli_table_cell(l.table, "%s", source != NULL ? source : "default");
    }
    finish(&l);
}
