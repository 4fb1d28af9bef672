/* Makes sure that the process does not end without a reason on standard error. Only SIGKILL escapes it. */
#ifndef APP_CRASH_REPORT_H
#define APP_CRASH_REPORT_H

#include <pthread.h>
#include <stdbool.h>

/* Handles every signal whose default action ends the process. Call it early in main.
 *
 * - A fault, SIGABRT or SIGQUIT is reported with a stack trace, and still ends the process.
 * - SIGTERM and SIGINT are reported and end the process, until the caller installs its own handlers.
 * - SIGPIPE and SIGHUP are ignored.
 * - Any other signal is reported, and the process continues.
 *
 * A signal that is ignored or has a handler already, such as a sanitizer's, is left alone. A call of exit()
 * before crash_report_expect_exit is reported with a stack trace. */
void crash_report_install(void);
void crash_report_expect_exit(void);
/* Decides whether a core dump may contain the process's memory, which has keys, passwords and records in
 * places that only the libraries know. Call it once, before any secret is read. Until then, a reported crash
 * leaves no dump. */
void crash_report_allow_core_dumps(bool is_allowed);
/* Calls the C library's pthread_create, for a thread on which faults are reported, even a stack overflow. */
int crash_report_create_thread(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *data),
                               void *data);

#endif
