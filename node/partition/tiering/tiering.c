#include "node/partition/tiering/tiering.h"
#include "node/partition/internal.h"
#include "proto/util/minmax.h"

struct remote_source partition_remote(const struct partition *p)
{
    return (struct remote_source){p->broker->options.remote, p->raft_group_id, &p->tiering.log};
}

int64_t partition_local_start_offset(const struct partition *p)
{
    if (!partition_is_running(p))
        return 0;
    return max_i64(partition_start_offset(p), log_start_offset(raft_group_log(p->group)));
}

uint64_t partition_remote_bytes(const struct partition *p)
{
    return remote_log_bytes(&p->tiering.log);
}
