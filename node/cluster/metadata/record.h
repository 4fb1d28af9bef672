/* The tables keep the protobuf records of their definitions, so a snapshot only lists them. To change more
 * than a number in a record, change a shallow copy and replace the record with that. */
#ifndef CLUSTER_METADATA_RECORD_H
#define CLUSTER_METADATA_RECORD_H

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>

/* Returns a deep copy. */
void *definition_copy(const ProtobufCMessage *record);
/* Frees such a copy, or nothing for NULL. */
void definition_free(void *record);
/* Returns a copy of `record`, which may point into `former`, and frees `former`. */
void *definition_replace(void *former, const ProtobufCMessage *record);
bool definition_equals(const ProtobufCMessage *a, const ProtobufCMessage *b);
/* Returns the bytes that the record takes in a snapshot. */
size_t definition_size(const ProtobufCMessage *record);

#endif
