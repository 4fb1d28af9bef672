/* Converts between AMQP messages and records (proto/queue/message.h, docs/reference/messages.md).
 *
 * Properties and application headers become headers with their own names and text values. HEADER_TYPES
 * restores what that loses. It has one letter for each header that is not reserved, in order:
 * AMQP_PROPERTY_LETTER or the value's enum amqp_type. AMQP_EMPTY_TABLE_LETTER follows if the message has a
 * table of headers even without an application header. Without HEADER_TYPES, a header with the name of a
 * property is that property, a null value is AMQP_VOID, and everything else is AMQP_STRING. */
#ifndef PROTO_AMQP_MESSAGE_H
#define PROTO_AMQP_MESSAGE_H

#include "proto/amqp/content.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/queue/message.h"

/* Added on delivery if headers had to be left out. Its value is their number. */
#define AMQP_HEADER_OMITTED "flotilla-omitted-headers"
/* RabbitMQ's limit on a message's lifetime and on other durations: ten years. */
#define AMQP_DURATION_MAX_MS INT64_C(315360000000)

enum { AMQP_PROPERTY_LETTER = 'p', AMQP_EMPTY_TABLE_LETTER = '+' };

/* Returns the name of the header that stores the property. The name is empty for AMQP_HEADERS. */
struct amqp_text amqp_property_header(enum amqp_property property);
/* Returns the property that a header with this name stores, or AMQP_PROPERTIES. */
enum amqp_property amqp_property_of_header(struct amqp_text name);

/* ---- from AMQP to a record ---- */

/* The result of a conversion, and its memory, which the next conversion reuses. */
struct amqp_import {
    struct record record;
    const char *const *hidden_keys; /* The routing keys of the header BCC. */
    size_t hidden_key_count;

    struct bytes headers, keys, types, scratch; /* These fields are private. */
    struct arena arena;
    bool needs_types;
};

void amqp_import_init(struct amqp_import *import);
void amqp_import_close(struct amqp_import *import);
/* Converts a message whose content header amqp_content_decode has accepted. The record points into the
 * arguments. Returns 0 or ERR_INVALID_ARGUMENT. */
int amqp_import_message(struct amqp_import *import, const struct amqp_content *content, struct amqp_text body,
                        struct error *error);

/* ---- from a record to AMQP ---- */

/* The headers that count a message's earlier deliveries. A zeroed struct adds none. */
struct amqp_counts {
    bool has_failures;
    uint32_t failures;         /* x-delivery-count */
    uint32_t prior_deliveries; /* x-acquired-count, unless it is 0. */
};

/* Returns the counts that RabbitMQ adds to a delivery, whose first number is 1. `settings` is NULL if the
 * queue has been deleted. */
struct queue_settings;
struct amqp_counts amqp_counts_of(const struct queue_settings *settings, uint32_t delivery,
                                  uint32_t failures);

struct amqp_export_options {
    uint16_t channel;
    uint32_t frame_max; /* At least AMQP_FRAME_MIN_SIZE. */
    struct amqp_counts counts;
};

/* Appends the header frame for any record to `out`. The frame is valid and fits into `frame_max`; the headers
 * that would prevent this are left out. `scratch` is working memory. */
void amqp_export_header(struct bytes *out, const struct record *record,
                        const struct amqp_export_options *options, struct bytes *scratch);
/* Works like amqp_export_header for a delivery from a stream, and adds the record's offset as
 * x-stream-offset. */
void amqp_export_stream_header(struct bytes *out, const struct record *record,
                               const struct amqp_export_options *options, struct bytes *scratch);
/* Returns the first header with this name that is neither reserved nor an application header, or NULL. */
const struct record_header *amqp_export_property(const struct record *record, const char *name);
/* Returns the first application header with this name, or AMQP_VOID if there is none. Properties and reserved
 * headers do not count. The value points into the record or into `buffer`. */
struct amqp_value amqp_export_field(const struct record *record, struct amqp_text name,
                                    unsigned char buffer[8]);
/* Returns the exchange and the routing key with which the record was published to `queue`. */
void amqp_export_route(const struct record *record, const char *queue, struct amqp_text *exchange,
                       struct amqp_text *routing_key);

#endif
