/* The signal handlers and the timer behind interrupt.h. */
#include "client/cli/util/interrupt.h"

#include "client/cli/base/cli.h"
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

enum {
    NOTICE_AFTER_MS = 1000,
    EXIT_AFTER_MS = 300,
    /* Signals within this interval count as one, because timeout(1) signals the command and then its process
     * group. */
    REPEAT_MS = 50,
};

/* These variables are static, because a signal handler has no context argument. */
static atomic_int interrupts;
static _Atomic uint64_t first_ns;
static char notice[256];

static void start_timer(int ms)
{
    const struct itimerval once = {.it_value = {.tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000}};
    setitimer(ITIMER_REAL, &once, NULL);
}

void interrupt_note(void)
{
    if (interrupts == 0) {
        first_ns = cli_now_ns();
        interrupts = 1;
        start_timer(NOTICE_AFTER_MS);
    } else if (interrupts == 1 && cli_now_ns() - first_ns >= REPEAT_MS * UINT64_C(1000000)) {
        interrupts = 2;
        start_timer(EXIT_AFTER_MS);
    }
}

static void on_interrupt(int signal)
{
    (void)signal;
    interrupt_note();
}

static void exit_interrupted(int signal)
{
    (void)signal;
    _exit(CLI_INTERRUPTED);
}

static void on_timer(int signal)
{
    if (interrupts > 1) {
        exit_interrupted(signal);
    }
    int saved_errno = errno;
    ssize_t written = write(STDERR_FILENO, notice, strlen(notice));
    (void)written;
    errno = saved_errno;
}

void interrupt_init(void)
{
    if (getpid() == 1) {
        signal(SIGINT, exit_interrupted);
        signal(SIGTERM, exit_interrupted);
    }
}

void interrupt_catch(const char *waits_for, enum interrupt_io io)
{
    struct sigaction action = {.sa_flags = io == INTERRUPT_RESTARTS_IO ? SA_RESTART : 0};
    snprintf(notice, sizeof(notice), "flotilla: interrupted, waiting for %s; interrupt again to exit now\n",
             waits_for);
    sigemptyset(&action.sa_mask);
    sigaddset(&action.sa_mask, SIGINT);
    sigaddset(&action.sa_mask, SIGTERM);
    action.sa_handler = on_timer;
    sigaction(SIGALRM, &action, NULL);
    action.sa_handler = on_interrupt;
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    pthread_sigmask(SIG_UNBLOCK, &action.sa_mask, NULL);
}

int interrupt_count(void)
{
    return interrupts;
}
