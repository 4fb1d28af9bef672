/* What nodes and clients share about contracts: how strictly a topic or queue checks its messages, and how a
 * key or value names its schema. The prefix is Confluent's wire format: a zero byte, then the schema id as a
 * big-endian 32-bit integer. */
#ifndef PROTO_CONTRACT_H
#define PROTO_CONTRACT_H

#include "proto/bytes.h"

enum contract_level {
    CONTRACT_NONE,
    CONTRACT_ID,      /* The schema id must belong to the subject. */
    CONTRACT_PAYLOAD, /* The payload must also be valid for that schema. */
};

enum { SCHEMA_PREFIX_SIZE = 5 };

/* Returns the positive schema id at the start of a key or value, or 0 if there is none. */
static inline int32_t schema_prefix_id(const unsigned char *data, size_t size)
{
    uint32_t id = size >= SCHEMA_PREFIX_SIZE && data[0] == 0 ? load_be32(data + 1) : 0;
    return id <= INT32_MAX ? (int32_t)id : 0;
}

static inline void schema_prefix_append(struct bytes *out, int32_t id)
{
    bytes_put_u8(out, 0);
    store_be32(bytes_extend(out, sizeof id), (uint32_t)id);
}

#endif
