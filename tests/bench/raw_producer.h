/* A minimal producer on one connection to a node's Kafka or native listener. It sends a prebuilt record batch
 * with acks=all and uses no client library, so both protocols can be compared with identical bytes. Any error
 * exits the program. */
#ifndef BENCH_RAW_PRODUCER_H
#define BENCH_RAW_PRODUCER_H

#include "proto/arena.h"
#include "proto/bytes.h"
#include <stdbool.h>

enum raw_protocol { RAW_PROTOCOL_KAFKA, RAW_PROTOCOL_NATIVE, RAW_PROTOCOL_COUNT };
enum { RAW_PRODUCER_PARTITIONS_MAX = 64, RAW_PRODUCER_QUEUE = 1024 };

/* The produce request that is sent repeatedly to one partition. */
struct raw_request {
    uint32_t partition;
    /* The encoded request up to the batch. Its correlation id is the partition number. */
    struct bytes head;
};

struct raw_producer {
    enum raw_protocol protocol; /* Read-only. */
    int fd;                     /* Read-only. The caller polls this socket. */
    struct bytes batch;         /* Private. Borrowed from the caller. */
    struct raw_request requests[RAW_PRODUCER_PARTITIONS_MAX];
    unsigned request_count; /* Read-only. */
    struct raw_request
        *queue[RAW_PRODUCER_QUEUE]; /* Private. Ring buffer of the requests that wait to be sent. */
    unsigned first, queued;         /* Private. Head index and length of `queue`. */
    size_t sent;                    /* Private. Bytes of the first queued request that have been sent. */
    struct bytes input;             /* Private. Received bytes of an incomplete response. */
    struct arena arena;             /* Private. Memory for decoding one response. */
};

/* Connects to `port` on loopback. `batch` must stay valid until raw_producer_close. */
void raw_producer_open(struct raw_producer *producer, enum raw_protocol protocol, uint16_t port,
                       const struct bytes *batch);
void raw_producer_close(struct raw_producer *producer);
void raw_producer_add_partition(struct raw_producer *producer, const char *topic, const uint8_t topic_id[16],
                                uint32_t partition);
/* Queues one produce request. At most RAW_PRODUCER_QUEUE requests may be queued. */
void raw_producer_enqueue(struct raw_producer *producer, struct raw_request *prepared);
/* Returns true if a queued request has not been sent completely. */
bool raw_producer_has_output(const struct raw_producer *producer);
/* Sends as much of the queue as the socket accepts without blocking. */
void raw_producer_send(struct raw_producer *producer);
/* raw_producer_receive reads the available responses and calls this callback once per acknowledged batch. */
typedef void (*raw_producer_acked_cb)(void *data, struct raw_producer *producer,
                                      struct raw_request *prepared);
void raw_producer_receive(struct raw_producer *producer, raw_producer_acked_cb acked, void *data);

#endif
