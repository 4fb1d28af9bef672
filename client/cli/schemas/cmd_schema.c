/* The `flotilla schema` commands: register, check, list, show, config and delete. */
#include "client/cli/schemas/schema_file.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/operation.h"

#include <float.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static int usage_error(const struct cli_command *self, const char *text)
{
    cli_error(self, "%s", text);
    return CLI_USAGE;
}

/* ---- register and check ---- */

/* Works like cli_begin, and reads the file before it connects. */
static int begin_with_file(const struct cli_command *self, struct cli_session *s, struct schema_file *file,
                           const struct cli_option *options, size_t count, int argc, char **argv)
{
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (status == CLI_OK)
        status = schema_file_read(self, file);
    return status == CLI_OK ? cli_open(self, s) : status;
}

/* Returns the arguments of registerSchema and checkSchema, or NULL if a string is not UTF-8. */
static json_t *schema_arguments(const char *subject, const struct flotilla_schema *schema)
{
    json_t *references = json_array();
    for (size_t i = 0; i < schema->reference_count; i++) {
        const struct flotilla_schema_reference *r = schema->references[i];
        if (json_array_append_new(references, json_pack("{ss ss si}", "name", r->name, "subject", r->subject,
                                                        "version", r->version)) != 0) {
            json_decref(references);
            return NULL;
        }
    }
    return json_pack("{ss ss* ss% so}", "subject", subject, "format", schema->format, "schema", schema->text,
                     schema->size, "references", references);
}

static void print_problems(FILE *out, const json_t *verdict)
{
    const json_t *problems = cli_member(verdict, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++)
        cli_line(out, "  %s", cli_member_text(json_array_get(problems, i), ""));
}

static void print_version(FILE *out, const char *prefix, const json_t *v)
{
    cli_line(out, "%sversion %" PRId64 " of %s (%s, id %" PRId64 "%s)", prefix,
             cli_member_integer(v, "version"), cli_member_text(v, "subject"), cli_member_text(v, "format"),
             cli_member_integer(v, "id"), cli_member_is_true(v, "deleted") ? ", soft-deleted" : "");
}

static int submit(const struct cli_command *self, struct cli_session *s, const struct flotilla_schema *schema)
{
    json_t *version, *verdict = NULL;
    int rc = cli_call(s, "registerSchema", schema_arguments(s->rest[0], schema), &version);
    /* The error message has space for only the first problems. It remains if the check is denied. */
    if (rc == FLOTILLA_ERR_INCOMPATIBLE_SCHEMA &&
        cli_client_call(s->client, "checkSchema", schema_arguments(s->rest[0], schema), false,
                        (int)s->target.timeout_ms, &verdict, NULL) == 0 &&
        !cli_member_is_true(verdict, "compatible"))
        (void)error_set(&s->error, rc,
                        "the schema is incompatible with %s, and was not registered:", s->rest[0]);
    int status = cli_end(self, s, rc);
    print_problems(stderr, verdict);
    json_decref(verdict);
    if (status != CLI_OK)
        return status;

    s->target.json ? cli_print_json(json_incref(version)) : print_version(stdout, "registered as ", version);
    json_decref(version);
    return CLI_OK;
}

static int register_schema(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct schema_file file = {0};
    struct cli_option options[] = {SCHEMA_FILE_OPTIONS(file), CLI_TARGET_OPTIONS(s.target)};
    int status = begin_with_file(self, &s, &file, options, CLI_COUNT(options), argc, argv);
    if (status == CLI_OK)
        status = submit(self, &s, &file.schema);
    schema_file_close(&file);
    return status;
}

static int compare(const struct cli_command *self, struct cli_session *s,
                   const struct flotilla_schema *schema, int64_t version)
{
    json_t *verdict, *arguments = schema_arguments(s->rest[0], schema);
    if (version > 0)
        json_object_set_new(arguments, "version", json_integer(version));
    int status = cli_end(self, s, cli_call(s, "checkSchema", arguments, &verdict));
    if (status != CLI_OK)
        return status;

    bool is_compatible = cli_member_is_true(verdict, "compatible");
    if (s->target.json) {
        cli_print_json(json_incref(verdict));
    } else if (!is_compatible) {
        cli_line(stdout, "the schema is incompatible with %s:", s->rest[0]);
        print_problems(stdout, verdict);
    } else if (cli_member_is_true(verdict, "new_subject")) {
        cli_line(stdout, "the schema is valid; %s has no version to compare it with", s->rest[0]);
    } else {
        cli_line(stdout, "the schema is compatible with %s", s->rest[0]);
    }
    json_decref(verdict);
    return is_compatible ? CLI_OK : CLI_FAILED;
}

