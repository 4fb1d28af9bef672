/* The `flotilla schema` commands: register, check, list, show, config and delete. */
#include "client/cli/commands/commands.h"
#include "client/cli/schemas/schema_file.h"
#include "client/cli/usage/deletion.h"

#include <float.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static int timeout(const struct cli_session *s)
{
    return (int)s->target.timeout_ms;
}

static const char *optional_subject(const struct cli_session *s)
{
    return s->rest_count > 0 ? s->rest[0] : NULL;
}

static int usage_error(const struct cli_command *self, const char *text)
{
    cli_error(self, "%s", text);
    return CLI_USAGE;
}

static json_t *version_json(const struct flotilla_schema_version *v)
{
    return json_pack("{s:o, s:i, s:i, s:s, s:b}", "subject", cli_json_text(v->subject), "version", v->version,
                     "id", v->id, "format", v->schema.format, "deleted", v->deleted);
}

/* ---- register and check ---- */

/* Works like cli_begin, and reads the file before it connects. */
static int begin_with_file(const struct cli_command *self, struct cli_session *s, struct schema_file *file,
                           const struct cli_option *options, size_t count, int argc, char **argv)
{
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (status < 0)
        status = schema_file_read(self, file);
    return status < 0 ? cli_open(self, s) : status;
}

static void print_problems(FILE *out, const struct flotilla_schema_problems *list)
{
    for (size_t i = 0; i < list->count; i++)
        cli_line(out, "  %s", list->problems[i]);
}

static int submit(const struct cli_command *self, struct cli_session *s, const struct flotilla_schema *schema)
{
    const struct flotilla_schema_version *v;
    const struct flotilla_schema_problems *list = NULL;
    int rc = flotilla_schema_register(s->client, s->rest[0], schema, timeout(s), &v, CLI_ERROR(*s));
    /* The error message has space for only the first problems. It remains if the check is denied. */
    if (rc == FLOTILLA_ERR_INCOMPATIBLE_SCHEMA &&
        flotilla_schema_check(s->client, s->rest[0], 0, schema, timeout(s), &list, NULL, 0) == 0 &&
        list->count > 0)
        snprintf(CLI_ERROR(*s), "the schema is incompatible with %s, and was not registered:", s->rest[0]);
    int status = cli_end(self, s, rc);
    if (list != NULL)
        print_problems(stderr, list);
    flotilla_result_free(list);
    if (status >= 0)
        return status;
    if (s->target.json)
        cli_print_json(version_json(v));
    else
        cli_line(stdout, "registered as version %d of %s (%s, id %d)", v->version, v->subject,
                 v->schema.format, v->id);
    flotilla_result_free(v);
    return CLI_OK;
}

static int register_schema(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct schema_file file = {0};
    struct cli_option options[] = {SCHEMA_FILE_OPTIONS(file), CLI_TARGET_OPTIONS(s.target)};
    int status = begin_with_file(self, &s, &file, options, CLI_COUNT(options), argc, argv);
    if (status < 0)
        status = submit(self, &s, &file.schema);
    schema_file_close(&file);
    return status;
}

static void print_verdict(const struct cli_session *s, const struct flotilla_schema_problems *list,
                          bool is_new)
{
    if (s->target.json) {
        json_t *problems = json_array();
        for (size_t i = 0; i < list->count; i++)
            json_array_append_new(problems, cli_json_text(list->problems[i]));
        cli_print_json(json_pack("{s:o, s:b, s:b, s:o}", "subject", cli_json_text(s->rest[0]), "new_subject",
                                 is_new, "compatible", list->count == 0, "problems", problems));
    } else if (list->count > 0) {
        cli_line(stdout, "the schema is incompatible with %s:", s->rest[0]);
        print_problems(stdout, list);
    } else if (is_new) {
        cli_line(stdout, "the schema is valid; %s has no version to compare it with", s->rest[0]);
    } else {
        cli_line(stdout, "the schema is compatible with %s", s->rest[0]);
    }
}

static int compare(const struct cli_command *self, struct cli_session *s,
                   const struct flotilla_schema *schema, int32_t version)
{
    const struct flotilla_schema_problems *list;
    const struct flotilla_schema_version *latest = NULL;
    int rc = flotilla_schema_check(s->client, s->rest[0], version, schema, timeout(s), &list, CLI_ERROR(*s));
    /* Every schema is compatible with a misspelled subject, so the output points out a missing one. */
    bool is_new =
        rc == 0 && flotilla_schema_read(s->client, s->rest[0], FLOTILLA_SCHEMA_LATEST, 0, timeout(s), &latest,
                                        NULL, 0) == FLOTILLA_ERR_UNKNOWN_SCHEMA_SUBJECT;
    flotilla_result_free(latest);
    int status = cli_end(self, s, rc);
    if (status >= 0)
        return status;
    print_verdict(s, list, is_new);
    status = list->count == 0 ? CLI_OK : CLI_FAILED;
    flotilla_result_free(list);
    return status;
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
    if (status < 0)
        status = compare(self, &s, &file.schema, (int32_t)version);
    schema_file_close(&file);
    return status;
}

