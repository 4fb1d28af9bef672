/* Helpers for commands that connect to a cluster: the common options, the client's lifetime, and the mapping
 * from library errors to messages and exit statuses. */
#ifndef CLI_UTIL_CONNECT_H
#define CLI_UTIL_CONNECT_H

#include "client/cli/cli.h"
#include "flotilla.h"
#include <jansson.h>

struct cli_target {
    const char *bootstrap; /* NULL selects FLOTILLA_BOOTSTRAP, or 127.0.0.1:9192 if that is unset. */
    int64_t timeout_ms;
    bool json;
};

#define CLI_TARGET_DEFAULT                                                                                   \
    {                                                                                                        \
        NULL, 10000, false                                                                                   \
    }
#define CLI_BOOTSTRAP_HELP "nodes to connect to first; default: FLOTILLA_BOOTSTRAP, or 127.0.0.1:9192"
/* Expands to the option table entries that fill a struct cli_target. */
#define CLI_TARGET_OPTIONS(target)                                                                           \
    {"bootstrap", 'b', CLI_TEXT, &(target).bootstrap, "HOST:PORT,...", CLI_BOOTSTRAP_HELP, 0, 0},            \
        {"timeout", 0,       CLI_DURATION, &(target).timeout_ms, "TIME", "how long to wait for a response",  \
         1,         86400000},                                                                               \
    {                                                                                                        \
        "json", 0, CLI_FLAG, &(target).json, NULL, "print JSON instead of text", 0, 0                        \
    }

const char *cli_bootstrap(const struct cli_target *target);
/* The state of a command that makes its calls through one client. Typical use:
 *
 *     struct cli_session s = CLI_SESSION;
 *     struct cli_option options[] = {CLI_TARGET_OPTIONS(s.target)};
 *     int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
 *     if (status < 0)
 *         status = cli_end(self, &s, call(s.client, s.rest[0], timeout, CLI_ERROR(s)));
 *     if (status < 0)
 *         print_result(); */
struct cli_session {
    struct cli_target target;
    struct flotilla_client *client;
    char **rest; /* The positional arguments. */
    int rest_count;
    char error[512];
};
#define CLI_SESSION                                                                                          \
    {                                                                                                        \
        .target = CLI_TARGET_DEFAULT                                                                         \
    }
/* Expands to the error buffer and its size, which are the last two arguments of library calls. */
#define CLI_ERROR(s) (s).error, sizeof((s).error)
/* Parses the command line and creates the client. Returns -1 to continue, or an exit status. */
int cli_begin(const struct cli_command *command, struct cli_session *s, const struct cli_option *options,
              size_t count, int argc, char **argv, int min_rest, int max_rest);
/* Destroys the client. `status` is the result of the last library call. Returns -1 if it is 0; otherwise
 * prints the error and returns the exit status. */
int cli_end(const struct cli_command *command, struct cli_session *s, int status);
/* Checks that the topic exists, and that it has `partition` unless that is negative. Stores the partition
 * count in `partitions`, which may be NULL. Returns CLI_OK, or an exit status after printing an error. */
int cli_find_topic(const struct cli_command *command, const struct cli_target *target,
                   struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions);
/* Prints `root` to stdout as one line and frees it. */
void cli_print_json(json_t *root);
/* Creates a client; `options` may be NULL. Returns NULL after printing an error. */
struct flotilla_client *cli_connect(const struct cli_command *command, const struct cli_target *target,
                                    const struct flotilla_options *options);
/* Prints a library error with advice, and returns the corresponding exit status. */
int cli_failed(const struct cli_command *command, const struct cli_target *target, int status,
               const char *error);
/* Sets a library option. Returns false after printing an error if the name or value is invalid. */
bool cli_set(const struct cli_command *command, struct flotilla_options *options, const char *name,
             const char *value);

#endif
