/* Converts names, bytes and records to and from JSON, which can hold only UTF-8. Bytes appear as text in a
 * member NAME, or as base64 in NAME_base64. If both are absent, the value is null. */
#ifndef API_VALUES_H
#define API_VALUES_H

#include "node/api/call.h"
#include "proto/batch.h"

/* Returns a new string. If `text` is not UTF-8, a question mark replaces each of its non-ASCII bytes. */
json_t *value_of_text(const char *text);
/* Returns a new list of the hosts of these nodes, each once. */
json_t *value_of_ids(const uint32_t *ids, size_t count);
/* Sets the member NAME or NAME_base64, unless `data` is NULL. */
void value_set_bytes(json_t *object, const char *name, const void *data, size_t size);
/* Returns a new object with the members of RECORD_FIELDS, except those that decoding.h adds. */
json_t *value_of_record(const struct record *record);
/* Estimates the memory of that object, in bytes. */
size_t value_record_bytes(const struct record *record);

/* Sets HISTORY_FIELD if the message has died or was edited. */
void value_set_history(json_t *message, const struct record *record);
#define HISTORY_FIELD                                                                                        \
    OBJECT("history", OPTIONAL | LIST, history_fields, "Its deaths and edits, oldest first.")

extern const struct field header_fields[], schema_use_fields[], history_fields[];

#define RECORD_CONTENT_FIELDS                                                                                \
    STRING("key", OPTIONAL, "The key, as text."),                                                            \
        STRING("key_base64", OPTIONAL, "The key, if it is binary."),                                         \
        STRING("value", OPTIONAL, "The value, as text. Without a value, a record is a tombstone."),          \
        STRING("value_base64", OPTIONAL, "The value, if it is binary.")
/* The members of a record in a response, and in a request. */
#define RECORD_FIELDS                                                                                        \
    INTEGER("offset", REQUIRED, "The position in the partition."),                                           \
        INTEGER("timestamp_ms", REQUIRED, "The time, in milliseconds since 1970."), RECORD_CONTENT_FIELDS,   \
        STRING("key_json", OPTIONAL, "The key as JSON text, if it was decoded with its schema."),            \
        OBJECT("key_schema", OPTIONAL, schema_use_fields, "Present if the key starts with a schema id."),    \
        STRING("value_json", OPTIONAL, "The value as JSON text, if it was decoded with its schema."),        \
        OBJECT("value_schema", OPTIONAL, schema_use_fields,                                                  \
               "Present if the value starts with a schema id."),                                             \
        OBJECT("headers", REQUIRED | LIST, header_fields, "The headers, in order. A name may repeat."),      \
        INTEGER("omitted_headers", OPTIONAL,                                                                 \
                "The number of headers after the first 1,000, if there are more.")
/* The limit is TEXT_PATTERN_MAX. */
#define TEXT_SEARCH_FIELD                                                                                    \
    STRING_IN("search", OPTIONAL, 1, 255,                                                                    \
              "Only messages with this text in the key, the value or a header, in any case.")
#define SEARCH_WARNING_FIELD                                                                                 \
    STRING("warning", OPTIONAL, "The reason why the filter or the search for text may have missed a message.")
#define NEW_RECORD_FIELDS RECORD_CONTENT_FIELDS, MAP("headers", OPTIONAL, "The headers.")

/* Converts a FIELD_MAP, which may be NULL. The result lives as long as the call and `map`. */
const struct record_header *value_to_headers(struct api_call *call, json_t *map, size_t *count);
/* Converts an object with the members of NEW_RECORD_FIELDS. The record lives as long as the call and
 * `object`. Returns NULL, or the reason why the object is invalid. */
const char *value_to_record(struct api_call *call, json_t *object, struct record *record);

#endif
