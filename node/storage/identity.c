/* Reads and writes the identity file. */
#include "node/storage/identity.h"
#include "node/env/thresholds.h"
#include "node/storage/text_file.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { IDENTITY_MAX = 1024 };

static size_t identity_encode(char out[IDENTITY_MAX], const struct identity *id)
{
    int n = snprintf(out, IDENTITY_MAX, "flotilla-data\nversion=%" PRIu32 "\nnode=%" PRIu32 "\ncluster=%s\n",
                     id->feature_level, id->node_id, id->cluster_id);
    if (id->directory_id != 0)
        n += snprintf(out + n, (size_t)(IDENTITY_MAX - n), "directory=%016" PRIx64 "\n", id->directory_id);
    n += snprintf(out + n, (size_t)(IDENTITY_MAX - n), "format=%d\n", DATA_FORMAT_VERSION);
    return (size_t)n;
}

static int identity_decode(const char *text, uint32_t max_level, struct identity *id)
{
    if (sscanf(text, "flotilla-data\nversion=%" SCNu32 "\nnode=%" SCNu32 "\ncluster=%255[^\n]\n",
               &id->feature_level, &id->node_id, id->cluster_id) < 2)
        return ERR_CORRUPT;
    const char *directory_line = strstr(text, "\ndirectory=");
    if (directory_line != NULL && sscanf(directory_line, "\ndirectory=%16" SCNx64, &id->directory_id) != 1)
        return ERR_CORRUPT;
    const char *format_line = strstr(text, "\nformat=");
    id->format = 1;
    if (format_line != NULL && sscanf(format_line, "\nformat=%" SCNu32, &id->format) != 1)
        return ERR_CORRUPT;
    return id->feature_level >= FEATURE_LEVEL_MIN && id->feature_level <= max_level &&
                   id->format == DATA_FORMAT_VERSION
               ? 0
               : ERR_UNSUPPORTED_VERSION;
}

int identity_read(struct env *env, const char *path, struct identity *id)
{
    char *text;
    *id = (struct identity){0};
    int status = text_file_read(env, path, IDENTITY_MAX, &text);

    if (status != 0)
        return status;
    status = identity_decode(text, env_max_feature_level(env), id);
    free(text);
    return status;
}

uint64_t identity_owner(const struct identity *id)
{
    return (uint64_t)id->node_id << 32 | crc32c(0, id->cluster_id, strlen(id->cluster_id));
}

static int write_as(struct env *env, const char *directory, const char *name, const struct identity *id)
{
    char text[IDENTITY_MAX];
    struct bytes lines;

    bytes_init(&lines);
    bytes_append(&lines, text, identity_encode(text, id));
    int status = text_file_write(env, directory, name, "identity.new", &lines);
    bytes_close(&lines);
    return status;
}

int identity_write(struct env *env, const char *directory, const struct identity *id)
{
    return write_as(env, directory, "identity", id);
}

int identity_write_copy(struct env *env, const char *directory, const struct identity *id)
{
    return write_as(env, directory, "identity.copy", id);
}
