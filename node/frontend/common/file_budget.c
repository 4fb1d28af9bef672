#include "node/frontend/common/file_budget.h"
#include "node/base/assert.h"
#include "node/env/env.h"

enum {
    /* Standard streams, the event loop, listeners, the lock, the journal, and the files that worker threads
     * open for the duration of a job, such as a read of a segment. */
    PROCESS_FILES = 48,
    FILES_PER_PEER = 2,
    CLIENT_CONNECTIONS_MIN = 16,
};

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Returns `wanted`, or fewer if the limit is low. */
static uint32_t small_share(uint64_t limit, uint32_t wanted)
{
    return (uint32_t)min_u64(wanted, limit / 32);
}

struct file_budget file_budget_divide(const struct node_config *config, uint64_t stored_replicas)
{
    uint64_t limit = config->file_limit == 0 ? UINT32_MAX : min_u64(config->file_limit, UINT32_MAX);
    ASSERT(limit >= FILE_LIMIT_MIN);
    struct file_budget b = {
        .http_connections = small_share(limit, 128),
        .peer_handshakes = small_share(limit, 64),
        .overflow_connections = small_share(limit, 64),
        .admin_connections = small_share(limit, 16),
    };
    uint64_t reserved = PROCESS_FILES + FILES_PER_PEER * (uint64_t)config->peer_count +
                        limit / ENV_REMOVAL_FILES_PART + b.http_connections + b.peer_handshakes +
                        b.overflow_connections + b.admin_connections;
    ASSERT(reserved + CLIENT_CONNECTIONS_MIN < limit);
    uint64_t shared = limit - reserved;
    uint64_t clients = min_u64(config->max_connections, shared * 3 / 5);
    b.replica_capacity = (uint32_t)min_u64(config->max_replicas, shared - clients);

    uint64_t left_for_clients = shared - min_u64(stored_replicas, shared);
    clients = min_u64(clients, max_u64(left_for_clients, max_u64(shared / 8, CLIENT_CONNECTIONS_MIN)));
    b.client_connections = (uint32_t)clients;
    b.open_replicas = (uint32_t)(shared - clients);
    return b;
}
