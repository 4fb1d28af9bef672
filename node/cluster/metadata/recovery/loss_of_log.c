/* Builds the reports of losses in one partition; see loss_of_log.h. */
#include "node/cluster/metadata/recovery/loss_of_log.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include <string.h>

Flotilla__KnownLoss known_loss_of_partition(enum loss_kind kind, const struct topic_meta *topic,
                                            const struct partition_meta *partition)
{
    Flotilla__KnownLoss loss = FLOTILLA__KNOWN_LOSS__INIT;
    loss.kind = kind;
    loss.raft_group_id = partition->raft_group_id;
    loss.first_offset = partition->start_offset;
    loss.end_offset = -1;
    loss.is_final = true;

    if (strcmp(topic->name, OFFSETS_TOPIC) == 0)
        loss.effects = LOSS_DROPS_OFFSETS;
    else if (strcmp(topic->name, TRANSACTIONS_TOPIC) == 0)
        loss.effects = LOSS_DROPS_TRANSACTIONS;
    else
        loss.effects = LOSS_REPEATS_DUPLICATE;
    return loss;
}

static void add_queue_effects(void *data, const struct queue_meta *q)
{
    (void)q;
    ((Flotilla__KnownLoss *)data)->effects |= LOSS_REPEATS_JOB | LOSS_REPEATS_MOVE;
}

Flotilla__KnownLoss known_loss_of_tail(const struct metadata *m, enum loss_kind kind,
                                       const struct topic_meta *topic, const struct partition_meta *partition)
{
    Flotilla__KnownLoss loss = known_loss_of_partition(kind, topic, partition);
    if (topic_config_compacts(&topic->config) && !topic->internal)
        loss.effects |= LOSS_REVIVES_KEY;
    metadata_each_queue_of_topic(m, topic->id, add_queue_effects, &loss);
    return loss;
}
