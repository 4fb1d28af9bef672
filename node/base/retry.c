/* Implements the exponential backoff described in retry.h. */
#include "node/base/retry.h"
#include "proto/error.h"
#include "proto/util/backoff.h"

static const uint64_t longest_pause_ns = UINT64_C(60) * 1000 * 1000 * 1000;

bool retry_meets_full_table(int status)
{
    return status == ERR_LIMIT_REACHED || status == ERR_QUEUE_STATE_FULL || status == ERR_GROUP_FULL ||
           status == ERR_TOO_MANY_PRODUCERS || status == ERR_TOO_MANY_TRANSACTIONS;
}

bool retry_can_help(int status)
{
    const enum error_class class = error_class_of(status);
    return (class == ERROR_RETRIABLE || class == ERROR_OUTCOME_UNKNOWN) && !retry_meets_full_table(status) &&
           status != ERR_QUEUE_FULL;
}

void retry_note_success(struct retry *r, uint64_t now_ns)
{
    r->succeeded_ns = now_ns;
}

uint64_t retry_note_failure(struct retry *r, uint64_t now_ns, uint64_t first_pause_ns)
{
    if (r->succeeded_ns != 0 && now_ns - r->succeeded_ns > longest_pause_ns) {
        r->failures = 0;
    }
    r->succeeded_ns = 0;
    return backoff_delay(first_pause_ns, longest_pause_ns, r->failures++);
}
