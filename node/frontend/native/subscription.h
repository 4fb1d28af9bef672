/* Handles SUBSCRIBE, CREDIT and UNSUBSCRIBE. A subscription pushes the committed batches of one partition as
 * they arrive. It is a cursor (service/data/cursor.h) with flow control.
 *
 * A subscription reads only while it has credit from the client, the connection's window has free space, and
 * the fetch quota allows it. The subscriptions of a connection that wait for the window or the quota form a
 * queue and get one read each, in order. */
#ifndef FRONTEND_NATIVE_SUBSCRIPTION_H
#define FRONTEND_NATIVE_SUBSCRIPTION_H

#include "node/frontend/native/connection/native_connection.h"

enum {
    PUSH_MAX_BYTES = 1024 * 1024,
    /* The push window: the most bytes that one connection's subscriptions may have in pending reads and
     * unsent output. */
    PUSH_WINDOW_BYTES = 4 * 1024 * 1024,
    /* The smaller push window that applies while the node exceeds clients_bytes. */
    PUSH_SMALL_WINDOW_BYTES = 256 * 1024,
};

/* Ends all subscriptions without notifying the client. */
void subscription_close_all(struct native_connection *c);
/* Ends all subscriptions, and sends the error for each. */
void subscription_end_all(struct native_connection *c, int error);
/* Starts the reads that were waiting for the window or the quota. */
void subscription_resume(struct native_connection *c);

#endif
