/* Converts the listeners in a node's metadata record between `struct endpoint` and protobuf. */
#ifndef CLUSTER_METADATA_NODE_LISTENERS_H
#define CLUSTER_METADATA_NODE_LISTENERS_H

#include "node/cluster/metadata/metadata.h"

/* Storage for the listeners of one NodeRecord while it is packed. */
struct listener_records {
    Flotilla__ListenerRecord items[LISTENERS_MAX];
    Flotilla__ListenerRecord *pointers[LISTENERS_MAX];
};

/* Sets the listeners of `record`, which then points into `storage` and `node`. */
void node_listeners_encode(const struct node_meta *node, struct listener_records *storage,
                           Flotilla__NodeRecord *record);
bool node_listeners_are_valid(const Flotilla__NodeRecord *record);
/* Copies the listeners of a valid record. The caller frees node->listeners. */
void node_listeners_decode(const Flotilla__NodeRecord *record, struct node_meta *node);
bool node_listeners_equal(const struct node_meta *a, const struct node_meta *b);

#endif
