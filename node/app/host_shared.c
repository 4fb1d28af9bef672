#include "node/app/host_shared.h"
#include "node/frontend/common/ports/spread.h"
#include "node/security/audit_file.h"
#include "node/session/host_limits.h"
#include "node/storage/disk_state.h"
#include "node/storage/wal/wal_shared.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct host_shared *host_shared_create(struct env *env, const struct node_config *config)
{
    struct host_shared *shared = memory_zalloc(sizeof *shared);
    shared->core_count = config->core_count;
    shared->spread = spread_create(config->core_count);
    shared->limits = host_limits_create(env);
    shared->audit = audit_file_create(config);
    shared->disk = memory_zalloc(sizeof *shared->disk);
    shared->wal = wal_shared_create(config->data_dir);
    return shared;
}

void host_shared_destroy(struct host_shared *shared)
{
    spread_destroy(shared->spread);
    host_limits_unref(shared->limits);
    audit_file_destroy(shared->audit);
    free(shared->disk);
    wal_shared_destroy(shared->wal);
    free(shared);
}
