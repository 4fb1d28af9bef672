/* Aborts transactions that a recovery from a lost majority has left open for good (decision 14): the
 * partition has lost the marker, or the coordinator has lost the transaction.
 *
 * A partition cannot tell such a transaction from one that is still running. It therefore waits until any
 * coordinator would have ended it. Only producers from before the recovery are affected, and they begin no
 * new transaction. */
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    ABORTS_PER_CHECK = 256,
    MARKER_DELAY_MS = 60 * 1000, /* The time that a coordinator gets to deliver the marker of a timeout. */
};

static void on_aborted(struct marker_req *req, int status)
{
    (void)status; /* After a failure, the next retention check tries again. */
    free(req);
}

static void abort_orphan(struct partition *p, const struct producer_record *producer)
{
    const struct marker marker = {.producer_id = producer->id,
                                  .producer_epoch = producer->epoch,
                                  .coordinator_epoch = -1,
                                  .decision = -1};
    LOG(p->broker->options.logger, LOG_WARN, "aborting a transaction whose end was lost with a majority",
        "group=%s producer_id=%" PRId64 " first_offset=%" PRId64, p->name, producer->id,
        producer->first_offset);
    partition_write_marker(p, memory_zalloc(sizeof(struct marker_req)), &marker, on_aborted);
}

void orphans_abort(struct partition *p)
{
    const struct broker *b = p->broker;
    const struct producer_record *orphans[ABORTS_PER_CHECK];
    if (producer_table_open_count(p->producers) == 0 || !raft_group_is_ready_leader(p->group))
        return;
    size_t count = producer_table_list_open(
        p->producers, env_now_ns(b->env),
        (b->options.transaction_max_timeout_ms + MARKER_DELAY_MS) * NS_PER_MS,
        metadata_recovered_producer_id(cluster_metadata(b->cluster)), orphans, ABORTS_PER_CHECK);
    for (size_t i = 0; i < count; i++)
        abort_orphan(p, orphans[i]);
}
