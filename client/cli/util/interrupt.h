/* Handling of SIGINT and SIGTERM for commands that have work to finish. All other commands exit on the first
 * signal.
 *
 * The first signal asks the command to finish. If the command is still running a second later, a notice
 * explains the wait. A second signal ends the process with CLI_INTERRUPTED. */
#ifndef CLI_UTIL_INTERRUPT_H
#define CLI_UTIL_INTERRUPT_H

enum interrupt_io {
    /* A blocked read or write fails with EINTR. This suits a command that waits for input. */
    INTERRUPT_BREAKS_IO,
    /* A blocked read or write continues, so output never ends in the middle of a record. */
    INTERRUPT_RESTARTS_IO
};

/* Makes the signals end the process if it is process 1 of a container, where they are ignored by default. */
void interrupt_init(void);
/* Counts the signals from now on, and unblocks them in the calling thread. `waits_for` completes the sentence
 * "waiting for ..."; it is copied. Uses SIGALRM after the first signal. */
void interrupt_catch(const char *waits_for, enum interrupt_io io);
/* Counts a signal that the caller has received with sigwait. Call interrupt_catch first. */
void interrupt_note(void);
/* Returns 0, 1 or 2. After the second signal the command has a fraction of a second to print a summary. */
int interrupt_count(void);

#endif
