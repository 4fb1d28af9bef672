/* The steps that the commands which delete something share: the question on a terminal, and --if-exists. */
#ifndef CLI_USAGE_DELETION_H
#define CLI_USAGE_DELETION_H

#include "client/cli/util/connect.h"

/* The deletion of the object that a session's first argument names. */
struct deletion {
    const char *kind;   /* Such as "topic". It is also the key in the JSON output. */
    const char *effect; /* Follows the name in the question, such as " and all its records". May be NULL. */
    int missing;        /* The library's error if the object does not exist. */
    bool yes, if_exists;
};

/* clang-format off */
#define YES_OPTION(yes) {"yes", 'y', CLI_FLAG, &(yes), NULL, "do not ask for confirmation on a terminal", 0, 0}
#define DELETION_OPTIONS(d)                                                                                  \
    {"if-exists", 0, CLI_FLAG, &(d).if_exists, NULL, "succeed if there is nothing to delete", 0, 0},         \
    YES_OPTION((d).yes)
/* clang-format on */

/* Returns false if `yes` is true, or stdin or stderr is not a terminal. */
bool deletion_asks(bool yes);
/* Asks the question if deletion_asks. If `target` is not NULL, the question also names its cluster. Returns
 * -1 to continue, or an exit status after printing why not. */
int deletion_confirm(const struct cli_command *command, struct cli_target *target, bool yes,
                     const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Prints the queues that are deleted together with the session's topic, in all virtual hosts that the user
 * may list. The session must not be open. Returns -1 to continue, or an exit status after printing an error.
 */
int deletion_name_queues_of_topic(const struct cli_command *command, struct cli_session *s);

/* Works like cli_open, but asks first. */
int deletion_open(const struct cli_command *command, struct cli_session *s, const struct deletion *d);
/* Works like cli_end, but prints the result and always returns the exit status. */
int deletion_end(const struct cli_command *command, struct cli_session *s, const struct deletion *d,
                 int status);

#endif
