#include "node/queue/leader/periods.h"
#include "node/env/sabotage.h"
#include "proto/queue/policy.h"
#include "proto/util/units.h"

static int64_t ttl_of(const struct period *p)
{
    return p->ttl_code != 0 ? p->ttl_code - 1 : INT64_MAX;
}

static int64_t parse_ttl(const char *text)
{
    int64_t ttl_ms;
    return text != NULL && units_parse_duration(text, &ttl_ms) ? ttl_ms : INT64_MAX;
}

/* Returns the policies' `ttl`, or INT64_MAX, and leaves the queue's own one in its settings. */
static int64_t split_ttl(struct served_queue *q, const struct queue_meta *meta)
{
    const int64_t ttl_ms = min_i64(parse_ttl(policy_value(meta->policy, "ttl")),
                                   parse_ttl(policy_value(meta->operator_policy, "ttl")));
    /* An effective value above the policies' one means that theirs is in conflict. */
    if (ttl_ms == INT64_MAX || meta->settings.ttl_ms == QUEUE_NO_LIMIT || meta->settings.ttl_ms > ttl_ms ||
        env_sabotaged(q->leader->log->env, SABOTAGE_POLICY_TTL_TAKES_BACKLOG))
        return INT64_MAX;
    const int64_t own_ms = parse_ttl(queue_setting_value(meta->set, meta->set_count, "ttl"));
    q->settings.ttl_ms = own_ms != INT64_MAX ? own_ms : QUEUE_NO_LIMIT;
    return ttl_ms;
}

void periods_check_settings(struct served_queue *q)
{
    if (q->leader->has_current_settings)
        q->outdated_from = leader_log_end(q->leader);
}

/* A leader can learn of a change late. A message that has arrived meanwhile gets the longer `ttl`. */
void periods_configure(struct served_queue *q, const struct queue_meta *meta)
{
    const struct queue_state *s = q->state;
    const int64_t ttl_ms = split_ttl(q, meta), end = leader_log_end(q->leader);
    const int64_t last_ms = s->period_count > 0 ? ttl_of(&s->periods[s->period_count - 1]) : INT64_MAX;
    struct period period = {ttl_ms > last_ms ? min_i64(q->outdated_from, end) : end, q->leader->now_ms,
                            ttl_ms != INT64_MAX ? ttl_ms + 1 : 0};
    if ((s->flags & QUEUE_HAS_PERIODS) == 0)
        period.first = period.since_ms = 0;
    if (ttl_ms != last_ms)
        PLAN(q, OPERATION_PERIOD, .period = period);
    served_queue_set_flag(q, QUEUE_HAS_PERIODS, true);
    periods_check_settings(q);
}

int64_t periods_ttl_ms(const struct served_queue *q, const struct head *head)
{
    for (unsigned i = q->state->period_count; i-- > 0;) {
        const struct period *p = &q->state->periods[i];
        if (head->is_late ? head->since_ms >= p->since_ms : head->offset >= p->first)
            return ttl_of(p);
    }
    return INT64_MAX;
}

bool periods_may_expire(const struct served_queue *q)
{
    const struct queue_state *s = q->state;
    if (s->period_count == 0)
        return false;
    const struct period *last = &s->periods[s->period_count - 1];
    return last->ttl_code != 0 || queue_state_next_unsettled(s, 0) < last->first;
}
