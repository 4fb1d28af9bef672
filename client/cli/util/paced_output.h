/* Writes the messages of a command that settles them, and finds out when stdout has taken them.
 *
 * A write to a pipe proves nothing, because `head` exits and leaves the rest unread. The messages are
 * therefore written in rounds, and a round is taken once the pipe is empty again. Its last message is written
 * only after the reader has emptied the pipe of the others, so a reader that takes it has come back for more.
 * The first PACED_SINGLY rounds have one message, and later ones grow while the reader keeps up.
 *
 * No write blocks, because a group's member could then neither commit nor release a revoked partition. Making
 * stdout nonblocking instead would affect the processes that share it. */
#ifndef CLI_UTIL_PACED_OUTPUT_H
#define CLI_UTIL_PACED_OUTPUT_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum { PACED_SINGLY = 1000 };

struct paced_output {
    /* Read-only. */
    size_t pending;  /* The messages of the current round. */
    uint64_t taken;  /* Those of the earlier rounds. */
    bool is_writing; /* True from the first paced_output_deliver of a round until it is taken. */
    int error;       /* The errno of a failed write, or 0. It is EPIPE once the reader has gone. */

    /* Private. */
    bool is_pipe, is_file;
    FILE *stream;
    char *text;
    size_t size, written, last; /* `last` is where the round's last message begins. */
    size_t window;              /* The limit on `pending`. */
    size_t capacity;            /* Of the pipe. */
    uint64_t began_ns;
};

void paced_output_open(struct paced_output *o);
/* Completes a message that is partly written, which may block, and drops the unwritten ones. */
void paced_output_close(struct paced_output *o);

/* Adds a message to the round, and returns the stream for its text. Requires that `is_writing` is false. */
FILE *paced_output_add(struct paced_output *o);
bool paced_output_is_full(const struct paced_output *o);
/* Writes the round. Returns true once it is taken or if it is empty, and false after an error or if the
 * reader has made no progress for `timeout_ms`. */
bool paced_output_deliver(struct paced_output *o, int timeout_ms);
/* Sets `error` if stdout is a pipe whose reader has exited, which no write reveals while no message arrives.
 */
void paced_output_check_reader(struct paced_output *o);

#endif
