/* The work of a pipe before it consumes anything. */
#ifndef CLI_PIPE_RUN_PREPARE_H
#define CLI_PIPE_RUN_PREPARE_H

#include "client/cli/pipe/run/instance.h"

/* Checks that the source and the destinations exist, and creates the dead-letter queue and the topics of an
 * aggregate step if they do not. The caller frees p->limits, also after an error. */
void pipe_prepare(struct pipe_instance *p);

#endif
