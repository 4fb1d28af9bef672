/* The `flotilla vhost` commands: create, list and delete. */
#include "client/cli/queues/session.h"
#include "client/cli/usage/deletion.h"

static int create(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool if_not_exists = false; /* An existing virtual host is never an error. */
    const char *type = NULL, *description = NULL, *tags = NULL;
    struct cli_option options[] = {
        {"default-queue-type", 0, CLI_TEXT, &type, "TYPE",
         "classic, quorum or stream; also changes an existing host", 0, 0},
        {"description", 0, CLI_TEXT, &description, "TEXT", "a text for people", 0, 0},
        {"tags", 0, CLI_TEXT, &tags, "A,B", "words for people and tools", 0, 0},
        IF_NOT_EXISTS_OPTION(if_not_exists),
        CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    return session_create(self, &s, "putVhost",
                          json_pack("{ss ss* ss* ss*}", "vhost", s.rest[0], "default_queue_type", type,
                                    "description", description, "tags", tags),
                          if_not_exists);
}

static const struct cli_column columns[] = {{"VHOST", .path = "name"},
                                            {"DEFAULT-QUEUE-TYPE", .path = "default_queue_type"},
                                            {"TAGS", .path = "tags"},
                                            {"DESCRIPTION", .path = "description"},
                                            {0}};
static const struct cli_operation list_vhosts = {"listVhosts", .is_paged = true, .columns = columns};

static int delete_vhost(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "vhost", .missing = FLOTILLA_ERR_UNKNOWN_VHOST};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK)
        status = deletion_open(self, &s, &d);
    if (status != CLI_OK)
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
        .run = cli_run_operation,
        .operation = &list_vhosts,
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
