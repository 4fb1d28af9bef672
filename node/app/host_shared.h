/* Creates and destroys the objects that the cores of a host share (env/host_shared.h). */
#ifndef APP_HOST_SHARED_H
#define APP_HOST_SHARED_H

#include "node/config/config.h"
#include "node/env/host_shared.h"
#include "node/env/env.h"

/* `env` is that of core 0, and `config` is that of the whole host. The data directory may not exist yet. */
struct host_shared *host_shared_create(struct env *env, const struct node_config *config);
/* Runs on the loop of core 0, after all nodes have stopped. */
void host_shared_destroy(struct host_shared *shared);

#endif
