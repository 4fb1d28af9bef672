/* The `flotilla topic` commands that use the index of a JetStream stream. */
#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"

#include <inttypes.h>

static const struct cli_operation list_subjects = {
    .id = "listTopicSubjects",
    .arguments = {"topic", "subject"},
    .is_paged = true,
    .columns = (const struct cli_column[]){{"SUBJECT", "name", .format = COLUMN_TEXT},
                                           {"RECORDS", "records", .format = COLUMN_COUNT},
                                           {0}},
    .text = "%s has no such records",
};

static int subjects(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 2);
    if (status != CLI_OK)
        return status;

    return cli_finish_operation(self, &s, &list_subjects, json_object());
}

static void print_value(const json_t *result)
{
    static const char *const forms[] = {"record.value_json", "record.value", "record.value_base64"};
    const json_t *value = NULL;
    for (size_t i = 0; i < CLI_COUNT(forms) && value == NULL; i++)
        value = cli_member(result, forms[i]);
    if (value != NULL)
        fwrite(json_string_value(value), 1, json_string_length(value), stdout);
    putchar('\n');
}

static const struct cli_operation get_last = {
    .id = "getLastRecord", .arguments = {"topic", "subject"}, .print = print_value};

static void print_purged(const json_t *result)
{
    int64_t count = cli_member_integer(result, "purged");
    printf("deleted %" PRId64 " record%s\n", count, count == 1 ? "" : "s");
}

/* Runs the operation with one numeric argument, unless `status`, from deletion_confirm, is an exit status. */
static int finish_deletion(const struct cli_command *self, struct cli_session *s, int status,
                           const struct cli_operation *operation, const char *name, int64_t value)
{
    if (status == CLI_OK)
        return cli_finish_operation(self, s, operation, json_pack("{sI}", name, (json_int_t)value));
    cli_end(self, s, 0);
    return status;
}

static int purge(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation operation = {
        .id = "purgeSubject", .arguments = {"topic", "subject"}, .print = print_purged};
    struct cli_session s = CLI_SESSION;
    int64_t keep = 0;
    bool yes = false;
    struct cli_option options[] = {
        {"keep", 0, CLI_NUMBER, &keep, "N", "keep the newest N of these records", 0, INT64_MAX},
        YES_OPTION(yes),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 2, 2);
    if (status != CLI_OK)
        return status;

    status = deletion_confirm(self, &s.target, yes, "the records of %s in topic %s", s.rest[1], s.rest[0]);
    return finish_deletion(self, &s, status, &operation, "keep", keep);
}

static int delete_record(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_operation operation = {
        .id = "deleteRecord", .arguments = {"topic"}, .text = "deleted 1 record of %s"};
    struct cli_session s = CLI_SESSION;
    int64_t offset = -1;
    bool yes = false;
    struct cli_option options[] = {
        {"offset", 0, CLI_NUMBER, &offset, "N", "the record's offset, which is its sequence minus 1", 0,
         INT64_MAX},
        YES_OPTION(yes),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    if (offset < 0)
        cli_error(self, "give the record's --offset");
    status = offset < 0 ? CLI_USAGE
                        : deletion_confirm(self, &s.target, yes, "record %" PRId64 " of topic %s", offset,
                                           s.rest[0]);
    return finish_deletion(self, &s, status, &operation, "offset", offset);
}

const struct cli_command topic_subject_commands[] = {
    {
        .name = "topic subjects",
        .arguments = "TOPIC [PATTERN]",
        .summary = "Count the records of a JetStream stream by subject",
        .examples = "  flotilla topic subjects ORDERS 'orders.eu.>'",
        .run = subjects,
    },
    {
        .name = "topic last",
        .arguments = "TOPIC SUBJECT",
        .summary = "Print the last value of a subject; base64 if it is binary",
        .examples = "  flotilla topic last KV_prices '$KV.prices.lamp'",
        .run = cli_run_operation,
        .operation = &get_last,
    },
    {
        .name = "topic purge",
        .arguments = "TOPIC PATTERN",
        .summary = "Delete the records of some subjects of a JetStream stream",
        .examples = "  flotilla topic purge ORDERS 'orders.test.>'\n"
                    "  flotilla topic purge ORDERS orders.eu --keep 10",
        .run = purge,
    },
    {
        .name = "topic erase",
        .arguments = "TOPIC",
        .summary = "Delete one record of a JetStream stream",
        .examples = "  flotilla topic erase ORDERS --offset 41",
        .run = delete_record,
    },
    {0},
};
