/* A minimal producer on one connection to a node's Kafka or native listener. It sends a prebuilt record batch
 * with acks=all and uses no client library, so both protocols can be compared with identical bytes. Any error
 * exits the program. */
#ifndef TESTS_BENCH_DOOR_H
#define TESTS_BENCH_DOOR_H

#include "proto/arena.h"
#include "proto/bytes.h"
#include <stdbool.h>

enum door_kind { DOOR_KAFKA, DOOR_NATIVE, DOOR_KINDS };
enum { DOOR_PARTITIONS_MAX = 64, DOOR_QUEUE = 1024 };

/* The produce request that is sent repeatedly to one partition. */
struct door_lane {
    uint32_t partition;
    /* The encoded request up to the batch. Its correlation id is the partition number. */
    struct bytes head;
};

struct door {
    enum door_kind kind; /* Read-only. */
    int fd;              /* Read-only. The caller polls this socket. */
    struct bytes batch;  /* Private. Borrowed from the caller. */
    struct door_lane lanes[DOOR_PARTITIONS_MAX];
    unsigned lane_count;                 /* Read-only. */
    struct door_lane *queue[DOOR_QUEUE]; /* Private. Ring buffer of the requests that wait to be sent. */
    unsigned first, queued;              /* Private. Head index and length of `queue`. */
    size_t sent;                         /* Private. Bytes of the first queued request that have been sent. */
    struct bytes input;                  /* Private. Received bytes of an incomplete response. */
    struct arena arena;                  /* Private. Memory for decoding one response. */
};

/* Connects to `port` on loopback. `batch` must stay valid until raw_producer_close. */
void door_open(struct door *d, enum door_kind kind, uint16_t port, const struct bytes *batch);
void door_close(struct door *d);
void door_add_partition(struct door *d, const char *topic, const uint8_t topic_id[16], uint32_t partition);
/* Queues one produce request. At most RAW_PRODUCER_QUEUE requests may be queued. */
void door_produce(struct door *d, struct door_lane *lane);
/* Returns true if a queued request has not been sent completely. */
bool door_wants_to_send(const struct door *d);
/* Sends as much of the queue as the socket accepts without blocking. */
void door_send(struct door *d);
/* raw_producer_receive reads the available responses and calls this callback once per acknowledged batch. */
typedef void (*door_acked_cb)(void *data, struct door *d, struct door_lane *lane);
void door_receive(struct door *d, door_acked_cb acked, void *data);

#endif
