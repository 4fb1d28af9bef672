/* A child process that runs this program with CHILD_ARGUMENT, and exchanges frames with its parent in turns.
 *
 * The child has limits on CPU time and memory. It inherits no memory, descriptor or credential, and ends with
 * the thread that has started it. */
#ifndef CLI_PIPE_CHILD_H
#define CLI_PIPE_CHILD_H

#include "proto/bytes.h"
#include <signal.h>
#include <sys/types.h>

#define CHILD_ARGUMENT "--run-pipe-steps"

/* Memory that both processes share, so that it remains readable after a crash. */
struct child_progress {
    volatile sig_atomic_t message; /* The position in the current request. */
    volatile sig_atomic_t step;
    volatile sig_atomic_t cpu_ms; /* The child ends when this reaches the limit. A new step resets it. */
};

/* Either end of the connection. A zeroed struct has no process. */
struct child {
    pid_t pid; /* 0 in the child itself. */
    int fd;
    struct child_progress *progress;
    struct bytes in, out;
    bool has_timed_out;
};

/* Returns 0 or an errno value. */
int child_start(struct child *c);
/* Kills the process if it still runs, and frees everything. Returns a static description of its end, or NULL
 * if there was no process. Sets `is_slow` if it has exceeded a time limit. */
const char *child_stop(struct child *c, bool *is_slow);
/* Prepares the child's own end, and applies the limits. Returns false if child_start has not started it. */
bool child_enter(struct child *c);

/* Returns the buffer to which the caller appends the next frame. */
struct bytes *child_begin_frame(struct child *c);
/* Waits for a frame, which is valid until the next one. Returns false if the other process has ended or does
 * not respond. */
bool child_receive(struct child *c, struct reader *frame);
/* Sends the frame that was begun, and calls child_receive. */
bool child_exchange(struct child *c, struct reader *response);

#endif
