/* Compares a Location with a node's settings, and keeps its copy in a data directory. */
#include "node/archive/remote/location.h"
#include "node/archive/catalog/catalog.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/storage/format.h"
#include "node/storage/text_file.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FILE_NAME "remote-location"

enum { KEYS_MAX = SECRET_KEYS_MAX + 1, FILE_BYTES_MAX = CONFIG_PATH_SIZE + 1024 };

Flotilla__Remote__Location *location_unpack(ProtobufCBinaryData packed)
{
    Flotilla__Remote__Location *l = flotilla__remote__location__unpack(NULL, packed.len, packed.data);
    return l != NULL ? l : memory_checked(flotilla__remote__location__unpack(NULL, 0, NULL));
}

void location_free(Flotilla__Remote__Location *l)
{
    flotilla__remote__location__free_unpacked(l, NULL);
}

static bool has_id(const uint32_t *ids, size_t count, uint32_t id)
{
    for (size_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

bool location_has_key(const Flotilla__Remote__Location *l, uint32_t key_id)
{
    return has_id(l->key_ids, l->n_key_ids, key_id);
}

const char *location_url(const char *archive_url, char out[CONFIG_PATH_SIZE])
{
    size_t length = strncmp(archive_url, "s3:", 3) == 0 ? strcspn(archive_url, "?") : strlen(archive_url);
    while (length > 0 && archive_url[length - 1] == '/')
        length--;
    snprintf(out, CONFIG_PATH_SIZE, "%.*s", (int)length, archive_url);
    return out;
}

struct location_access location_access_of(const struct archive_config *config, const struct bucket *bucket)
{
    struct location_access access = {.keys = bucket_key_ids(bucket)};
    location_url(config->url, access.url);
    return access;
}

static void explain_missing_key(uint32_t id, const struct location_access *access, struct error *error)
{
    if (id == 0)
        error_set(error, ERR_INVALID_CONFIG,
                  "the remote records are not encrypted, but archive-unencrypted is not set");
    else if (access->keys.items[0] == 0)
        error_set(error, ERR_INVALID_CONFIG,
                  "the remote records are encrypted, but archive-key-file is not set");
    else
        error_set(error, ERR_INVALID_CONFIG,
                  "the remote records need the key %08" PRIx32 ", which archive-key-file lacks", id);
}

bool location_is_readable(const Flotilla__Remote__Location *l, const struct location_access *access,
                          struct error *error)
{
    if (l->url[0] == '\0')
        return true;
    if (strcmp(l->url, access->url) != 0) {
        error_set(error, ERR_INVALID_CONFIG,
                  "the remote records are in %.120s, but the setting archive is %.120s", l->url,
                  access->url[0] != '\0' ? access->url : "missing");
        return false;
    }
    for (size_t i = 0; i < l->n_key_ids; i++) {
        if (!has_id(access->keys.items, access->keys.count, l->key_ids[i])) {
            explain_missing_key(l->key_ids[i], access, error);
            return false;
        }
    }
    return true;
}

bool location_is_writable(const Flotilla__Remote__Location *l, const struct location_access *access)
{
    return l->url[0] != '\0' && location_is_readable(l, access, NULL) &&
           location_has_key(l, access->keys.items[0]);
}

struct slice location_extend(const Flotilla__Remote__Location *l, const struct location_access *access,
                             int64_t restarted_ms)
{
    Flotilla__Remote__Location next = *l;
    uint32_t ids[KEYS_MAX];
    next.url = (char *)(uintptr_t)access->url;
    next.key_ids = ids;
    next.n_key_ids = 0;
    for (unsigned i = 0; i < access->keys.count; i++)
        if (i == 0 || location_has_key(l, access->keys.items[i]))
            ids[next.n_key_ids++] = access->keys.items[i];
    if (l->n_key_ids == 0)
        next.rewritten_ms = restarted_ms; /* No object has an older key. */
    return archive_pack(&next.base);
}

struct slice location_write_off(const struct archive_meta *meta)
{
    Flotilla__Remote__Location *l = location_unpack(meta->remote);
    l->abandoned_ms = meta->restarted_ms;
    struct slice packed = archive_pack(&l->base);
    location_free(l);
    return packed;
}

static void note_wish(void *is_wanted, const struct topic_meta *topic)
{
    *(bool *)is_wanted |= topic->config.wants_remote_storage;
}

bool location_is_wanted(const struct metadata *m)
{
    const Flotilla__CloneJob *copy = metadata_running_clone_job(m);
    bool is_wanted = false;
    for (size_t i = 0; copy != NULL && i < copy->topic->n_config; i++)
        is_wanted |= strcmp(copy->topic->config[i]->name, "remote.storage.enable") == 0;
    metadata_each_stored_topic(m, note_wish, &is_wanted);
    return is_wanted;
}

/* ---- the copy in a data directory ---- */

static bool has_lines(struct env *env, const char *path, const struct bytes *lines)
{
    char *text;
    if (text_file_read(env, FILE_REMOTE_LOCATION, path, FILE_BYTES_MAX, &text) != 0)
        return false;
    bool is_same = strlen(text) == lines->size && memcmp(text, lines->data, lines->size) == 0;
    free(text);
    return is_same;
}

int location_file_write(struct env *env, const char *data_dir, const Flotilla__Remote__Location *l)
{
    char path[FORMAT_PATH_MAX], line[CONFIG_PATH_SIZE + 64];
    struct bytes lines;
    int status;
    format_path(path, data_dir, FILE_NAME);
    if (l->url[0] == '\0') {
        status = env_remove(env, path);
        if (status == ERR_NOT_FOUND)
            return 0;
        return status == 0 ? env_dir_sync(env, data_dir) : status;
    }
    bytes_init(&lines);
    snprintf(line, sizeof line, "url=%.*s\n", CONFIG_PATH_SIZE, l->url);
    bytes_append(&lines, line, strlen(line));
    for (size_t i = 0; i < l->n_key_ids; i++) {
        snprintf(line, sizeof line, "key=%08" PRIx32 "\n", l->key_ids[i]);
        bytes_append(&lines, line, strlen(line));
    }
    /* A node that starts on a full disk must be able to evict, so an unchanged copy needs no space. */
    status = has_lines(env, path, &lines)
                 ? env_dir_sync(env, data_dir)
                 : text_file_write(env, FILE_REMOTE_LOCATION, data_dir, FILE_NAME, FILE_NAME ".new", &lines);
    bytes_close(&lines);
    return status;
}

bool location_file_is_readable(struct env *env, const char *data_dir, const struct location_access *access,
                               struct error *error)
{
    char path[FORMAT_PATH_MAX], *text, *position;
    uint32_t ids[KEYS_MAX];
    Flotilla__Remote__Location l = FLOTILLA__REMOTE__LOCATION__INIT;
    format_path(path, data_dir, FILE_NAME);
    if (text_file_read(env, FILE_REMOTE_LOCATION, path, FILE_BYTES_MAX, &text) != 0)
        return true;
    l.key_ids = ids;
    for (char *line = strtok_r(text, "\n", &position); line != NULL; line = strtok_r(NULL, "\n", &position)) {
        if (strncmp(line, "url=", 4) == 0)
            l.url = line + 4;
        else if (l.n_key_ids < KEYS_MAX && sscanf(line, "key=%" SCNx32, &ids[l.n_key_ids]) == 1)
            l.n_key_ids++;
    }
    bool is_readable = location_is_readable(&l, access, error);
    free(text);
    return is_readable;
}

int location_file_check(struct env *env, const char *data_dir, const struct location_access *access,
                        struct error *error)
{

    if (location_file_is_readable(env, data_dir, access, error))
        return 0;
    location_add_remedy(data_dir, error);
    return ERR_INVALID_CONFIG;
}

void location_add_remedy(const char *data_dir, struct error *error)
{
    char path[FORMAT_PATH_MAX];
    format_path(path, data_dir, FILE_NAME);
    error_append(error,
                 ". They have no other copy, so restore the setting. To change it, first delete the "
                 "topics with remote storage, or turn it off; to replace a key, run `flotilla backup "
                 "restart`. If that was done while this node was down, delete %s",
                 path);
}
