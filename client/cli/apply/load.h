/* Turns a file of definitions into the arguments of planDefinitions. */
#ifndef CLI_APPLY_LOAD_H
#define CLI_APPLY_LOAD_H

#include "client/cli/util/yaml_mistakes.h"
#include <jansson.h>

/* Returns new arguments with the file's text, and the environment variables and schemas that it names; or
 * NULL after reporting mistakes. The node's own reader finds those names, so that no node can ask for others.
 * `vhost` is the destination of RabbitMQ's export of one virtual host, or NULL. */
json_t *apply_load(FILE *in, const char *vhost, struct mistakes *mistakes);

#endif
