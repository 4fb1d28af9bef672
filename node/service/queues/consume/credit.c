/* Decides how many messages a consumer asks for, and in which way.
 *
 * Standing credit is the fast way: the leader leases a message in the same commit that stores it, or that
 * settles an earlier one. But credit at an idle partition would be missing at a busy one. So a consumer whose
 * prefetch covers several partitions, or several queues through a pool, instead waits for offers, and
 * claims them with polls, which leave no credit behind (claims.c).
 *
 * A client's own credit (source_set_credit) is one more limit. A drain withdraws the standing credit, and
 * then polls each partition until a poll finds nothing, because a poll may also end at its limit on bytes. */
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/consume/pauses.h"
#include "node/service/queues/consume/receiver_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    WINDOW_MAX_BYTES = 4 * 1024 * 1024,
    WINDOW_MIN_BYTES = 128 * 1024,
    WINDOW_OVERLOADED_BYTES = 4 * 1024,
};

/* Returns the limit on the messages that all receivers of the node buffer. */
static size_t node_limit_bytes(const struct queue_router *router)
{
    return router->service->config->queue_delivery_bytes;
}

/* Returns the part of `limit` that `used` leaves. */
static size_t room(size_t limit, size_t used)
{
    return used < limit ? limit - used : 0;
}

/* ---- pools ---- */

static void on_pool_task(struct env_task *task);

struct prefetch_pool *prefetch_pool_create(struct service *s)
{
    struct prefetch_pool *pool = memory_zalloc(sizeof *pool);
    pool->env = s->env;
    list_init(&pool->members);
    return pool;
}

void prefetch_pool_set_limit(struct prefetch_pool *pool, uint32_t limit)
{
    pool->limit = limit;
    LIST_FOR_EACH (node, &pool->members)
        receiver_wake(LIST_ITEM(node, struct receiver, pool_node));
}

void prefetch_pool_set_spare(struct prefetch_pool *pool, uint32_t spare)
{
    pool->spare = spare;
}

void prefetch_pool_destroy(struct prefetch_pool *pool)
{
    ASSERT(list_empty(&pool->members));
    env_task_stop(pool->env, &pool->task);
    free(pool);
}

static bool has_limited_pool(const struct receiver *r)
{
    return r->pool != NULL && r->pool->limit > 0;
}

static void set_reserved(struct receiver *r, size_t reserved, size_t polled)
{
    if (r->pool == NULL)
        return;
    r->pool->polled = r->pool->polled - r->pool_polled + polled;
    r->pool_polled = polled;
    r->pool->reserved = r->pool->reserved - r->pool_reserved + reserved;
    r->pool_reserved = reserved;
    fair_hold_set(&r->pool_share, r->unsettled + reserved);
}

/* ---- unsettled messages ---- */

void credit_open(struct receiver *r)
{
    const struct receiver_options *options = &r->options;
    r->unsettled_max = PREFETCH_MAX;
    r->pool = options->is_consumer && !options->settles_on_delivery ? options->pool : NULL;
    if (r->pool != NULL)
        list_push(&r->pool->members, &r->pool_node);
    if (r->pool != NULL && options->webhook_user != NULL)
        fair_hold_open(&r->pool_share,
                       sessions_pool(&r->owner.router->service->sessions, POOL_WEBHOOK_REQUESTS),
                       sessions_account(&r->owner.router->service->sessions, options->webhook_user));
}

void credit_close(struct receiver *r)
{
    limit_report(r->owner.router->env, LIMIT_UNACKNOWLEDGED_MESSAGES, r, 0);
    if (r->pool == NULL)
        return;
    set_reserved(r, 0, 0);
    fair_hold_close(&r->pool_share);
    r->pool->unsettled -= r->unsettled;
    list_remove(&r->pool_node);
    r->pool->has_more_room = true;
    env_defer(r->pool->env, &r->pool->task, on_pool_task);
    r->pool = NULL;
}

static size_t prefetch_of(const struct receiver *r)
{
    const struct receiver_options *options = &r->options;
    bool applies = options->is_consumer && !options->settles_on_delivery && !options->has_credit &&
                   options->prefetch > 0;
    return applies ? min_size(options->prefetch, r->unsettled_max) : r->unsettled_max;
}

static size_t credit_of(const struct receiver *r)
{
    return r->is_rewinding ? 0 : r->options.has_credit ? r->source.credit : SIZE_MAX;
}

bool credit_allows_delivery(const struct receiver *r)
{
    return credit_of(r) > 0 && r->unsettled < prefetch_of(r) &&
           (!has_limited_pool(r) || r->pool->unsettled < r->pool->limit);
}

