/* Helpers that the commands for queues, exchanges and virtual hosts share. */
#ifndef CLI_QUEUES_SESSION_H
#define CLI_QUEUES_SESSION_H

#include "client/cli/util/operation.h"
#include "flotilla_queues.h"
#include "proto/bytes.h"

/* clang-format off */
/* Works like CLI_TARGET_OPTIONS, and adds the virtual host. */
#define QUEUE_TARGET_OPTIONS(target)                                                                         \
    {"vhost", 0, CLI_TEXT, &(target).vhost, "VHOST", "the virtual host (default: /)", 0, 0},                 \
    CLI_TARGET_OPTIONS(target)
/* clang-format on */

static inline int session_timeout(const struct cli_session *s)
{
    return (int)s->target.timeout_ms;
}

/* Works like cli_open for a command that moves messages or runs for long. Its client does not use the
 * connections that are reserved for administration. */
int session_open_for_messages(const struct cli_command *command, struct cli_session *s);
/* Creates a receiver for the queue s->rest[0]. A `max_messages` or `lease_ms` of 0 selects the default.
 * `filter` may be NULL. Returns 0 or a library error, which is explained in s->error. */
int session_create_receiver(struct cli_session *s, int64_t prefetch, int64_t max_messages, int64_t lease_ms,
                            const char *filter, struct flotilla_receiver **receiver);
/* Waits until the receiver's settlements are committed, and destroys it. Returns `status` unless it is 0,
 * and otherwise the result of the wait. */
int session_close_receiver(struct cli_session *s, struct flotilla_receiver *receiver, int status);

/* Returns the arguments of an operation: the virtual host and, unless `kind` is NULL, s->rest[0] under that
 * name. Takes over `others`, and adds its members. Returns NULL if that is NULL or a name is not UTF-8. */
json_t *session_arguments(const struct cli_session *s, const char *kind, json_t *others);
/* Works like cli_run_operation for an operation with at most one argument, and adds the option --vhost. */
int session_run_operation(const struct cli_command *self, int argc, char **argv);
/* Creates s->rest[0] with an operation that returns "created", and prints the result. With `if_not_exists`, a
 * different definition is no error. Takes over `arguments`, ends the session, and returns the exit status. */
int session_create(const struct cli_command *command, struct cli_session *s, const char *operation,
                   json_t *arguments, bool if_not_exists);
/* Works like cli_end with an operation's status and result, which it takes over. With --json, it prints the
 * result. Returns CLI_OK if the caller must print and release the result, or else a status that ends the
 * command. */
int session_end(const struct cli_command *command, struct cli_session *s, int status, json_t *result);

/* Reads a body from a file, or from standard input for "-". Returns 0, or an error that is explained in
 * s->error. */
int session_read_body(struct cli_session *s, const char *path, struct bytes *body);

/* Splits NAME=VALUE items into an array that points into them, and that the caller frees. An item without '='
 * has a NULL value if `allows_null` is true. Returns NULL after printing an error that names `option`. */
struct flotilla_header *headers_parse(const struct cli_command *command, const char *option,
                                      const struct cli_list *list, bool allows_null);

/* Returns "s" unless the count is 1. */
static inline const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

#endif
