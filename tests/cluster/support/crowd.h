/* A crowd is a set of raw connections that misbehave toward a node. A latency probe measures how a
 * well-behaved client is served in the meantime. */
#ifndef CLUSTER_SUPPORT_CROWD_H
#define CLUSTER_SUPPORT_CROWD_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct crowd {
    int *sockets; /* A closed socket is -1. */
    size_t count;
    uint16_t port;
};

/* Opens `wanted` connections, or fewer if a connection attempt fails. */
void crowd_open(struct crowd *c, uint16_t port, size_t wanted);
/* Opens `wanted` connections and returns true if all complete the HELLO handshake. Each does so before the
 * next is opened, because the node limits the time until HELLO. */
bool crowd_open_with_hello(struct crowd *c, uint16_t port, size_t wanted);
void crowd_close(struct crowd *c);
/* Returns the number of connections that the node has not closed. */
size_t crowd_count_open(struct crowd *c);
/* Sends the same bytes on each connection, as many as its socket accepts without blocking. */
void crowd_send(struct crowd *c, const void *data, size_t size);
/* Simulates a power loss of the clients' host. After all sent data is acknowledged, the sockets drop every
 * incoming packet and send nothing, not even a reset. Returns true on success. */
bool crowd_vanish(struct crowd *c);

/* A well-behaved client that produces one record at a time to one partition, with acks=all on a separate
 * connection, and measures the latency. */
struct latency_probe {
    uint16_t port; /* Client port of the partition's leader. */
    uint8_t topic_id[16];
    uint32_t partition;
    unsigned failed;
    double p50_ms, p99_ms, max_ms;
};
/* Produces `count` records and stores the failure count and the latencies in `i`. */
void latency_probe_measure(struct latency_probe *i, unsigned count);

/* Returns the resident memory of a process in bytes. */
uint64_t process_rss(pid_t pid);
/* Returns the number of read calls that the process has made, or 0 if the kernel does not count them. */
uint64_t process_reads(pid_t pid);

#endif
