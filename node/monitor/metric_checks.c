/* Lists the conditions on metrics; see metric_checks.h. */
#include "node/monitor/metric_checks.h"
#include "node/base/metrics_read.h"

enum comparison {
    ABOVE,
    BELOW,
    SHARE_ABOVE, /* The metric exceeds that share of `total`. */
    ROSE_WITHIN, /* The counter has risen within that many seconds. */
};

/* tests/style/test_alert_rules.py checks that the Prometheus rule of each code reads the same metrics. */
static const struct metric_check {
    const char *code, *metric;
    enum comparison comparison;
    double threshold;
    const char *message;
    const char *total;
} checks[] = {
    {"descriptors_low", "flotilla_open_fds", SHARE_ABOVE, 0.8,
     "the node uses more than 80% of its file descriptors", "flotilla_max_fds"},
    {"memory_high", "flotilla_memory_resident_bytes", SHARE_ABOVE, 0.8,
     "the node uses more than 80% of the memory of its machine or container", "flotilla_memory_limit_bytes"},
    {"replica_move_stuck", "flotilla_moves_stuck", ABOVE, 0,
     "partitions cannot finish their move to other nodes", NULL},
    {"compaction_failing", "flotilla_cleaner_failures_total", ROSE_WITHIN, 300,
     "the node cannot compact a partition", NULL},
    {"tombstones_held", "flotilla_cleaner_held_partitions", ABOVE, 0,
     "partitions keep their tombstones, because a replica is down or has not compacted", NULL},
    {"erasure_overdue", "flotilla_erasure_overdue", ABOVE, 0,
     "the node's files may have data that was deleted more than erasure-deadline ago", NULL},
    {"transaction_overdue", "flotilla_transaction_overdue_seconds", ABOVE, 5,
     "the node cannot finish a transaction, which blocks consumers of committed records", NULL},
    {"audit_incomplete", "flotilla_audit_write_errors_total", ROSE_WITHIN, 50,
     "the node cannot write to a destination of its audit log", NULL},
    {"audit_incomplete", "flotilla_audit_events_dropped_total", ROSE_WITHIN, 50,
     "the node omits events from its audit log", NULL},
    {"issuer_unreachable", "flotilla_oauth_keys", BELOW, 1,
     "the node has no key of the OAuth issuer, and rejects all tokens", NULL},
    {"issuer_unreachable", "flotilla_oauth_key_fetch_failures_total", ROSE_WITHIN, 30,
     "the node cannot fetch the keys of the OAuth issuer, and will reject tokens once they change", NULL},
    {"peer_messages_corrupt", "flotilla_raft_messages_corrupt_total", ROSE_WITHIN, 50,
     "the node has received corrupt Raft messages", NULL},
    {"peer_messages_corrupt", "flotilla_rpc_messages_invalid_total", ROSE_WITHIN, 50,
     "the node has received invalid messages from a peer", NULL},
};

_Static_assert(sizeof(checks) / sizeof(checks[0]) == METRIC_CHECKS, "each check has a state");

static bool evaluate(const struct metric_check *check, struct metric_check_state *state,
                     const struct metrics *m, uint64_t now_ms)
{
    double previous = state->value, total;
    if (!metrics_read(m, check->metric, NULL, &state->value))
        return false;

    switch (check->comparison) {
    case ABOVE:
        return state->value > check->threshold;
    case BELOW:
        return state->value < check->threshold;
    case SHARE_ABOVE:
        return metrics_read(m, check->total, "", &total) && total > 0 &&
               state->value > check->threshold * total;
    default:
        if (state->value > previous)
            state->until_ms = now_ms + (uint64_t)check->threshold * 1000;
        return now_ms < state->until_ms;
    }
}

void metric_checks_sample(struct metric_checks *c, const struct metrics *m, uint64_t now_ms)
{
    for (size_t i = 0; i < METRIC_CHECKS; i++)
        c->states[i].holds = evaluate(&checks[i], &c->states[i], m, now_ms);
}

void metric_checks_each(const struct metric_checks *c,
                        void (*each)(void *data, const char *code, const char *message), void *data)
{
    for (size_t i = 0; i < METRIC_CHECKS; i++)
        if (c->states[i].holds)
            each(data, checks[i].code, checks[i].message);
}
