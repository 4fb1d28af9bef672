/* One connection of a model client to a node's Kafka port. It connects on demand, exchanges ApiVersions, logs
 * in, renews its session, pipelines requests, and closes when the oldest request times out. A response that
 * cannot be decoded or arrives out of order fails the run. */
#ifndef SIM_KAFKA_CONNECTION_H
#define SIM_KAFKA_CONNECTION_H

#include "node/env/env.h"
#include "proto/kafka/codec.h"
#include "tests/sim/security/accounts.h"

struct model_client;

/* `response` is the API's response struct, valid during the call; NULL if the connection was closed first. */
typedef void (*model_response_cb)(void *data, const void *response);

struct model_connection {
    struct model_client *client; /* Read-only. */
    unsigned in_flight;          /* Read-only. Number of requests that await a response. */
    bool is_ready;               /* Read-only. False while the client connects or logs in. */
    bool has_failed;             /* Read-only. True from a close until the connection is ready again. */
    struct env_stream *stream;   /* Read-only. NULL while disconnected. */
    char host[16];               /* This and the following fields are private. */
    uint16_t port;
    uint64_t reconnect_ms;
    uint64_t renewal_ms; /* Time of the next login; 0 if the session does not expire. */
    struct sasl_exchange exchange;
    int32_t next_correlation_id;
    struct list requests; /* Requests in flight, oldest first. */
    struct bytes input;
};

void model_connection_init(struct model_connection *c, struct model_client *client);
/* Sets the address, and closes the connection if the address has changed. */
void model_connection_set_address(struct model_connection *c, struct kafka_string host, int32_t port);
/* Returns true if requests can be sent. Otherwise connects, unless the reconnect backoff is running. */
bool model_connection_ensure(struct model_connection *c);
/* Sends a request on a ready connection, using the API version of the client's profile. The timeout is
 * extended by `wait_ms`, for requests that the broker may delay. `cb` is called once, never from inside this
 * call. */
void model_connection_send(struct model_connection *c, int16_t api_key, const void *request, uint64_t wait_ms,
                           model_response_cb cb, void *data);
/* Fails all requests in flight, oldest first, before it returns. The node may still execute them. */
void model_connection_close(struct model_connection *c);
/* Closes the connection if a request has timed out, and renews the session when that is due. */
void model_connection_tick(struct model_connection *c);

#endif
