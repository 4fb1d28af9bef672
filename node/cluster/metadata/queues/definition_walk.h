/* Visits the queues, exchanges and bindings with their authors, for the list of routes. */
#ifndef CLUSTER_METADATA_QUEUES_DEFINITION_WALK_H
#define CLUSTER_METADATA_QUEUES_DEFINITION_WALK_H

#include "node/cluster/metadata/queues/subscription.h"

/* A queue, an exchange, or a binding and its source. The other fields are NULL. */
struct walked_definition {
    const struct queue_meta *queue;
    const struct exchange_meta *exchange;
    const struct binding_meta *binding;
    const struct subscription *subscription; /* Set if the binding is one. */
    const Flotilla__Author *author;          /* Of the binding, or of the exchange's alternate exchange. */
};

/* A zeroed struct is the start. It holds only indexes, so it can outlast a change of the metadata, which may
 * make the walk skip or repeat a definition. */
struct definition_cursor {
    size_t vhost, object, part;
};
/* Stores the next definition of the cluster. Returns false at the end. */
bool metadata_next_definition(const struct metadata *m, struct definition_cursor *cursor,
                              struct walked_definition *next);
/* Stores the exchange itself for the part 0, and otherwise one of its bindings. Returns false at the end. */
bool exchange_part(const struct exchange_meta *e, size_t part, struct walked_definition *result);
/* Returns one of the attached queues and streams of a topic, or NULL at the end. */
const struct queue_meta *topic_queue_at(const struct topic_meta *topic, size_t index);

#endif
