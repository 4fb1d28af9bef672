/* Keeps each topic near its own shares while the rules even out the totals of hosts of different sizes.
 *
 * A large host cannot get more of a topic that is on every host already. Its total then stays below its
 * share, and without this limit it would make up for that with all replicas of the other topics. */
#include "node/cluster/balancer/layout.h"
#include "proto/util/memory.h"

static struct layout_quota *quota_of(struct layout_share *shares, const struct layout_host *h,
                                     bool of_leaders)
{
    return of_leaders ? &shares[h->index].leaders : &shares[h->index].replicas;
}

/* Divides what the peers have by their weights. A host holds at most one replica of each partition, and the
 * others divide what exceeds that. */
static void divide(const struct layout *l, struct layout_share *shares, uint32_t partitions, bool of_leaders)
{
    uint64_t total = 0, weight = l->peer_weight;
    for (unsigned i = 0; i < l->peer_count; i++)
        total += quota_of(shares, l->peers[i], of_leaders)->count;
    for (uint64_t previous = 0; previous != weight;) {
        previous = weight;
        for (unsigned i = 0; i < l->peer_count; i++) {
            struct layout_quota *q = quota_of(shares, l->peers[i], of_leaders);
            uint64_t part = total * l->peers[i]->weight;
            if (q->low == partitions)
                continue;
            if (part >= partitions * weight) {
                q->low = q->high = partitions;
                total -= partitions;
                weight -= l->peers[i]->weight;
            } else {
                q->low = (uint32_t)(part / weight);
                q->high = q->low + (part % weight != 0);
            }
        }
    }
}

static bool has_equal_peers(const struct layout *l)
{
    for (unsigned i = 1; i < l->peer_count; i++)
        if (l->peers[i]->weight != l->peers[0]->weight)
            return false;
    return true;
}

void layout_set_shares(struct layout *l)
{
    size_t topics = 0;
    if (has_equal_peers(l))
        return;
    for (size_t first = 0; first < l->partition_count; first = layout_topic_end(l, first))
        topics++;
    struct layout_share *shares = l->shares = memory_zalloc((topics * l->host_count + 1) * sizeof *shares);
    for (size_t first = 0, end; first < l->partition_count; first = end, shares += l->host_count) {
        end = layout_topic_end(l, first);
        for (struct layout_partition *p = l->partitions + first; p < l->partitions + end; p++) {
            p->shares = shares;
            for (unsigned i = 0; i < p->count; i++) {
                shares[p->replicas[i]->index].replicas.count++;
                shares[p->replicas[i]->index].leaders.count += i == 0;
            }
        }
        divide(l, shares, (uint32_t)(end - first), false);
        divide(l, shares, (uint32_t)(end - first), true);
    }
}

static bool keeps_shares(const struct layout_partition *p, const struct layout_host *from,
                         const struct layout_host *to, bool of_leaders)
{
    if (p->shares == NULL || from == to)
        return true;
    const struct layout_quota *source = quota_of(p->shares, from, of_leaders);
    const struct layout_quota *destination = quota_of(p->shares, to, of_leaders);
    if (source->count > source->low && destination->count < destination->high)
        return true;
    /* Racks, pins and disks can keep two hosts on the same side of their shares. They may still even out. */
    return (source->count > source->high || destination->count < destination->low) &&
           layout_cost(to, destination->count) < layout_saving(from, source->count);
}

bool layout_lead_keeps_shares(const struct layout_partition *p, const struct layout_host *from,
                              const struct layout_host *to)
{
    return keeps_shares(p, from, to, true);
}

bool layout_move_keeps_shares(const struct layout_partition *p, unsigned position,
                              const struct layout_host *to)
{
    return keeps_shares(p, p->replicas[position], to, false) &&
           (position != 0 || keeps_shares(p, p->replicas[0], to, true));
}
