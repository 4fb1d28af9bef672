/* The commands `flotilla user key create`, `list` and `delete`. */
#include "client/cli/access/report.h"
#include "client/cli/commands/commands.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"

/* ---- create ---- */

static void print_new_key(const struct cli_session *s, const struct flotilla_access_key *key)
{
    if (s->target.json) {
        cli_print_json(json_pack("{s:o, s:s, s:s}", "user", cli_json_text(s->rest[0]), "access_key_id",
                                 key->id, "secret_access_key", key->secret));
        return;
    }
    cli_line(stderr, "created an access key for %s; the secret is shown only once", s->rest[0]);
    printf("export AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s\n", key->id, key->secret);
}

static int create_key(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_access_key *key = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status < 0) {
        int rc =
            flotilla_access_key_create(s.client, s.rest[0], (int)s.target.timeout_ms, &key, CLI_ERROR(s));
        status = cli_end(self, &s, report_change(&s, rc));
    }
    if (status >= 0) {
        return status;
    }
    print_new_key(&s, key);
    flotilla_result_free(key);
    return CLI_OK;
}

/* ---- list ---- */

static void print_keys(const struct flotilla_users *list)
{
    static const char *const headings[] = {"USER", "ACCESS KEY ID", "CREATED"};
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_user_info *user = list->users[i];
        for (size_t k = 0; k < user->access_key_count; k++) {
            char created[DISPLAY_TEXT_SIZE];
            cli_table_cell(table, "%s", user->name);
            cli_table_cell(table, "%s", user->access_keys[k]->id);
            cli_table_cell(table, "%s", display_time(created, user->access_keys[k]->created_ms));
        }
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
}

static void print_keys_json(const struct flotilla_users *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_user_info *user = list->users[i];
        for (size_t k = 0; k < user->access_key_count; k++) {
            const struct flotilla_access_key_info *key = user->access_keys[k];
            json_array_append_new(root, json_pack("{s:o, s:o, s:I}", "user", cli_json_text(user->name),
                                                  "access_key_id", cli_json_text(key->id), "created_ms",
                                                  (json_int_t)key->created_ms));
        }
    }
    cli_print_json(root);
}

static int list_keys(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    const struct flotilla_users *list = NULL;
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    if (status < 0) {
        const char *user = s.rest_count > 0 ? s.rest[0] : NULL;
        status = cli_end(self, &s,
                         flotilla_user_list(s.client, user, (int)s.target.timeout_ms, &list, CLI_ERROR(s)));
    }
    if (status >= 0) {
        return status;
    }
    s.target.json ? print_keys_json(list) : print_keys(list);
    flotilla_result_free(list);
    return CLI_OK;
}

/* ---- delete ---- */

static int delete_key(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "access_key_id", .missing = FLOTILLA_ERR_NOT_FOUND};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 2, &s.rest_count, 2);
    if (status < 0) {
        status = deletion_confirm(self, &s.target, d.yes, "access key %s of user %s", s.rest[1], s.rest[0]);
    }
    if (status < 0) {
        status = cli_open(self, &s);
    }
    if (status >= 0) {
        return status;
    }
    int rc =
        flotilla_access_key_delete(s.client, s.rest[0], s.rest[1], (int)s.target.timeout_ms, CLI_ERROR(s));
    s.rest[0] = s.rest[1]; /* deletion_end prints the first argument. */
    return deletion_end(self, &s, &d, report_change(&s, rc));
}

const struct cli_command user_key_commands[] = {
    {
        .name = "user key create",
        .arguments = "USER",
        .summary = "Create an access key for SQS clients, and show its secret once",
        .examples =
            "  flotilla user key create checkout > checkout.env\n  flotilla user key create checkout --json",
        .run = create_key,
    },
    {
        .name = "user key list",
        .arguments = "[USER]",
        .summary = "List the access keys of one user or of all users",
        .examples = "  flotilla user key list\n  flotilla user key list checkout --json",
        .run = list_keys,
    },
    {
        .name = "user key delete",
        .arguments = "USER KEY_ID",
        .summary = "Revoke an access key",
        .examples = "  flotilla user key delete checkout FLOTQ4ZJ7W2MEXAMPLE5",
        .run = delete_key,
    },
    {0},
};
