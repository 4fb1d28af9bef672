#include "client/cli/schemas/schema_file.h"

#include "proto/util/memory.h"
#include "schema/format.h"
#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static void *allocate(struct schema_file *f, size_t size)
{
    void *memory = memory_checked(arena_alloc(&f->arena, size));
    return memset(memory, 0, size);
}

static bool read_text(const struct cli_command *command, struct schema_file *f)
{
    char *text = allocate(f, SCHEMA_TEXT_MAX + 1);
    FILE *in = strcmp(f->path, "-") == 0 ? stdin : fopen(f->path, "rbe");
    size_t size = in != NULL ? fread(text, 1, SCHEMA_TEXT_MAX + 1, in) : 0;
    const char *problem = in == NULL || ferror(in) ? strerror(errno)
                          : size > SCHEMA_TEXT_MAX ? "a schema is limited to 1 MiB"
                          : size == 0              ? "it is empty"
                                                   : NULL;
    if (problem != NULL)
        cli_error(command, "cannot read %s: %s", in == stdin ? "the input" : f->path, problem);
    if (in != NULL && in != stdin)
        fclose(in);
    f->schema.text = text;
    f->schema.size = size;
    return problem == NULL;
}

/* ---- the format ---- */

/* Returns the entry of the NULL-terminated `words` that equals `word` in any case, or NULL. */
static const char *find_word(const char *const *words, const char *word)
{
    while (*words != NULL && strcasecmp(*words, word) != 0)
        words++;
    return *words;
}

/* Distinguishes Avro from JSON Schema. Returns NULL for a text such as {"type": "string"}, which is both. */
static const char *format_of_json(const json_t *root)
{
    static const char *const avro_types[] = {"record", "error", "enum",   "fixed", "map", "int",
                                             "long",   "float", "double", "bytes", NULL};
    static const char *const json_types[] = {"object", "integer", "number", NULL};
    const char *type = json_string_value(json_object_get(root, "type"));
    if (json_is_array(root) || json_is_string(root) || (type != NULL && find_word(avro_types, type) != NULL))
        return "AVRO";
    if (type == NULL || find_word(json_types, type) != NULL || json_object_get(root, "$schema") != NULL)
        return "JSON";
    return NULL;
}

/* Returns NULL after printing an error. Avro schemas are often named *.json, so that extension decides
 * nothing. */
static const char *detect_format(const struct cli_command *command, const struct schema_file *f)
{
    const char *extension = strrchr(f->path, '.');
    if (extension != NULL && strcasecmp(extension, ".avsc") == 0)
        return "AVRO";
    if (extension != NULL && strcasecmp(extension, ".proto") == 0)
        return "PROTOBUF";

    json_error_t error;
    json_t *root = json_loadb(f->schema.text, f->schema.size,
                              JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, &error);
    char first = f->schema.text[strspn(f->schema.text, " \t\r\n")];
    if (root == NULL && first != '{' && first != '[')
        return "PROTOBUF";
    const char *format = root != NULL ? format_of_json(root) : NULL;
    if (root == NULL)
        cli_error(command, "%s:%d:%d: invalid JSON: %s", f->path, error.line, error.column, error.text);
    else if (format == NULL)
        cli_error(command, "the schema could be Avro or JSON Schema: pass --format avro or --format json");
    json_decref(root);
    return format;
}

/* ---- references ---- */

/* Parses NAME=SUBJECT[:VERSION] in place. A URI in the name may contain '=', and a subject ':'. */
static bool parse_reference(char *text, struct flotilla_schema_reference *r)
{
    char *equals = strrchr(text, '=');
    if (equals == NULL)
        return false;
    char *colon = strrchr(equals, ':');
    *equals = '\0';
    *r = (struct flotilla_schema_reference){text, equals + 1, FLOTILLA_SCHEMA_LATEST};
    if (colon != NULL && strcmp(colon, ":latest") == 0) {
        *colon = '\0';
    } else if (colon != NULL && colon[1 + strspn(colon + 1, "0123456789")] == '\0') {
        long long version = strtoll(colon + 1, NULL, 10);
        if (version < 1 || version > INT32_MAX)
            return false;
        r->version = (int32_t)version;
        *colon = '\0';
    }
    return r->name[0] != '\0' && r->subject[0] != '\0';
}

static bool parse_references(const struct cli_command *command, struct schema_file *f)
{
    const struct flotilla_schema_reference **references =
        allocate(f, f->references.count * sizeof(*references));
    for (size_t i = 0; i < f->references.count; i++) {
        const char *text = f->references.items[i];
        size_t size = strlen(text) + 1;
        struct flotilla_schema_reference *reference = allocate(f, sizeof(*reference));
        references[i] = reference;
        if (!parse_reference(memcpy(allocate(f, size), text, size), reference)) {
            cli_error(command, "--reference takes NAME=SUBJECT or NAME=SUBJECT:VERSION, not \"%s\"", text);
            return false;
        }
    }
    f->schema.references = references;
    f->schema.reference_count = f->references.count;
    return true;
}

int schema_file_read(const struct cli_command *command, struct schema_file *f)
{
    static const char *const formats[] = {"AVRO", "PROTOBUF", "JSON", NULL};
    arena_init(&f->arena, SIZE_MAX);
    if (f->path == NULL) {
        cli_error(command, "give the schema with --file PATH, or --file - for standard input");
        return CLI_USAGE;
    }
    if (f->format != NULL && (f->schema.format = find_word(formats, f->format)) == NULL) {
        cli_error(command, "--format takes avro, protobuf or json, not \"%s\"", f->format);
        return CLI_USAGE;
    }
    if (!parse_references(command, f))
        return CLI_USAGE;
    if (!read_text(command, f))
        return CLI_FAILED;
    if (f->schema.format == NULL)
        f->schema.format = detect_format(command, f);
    return f->schema.format != NULL ? CLI_OK : CLI_FAILED;
}

void schema_file_close(struct schema_file *f)
{
    cli_list_free(&f->references);
    arena_close(&f->arena);
}
