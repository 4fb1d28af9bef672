#include "node/selector/content.h"
#include "proto/contract.h"
#include "proto/queue/message.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

int32_t content_schema_id(const struct record *record, enum content_part part)
{
    return part == CONTENT_KEY ? schema_prefix_id(record->key, record->key_size)
                               : schema_prefix_id(record->value, record->value_size);
}

static bool is_coincidence(enum content_fault fault, enum content_part part)
{
    return fault == CONTENT_UNASSIGNED_ID ||
           (part == CONTENT_KEY && (fault == CONTENT_DELETED_SCHEMA || fault == CONTENT_MISMATCH));
}

void content_open(struct content *c, struct content_decoder *decoder, const struct record *record,
                  enum content_part part)
{
    *c = (struct content){.data = part == CONTENT_KEY ? record->key : record->value,
                          .size = part == CONTENT_KEY ? record->key_size : record->value_size,
                          .problem.part = part};
    const int32_t id = schema_prefix_id(c->data, c->size);
    if (id == 0)
        return;
    const enum content_fault fault = decoder->decode(decoder, part, c->data, c->size, &c->converted);
    if (is_coincidence(fault, part) && !decoder->promises.has_schemas[part])
        return;
    c->problem = (struct content_problem){fault, part, id};
    c->data = c->converted.size > 0 ? c->converted.data : c->data + SCHEMA_PREFIX_SIZE;
    c->size = c->converted.size > 0 ? c->converted.size : c->size - SCHEMA_PREFIX_SIZE;
}

void content_close(struct content *c)
{
    bytes_close(&c->converted);
}

/* Accepts application/json and the suffix of RFC 6839, with any parameters. */
static bool is_json_type(const struct record_header *type)
{
    enum { SUFFIX_SIZE = sizeof "+json" - 1 };
    size_t size = 0;
    while (type != NULL && size < type->value_size && type->value[size] != ';' && type->value[size] != ' ')
        size++;
    if (size < SUFFIX_SIZE)
        return false;
    const char *suffix = (const char *)type->value + size - SUFFIX_SIZE;
    return strncasecmp(suffix, "/json", SUFFIX_SIZE) == 0 || strncasecmp(suffix, "+json", SUFFIX_SIZE) == 0;
}

enum content_fault content_fault_without_json(const struct content *value,
                                              const struct content_decoder *decoder,
                                              const struct record *record)
{
    if (record->value_size == 0)
        return CONTENT_READABLE;
    if (value->problem.schema_id != 0 || decoder->promises.has_json_values ||
        is_json_type(message_header(record, HEADER_CONTENT_TYPE)))
        return CONTENT_MALFORMED_JSON;
    /* Pulsar's clients, and Confluent's serializers if they are set up so. */
    if (message_header(record, "flotilla-pulsar-schema") != NULL ||
        message_header(record, "__value_schema_id") != NULL)
        return CONTENT_FOREIGN_SCHEMA;
    return CONTENT_READABLE;
}

const char *content_fault_text(enum content_fault fault)
{
    static const char *const texts[CONTENT_FAULTS] = {
        [CONTENT_READABLE] = "",
        [CONTENT_PENDING] = "",
        [CONTENT_UNASSIGNED_ID] = "the registry has no schema with that id",
        [CONTENT_DELETED_SCHEMA] = "the registry has no schema with that id, or has deleted it",
        [CONTENT_UNVERIFIED_ID] = "the node has no schema with that id, and cannot reach the controller",
        [CONTENT_DENIED] = "the user lacks the right to read a subject that has the schema",
        [CONTENT_BAD_SCHEMA] = "the schema cannot be compiled",
        [CONTENT_MISMATCH] = "the bytes do not match their schema",
        [CONTENT_TOO_LARGE] = "decoding would exceed a limit",
        [CONTENT_MALFORMED_JSON] =
            "it is not valid JSON, although its content-type, schema or contract says so",
        [CONTENT_FOREIGN_SCHEMA] = "it is not JSON, and a header names its schema instead of a prefix",
    };
    return texts[fault];
}

void content_describe(const struct content_problem *p, char text[CONTENT_TEXT_SIZE])
{
    char id[32] = "";
    if (p->schema_id != 0)
        snprintf(id, sizeof id, " with schema id %" PRId32, p->schema_id);
    snprintf(text, CONTENT_TEXT_SIZE, "the filter cannot decode the %s%s: %s",
             p->part == CONTENT_KEY ? "key" : "value", id, content_fault_text(p->fault));
}

void content_warn(const struct content_problem *problem, uint32_t partition, int64_t offset,
                  char text[CONTENT_TEXT_SIZE])
{
    char cause[CONTENT_TEXT_SIZE];
    content_describe(problem, cause);
    snprintf(text, CONTENT_TEXT_SIZE,
             "some records are left out, such as offset %" PRId64 " of partition %" PRIu32 ", where %.160s",
             offset, partition, cause);
}