/* ---- list ---- */

static void print_list(const struct flotilla_schema_versions *list, bool shows_state)
{
    static const char *const headings[] = {"SUBJECT", "VERSION", "ID", "FORMAT", "STATE"};
    static const bool right[] = {false, true, true, false, false};
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings) - !shows_state);
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_schema_version *v = list->versions[i];
        cli_table_cell(t, "%s", v->subject);
        cli_table_cell(t, "%d", v->version);
        cli_table_cell(t, "%d", v->id);
        cli_table_cell(t, "%s", v->schema.format);
        if (shows_state)
            cli_table_cell(t, "%s", v->deleted ? "deleted" : "active");
    }
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    if (list->count == 0)
        cli_hint("add a schema with: flotilla schema register SUBJECT -f FILE");
}

static void print_list_json(const struct flotilla_schema_versions *list)
{
    json_t *root = json_array();
    for (size_t i = 0; i < list->count; i++)
        json_array_append_new(root, version_json(list->versions[i]));
    cli_print_json(root);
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
    if (status < 0 && s.rest_count > 0 && prefix != NULL)
        return usage_error(self, "give a subject or --prefix, not both");
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;

    const struct flotilla_schema_versions *list;
    unsigned flags = deleted ? FLOTILLA_SCHEMA_DELETED : 0;
    int rc = s.rest_count > 0
                 ? flotilla_schema_list_versions(s.client, s.rest[0], flags, timeout(&s), &list, CLI_ERROR(s))
                 : flotilla_schema_list_subjects(s.client, prefix, flags, timeout(&s), &list, CLI_ERROR(s));
    if ((status = cli_end(self, &s, rc)) >= 0)
        return status;
    s.target.json ? print_list_json(list) : print_list(list, deleted);
    flotilla_result_free(list);
    return CLI_OK;
}

/* ---- show ---- */

/* Indents JSON, which is stored as one line, and escapes control characters. */
static void print_text_for_terminal(const struct flotilla_schema *schema)
{
    json_t *root = json_loadb(schema->text, schema->size, 0, NULL);
    char *indented = root != NULL ? json_dumps(root, JSON_INDENT(2) | JSON_REAL_PRECISION(DBL_DIG)) : NULL;
    for (const char *line = indented != NULL ? indented : schema->text; *line != '\0';) {
        size_t length = strcspn(line, "\n");
        cli_line(stdout, "%.*s", (int)length, line);
        line += length + (line[length] == '\n');
    }
    free(indented);
    json_decref(root);
}

/* Only the text goes to stdout, so that it can be redirected to a file. */
static void print_schema(const struct flotilla_schema_version *v)
{
    const struct flotilla_schema *schema = &v->schema;
    cli_line(stderr, "version %d of %s (%s, id %d%s)", v->version, v->subject, schema->format, v->id,
             v->deleted ? ", soft-deleted" : "");
    for (size_t i = 0; i < schema->reference_count; i++) {
        const struct flotilla_schema_reference *r = &schema->references[i];
        cli_line(stderr, "reference %s=%s:%d", r->name, r->subject, r->version);
    }
    if (cli_is_terminal(stdout))
        print_text_for_terminal(schema);
    else
        printf("%s%s", schema->text, schema->size > 0 && schema->text[schema->size - 1] == '\n' ? "" : "\n");
}

static void print_schema_json(const struct flotilla_schema_version *v)
{
    json_t *root = version_json(v), *references = json_array();
    for (size_t i = 0; i < v->schema.reference_count; i++) {
        const struct flotilla_schema_reference *r = &v->schema.references[i];
        json_array_append_new(references,
                              json_pack("{s:o, s:o, s:i}", "name", cli_json_text(r->name), "subject",
                                        cli_json_text(r->subject), "version", r->version));
    }
    json_object_set_new(root, "references", references);
    json_object_set_new(root, "schema", cli_json_text(v->schema.text));
    cli_print_json(root);
}

