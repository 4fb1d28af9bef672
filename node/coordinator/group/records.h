/* A list of encoded records for __consumer_offsets. Their keys and values are stored consecutively in one
 * buffer. */
#ifndef COORDINATOR_GROUP_RECORDS_H
#define COORDINATOR_GROUP_RECORDS_H

#include "proto/bytes.h"
#include "proto/schema/group.pb-c.h"
#include <stdbool.h>

struct group_record {
    size_t at; /* Offset of the key in `bytes`; the value follows the key. */
    size_t key_size;
    size_t value_size;
    bool removes; /* True for a tombstone (null value). */
};
struct group_records {
    struct bytes bytes;
    struct group_record *items;
    size_t count, capacity;
};

void group_records_init(struct group_records *r);
void group_records_close(struct group_records *r);
/* Encodes and appends a record. A NULL `value` makes it a tombstone. */
void group_records_add(struct group_records *r, const Flotilla__GroupKey *key, const ProtobufCMessage *value);

#endif
