/* Converts Pulsar's messages to records (docs/reference/messages.md). ../connection/export.c has the other
 * direction. */
#ifndef FRONTEND_PULSAR_FORMAT_MESSAGE_H
#define FRONTEND_PULSAR_FORMAT_MESSAGE_H

#include "node/frontend/pulsar/format/ids.h"
#include "node/service/queues/publish/sequencer.h"
#include "proto/arena.h"

#define HEADER_PULSAR_PRODUCER   "flotilla-pulsar-producer"
#define HEADER_PULSAR_SEQUENCE   "flotilla-pulsar-sequence"
#define HEADER_PULSAR_EVENT_TIME "flotilla-pulsar-event-time"
#define HEADER_PULSAR_SCHEMA     "flotilla-pulsar-schema"
/* Present if the record's key is an ordering key. It has the message's key, which may be null. */
#define HEADER_PULSAR_KEY "flotilla-pulsar-key"
#define HEADER_PULSAR_BINARY                                                                                 \
    "flotilla-pulsar-binary-key" /* Present if the client sent the key as base64.                            \
                                  */
#define HEADER_OMITTED "flotilla-omitted-headers"

/* A schema version is the registry's id, plus this unless the schema is Avro. It has 8 bytes on the wire. */
#define PULSAR_VERSION_WRAPPED (INT64_C(1) << 32)

enum {
    PULSAR_VERSION_SIZE = 8,
    PULSAR_PRODUCER_NAME_MAX = 255,
    PULSAR_AVRO_PREFIX_SIZE = 5, /* A zero and the schema's id, as Kafka's serializers write them. */
    PULSAR_METADATA_MEMORY_MAX = 2 * 1024 * 1024, /* For a decoded command, or the metadata of a message. */
};

/* Returns NULL, or why no message with this metadata is accepted. */
const char *pulsar_check_metadata(const Pulsar__Metadata *metadata);
/* Writes exactly metadata->uncompressed_size bytes to `out`, or returns false. [any thread] */
bool pulsar_expand(const Pulsar__Metadata *metadata, const unsigned char *data, size_t size,
                   unsigned char *out);

struct pulsar_import {
    bool is_compacted;
    int64_t stored_id; /* A batch's leading messages up to this sequence id are left out, except its last. */
    uint64_t last_id;  /* It is raised to the highest sequence id. */
    uint32_t skipped;  /* The result: the number of messages that were left out. */
    struct pulsar_entry entry; /* The result: the other messages, from offset 0. */
};

/* Adds the messages of an uncompressed payload to the sequencer's group. Returns NULL, or why the group must
 * fail. */
const char *pulsar_import(struct sequencer *s, const Pulsar__Metadata *metadata, const unsigned char *payload,
                          size_t size, struct pulsar_import *import);

#endif
