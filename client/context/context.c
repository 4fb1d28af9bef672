/* Stores named connection profiles in the user's configuration directory. */
#include "client/context/context.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char suffix[] = ".json";
static const char no_home[] = "contexts need a configuration directory: set HOME or XDG_CONFIG_HOME";

/* Formats the path of `entry` in the configuration directory. Returns false if there is no such directory. */
static bool config_path(char path[PATH_MAX], const char *entry)
{
    const char *config = secure_getenv("XDG_CONFIG_HOME"), *home = secure_getenv("HOME");
    if (config != NULL && config[0] == '/') {
        return snprintf(path, PATH_MAX, "%s/flotilla/%s", config, entry) < PATH_MAX;
    }
    return home != NULL && home[0] == '/' &&
           snprintf(path, PATH_MAX, "%s/.config/flotilla/%s", home, entry) < PATH_MAX;
}

/* Creates the missing directories above `path`. A failure shows when the file is written. */
static void create_parents(char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = 0;
        (void)mkdir(path, 0700);
        *slash = '/';
    }
}

static bool has_suffix(const char *name)
{
    return strlen(name) > strlen(suffix) && strcmp(name + strlen(name) - strlen(suffix), suffix) == 0;
}

static bool is_valid_name(const char *name)
{
    size_t size = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");
    return size > 0 && size < CLIENT_CONTEXT_NAME_SIZE && name[size] == 0 && name[0] != '.' &&
           !has_suffix(name) && strcmp(name, CLIENT_CONTEXT_NONE) != 0;
}

static bool context_path(char path[PATH_MAX], const char *name, struct error *error)
{
    char entry[CLIENT_CONTEXT_NAME_SIZE + 16];
    if (!is_valid_name(name)) {
        (void)error_set(
            error, ERR_INVALID_ARGUMENT,
            "invalid context name \"%.80s\": use 1 to 64 of a-z A-Z 0-9 . _ - , but not none, .NAME or "
            "NAME.json",
            name);
        return false;
    }
    snprintf(entry, sizeof(entry), "contexts/%s%s", name, suffix);
    if (!config_path(path, entry)) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "%s", no_home);
        return false;
    }
    return true;
}

static bool existing_path(char path[PATH_MAX], const char *name, struct error *error)
{
    if (!context_path(path, name, error)) {
        return false;
    }
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        (void)error_set(error, ERR_NOT_FOUND,
                        "there is no context %s. List contexts with `flotilla context list`", name);
        return false;
    }
    return true;
}

bool client_context_exists(const char *name)
{
    char path[PATH_MAX];
    return existing_path(path, name, NULL);
}

bool client_context_load(struct client_profile *profile, const char *name, struct error *error)
{
    char path[PATH_MAX];
    if (strchr(name, '/') != NULL || has_suffix(name)) {
        return client_profile_load(profile, name, error);
    }
    return existing_path(path, name, error) && client_profile_load(profile, path, error);
}

bool client_context_save(const struct client_profile *profile, const char *name, struct error *error)
{
    char path[PATH_MAX];
    if (!context_path(path, name, error)) {
        return false;
    }
    create_parents(path);
    return client_profile_save(profile, path, error);
}

bool client_context_delete(const char *name, struct error *error)
{
    char path[PATH_MAX], current[CLIENT_CONTEXT_NAME_SIZE];
    client_context_current(current);
    if (!existing_path(path, name, error) ||
        (strcmp(current, name) == 0 && !client_context_use(CLIENT_CONTEXT_NONE, error))) {
        return false;
    }
    if (unlink(path) != 0) {
        (void)error_set(error, error_from_errno(errno), "cannot delete %s: %s", path, strerror(errno));
        return false;
    }
    return true;
}

json_t *client_context_names(void)
{
    char path[PATH_MAX];
    struct dirent **entries = NULL;
    json_t *names = json_array();
    int count = config_path(path, "contexts") ? scandir(path, &entries, NULL, alphasort) : 0;
    for (int i = 0; i < count; i++) {
        char *name = entries[i]->d_name;
        if (has_suffix(name)) {
            name[strlen(name) - strlen(suffix)] = 0;
            if (is_valid_name(name)) {
                json_array_append_new(names, json_string(name));
            }
        }
        free(entries[i]);
    }
    free(entries);
    return names;
}

void client_context_current(char name[CLIENT_CONTEXT_NAME_SIZE])
{
    char path[PATH_MAX];
    FILE *file = config_path(path, "current") ? fopen(path, "re") : NULL;
    if (file == NULL || fgets(name, CLIENT_CONTEXT_NAME_SIZE, file) == NULL) {
        strcpy(name, CLIENT_CONTEXT_NONE);
    }
    name[strcspn(name, "\n")] = 0;
    if (file != NULL) {
        fclose(file);
    }
}

bool client_context_use(const char *name, struct error *error)
{
    char path[PATH_MAX];
    if (strcmp(name, CLIENT_CONTEXT_NONE) != 0 && !existing_path(path, name, error)) {
        return false;
    }
    if (!config_path(path, "current")) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "%s", no_home);
        return false;
    }
    create_parents(path);
    return client_write_private_file(path, name, error);
}

/* ---- choosing the cluster and the credentials ---- */

static bool add_variables(struct client_profile *profile, struct error *error)
{
    struct client_profile variables = {0};
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *f = &client_profile_fields[i];
        const char *value = secure_getenv(f->variable);
        if (value != NULL && !client_profile_set(&variables, f, value)) {
            (void)error_set(error, ERR_INVALID_ARGUMENT, "%s must have 1 to %d characters", f->variable,
                            CLIENT_PROFILE_TEXT_SIZE - 1);
            return false;
        }
    }
    client_profile_fill(profile, &variables);
    return true;
}

static bool add_context(struct client_profile *profile, const char *chosen, struct error *error)
{
    char current[CLIENT_CONTEXT_NAME_SIZE];
    struct client_profile context;
    const char *name = chosen != NULL ? chosen : secure_getenv("FLOTILLA_CONTEXT");
    if (chosen == NULL && (name == NULL || name[0] == 0)) {
        client_context_current(current);
        name = current;
    }
    if (strcmp(name, CLIENT_CONTEXT_NONE) == 0) {
        return true;
    }
    if (!client_context_load(&context, name, error)) {
        return false;
    }
    profile->skipped_context =
        chosen == NULL && profile->bootstrap[0] != 0 && strcmp(profile->bootstrap, context.bootstrap) != 0;
    if (!profile->skipped_context) {
        client_profile_fill(profile, &context);
    }
    return true;
}

bool client_context_resolve(struct client_profile *profile, const char *name, struct error *error)
{
    const bool has_own_addresses = profile->bootstrap[0] != 0;
    const char *variable = secure_getenv("FLOTILLA_CONTEXT");
    if ((name == NULL && !add_variables(profile, error)) || !add_context(profile, name, error)) {
        return false;
    }
    if (profile->skipped_context && !has_own_addresses && variable != NULL && variable[0] != 0) {
        (void)error_set(
            error, ERR_INVALID_ARGUMENT,
            "FLOTILLA_BOOTSTRAP and FLOTILLA_CONTEXT name different addresses; unset one of them");
        return false;
    }
    if (profile->bootstrap[0] == 0) {
        strcpy(profile->bootstrap, "127.0.0.1:9192");
    }
    return true;
}
