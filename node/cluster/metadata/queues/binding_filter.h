/* Interprets the arguments of proto/queue/binding_filter.h. */
#ifndef CLUSTER_METADATA_QUEUES_BINDING_FILTER_H
#define CLUSTER_METADATA_QUEUES_BINDING_FILTER_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/error.h"

/* Sets `*selector` to the binding's JMS selector, or to NULL if it has none. Returns 0, or
 * ERR_INVALID_SELECTOR if a filter is invalid, or if this type of exchange would ignore it.
 * The metadata log depends on the result, so it is part of the format. */
int binding_compile_filter(enum exchange_type source, const struct binding_meta *binding,
                           struct selector **selector, struct error *error);
/* Returns true if the binding skips the message because of its origin. */
bool binding_skips_origin(const struct binding_meta *binding, const struct record *record);

#endif
