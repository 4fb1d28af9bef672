/* Defines the rules of the alerts; see alert.h. */
#include "node/monitor/alert.h"
#include "node/base/metrics.h"
#include "node/cluster/common/problems.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { WARNING, ERROR };
enum { ADVICE_SIZE = 4096 }; /* Exceeds every advice, even with the longest names in its commands. */

#define DISK_RUNBOOK      "how-to/troubleshoot.md#the-disk-is-full"
#define RENEWAL_RUNBOOK   "how-to/certificates.md#renew-a-certificate"
#define RETENTION_RUNBOOK "reference/alerts.md#retention-overtakes-a-reader"
#define UPGRADE_RUNBOOK   "how-to/upgrade.md#upgrade-the-cluster"

/* The words NODE, QUEUE and GROUP in a command stand for the subject of the alert; see set_advice. */
static const struct alert_rule rules[] = {
    {"node_down", ALERT_ON_NODE, ERROR, 400, 400, "how-to/repair-corruption.md#restart-a-failed-node",
     "Start the node, or repair the network to its peer port. Stop no other node meanwhile. If it is gone "
     "for good, run `flotilla cluster remove NODE`."},
    {"leaderless", ALERT_ON_CLUSTER, ERROR, 3000, 400,
     "reference/alerts.md#partitions-lack-a-leader-or-replicas",
     "Start the missing nodes. A partition needs a majority of its replicas."},
    {"under_replicated", ALERT_ON_CLUSTER, WARNING, 5000, 1400,
     "reference/alerts.md#partitions-lack-a-leader-or-replicas",
     "Start the missing nodes, or wait until they have caught up. Stop no other node meanwhile."},
    {"replica_missing", ALERT_ON_CLUSTER, WARNING, 30000, 5000, "how-to/nodes.md#remove-a-dead-node",
     "Add a node, or lower the replication factor. `flotilla cluster moves` shows the progress."},
    {"majority_lost", ALERT_ON_CLUSTER, ERROR, 3000, 5000, "how-to/lost-majority.md",
     "Run `flotilla cluster recover`, which first shows the records that survive."},
    {"corruption", ALERT_ON_NODE, WARNING, 0, 10000, "how-to/repair-corruption.md#a-corrupt-replica",
     "Check the node's disk and memory (smartctl, dmesg), and replace the disk if this recurs. The node's "
     "log names every case."},
    {"disk_filling", ALERT_ON_NODE, WARNING, 0, 600000, DISK_RUNBOOK,
     "Enlarge the disk before it is full, or " SPACE_ADVICE},
    {"limit_near", ALERT_ON_LIMIT, WARNING, 0, 10000, "reference/limits.md",
     "Apply the remedy that the alert names. `flotilla cluster limits` shows the usage."},
    {"share_reached", ALERT_ON_LIMIT, WARNING, 0, 10000, "reference/shares.md",
     "Repair, deny or delete the user, or apply the limit's remedy. `flotilla cluster limits` lists the "
     "users."},
    {"dead_letters", ALERT_ON_QUEUE, WARNING, 0, 10000, "reference/alerts.md#dead-letters-arrive",
     "Read the errors with `flotilla queue dead list QUEUE`, fix the cause, and run `flotilla queue dead "
     "redrive QUEUE --all`."},
    {"move_blocked", ALERT_ON_QUEUE, WARNING, 0, 10000, "reference/alerts.md#a-move-is-blocked",
     "Remove the cause that the alert names. The messages stay in their queue, and then move by themselves."},
    {"transaction_stuck", ALERT_ON_QUEUE, WARNING, 0, 10000, "reference/alerts.md#a-transaction-is-stuck",
     "Find the client with `flotilla queue consumers QUEUE`. Make it commit more often, or raise the limit."},
    {"messages_dropped", ALERT_ON_QUEUE, WARNING, 0, 10000, "reference/alerts.md#messages-are-dropped",
     "Keep further messages with `flotilla queue alter QUEUE --dead-letter queue`, or bind a queue to its "
     "dead-letter exchange."},
    {"messages_unroutable", ALERT_ON_NODE, WARNING, 0, 10000, "reference/alerts.md#messages-are-dropped",
     "Add the missing binding or an alternate exchange, or publish with the flag mandatory."},
    {"messages_withheld", ALERT_ON_NODE, WARNING, 0, 10000,
     "reference/permissions.md#definitions-that-deliver-messages",
     "Find the route in the node's log. Delete it, or define it again as a user who may read its source."},
    {"route_stopped", ALERT_ON_ROUTE, WARNING, 0, 5000, "reference/alerts.md#a-route-is-stopped",
     "Find its owner with `flotilla route list --stopped`. Adopt a webhook or a subscription, restore the "
     "right, or delete the route."},
    {"storage_quota_reached", ALERT_ON_NODE, WARNING, 0, 10000, "how-to/quotas.md#limit-disk-space",
     "Consume or delete the user's messages, or raise the limit, which `flotilla quota list` shows."},
    {"policy_conflict", ALERT_ON_QUEUE, WARNING, 0, 10000, "how-to/policies.md#conflicts",
     "Change the policy or its pattern, or give the queue its own value of that setting."},
    {"queue_backlog", ALERT_ON_QUEUE, WARNING, 0, 20000, "reference/alerts.md#a-backlog-grows",
     "Start or add consumers. If `flotilla queue describe QUEUE` shows a pause, run `flotilla queue resume "
     "QUEUE`. Delete the queue if it is abandoned."},
    {"queue_old_message", ALERT_ON_QUEUE, WARNING, 30000, 20000, "reference/alerts.md#a-message-is-old",
     "If `flotilla queue describe QUEUE` shows a pause, run `flotilla queue resume QUEUE`. Otherwise start "
     "or add consumers, or restart the one that hangs, which `flotilla queue consumers QUEUE` shows."},
    {"group_backlog", ALERT_ON_GROUP, WARNING, 0, 20000, "reference/alerts.md#a-backlog-grows",
     "Start or add consumers before retention deletes unread records, or run `flotilla group delete GROUP` "
     "if the group is abandoned."},
    {"group_stalled", ALERT_ON_GROUP, WARNING, 0, 20000, "reference/alerts.md#a-group-commits-nothing",
     "Find the consumer with `flotilla group describe GROUP`, and read its log or restart it. If the alert "
     "names a producer, find its id with `flotilla transaction list`, and abort that transaction."},
    {"group_near_retention", ALERT_ON_GROUP, WARNING, 0, 10000, RETENTION_RUNBOOK,
     "Start or add consumers, or raise the retention of the topics that `flotilla group describe GROUP` "
     "shows. "
     "If the group is abandoned, run `flotilla group delete GROUP`."},
    {"group_overtaken", ALERT_ON_GROUP, ERROR, 0, 10000, RETENTION_RUNBOOK,
     "Find the partitions with `flotilla group describe GROUP`. Start or add consumers, and raise the "
     "topic's "
     "retention. If the group is abandoned, run `flotilla group delete GROUP`."},
    {"queue_near_retention", ALERT_ON_QUEUE, WARNING, 0, 10000, RETENTION_RUNBOOK,
     "Start or add consumers, or raise the retention of the topic that `flotilla queue describe QUEUE` "
     "shows. "
     "Delete the queue if it is abandoned."},
    {"breaker_tripped", ALERT_ON_QUEUE, ERROR, 0, 5000, "how-to/work-queue.md#retries-and-dead-letters",
     "Read the errors with `flotilla queue dead list QUEUE`, fix the consumers, and run `flotilla queue "
     "resume QUEUE`."},
    {"queue_state_full", ALERT_ON_QUEUE, WARNING, 30000, 10000, "how-to/operate-queues.md#open-messages",
     "Find the consumers that fail or hang with `flotilla queue consumers QUEUE`, and repair or restart "
     "them."},
    {"messages_lost", ALERT_ON_QUEUE, ERROR, 0, 10000, "reference/alerts.md#messages-are-dropped",
     "The node's log names the cause. If it is retention, run `flotilla queue alter QUEUE --hold true`, and "
     "raise the topic's retention.bytes or add consumers."},

    /* The conditions of metric_checks.h. */
    {"descriptors_low", ALERT_ON_NODE, WARNING, 10000, 10000, "reference/sizing.md",
     "Raise the limit of open files (LimitNOFILE or ulimit -n) and restart the node, or stop the clients "
     "that leak connections."},
    {"memory_high", ALERT_ON_NODE, WARNING, 60000, 30000, "reference/sizing.md",
     "Add memory, or lower memory-bytes and restart the node, before the kernel kills it."},
    {"replica_move_stuck", ALERT_ON_CLUSTER, WARNING, 60000, 10000,
     "how-to/balance.md#a-move-does-not-finish", "Remove the cause that `flotilla cluster moves` shows."},
    {"compaction_failing", ALERT_ON_NODE, WARNING, 0, 10000, DISK_RUNBOOK,
     "Find the cause in the node's log, and free space on its disk. Until then, the partition grows."},
    {"tombstones_held", ALERT_ON_NODE, WARNING, 3600000, 10000, "how-to/nodes.md#remove-a-dead-node",
     "Start or remove the node that `flotilla cluster status` names, or repair its compaction."},
    {"erasure_overdue", ALERT_ON_NODE, WARNING, 0, 10000, "reference/alerts.md#an-erasure-is-overdue",
     "Remove the obstacle that the node's log names after \"the erasure of deleted data is overdue\"."},
    {"transaction_overdue", ALERT_ON_NODE, ERROR, 60000, 10000,
     "reference/alerts.md#partitions-lack-a-leader-or-replicas",
     "Repair the partitions that lack a leader or disk space, which `flotilla cluster status` shows."},
    {"audit_incomplete", ALERT_ON_NODE, WARNING, 0, 10000, "reference/audit-log.md#missing-events",
     "Check the space and the permissions of audit-log-file, the syslog daemon and the topic __audit, or "
     "stop the client that the log's dropped events name."},
    {"issuer_unreachable", ALERT_ON_NODE, WARNING, 40000, 5000, "reference/authentication.md#methods",
     "Repair the issuer or the network to it. The node's log has the cause, and the node retries every 10 "
     "s."},
    {"peer_messages_corrupt", ALERT_ON_NODE, ERROR, 0, 10000, "how-to/troubleshoot.md#report-a-bug",
     "Check the memory and the network cards of the nodes, and that only nodes can reach the peer port."},

    /* The problems of cluster/common/problems.h, which has their advice. The first four are normal for a
     * short time.
     */
    {"starting", ALERT_ON_NODE, WARNING, 30000, 1400, "reference/alerts.md#problem-codes", NULL},
    {"joining", ALERT_ON_NODE, WARNING, 30000, 1400, "how-to/nodes.md#add-a-node", NULL},
    {"catching_up", ALERT_ON_NODE, WARNING, 30000, 1400, "how-to/repair-corruption.md#restart-a-failed-node",
     NULL},
    {"out_of_sync", ALERT_ON_NODE, WARNING, 30000, 10000, "how-to/troubleshoot.md#a-slow-disk", NULL},
    {"awaiting_bootstrap", ALERT_ON_NODE, ERROR, 10000, 400,
     "how-to/troubleshoot.md#a-new-cluster-does-not-form", NULL},
    {"version_too_old", ALERT_ON_NODE, ERROR, 2000, 400, "how-to/upgrade.md#install-the-new-version", NULL},
    {"no_majority", ALERT_ON_NODE, ERROR, 2000, 400, "how-to/lost-majority.md", NULL},
    {"no_controller", ALERT_ON_NODE, ERROR, 5000, 400, "reference/alerts.md#problem-codes", NULL},
    {"core_unresponsive", ALERT_ON_NODE, ERROR, 5000, 1400, "reference/alerts.md#problem-codes", NULL},
    {"disk_failed", ALERT_ON_NODE, ERROR, 0, 10000, "how-to/repair-corruption.md#a-failing-disk", NULL},
    {"replica_stopped", ALERT_ON_NODE, ERROR, 3000, 10000, "how-to/repair-corruption.md", NULL},
    {"replica_contradicted", ALERT_ON_NODE, ERROR, 0, 10000,
     "how-to/lost-majority.md#disks-that-are-lost-or-rolled-back", NULL},
    {"other_cluster", ALERT_ON_NODE, ERROR, 0, 400, "how-to/lost-majority.md#all-nodes-started-empty", NULL},
    {"doubtful_write", ALERT_ON_NODE, ERROR, 5000, 400, "how-to/repair-corruption.md#a-doubtful-last-write",
     NULL},
    {"data_loss", ALERT_ON_CLUSTER, ERROR, 0, 400, "how-to/repair-corruption.md#accept-a-loss", NULL},
    {"disk_full", ALERT_ON_NODE, ERROR, 0, 10000, DISK_RUNBOOK, NULL},
    {"disk_low", ALERT_ON_NODE, WARNING, 0, 30000, DISK_RUNBOOK, NULL},
    {"disk_stalled", ALERT_ON_NODE, ERROR, 3000, 10000, "how-to/troubleshoot.md#a-slow-disk", NULL},
    {"disk_slow", ALERT_ON_NODE, ERROR, 0, 10000, "how-to/troubleshoot.md#a-slow-disk", NULL},
    {"clock_skewed", ALERT_ON_NODE, ERROR, 3000, 10000, "how-to/troubleshoot.md#a-wrong-clock", NULL},
    {"address_conflict", ALERT_ON_NODE, ERROR, 3000, 5000,
     "how-to/networks.md#serve-clients-on-several-networks", NULL},
    {"link_relayed", ALERT_ON_NODE, WARNING, 10000, 5000, "how-to/troubleshoot.md#a-failed-link", NULL},
    {"secrets_unreadable", ALERT_ON_NODE, ERROR, 3000, 5000, "how-to/secrets-key.md#a-lost-or-wrong-key",
     NULL},
    {"secrets_key_missing", ALERT_ON_NODE, WARNING, 3000, 5000, "how-to/secrets-key.md#a-lost-or-wrong-key",
     NULL},
    {"restore_stuck", ALERT_ON_CLUSTER, ERROR, 0, 5000, "how-to/restore.md#a-restore-or-standby-is-stuck",
     NULL},
    {"secrets_unencrypted", ALERT_ON_NODE, WARNING, 30000, 5000, "how-to/secrets-key.md#give-a-cluster-a-key",
     NULL},
    {"certificate_expiring", ALERT_ON_NODE, WARNING, 0, 1400, RENEWAL_RUNBOOK, NULL},
    {"certificate_expiry_imminent", ALERT_ON_NODE, ERROR, 0, 1400, RENEWAL_RUNBOOK, NULL},
    {"certificate_expired", ALERT_ON_NODE, ERROR, 0, 1400, RENEWAL_RUNBOOK, NULL},
    {"revocation_list_due", ALERT_ON_NODE, WARNING, 0, 1400, RENEWAL_RUNBOOK, NULL},
    {"certificate_revoked", ALERT_ON_NODE, ERROR, 0, 1400, "how-to/certificates.md#revoke-a-certificate",
     NULL},
    {"certificate_reload_failing", ALERT_ON_NODE, WARNING, 12000, 1400, RENEWAL_RUNBOOK, NULL},
    {"disks_unencrypted", ALERT_ON_NODE, WARNING, 3000, 5000, "reference/alerts.md#problem-codes", NULL},
    {"superseded", ALERT_ON_NODE, ERROR, 0, 5000, "how-to/standby.md#fail-back", NULL},
    {"waiting_for_archive", ALERT_ON_NODE, ERROR, 0, 5000, "how-to/standby.md#a-cluster-starts", NULL},
    {"unassigned", ALERT_ON_NODE, WARNING, 60000, 1400, "how-to/standby.md#a-cluster-starts", NULL},
    {"demoted", ALERT_ON_NODE, WARNING, 60000, 1400, "how-to/standby.md#switch-over-without-loss", NULL},
    {"restore_unfinished", ALERT_ON_NODE, WARNING, 60000, 1400, "how-to/restore.md#restore-a-cluster", NULL},
    {"backup_behind", ALERT_ON_CLUSTER, ERROR, 3000, 5000, "how-to/back-up.md#the-backup-is-behind", NULL},
    {"backup_conflict", ALERT_ON_CLUSTER, ERROR, 3000, 5000, "how-to/back-up.md#two-clusters-use-one-archive",
     NULL},
    {"backup_claimed", ALERT_ON_CLUSTER, ERROR, 3000, 5000, "how-to/back-up.md#two-clusters-use-one-archive",
     NULL},
    {"backup_damaged", ALERT_ON_CLUSTER, ERROR, 0, 5000, "how-to/back-up.md#an-object-is-damaged", NULL},
    {"backup_history_damaged", ALERT_ON_CLUSTER, WARNING, 0, 5000, "how-to/back-up.md#an-object-is-damaged",
     NULL},
    {"remote_storage_failing", ALERT_ON_NODE, ERROR, 3000, 5000,
     "how-to/remote-storage.md#the-bucket-is-unavailable", NULL},
    {"remote_object_damaged", ALERT_ON_NODE, ERROR, 0, 5000,
     "how-to/remote-storage.md#an-object-of-a-topic-is-damaged", NULL},
    {"definitions_failed", ALERT_ON_NODE, ERROR, 3000, 5000,
     "reference/rabbitmq-definitions.md#at-the-start-of-a-node", NULL},
    {"history_kept", ALERT_ON_NODE, WARNING, 60000, 5000, "how-to/back-up.md#shorten-the-history", NULL},
    {"monitoring_incomplete", ALERT_ON_NODE, WARNING, 3000, 5000, "reference/limits.md", NULL},
    {"cores_limited", ALERT_ON_NODE, WARNING, 3000, 5000, "reference/alerts.md#problem-codes", NULL},
    {"upgrade_incomplete", ALERT_ON_NODE, WARNING, 30000, 5000, UPGRADE_RUNBOOK, NULL},
};

