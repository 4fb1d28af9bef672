/* Reads a record's headers as the typed attributes of SQS and SNS (docs/reference/messages.md#sqs). All
 * functions are pure. */
#ifndef SELECTOR_ATTRIBUTES_H
#define SELECTOR_ATTRIBUTES_H

#include "proto/batch.h"

/* "NAME TYPE", once for each attribute whose data type is not "String". */
#define HEADER_DATA_TYPE "flotilla-sqs-type"

struct typed_attribute {
    const struct record_header *header; /* Its value is not empty. */
    const char *type;                   /* Such as "Number" or "String.Array". Not zero-terminated. */
    size_t type_size;
};

/* Calls `each` for the headers that have a value, except for the reserved ones and the message's id. */
void record_each_attribute(const struct record *record,
                           void (*each)(void *data, const struct typed_attribute *a), void *data);
/* Returns true if the type is `base`, or continues it after a period. */
bool attribute_has_type(const struct typed_attribute *a, const char *base);

#endif
