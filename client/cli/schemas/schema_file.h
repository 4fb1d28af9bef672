/* Reads the schema that `flotilla schema register` and `check` submit: a file, its format and its references.
 */
#ifndef CLI_SCHEMAS_SCHEMA_FILE_H
#define CLI_SCHEMAS_SCHEMA_FILE_H

#include "client/cli/base/cli.h"
#include "flotilla_schemas.h"
#include "proto/arena.h"

/* A zeroed struct is ready for the options. */
struct schema_file {
    const char *path, *format;
    struct cli_list references;
    struct flotilla_schema schema; /* The result of schema_file_read. */
    struct arena arena;            /* Private. */
};

/* clang-format off */
#define SCHEMA_FILE_OPTIONS(f)                                                                               \
    {"file", 'f', CLI_TEXT, &(f).path, "FILE", "the schema, or - for standard input", 0, 0},                 \
    {"format", 0, CLI_TEXT, &(f).format, "FORMAT",                                                           \
     "avro, protobuf or json (default: by the file's extension or content)", 0, 0},                          \
    {"reference", 0, CLI_LIST, &(f).references, "NAME=SUBJECT[:N]",                                          \
     "resolve a type name, import or $ref to version N of a subject, or to its latest; repeatable", 0, 0}
/* clang-format on */

/* Returns CLI_OK to continue, or an exit status after printing an error. */
int schema_file_read(const struct cli_command *command, struct schema_file *f);
/* Frees the options and the schema, whether or not it was read. */
void schema_file_close(struct schema_file *f);

#endif
