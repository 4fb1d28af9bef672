/* Handles the fatal signals. See crash_report.h. */
#include "node/app/crash_report.h"
#include <execinfo.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

enum { FRAMES_MAX = 64 };

#define FATAL_SIGNAL(name)                                                                                   \
    {                                                                                                        \
        name, "flotillad " FLOTILLA_VERSION " has crashed with " #name ":\n"                                 \
    }

static const struct {
    int number;
    const char *message;
} fatal_signals[] = {FATAL_SIGNAL(SIGABRT), FATAL_SIGNAL(SIGBUS), FATAL_SIGNAL(SIGFPE), FATAL_SIGNAL(SIGILL),
                     FATAL_SIGNAL(SIGSEGV)};

enum { FATAL_SIGNALS = sizeof fatal_signals / sizeof fatal_signals[0] };

static void on_fatal_signal(int number)
{
    void *frames[FRAMES_MAX];
    size_t i = 0;
    while (fatal_signals[i].number != number)
        i++;
    if (write(STDERR_FILENO, fatal_signals[i].message, strlen(fatal_signals[i].message)) > 0)
        backtrace_symbols_fd(frames, backtrace(frames, FRAMES_MAX), STDERR_FILENO);
    raise(number); /* SA_RESETHAND has restored the default action. */
}

void crash_report_install(void)
{
    const struct sigaction action = {.sa_handler = on_fatal_signal, .sa_flags = (int)SA_RESETHAND};
    void *frame;
    (void)backtrace(&frame, 1); /* The first call loads the unwinder, which is not safe in a handler. */
    for (size_t i = 0; i < FATAL_SIGNALS; i++) {
        struct sigaction current;
        if (sigaction(fatal_signals[i].number, NULL, &current) == 0 && current.sa_handler == SIG_DFL)
            sigaction(fatal_signals[i].number, &action, NULL);
    }
}
