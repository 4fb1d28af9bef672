/* The operator's commands on the data directory of a stopped node: flotillad --force-bootstrap,
 * --force-recover and --discard-stopped-replicas (decision 28).
 *
 * Each one records a decision in the journal and returns; the node acts on it at its next start. They do not
 * start the node, so none of them can stay in a service's command line unnoticed. */
#ifndef APP_REPAIR_COMMAND_H
#define APP_REPAIR_COMMAND_H

#include "node/config/config.h"
#include "node/env/env.h"

/* Runs `command` on config->data_dir, which it locks. Blocks, and runs the loop of `env` until the journal is
 * durable. Returns 0 or an error. In both cases `message` describes the result and the operator's next
 * step. */
int repair_command_run(struct env *env, const struct node_config *config, enum repair_command command,
                       char *message, size_t message_size);

#endif
