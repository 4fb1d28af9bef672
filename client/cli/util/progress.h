/* A line on stderr that shows the progress of long work. It appears only on a terminal, and only once the
 * work has taken a noticeable time. */
#ifndef CLI_UTIL_PROGRESS_H
#define CLI_UTIL_PROGRESS_H

#include "client/cli/base/cli.h"

/* Start with a zeroed struct. The fields are private. */
struct cli_progress {
    uint64_t next_ns;
    bool is_shown;
};

/* Returns true if it is time to call cli_progress_print. */
bool cli_progress_is_due(struct cli_progress *p);
void cli_progress_print(struct cli_progress *p, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Erases the line. */
void cli_progress_end(struct cli_progress *p);

/* The reason why awaited work does not advance. Start with a zeroed struct. The fields are private. */
enum { CLI_OBSTACLE_SIZE = 768 };
struct cli_obstacle {
    uint64_t since_ns; /* 0 while there is none. */
    char shown[CLI_OBSTACLE_SIZE];
};

/* Takes the current reason, or an empty string. Prints each reason once on stderr, even if that is no
 * terminal, and erases the progress line for it. */
void cli_obstacle_note(struct cli_obstacle *o, struct cli_progress *p, const char *reason);

#endif
