/* Converts between struct management and its record. NULL is the record of an empty one. Every result points
 * to the strings of its source. */
#ifndef CLUSTER_METADATA_MANAGEMENT_RECORD_H
#define CLUSTER_METADATA_MANAGEMENT_RECORD_H

#include "proto/error.h"
#include "proto/management.h"
#include "proto/schema/metadata.pb-c.h"

/* Returns one block, which the caller frees, or NULL. */
Flotilla__Management *management_encode(const struct management *m);
/* The caller passes the result to management_release. */
struct management management_decode(const Flotilla__Management *record);
void management_release(struct management *m);
/* Works like management_merge. */
int management_merge_record(struct merged_management *result, const struct management *stored,
                            const Flotilla__Management *change, uint32_t allowed, struct error *error);

#endif
