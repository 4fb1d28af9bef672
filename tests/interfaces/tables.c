/* interface_tables NAME: prints one group of the programs' tables for declared.py. */
#include "client/cli/base/option_spellings.h"
#include "client/cli/dispatch/commands.h"
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/app/frontends.h"
#include "node/cluster/metadata/defaults.h"
#include "node/config/settings.h"
#include "node/env/limit_table.h"
#include "proto/queue/pattern.h"
#include "proto/reserved_headers.h"

/* These files keep their tables private. Two of their names would collide. */
#include "client/cli/dispatch/spellings.c"
#define parse_choice parse_option_choice
#include "client/core/base/options.c"
#undef parse_choice
#undef BOOLEAN
#include "node/monitor/alert.c"
#include "proto/queue/settings.c"

/* ---- settings ---- */

static void end_with_range(int64_t min, int64_t max)
{
    if (max == INT64_MAX && min != INT64_MIN)
        printf(", from %" PRId64, min);
    else if (max != INT64_MAX && (min != 0 || max != 0))
        printf(", %" PRId64 " to %" PRId64, min, max);
    putchar('\n');
}

static void print_choices(const char *scope, const char *name, const char *const *choices)
{
    for (; choices != NULL && *choices != NULL; choices++)
        printf("%s %s accepts %s\n", scope, name, *choices);
}

static void print_node_settings(void)
{
    static struct settings_table table;
    settings_table_init(&table, &built_protocols);
    for (const struct setting *s = table.items; s < table.items + table.count; s++) {
        char range[256] = "choice";
        if (s->kind != SETTING_CHOICE)
            setting_range(s, range, sizeof(range));
        printf("node %s: %s, default \"%s\"\n", s->name, range, s->default_value);
        print_choices("node", s->name, s->choices);
    }
}

static void print_topic_setting(const char *scope, const char *name, const struct topic_config_key *key)
{
    static const char *const types[] = {
        [TOPIC_CONFIG_BOOLEAN] = "boolean", [TOPIC_CONFIG_STRING] = "text", [TOPIC_CONFIG_INT] = "int",
        [TOPIC_CONFIG_LONG] = "long",       [TOPIC_CONFIG_RATIO] = "ratio", [TOPIC_CONFIG_LIST] = "list"};
    printf("%s %s: %s, default \"%s\"", scope, name, types[key->type],
           key->default_value != NULL ? key->default_value : "");
    end_with_range(key->min, key->max);

    /* Only the parser knows the choices. It lists them when it rejects a value. */
    struct error error;
    char *rest;
    int64_t value;
    if (key->parse == NULL || key->name == NULL || topic_config_parse(key, "?", &value, &error) == 0)
        return;
    for (char *word = strtok_r(error.message, " ,;:()", &rest); word != NULL;
         word = strtok_r(NULL, " ,;:()", &rest))
        if (isalpha((unsigned char)word[0]) && topic_config_parse(key, word, &value, NULL) == 0)
            printf("%s %s accepts %s\n", scope, name, word);
}

static void print_topic_settings(void)
{
    size_t count;
    const struct topic_config_key *key = topic_config_keys(&count);
    for (size_t i = 0; i < count; i++)
        print_topic_setting("topic", key[i].name, &key[i]);
    for (key = NULL; (key = defaults_next_key(key)) != NULL;)
        print_topic_setting("cluster", key->broker_name, key);
}

static void print_queue_settings(void)
{
    static const char *const types[] = {
        [TEXT] = "text", [CHOICE] = "choice", [NUMBER] = "number", [SIZE] = "size", [DURATION] = "duration"};
    for (const struct key *key = keys; key < keys + CLI_COUNT(keys); key++) {
        printf("queue %s: %s%s%s, default \"%s\"", key->public.name, key->public.is_fixed ? "fixed " : "",
               types[key->syntax], key->allows_none ? " or none" : "", key->public.default_value);
        end_with_range(key->min, key->max);
        print_choices("queue", key->public.name, key->choices);
    }
}

static void print_library_options(void)
{
    static const char *const types[] = {[OPTION_NUMBER] = "number",
                                        [OPTION_SIZE] = "size",
                                        [OPTION_CHOICE] = "choice",
                                        [OPTION_TEXT] = "text",
                                        [OPTION_SECRET] = "secret"};
    for (const struct option *o = option_table; o < option_table + CLI_COUNT(option_table); o++) {
        printf("library %s: %s, default \"%s\"", o->name, types[o->kind], o->default_value);
        end_with_range(o->min, o->max);
        char choice[64];
        int length;
        for (const char *at = o->choices; at != NULL && sscanf(at, "%63s%n", choice, &length) == 1;
             at += length)
            printf("library %s accepts %s\n", o->name, choice);
    }
}