void credit_delivered(struct receiver *r, uint32_t count)
{
    r->claims.since_ns = 0;
    if (r->options.has_credit)
        r->source.credit -= count;
    if (r->options.settles_on_delivery)
        return;
    r->unsettled += count;
    pauses_note_progress(r);
    if (r->pool != NULL)
        r->pool->unsettled += count;
}

void credit_settled(struct receiver *r, uint32_t count)
{
    r->unsettled -= count;
    pauses_note_progress(r);
    if (r->pool != NULL) {
        r->pool->unsettled -= count;
        set_reserved(r, r->pool_reserved, r->pool_polled);
        r->pool->has_more_room = true;
    }
}

/* ---- memory ---- */

/* A frontend that takes runs keeps no entry for each message. A transaction pays for those that it settles.
 */
void credit_charge_unsettled(struct receiver *r)
{
    if (r->options.deliver_run != NULL || r->options.settles_on_delivery)
        return;
    size_t more = source_count_unsettled(&r->source, r->is_closed ? 0 : room(r->unsettled, r->planned));
    struct env *env = r->owner.router->env;
    const size_t limit = limit_value(env, LIMIT_UNACKNOWLEDGED_MESSAGES);
    r->unsettled_max = (uint32_t)min_size(r->unsettled + more, limit);
    /* A client that has chosen a prefetch expects to stop there. */
    if (r->goal == HOLDER_LEAVE || (!r->options.has_credit && r->options.prefetch > 0))
        return;
    limit_report(env, LIMIT_UNACKNOWLEDGED_MESSAGES, r, r->unsettled);
    if (r->unsettled >= limit)
        limit_reached(env, LIMIT_UNACKNOWLEDGED_MESSAGES);
}

/* A message of any size can exceed the window, so the window alone does not limit the memory. A last attempt
 * has to wait in the buffer, so one holder may overdraw the share for it. */
bool credit_charge_buffered(struct receiver *r)
{
    struct fair_hold *hold = &r->source.read_ahead;
    bool must_pause = false;
    fair_hold_set(hold, 0);
    for (uint32_t i = 0; i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[i];
        if (h->pinned_bytes == 0)
            continue;
        bool awaits_turn =
            !r->source.is_paused && !env_timer_running(&r->quota_delay) && credit_allows_delivery(r);
        if (fair_hold_admits(hold, awaits_turn ? 0 : h->pinned_bytes)) {
            fair_hold_set(hold, hold->amount + h->pinned_bytes);
        } else {
            holder_shed(h);
            must_pause |= awaits_turn;
        }
    }
    return must_pause;
}

/* ---- asking for messages ---- */

/* The window never closes completely, so that slow consumers cannot stop the others. */
size_t credit_window_bytes(const struct receiver *r)
{
    const struct queue_router *router = r->owner.router;
    size_t window = min_size(node_limit_bytes(router) / 2 / router->receiver_count, WINDOW_MAX_BYTES);
    if (!fair_hold_admits(&r->source.read_ahead, 0))
        window = WINDOW_OVERLOADED_BYTES;
    else if (window < WINDOW_MIN_BYTES)
        window = WINDOW_MIN_BYTES;
    size_t quota = session_fetch_limit(r->session);
    return min_size(window, quota > 0 ? quota : 1);
}

/* The holder must have no credit left, or later messages could overtake the returned ones. */
bool credit_evicts_buffered(const struct receiver *r, const struct receiver_holder *h)
{
    return credit_of(r) == 0 && h->is_idle;
}

static void top_up(struct receiver_holder *h, size_t messages, size_t bytes)
{
    if (!holder_may_ask(h))
        return;
    int64_t more_messages = (int64_t)messages - h->credit_messages;
    int64_t more_bytes = (int64_t)bytes - h->credit_bytes;
    if (more_messages > 0 || more_bytes > (int64_t)bytes / 4)
        holder_add_credit(h, more_messages > 0 ? (uint32_t)more_messages : 0,
                          more_bytes > 0 ? (uint64_t)more_bytes : 0);
}

/* Attaching again withdraws standing credit, and ends a wait or a pending poll. */
static void select_mode(struct receiver *r)
{
    bool is_standing = r->logs.count == 1 && !has_limited_pool(r);
    if (is_standing == r->has_standing_credit)
        return;
    struct receiver_holder *h = r->holders[0];
    if (r->has_standing_credit || h->room > 0 || log_request_is_pending(&h->poll))
        holder_reattach(h);
    r->has_standing_credit = is_standing;
}

static size_t count_buffered(const struct receiver *r)
{
    size_t count = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        count += r->holders[i]->buffered.size;
    return count;
}

static size_t count_polled(const struct receiver *r)
{
    size_t count = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        count += r->holders[i]->polled_messages;
    return count;
}

