/* Reads and writes the identity file. */
#include "node/storage/directory/identity.h"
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
    int n = snprintf(out, IDENTITY_MAX, "level=%" PRIu32 "\nnode=%" PRIu32 "\ncluster=%s\n",
                     id->feature_level, id->node_id, id->cluster_id);
    if (id->directory_id != 0)
        n += snprintf(out + n, (size_t)(IDENTITY_MAX - n), "directory=%016" PRIx64 "\n", id->directory_id);
    return (size_t)n;
}

static bool is_supported(struct env *env, uint32_t level)
{
    return level >= FEATURE_LEVEL_MIN && level <= env_max_feature_level(env);
}

/* Returns false if the text has anything that this version would not write. */
static bool identity_decode(const char *text, struct identity *id)
{
    char known[IDENTITY_MAX];
    const char *directory_line = strstr(text, "\ndirectory=");

    (void)sscanf(text, "level=%" SCNu32 "\nnode=%" SCNu32 "\ncluster=%255[^\n]", &id->feature_level,
                 &id->node_id, id->cluster_id);
    if (directory_line != NULL)
        (void)sscanf(directory_line, "\ndirectory=%16" SCNx64, &id->directory_id);
    identity_encode(known, id);
    return strcmp(known, text) == 0;
}

int identity_read(struct env *env, const char *path, struct identity *id)
{
    char *text;
    *id = (struct identity){0};
    int status = text_file_read(env, FILE_IDENTITY, path, IDENTITY_MAX, &text);

    if (status != 0)
        return status;
    bool is_known = identity_decode(text, id);
    free(text);
    return is_known && is_supported(env, id->feature_level) ? 0 : ERR_UNSUPPORTED_VERSION;
}

int identity_check_version(struct env *env, const char *directory, struct error *error)
{
    char path[FORMAT_PATH_MAX];
    struct identity id;

    format_path(path, directory, "identity");
    int status = identity_read(env, path, &id);
    if (status == ERR_NOT_FOUND || status == ERR_CORRUPT) {
        format_path(path, directory, "identity.copy");
        status = identity_read(env, path, &id);
    }
    if (status != ERR_UNSUPPORTED_VERSION)
        return 0;
    if (id.feature_level != 0 && !is_supported(env, id.feature_level))
        return error_set(error, status,
                         "%s needs feature level %" PRIu32 ", and this program supports levels %d to %" PRIu32
                         ": run the version that the other nodes of the cluster run; nothing was changed",
                         directory, id.feature_level, FEATURE_LEVEL_MIN, env_max_feature_level(env));
    return error_set(
        error, status,
        "%s has the data format of another version of Flotilla, either before 1.0 or later than this "
        "program: run the version that wrote it, or choose another directory; nothing was changed",
        directory);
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
    int status = text_file_write(env, FILE_IDENTITY, directory, name, "identity.new", &lines);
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
