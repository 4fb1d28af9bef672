/* Remembers the deliveries of a receiver that are still in its connection's output, so that they use no
 * attempt if the connection closes first. A delivery counts as written as soon as any later output is. */
#include "node/service/queues/consume/holder_internal.h"
#include "node/service/queues/consume/receiver_internal.h"
#include <string.h>

struct unwritten {
    uint64_t position; /* The session's `queued_bytes` before the delivery. */
    struct receiver_holder *holder;
    struct lease_range range;
};

static struct unwritten *entries_of(const struct receiver *r)
{
    return (struct unwritten *)r->unwritten.entries.data;
}

/* The limit of one entry for each unsettled message applies to a session without a connection. */
static void drop_written(struct receiver *r)
{
    struct unwritten *entries = entries_of(r);
    size_t first = r->unwritten.first, count = r->unwritten.entries.size / sizeof *entries;
    while (first < count &&
           (entries[first].position < r->session->written_bytes || count - first > r->unsettled))
        first++;
    if (first > 0 && first >= count - first) {
        r->unwritten.entries.size = (count - first) * sizeof *entries;
        memmove(entries, entries + first, r->unwritten.entries.size);
        first = 0;
    }
    r->unwritten.first = first;
}

void unwritten_add(struct receiver *r, struct receiver_holder *h, struct lease_range range)
{
    if (r->options.settles_on_delivery)
        return;
    drop_written(r);
    const struct unwritten entry = {r->session->queued_bytes, h, range};
    bytes_append(&r->unwritten.entries, &entry, sizeof entry);
}

void unwritten_trim(struct receiver *r)
{
    drop_written(r);
    if (r->unwritten.entries.size == 0)
        bytes_close(&r->unwritten.entries);
}

void unwritten_return(struct receiver *r)
{
    if (!r->session->is_output_dropped)
        return;
    drop_written(r);
    for (size_t i = r->unwritten.first; i < r->unwritten.entries.size / sizeof(struct unwritten); i++) {
        const struct unwritten *e = &entries_of(r)[i];
        for (struct lease_range held; lease_set_take(&e->holder->held, e->range, &held);)
            holder_add_settlement(e->holder, held, OUTCOME_UNSENT, -1, "");
    }
}
