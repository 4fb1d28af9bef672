/* Cleanup on Ctrl-C for commands that create temporary clusters or topics.
 *
 * A dedicated thread waits for SIGINT, SIGTERM and SIGHUP. It runs the cleanup and exits with status 130,
 * even if the other threads are blocked. A second signal aborts the cleanup. */
#ifndef CLI_LOCAL_GUARD_H
#define CLI_LOCAL_GUARD_H

#include <pthread.h>
#include <signal.h>
#include <stdbool.h>

struct guard {
    void (*cleanup_cb)(void *data);
    void *data;
    pthread_t thread;
    bool started;
    sigset_t signals;
};

/* Starts the guard. Call it before starting any other thread, because threads inherit the signal mask.
 * Ignored signals (nohup) stay ignored. `cleanup` may run on the guard's thread at any time until guard_stop.
 * Returns false if the thread cannot be started. */
bool guard_start(struct guard *g, void (*cleanup_cb)(void *data), void *data);
/* Stops the guard. Call it before the normal cleanup. From then on, only a second signal ends the process
 * (see interrupt.h). It has no effect if guard_start failed. */
void guard_stop(struct guard *g);

#endif
