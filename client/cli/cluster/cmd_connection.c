/* The commands `flotilla connection list` and `flotilla connection close`. */
#include "client/cli/commands/commands.h"
#include "client/cli/util/connect.h"
#include "flotilla_admin.h"

static void print_json(const struct flotilla_connection_list *list)
{
    json_t *items = json_array();
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_connection_info *c = list->connections[i];
        json_array_append_new(items,
                              json_pack("{ss sI ss ss ss so so sb sI sI sI}", "id", c->id, "node",
                                        (json_int_t)c->node_id, "protocol", c->protocol, "listener",
                                        c->listener, "peer", c->peer, "user", cli_json_text(c->user),
                                        "client_id", cli_json_text(c->client_id), "encrypted", c->encrypted,
                                        "connected_ms", (json_int_t)c->connected_ms, "bytes_in",
                                        (json_int_t)c->bytes_in, "bytes_out", (json_int_t)c->bytes_out));
    }
    cli_print_json(items);
}

static void print_table(const struct flotilla_connection_list *list)
{
    static const char *const headings[] = {"ID", "PROTOCOL", "PEER", "USER", "CLIENT", "AGE", "IN", "OUT"};
    static const bool right[] = {false, false, false, false, false, true, true, true};
    char text[32];
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_connection_info *c = list->connections[i];
        cli_table_cell(t, "%s", c->id);
        cli_table_cell(t, "%s%s", c->protocol, c->encrypted ? "+tls" : "");
        cli_table_cell(t, "%s", c->peer);
        cli_table_cell(t, "%s", c->user);
        cli_table_cell(t, "%s", c->client_id);
        cli_table_cell(t, "%s", cli_duration(text, sizeof(text), cli_wall_ms() - c->connected_ms));
        cli_table_cell(t, "%s", cli_bytes(text, sizeof(text), c->bytes_in));
        cli_table_cell(t, "%s", cli_bytes(text, sizeof(text), c->bytes_out));
    }
    cli_table_print(t, stdout);
    cli_table_destroy(t);
}

static int list_connections(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *search = NULL;
    int64_t skip = 0;
    struct cli_option options[] = {
        {"search", 0, CLI_TEXT, &search, "TEXT", "a part of the protocol, listener, peer, user or client id",
         0, 0},
        {"skip", 0, CLI_NUMBER, &skip, "N", "omit the first N connections", 0, FLOTILLA_CONNECTIONS_SKIP_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    const struct flotilla_connection_list *list = NULL;
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (rc < 0)
        rc = cli_end(self, &s,
                     flotilla_connection_list(s.client, search, (uint32_t)skip, FLOTILLA_CONNECTIONS_PAGE_MAX,
                                              (int)s.target.timeout_ms, &list, CLI_ERROR(s)));
    if (rc >= 0)
        return rc;
    if (s.target.json)
        print_json(list);
    else if (list->count == 0)
        puts("no connection matches");
    else
        print_table(list);
    size_t end = (size_t)skip + list->count;
    if (end < list->total)
        cli_error(self, "%zu more connections; use --search, or --skip %zu", list->total - end, end);
    for (size_t i = 0; i < list->missing_node_count; i++)
        cli_error(self, "node %u did not respond, so its connections are missing", list->missing_nodes[i]);
    flotilla_result_free(list);
    return CLI_OK;
}

static int close_connection(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int rc = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (rc < 0)
        rc = cli_end(self, &s,
                     flotilla_connection_close(s.client, s.rest[0], (int)s.target.timeout_ms, CLI_ERROR(s)));
    if (rc >= 0)
        return rc;
    if (s.target.json)
        cli_print_json(json_pack("{ss sb}", "id", s.rest[0], "closed", true));
    else
        cli_line(stdout, "closed %s; its client may connect again", s.rest[0]);
    return CLI_OK;
}

const struct cli_command cmd_connection_list = {
    .name = "connection list",
    .arguments = "",
    .summary = "List the client connections of all nodes",
    .examples = "  flotilla connection list\n  flotilla connection list --search billing",
    .run = list_connections,
};

const struct cli_command cmd_connection_close = {
    .name = "connection close",
    .arguments = "ID",
    .summary = "Close a client's connection",
    .examples = "  flotilla connection close 2-5f3a09c1-17",
    .run = close_connection,
};
