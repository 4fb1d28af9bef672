#include "client/cli/apply/load.h"

#include "client/cli/schemas/schema_file.h"
#include "client/cli/util/operation.h"
#include "node/api/definitions/check.h"
#include "node/api/definitions/file.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

enum { PLAIN_BYTES_MAX = 64 << 10 }; /* The arguments of a call are limited to 1 MB. */

struct loader {
    const struct mistakes *mistakes;
    json_t *variables, *files;
};

static const char *find_variable(void *data, const char *name)
{
    struct loader *l = data;
    json_object_set_new(l->variables, name, json_string(getenv(name)));
    return getenv(name);
}

/* The path is relative to the directory of the definitions. */
static const char *find_file(void *data, const char *path, const char **format)
{
    struct loader *l = data;
    size_t i;
    json_t *file;
    json_array_foreach(l->files, i, file)
    {
        if (strcmp(cli_member_text(file, "path"), path) == 0) {
            *format = *format != NULL ? *format : cli_member_text(file, "format");
            return cli_member_text(file, "text");
        }
    }
    const char *base = l->mistakes->path, *slash = strrchr(base, '/');
    char *relative;
    if (asprintf(&relative, "%.*s/%s", slash != NULL ? (int)(slash - base) : 1, slash != NULL ? base : ".",
                 path) < 0)
        abort();
    struct schema_file f = {.path = path[0] == '/' ? path : relative, .format = *format};
    file = NULL;
    if (schema_file_read(l->mistakes->context, &f) == CLI_OK && strlen(f.schema.text) == f.schema.size)
        file =
            json_pack("{ss ss ss}", "path", path, "text", f.schema.text, "format", *format = f.schema.format);
    json_array_append_new(l->files, file);
    schema_file_close(&f);
    free(relative);
    return json_string_value(json_object_get(file, "text"));
}

static void add_document(json_t *arguments, const char *text, size_t size)
{
    json_t *plain = size <= PLAIN_BYTES_MAX ? json_stringn(text, size) : NULL;
    if (json_object_set_new(arguments, "document", plain) == 0)
        return;
    uLongf packed_size = compressBound(size);
    unsigned char *packed = memory_alloc(packed_size);
    if (compress(packed, &packed_size, (const unsigned char *)text, size) != Z_OK)
        abort();
    char *base64 = memory_alloc(BASE64_TEXT_SIZE(packed_size));
    base64_encode(packed, packed_size, base64);
    json_object_set_new(arguments, "document_gzip_base64", json_string(base64));
    free(base64);
    free(packed);
}

json_t *apply_load(FILE *in, const char *vhost, struct mistakes *mistakes)
{
    size_t size;
    char *text = cli_read_document(in, &size, mistakes);
    if (text == NULL)
        return NULL;
    struct loader l = {mistakes, json_object(), json_array()};
    json_t *arguments = json_pack("{so so ss*}", "variables", l.variables, "files", l.files, "vhost", vhost);
    struct definitions set;
    definitions_init(&set);
    set.only_vhost = vhost;
    definitions_read(&set, text, size, &(struct definition_sources){find_variable, find_file, &l}, mistakes);
    definitions_check(&set, mistakes);
    definitions_close(&set);
    add_document(arguments, text, size);
    free(text);
    if (mistakes->count == 0)
        return arguments;
    json_decref(arguments);
    return NULL;
}
