/* A minimal STOMP client for tests. It sends text unchanged, valid or not. Calls that wait run the event
 * loop, and fail the test on an unexpected result. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_STOMP_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_STOMP_CLIENT_H

#include "node/frontend/stomp/frame.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/wire.h"

struct stomp_client {
    struct wire wire;
    struct stomp_frame frame; /* The last one received. A zero byte follows its body. */

    struct bytes input, last; /* Private. */
};

/* Gives a simulated node a STOMP listener; an `adjust` function for local_nodes.h. */
void stomp_enable(struct node_config *config);
/* Connects to node `index` + 1. Unless `headers` is NULL, it sends CONNECT for version 1.2 with these lines.
 */
void stomp_client_open(struct stomp_client *c, const struct local_nodes *cluster, unsigned index,
                       const char *headers);
void stomp_client_close(struct stomp_client *c);
/* Sends the text and a zero byte. */
void stomp_client_send(struct stomp_client *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Waits for a frame and returns its command, or "" if the connection has ended. */
const char *stomp_client_receive(struct stomp_client *c);

#endif
