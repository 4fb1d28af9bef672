/* Computes the shares of the open file limit; see file_budget.h. */
#include "node/frontend/common/file_budget.h"
#include "node/base/assert.h"
#include "node/env/env.h"

enum {
    /* Standard streams, the event loop, the default listeners, the lock, the journal, and the files that
     * worker threads open for the duration of a job, such as a read of a segment. */
    PROCESS_FILES = 48,
    FILES_PER_PEER = 2,
    CLIENT_CONNECTIONS_MIN = 16,
    /* Besides its socket, an HTTP listener has an epoll descriptor and an eventfd. */
    HTTP_LISTENER_EXTRA_FILES = 2,
    HTTP_LISTENER_CONNECTIONS_MIN = 2,
    DEFAULT_LISTENER_FILES = 3 + HTTP_LISTENER_EXTRA_FILES,
};

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Returns `wanted`, capped at 1/32 of the file limit. */
static uint32_t small_share(uint64_t limit, uint32_t wanted)
{
    return (uint32_t)min_u64(wanted, limit / 32);
}

/* Returns the descriptors that the listeners need beyond those in PROCESS_FILES. */
static uint64_t additional_listener_files(const struct node_config *config)
{
    const struct listener_list *list = &config->listeners;
    uint64_t files = list->count + HTTP_LISTENER_EXTRA_FILES * listener_list_count(list, LISTENER_HTTP);
    return max_u64(files, DEFAULT_LISTENER_FILES) - DEFAULT_LISTENER_FILES;
}

uint64_t file_budget_minimum(const struct node_config *config)
{
    /* The factor of 3 leaves descriptors for the connections of HTTP listeners, and for the budget items that
     * grow with the limit. */
    return FILE_LIMIT_MIN + 3 * additional_listener_files(config);
}

struct file_budget file_budget_divide(const struct node_config *config, uint64_t stored_replicas)
{
    uint64_t limit = config->file_limit == 0 ? UINT32_MAX : min_u64(config->file_limit, UINT32_MAX);
    ASSERT(limit >= file_budget_minimum(config));
    uint64_t http_min =
        HTTP_LISTENER_CONNECTIONS_MIN * listener_list_count(&config->listeners, LISTENER_HTTP);
    struct file_budget b = {
        .http_connections = (uint32_t)max_u64(small_share(limit, 128), http_min),
        .peer_handshakes = small_share(limit, 64),
        .overflow_connections = small_share(limit, 64),
        .admin_connections = small_share(limit, 16),
    };
    uint64_t reserved = PROCESS_FILES + additional_listener_files(config) +
                        FILES_PER_PEER * (uint64_t)config->peer_count + limit / ENV_REMOVAL_FILES_PART +
                        b.http_connections + b.peer_handshakes + b.overflow_connections + b.admin_connections;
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
