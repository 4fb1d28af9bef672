/* Starts threads with all signals blocked. */
#include "proto/util/thread.h"
#include <signal.h>

/* The default depends on `ulimit -s` and on the C library. Validating a message at the depth limits of its
 * schema takes up to 2 MiB in a debug build. */
enum { STACK_BYTES = 8 << 20 };

int thread_start(pthread_t *thread, void *(*run)(void *data), void *data)
{
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(thread, &attributes, run, data);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    return rc;
}
