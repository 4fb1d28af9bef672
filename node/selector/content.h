/* The *content* of a record is its key and value as a user sees them: what has a schema id
 * (proto/contract.h) appears as JSON. This module decides, for all filters, whether bytes are plain, decoded,
 * or *undecodable*, which means that they claim a format and cannot be read in it.
 *
 * Any binary data can begin like a schema id. A value therefore claims a schema only if the registry has ever
 * assigned that id, or if its topic or queue has schemas. Keys are often big-endian numbers, so a key that
 * does not decode claims one only in the second case. */
#ifndef SELECTOR_CONTENT_H
#define SELECTOR_CONTENT_H

#include "proto/batch.h"

enum content_part { CONTENT_KEY, CONTENT_VALUE, CONTENT_PARTS };

enum content_fault {
    CONTENT_READABLE,
    CONTENT_PENDING, /* The decoder cannot tell now, so its owner must evaluate the record again. */
    CONTENT_UNASSIGNED_ID,
    CONTENT_DELETED_SCHEMA,
    CONTENT_UNVERIFIED_ID, /* The node lacks the schema, and may be behind. */
    CONTENT_DENIED,
    CONTENT_BAD_SCHEMA,
    CONTENT_MISMATCH,
    CONTENT_TOO_LARGE,
    CONTENT_MALFORMED_JSON,
    CONTENT_FOREIGN_SCHEMA, /* A header names the schema. */
    CONTENT_FAULTS,
};

struct content_problem {
    enum content_fault fault;
    enum content_part part;
    int32_t schema_id; /* 0 if the bytes have none. */
};

/* What the definition of a topic or queue tells about its records. */
struct content_promises {
    bool has_schemas[CONTENT_PARTS]; /* It has a contract or a subject for this part. */
    bool has_json_values;
};

struct content_decoder {
    /* Writes the JSON of `data`, which starts with a schema id, to the empty `json`. It leaves that empty if
     * the schema is a JSON Schema, whose payloads need no conversion. */
    enum content_fault (*decode)(struct content_decoder *decoder, enum content_part part,
                                 const unsigned char *data, size_t size, struct bytes *json);
    struct content_promises promises;
};

struct content {
    const unsigned char *data; /* NULL for a null key or value. */
    size_t size;
    struct content_problem problem; /* With a fault, the other fields are meaningless. */
    struct bytes converted;         /* Holds `data` if that was Avro or Protobuf. */
};

/* Returns the schema id with which that part of the record begins, or 0. */
int32_t content_schema_id(const struct record *record, enum content_part part);
/* The content is valid as long as the record, and must be closed. */
void content_open(struct content *content, struct content_decoder *decoder, const struct record *record,
                  enum content_part part);
void content_close(struct content *content); /* Accepts a zeroed struct. */
/* Returns the fault of a value that has turned out not to be JSON. It is CONTENT_READABLE if nothing claims
 * that the value has fields. */
enum content_fault content_fault_without_json(const struct content *value,
                                              const struct content_decoder *decoder,
                                              const struct record *record);

enum { CONTENT_TEXT_SIZE = 256 };

/* Returns a constant clause that names the cause. It reveals nothing about the schema or the record. */
const char *content_fault_text(enum content_fault fault);
/* Writes the error of a dead letter. */
void content_describe(const struct content_problem *problem, char text[CONTENT_TEXT_SIZE]);
/* Writes the warning of a search that has left out this record, and maybe others. */
void content_warn(const struct content_problem *problem, uint32_t partition, int64_t offset,
                  char text[CONTENT_TEXT_SIZE]);

#endif
