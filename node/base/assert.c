/* Reports failed assertions and tracks the loggers whose recent lines are dumped. */
#include "node/base/assert.h"
#include "node/base/logger.h"
#include "node/base/state_machine.h"
#include "proto/node_id.h"
#include "proto/util/log_output.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <unistd.h>

/* This table is global because an assertion has no context through which to find the loggers. The slots are
 * atomic, so a failure on a worker thread needs no lock. A logger that finds no free slot is omitted from the
 * dump. */
enum { MAX_LOGGERS = 4 * HOST_CORES_MAX };
static struct {
    _Atomic(const struct logger *) logger;
    _Atomic(pthread_t) thread; /* The one that registered it. */
} slots[MAX_LOGGERS];

void assert_register_logger(const struct logger *l)
{
    for (int i = 0; i < MAX_LOGGERS; i++) {
        const struct logger *expected = NULL;
        if (atomic_compare_exchange_strong(&slots[i].logger, &expected, l)) {
            slots[i].thread = pthread_self();
            return;
        }
    }
}

void assert_unregister_logger(const struct logger *l)
{
    for (int i = 0; i < MAX_LOGGERS; i++) {
        const struct logger *expected = l;
        if (atomic_compare_exchange_strong(&slots[i].logger, &expected, NULL))
            return;
    }
}

/* Returns true if it has dumped a logger. */
static bool dump_loggers(bool only_own)
{
    bool has_dumped = false;
    for (int i = 0; i < MAX_LOGGERS; i++) {
        if (only_own && !pthread_equal(slots[i].thread, pthread_self()))
            continue;
        const struct logger *l = atomic_exchange(&slots[i].logger, NULL);
        if (l != NULL)
            logger_dump_recent(l, STDERR_FILENO);
        has_dumped |= l != NULL;
    }
    return has_dumped;
}

void assert_failed(const char *expression, const char *file, int line, const char *function)
{
    log_output_fatal("%s:%d: %s: assertion failed: %s\n", file, line, function, expression);
    /* The other event loops still write to their loggers, whose lines would also bury those that matter. A
     * worker has none of its own. */
    if (!dump_loggers(true))
        dump_loggers(false);
    sm_dump_recent(STDERR_FILENO);
    abort();
}
