/* Reads, writes and combines connection profiles. */
#include "client/context/profile.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define AT(field) offsetof(struct client_profile, field)

const struct client_profile_field client_profile_fields[CLIENT_PROFILE_FIELDS] = {
    {"bootstrap", NULL, "FLOTILLA_BOOTSTRAP", AT(bootstrap), false, false},
    {"ca_file", "tls.ca.file", "FLOTILLA_CA_FILE", AT(ca_file), true, false},
    {"server_name", "tls.server.name", "FLOTILLA_SERVER_NAME", AT(server_name), false, false},
    {"cert_file", "tls.cert.file", "FLOTILLA_CERT_FILE", AT(cert_file), true, true},
    {"key_file", "tls.key.file", "FLOTILLA_KEY_FILE", AT(key_file), true, true},
    {"user", "sasl.user", "FLOTILLA_USER", AT(user), false, true},
    {"password_file", "sasl.password.file", "FLOTILLA_PASSWORD_FILE", AT(password_file), true, true},
    {"token_file", "sasl.token.file", "FLOTILLA_TOKEN_FILE", AT(token_file), true, true},
    {"mechanism", "sasl.mechanism", "FLOTILLA_MECHANISM", AT(mechanism), false, true},
};

const char *client_profile_get(const struct client_profile *profile, const struct client_profile_field *field)
{
    return (const char *)profile + field->at;
}

bool client_profile_set(struct client_profile *profile, const struct client_profile_field *field,
                        const char *value)
{
    return snprintf((char *)profile + field->at, CLIENT_PROFILE_TEXT_SIZE, "%s", value) <
           CLIENT_PROFILE_TEXT_SIZE;
}

static bool has_identity(const struct client_profile *p)
{
    return p->user[0] != 0 || p->token_file[0] != 0 || p->cert_file[0] != 0 || p->has_token_cb;
}

void client_profile_fill(struct client_profile *profile, const struct client_profile *defaults)
{
    bool is_same_user = profile->user[0] != 0 && strcmp(profile->user, defaults->user) == 0;
    bool is_other_identity = has_identity(profile) && has_identity(defaults) && !is_same_user;
    /* A certificate implies TLS, which must stay on even if the certificate is left out. */
    profile->tls |= defaults->tls || defaults->cert_file[0] != 0;
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *f = &client_profile_fields[i];
        if (client_profile_get(profile, f)[0] == 0 && !(f->is_login && is_other_identity)) {
            client_profile_set(profile, f, client_profile_get(defaults, f));
        }
    }
}

bool client_profile_anchor(struct client_profile *profile, const char *directory)
{
    char joined[PATH_MAX + CLIENT_PROFILE_TEXT_SIZE];
    bool fits = true;
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *f = &client_profile_fields[i];
        const char *path = client_profile_get(profile, f);
        if (f->is_path && path[0] != 0 && path[0] != '/') {
            snprintf(joined, sizeof(joined), "%s/%s", directory, path);
            fits = client_profile_set(profile, f, joined) && fits;
        }
    }
    return fits;
}

/* ---- files ---- */

json_t *client_profile_json(const struct client_profile *profile)
{
    json_t *root = json_object();
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const char *value = client_profile_get(profile, &client_profile_fields[i]);
        if (value[0] != 0 &&
            json_object_set_new(root, client_profile_fields[i].key, json_string(value)) != 0) {
            json_decref(root);
            return NULL;
        }
    }
    if (profile->tls) {
        json_object_set_new(root, "tls", json_true());
    }
    return root;
}

bool client_write_private_file(const char *path, const char *text, struct error *error)
{
    char temporary[PATH_MAX + 8];
    snprintf(temporary, sizeof(temporary), "%s.XXXXXX", path);
    int fd = mkstemp(temporary);
    bool ok = fd >= 0 && dprintf(fd, "%s\n", text) > 0 && fsync(fd) == 0 && rename(temporary, path) == 0;
    if (!ok) {
        (void)error_set(error, error_from_errno(errno), "cannot write %s: %s", path, strerror(errno));
    }
    if (fd >= 0) {
        close(fd);
    }
    if (fd >= 0 && !ok) {
        unlink(temporary);
    }
    return ok;
}

