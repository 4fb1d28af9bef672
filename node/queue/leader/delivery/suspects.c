#include "node/queue/leader/delivery/suspects.h"
#include "node/env/sabotage.h"
#include "proto/queue/attempts.h"
#include "proto/util/units.h"

/* A long job must not pause its holder for longer. Only the router limits the pause after a last attempt. */
enum { SUSPECTS_COUNT_MS = 30000 };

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
