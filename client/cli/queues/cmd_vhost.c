/* The `flotilla vhost` commands: create, list and delete. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/session.h"
#include "client/cli/usage/deletion.h"

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool if_not_exists = false; /* A virtual host has no settings, so an existing one is never an error. */
    struct cli_option options[] = {IF_NOT_EXISTS_OPTION(if_not_exists), CLI_TARGET_OPTIONS(s.target)};
    int created = 0;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0)
        status =
            cli_end(self, &s,
                    flotilla_vhost_create(s.client, s.rest[0], session_timeout(&s), &created, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    session_report(&s, "vhost", "created", created);
    return CLI_OK;
}

static void print_list(const struct flotilla_vhosts *list)
{
    puts("VHOST");
    for (size_t i = 0; i < list->count; i++)
        cli_line(stdout, "%s", list->names[i]);
}

static void print_list_json(const struct flotilla_vhosts *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++)
        json_array_append_new(root, json_pack("{s:o}", "vhost", cli_json_text(list->names[i])));
    cli_print_json(root);
}

static int list_vhosts(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_vhosts *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status < 0)
        status = cli_end(self, &s, flotilla_vhost_list(s.client, session_timeout(&s), &list, CLI_ERROR(s)));
    if (status >= 0)
        return status;
    s.target.json ? print_list_json(list) : print_list(list);
    flotilla_result_free(list);
    return CLI_OK;
}

static int delete_vhost(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "vhost", .missing = FLOTILLA_ERR_UNKNOWN_VHOST};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status >= 0 || (status = deletion_open(self, &s, &d)) >= 0)
        return status;
    return deletion_end(self, &s, &d,
                        flotilla_vhost_delete(s.client, s.rest[0], session_timeout(&s), CLI_ERROR(s)));
}

const struct cli_command vhost_commands[] = {
    {
        .name = "vhost create",
        .arguments = "NAME",
        .summary = "Create a virtual host, a namespace for queues and exchanges",
        .examples = "  flotilla vhost create staging\n  flotilla queue create emails --vhost staging",
        .run = create,
    },
    {
        .name = "vhost list",
        .arguments = "",
        .summary = "List the virtual hosts",
        .examples = "  flotilla vhost list",
        .run = list_vhosts,
    },
    {
        .name = "vhost delete",
        .arguments = "VHOST",
        .summary = "Delete a virtual host that has no queues or exchanges",
        .examples = "  flotilla vhost delete staging",
        .run = delete_vhost,
    },
    {0},
};
