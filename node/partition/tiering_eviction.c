/* Deletes a replica's segments after an EVICT command.
 *
 * The durable snapshot must cover the command, and with it the chunks. After a crash, the replica would
 * otherwise start with neither the records nor the knowledge that the bucket has them.
 *
 * A follower with a full disk cannot store the entries up to the command, so it follows the leader's snapshot
 * instead. It then has a gap like a replica that is catching up, and cannot lead before it has closed it. */
#include "node/consensus/full_follower.h"
#include "node/env/sabotage.h"
#include "node/partition/tiering_work.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

/* A backup can pin the segments for long. The periodic retention check takes over from the polls. */
enum { POLL_MS = 50, POLLS_MAX = 600, POLLS_PER_SNAPSHOT = 20 };

void tiering_apply_evict(struct partition *p, int64_t offset)
{
    struct tiering *t = &p->tiering;
    bool is_remote = offset <= remote_log_end_offset(&t->log) && !remote_log_is_empty(&t->log);
    if (offset <= t->evicted_offset || !(is_remote || env_sabotaged(p->broker->env, SABOTAGE_EVICTED_EARLY)))
        return;
    struct tiering_work *w = tiering_work(p);
    t->evicted_offset = offset;
    w->newest = (struct uncovered_eviction){raft_group_applied_index(p->group) + 1, offset};
    if (w->oldest.index == 0)
        w->oldest = w->newest;
    w->polls_left = POLLS_MAX;
    tiering_step_later(w);
}

void tiering_evict_below(struct partition *p, int64_t offset)
{
    struct tiering_work *w = tiering_work(p);
    w->hole_offset = max_i64(w->hole_offset, offset);
    tiering_step_later(w);
}

/* A snapshot is restored only from the journal, or after it has become durable there. */
void tiering_note_restore(struct partition *p)
{
    if (p->tiering.work == NULL && p->tiering.evicted_offset == 0)
        return;
    struct tiering_work *w = tiering_work(p);
    /* An only replica can have lost its last records, whose offsets are then skipped. */
    p->tiering.evicted_offset = min_i64(p->tiering.evicted_offset, p->high_watermark);
    w->oldest = w->newest = (struct uncovered_eviction){0};
    w->covered_offset = p->tiering.evicted_offset;
    w->polls_left = POLLS_MAX;
    tiering_step_later(w);
}

/* The oldest command is remembered too, because the snapshots of a busy partition may never cover the
 * newest. */
static void advance_covered(struct tiering_work *w)
{
    struct raft_group *g = w->partition->group;
    while (w->oldest.index != 0 && raft_group_secure_snapshot(g, w->oldest.index)) {
        w->covered_offset = w->oldest.offset;
        w->oldest = w->newest.index > w->oldest.index ? w->newest : (struct uncovered_eviction){0};
    }
}

static void on_poll(struct env_timer *timer)
{
    eviction_step(container_of(timer, struct tiering_work, poll));
}

static int64_t leader_evicted_offset(const struct partition *p)
{
    struct slice s = raft_group_blocked_state(p->group);
    Flotilla__PartitionState *state =
        s.size > 0 ? flotilla__partition_state__unpack(NULL, s.size, s.data) : NULL;
    int64_t offset = state != NULL ? state->evicted_offset : 0;
    flotilla__partition_state__free_unpacked(state, NULL);
    return offset;
}

void eviction_step(struct tiering_work *w)
{
    struct partition *p = w->partition;
    const struct log *log = raft_group_log(p->group);
    int64_t forced = leader_evicted_offset(p);
    int64_t wanted = max_i64(p->tiering.evicted_offset, forced);
    if (log_start_offset(log) >= wanted || raft_group_failure(p->group, NULL) != 0)
        return;
    advance_covered(w);
    /* A trim ends at the replica's own snapshot. Unless that is of the last entry or of a cached one, the log
     * locates it by the sparse index, and can stop short of the offset. */
    if (forced > log_start_offset(log) ||
        (w->polls_left < POLLS_MAX && w->polls_left % POLLS_PER_SNAPSHOT == 0))
        (void)raft_group_secure_snapshot(p->group, raft_group_applied_index(p->group));
    int64_t offset = max_i64(w->covered_offset, forced);
    /* A writable store proves that this node has the right bucket and keys, and has recorded that it needs
     * them. */
    if (offset > log_start_offset(log) && w->repair == NULL &&
        remote_store_is_writable(p->broker->options.remote))
        (void)raft_group_trim(p->group, offset);
    if (log_start_offset(log) < wanted && w->polls_left > 0 && !env_timer_running(&w->poll)) {
        w->polls_left--;
        env_timer_start(p->broker->env, &w->poll, POLL_MS * NS_PER_MS, on_poll);
    }
}