static int show(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    int64_t version = FLOTILLA_SCHEMA_LATEST, id = 0;
    bool deleted = false;
    struct cli_option options[] = {
        {"version", 0, CLI_NUMBER, &version, "N", "show this version (default: the latest)", 1, INT32_MAX},
        {"id", 0, CLI_NUMBER, &id, "ID", "show the schema with this id, of any subject", 1, INT32_MAX},
        {"deleted", 0, CLI_FLAG, &deleted, NULL, "include soft-deleted versions", 0, 0},
        CLI_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 1);
    if (status < 0 && (id > 0 ? s.rest_count > 0 || version > 0 : s.rest_count == 0))
        return usage_error(self, "give either a subject, with an optional --version, or --id");
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;

    const struct flotilla_schema_version *v;
    unsigned flags = deleted ? FLOTILLA_SCHEMA_DELETED : 0;
    int rc = id > 0 ? flotilla_schema_read_id(s.client, (int32_t)id, timeout(&s), &v, CLI_ERROR(s))
                    : flotilla_schema_read(s.client, s.rest[0], (int32_t)version, flags, timeout(&s), &v,
                                           CLI_ERROR(s));
    if ((status = cli_end(self, &s, rc)) >= 0)
        return status;
    s.target.json ? print_schema_json(v) : print_schema(v);
    flotilla_result_free(v);
    return CLI_OK;
}

/* ---- config ---- */

enum { SETTINGS = FLOTILLA_SCHEMA_MODE + 1 };

static const char *source_of(const char *subject, const struct flotilla_config_entry *entry)
{
    return subject == NULL || entry->is_default ? "global" : "subject";
}

static void print_settings(const char *subject, const struct flotilla_config_entry *const *entries)
{
    static const char *const headings[] = {"SETTING", "VALUE", "SOURCE"};
    static const bool right[CLI_COUNT(headings)] = {false};
    struct cli_table *t = cli_table_create(headings, right, CLI_COUNT(headings));
    for (size_t i = 0; i < SETTINGS; i++) {
        cli_table_cell(t, "%s", entries[i]->name);
        cli_table_cell(t, "%s", entries[i]->value);
        cli_table_cell(t, "%s", source_of(subject, entries[i]));
    }
    cli_table_print(t, stdout);
    cli_table_destroy(t);
}

static void print_settings_json(const char *subject, const struct flotilla_config_entry *const *entries)
{
    json_t *root = json_pack("{s:o}", "subject", subject != NULL ? cli_json_text(subject) : json_null());
    for (size_t i = 0; i < SETTINGS; i++)
        json_object_set_new(
            root, entries[i]->name,
            json_pack("{s:s, s:s}", "value", entries[i]->value, "source", source_of(subject, entries[i])));
    cli_print_json(root);
}

/* Changes the setting unless `value` is NULL. Returns 0 or the library's error. */
static int change_setting(struct cli_session *s, enum flotilla_schema_setting setting, const char *value,
                          bool force)
{
    if (value == NULL)
        return 0;
    return flotilla_schema_setting_set(s->client, optional_subject(s), setting,
                                       strcasecmp(value, "default") == 0 ? NULL : value,
                                       force ? FLOTILLA_SCHEMA_FORCE : 0, timeout(s), CLI_ERROR(*s));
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
    /* Two changes are not atomic, and the mode decides whether the level may change. */
    if (status < 0 && level != NULL && mode != NULL)
        return usage_error(self, "set --compatibility and --mode with separate commands");
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;

    const struct flotilla_config_entry *entries[SETTINGS] = {NULL};
    int rc = mode != NULL ? change_setting(&s, FLOTILLA_SCHEMA_MODE, mode, force)
                          : change_setting(&s, FLOTILLA_SCHEMA_COMPATIBILITY, level, false);
    for (unsigned i = 0; rc == 0 && i < SETTINGS; i++)
        rc = flotilla_schema_setting_get(s.client, optional_subject(&s), i, timeout(&s), &entries[i],
                                         CLI_ERROR(s));
    status = cli_end(self, &s, rc);
    if (status < 0)
        (s.target.json ? print_settings_json : print_settings)(optional_subject(&s), entries);
    for (size_t i = 0; i < SETTINGS; i++)
        flotilla_result_free(entries[i]);
    return status < 0 ? CLI_OK : status;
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
    if (status >= 0)
        return status;
    char what[48] = "subject";
    if (version > 0)
        snprintf(what, sizeof(what), "version %d of", (int)version);
    status =
        deletion_confirm(self, &s.target, d.yes, "%s %s%s", what, s.rest[0], permanent ? " permanently" : "");
    if (status >= 0 || (status = cli_open(self, &s)) >= 0)
        return status;

    int rc = flotilla_schema_delete(s.client, s.rest[0], (int32_t)version,
                                    permanent ? FLOTILLA_SCHEMA_PERMANENT : 0, timeout(&s), CLI_ERROR(s));
    bool is_missing = rc == FLOTILLA_ERR_UNKNOWN_SCHEMA_SUBJECT || rc == FLOTILLA_ERR_UNKNOWN_SCHEMA_VERSION;
    if ((status = cli_end(self, &s, is_missing && d.if_exists ? 0 : rc)) >= 0)
        return status;
    if (s.target.json)
        cli_print_json(json_pack("{s:o, s:o, s:b, s:b}", "subject", cli_json_text(s.rest[0]), "version",
                                 version > 0 ? json_integer(version) : json_null(), "deleted", !is_missing,
                                 "permanent", permanent));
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
