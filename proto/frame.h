/* The frame format of the native protocol, used by clients and peers. All integers are little-endian:
 *
 *    offset size field
 *         0    4 length        bytes after this field: 20 + header_length + payload length
 *         4    4 header_length size of the protobuf header
 *         8    2 type          enum frame_type
 *        10    2 flags         FRAME_*; unknown bits are ignored
 *        12    4 magic         FRAME_MAGIC, the same in every version
 *        16    8 correlation   chosen by the requester and echoed in the response; 0 if there is no response
 *        24      header        protobuf message, depending on the type
 *                payload       raw record batches, depending on the type
 *
 * The first frame in each direction is a HELLO request or response. Each side sends the range of versions
 * that it supports, and the highest common version is used. */
#ifndef PROTO_FRAME_H
#define PROTO_FRAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define FRAME_MAGIC "FLTL"
/* Explains ERR_UNSUPPORTED_VERSION from frame_head_decode. The subject is the other end of the connection. */
#define FRAME_MAGIC_MISSING                                                                                  \
    "its frames lack the magic number of Flotilla 1.0 and later: check its version and the port"

enum {
    FRAME_HEAD_SIZE = 24,
    FRAME_LENGTH_SIZE = 4,
    /* Large enough for one fetch chunk, or for a header and one batch at the highest allowed
     * max.message.bytes. */
    FRAME_MAX_SIZE = 72 * 1024 * 1024,
    FRAME_MAX_HEADER_SIZE = 8 * 1024 * 1024,
    FRAME_PROTOCOL_MIN = 1,
    FRAME_PROTOCOL_MAX = 1,
};

/* A client that sends this id in its HELLO may use the connections that a node reserves for administration.
 */
#define FRAME_ADMIN_CLIENT_ID "flotilla-admin"

enum frame_flag { FRAME_RESPONSE = 1 };

/* Each row is X(NAME, number). A response has its request's type and the FRAME_RESPONSE flag. The numbers
 * from 64 to 95 are for peers. */
#define FRAME_TABLE(X)                                                                                       \
    X(HELLO, 1)                                                                                              \
    X(ERROR, 2)                                                                                              \
    X(METADATA, 3)                                                                                           \
    X(PRODUCE, 4)                                                                                            \
    X(FETCH, 5)                                                                                              \
    X(LIST_OFFSET, 6)                                                                                        \
    X(SUBSCRIBE, 7)                                                                                          \
    X(CREDIT, 8)                                                                                             \
    X(UNSUBSCRIBE, 9)                                                                                        \
    X(PUSH, 10)                                                                                              \
    X(INIT_PRODUCER, 11)                                                                                     \
    X(COMMIT_OFFSETS, 12)                                                                                    \
    X(FETCH_OFFSETS, 13)                                                                                     \
    X(CLUSTER_STATUS, 14)                                                                                    \
    X(PING, 15)                                                                                              \
    X(NODE_CONTROL, 16)                                                                                      \
    X(JOIN_GROUP, 17)                                                                                        \
    X(GROUP_HEARTBEAT, 18)                                                                                   \
    X(LEAVE_GROUP, 19)                                                                                       \
    X(GROUP_ASSIGNMENT, 20)                                                                                  \
    X(AUTHENTICATE, 21)                                                                                      \
    X(QUEUE_SEND, 22)                                                                                        \
    X(QUEUE_REPLY, 23)                                                                                       \
    X(QUEUE_RECEIVE, 24)                                                                                     \
    X(QUEUE_DELIVER, 25)                                                                                     \
    X(QUEUE_SETTLE, 26)                                                                                      \
    X(TRANSACTION_INIT, 27)                                                                                  \
    X(TRANSACTION_END, 28)                                                                                   \
    X(RECOVER, 29)                                                                                           \
    X(CALL, 30)                                                                                              \
    X(PEER_HELLO, 64)                                                                                        \
    X(PEER_RAFT, 65)                                                                                         \
    X(PEER_LEADERS, 66)                                                                                      \
    X(PEER_FORWARD, 67)                                                                                      \
    X(PEER_CATCHUP, 68)                                                                                      \
    X(PEER_PING, 69)                                                                                         \
    X(PEER_HEARTBEATS, 70)                                                                                   \
    X(PEER_QUEUE, 71)                                                                                        \
    X(PEER_QUIESCENCE, 72)                                                                                   \
    X(PEER_ADDRESSES, 73)                                                                                    \
    X(PEER_JOIN, 74)                                                                                         \
    X(PEER_SUBJECTS, 75)                                                                                     \
    X(PEER_TUNNEL, 76)                                                                                       \
    X(PEER_ACCESS, 77)

enum frame_type {
#define X(name, number) FRAME_##name = number,
    FRAME_TABLE(X)
#undef X
};

struct frame_head {
    uint32_t length;
    uint32_t header_length;
    uint16_t type;
    uint16_t flags;
    uint64_t correlation;
};

/* Returns the total size of the frame on the wire. */
static inline size_t frame_size(const struct frame_head *h)
{
    return (size_t)FRAME_LENGTH_SIZE + h->length;
}
static inline size_t frame_payload_size(const struct frame_head *h)
{
    return frame_size(h) - FRAME_HEAD_SIZE - h->header_length;
}

/* Writes a frame head of FRAME_HEAD_SIZE bytes, computing `length` from the header and payload sizes. */
void frame_head_encode(void *out, uint16_t type, uint16_t flags, uint64_t correlation, size_t header_size,
                       size_t payload_size);
/* Decodes FRAME_HEAD_SIZE bytes. Returns 0, ERR_TOO_LARGE if the frame exceeds `max_size` or its header
 * exceeds FRAME_MAX_HEADER_SIZE, ERR_PROTOCOL if the lengths are inconsistent, or ERR_UNSUPPORTED_VERSION if
 * only the magic number is wrong. */
int frame_head_decode(const void *data, size_t max_size, struct frame_head *head);
/* Detects another protocol on a native connection. Returns "HTTP", "TLS", "NATS" or "Kafka" for logging, or
 * NULL if the bytes may be a frame. `data` must be the first 8 or more bytes of the connection, because a
 * later frame could resemble TLS. */
const char *frame_sniff_foreign(const void *data);
/* Detects a client of another protocol on a Kafka port. Returns "HTTP", "TLS", "native" or NULL. */
const char *frame_sniff_foreign_to_kafka(const void *data);
/* Returns a lowercase name such as "produce", or "unknown". */
const char *frame_type_name(uint16_t type);

#endif
