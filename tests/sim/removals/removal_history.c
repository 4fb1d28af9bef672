#include "tests/sim/removals/removal_history.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>

static void check_messages(const struct removal_history *h)
{
    for (unsigned i = 0; i < h->sent; i++) {
        const struct trial_message *m = &h->messages[i];
        if (m->is_acknowledged)
            continue;
        if (m->leased_ns != 0)
            history_fail(h->history, "queue %s was deleted while message %u was in flight", h->queue, i);
        else if (m->stored_ns != 0 && h->rule == RULE_IF_EMPTY)
            history_fail(h->history, "queue %s was deleted with the confirmed message %u", h->queue, i);
    }
}

void removal_history_check_deletion(const struct removal_history *h, const char *steady_user)
{
    enum { FAST_CLOCK_PERCENT = 112 };
    uint64_t idle_ms = (h->deleted_ns - min_u64(h->used_ns, h->deleted_ns)) / NS_PER_MS;
    check_messages(h);
    if (steady_user != NULL)
        history_fail(h->history, "queue %s was deleted while it had %s", h->queue, steady_user);
    else if (h->rule == RULE_PURGE || (h->rule == RULE_AUTO_DELETE && h->consumers_started == 0))
        history_fail(h->history, "queue %s was deleted without a cause", h->queue);
    else if (h->rule == RULE_EXPIRES && idle_ms * FAST_CLOCK_PERCENT / 100 < h->expires_ms)
        history_fail(h->history, "queue %s was deleted %" PRIu64 " ms after a use, and not %" PRIu64,
                     h->queue, idle_ms, h->expires_ms);
}

void removal_history_check_purge(const struct removal_history *h)
{
    uint64_t leased_ns = 0; /* An earlier message may have had a lease whose response was lost. */
    for (unsigned i = 0; i < h->sent; i++)
        leased_ns = max_u64(leased_ns, h->messages[i].leased_ns);
    for (unsigned i = 0; i < h->sent; i++) {
        const struct trial_message *m = &h->messages[i];
        bool is_known = m->stored_ns != 0 && h->purged_ns != 0;
        if (!m->is_listed && (m->leased_ns != 0 || (is_known && m->sent_ns > h->purged_ns)))
            history_fail(h->history, "the purge of queue %s has removed message %u, which was %s", h->queue,
                         i, m->leased_ns != 0 ? "in flight" : "sent later");
        if (m->is_listed && is_known && m->sent_ns > leased_ns && m->stored_ns < h->purge_started_ns)
            history_fail(h->history, "the purge of queue %s has left the earlier message %u", h->queue, i);
    }
}

bool removal_history_is_abandoned(const struct removal_history *h)
{
    return h->rule == RULE_AUTO_DELETE && h->consumers_closed > 0 &&
           h->consumers_closed == h->consumers_started;
}

bool removal_history_expects_deletion(const struct removal_history *h)
{
    /* A message may have a lease that no client knows. */
    return h->rule == RULE_EXPIRES ? h->sent == 0 : h->rule == RULE_AUTO_DELETE && h->consumers_opened > 0;
}
