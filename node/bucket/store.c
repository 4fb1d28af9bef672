#include "node/bucket/store.h"
#include <ctype.h>
#include <stdio.h>

void store_result_close(struct store_result *result)
{
    slice_unref(&result->body);
    bytes_close(&result->names);
}

void store_add_name(struct store_result *result, const char *folder, const char *file)
{
    char name[BUCKET_NAME_SIZE] = "";
    for (const char *c = file; *c != '\0'; c++)
        if (!isalnum((unsigned char)*c) && strchr("-._", *c) == NULL)
            return;
    if (file[0] != '\0' && (size_t)snprintf(name, sizeof name, "%s%s", folder, file) < sizeof name)
        bytes_append(&result->names, name, sizeof name);
}