static void print_settings(void)
{
    print_node_settings();
    print_topic_settings();
    print_queue_settings();
    print_library_options();
}

/* ---- commands ---- */

static void print_option(const char *command, const struct cli_option *o)
{
    static const char *const types[] = {
        [CLI_FLAG] = "flag",         [CLI_TEXT] = "text",     [CLI_CONDITION] = "condition",
        [CLI_BOOLEAN] = "boolean",   [CLI_NUMBER] = "number", [CLI_SIZE] = "size",
        [CLI_DURATION] = "duration", [CLI_LIST] = "list"};
    if (o->help == NULL) {
        printf("%s takes the connection options\n", command);
        command = "connection option";
    }
    if (o->letter != 0)
        printf("%s --%s is also -%c\n", command, o->name, o->letter);
    printf("%s --%s\t%s\t%s\n", command, o->name, o->argument != NULL ? o->argument : "",
           o->help != NULL ? o->help : ""); /* declared.py reads choices and defaults from these. */
    printf("%s --%s: %s", command, o->name, types[o->kind]);
    char text[256];
    if (cli_option_default(o, text, sizeof(text))[0] != '\0')
        printf(", default \"%s\"", text);
    end_with_range(o->min, o->max);
}

/* A command's options are local to its function. The linker replaces its call of cli_parse with this one,
 * which ends the command. */
__typeof__(cli_parse) __wrap_cli_parse;
int __wrap_cli_parse(const struct cli_command *command, const struct cli_option *options, size_t count,
                     int argc, char **argv, char ***rest, int min_rest, int *rest_count, int max_rest)
{
    (void)argc, (void)argv, (void)rest, (void)rest_count, (void)max_rest;
    printf("%s needs %d of the arguments \"%s\"\n", command->name, min_rest, command->arguments);
    for (size_t i = 0; i < count; i++)
        print_option(command->name, &options[i]);
    return CLI_DONE;
}

static void print_commands(void)
{
    const struct cli_command *command;
    for (size_t i = 0; (command = cli_command_at(i)) != NULL; i++)
        command->run(command, 2, (char *[]){"flotilla", "--help", NULL});
    for (size_t i = 0; i < OPTION_SPELLINGS; i++)
        printf("spelling of --%s: %s\n", option_spellings[i].name, option_spellings[i].spelling);
    for (size_t i = 0; i < CLI_COUNT(word_synonyms); i++)
        printf("spelling of %s: %s\n", word_synonyms[i].name, word_synonyms[i].spelling);
    for (size_t i = 0; i < CLI_COUNT(command_synonyms); i++)
        printf("spelling of %s: %s\n", command_synonyms[i].name, command_synonyms[i].spelling);
}

/* ---- other tables ---- */

static void print_codes(void)
{
#define X(name, number, class, ...)                                                                          \
    printf("error %s: %s, HTTP status %u\n", error_name(number), #class, problem_status(number));
    ERROR_TABLE(X)
#undef X
#define X(name, code, ...) printf("problem %s\n", code);
    PROBLEM_TABLE(X)
#undef X
    for (size_t i = 0; i < CLI_COUNT(rules); i++)
        printf("alert %s\n", rules[i].code);
    for (size_t i = 0; i < reserved_header_count; i++)
        printf("header %s\n", reserved_headers[i].name);
}

/* These limits and costs decide whether a metadata command is applied, so all versions must agree on them. */
static void print_limits(void)
{
    static const char *const patterns[] = {"orders",      "^a.*z$",     "[a-f0-9]{2,8}", "(ab|cd)+e?",
                                           "(a(bc)*){3}", "(?i)\\bjob", "^(?!amq\\.)",   "(?<=a)b"};
    for (size_t i = 0; i < CLI_COUNT(patterns); i++) {
        struct pattern *pattern = pattern_create(patterns[i], NULL);
        printf("pattern %s costs %u\n", patterns[i], pattern != NULL ? pattern_steps(pattern) : 0);
        pattern_destroy(pattern);
    }
    for (enum limit_id id = LIMIT_METADATA_BYTES; id <= LIMIT_TOPIC_LABEL_BYTES; id++)
        printf("limit %s = %" PRIu64 "\n", limit_spec(id)->name, limit_spec(id)->value);
}

static void print_openapi(void)
{
    json_t *document = openapi_create();
    json_dumpf(document, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
    json_decref(document);
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*print)(void);
    } groups[] = {{"settings", print_settings},
                  {"commands", print_commands},
                  {"codes", print_codes},
                  {"limits", print_limits},
                  {"openapi", print_openapi}};
    for (size_t i = 0; argc == 2 && i < CLI_COUNT(groups); i++) {
        if (strcmp(argv[1], groups[i].name) == 0) {
            groups[i].print();
            return 0;
        }
    }
    return 2;
}
