/* Reports the messages that changes of queues and policies would remove, and asks as a deletion does. */
#ifndef CLI_USAGE_REMOVALS_H
#define CLI_USAGE_REMOVALS_H

#include "client/cli/util/connect.h"
#include <jansson.h>

/* Returns a new list for previewRemovals, with one change of the object that the session's first argument
 * names. Takes over `settings`, which may be NULL. */
json_t *removals_change(const struct cli_session *s, const char *action, const char *kind, json_t *settings);
/* Prints a warning for each queue that would lose messages, or may. Takes over `changes`, and needs an open
 * session. Returns true if it has printed one. */
bool removals_warn(struct cli_session *s, json_t *changes);
/* Asks whether to continue if deletion_asks. Returns CLI_OK to continue, or an exit status after printing why
 * not.
 */
int removals_ask(const struct cli_command *command, bool yes);
/* Does both for a single change, and ends the session unless it returns CLI_OK. */
int removals_confirm(const struct cli_command *command, struct cli_session *s, json_t *changes, bool yes);

#endif
