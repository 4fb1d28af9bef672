/* The metrics of a node's transaction coordinators. */
#include "node/transaction/internal.h"

#include "node/base/assert.h"

struct summary {
    size_t ids, open;
    double oldest_s;  /* The longest time for which an ongoing transaction has been open. */
    double overdue_s; /* The longest time since a timeout or a decision that has not taken effect. */
};

static void summarize_id(struct summary *s, const struct active_id *a, uint64_t now_ns)
{
    double overdue_s = 0;
    if (a->current.state == TRANSACTION_ONGOING) {
        int64_t remaining_ms = active_id_remaining_ms(a);
        double open_s = (double)(a->current.timeout_ms - remaining_ms) / 1e3;
        s->oldest_s = open_s > s->oldest_s ? open_s : s->oldest_s;
        s->open++;
        overdue_s = (double)-remaining_ms / 1e3;
    } else if (transaction_is_ending(&a->current)) {
        overdue_s = (double)(now_ns - a->since_ns) / 1e9;
    }
    s->overdue_s = overdue_s > s->overdue_s ? overdue_s : s->overdue_s;
}

static struct summary summarize(const struct transaction_runtime *runtime)
{
    struct summary s = {0};
    LIST_FOR_EACH (node, &runtime->coordinators) {
        const struct transaction_coordinator *c = LIST_ITEM(node, struct transaction_coordinator, node);
        s.ids += c->replica->table.usage.ids;
        for (const struct active_id *a = c->active; a != NULL; a = a->hh.next)
            summarize_id(&s, a, env_now_ns(runtime->options.env));
    }
    return s;
}

static double read_ids(void *data)
{
    return (double)summarize(data).ids;
}

static double read_open(void *data)
{
    return (double)summarize(data).open;
}

static double read_oldest(void *data)
{
    return summarize(data).oldest_s;
}

static double read_overdue(void *data)
{
    return summarize(data).overdue_s;
}

static double read_pending_markers(void *data)
{
    return (double)((const struct transaction_runtime *)data)->markers.pending;
}

void transaction_metrics_add(struct transaction_runtime *runtime)
{
    static const char *const causes[TRANSACTION_OUTCOMES] = {
        [OUTCOME_ABORTED_BY_PRODUCER] = "cause=\"producer\"",
        [OUTCOME_ABORTED_BY_INIT] = "cause=\"fenced\"",
        [OUTCOME_ABORTED_BY_TIMEOUT] = "cause=\"timeout\"",
        [OUTCOME_ABORTED_BY_OPERATOR] = "cause=\"operator\"",
    };
    struct metrics *m = runtime->options.metrics;
    struct transaction_stats *s = &runtime->stats;
    struct metric *next = s->metrics;
    metrics_add_counter(m, next++, "flotilla_transactions_committed_total",
                        "Transactions that this node committed as coordinator.", "",
                        &s->outcomes[OUTCOME_COMMITTED]);
    for (unsigned i = OUTCOME_ABORTED_BY_PRODUCER; i < TRANSACTION_OUTCOMES; i++)
        metrics_add_counter(m, next++, "flotilla_transactions_aborted_total",
                            "Transactions that this node aborted as coordinator.", causes[i],
                            &s->outcomes[i]);
    metrics_add_counter(m, next++, "flotilla_transactional_ids_expired_total",
                        "Idle transactional ids that were deleted.", "", &s->expired_ids);
    metrics_add_counter(m, next++, "flotilla_transaction_markers_resent_total",
                        "Markers that were sent again after an error or a leader change.", "",
                        &runtime->markers.resent);
    metrics_add_gauge(m, next++, "flotilla_transactional_ids",
                      "Transactional ids that this node coordinates.", "", read_ids, runtime);
    metrics_add_gauge(m, next++, "flotilla_transactions_open",
                      "Undecided transactions that this node coordinates.", "", read_open, runtime);
    metrics_add_gauge(m, next++, "flotilla_transaction_oldest_open_seconds",
                      "Age of the oldest undecided transaction that this node coordinates.", "", read_oldest,
                      runtime);
    metrics_add_gauge(
        m, next++, "flotilla_transaction_overdue_seconds",
        "Longest time for which a transaction has been unfinished after its decision or timeout.", "",
        read_overdue, runtime);
    metrics_add_gauge(m, next++, "flotilla_transaction_markers_pending",
                      "Markers of decided transactions that are not committed yet.", "", read_pending_markers,
                      runtime);
    metrics_add_histogram(m, next++, "flotilla_transaction_duration_seconds",
                          "Time from the start of a transaction to its decision.", "", &s->open_ns);
    metrics_add_histogram(m, next++, "flotilla_transaction_markers_seconds",
                          "Time from the decision of a transaction to its last marker.", "", &s->markers_ns);
    ASSERT(next == s->metrics + TRANSACTION_METRICS);
}

void transaction_metrics_remove(struct transaction_runtime *runtime)
{
    for (unsigned i = 0; i < TRANSACTION_METRICS; i++)
        metrics_remove(&runtime->stats.metrics[i]);
}
