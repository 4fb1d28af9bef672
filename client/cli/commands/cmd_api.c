/* The command `flotilla api`, which lists, describes and runs the nodes' operations. */
#include "client/cli/util/operation.h"
#include <limits.h>
#include <string.h>

static const struct cli_column operation_columns[] = {
    {"OPERATION", .path = "id"}, {"PURPOSE", .path = "summary"}, {0}};

static const struct cli_column argument_columns[] = {
    {"ARGUMENT", .path = "name"},
    {"TYPE", .path = "type"},
    {"REQUIRED", .path = "required"},
    {"MEANING", .path = "description"},
    {0},
};

static void print_description(const json_t *operation)
{
    cli_line(stdout, "%s", cli_member_text(operation, "summary"));
    cli_line(stdout, "HTTP:  %s %s", cli_member_text(operation, "method"),
             cli_member_text(operation, "path"));
    cli_line(stdout, "Right: %s", cli_member_text(operation, "right"));
    if (json_array_size(cli_member(operation, "arguments")) > 0) {
        putchar('\n');
        cli_print_table(cli_member(operation, "arguments"), argument_columns);
    }
}

static bool takes_text(const json_t *operation, const char *name)
{
    const json_t *argument;
    for (size_t i = 0; (argument = json_array_get(cli_member(operation, "arguments"), i)) != NULL; i++)
        if (strcmp(cli_member_text(argument, "name"), name) == 0)
            return strcmp(cli_member_text(argument, "type"), "string") == 0;
    return true;
}

/* Adds NAME=VALUE, or the members of a JSON object, to `arguments`. Returns false if the word is neither. A
 * value that does not have its argument's type stays text, and the node reports it. */
static bool add_argument(json_t *arguments, const json_t *operation, const char *word)
{
    if (word[0] == '{')
        return json_object_update_new(arguments, json_loads(word, JSON_REJECT_DUPLICATES, NULL)) == 0;
    const char *equals = strchr(word, '=');
    char name[64];
    if (equals == NULL)
        return false;
    snprintf(name, sizeof(name), "%.*s", (int)(equals - word), word);
    json_t *value = takes_text(operation, name) ? NULL : json_loads(equals + 1, JSON_DECODE_ANY, NULL);
    return json_object_set_new(arguments, name, value != NULL ? value : json_string(equals + 1)) == 0;
}

static void print_indented(const json_t *result)
{
    json_dumpf(result, stdout, JSON_INDENT(2));
    putchar('\n');
}

static int run_operation(const struct cli_command *self, struct cli_session *s)
{
    json_t *operation;
    int status = cli_call(s, "getOperation", json_pack("{ss}", "id", s->rest[0]), &operation);
    if (status != 0)
        return cli_end(self, s, status);
    json_t *arguments = json_object();
    int parsed = 1;
    while (parsed < s->rest_count && add_argument(arguments, operation, s->rest[parsed]))
        parsed++;
    json_decref(operation);
    if (parsed == s->rest_count)
        return cli_finish_operation(self, s, &(struct cli_operation){s->rest[0], .print = print_indented},
                                    arguments);
    json_decref(arguments);
    cli_end(self, s, 0);
    cli_error(self, "argument %d is neither NAME=VALUE nor a JSON object", parsed);
    return CLI_USAGE;
}

static int api(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation list = {"listOperations", .is_paged = true,
                                              .columns = operation_columns};
    static const struct cli_operation describe = {"getOperation", {"id"}, .print = print_description};
    struct cli_session s = CLI_SESSION;
    bool describes = false;
    const struct cli_option options[] = {
        {"describe", 0, CLI_FLAG, &describes, NULL, "show the operation's arguments instead of running it", 0,
         0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, INT_MAX);
    if (status != CLI_OK)
        return status;

    if (s.rest_count == 0 || describes)
        return cli_finish_operation(self, &s, s.rest_count == 0 ? &list : &describe, json_object());
    return run_operation(self, &s);
}

const struct cli_command api_commands[] = {
    {
        .name = "api",
        .arguments = "[OPERATION [NAME=VALUE|JSON...]]",
        .summary = "List or run any operation of the HTTP API",
        .examples = "  flotilla api\n"
                    "  flotilla api createTopic --describe\n"
                    "  flotilla api createTopic name=orders partitions=6\n"
                    "  flotilla api alterTopic topic=orders '{\"settings\": {\"retention.ms\": \"7d\"}}'",
        .run = api,
    },
    {0},
};
