/* Thread creation, shared by the node and the client library. */
#ifndef PROTO_UTIL_THREAD_H
#define PROTO_UTIL_THREAD_H

#include <pthread.h>

/* Starts a thread with all signals blocked, which leaves them to the event loop or the embedding application.
 * A write to a closed socket does not deliver SIGPIPE on this thread. Returns 0 or an errno value, like
 * pthread_create. */
int thread_start(pthread_t *thread, void *(*run)(void *data), void *data);

#endif