const struct alert_rule *alert_rules(size_t *count)
{
    *count = sizeof(rules) / sizeof(rules[0]);
    return rules;
}

const struct alert_rule *alert_rule_find(const char *code)
{
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (strcmp(rules[i].code, code) == 0)
            return &rules[i];
    return NULL;
}

const char *alert_rule_advice(const struct alert_rule *rule)
{
#define X(name, problem_code, severity, advice)                                                              \
    if (strcmp(rule->code, problem_code) == 0)                                                               \
        return advice;
    PROBLEM_TABLE(X)
#undef X
    return rule->advice;
}

/* Clients choose the names, and JSON can hold only UTF-8. Other text is percent-encoded, as in the metrics.
 */
static void set_text(json_t *object, const char *member, const char *text)
{
    char encoded[3 * ALERT_SUBJECT_SIZE];
    if (json_object_set_new(object, member, json_string(text)) == 0)
        return;
    metrics_encode_label(text, encoded, sizeof(encoded));
    json_object_set_new(object, member, json_string(encoded));
}

/* Clients choose the names, and an operator pastes the command. A name that a shell or the tool would
 * interpret therefore never gets into one. */
static bool is_plain_word(const char *name)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._:/@+-";
    return name[0] != '\0' && name[0] != '-' && name[strspn(name, plain)] == '\0';
}

