/* Implements the turns of pace.h. */
#include "node/env/env_ops.h"
#include "node/env/pace.h"
#include "proto/util/memory.h"
#include <sys/param.h>

/* A turn starts small, and doubles for as long as the activity uses it up. */
enum { QUANTUM_MIN = 20 * 1000, QUANTUM_MAX = 1000 * 1000, TURN_COST = 2000 };

static uint64_t iteration_cost(const struct env *env)
{
    return env_threshold(env, THRESHOLD_LOOP_WORK, PACE_ITERATION_COST, 1000);
}

static struct pacer *pacer_now(struct env *env)
{
    struct pacer *p = &env->pacer;
    if (p->iteration_ns != env_now_ns(env)) {
        p->iteration_ns = env_now_ns(env);
        p->used = 0;
    }
    return p;
}

void pace_charge(struct env *env, uint64_t cost)
{
    struct pacer *p = pacer_now(env);
    p->used += cost;
    p->peak = MAX(p->peak, p->used);
    if (p->current != NULL)
        turn_queue_advance(&p->waiting, p->current_owner, cost);
}

bool pace_is_used_up(struct env *env)
{
    return pacer_now(env)->used >= iteration_cost(env);
}

/* A request passes through dozens of iterations on its nodes, and waits for the turns in each. They therefore
 * get only as much time as the loop has needed for everything else. */
static uint64_t turns_cost(const struct pacer *p)
{
    const uint64_t limit = iteration_cost(p->env), other_ns = env_clock_ns(p->env) - p->turns_ended_ns;
    return MIN(MAX(other_ns, limit / 8), limit);
}

static void on_timer(struct env_timer *timer)
{
    struct pacer *p = container_of(timer, struct pacer, timer);
    pacer_now(p->env)->used = iteration_cost(p->env) - turns_cost(p);
    while (p->used < iteration_cost(p->env) && p->waiting.size > 0) {
        struct pace *pace = container_of(turn_queue_pop(&p->waiting), struct pace, turn);
        pace->credit = pace->turn.cost;
        p->current = pace;
        p->current_owner = pace->turn.owner;
        pace_charge(p->env, TURN_COST);
        pace->cb(pace); /* This may free the activity. */
        p->current = NULL;
    }
    p->turns_ended_ns = env_clock_ns(p->env);
    if (p->waiting.size > 0)
        env_timer_start(p->env, timer, 0, on_timer);
}

static void await_turn(struct env *env, struct pace *pace, uint64_t cost)
{
    struct pacer *p = &env->pacer;
    bool continues = p->current == pace;
    uint64_t now = turn_queue_clock(&p->waiting, pace->owner);
    /* Activities that did not use their turns have left the virtual time behind, so the lead is limited. */
    uint64_t start = MAX(now, MIN(pace->turn.slot.deadline_ns, now + pace->turn.cost));
    /* An activity may repeat cheap steps before the one that was denied, so its next turn covers both. */
    uint64_t quantum = continues ? cost + MIN(2 * pace->turn.cost, QUANTUM_MAX) : MAX(cost, QUANTUM_MIN);
    pace->credit = 0;
    turn_queue_push(&p->waiting, &pace->turn, pace->owner, start + quantum, quantum);
    p->env = env;
    env_threshold_exceeded(env, THRESHOLD_LOOP_WORK);
    if (!env_timer_running(&p->timer))
        env_timer_start(env, &p->timer, 0, on_timer);
}

bool pace_spend(struct env *env, struct pace *pace, uint64_t cost, void (*cb)(struct pace *pace))
{
    struct pacer *p = pacer_now(env);
    if (pace_is_waiting(pace))
        return false;
    /* Credit outlasts its turn, because the work may need input that has been evicted meanwhile, or
     * may run in a task that the turn has deferred. The cost of the turn itself must not deny that task. */
    const uint64_t credit_limit = 2 * iteration_cost(env) + TURN_COST;
    bool has_credit = cost <= pace->credit && (p->current == pace || p->used < credit_limit);
    bool is_free = p->waiting.size == 0 && p->used < iteration_cost(env);
    if (!has_credit && !is_free && !env_sabotaged(env, SABOTAGE_WORK_UNLIMITED)) {
        pace->cb = cb;
        await_turn(env, pace, cost);
        return false;
    }
    pace->credit -= MIN(cost, pace->credit);
    pace_charge(env, cost);
    return true;
}

void pace_stop(struct env *env, struct pace *pace)
{
    struct pacer *p = &env->pacer;
    turn_queue_remove(&p->waiting, &pace->turn);
    if (p->waiting.size == 0)
        env_timer_stop(env, &p->timer);
}

uint64_t pace_peak_cost(const struct env *env)
{
    return env->pacer.peak;
}
