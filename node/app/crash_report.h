/* Reports a fatal signal in the log. Without it, a node that a library aborts leaves no trace. */
#ifndef APP_CRASH_REPORT_H
#define APP_CRASH_REPORT_H

/* Makes the process write the signal's name and a stack trace to standard error before it dies of SIGABRT,
 * SIGBUS, SIGFPE, SIGILL or SIGSEGV. The signal still ends the process and dumps its core. A signal that has
 * a handler already, such as a sanitizer's, is left alone. A stack overflow is not reported. */
void crash_report_install(void);

#endif
