#include "node/env/core_count.h"
#include "node/env/env_ops.h"

void env_set_core_count(struct env *env, unsigned count)
{
    if (env->core_count != count) /* A worker may still read it when a core starts again. */
        env->core_count = count;
}

unsigned env_core_count(const struct env *env)
{
    return env->core_count > 0 ? env->core_count : 1;
}
