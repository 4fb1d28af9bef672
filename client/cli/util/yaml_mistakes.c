#include "client/cli/util/yaml_mistakes.h"

#include "proto/util/memory.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>

static void print_mistake(const struct mistakes *m, size_t line, const char *text)
{
    cli_error(m->context, "%s:%zu: %s", m->path, line, text);
}

struct mistakes cli_mistakes(const struct cli_command *command, const char *path)
{
    return (struct mistakes){print_mistake, command, .path = path};
}

char *cli_read_document(FILE *file, size_t *size, struct mistakes *mistakes)
{
    char *text = memory_alloc(DOCUMENT_BYTES_MAX + 1);
    *size = fread(text, 1, DOCUMENT_BYTES_MAX + 1, file);
    if (!ferror(file) && *size <= DOCUMENT_BYTES_MAX)
        return text;
    mistake(mistakes, 1, "cannot read the file: %s; give a YAML file of up to %d MiB",
            strerror(ferror(file) ? errno : EFBIG), DOCUMENT_BYTES_MAX >> 20);
    free(text);
    return NULL;
}