static int check(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct schema_file file = {0};
    int64_t version = 0;
    struct cli_option options[] = {
        SCHEMA_FILE_OPTIONS(file),
        {"version", 0, CLI_NUMBER, &version, "N",
         "compare with this version (default: with those that a registration checks)", 1, INT32_MAX},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = begin_with_file(self, &s, &file, options, CLI_COUNT(options), argc, argv);
    if (status == CLI_OK)
        status = compare(self, &s, &file.schema, version);
    schema_file_close(&file);
    return status;
}

/* ---- list ---- */

static void state_cell(struct cli_table *table, const json_t *version)
{
    cli_table_cell(table, "%s", cli_member_is_true(version, "deleted") ? "deleted" : "active");
}

static int list_schemas(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *prefix = NULL;
    bool deleted = false;
    struct cli_option options[] = {
        {"prefix", 0, CLI_TEXT, &prefix, "TEXT", "list only the subjects that start with this text", 0, 0},
        {"deleted", 0, CLI_FLAG, &deleted, NULL, "include what is soft-deleted", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && s.rest_count > 0 && prefix != NULL)
        return usage_error(self, "give a subject or --prefix, not both");
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    const struct cli_column columns[] = {
        {"SUBJECT", .path = "subject"},
        {"VERSION", .path = "version", .format = COLUMN_NUMBER},
        {"ID", .path = "id", .format = COLUMN_NUMBER},
        {"FORMAT", .path = "format"},
        {deleted ? "STATE" : NULL, .cell = state_cell},
        {0},
    };
    const struct cli_operation list = {
        s.rest_count > 0 ? "listSchemaVersions" : "listSubjects",
        {"subject"},
        .is_paged = true,
        .columns = columns,
        .text = "no schemas; add one with: flotilla schema register SUBJECT -f FILE"};
    return cli_finish_operation(self, &s, &list, json_pack("{ss* sb}", "prefix", prefix, "deleted", deleted));
}

/* ---- show ---- */

/* Indents JSON, which is stored as one line, and escapes control characters. */
static void print_text_for_terminal(const char *text)
{
    json_t *root = json_loads(text, 0, NULL);
    char *indented = root != NULL ? json_dumps(root, JSON_INDENT(2) | JSON_REAL_PRECISION(DBL_DIG)) : NULL;
    for (const char *line = indented != NULL ? indented : text; *line != '\0';) {
        size_t length = strcspn(line, "\n");
        cli_line(stdout, "%.*s", (int)length, line);
        line += length + (line[length] == '\n');
    }
    free(indented);
    json_decref(root);
}

/* Only the text goes to stdout, so that it can be redirected to a file. */
static void print_schema(const json_t *version)
{
    const json_t *r;
    const char *text = cli_member_text(version, "schema");
    print_version(stderr, "", version);
    for (size_t i = 0; (r = json_array_get(cli_member(version, "references"), i)) != NULL; i++)
        cli_line(stderr, "reference %s=%s:%" PRId64, cli_member_text(r, "name"),
                 cli_member_text(r, "subject"), cli_member_integer(r, "version"));
    if (cli_is_terminal(stdout))
        print_text_for_terminal(text);
    else
        printf("%s%s", text, text[0] != '\0' && text[strlen(text) - 1] == '\n' ? "" : "\n");
}

static int show(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t version = 0, id = 0;
    bool deleted = false;
    struct cli_option options[] = {
        {"version", 0, CLI_NUMBER, &version, "N", "show this version (default: the latest)", 1, INT32_MAX},
        {"id", 0, CLI_NUMBER, &id, "ID", "show the schema with this id, of any subject", 1, INT32_MAX},
        {"deleted", 0, CLI_FLAG, &deleted, NULL, "include soft-deleted versions", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && (id > 0 ? s.rest_count > 0 || version > 0 : s.rest_count == 0))
        return usage_error(self, "give either a subject, with an optional --version, or --id");
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    const struct cli_operation get = {
        id > 0 ? "getSchemaById" : "getSchema", {"subject"}, .print = print_schema};
    return cli_finish_operation(self, &s, &get,
                                id > 0 ? json_pack("{sI}", "id", (json_int_t)id)
                                       : json_pack("{so* sb}", "version",
                                                   version > 0 ? json_integer(version) : NULL, "deleted",
                                                   deleted));
}

/* ---- config ---- */

static void print_settings(const json_t *settings)
{
    static const char *const headings[] = {"SETTING", "VALUE", "SOURCE"}, *const names[] = {"compatibility",
                                                                                            "mode"};
    struct cli_table *t = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < CLI_COUNT(names); i++) {
        cli_table_cell(t, "%s", names[i]);
        cli_table_cell(t, "%s", cli_member_text(cli_member(settings, names[i]), "value"));
        cli_table_cell(t, "%s", cli_member_text(cli_member(settings, names[i]), "source"));
    }
    cli_table_print(t, stdout);
    cli_table_destroy(t);
}

static int config(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    const char *level = NULL, *mode = NULL;
    bool force = false;
    struct cli_option options[] = {
        {"compatibility", 0, CLI_TEXT, &level, "LEVEL",
         "set backward, forward or full, each also with _transitive; none; or default", 0, 0},
        {"mode", 0, CLI_TEXT, &mode, "MODE", "set readwrite, readonly, readonly_override, import or default",
         0, 0},
        {"force", 0, CLI_FLAG, &force, NULL, "allow --mode import although versions exist", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status == CLI_OK && level != NULL && mode != NULL)
        return usage_error(self, "set --compatibility and --mode with separate commands");
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    bool changes = level != NULL || mode != NULL;
    const struct cli_operation operation = {
        changes ? "alterSchemaSettings" : "getSchemaSettings", {"subject"}, .print = print_settings};
    return cli_finish_operation(
        self, &s, &operation,
        changes ? json_pack("{ss* ss* sb}", "compatibility", level, "mode", mode, "force", force)
                : json_object());
}

/* ---- delete ---- */

static int delete_schema(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct deletion d = {0};
    int64_t version = 0;
    bool permanent = false;
    struct cli_option options[] = {
        {"version", 0, CLI_NUMBER, &version, "N", "delete only this version", 1, INT32_MAX},
        {"permanent", 0, CLI_FLAG, &permanent, NULL,
         "remove what is already soft-deleted; its messages can then no longer be decoded", 0, 0},
        DELETION_OPTIONS(d),
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status != CLI_OK)
        return status;

    char what[48] = "subject";
    if (version > 0)
        snprintf(what, sizeof(what), "version %d of", (int)version);
    status =
        deletion_confirm(self, &s.target, d.yes, "%s %s%s", what, s.rest[0], permanent ? " permanently" : "");
    if (status == CLI_OK)
        status = cli_open(self, &s);
    if (status != CLI_OK)
        return status;

    json_t *arguments = json_pack("{ss so* sb}", "subject", s.rest[0], "version",
                                  version > 0 ? json_integer(version) : NULL, "permanent", permanent);
    int rc = cli_call(&s, "deleteSchema", arguments, NULL);
    bool is_missing = rc == FLOTILLA_ERR_UNKNOWN_SCHEMA;
    status = cli_end(self, &s, is_missing && d.if_exists ? 0 : rc);
    if (status != CLI_OK)
        return status;

    if (s.target.json)
        cli_print_json(json_object());
    else if (is_missing)
        cli_line(stdout, "%s %s does not exist", what, s.rest[0]);
    else
        cli_line(stdout, "%s %s %s", permanent ? "permanently deleted" : "soft-deleted", what, s.rest[0]);
    return CLI_OK;
}

const struct cli_command schema_commands[] = {
    {
        .name = "schema register",
        .arguments = "SUBJECT",
        .summary = "Add an Avro, Protobuf or JSON schema as a subject's next version",
        .examples =
            "  flotilla schema register orders-value -f order.avsc\n"
            "  flotilla schema register invoices-value -f invoice.proto --reference money.proto=money:1",
        .run = register_schema,
    },
    {
        .name = "schema check",
        .arguments = "SUBJECT",
        .summary = "Test a schema against a subject; exit with 1 if it is incompatible",
        .examples = "  flotilla schema check orders-value -f order.avsc\n"
                    "  flotilla schema check orders-value -f order.avsc --version 1 --json",
        .run = check,
    },
    {
        .name = "schema list",
        .arguments = "[SUBJECT]",
        .summary = "List the subjects, or the versions of one",
        .examples = "  flotilla schema list\n  flotilla schema list orders-value --deleted",
        .run = list_schemas,
    },
    {
        .name = "schema show",
        .arguments = "[SUBJECT]",
        .summary = "Print a schema",
        .examples = "  flotilla schema show orders-value\n"
                    "  flotilla schema show orders-value --version 1 >order.avsc\n"
                    "  flotilla schema show --id 7",
        .run = show,
    },
    {
        .name = "schema config",
        .arguments = "[SUBJECT]",
        .summary = "Show or set compatibility and mode, globally or for a subject",
        .examples = "  flotilla schema config orders-value\n"
                    "  flotilla schema config orders-value --compatibility full_transitive\n"
                    "  flotilla schema config --mode readonly",
        .run = config,
    },
    {
        .name = "schema delete",
        .arguments = "SUBJECT",
        .summary = "Delete a subject or one of its versions",
        .examples =
            "  flotilla schema delete orders-value --version 1      # its messages can still be decoded\n"
            "  flotilla schema delete orders-value --version 1 --permanent",
        .run = delete_schema,
    },
    {0},
};
