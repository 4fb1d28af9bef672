/* A minimal native protocol client on a blocking socket, for tests that must address a specific node or send
 * invalid data. */
#ifndef CLUSTER_SUPPORT_RAW_H
#define CLUSTER_SUPPORT_RAW_H

#include "proto/frame.h"
#include "proto/schema/client.pb-c.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Connects to the IPv4 address `host` (raw_connect uses loopback). Returns the socket, or -1. */
int raw_connect_to(const char *host, uint16_t port);
int raw_connect(uint16_t port);
bool raw_send(int fd, const void *data, size_t size);
bool raw_request(int fd, uint16_t type, const ProtobufCMessage *header, const void *payload,
                 size_t payload_size);
struct raw_frame {
    struct frame_head head;
    unsigned char *header; /* Both buffers are freed by raw_frame_free. */
    unsigned char *payload;
    size_t payload_size;
};
/* Receives one frame. Returns false if the node closed the connection or sent nothing for `timeout_ms`. */
bool raw_receive(int fd, struct raw_frame *frame, int timeout_ms);
void raw_frame_free(struct raw_frame *frame);
/* Returns true if the node closes the connection within `timeout_ms`. Discards any data that arrives. */
bool raw_closed(int fd, int timeout_ms);
/* Sends HELLO and returns true if a HELLO response arrives. */
bool raw_hello(int fd);
/* Produces one record with acks=all. Returns the response's error code, or ERR_TIMED_OUT if none arrives. */
int raw_produce(int fd, const uint8_t topic_id[16], uint32_t partition, const char *value, int timeout_ms);
/* Requests the partition's end offset, which only a leader confirmed by its quorum may return. Returns the
 * response's error code, or ERR_TIMED_OUT. */
int raw_list_end(int fd, const uint8_t topic_id[16], uint32_t partition, int64_t *end, int timeout_ms);

#endif
