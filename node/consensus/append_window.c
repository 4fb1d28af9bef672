#include "node/consensus/append_window.h"
#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"

void append_window_init(struct append_window *w, struct env *env, void (*due)(struct append_ticket *ticket))
{
    *w = (struct append_window){.env = env, .due = due};
    list_init(&w->waiting);
}

void append_window_close(struct append_window *w)
{
    ASSERT(list_empty(&w->waiting));
    env_timer_stop(w->env, &w->timer);
}

void append_ticket_init(struct append_ticket *ticket)
{
    ticket->period = UINT64_MAX;
    list_init(&ticket->node);
}

bool append_ticket_is_waiting(const struct append_ticket *ticket)
{
    return !list_empty(&ticket->node);
}

void append_ticket_stop(struct append_ticket *ticket)
{
    list_remove(&ticket->node);
}

static void on_open(struct env_timer *timer)
{
    struct append_window *w = container_of(timer, struct append_window, timer);
    if (!list_empty(&w->waiting))
        env_timer_start(w->env, timer, APPEND_WINDOW_NS, on_open);
    while (!list_empty(&w->waiting)) {
        struct append_ticket *ticket = LIST_ITEM(list_first(&w->waiting), struct append_ticket, node);
        append_ticket_stop(ticket);
        w->due(ticket);
    }
}

static void count_group(struct append_window *w, struct append_ticket *ticket)
{
    uint64_t period = env_now_ns(w->env) / APPEND_WINDOW_PERIOD_NS;
    if (period != w->period) {
        w->previous_groups = period == w->period + 1 ? w->groups : 0;
        w->groups = 0;
        w->period = period;
    }
    w->groups += ticket->period != period;
    ticket->period = period;
}

bool append_window_delays(struct append_window *w, struct append_ticket *ticket, size_t size)
{
    count_group(w, ticket);
    size_t min_groups = env_threshold(w->env, THRESHOLD_APPEND_WINDOW, APPEND_WINDOW_MIN_GROUPS, 1);
    bool may_wait = size <= APPEND_WINDOW_MAX_BYTES && w->previous_groups >= min_groups;
    if (may_wait && env_timer_running(&w->timer)) {
        if (!append_ticket_is_waiting(ticket))
            list_push(&w->waiting, &ticket->node);
        env_threshold_exceeded(w->env, THRESHOLD_APPEND_WINDOW);
        return true;
    }
    if (may_wait)
        env_timer_start(w->env, &w->timer, APPEND_WINDOW_NS, on_open);
    append_ticket_stop(ticket);
    return false;
}
