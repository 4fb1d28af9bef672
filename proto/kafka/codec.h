/* Encodes and decodes Kafka messages. One interpreter handles all of them, driven by the table in
 * messages.def. It performs no I/O, and the caller handles the four-byte length prefix.
 *
 * Input is untrusted. A length or count must fit into the remaining bytes before any memory is allocated for
 * it, element counts are capped, memory comes from an arena with a limit, and the table fixes the nesting
 * depth. */
#ifndef PROTO_KAFKA_CODEC_H
#define PROTO_KAFKA_CODEC_H

#include "proto/arena.h"
#include "proto/bytes.h"
#include "proto/kafka/apis.h"
#include "proto/kafka/messages.h"

/* Limits on the total number of array elements and tagged fields in one message. */
enum {
    KAFKA_MAX_COUNT = 1 << 20,
    /* Requests have a lower limit, because a node looks up all of their items in one loop iteration. */
    KAFKA_REQUEST_MAX_COUNT = 1 << 15,
};

enum kafka_direction { KAFKA_REQUEST, KAFKA_RESPONSE };

/* Decodes a message body into `out`, a struct kafka_<api>_request or _response. Strings, bytes and records
 * point into `data`, and arrays and optional structs point into the arena, so both must outlive `out`.
 * Trailing bytes are ignored, as in Kafka.
 *
 * Returns 0, ERR_UNSUPPORTED_VERSION (unknown key or version), ERR_PROTOCOL (malformed) or ERR_TOO_LARGE (too
 * many elements, or the arena is full). `out` is undefined after an error. */
int kafka_decode(enum kafka_direction direction, int16_t key, int16_t version, const void *data, size_t size,
                 struct arena *arena, void *out);
/* Appends a message body to `out`. A null is encoded as empty in versions where the field is not nullable.
 * Returns 0, ERR_UNSUPPORTED_VERSION, or ERR_TOO_LARGE if a string exceeds 32767 bytes in a non-flexible
 * version. After an error, `out` holds partial output. */
int kafka_encode(enum kafka_direction direction, int16_t key, int16_t version, const void *message,
                 struct bytes *out);
/* kafka_encode_with_gaps works like kafka_encode but omits the contents of RECORDS fields, so they can be
 * sent without copying. It uses only their `size`, and calls `gap` in wire order with the position in `out`
 * where each belongs. */
typedef void (*kafka_gap_cb)(void *data, size_t position, struct kafka_bytes records);
int kafka_encode_with_gaps(enum kafka_direction direction, int16_t key, int16_t version, const void *message,
                           struct bytes *out, kafka_gap_cb gap, void *data);
/* Works like kafka_encode_with_gaps for a node's response. If an error code is set, and its message field is
 * null or empty, it sends the code's name in words as the message. */
int kafka_encode_response(int16_t key, int16_t version, const void *response, struct bytes *out,
                          kafka_gap_cb gap, void *data);
/* Returns the size of the struct that kafka_decode fills, or 0 for an unknown key. */
size_t kafka_message_size(enum kafka_direction direction, int16_t key);

struct kafka_request_header {
    int16_t api_key;
    int16_t api_version;
    int32_t correlation_id;
    struct kafka_string client_id; /* May be null. Points into the request. */
};

/* Decodes the header of a frame without its length prefix, and stores the offset of the body in
 * `*header_size`. For an unknown key or version, only `api_key`, `api_version` and `correlation_id` are
 * decoded, `*header_size` is 0 and client_id is null. Returns 0 or ERR_PROTOCOL. */
int kafka_request_header_decode(const void *data, size_t size, struct kafka_request_header *header,
                                size_t *header_size);
void kafka_request_header_encode(const struct kafka_request_header *header, struct bytes *out);
/* Appends a response header. The ApiVersions header is never flexible, because a client reads it before it
 * knows the broker's versions. */
void kafka_response_header_encode(int16_t key, int16_t version, int32_t correlation_id, struct bytes *out);
int kafka_response_header_decode(int16_t key, int16_t version, const void *data, size_t size,
                                 int32_t *correlation_id, size_t *header_size);

/* These functions handle unsigned varints of at most 5 bytes, for code that encodes messages by hand. */
size_t kafka_uvarint_size(uint32_t value);
void kafka_put_uvarint(struct bytes *out, uint32_t value);
/* Reads an unsigned varint. Sets r->failed if the value exceeds 32 bits. */
uint32_t kafka_reader_uvarint(struct reader *r);

#endif
