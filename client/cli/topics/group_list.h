/* Lists all consumer groups, for the commands that must not miss one. */
#ifndef CLIENT_CLI_TOPICS_GROUP_LIST_H
#define CLIENT_CLI_TOPICS_GROUP_LIST_H

#include "client/cli/util/operation.h"

/* Runs listGroups like cli_client_call. If a coordinator is missing, it waits, and then fails instead of
 * returning an incomplete list. */
int group_list_fetch(struct flotilla_client *client, bool with_lag, int timeout_ms, json_t **list,
                     struct error *error);

#endif
