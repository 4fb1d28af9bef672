/* Connects a client core to the model broker through a simulated network and clock. Everything runs on one
 * thread and never sleeps. */
#ifndef TESTS_CLIENT_HELPER_NETWORK_H
#define TESTS_CLIENT_HELPER_NETWORK_H

#include "client/core/consumer/inbox.h"
#include "client/core/core.h"
#include "client/core/producer/accumulator.h"
#include "tests/unit/client/helper_broker.h"

#define MS 1000000ULL

enum { NETWORK_CONNECTIONS = 256 }; /* Fewer than CORE_MAX_CONNECTIONS, which keeps the tests fast. */

struct network_connection {
    bool used;
    bool connected;
    bool ending; /* The connection is closing, and core_disconnected is due at ready_ns. */
    int reason;
    uint32_t node;       /* The id of the connected node. */
    uint64_t ready_ns;   /* When the connect or close completes. */
    uint64_t deliver_ns; /* When the session's output reaches the client. */
    struct broker_session session;
};

struct network {
    struct broker broker;
    struct core *core;
    uint64_t now;
    uint64_t latency_ns;
    bool down[BROKER_NODES + 1];   /* By node id: the node refuses connections. */
    bool frozen[BROKER_NODES + 1]; /* By node id: the node accepts connections but never responds. */
    struct network_connection connections[NETWORK_CONNECTIONS];
    unsigned connects;
    int last_reason;
    struct client_settings settings;
    const char
        *secret_file; /* The content of every password or token file, or NULL if the file is missing. */
    uint8_t random;

    struct accumulator *accumulator;
    struct error produce_error; /* The last failure of network_produce. */
    struct core_producer *producer;
    bool producer_woken;
    struct inbox *inbox;
    struct core_consumer *consumer;
    bool consumer_woken;
};

/* Creates the core and the broker. `options` is NULL or a NULL-terminated array of alternating names and
 * values. */
void network_init(struct network *n, uint32_t partitions, const char *const *options);
void network_close(struct network *n); /* Also closes the producer and the consumer if they are open. */
void network_open_producer(struct network *n, flotilla_delivery_cb cb, void *data);
void network_close_producer(struct network *n);
void network_open_consumer(struct network *n);
void network_close_consumer(struct network *n);
/* Produces a record whose value is `number` in decimal. Returns the result of accumulator_append. */
int network_produce(struct network *n, int32_t partition, int number);
/* Advances to the next event, but not beyond `until_ns`, and processes it. */
void network_step(struct network *n, uint64_t until_ns);
void network_run(struct network *n, uint64_t duration_ns);
/* Runs until `done` returns true. Fails the test if that takes longer than `limit_ns`. */
void network_run_until(struct network *n, bool (*done)(struct network *n, void *data), void *data,
                       uint64_t limit_ns);
/* Closes the node's connections and refuses new ones. */
void network_kill(struct network *n, uint32_t node);
void network_kill_all(struct network *n);
void network_revive_all(struct network *n);         /* Clears `down` and `frozen` for all nodes. */
void network_cut(struct network *n, uint32_t node); /* Closes the node's connections. */
/* Delivers arbitrary bytes to the client on the first open connection. Returns false if no connection is
 * open. */
bool network_inject(struct network *n, const void *data, size_t size);

#endif
