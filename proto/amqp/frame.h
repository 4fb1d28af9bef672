/* The framing of AMQP 0-9-1 (section 4.2 of its specification), and its reply codes.
 *
 *      type (1)   channel (2)   payload size (4)   payload   0xCE
 *
 * All functions in proto/amqp are pure, and check every length of their input. */
#ifndef PROTO_AMQP_FRAME_H
#define PROTO_AMQP_FRAME_H

#include "proto/bytes.h"

/* The first bytes that a client sends. */
#define AMQP_PROTOCOL_HEADER "AMQP\0\0\x09\x01"

enum {
    AMQP_PROTOCOL_HEADER_SIZE = 8,
    AMQP_FRAME_HEAD_SIZE = 7,
    AMQP_FRAME_OVERHEAD = 8,
    AMQP_FRAME_END = 0xCE,
    AMQP_FRAME_MIN_SIZE = 4096, /* Every peer accepts frames of this size, including the overhead. */
    AMQP_SHORT_STRING_MAX = 255,
};

enum amqp_frame_type {
    AMQP_FRAME_METHOD = 1,
    AMQP_FRAME_HEADER = 2,
    AMQP_FRAME_BODY = 3,
    AMQP_FRAME_HEARTBEAT = 8,
};

/* Each row is X(NAME, number, true if the error closes the connection and not only a channel). */
#define AMQP_REPLY_TABLE(X)                                                                                  \
    X(REPLY_SUCCESS, 200, false)                                                                             \
    X(NO_ROUTE, 312, false)                                                                                  \
    X(CONNECTION_FORCED, 320, true)                                                                          \
    X(ACCESS_REFUSED, 403, false)                                                                            \
    X(NOT_FOUND, 404, false)                                                                                 \
    X(RESOURCE_LOCKED, 405, false)                                                                           \
    X(PRECONDITION_FAILED, 406, false)                                                                       \
    X(FRAME_ERROR, 501, true)                                                                                \
    X(COMMAND_INVALID, 503, true)                                                                            \
    X(CHANNEL_ERROR, 504, true)                                                                              \
    X(UNEXPECTED_FRAME, 505, true)                                                                           \
    X(RESOURCE_ERROR, 506, true)                                                                             \
    X(NOT_ALLOWED, 530, true)                                                                                \
    X(NOT_IMPLEMENTED, 540, true)                                                                            \
    X(INTERNAL_ERROR, 541, true)

enum amqp_reply {
#define X(name, number, is_hard) AMQP_##name = number,
    AMQP_REPLY_TABLE(X)
#undef X
};

const char *amqp_reply_name(enum amqp_reply code); /* Returns a name such as "NOT_FOUND". */
bool amqp_reply_closes_connection(enum amqp_reply code);

/* Bytes that belong to something else and are not zero-terminated. `data` may be NULL if `size` is 0. */
struct amqp_text {
    const char *data;
    size_t size;
};

static inline struct amqp_text amqp_text_of(const char *string)
{
    return (struct amqp_text){string, strlen(string)};
}

static inline bool amqp_text_equals(struct amqp_text a, struct amqp_text b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

static inline bool amqp_text_is(struct amqp_text text, const char *string)
{
    return amqp_text_equals(text, amqp_text_of(string));
}

/* Copies the text into a zero-terminated string. Returns false if it is too long or contains a zero byte. */
bool amqp_text_to_string(struct amqp_text text, char out[AMQP_SHORT_STRING_MAX + 1]);

/* Consumes `size` bytes. The result is empty if the reader fails. */
static inline struct amqp_text amqp_read_text(struct reader *r, size_t size)
{
    const unsigned char *data = reader_bytes(r, size);
    return (struct amqp_text){(const char *)data, data != NULL ? size : 0};
}

/* These functions append a string with its length. A short string must not exceed AMQP_SHORT_STRING_MAX. */
void amqp_put_short_string(struct bytes *out, struct amqp_text text);
void amqp_put_long_string(struct bytes *out, struct amqp_text text);

struct amqp_frame {
    enum amqp_frame_type type;
    uint16_t channel;
    struct amqp_text payload;
};

/* Returns the total size of the frame that starts at `data`, 0 if `available` is too small to tell, or
 * ERR_PROTOCOL if the frame's type is unknown. */
int64_t amqp_frame_size(const void *data, size_t available);
/* Decodes a complete frame, whose `size` is the result of amqp_frame_size. Returns false if its last byte is
 * not AMQP_FRAME_END. */
bool amqp_frame_decode(const void *data, size_t size, struct amqp_frame *frame);
void amqp_frame_store_head(unsigned char out[AMQP_FRAME_HEAD_SIZE], enum amqp_frame_type type,
                           uint16_t channel, size_t payload_size);
/* Appends the start of a frame, and returns its position. The caller appends the payload, and then passes the
 * position to amqp_frame_end. */
size_t amqp_frame_begin(struct bytes *out, enum amqp_frame_type type, uint16_t channel);
void amqp_frame_end(struct bytes *out, size_t start);

#endif
