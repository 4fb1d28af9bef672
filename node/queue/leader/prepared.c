#include "node/queue/leader/prepared.h"
#include "node/cluster/metadata/metadata.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/own_id.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/leases.h"
#include "proto/marker.h"
#include "proto/util/units.h"

enum {
    ONE_ENTRY_MESSAGES_MAX = 8192, /* Their operations fit between two checkpoints of the plan. */
    MARKER_DELAY_MS = 60000,       /* As in node/partition/orphans.c. */
};

/* Returns the first prepared range from `offset` on, or NULL. They are last in the order by time. */
static const struct range *prepared_from(const struct queue_state *s, int64_t offset)
{
    const struct range *r =
        range_set_seek(&s->open, RANGES_BY_TIME, &(struct range){.first = offset, .time_ms = INT64_MAX});
    while (r != NULL && r->prepared_by == 0)
        r = range_set_next(&s->open, RANGES_BY_TIME, r);
    return r;
}

bool prepared_exist(const struct queue_state *state)
{
    return prepared_from(state, 0) != NULL;
}

static void acknowledge(struct served_queue *q, int64_t first, int64_t end)
{
    PLAN(q, OPERATION_SETTLE, .settle = {first, end, TOTAL_ACKNOWLEDGED});
    holders_note_done(q, (uint64_t)(end - first));
}

/* ---- preparing ---- */

static bool is_prepared_by(const struct range *r, const Flotilla__QueuePrepare *request)
{
    return r->prepared_by == (uint64_t)request->producer_id + 1 &&
           r->prepared_epoch == request->producer_epoch && request->transactional_id[0] != '\0';
}

static int check_leases(const struct served_queue *q, const struct holder_id *holder,
                        const Flotilla__QueuePrepare *request)
{
    int status = 0;
    for (size_t i = 0; i < request->n_ranges; i++) {
        const Flotilla__LeaseRange *wanted = request->ranges[i];
        for (int64_t offset = wanted->first; offset < wanted->first + wanted->count;) {
            const struct range *r = range_set_at(&q->state->open, offset);
            if (r == NULL || r->state != MESSAGE_LEASED || r->deliveries != wanted->delivery)
                return ERR_LEASE_LOST;
            if (!is_prepared_by(r, request) && holder_id_compare(&r->holder, holder) != 0)
                return ERR_LEASE_LOST;
            if (!is_prepared_by(r, request) && r->prepared_by != 0)
                status = ERR_QUEUE_LOADING;
            offset = r->end;
        }
    }
    return status;
}

static bool are_settled(const struct served_queue *q, const Flotilla__QueuePrepare *request)
{
    for (size_t i = 0; i < request->n_ranges; i++) {
        const struct range *r = range_set_from(&q->state->open, request->ranges[i]->first);
        if (r != NULL && r->first < request->ranges[i]->first + request->ranges[i]->count)
            return false;
    }
    return true;
}

static void prepare_range(struct served_queue *q, const Flotilla__LeaseRange *wanted,
                          const Flotilla__QueuePrepare *request)
{
    for (int64_t offset = wanted->first, end = offset + wanted->count; offset < end;) {
        struct range part = *range_set_at(&q->state->open, offset);
        part.first = offset;
        part.end = offset = min_i64(part.end, end);
        part.time_ms = INT64_MAX;
        part.prepared_by = (uint64_t)request->producer_id + 1;
        part.prepared_epoch = (uint16_t)request->producer_epoch;
        part.is_prepared_rejection = request->rejects;
        PLAN(q, OPERATION_PUT, .range = part);
        plan_checkpoint(&q->leader->plan);
    }
}

int prepared_add(struct served_queue *q, const struct recipient *from, const Flotilla__QueuePrepare *request)
{
    const struct holder_id holder = {from->peer.node_id, from->peer.boot, from->holder};
    bool is_alone = request->transactional_id[0] == '\0';
    if (!lease_ranges_are_valid(request->ranges, request->n_ranges) ||
        (is_alone && (request->rejects || request->n_ranges > ONE_ENTRY_MESSAGES_MAX)))
        return ERR_INVALID_ARGUMENT;
    if (is_alone && request->is_repeated && are_settled(q, request))
        return 0;
    int status = check_leases(q, &holder, request);
    for (size_t i = 0; status == 0 && i < request->n_ranges; i++) {
        const Flotilla__LeaseRange *r = request->ranges[i];
        if (is_alone)
            acknowledge(q, r->first, r->first + r->count);
        else
            prepare_range(q, r, request);
    }
    plan_checkpoint(&q->leader->plan);
    return status;
}

/* ---- deciding ---- */

static void release(struct served_queue *q, struct range lease)
{
    if (lease.holder.node_id == 0) {
        leases_abort(q, &lease);
        return;
    }
    lease.prepared_by = lease.prepared_epoch = 0;
    lease.is_prepared_rejection = false;
    lease.time_ms = lease.duration_ms > 0 ? time_after(q->leader->now_ms, lease.duration_ms) : 0;
    PLAN(q, OPERATION_PUT, .range = lease);
}

/* A marker has the epoch that follows that of its transaction. */
static bool is_ended_by(const struct range *r, const struct marker *marker)
{
    return r->prepared_by == (uint64_t)marker->producer_id + 1 && r->prepared_epoch < marker->producer_epoch;
}

bool prepared_await(const struct queue_state *state, const struct marker *marker)
{
    const struct range *r = prepared_from(state, 0);
    while (r != NULL && !is_ended_by(r, marker))
        r = prepared_from(state, r->end);
    return r != NULL;
}

void prepared_decide(struct served_queue *q, const struct marker *marker)
{
    const struct env *env = q->leader->log->env;
    const struct range *r;
    for (int64_t offset = 0; (r = prepared_from(q->state, offset)) != NULL;) {
        offset = r->end;
        if (!is_ended_by(r, marker))
            continue;
        bool commits = marker->commits && r->prepared_epoch + 1 == marker->producer_epoch;
        commits |= env_sabotaged(env, SABOTAGE_QUEUE_TXN_ACKS_EARLY);
        if (!commits || (r->holder.node_id == 0 && env_sabotaged(env, SABOTAGE_QUEUE_TXN_ACKS_LOST)))
            release(q, *r);
        else if (r->is_prepared_rejection)
            leases_reject(q, r);
        else
            acknowledge(q, r->first, r->end);
        plan_checkpoint(&q->leader->plan);
    }
}

/* The rule and the wait are those of node/partition/orphans.c. An earlier release would repeat
 * the messages of a commit whose coordinator is only unavailable, because its sends can still commit. */
void prepared_release_orphans(struct served_queue *q)
{
    struct leader *l = q->leader;
    if (!l->has_prepared)
        return;
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    int64_t first_id = metadata_recovered_producer_id(runtime->metadata(runtime->data));
    uint64_t wait_ms = runtime->transaction_max_timeout_ms + MARKER_DELAY_MS;
    uint64_t now_ns = env_now_ns(l->log->env);
    if (first_id != l->orphans.first_id)
        l->orphans = (struct orphan_wait){first_id, now_ns + wait_ms * NS_PER_MS};
    const struct range *r;
    for (int64_t offset = 0; first_id > 0 && (r = prepared_from(q->state, offset)) != NULL;) {
        offset = r->end;
        if (producer_serial((int64_t)r->prepared_by - 1) >= first_id)
            continue;
        if (now_ns < l->orphans.until_ns) {
            leader_wake_in(l, l->orphans.until_ns - now_ns);
            return;
        }
        release(q, *r);
        plan_checkpoint(&l->plan);
    }
}
