/* Helpers for commands that connect to a cluster: the common options, the client's lifetime, and the mapping
 * from library errors to messages and exit statuses. */
#ifndef CLI_UTIL_CONNECT_H
#define CLI_UTIL_CONNECT_H

#include "client/cli/base/cli.h"
#include "client/cli/base/library_error.h"
#include "client/cli/util/prompt.h"
#include "client/cli/util/wrong_address.h"
#include "client/context/context.h"
#include "flotilla.h"
#include <jansson.h>

/* The cluster that a command addresses. The pointers hold the command line's options, or NULL. */
struct cli_target {
    const char *bootstrap;
    int64_t timeout_ms;
    bool json;
    const char *context;
    const char *vhost; /* Only the commands for queues and exchanges have this option. */
    bool tls;
    const char *ca_file, *server_name, *cert_file, *key_file, *user, *password_file, *token_file, *mechanism;

    /* The result of cli_resolve. If `profile.bootstrap` is already set, cli_resolve changes nothing. */
    struct client_profile profile;
    struct wrong_address_watch watch;
};

#define CLI_TARGET_DEFAULT                                                                                   \
    {                                                                                                        \
        .timeout_ms = 10000                                                                                  \
    }
#define CLI_BOOTSTRAP_HELP                                                                                   \
    "nodes to connect to first; default: FLOTILLA_BOOTSTRAP, the context's, or 127.0.0.1:9192"
/* clang-format off */
/* Expands to the option table entries for TLS and the login. */
#define CLI_SECURITY_OPTIONS(target)                                                                         \
    {"tls", 0, CLI_FLAG, &(target).tls, NULL, NULL, 0, 0},                                                   \
    {"ca-file", 0, CLI_TEXT, &(target).ca_file, NULL, NULL, 0, 0},                                           \
    {"server-name", 0, CLI_TEXT, &(target).server_name, NULL, NULL, 0, 0},                                   \
    {"cert-file", 0, CLI_TEXT, &(target).cert_file, NULL, NULL, 0, 0},                                       \
    {"key-file", 0, CLI_TEXT, &(target).key_file, NULL, NULL, 0, 0},                                         \
    {"user", 0, CLI_TEXT, &(target).user, NULL, NULL, 0, 0},                                                 \
    {"password-file", 0, CLI_TEXT, &(target).password_file, NULL, NULL, 0, 0},                               \
    {"token-file", 0, CLI_TEXT, &(target).token_file, NULL, NULL, 0, 0},                                     \
    {"mechanism", 0, CLI_TEXT, &(target).mechanism, NULL, NULL, 0, 0}
/* Expands to the option table entries that fill a struct cli_target. */
#define CLI_TARGET_OPTIONS(target)                                                                           \
    {"bootstrap", 'b', CLI_TEXT, &(target).bootstrap, "HOST:PORT,...", CLI_BOOTSTRAP_HELP, 0, 0},            \
    {"timeout", 0, CLI_DURATION, &(target).timeout_ms, "TIME", "how long to wait for a response", 1,         \
     86400000},                                                                                              \
    {"json", 0, CLI_FLAG, &(target).json, NULL, "print JSON instead of text", 0, 0},                         \
    {"context", 0, CLI_TEXT, &(target).context, NULL, NULL, 0, 0},                                           \
    CLI_SECURITY_OPTIONS(target)
/* Expands to the entry of a command that creates something. */
#define IF_NOT_EXISTS_OPTION(flag)                                                                           \
    {"if-not-exists", 0, CLI_FLAG, &(flag), NULL, "succeed if the name exists, and change nothing", 0, 0}
/* clang-format on */

/* Copies the command line's options into `profile`. Returns false after printing an error. */
bool cli_target_flags(const struct cli_command *command, const struct cli_target *target,
                      struct client_profile *profile);
/* Determines `target->profile` as cli_connection_help describes, and prompts for a missing password. Returns
 * false after printing an error. */
bool cli_resolve(const struct cli_command *command, struct cli_target *target);
/* Returns true if the command line or FLOTILLA_BOOTSTRAP names a cluster. The current context does not count.
 */
bool cli_target_is_explicit(const struct cli_target *target);
/* Returns the addresses of a resolved target. */
const char *cli_bootstrap(const struct cli_target *target);
/* The text of `flotilla help connecting`. */
extern const char cli_connection_help[];

/* The state of a command that makes its calls through one client. Typical use:
 *
 *     struct cli_session s = CLI_SESSION;
 *     struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
 *     int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
 *     if (status == CLI_OK)
 *         status = cli_end(self, &s, call(s.client, s.rest[0], timeout, CLI_ERROR(s)));
 *     if (status == CLI_OK)
 *         print_result(); */
struct cli_session {
    struct cli_target target;
    struct flotilla_client *client;
    char **rest; /* The positional arguments. */
    int rest_count;
    struct error error; /* Explains the status of the last call. */
};
#define CLI_SESSION                                                                                          \
    {                                                                                                        \
        .target = CLI_TARGET_DEFAULT                                                                         \
    }
/* Expands to the error buffer and its size, which are the last two arguments of library calls. */
#define CLI_ERROR(s) LIBRARY_ERROR(&(s).error)
/* Parses the command line and creates the client. Returns a status. */
int cli_begin(const struct cli_command *command, struct cli_session *s, const struct cli_option *options,
              size_t count, int argc, char **argv, int min_rest, int max_rest);
/* The second half of cli_begin, for a command that has work to do between cli_parse and the connection. */
int cli_open(const struct cli_command *command, struct cli_session *s);
/* Destroys the client. `status` is the result of the last library call. Returns CLI_OK if it is 0; otherwise
 * prints the error and returns the exit status. */
int cli_end(const struct cli_command *command, struct cli_session *s, int status);
/* Checks that the topic exists, and that it has `partition` unless that is negative. Stores the partition
 * count in `partitions`, which may be NULL. Returns CLI_OK, or an exit status after printing an error. */
int cli_find_topic(const struct cli_command *command, const struct cli_target *target,
                   struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions);
/* Returns a JSON string for client-supplied text, such as an id. Clients may send any bytes, but JSON
 * requires UTF-8. If the text is not valid UTF-8, each non-ASCII byte is replaced with '?'. */
json_t *cli_json_text(const char *text);
/* Returns a JSON integer, or null if the number is negative. */
json_t *cli_json_number(int64_t number);
/* Prints `root` to stdout as one line and frees it. */
void cli_print_json(json_t *root);
/* Resolves the target and creates a client. The TLS and login options are added to `options`, which may be
 * NULL. `target` must outlive the client. Returns NULL after printing an error. */
struct flotilla_client *cli_connect(const struct cli_command *command, struct cli_target *target,
                                    struct flotilla_options *options);
/* Prints `text`, followed by advice if `status` is a rejected connection or a denial. */
void cli_error_with_advice(const struct cli_command *command, const struct cli_target *target, int status,
                           const char *text);
/* Prints a library error with advice, and returns the corresponding exit status. */
int cli_failed(const struct cli_command *command, const struct cli_target *target, int status,
               const char *error);
/* Sets a library option. Returns false after printing an error if the name or value is invalid. */
bool cli_set(const struct cli_command *command, struct flotilla_options *options, const char *name,
             const char *value);

#endif
