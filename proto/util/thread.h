/* Thread creation, shared by the node and the client library. */
#ifndef PROTO_UTIL_THREAD_H
#define PROTO_UTIL_THREAD_H

#include <pthread.h>

/* Starts a thread that handles no signals: they are for the loop, or for the application that a client is a
 * part of; nor does a write to a closed socket raise SIGPIPE in it. 0 or an errno value, as pthread_create.
 */
int thread_start(pthread_t *thread, void *(*run)(void *data), void *data);

#endif