/* Writes the arguments that select the subject of the alert. Returns the word that they replace in a
 * command, or NULL if there is none. */
static const char *write_arguments(const struct alert *alert, char arguments[ALERT_SUBJECT_SIZE])
{
    const enum alert_scope scope = alert->rule->scope;
    if (scope == ALERT_ON_NODE) {
        snprintf(arguments, ALERT_SUBJECT_SIZE, "%" PRIu32, alert->node_id);
        return "NODE";
    }
    if (!is_plain_word(alert->name))
        return NULL;

    if (scope == ALERT_ON_GROUP) {
        snprintf(arguments, ALERT_SUBJECT_SIZE, "%s", alert->name);
        return "GROUP";
    }
    if (scope != ALERT_ON_QUEUE || !is_plain_word(alert->vhost))
        return NULL;

    /* The operator's context may select another virtual host than the default one. */
    snprintf(arguments, ALERT_SUBJECT_SIZE, "%s --vhost %s", alert->name, alert->vhost);
    return "QUEUE";
}

/* Returns true for the name readers:NODE:TOPIC, under which stream_readers_each_position reports a lag. */
static bool is_about_readers(const struct alert *alert)
{
    static const char prefix[] = "readers:";
    return alert->rule->scope == ALERT_ON_GROUP && strncmp(alert->name, prefix, strlen(prefix)) == 0 &&
           isdigit((unsigned char)alert->name[strlen(prefix)]);
}

