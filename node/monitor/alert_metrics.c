/* Counts the alerts that fire; see alert_metrics.h. */
#include "node/monitor/alert_metrics.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PAIR_CODES_MAX = 2 };

/* Each rule of docs/alerts.yml has built-in alerts for the same fault, or a reason why it has none. Any other
 * built-in alert gets a gauge, on which the rules FlotillaBuiltInError and FlotillaBuiltInWarning fire.
 * tests/style/test_alert_rules.py checks the file against this table. */
static const struct {
    const char *prometheus_rule;
    const char *codes[PAIR_CODES_MAX];
    const char *reason;
} pairs[] = {
    {"FlotillaNodeDown", .codes = {"node_down"}},
    {"FlotillaNodesMissing", .codes = {"node_down"}},
    {"FlotillaCoresMissing", .codes = {"core_unresponsive"}},
    {"FlotillaLinkRelayed", .codes = {"link_relayed"}},
    {"FlotillaNoController", .codes = {"no_controller", "no_majority"}},
    {"FlotillaPartitionsLeaderless", .codes = {"leaderless"}},
    {"FlotillaUnderReplicated", .codes = {"under_replicated"}},
    {"FlotillaMoveStuck", .codes = {"replica_move_stuck"}},
    {"FlotillaReplicaFailed", .codes = {"replica_stopped", "disk_failed"}},
    {"FlotillaSyncFailed", .codes = {"disk_failed"}},
    {"FlotillaDiskFull", .codes = {"disk_full"}},
    {"FlotillaDiskLow", .codes = {"disk_low"}},
    {"FlotillaDiskSlowerThanPeers", .codes = {"disk_slow"}},
    {"FlotillaCompactionFailing", .codes = {"compaction_failing"}},
    {"FlotillaTombstonesHeld", .codes = {"tombstones_held"}},
    {"FlotillaErasureOverdue", .codes = {"erasure_overdue"}},
    {"FlotillaClockSkewed", .codes = {"clock_skewed"}},
    {"FlotillaLimitNear", .codes = {"limit_near"}},
    {"FlotillaConnectionsRejected", .codes = {"limit_near"}},
    {"FlotillaDescriptorsLow", .codes = {"descriptors_low"}},
    {"FlotillaMemoryHigh", .codes = {"memory_high"}},
    {"FlotillaTransactionStuck", .codes = {"transaction_overdue"}},
    {"FlotillaConsumerLag", .codes = {"group_backlog"}},
    {"FlotillaConsumerStalled", .codes = {"group_stalled"}},
    {"FlotillaQueueBacklog", .codes = {"queue_backlog"}},
    {"FlotillaQueueOldMessage", .codes = {"queue_old_message"}},
    {"FlotillaQueueDeadLetters", .codes = {"dead_letters"}},
    {"FlotillaQueueStuckMoving", .codes = {"move_blocked"}},
    {"FlotillaQueueBreakerTripped", .codes = {"breaker_tripped"}},
    {"FlotillaQueueStateFull", .codes = {"queue_state_full"}},
    {"FlotillaQueueMessagesLost", .codes = {"messages_lost"}},
    {"FlotillaDataLoss", .codes = {"data_loss"}},
    {"FlotillaCorruption", .codes = {"corruption"}},
    {"FlotillaCorruptMessages", .codes = {"peer_messages_corrupt"}},
    {"FlotillaAuditIncomplete", .codes = {"audit_incomplete"}},
    {"FlotillaIssuerUnreachable", .codes = {"issuer_unreachable"}},
    {"FlotillaBackupBehind", .codes = {"backup_behind"}},
    {"FlotillaBackupClaimed", .codes = {"backup_claimed"}},
    {"FlotillaBackupConflict", .codes = {"backup_conflict"}},
    {"FlotillaBackupDamaged", .codes = {"backup_damaged", "backup_history_damaged"}},
    {"FlotillaHistoryKept", .codes = {"history_kept"}},
    {"FlotillaRemoteStorageFailing", .codes = {"remote_storage_failing"}},
    {"FlotillaRemoteObjectDamaged", .codes = {"remote_object_damaged"}},
    {"FlotillaWaitingForArchive", .codes = {"waiting_for_archive"}},
    {"FlotillaRestoreStuck", .codes = {"restore_stuck"}},
    {"FlotillaCertificateExpiring", .codes = {"certificate_expiring"}},
    {"FlotillaCertificateExpiryImminent", .codes = {"certificate_expiry_imminent", "certificate_expired"}},
    {"FlotillaCertificateReloadFailing", .codes = {"certificate_reload_failing"}},
    /* It fires only after the date, because no metric has the lifetime of a list. */
    {"FlotillaRevocationListStale", .codes = {"revocation_list_due"}},

    {"FlotillaClusterDown", .reason = "No node runs that could report it."},
    {"FlotillaRestarted", .reason = "A node cannot know whether its restart was planned."},
    {"FlotillaInsecure", .reason = "A node cannot know whether the operator meant the setting."},
    {"FlotillaSlowDisk",
     .reason = "A node cannot know the normal latency of its disk, so disk_slow compares the nodes."},
    {"FlotillaTransactionOpenTooLong", .reason = "A node cannot know how long transactions should take."},
    {"FlotillaQueueStuckInFlight", .reason = "A node cannot know how long a job should take."},
    {"FlotillaQueueManyDelayed", .reason = "A node cannot know how many delayed messages are intended."},
    {"FlotillaProtocolErrors", .reason = "A node cannot tell a broken client from a port scan."},
    {"FlotillaLoginsFailing", .reason = "A node cannot tell a broken client from a stranger's attempts."},
    {"FlotillaAccessDenied", .reason = "A node cannot know whether a denial is intended."},
};

