/* The parts of a core. docs/reference/sizing.md lists them for operators. */
#include "node/config/core_budget.h"
#include "node/config/memory_budget.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

enum { FLUSH_THREADS_MIN = 2 }; /* One slow sync must not delay all other partitions of the core. */

static uint32_t wanted_cores(const struct node_config *c)
{
    return c->cores >= 1 && c->cores <= HOST_CORES_MAX ? c->cores : 1;
}

uint32_t core_budget_parts(const struct node_config *c)
{
    uint32_t core = core_of_node(c->node_id);
    return core < wanted_cores(c) ? wanted_cores(c) : (uint32_t)max_u64(c->core_count, core + 1);
}

uint64_t core_budget_part(const struct node_config *c, uint64_t total, uint64_t least)
{
    uint32_t parts = core_budget_parts(c);
    return max_u64(total / parts + (core_of_node(c->node_id) < total % parts), min_u64(least, total));
}

/* The default grows to what the cores need, as long as half of the machine remains for the page cache. */
static uint64_t host_memory_bytes(const struct node_config *c, uint64_t machine_bytes)
{
    uint64_t needed = wanted_cores(c) * MEMORY_BUDGET_MIN_BYTES;
    if (c->memory_bytes != 0)
        return c->memory_bytes;
    return max_u64(memory_budget_default(machine_bytes),
                   machine_bytes == 0 || needed <= machine_bytes / 2 ? needed : 0);
}

int core_budget_check(const struct node_config *c, uint64_t machine_bytes, struct error *error)
{
    uint64_t bytes = host_memory_bytes(c, machine_bytes), needed = wanted_cores(c) * MEMORY_BUDGET_MIN_BYTES;
    if (wanted_cores(c) == 1 || bytes >= needed)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG,
                     "memory-bytes is %" PRIu64 " MiB%s, but %" PRIu32 " cores need at least %" PRIu64
                     " MiB; raise memory-bytes, or set cores to at most %" PRIu64,
                     bytes >> 20, c->memory_bytes == 0 ? " by default" : "", wanted_cores(c), needed >> 20,
                     max_u64(bytes / MEMORY_BUDGET_MIN_BYTES, 1));
}

void core_budget_set_defaults(struct node_config *c, uint64_t machine_bytes)
{
    enum { CONNECTION_BYTES = 64 << 10, CONNECTIONS_LEAST = 10000, CONNECTIONS_MOST = 1000000 };
    enum {
        REPLICA_BYTES = 32 << 10,
        REPLICAS_LEAST = 20000,
        SHARED_REPLICAS_LEAST = 4096,
        REPLICAS_MOST = 100000
    };
    uint64_t bytes = host_memory_bytes(c, machine_bytes);
    uint32_t connections =
        (uint32_t)min_u64(max_u64(bytes / CONNECTION_BYTES, CONNECTIONS_LEAST), CONNECTIONS_MOST);
    c->expected_connections = c->max_connections != 0 ? c->max_connections : CONNECTIONS_LEAST;
    if (c->max_connections == 0)
        c->max_connections = connections;
    if (c->max_fetch_sessions == UINT32_MAX)
        c->max_fetch_sessions = connections;
    /* An idle replica takes 15 KiB, and one user's replicas must leave most of the memory free. */
    uint64_t replicas = c->security.access_control == ACCESS_OFF
                            ? max_u64(bytes / REPLICA_BYTES, REPLICAS_LEAST)
                            : max_u64(bytes / REPLICA_BYTES / 2, SHARED_REPLICAS_LEAST);
    if (c->max_replicas == 0)
        c->max_replicas = (uint32_t)min_u64(replicas, REPLICAS_MOST);
}

void core_budget_divide(struct node_config *c, uint64_t machine_bytes)
{
    core_budget_set_defaults(c, machine_bytes);
    c->memory_bytes = core_budget_part(c, host_memory_bytes(c, machine_bytes), MEMORY_BUDGET_MIN_BYTES);
    c->max_replicas = (uint32_t)core_budget_part(c, c->max_replicas, 1);
    c->max_fetch_sessions = (uint32_t)core_budget_part(c, c->max_fetch_sessions, 0);
    c->scrub_bytes_per_s = core_budget_part(c, c->scrub_bytes_per_s, 1);
    c->flush_threads = (uint32_t)core_budget_part(c, c->flush_threads, FLUSH_THREADS_MIN);
    memory_budget_divide(c, machine_bytes);
}
