/* The operator's commands on the data directory of a stopped node: flotillad --force-bootstrap,
 * --force-recover, --discard-stopped-replicas, --accept-restored-copy,
 * --accept-former-directory (decision 14) and
 * --drop-doubtful-writes (decision 7).
 *
 * Each command records the operator's decision in the data directory and exits; the node acts on it at its
 * next start. The commands do not start the node, so a flag that is left in a service's command line cannot
 * go unnoticed. */
#ifndef APP_REPAIR_COMMAND_H
#define APP_REPAIR_COMMAND_H

#include "node/config/config.h"
#include "node/env/env.h"

enum { REPAIR_REPORT_SIZE = 2048 };

/* Returns true if logs can skip offsets as a result of the command, which the operator must learn first. */
bool repair_command_can_jump(enum repair_command command);

/* Runs `command` on config->data_dir, which it locks, and on the directories of all its cores. Blocks, and
 * runs the loop of `env` until the journal is durable. Returns 0 and, unless `report` is NULL, a description
 * of the result and of the operator's next step. */
int repair_command_run(struct env *env, const struct node_config *config, enum repair_command command,
                       char report[REPAIR_REPORT_SIZE], struct error *error);

#endif
