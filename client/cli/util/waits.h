/* Tells the user why no message arrives while the library retries without a limit, or why some never will. */
#ifndef CLI_UTIL_WAITS_H
#define CLI_UTIL_WAITS_H

#include "client/cli/base/cli.h"
#include "flotilla.h"

/* Makes a client with these options print its warnings about the bucket, the cluster's role and missed
 * records. */
void waits_report(const struct cli_command *command, struct flotilla_options *options);

/* Works like cli_find_topic, but waits without a limit for a topic that a restore may still bring. */
struct cli_target;
int cli_await_topic(const struct cli_command *command, const struct cli_target *target,
                    struct flotilla_client *client, const char *topic, int64_t partition, size_t *partitions);

#endif
