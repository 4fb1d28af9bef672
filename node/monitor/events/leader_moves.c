/* Sums up the changes of leaders: those of each host that fails or stops, the elections after a lost
 * majority, and all other transfers together. The table of leaders covers the whole cluster, also idle
 * partitions, so any witness sees them all. */
#include "node/cluster/metadata/metadata.h"
#include "node/consensus/consensus.h"
#include "node/monitor/events/internal.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum {
    QUIET_MS = 2000,   /* A summary ends after this time without a move. */
    TRANSFER_MS = 500, /* A leader that has resigned for longer was not transferring its leadership. */
    SWEEP_SLACK = 64,
};

struct known_leader {
    uint64_t raft_group_id;
    uint32_t node_id;  /* The last leader. */
    bool has_failed;   /* With `lost_ms`. */
    uint64_t since_ms; /* When this node learned of that leader. */
    uint64_t lost_ms;  /* When it ceased to lead, or 0. */
};

static bool shares_host(const struct host_names *a, const struct host_names *b)
{
    for (unsigned i = 0; i < a->count; i++)
        for (unsigned k = 0; k < b->count; k++)
            if (a->ids[i] == b->ids[k])
                return true;
    return false;
}

static void describe(struct event_draft *d)
{
    const struct phrase count = phrase_of_count(d->event.count, "partition"),
                        from = phrase_of_hosts(&d->sources), to = phrase_of_hosts(&d->targets),
                        gap = phrase_of_duration(d->event.duration_ms);
    const char *which = d->event.count == 1 ? "it" : "the longest";
    struct host_names all = d->sources;
    for (unsigned i = 0; i < d->targets.count; i++)
        host_names_add(&all, d->targets.ids[i]);
    all.has_more |= d->targets.has_more;
    const bool is_transfer = d->event.severity == EVENT_SEVERITY(INFO);
    const bool overlaps = shares_host(&d->sources, &d->targets);
    if (is_transfer && overlaps)
        draft_describe(d, "the leadership of %s was handed over among %s", count.text,
                       phrase_of_hosts(&all).text);
    else if (is_transfer)
        draft_describe(d, "the leadership of %s was handed over from %s to %s", count.text, from.text,
                       to.text);
    else if (d->event.node == 0)
        draft_describe(
            d, "the leadership of %s resumed after a loss of the majority; %s had no leader for up to %s",
            count.text, which, gap.text);
    else if (overlaps)
        draft_describe(d, "the leadership of %s of %s resumed on %s; %s had no leader for up to %s",
                       count.text, from.text, to.text, which, gap.text);
    else
        draft_describe(d, "the leadership of %s moved from %s to %s; %s had no leader for up to %s",
                       count.text, from.text, to.text, which, gap.text);
}

static void count_move(struct cluster_events *e, const struct known_leader *old, uint32_t successor)
{
    const uint64_t gap_ms = events_now_ms(e) - old->lost_ms;
    const uint32_t source = host_of_node(old->node_id), target = host_of_node(successor);
    const bool is_failure = old->has_failed || gap_ms >= TRANSFER_MS;
    const bool is_blind = hosts_is_blind(e);
    /* A blind node sees an old move only now. Operators see no cores, and so no transfer between them. */
    if (!is_failure && (is_blind || source == target))
        return;
    if (is_failure && !is_blind && target == events_self(e))
        histogram_record(&e->leaderless, gap_ms * NS_PER_MS);

    /* The last contact with one core precedes that with its host, but a cause must precede its effect. */
    const uint64_t since_ms = old->has_failed ? hosts_left_ms(e, source, old->lost_ms) : old->lost_ms;
    const bool is_stop = !is_failure && rpc_peer_status(e->service->rpc, old->node_id).is_stopping;
    const bool is_outage = is_failure && !hosts_can_attribute(e, source, old->lost_ms);
    const char *name = is_stop ? MOVES_OF_STOP : is_outage ? MOVES_OF_OUTAGE : "";
    struct event_draft *d =
        draft_extend(e, EVENT_TYPE(LEADERS_MOVED), is_stop || (is_failure && !is_outage) ? source : 0, name,
                     since_ms, QUIET_MS);
    if (d == NULL)
        return;
    d->event.severity = is_failure ? EVENT_SEVERITY(WARNING) : EVENT_SEVERITY(INFO);
    d->event.count++;
    d->event.duration_ms = max_u64(d->event.duration_ms, max_u64(gap_ms, is_failure));
    host_names_add(&d->sources, source);
    host_names_add(&d->targets, target);
    describe(d);
}

void cluster_events_note_leader(struct cluster_events *e, uint64_t raft_group_id, uint32_t node_id)
{
    if (e->is_stopped || !events_is_witness(e) || raft_group_id == METADATA_GROUP_ID)
        return;
    const uint64_t now_ms = events_now_ms(e);
    struct known_leader *l = id_map_find(&e->leaders, raft_group_id);
    if (l != NULL && l->lost_ms == 0) {
        const uint64_t failure_ms = hosts_failure_ms(e, l->node_id, l->since_ms);
        l->has_failed = failure_ms != 0;
        l->lost_ms = l->has_failed ? failure_ms : now_ms;
    }
    if (node_id == 0)
        return;

    if (l != NULL)
        count_move(e, l, node_id);
    else /* The first leader of a partition is no event. */
        id_map_add(&e->leaders, raft_group_id, l = memory_alloc(sizeof(*l)));
    *l = (struct known_leader){raft_group_id, node_id, .since_ms = now_ms};
}

/* Removes the deleted partitions whenever the table has doubled, which costs a constant time for each. */
void leader_moves_tick(struct cluster_events *e)
{
    struct id_map kept = {0};
    size_t cursor = 0;
    if (e->leaders.count < 2 * e->swept_leaders + SWEEP_SLACK)
        return;
    for (struct known_leader *l; (l = id_map_next(&e->leaders, &cursor)) != NULL;) {
        uint64_t term;
        (void)consensus_leader_of(e->service->consensus, l->raft_group_id, &term);
        if (term != 0)
            id_map_add(&kept, l->raft_group_id, l);
        else
            free(l);
    }
    id_map_close(&e->leaders);
    e->leaders = kept;
    e->swept_leaders = kept.count;
}

void leader_moves_close(struct cluster_events *e)
{
    size_t cursor = 0;
    for (struct known_leader *l; (l = id_map_next(&e->leaders, &cursor)) != NULL;)
        free(l);
    id_map_close(&e->leaders);
}
