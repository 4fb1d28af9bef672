/* Finds the queue that holds the dead letters of the queue that a `queue dead` command names. */
#ifndef CLI_QUEUES_DEAD_LETTERS_H
#define CLI_QUEUES_DEAD_LETTERS_H

#include "client/cli/queues/scan.h"
#include "client/cli/queues/session.h"
#include "proto/queue/message.h"

/* How often and how long a command checks for a message that is on its way between two queues. */
enum { DEAD_LETTERS_POLL_MS = 20, DEAD_LETTERS_WAIT_MS = 2000 };

struct dead_letters {
    struct cli_session session;
    struct selection selection;
    char holder[QUEUE_NAME_MAX + 1]; /* The queue that holds the dead letters, unless --source names it. */
    bool is_absent;                  /* True if that queue has not been created yet. */
    bool is_move;                    /* For `queue move`, whose messages need not be dead letters. */
};

/* clang-format off */
#define HOLDER_OPTIONS(d)                                                                                    \
    {"source", 0, CLI_CONDITION, &(d).selection.queue, "QUEUE", "the queue that holds the dead letters, if the "  \
     "settings and bindings do not determine it", 0, 0},                                                     \
    QUEUE_TARGET_OPTIONS((d).session.target)
/* clang-format on */

/* Completes the selection. Returns 0, or a library error that is explained in the session. */
int dead_letters_locate(struct dead_letters *d);
/* Returns a setting's value, or NULL if it is unset and has no default. */
const char *dead_letters_setting(const struct flotilla_queue_info *q, const char *name);

#endif
