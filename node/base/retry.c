/* Implements the exponential backoff described in retry.h. */
#include "node/base/retry.h"
#include "proto/util/backoff.h"

static const uint64_t longest_pause_ns = UINT64_C(60) * 1000 * 1000 * 1000;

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
