/* Reports the iterations of the production event loop that last longer than WATCHDOG_STALL_MS.
 *
 * The loop publishes when each iteration begins. A thread interrupts a long iteration with SIGURG, whose
 * handler records the stack and the activities (activity.h). The loop logs the last such sample when the
 * iteration ends. The thread also logs an iteration that does not end. The CPU time of the loop's thread
 * distinguishes computing from a process that was stopped, starved or blocked. */
#ifndef ENV_LINUX_WATCHDOG_H
#define ENV_LINUX_WATCHDOG_H

#include "node/base/logger.h"
#include "node/base/metrics.h"

enum { WATCHDOG_STALL_MS = 100 };

struct env;
struct watchdog;

struct watchdog_options {
    int log_fd; /* A logger belongs to one thread, so the watchdog's thread has its own. */
    uint32_t node_id;
    enum log_level log_level;
    struct metrics *metrics; /* Must outlive the watchdog. */
    struct logger *logger;   /* The loop's logger, which must outlive it too. */
};

/* Starts to watch an environment from env_uv_create, on whose thread it must be called. */
void watchdog_start(struct env *env, const struct watchdog_options *options);
/* Has no effect if no watchdog is running. */
void watchdog_stop(struct env *env);

/* Only the environment calls these. The first has no effect within an iteration. */
void watchdog_note_busy(struct watchdog *w);
void watchdog_note_idle(struct watchdog *w);

#endif
