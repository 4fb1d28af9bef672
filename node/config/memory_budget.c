/* The shares of memory-bytes. docs/reference/sizing.md lists them for operators. */
#include "node/config/memory_budget.h"
#include "node/config/core_budget.h"
#include "proto/util/minmax.h"

#define MIB (UINT64_C(1) << 20)

static uint64_t at_most(uint64_t bytes, uint64_t max_bytes)
{
    return bytes < max_bytes ? bytes : max_bytes;
}

static void derive(uint64_t *field, uint64_t bytes)
{
    if (*field == 0)
        *field = bytes;
}

uint64_t memory_budget_default(uint64_t host_bytes)
{
    uint64_t bytes = at_most(host_bytes / 4, MEMORY_BUDGET_MAX_BYTES);
    return bytes > 128 * MIB ? bytes : 128 * MIB;
}

/* Scattered updates are fast only while an index by subject fits its cache. */
static uint64_t extra_index_bytes(const struct node_config *c)
{
    const uint64_t small_node_bytes = UINT64_C(2048) * MIB;
    return c->memory_bytes > small_node_bytes ? (c->memory_bytes - small_node_bytes) / 16 * 7 : 0;
}

void memory_budget_divide(struct node_config *c, uint64_t host_bytes)
{
    derive(&c->memory_bytes, memory_budget_default(host_bytes));
    const uint64_t total = c->memory_bytes;
    /* A replay needs room for several downloads even on a small node. Without an archive, the cache is used
     * only after a restore, so the other shares need not leave room for it. */
    derive(&c->remote_cache_bytes, max_u64(total / 32, at_most(total / 16, 32 * MIB)));
    const uint64_t shared = total - extra_index_bytes(c) -
                            memory_budget_large_jobs(c) * memory_budget_large_job_bytes(c) -
                            (c->archive.url[0] != '\0' ? at_most(c->remote_cache_bytes, total / 4) : 0);

    /* These shares add up to 59/64. The rest is for indexes, replicas, connections and malloc. */
    derive(&c->log_cache_bytes, shared / 16 * 3);
    derive(&c->entry_memory_total_bytes, shared / 8);
    derive(&c->clients_bytes, shared / 8);
    derive(&c->requests_bytes, shared / 16);
    derive(&c->producer_state_bytes, shared / 16);
    derive(&c->cleaner_memory_bytes, shared / 16);
    derive(&c->queue_cache_bytes, shared / 16);
    derive(&c->queue_transient_bytes, shared / 16);
    derive(&c->decoding_bytes, shared / 16);
    derive(&c->schema_cache_bytes, shared / 32);
    derive(&c->queue_publish_bytes, shared / 32);
    derive(&c->queue_delivery_bytes, shared / 32);
    derive(&c->fetch_sessions_bytes, shared / 64);

    /* This rejects clients when it is used up, so even a small node allows tens of thousands of them. */
    derive(&c->subscriptions_bytes, max_u64(total / 16, core_budget_part(c, 64 * MIB, 16 * MIB)));

    /* These limit references to batches that the shares above already count. They are well above
     * requests_bytes, so the node stops reading from producers before it has to delay or drop a batch. */
    derive(&c->produce_bytes, total / 4);
    derive(&c->inflight_bytes, at_most(total / 4, 32 * MIB));
    derive(&c->peer_queue_bytes, at_most(total / 8, 64 * MIB));

    /* These apply to one partition. With more than 2 MiB, a buffer leaves the CPU cache before it is reused
     * (decision 25). */
    derive(&c->cache_bytes, at_most(total / 256, 2 * MIB));
    derive(&c->entry_memory_bytes, at_most(total / 256, 2 * MIB));
}

uint64_t memory_budget_table_bytes(const struct node_config *c)
{
    return c->memory_bytes / 16 > 16 * MIB ? at_most(c->memory_bytes / 16, 64 * MIB) : 16 * MIB;
}

uint64_t memory_budget_user_bytes(const struct node_config *c)
{
    return max_u64(c->memory_bytes / 2, MEMORY_BUDGET_MIN_BYTES);
}

uint64_t memory_budget_entry_bytes(const struct node_config *c)
{
    return max_u64(c->memory_bytes / 8, 16 * MIB);
}

uint64_t memory_budget_working_set_bytes(const struct node_config *c)
{
    return max_u64(c->memory_bytes / 4, MEMORY_BUDGET_MIN_BYTES);
}

uint64_t memory_budget_transaction_bytes(const struct node_config *c)
{
    return c->memory_bytes / 32 > 16 * MIB ? c->memory_bytes / 32 : 16 * MIB;
}

uint64_t memory_budget_index_bytes(const struct node_config *c)
{
    return c->memory_bytes / 32 + extra_index_bytes(c) / 8 * 7; /* The rest is for frames and malloc. */
}

uint64_t memory_budget_open_ranges(const struct node_config *c)
{
    enum { RANGE_BYTES = 2 * 320 }; /* A leader has two copies. */
    return c->memory_bytes / 4 / RANGE_BYTES;
}

uint64_t memory_budget_large_job_bytes(const struct node_config *c)
{
    return at_most(c->memory_bytes / 4, 128 * MIB);
}

unsigned memory_budget_large_jobs(const struct node_config *c)
{
    return c->memory_bytes > 1024 * MIB ? (unsigned)(c->memory_bytes / (1024 * MIB)) : 1;
}
