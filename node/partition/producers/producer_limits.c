/* Limits the memory of the producer tables (decision 26).
 *
 * Only a partition's leader enforces the limits. It rejects new producers while a limit is reached, and it
 * proposes the expiry of idle producers to the partition's log. Followers apply the committed commands, so
 * all replicas have identical tables regardless of their clocks and settings. */
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>

enum {
    /* Limits the size of a partition's snapshot. */
    PARTITION_PRODUCERS_MAX = 65536,
    /* A producer that has been idle for less than this may still retry its last batch. The value is twice
     * librdkafka's default delivery timeout, which is the longest among the common clients. */
    RETRY_WINDOW_MS = 10 * 60 * 1000,
};

static size_t node_limit(const struct broker *b)
{
    return b->options.producer_state_bytes / PRODUCER_ENTRY_BYTES;
}

/* Returns true if a partition with `count` producers may add another. A quarter of the node's limit is
 * reserved and divided evenly among its replicas, so that one topic with many short-lived producers cannot
 * lock new producers out of all other topics. */
static bool fits_node_limit(const struct partition *p, size_t count)
{
    const struct broker *b = p->broker;
    size_t limit = node_limit(b), reserved = limit / 4;
    if (b->producer_count < limit - reserved)
        return true;
    return b->producer_count < limit && count * b->by_group.count < reserved;
}

int producers_admit(struct partition *p, char *message, size_t message_size)
{
    struct broker *b = p->broker;
    size_t count = producer_table_count(p->producers);
    if (count < PARTITION_PRODUCERS_MAX && fits_node_limit(p, count))
        return 0;
    const char *limit =
        count < PARTITION_PRODUCERS_MAX ? "the producers' share of memory-bytes" : "a partition's limit";
    snprintf(message, message_size,
             "%s is reached, with %zu producers in this partition; reuse producers, or retry after idle ones "
             "have expired",
             limit, count);
    LOG_LIMITED(&b->producer_log_limit, env_now_ns(b->env) / NS_PER_MS, p->topic, b->options.logger, LOG_WARN,
                "rejected a new idempotent producer: too many producers",
                "group=%s partition_producers=%zu node_producers=%zu node_limit=%zu", p->name, count,
                b->producer_count, node_limit(b));
    return ERR_TOO_MANY_PRODUCERS;
}

/* Markers may exceed the limits by a quarter, so a producer whose batch was rejected can still abort. */
bool producers_admit_marker(const struct partition *p)
{
    size_t limit = node_limit(p->broker);
    return producer_table_count(p->producers) < PARTITION_PRODUCERS_MAX + PARTITION_PRODUCERS_MAX / 4 &&
           p->broker->producer_count < limit + limit / 4;
}

/* Returns the idle time after which producers expire. Once half of a limit is used, they expire as early as
 * is safe, to free memory before it runs out. */
static uint64_t max_idle_ms(const struct partition *p)
{
    const struct broker *b = p->broker;
    if (env_sabotaged(b->env, SABOTAGE_PRODUCERS_EXPIRE_EARLY))
        return 0;
    bool pressure = b->producer_count >= node_limit(b) / 2 ||
                    producer_table_count(p->producers) >= PARTITION_PRODUCERS_MAX / 2;
    uint64_t configured_ms = b->options.producer_expiry_ms;
    return pressure && configured_ms > RETRY_WINDOW_MS ? RETRY_WINDOW_MS : configured_ms;
}

static void on_expiry_proposed(struct proposal *proposal, int status)
{
    (void)status; /* After a failure, the next retention check proposes the expiry again. */
    container_of(proposal, struct partition, expiry_proposal)->expiry_is_proposed = false;
}

void producers_expire_idle(struct partition *p)
{
    if (p->expiry_is_proposed || !raft_group_is_ready_leader(p->group))
        return;
    int64_t below =
        producer_table_idle_below(p->producers, env_now_ns(p->broker->env), max_idle_ms(p) * NS_PER_MS,
                                  (uint64_t)p->config.dedup_window_ms);
    /* In a partition with only one replica, the log may have lost batches that the snapshot still lists. */
    if (below > p->high_watermark)
        below = p->high_watermark;
    if (below > 0) {
        p->expiry_is_proposed =
            raft_group_propose_command(p->group, &p->expiry_proposal, BATCH_CONTROL_EXPIRE_PRODUCERS, below,
                                       on_expiry_proposed) == 0;
    }
}
