/* The commands `flotilla user key create`, `list` and `delete`. */
#include "client/cli/access/report.h"
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/deletion.h"

#include "proto/security/access_key.h"
#include <openssl/rand.h>

/* ---- create ---- */

/* Fills `text` with random characters. The alphabet's size must divide 256. Returns false on failure. */
static bool randomize(char *text, size_t length, const char *alphabet)
{
    if (RAND_bytes((unsigned char *)text, (int)length) != 1) {
        return false;
    }
    for (size_t i = 0; i < length; i++) {
        text[i] = alphabet[(unsigned char)text[i] % strlen(alphabet)];
    }
    return true;
}

static int create_key(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    char id[ACCESS_KEY_ID_LENGTH + 1] = ACCESS_KEY_ID_PREFIX, secret[ACCESS_KEY_SECRET_LENGTH + 1] = "";
    if (!randomize(id + strlen(id), ACCESS_KEY_ID_LENGTH - strlen(id), ACCESS_KEY_ID_ALPHABET) ||
        !randomize(secret, ACCESS_KEY_SECRET_LENGTH, ACCESS_KEY_SECRET_ALPHABET)) {
        cli_error(self, "cannot generate a random key");
        return CLI_FAILED;
    }
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK) {
        return status;
    }

    json_t *result,
        *key = json_pack("{ss ss ss}", "user", s.rest[0], "access_key_id", id, "secret_access_key", secret);
    status = cli_end(self, &s, access_change(&s, "createAccessKey", json_incref(key), &result));
    if (status == CLI_OK && s.target.json) {
        json_object_update(key, result); /* No node returns a secret. */
        cli_print_json(json_incref(key));
    } else if (status == CLI_OK) {
        cli_line(stderr, "created an access key for %s; the secret is shown only once", s.rest[0]);
        printf("export AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s\n", id, secret);
    }
    json_decref(key);
    json_decref(result);
    return status;
}

/* ---- list ---- */

static void created_cell(struct cli_table *table, const json_t *key)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", display_time(text, cli_member_integer(key, "created_ms")));
}

static int list_keys(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_column columns[] = {{"USER", .path = "user"},
                                                {"ACCESS KEY ID", .path = "access_key_id"},
                                                {"CREATED", .cell = created_cell},
                                                {0}};
    static const struct cli_operation list = {
        "listAccessKeys", {"user"}, .is_paged = true, .columns = columns, .text = "no access keys"};
    struct cli_session s = CLI_SESSION;
    struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 1);
    if (status != CLI_OK) {
        return status;
    }

    return cli_finish_operation(self, &s, &list, json_object());
}

/* ---- delete ---- */

static int delete_key(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {.kind = "access_key_id", .missing = FLOTILLA_ERR_NOT_FOUND};
    struct cli_option options[] = {DELETION_OPTIONS(d), CLI_TARGET_OPTIONS(s.target)};
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 2, &s.rest_count, 2);
    if (status == CLI_OK) {
        status = deletion_confirm(self, &s.target, d.yes, "access key %s of user %s", s.rest[1], s.rest[0]);
    }
    if (status == CLI_OK) {
        status = cli_open(self, &s);
    }
    if (status != CLI_OK) {
        return status;
    }

    json_t *result;
    int rc = access_change(&s, "deleteAccessKey",
                           json_pack("{ss ss}", "user", s.rest[0], "access_key_id", s.rest[1]), &result);
    if (rc == 0 && s.target.json) {
        cli_end(self, &s, 0);
        cli_print_json(result);
        return CLI_OK;
    }
    json_decref(result);
    s.rest[0] = s.rest[1]; /* deletion_end prints the first argument. */
    return deletion_end(self, &s, &d, rc);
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
