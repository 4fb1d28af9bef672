/* The `flotilla exchange` commands: create, list, describe, delete, bind and unbind. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"

#include <stdlib.h>
#include <string.h>

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct flotilla_exchange exchange = {.type = "direct"};
    bool is_internal = false, auto_delete = false, if_not_exists = false;
    struct cli_option options[] = {
        {"type", 0, CLI_TEXT, &exchange.type, "TYPE", "direct, topic, fanout, headers or x-jms-topic", 0, 0},
        {"alternate", 0, CLI_TEXT, &exchange.alternate, "EXCHANGE",
         "the exchange for messages that match no binding", 0, 0},
        {"internal", 0, CLI_FLAG, &is_internal, NULL, "accept messages only from other exchanges", 0, 0},
        {"auto-delete", 0, CLI_FLAG, &auto_delete, NULL, "delete the exchange with its last binding", 0, 0},
        IF_NOT_EXISTS_OPTION(if_not_exists),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status >= 0)
        return status;
    exchange.name = s.rest[0];
    exchange.internal = is_internal;
    exchange.auto_delete = auto_delete;
    int created = 0;
    int rc = flotilla_exchange_create(s.client, &exchange, session_timeout(&s), &created, CLI_ERROR(s));
    status = cli_end(self, &s, if_not_exists && rc == FLOTILLA_ERR_DEFINITION_DIFFERS ? 0 : rc);
    if (status >= 0)
        return status;
    session_report(&s, "exchange", "created", created);
    return CLI_OK;
}

static const char *flags_of(const struct flotilla_exchange *e)
{
    if (e->internal)
        return e->auto_delete ? "internal, auto-delete" : "internal";
    return e->auto_delete ? "auto-delete" : "";
}

static json_t *exchange_json(const struct flotilla_exchange_info *info)
{
    const struct flotilla_exchange *e = info->exchange;
    return json_pack("{s:o, s:s, s:o, s:b, s:b, s:I}", "exchange", cli_json_text(e->name), "type", e->type,
                     "alternate", e->alternate != NULL ? cli_json_text(e->alternate) : json_null(),
                     "internal", e->internal, "auto_delete", e->auto_delete, "binding_count",
                     (json_int_t)info->binding_count);
}

static void print_list(const struct flotilla_exchanges *list)
{
    static const char *const headings[] = {"EXCHANGE", "TYPE", "BINDINGS", "ALTERNATE", "FLAGS"};
    static const bool right[] = {false, false, true, false, false};
    struct cli_table *table = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_exchange *e = list->exchanges[i]->exchange;
        cli_table_cell(table, "%s", e->name);
        cli_table_cell(table, "%s", e->type);
        cli_table_cell(table, "%zu", list->exchanges[i]->binding_count);
        cli_table_cell(table, "%s", e->alternate != NULL ? e->alternate : "");
        cli_table_cell(table, "%s", flags_of(e));
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_list_json(const struct flotilla_exchanges *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++)
        json_array_append_new(root, exchange_json(list->exchanges[i]));
    cli_print_json(root);
}

static int list_exchanges(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    const struct flotilla_exchanges *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0)
        status =
            cli_end(self, &s, flotilla_exchange_list(s.client, session_timeout(&s), &list, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    s.target.json ? print_list_json(list) : print_list(list);
    flotilla_result_free(list);
    return CLI_OK;
}

static void print_description(const struct flotilla_exchange_info *info)
{
    const struct flotilla_exchange *e = info->exchange;
    display_field("Exchange", "%s", e->name);
    display_field("Type", "%s", e->type);
    if (e->alternate != NULL)
        display_field("Alternate", "%s", e->alternate);
    if (flags_of(e)[0] != 0)
        display_field("Flags", "%s", flags_of(e));
    if (info->binding_count == 0) {
        display_field("Bindings", "none; add one with `flotilla exchange bind %s QUEUE`", e->name);
        return;
    }
    putchar('\n');
    display_bindings(info->bindings, info->binding_count);
}

static void print_description_json(const struct flotilla_exchange_info *info)
{
    json_t *root = exchange_json(info);
    json_object_set_new(root, "bindings", display_bindings_json(info->bindings, info->binding_count));
    cli_print_json(root);
}

static int describe(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {QUEUE_TARGET_OPTIONS(s.target)};
    const struct flotilla_exchange_info *info = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0)
        status = cli_end(
            self, &s,
            flotilla_exchange_describe(s.client, s.rest[0], session_timeout(&s), &info, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    s.target.json ? print_description_json(info) : print_description(info);
    flotilla_result_free(info);
    return CLI_OK;
}

static int delete_exchange(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "exchange",
                         .effect = ", its bindings, and each auto-delete exchange that has no other binding",
                         .missing = FLOTILLA_ERR_UNKNOWN_EXCHANGE};
    bool if_unused = false;
    struct cli_option options[] = {
        {"if-unused", 0, CLI_FLAG, &if_unused, NULL, "fail if the exchange has bindings", 0, 0},
        DELETION_OPTIONS(d),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status >= 0 || (status = deletion_open(self, &s, &d)) >= 0)
        return status;
    return deletion_end(self, &s, &d,
                        flotilla_exchange_delete(s.client, s.rest[0], if_unused ? FLOTILLA_IF_UNUSED : 0,
                                                 session_timeout(&s), CLI_ERROR(s)));
}

static int change_binding(const struct cli_command *self, struct cli_session *s,
                          const struct flotilla_binding *binding)
{
    bool binds = strcmp(self->name, "exchange bind") == 0;
    int status = cli_open(self, s);
    if (status < 0)
        status = cli_end(
            self, s,
            (binds ? flotilla_bind : flotilla_unbind)(s->client, binding, session_timeout(s), CLI_ERROR(*s)));
    if (status >= 0)
        return status;
    if (s->target.json) {
        json_t *root = display_binding_json(binding);
        json_object_set_new(root, "bound", json_boolean(binds));
        cli_print_json(root);
    } else {
        cli_line(stdout, binds ? "bound %s to %s" : "unbound %s from %s", binding->destination,
                 binding->exchange);
    }
    return CLI_OK;
}

static int bind_or_unbind(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct flotilla_binding binding = {0};
    struct cli_list matches = {NULL, 0};
    bool to_exchange = false;
    struct cli_option options[] = {
        {"routing-key", 0, CLI_TEXT, &binding.routing_key, "KEY",
         "the key to match; in a topic exchange, * matches one word and # any number", 0, 0},
        {"match", 'm', CLI_LIST, &matches, "NAME[=VALUE]",
         "a condition of a headers exchange; all must hold unless one is x-match=any; repeatable", 0, 0},
        {"to-exchange", 0, CLI_FLAG, &to_exchange, NULL, "the destination is an exchange, not a queue", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 2, &s.rest_count, 2);
    if (status < 0) {
        binding.exchange = s.rest[0];
        binding.destination = s.rest[1];
        binding.to_exchange = to_exchange;
        binding.arguments = headers_parse(self, "--match", &matches, true);
        binding.argument_count = matches.count;
        status = binding.arguments != NULL ? change_binding(self, &s, &binding) : CLI_USAGE;
    }
    free((void *)binding.arguments);
    cli_list_free(&matches);
    return status;
}

const struct cli_command exchange_commands[] = {
    {
        .name = "exchange create",
        .arguments = "NAME",
        .summary = "Create an exchange, which routes messages to queues",
        .examples = "  flotilla exchange create events --type topic",
        .run = create,
    },
    {
        .name = "exchange list",
        .arguments = "",
        .summary = "List the exchanges",
        .examples = "  flotilla exchange list",
        .run = list_exchanges,
    },
    {
        .name = "exchange describe",
        .arguments = "EXCHANGE",
        .summary = "Show an exchange and its bindings",
        .examples = "  flotilla exchange describe events",
        .run = describe,
    },
    {
        .name = "exchange bind",
        .arguments = "EXCHANGE DESTINATION",
        .summary = "Route an exchange's matching messages to a queue or an exchange",
        .examples = "  flotilla exchange bind events emails --routing-key 'email.*'\n"
                    "  flotilla exchange bind amq.headers reports --match format=pdf",
        .run = bind_or_unbind,
    },
    {
        .name = "exchange unbind",
        .arguments = "EXCHANGE DESTINATION",
        .summary = "Remove the binding with the given key and conditions",
        .examples = "  flotilla exchange unbind events emails --routing-key 'email.*'",
        .run = bind_or_unbind,
    },
    {
        .name = "exchange delete",
        .arguments = "EXCHANGE",
        .summary = "Delete an exchange and its bindings",
        .examples = "  flotilla exchange delete events --if-unused",
        .run = delete_exchange,
    },
    {0},
};