bool client_profile_save(const struct client_profile *profile, const char *path, struct error *error)
{
    json_t *root = client_profile_json(profile);
    char *text = json_dumps(root, JSON_INDENT(2));
    json_decref(root);
    if (text == NULL) {
        (void)error_set(error, ERR_INVALID_CONFIG, "cannot write %s: a name or path is not valid UTF-8",
                        path);
        return false;
    }
    bool ok = client_write_private_file(path, text, error);
    free(text);
    return ok;
}

/* Stores one entry of a profile's file. Returns false if its key or value is invalid. */
static bool store_entry(struct client_profile *profile, const char *key, const json_t *value)
{
    if (strcmp(key, "tls") == 0) {
        profile->tls = json_is_true(value);
        return json_is_boolean(value);
    }
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        if (strcmp(key, client_profile_fields[i].key) == 0) {
            return json_is_string(value) &&
                   client_profile_set(profile, &client_profile_fields[i], json_string_value(value));
        }
    }
    return false;
}

/* An unknown key is an error, because a misspelled "ca_file" would otherwise turn TLS off. */
static bool store_entries(struct client_profile *profile, json_t *root, const char *path, struct error *error)
{
    const char *key;
    json_t *value;
    json_object_foreach (root, key, value) {
        if (!store_entry(profile, key, value)) {
            (void)error_set(error, ERR_INVALID_CONFIG,
                            "%s: \"%.64s\" is not a field of a context, or its value is invalid", path, key);
            return false;
        }
    }
    if (profile->bootstrap[0] == 0) {
        (void)error_set(error, ERR_INVALID_CONFIG, "%s: the field \"bootstrap\" is missing", path);
    }
    return profile->bootstrap[0] != 0;
}

bool client_profile_load(struct client_profile *profile, const char *path, struct error *error)
{
    char copy[PATH_MAX], directory[PATH_MAX];
    json_error_t problem;
    memset(profile, 0, sizeof(*profile));
    snprintf(copy, sizeof(copy), "%s", path);
    FILE *file = realpath(dirname(copy), directory) != NULL ? fopen(path, "re") : NULL;
    if (file == NULL) {
        (void)error_set(error, error_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
        return false;
    }
    json_t *root = json_loadf(file, JSON_REJECT_DUPLICATES, &problem);
    fclose(file);
    if (root == NULL) {
        /* jansson's message quotes the file, which may be a password file that was named by mistake. */
        (void)error_set(error, ERR_INVALID_CONFIG, "%s is not a context: invalid JSON in line %d", path,
                        problem.line);
        return false;
    }
    bool ok = store_entries(profile, root, path, error);
    json_decref(root);
    if (ok && !client_profile_anchor(profile, directory)) {
        (void)error_set(error, ERR_INVALID_CONFIG, "%s: a path is longer than %d bytes", path,
                        CLIENT_PROFILE_TEXT_SIZE - 1);
        return false;
    }
    return ok;
}

/* ---- options ---- */

void client_profile_from_options(struct client_profile *profile, const struct flotilla_options *options)
{
    memset(profile, 0, sizeof(*profile));
    for (size_t i = 0; i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *f = &client_profile_fields[i];
        if (f->option != NULL) {
            client_profile_set(profile, f, flotilla_options_get(options, f->option));
        }
    }
    if (strcmp(profile->mechanism, "auto") == 0) {
        profile->mechanism[0] = 0;
    }
}

int client_profile_to_options(const struct client_profile *profile, struct flotilla_options *options,
                              char *error, size_t error_size)
{
    int status = profile->tls ? flotilla_options_set(options, "tls", "true", error, error_size) : 0;
    if (status == 0 && profile->password[0] != 0) {
        status = flotilla_options_set(options, "sasl.password", profile->password, error, error_size);
    }
    for (size_t i = 0; status == 0 && i < CLIENT_PROFILE_FIELDS; i++) {
        const struct client_profile_field *f = &client_profile_fields[i];
        if (f->option != NULL && client_profile_get(profile, f)[0] != 0) {
            status =
                flotilla_options_set(options, f->option, client_profile_get(profile, f), error, error_size);
        }
    }
    return status;
}
