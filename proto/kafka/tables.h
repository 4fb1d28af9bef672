/* The types of the field tables that are generated from messages.def. Private to proto/kafka. */
#ifndef PROTO_KAFKA_TABLES_H
#define PROTO_KAFKA_TABLES_H

#include "proto/kafka/apis.h"
#include "proto/kafka/codec.h"

enum kafka_kind {
    KAFKA_KIND_BOOL,
    KAFKA_KIND_INT8,
    KAFKA_KIND_INT16,
    KAFKA_KIND_INT32,
    KAFKA_KIND_INT64,
    KAFKA_KIND_UUID,
    KAFKA_KIND_STRING,
    KAFKA_KIND_BYTES,
    KAFKA_KIND_RECORDS, /* Encoded like BYTES, but holds record batches. */
    KAFKA_KIND_STRUCT,
    KAFKA_KIND_OPTIONAL, /* A pointer to a struct. */
    KAFKA_KIND_ARRAY,    /* An array of structs or values; see struct kafka_items. */
};

struct kafka_field {
    const char *name;
    const struct kafka_type *(*of)(void); /* Returns the nested struct's type. NULL for plain values. */
    uint16_t offset;                      /* Offset of the member in its struct. */
    uint8_t kind;
    uint8_t element_kind; /* For an array, STRUCT or the kind of its values. */
    int8_t since;
    int8_t until;
    int8_t nullable_since;
    int8_t tag; /* -1 if the field is not tagged. */
};

struct kafka_type {
    const char *name;
    const struct kafka_field *fields;
    size_t field_count;
    size_t size;
    const void *defaults;
};

/* The layout of every ARRAY member. The actual pointer types differ, so access these members with memcpy. */
struct kafka_items {
    void *items;
    int32_t count;
};

static inline struct kafka_items kafka_items_load(const void *member)
{
    struct kafka_items array;
    memcpy(&array, member, sizeof(array));
    return array;
}

static inline bool kafka_field_in_version(const struct kafka_field *f, int16_t version)
{
    return version >= f->since && version <= f->until;
}
static inline bool kafka_field_is_nullable(const struct kafka_field *f, int16_t version)
{
    return version >= f->nullable_since;
}
static inline bool kafka_field_is_tagged(const struct kafka_field *f)
{
    return f->tag >= 0;
}

/* Returns the in-memory size of one element of an array field. */
size_t kafka_element_size(const struct kafka_field *f);
/* Returns the type of the API's request or response. */
const struct kafka_type *kafka_api_type(const struct kafka_api *api, enum kafka_direction direction);

#endif
