/* The steps that the commands which delete something share: the question on a terminal, and --if-exists. */
#ifndef CLI_USAGE_DELETION_H
#define CLI_USAGE_DELETION_H

#include "client/cli/util/connect.h"

/* The deletion of the object that a session's first argument names. */
struct deletion {
    const char *kind;   /* Such as "topic". */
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
/* Asks whether to continue, and returns true if the user enters yes. */
bool deletion_continues(void);
/* Asks the question if deletion_asks. If `target` is not NULL, the question also names its cluster. Returns
 * CLI_OK to continue, or an exit status after printing why not. */
int deletion_confirm(const struct cli_command *command, struct cli_target *target, bool yes,
                     const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Prints a consequence of the command that cannot be undone, and asks to continue if deletion_asks. Returns
 * like deletion_confirm. */
int deletion_confirm_notice(const struct cli_command *command, bool yes, const char *notice);

/* Selects the queues that are attached to a topic, those of a share group, or those that are both. */
struct affected_queues {
    const char *topic, *group; /* One may be NULL. */
    const char *effect;        /* Completes "The queue NAME". */
};
/* Prints a line for each such queue that the user may list, in all virtual hosts. The session need not be
 * open. Returns CLI_OK to continue, or an exit status after printing an error. */
int deletion_name_queues(const struct cli_command *command, struct cli_session *s,
                         const struct affected_queues *a);

/* Works like cli_open, but asks first. */
int deletion_open(const struct cli_command *command, struct cli_session *s, const struct deletion *d);
/* Works like cli_end, but prints the result, and returns CLI_DONE instead of CLI_OK. */
int deletion_end(const struct cli_command *command, struct cli_session *s, const struct deletion *d,
                 int status);

#endif