/* Takes back what the leaders could lease beyond the client's credit. */
static void withdraw_excess(struct receiver *r)
{
    bool has_returned = true;
    for (uint32_t i = 0; i < r->logs.count; i++)
        has_returned &= r->holders[i]->is_idle && r->holders[i]->buffered.size == 0;
    r->is_rewinding &= !has_returned;
    for (uint32_t i = 0; i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[i];
        size_t allowed = r->source.drained != NULL ? 0 : room(credit_of(r), h->buffered.size);
        bool awaits_return =
            (r->is_rewinding || (r->source.credit == 0 && h->buffered.size > 0)) && !h->is_idle;
        if (holder_is_attached(h) && !log_request_is_pending(&h->poll) &&
            (h->credit_messages > (int64_t)allowed || awaits_return))
            holder_withdraw_credit(h);
    }
}

bool credit_is_drained(const struct receiver *r)
{
    if (r->is_rewinding)
        return false;
    if (!credit_allows_delivery(r) || last_attempt_awaits_client(r))
        return true;
    bool is_empty = true;
    for (uint32_t i = 0; i < r->logs.count; i++) {
        if (log_request_is_pending(&r->holders[i]->poll))
            return false;
        is_empty &= r->holders[i]->is_drained && r->holders[i]->buffered.size == 0;
    }
    return is_empty;
}

/* Asks for at most `limit` messages now, which would be `later_limit` without the pending polls. Returns the
 * number that it polled for. */
static size_t ask(struct receiver *r, size_t limit, size_t later_limit)
{
    if (!r->options.is_consumer || !r->is_opened || r->goal != HOLDER_STAY)
        return 0;
    select_mode(r);
    size_t bytes = credit_window_bytes(r);
    for (uint32_t i = 0; i < r->logs.count; i++)
        bytes = room(bytes, r->holders[i]->buffered_bytes);
    const bool is_paused =
        r->source.is_paused || env_timer_running(&r->quota_delay) || last_attempt_is_pending(r);
    const size_t wanted = room(min_size(room(prefetch_of(r), r->unsettled), credit_of(r)), count_buffered(r));
    const size_t messages = min_size(room(wanted, count_polled(r)), limit);
    if (r->has_standing_credit && r->source.drained == NULL) {
        if (!is_paused)
            top_up(r->holders[0], messages, bytes);
        return 0;
    }
    const bool may_claim = !is_paused && bytes > 0;
    const size_t waiting = may_claim && r->source.drained == NULL ? min_size(wanted, later_limit) : 0;
    const size_t asked = may_claim ? claims_send(r, messages, bytes / r->logs.count + 1, waiting) : 0;
    claims_wait(r, waiting);
    return asked;
}

/* Returns the pool's room for the member if `released` of the reserved messages do not arrive. */
static size_t pool_room_for(const struct receiver *r, size_t released)
{
    size_t unused = room(r->pool->limit + released, r->pool->unsettled + r->pool->reserved);
    if (r->pool_share.account != NULL)
        unused = min_size(unused, (size_t)fair_hold_room(&r->pool_share) + released);
    if (unused > r->pool->spare)
        return unused - r->pool->spare;
    return r->unsettled + r->pool_reserved == 0 ? min_size(unused, 1) : 0;
}

/* Offers the pool's room to its members in turn. Otherwise the member that settles a message would always
 * take the room that this frees. */
static void on_pool_task(struct env_task *task)
{
    struct prefetch_pool *pool = container_of(task, struct prefetch_pool, task);
    struct list served;
    list_init(&served);
    for (struct list *node = list_first(&pool->members), *next; node != &pool->members; node = next) {
        next = node->next;
        struct receiver *r = LIST_ITEM(node, struct receiver, pool_node);
        if (pool->has_more_room && r->pool_reserved > 0)
            receiver_wake(r);
        size_t asked = pool->limit > 0 ? ask(r, pool_room_for(r, 0), pool_room_for(r, pool->polled)) : 0;
        if (asked > 0) {
            set_reserved(r, r->pool_reserved + asked, r->pool_polled + asked);
            list_remove(node);
            list_push(&served, node);
        }
    }
    pool->has_more_room = false;
    while (!list_empty(&served)) {
        struct list *node = list_first(&served);
        list_remove(node);
        list_push(&pool->members, node);
    }
}

void credit_replenish(struct receiver *r)
{
    if (r->options.has_credit && r->goal == HOLDER_STAY)
        withdraw_excess(r);
    if (has_limited_pool(r))
        env_defer(r->pool->env, &r->pool->task, on_pool_task);
    else
        ask(r, PREFETCH_MAX, PREFETCH_MAX);
    set_reserved(r, count_buffered(r) + count_polled(r), count_polled(r));
}
