/* A profile describes how to connect to one cluster: its address, the CA to trust, and the credentials. Every
 * client of the tool is created from one, by cli_client_create.
 *
 * A profile's file is a JSON object whose keys are in cli_profile_fields. It holds the paths of secrets,
 * never the secrets themselves. context.h stores such files under a name. */
#ifndef CLI_UTIL_PROFILE_H
#define CLI_UTIL_PROFILE_H

#include "client/cli/util/prompt.h"
#include "flotilla.h"
#include <jansson.h>
#include <stdbool.h>

enum { CLI_PROFILE_TEXT_SIZE = 1024 };

/* An empty string means that the field is not set, so a zeroed profile connects without TLS or a login. */
struct cli_profile {
    char bootstrap[CLI_PROFILE_TEXT_SIZE];
    bool tls; /* Needed only to trust the system's CAs; `ca_file` implies it. */
    char ca_file[CLI_PROFILE_TEXT_SIZE];
    char server_name[CLI_PROFILE_TEXT_SIZE];
    char cert_file[CLI_PROFILE_TEXT_SIZE];
    char key_file[CLI_PROFILE_TEXT_SIZE];
    char user[CLI_PROFILE_TEXT_SIZE];
    char password_file[CLI_PROFILE_TEXT_SIZE];
    char token_file[CLI_PROFILE_TEXT_SIZE];
    char mechanism[CLI_PROFILE_TEXT_SIZE];
    char password[CLI_PASSWORD_SIZE]; /* A password that the user typed. It is never saved. */
};

/* Describes one text field of a profile. */
struct cli_profile_field {
    const char *key;      /* The key in a profile's file. */
    const char *option;   /* The option of libflotilla, or NULL. */
    const char *variable; /* The environment variable. */
    size_t at;            /* The offset in struct cli_profile. */
    bool is_path;
    bool is_login; /* The field belongs to the credentials: a password, a token or a certificate. */
};
enum { CLI_PROFILE_FIELDS = 9 };
extern const struct cli_profile_field cli_profile_fields[CLI_PROFILE_FIELDS];

const char *cli_profile_get(const struct cli_profile *profile, const struct cli_profile_field *field);
/* Returns false if the value is too long. */
bool cli_profile_set(struct cli_profile *profile, const struct cli_profile_field *field, const char *value);
/* Sets the fields that `profile` lacks from `defaults`. The login of `defaults` is left out if it is for
 * another identity than the one that `profile` names. */
void cli_profile_fill(struct cli_profile *profile, const struct cli_profile *defaults);
/* Prefixes every relative path with `directory`. Returns false if a path becomes too long. */
bool cli_profile_anchor(struct cli_profile *profile, const char *directory);

/* Returns the fields that are set, in the format of a profile's file, or NULL if one is not valid UTF-8. */
json_t *cli_profile_json(const struct cli_profile *profile);
/* Writes a profile's file atomically, with mode 0600. Paths are written as they are, and a relative one will
 * be read as relative to the file. This function and the next return false after writing a message to
 * `error`. */
bool cli_profile_save(const struct cli_profile *profile, const char *path, char *error, size_t error_size);
/* Reads a profile's file. All paths in the result are absolute. */
bool cli_profile_load(struct cli_profile *profile, const char *path, char *error, size_t error_size);

/* Works like flotilla_client_create, but first adds the TLS and login options of `profile` to `options`. Both
 * may be NULL. It does not use `profile->bootstrap` or the environment. */
int cli_client_create(struct flotilla_client **client, const char *bootstrap,
                      const struct cli_profile *profile, struct flotilla_options *options, char *error,
                      size_t error_size);

/* Replaces the file at `path` with `text` atomically and durably, with mode 0600. Returns false after writing
 * a message to `error`. */
bool cli_write_private_file(const char *path, const char *text, char *error, size_t error_size);

#endif
