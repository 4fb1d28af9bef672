/* A client's TCP connection to a random node. The client polls it in each step of the run. */
#ifndef SIM_PROTOCOLS_CLIENT_SOCKET_H
#define SIM_PROTOCOLS_CLIENT_SOCKET_H

#include "tests/sim/protocols/message_history.h"

/* The owner sets the first three fields, and zeroes the others. */
struct client_socket {
    struct message_history *history;
    struct env *env;
    uint16_t port;

    struct bytes input;
    bool is_open;
    bool has_ended;       /* The node has closed or reset the connection, or it could not be made. */
    uint64_t received_ms; /* The time of the last input, or of the connect. */
    uint64_t connect_ms;  /* The earliest time of the next connect. */
    struct env_stream *stream;
    const struct sim_node *node;
};

/* Connects if there is no connection and that is due.  */
void client_socket_connect_if_due(struct client_socket *s);
/* Needs `is_open`. */
void client_socket_send(struct client_socket *s, const void *data, size_t size);
void client_socket_consume(struct client_socket *s, size_t size);
/* Returns true if the connection has ended, or has been silent for longer than the protocols' heartbeats
 * allow. */
bool client_socket_is_lost(const struct client_socket *s);
void client_socket_close(struct client_socket *s);

#endif
