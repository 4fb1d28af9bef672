#include "node/app/host_shared.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct host_shared *host_shared_create(struct env *env, const struct node_config *config)
{
    struct host_shared *shared = memory_zalloc(sizeof *shared);
    (void)env;
    shared->core_count = config->core_count;
    return shared;
}

void host_shared_destroy(struct host_shared *shared)
{
    free(shared);
}