struct alert_gauge {
    unsigned firing;
    bool is_registered;
    struct metric metric;
};

struct alert_metrics {
    struct alert_gauge by_severity[2]; /* Indexed by is_error. */
    struct alert_gauge by_rule[];      /* Indexed like alert_rules. */
};

static bool has_prometheus_rule(const char *code)
{
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++)
        for (size_t k = 0; k < PAIR_CODES_MAX && pairs[i].codes[k] != NULL; k++)
            if (strcmp(pairs[i].codes[k], code) == 0)
                return true;
    return false;
}

static double read_firing(void *data)
{
    return ((const struct alert_gauge *)data)->firing;
}

struct alert_metrics *alert_metrics_create(struct metrics *registry)
{
    static const char *const severities[] = {"severity=\"warning\"", "severity=\"error\""};
    size_t count;
    const struct alert_rule *rules = alert_rules(&count);
    struct alert_metrics *m = memory_zalloc(sizeof(*m) + count * sizeof(m->by_rule[0]));
    for (int is_error = 0; is_error < 2; is_error++)
        metrics_add_gauge(registry, &m->by_severity[is_error].metric, "flotilla_alerts_firing",
                          "Built-in alerts of the whole cluster that fire, by severity.",
                          severities[is_error], read_firing, &m->by_severity[is_error]);

    for (size_t i = 0; i < count; i++) {
        char labels[96];
        if (has_prometheus_rule(rules[i].code))
            continue;
        snprintf(labels, sizeof(labels), "code=\"%s\",%s", rules[i].code, severities[rules[i].is_error]);
        metrics_add_gauge(
            registry, &m->by_rule[i].metric, "flotilla_alerts_without_rule",
            "Built-in alerts of the whole cluster that fire and have no Prometheus rule of their own.",
            labels, read_firing, &m->by_rule[i]);
        m->by_rule[i].is_registered = true;
    }
    return m;
}

void alert_metrics_destroy(struct alert_metrics *m)
{
    size_t count;
    (void)alert_rules(&count);
    for (size_t i = 0; i < count; i++)
        if (m->by_rule[i].is_registered)
            metrics_remove(&m->by_rule[i].metric);
    metrics_remove(&m->by_severity[false].metric);
    metrics_remove(&m->by_severity[true].metric);
    free(m);
}

void alert_metrics_count(struct alert_metrics *m, const struct alert_rule *rule, bool fires)
{
    size_t count;
    struct alert_gauge *gauges[] = {&m->by_severity[rule->is_error], &m->by_rule[rule - alert_rules(&count)]};
    for (size_t i = 0; i < 2; i++)
        gauges[i]->firing = fires ? gauges[i]->firing + 1 : gauges[i]->firing - 1;
}
