/* The environment of a real process, on libuv and Linux. The simulator has its own. */
#ifndef ENV_LINUX_PRODUCTION_H
#define ENV_LINUX_PRODUCTION_H

#include "node/env/env.h"

/* Creates an environment with its own libuv loop. If `seed` is 0, the system supplies a random seed. */
struct env *env_uv_create(uint64_t seed);

#endif
