/* SIGINT and SIGTERM in commands that have work to finish. All other commands end on the first signal.
 *
 * The first signal asks the command to finish. If it is still running a second later, it prints what it waits
 * for. A second signal ends the process with CLI_INTERRUPTED. */
#ifndef CLI_UTIL_INTERRUPT_H
#define CLI_UTIL_INTERRUPT_H

enum interrupt_io {
    INTERRUPT_BREAKS_IO,  /* a blocked read or write fails with EINTR: for a command that waits for input */
    INTERRUPT_RESTARTS_IO /* it continues, so that output is not cut in the middle of a record */
};

/* Makes the signals end the process if it is process 1 of a container, where their default is to be ignored.
 */
void interrupt_init(void);
/* Counts the signals from now on, and unblocks them in the calling thread. `waits_for` completes the sentence
 * "waiting for ..."; it is copied. Uses SIGALRM after the first signal. */
void interrupt_catch(const char *waits_for, enum interrupt_io io);
/* Counts a signal that the caller has received with sigwait. Call interrupt_catch first. */
void interrupt_note(void);
/* Returns 0, 1 or 2. After the second signal the command has a fraction of a second to print a summary. */
int interrupt_count(void);

#endif
