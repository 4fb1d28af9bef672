/* The `flotilla exchange` commands: create, list, describe, delete, bind and unbind. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"

#include <stdlib.h>
#include <string.h>

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *type = "direct", *alternate = NULL, *hash_header = NULL, *hash_property = NULL;
    bool is_internal = false, auto_delete = false, is_delayed = false, if_not_exists = false;
    struct cli_option options[] = {
        {"type", 0, CLI_TEXT, &type, "TYPE",
         "direct, topic, fanout, headers, x-jms-topic, x-consistent-hash or x-sns", 0, 0},
        {"hash-header", 0, CLI_TEXT, &hash_header, "NAME", "hash this header instead of the routing key", 0,
         0},
        {"hash-property", 0, CLI_TEXT, &hash_property, "NAME",
         "hash correlation_id, message_id or timestamp instead", 0, 0},
        {"alternate", 0, CLI_TEXT, &alternate, "EXCHANGE", "the exchange for messages that match no binding",
         0, 0},
        {"delayed", 0, CLI_FLAG, &is_delayed, NULL,
         "delay messages by the milliseconds in their header x-delay", 0, 0},
        {"internal", 0, CLI_FLAG, &is_internal, NULL, "accept messages only from other exchanges", 0, 0},
        {"auto-delete", 0, CLI_FLAG, &auto_delete, NULL, "delete the exchange with its last binding", 0, 0},
        IF_NOT_EXISTS_OPTION(if_not_exists),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    json_t *definition = json_pack("{ss ss* sb sb sb ss* ss*}", "type", type, "alternate", alternate,
                                   "internal", is_internal, "auto_delete", auto_delete, "delayed", is_delayed,
                                   "hash_header", hash_header, "hash_property", hash_property);
    return session_create(self, &s, "putExchange", session_arguments(&s, "exchange", definition),
                          if_not_exists);
}

static const char *flags_of(const json_t *exchange)
{
    static const char *const texts[] = {
        "",        "internal",          "auto-delete",          "internal, auto-delete",
        "delayed", "delayed, internal", "delayed, auto-delete", "delayed, internal, auto-delete"};
    return texts[cli_member_is_true(exchange, "internal") + 2 * cli_member_is_true(exchange, "auto_delete") +
                 4 * cli_member_is_true(exchange, "delayed")];
}

static void flags_cell(struct cli_table *table, const json_t *exchange)
{
    cli_table_cell(table, "%s", flags_of(exchange));
}

static const struct cli_column columns[] = {
    {"EXCHANGE", .path = "name"},
    {"TYPE", .path = "type"},
    {"BINDINGS", .path = "binding_count", .format = COLUMN_NUMBER},
    {"ALTERNATE", .path = "effective_alternate", .format = COLUMN_OPTIONAL},
    {"POLICY", .path = "policy", .format = COLUMN_OPTIONAL},
    {"FLAGS", .cell = flags_cell},
    {0},
};
static const struct cli_operation list_exchanges = {"listExchanges", .is_paged = true, .columns = columns};

static void print_description(const json_t *e)
{
    display_field("Exchange", "%s", cli_member_text(e, "name"));
    display_field("Type", "%s", cli_member_text(e, "type"));
    if (cli_member(e, "alternate") != NULL)
        display_field("Alternate", "%s", cli_member_text(e, "alternate"));
    else if (cli_member(e, "effective_alternate") != NULL)
        display_field("Alternate", "%s (from its policy)", cli_member_text(e, "effective_alternate"));
    if (cli_member(e, "policy") != NULL)
        display_field("Policy", "%s", cli_member_text(e, "policy"));
    if (cli_member(e, "hash_header") != NULL)
        display_field("Hashes", "the header %s", cli_member_text(e, "hash_header"));
    if (cli_member(e, "hash_property") != NULL)
        display_field("Hashes", "the property %s", cli_member_text(e, "hash_property"));
    if (flags_of(e)[0] != 0)
        display_field("Flags", "%s", flags_of(e));
    display_map("Setting", cli_member(e, "settings"));
    display_management(e);
    if (cli_member_integer(e, "binding_count") == 0)
        display_field("Bindings", "none; add one with `flotilla exchange bind %s QUEUE`",
                      cli_member_text(e, "name"));
    display_bindings(e);
}

static const struct cli_operation get_exchange = {"getExchange", {"exchange"}, .print = print_description};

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
    if (status == CLI_OK)
        status = deletion_open(self, &s, &d);
    if (status != CLI_OK)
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
    if (status != CLI_OK)
        return status;

    /* As in AMQP, the node lets an unbind succeed although the exchange does not exist. */
    int rc = binds ? 0 : cli_call(s, "getExchange", session_arguments(s, "exchange", json_object()), NULL);
    if (rc != FLOTILLA_ERR_UNKNOWN_EXCHANGE)
        rc = (binds ? flotilla_bind : flotilla_unbind)(s->client, binding, session_timeout(s), CLI_ERROR(*s));
    status = session_end(self, s, rc, NULL);
    if (status != CLI_OK)
        return status;

    cli_line(stdout, binds ? "bound %s to %s" : "unbound %s from %s", binding->destination,
             binding->exchange);
    return CLI_OK;
}

static int bind_or_unbind(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct flotilla_binding binding = FLOTILLA_BINDING();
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
    if (status == CLI_OK) {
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
        .common = "type alternate if-not-exists",
        .examples = "  flotilla exchange create events --type topic",
        .run = create,
    },
    {
        .name = "exchange list",
        .arguments = "",
        .summary = "List the exchanges",
        .examples = "  flotilla exchange list",
        .run = session_run_operation,
        .operation = &list_exchanges,
    },
    {
        .name = "exchange describe",
        .arguments = "EXCHANGE",
        .summary = "Show an exchange and its bindings",
        .examples = "  flotilla exchange describe events",
        .run = session_run_operation,
        .operation = &get_exchange,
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
