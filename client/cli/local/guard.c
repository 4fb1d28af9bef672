/* The thread that cleans up and exits when the process is interrupted. */
#include "client/cli/local/guard.h"

#include "client/cli/base/cli.h"
#include "client/cli/util/interrupt.h"
#include <stdlib.h>
#include <unistd.h>

static const char cleanup[] = "temporary topics and nodes to be removed";

static void *guard_main(void *argument)
{
    struct guard *g = argument;
    int signal;
    while (sigwait(&g->signals, &signal) != 0) {
    }
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
    interrupt_catch(cleanup, INTERRUPT_RESTARTS_IO);
    interrupt_note();
    g->cleanup_cb(g->data);
    _exit(CLI_INTERRUPTED);
}

bool guard_start(struct guard *g, void (*cleanup_cb)(void *data), void *data)
{
    static const int wanted[] = {SIGINT, SIGTERM, SIGHUP};
    /* Exit if a signal arrived after an earlier guard was stopped, while the command was cleaning up. */
    if (interrupt_count() > 0) {
        exit(CLI_INTERRUPTED);
    }
    *g = (struct guard){.cleanup_cb = cleanup_cb, .data = data};
    sigemptyset(&g->signals);
    for (size_t i = 0; i < sizeof(wanted) / sizeof(wanted[0]); i++) {
        struct sigaction action;
        if (sigaction(wanted[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN) {
            sigaddset(&g->signals, wanted[i]);
        }
    }
    g->started = pthread_sigmask(SIG_BLOCK, &g->signals, NULL) == 0 &&
                 pthread_create(&g->thread, NULL, guard_main, g) == 0;
    return g->started;
}

void guard_stop(struct guard *g)
{
    if (g->started) {
        pthread_cancel(g->thread);
        pthread_join(g->thread, NULL);
        interrupt_catch(cleanup, INTERRUPT_RESTARTS_IO);
    }
}
