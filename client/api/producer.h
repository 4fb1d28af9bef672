/* Defines struct flotilla_producer, which connects the shared accumulator to the core producer. This header
 * is private to client/api. */
#ifndef CLIENT_API_PRODUCER_H
#define CLIENT_API_PRODUCER_H

#include "client/api/client.h"
#include "client/core/producer/accumulator.h"

struct flotilla_producer {
    struct flotilla_client *client;
    struct client_settings settings;
    flotilla_delivery_cb cb;
    void *data;
    struct accumulator *accumulator;
    struct core_producer *core; /* Used only on the background thread. */
    struct driver_source source;
};

#endif
