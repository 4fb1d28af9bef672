/* The part of `flotilla restore` that restores one topic or queue. */
#ifndef CLI_BACKUP_RESTORE_CLONE_H
#define CLI_BACKUP_RESTORE_CLONE_H

#include "client/cli/util/operation.h"

/* Returns the cluster's most recent job, or NULL if there is none or the call fails. */
json_t *restore_clone_find(struct cli_session *s);
bool restore_clone_is_running(const json_t *job); /* Accepts NULL. */
void restore_clone_print_status(const json_t *job);
/* Unless `error` is set, follows the job to its end and prints the outcome. Ends the session, frees `job`,
 * and returns the exit status. */
int restore_clone_follow(const struct cli_command *self, struct cli_session *s, int error, json_t *job);

#endif
