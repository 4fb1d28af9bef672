/* Translates queues and their messages into the terms of schemas/contract.h. */
#ifndef SERVICE_QUEUES_QUEUE_CONTRACT_H
#define SERVICE_QUEUES_QUEUE_CONTRACT_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/schemas/contract.h"

/* These functions set `owner`, and return true if it has a contract. */

static inline bool contract_of_topic(const struct topic_meta *topic, struct contract_owner *owner)
{
    owner->queue_id = 0;
    memcpy(owner->topic_id, topic->id, sizeof owner->topic_id);
    return topic_has_contract(&topic->config);
}

/* An attached queue has the contract of its topic, also for the messages in its inbox. So has a stream. */
static inline bool contract_of_queue(const struct metadata *m, const struct queue_meta *q,
                                     struct contract_owner *owner)
{
    if (q->storage == QUEUE_ATTACHED || q->storage == QUEUE_STREAM)
        return contract_of_topic(metadata_topic_by_id(m, q->topic_id), owner);
    *owner = (struct contract_owner){.queue_id = q->id};
    return q->settings.schema_validation != CONTRACT_NONE;
}

/* Most consumers of a queue cannot distinguish a missing body from an empty one, so both are checked. */
static inline struct contract_item contract_item_of_message(struct contract_owner owner,
                                                            const struct record *message)
{
    return (struct contract_item){.owner = owner,
                                  .key = message->key,
                                  .key_size = message->key_size,
                                  .value = message->value != NULL ? (const void *)message->value : "",
                                  .value_size = message->value_size};
}

#endif