static const char *advice_of(const struct alert *alert)
{
    if (!is_about_readers(alert))
        return alert_rule_advice(alert->rule);

    return "A client that reads this topic without a consumer group is falling behind. The name in this "
           "alert "
           "gives the node to which the client is connected, and the topic. Make the client faster or close "
           "it, before retention deletes records that it has not read.";
}

static void set_advice(json_t *object, const struct alert *alert)
{
    char arguments[ALERT_SUBJECT_SIZE], advice[ADVICE_SIZE];
    const char *word = write_arguments(alert, arguments), *rest = advice_of(alert);
    bool is_in_command = false;
    size_t size = 0;
    while (*rest != '\0' && size + sizeof(arguments) < sizeof(advice)) {
        is_in_command ^= *rest == '`';
        if (is_in_command && word != NULL && strncmp(rest, word, strlen(word)) == 0) {
            size += (size_t)snprintf(advice + size, sizeof(arguments), "%s", arguments);
            rest += strlen(word);
        } else {
            advice[size++] = *rest++;
        }
    }
    json_object_set_new(object, "advice", json_stringn(advice, size));
}

json_t *alert_to_json(const struct alert *alert)
{
    const struct alert_rule *rule = alert->rule;
    json_t *object =
        json_pack("{ss ss}", "code", rule->code, "severity", rule->is_error ? "error" : "warning");
    set_text(object, "subject", alert->subject);
    set_text(object, "message", alert->message);
    set_advice(object, alert);
    set_text(object, "runbook", rule->runbook);
    json_object_set_new(object, "since_ms", json_integer(alert->since_ms));
    if (rule->scope == ALERT_ON_NODE) {
        json_object_set_new(object, "node", json_integer(alert->node_id));
    } else if (rule->scope == ALERT_ON_QUEUE) {
        set_text(object, "queue", alert->name);
        set_text(object, "vhost", alert->vhost);
    } else if (rule->scope == ALERT_ON_GROUP) {
        set_text(object, "group", alert->name);
    }
    return object;
}
