/* Ctrl-C where something has to be cleared away: SIGINT, SIGTERM and SIGHUP are taken by a thread that does
 * so and ends the process with status 130, whatever the other threads are waiting for. A second signal cuts
 * the cleanup short. */
#ifndef CLI_LOCAL_GUARD_H
#define CLI_LOCAL_GUARD_H

#include <pthread.h>
#include <signal.h>
#include <stdbool.h>

struct guard {
    void (*clear_away)(void *data);
    void *data;
    pthread_t thread;
    bool started;
    sigset_t signals;
};

/* Call before any other thread is started: they inherit the signals' being blocked. Signals that are ignored
 * (nohup) stay so. `clear_away` runs on the guard's thread, at any moment until guard_stop. */
bool guard_start(struct guard *g, void (*clear_away)(void *data), void *data);
/* Call before the ordinary cleanup, which a first signal then does not interrupt (interrupt.h). Has no effect
 * if guard_start did not succeed. */
void guard_stop(struct guard *g);

#endif
