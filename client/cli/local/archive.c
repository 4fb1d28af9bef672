/* Turns the options --archive and --archive-key-file of a local cluster into the settings of its nodes. */
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/local_internal.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_SCHEME "file://"

static bool create_directory(struct local_cluster *c, const char *path)
{
    local_make_parents(path);
    return mkdir(path, 0700) == 0 || errno == EEXIST ||
           local_fail(c, "cannot create %s: %s", path, strerror(errno));
}

static bool resolve_directory(struct local_cluster *c, const char *path, char out[PATH_MAX])
{
    return realpath(path, out) != NULL ||
           local_fail(c, "cannot use %s for the archive: %s", path, strerror(errno));
}

/* `directory` is the archive's, or empty. A new key could not read an archive that exists. */
static bool create_key(struct local_cluster *c, const char *path, const char *directory)
{
    char cuts[INIT_PATH_SIZE];
    struct error error;
    if (directory[0] != 0 && access(init_path(cuts, directory, "cuts"), F_OK) == 0) {
        return local_fail(c,
                          "%s holds an archive, but its key %s is missing; name it with --archive-key-file",
                          directory, path);
    }
    return cluster_files_write_key(path, &error) || local_fail(c, "%s", error.message);
}

static bool is_inside(const char *path, const char *directory)
{
    size_t size = strlen(directory);
    return size > 0 && strncmp(path, directory, size) == 0 && path[size] == '/';
}

bool local_prepare_archive(struct local_cluster *c, const char *archive, const char *key, bool may_create,
                           struct local_archive *out)
{
    char directory[PATH_MAX] = "", default_key[PATH_MAX + sizeof(".key")];
    *out = (struct local_archive){0};
    if (archive != NULL && strncmp(archive, FILE_SCHEME "/", strlen(FILE_SCHEME "/")) == 0) {
        archive += strlen(FILE_SCHEME);
    }
    if (archive != NULL && strstr(archive, "://") != NULL) {
        snprintf(out->url, sizeof(out->url), "%s", archive);
        if (key == NULL) {
            return local_fail(
                c, "an archive at a URL needs --archive-key-file FILE, which is created if it is missing");
        }
    } else if (archive != NULL) {
        if ((may_create && !create_directory(c, archive)) || !resolve_directory(c, archive, directory)) {
            return false;
        }
        snprintf(out->url, sizeof(out->url), FILE_SCHEME "%s", directory);
        snprintf(default_key, sizeof(default_key), "%s.key", directory);
        key = key != NULL ? key : default_key;
    } else if (key == NULL) {
        return true;
    }
    bool is_new = may_create && archive != NULL && access(key, F_OK) != 0;
    if (is_new && !create_key(c, key, directory)) {
        return false;
    }
    if (realpath(key, out->key_file) == NULL) {
        return local_fail(c, "cannot read the key %s: %s", key, strerror(errno));
    }
    if (!is_inside(out->key_file, directory)) {
        return true;
    }
    if (is_new) {
        (void)unlink(key);
    }
    return local_fail(c, "%s is inside the archive, so it would protect nothing; choose another file", key);
}

/* Returns true if the nodes have the option with this value, or if the value is empty. */
static bool has_option(const struct local_cluster *c, const char *name, const char *value)
{
    char line[2 * PATH_MAX];
    snprintf(line, sizeof(line), "--%s=%s\n", name, value);
    return value[0] == 0 || strstr(c->extra, line) != NULL;
}

bool local_has_archive(const struct local_cluster *c, const struct local_archive *a)
{
    return has_option(c, "archive", a->url) && has_option(c, "archive-key-file", a->key_file);
}

static bool add_option(struct local_cluster *c, const char *name, const char *value)
{
    size_t used = strlen(c->extra), space = sizeof(c->extra) - used;
    return value[0] == 0 || (size_t)snprintf(c->extra + used, space, "--%s=%s\n", name, value) < space ||
           local_fail(c, "the paths of the archive and the --node-option values are too long");
}

/* The key also encrypts the cluster's secrets, which a restored cluster could not read otherwise. */
bool local_use_archive(struct local_cluster *c, const struct local_archive *a)
{
    return add_option(c, "archive", a->url) && add_option(c, "archive-key-file", a->key_file) &&
           (a->start_as == NULL || add_option(c, "start-as", a->start_as)) &&
           (local_has_own_secrets_key(c) || add_option(c, "secrets-key-file", a->key_file)) && local_save(c);
}
