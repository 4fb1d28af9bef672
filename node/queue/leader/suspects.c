#include "node/queue/leader/suspects.h"
#include "node/env/sabotage.h"
#include "proto/queue/attempts.h"
#include "proto/util/units.h"

/* A long job must not pause its holder for longer. Only the router limits the pause after a last attempt. */
enum { SUSPECTS_COUNT_MS = 30000 };
/* A describe of a worker counts only its oldest leases. */
enum { WORKER_RANGES_MAX = 4096 };

static uint32_t group_limit(const struct served_queue *q, const struct range *range)
{
    if (range->failures == 0 || env_sabotaged(q->leader->log->env, SABOTAGE_LAST_ATTEMPT_SHARED))
        return UINT32_MAX;
    return attempt_group_limit(q->settings.max_attempts, range->failures, range->is_failure_reported);
}

bool suspects_is_alone(const struct served_queue *q, const struct range *range)
{
    return group_limit(q, range) == 1;
}

/* ---- pulls ---- */

uint64_t suspects_pull_allowance(const struct served_queue *q, struct credit *credit,
                                 const struct range *range)
{
    uint32_t limit = group_limit(q, range);
    if (limit == UINT32_MAX)
        return UINT64_MAX;
    if (credit->suspects < limit && (limit > 1 || !credit->is_used))
        return limit - credit->suspects;
    credit->messages = 0;
    return 0;
}

void suspects_add_to_pull(const struct served_queue *q, struct credit *credit, const struct range *lease)
{
    uint32_t limit = group_limit(q, lease);
    credit->is_used = true;
    if (limit != UINT32_MAX && (credit->suspects += (uint32_t)range_count(lease)) >= limit)
        credit->messages = 0;
}

/* ---- holders ---- */

/* Consumers mostly settle in order, so the last suspect stands for all. */
static bool has_suspects(const struct served_queue *q, const struct holder *h)
{
    const struct range *r = range_set_at(&q->state->open, h->suspects.last_offset);
    return h->suspects.count > 0 && r != NULL && r->state == MESSAGE_LEASED &&
           holder_id_compare(&r->holder, &h->id) == 0 &&
           env_now_ns(q->leader->log->env) < h->suspects.until_ns;
}

static void schedule_resume(struct served_queue *q, const struct holder *h)
{
    if (h->suspects.until_ns != UINT64_MAX)
        leader_wake_in(q->leader, SUSPECTS_COUNT_MS * NS_PER_MS / 10);
}

static void pause_holder(struct served_queue *q, struct holder *h)
{
    list_push(&q->holders->paused, &h->paused);
    holder_update(q, h);
    schedule_resume(q, h);
}

uint64_t suspects_holder_allowance(struct served_queue *q, struct holder *h, const struct range *range)
{
    uint32_t limit = group_limit(q, range);
    if (limit == UINT32_MAX)
        return UINT64_MAX;
    if (!has_suspects(q, h))
        h->suspects.count = 0;
    if (h->suspects.count < limit)
        return limit - h->suspects.count;
    pause_holder(q, h);
    return 0;
}

void suspects_add_to_holder(struct served_queue *q, struct holder *h, const struct range *lease)
{
    uint32_t limit = group_limit(q, lease);
    if (limit == UINT32_MAX)
        return;
    h->suspects.count += (uint32_t)range_count(lease);
    h->suspects.last_offset = lease->end - 1;
    h->suspects.until_ns =
        limit == 1 ? UINT64_MAX : env_now_ns(q->leader->log->env) + SUSPECTS_COUNT_MS * NS_PER_MS;
    if (h->suspects.count >= limit)
        pause_holder(q, h);
}

void suspects_resume_holders(struct served_queue *q)
{
    struct list *paused = &q->holders->paused;
    for (struct list *node = list_first(paused), *next; node != paused; node = next) {
        next = node->next;
        struct holder *h = LIST_ITEM(node, struct holder, paused);
        if (has_suspects(q, h)) {
            schedule_resume(q, h);
            continue;
        }
        h->suspects.count = 0;
        list_remove(node);
        holder_update(q, h);
    }
}

/* ---- named workers ---- */

void suspects_set_worker(const struct served_queue *q, struct range *lease, uint64_t worker)
{
    if (worker == 0)
        return;
    lease->worker = worker;
    lease->overdue_s =
        (uint32_t)(((uint64_t)q->leader->now_ms + attempt_patience_ms((uint64_t)lease->duration_ms)) / 1000 +
                   1);
}

/* A time beyond the longest patience shows that the cluster time has been set back. */
static bool is_overdue(const struct served_queue *q, const struct range *lease)
{
    uint32_t left_s = lease->overdue_s - (uint32_t)(q->leader->now_ms / 1000);
    return left_s == 0 || left_s > 2 * attempt_patience_ms(0) / 1000;
}

/* The response needs no commit. A lease that is not committed yet can only delay the worker. */
void suspects_describe_worker(struct served_queue *q, const struct recipient *from, uint64_t worker)
{
    const struct range_set *open = &q->state->open;
    struct output *o = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    const struct range *r = range_set_seek(open, RANGES_BY_WORKER, &(struct range){.worker = worker});
    for (unsigned i = 0; i < WORKER_RANGES_MAX && r != NULL && r->worker == worker; i++) {
        if (!is_overdue(q, r)) {
            o->result.count += range_count(r);
            o->result.last_attempts += suspects_is_alone(q, r) ? range_count(r) : 0;
        }
        r = range_set_next(open, RANGES_BY_WORKER, r);
    }
    outputs_send_now(&q->leader->outputs, o);
}
