/* A profile describes how to connect to one cluster: its address, the CA to trust, and the credentials. Every
 * client of the tool is created from one, by cli_connect_profile.
 *
 * A profile's file is a JSON object whose keys are in client_profile_fields. It holds the paths of secrets,
 * never the secrets themselves. context.h stores such files under a name. */
#ifndef CLIENT_CONTEXT_PROFILE_H
#define CLIENT_CONTEXT_PROFILE_H

#include "flotilla.h"
#include "proto/error.h"
#include <jansson.h>
#include <stdbool.h>

enum { CLIENT_PROFILE_TEXT_SIZE = 1024 };

/* An empty string means that the field is not set, so a zeroed profile connects without TLS or a login. */
struct client_profile {
    char bootstrap[CLIENT_PROFILE_TEXT_SIZE];
    bool tls; /* Needed only to trust the system's CAs; `ca_file` implies it. */
    char ca_file[CLIENT_PROFILE_TEXT_SIZE];
    char server_name[CLIENT_PROFILE_TEXT_SIZE];
    char cert_file[CLIENT_PROFILE_TEXT_SIZE];
    char key_file[CLIENT_PROFILE_TEXT_SIZE];
    char user[CLIENT_PROFILE_TEXT_SIZE];
    char password_file[CLIENT_PROFILE_TEXT_SIZE];
    char token_file[CLIENT_PROFILE_TEXT_SIZE];
    char mechanism[CLIENT_PROFILE_TEXT_SIZE];
    char password[CLIENT_PROFILE_TEXT_SIZE + 1]; /* A password that the user typed. It is never saved. */
    bool has_token_cb;    /* The application supplies tokens, which counts as an identity. */
    bool skipped_context; /* client_context_resolve has left out a context for other addresses. */
};

/* Describes one text field of a profile. */
struct client_profile_field {
    const char *key;      /* The key in a profile's file. */
    const char *option;   /* The option of libflotilla, or NULL. */
    const char *variable; /* The environment variable. */
    size_t at;            /* The offset in struct client_profile. */
    bool is_path;
    bool is_login; /* The field belongs to the credentials: a password, a token or a certificate. */
};
enum { CLIENT_PROFILE_FIELDS = 9 };
extern const struct client_profile_field client_profile_fields[CLIENT_PROFILE_FIELDS];

const char *client_profile_get(const struct client_profile *profile,
                               const struct client_profile_field *field);
/* Returns false if the value is too long. */
bool client_profile_set(struct client_profile *profile, const struct client_profile_field *field,
                        const char *value);
/* Sets the fields that `profile` lacks from `defaults`. The login of `defaults` is left out if it is for
 * another identity than the one that `profile` names. */
void client_profile_fill(struct client_profile *profile, const struct client_profile *defaults);
/* Prefixes every relative path with `directory`. Returns false if a path becomes too long. */
bool client_profile_anchor(struct client_profile *profile, const char *directory);

/* Returns the fields that are set, in the format of a profile's file, or NULL if one is not valid UTF-8. */
json_t *client_profile_json(const struct client_profile *profile);
/* Writes a profile's file atomically, with mode 0600. Paths are written as they are, and a relative one will
 * be read as relative to the file. This function and the next return false after setting `error`. */
bool client_profile_save(const struct client_profile *profile, const char *path, struct error *error);
/* Reads a profile's file. All paths in the result are absolute. */
bool client_profile_load(struct client_profile *profile, const char *path, struct error *error);

/* Initializes a profile with the options in client_profile_fields. */
void client_profile_from_options(struct client_profile *profile, const struct flotilla_options *options);
/* Sets the option of each field that is set. Returns 0, or the error of flotilla_options_set and its text. */
int client_profile_to_options(const struct client_profile *profile, struct flotilla_options *options,
                              char *error, size_t error_size);

/* Replaces the file at `path` with `text` atomically and durably, with mode 0600. Returns false after setting
 * `error`. */
bool client_write_private_file(const char *path, const char *text, struct error *error);

#endif
