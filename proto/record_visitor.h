/* Lets a caller inspect the records of a batch during the pass that validates them. */
#ifndef PROTO_RECORD_VISITOR_H
#define PROTO_RECORD_VISITOR_H

#include "proto/batch.h"

struct record_fields; /* See record.h. */

struct record_visitor {
    void (*visit)(struct record_visitor *visitor, uint32_t index, const struct record_fields *record);
};

/* Works like batch_validate_records, and passes each well-formed record, without its headers, to `visitor`
 * unless that is NULL. */
int batch_visit_records(const struct batch_header *header, const void *records, size_t size,
                        struct record_visitor *visitor, struct batch_timestamps *timestamps, char *reason,
                        size_t reason_size);

#endif
