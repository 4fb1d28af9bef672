/* Passes each event of a lower layer to the modules that react to it. */
#include "node/app/node_events.h"
#include "node/app/adoption.h"
#include "node/app/module.h"
#include "node/app/node_internal.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/monitor/monitor.h"
#include "node/partition/partition.h"
#include "node/queue/runtime.h"
#include "node/service/assembly/assembly.h"
#include "node/service/assembly/queue_router.h"
#include "node/service/discovery/topic_watch.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/service/queues/publish/fan_out.h"
#include "node/service/removal/removal.h"
#include "node/service/storage_quota.h"
#include "node/service/webhooks/webhooks.h"
#include "node/session/access.h"
#include "node/session/session.h"
#include "node/transaction/runtime.h"
#include "proto/directory_advice.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

void node_fail(struct node *n, int status, const char *message)
{
    char quoted[1024];
    if (n->failed)
        return;
    n->failed = true;
    if (status != ERR_NODE_RETIRED || node_is_first_core(n)) /* Core 0 reports that for the host. */
        LOG(n->logger, LOG_ERROR, "the node cannot continue", "reason=%s",
            logger_quote(quoted, sizeof(quoted), message));
    if (n->fatal != NULL)
        n->fatal(n->fatal_data, status, message);
}

void node_on_journal_durable(void *data, uint64_t sequence)
{
    struct node *n = data;
    if (n->consensus != NULL)
        consensus_journal_durable(n->consensus, sequence);
}

void node_on_journal_failed(void *data, int status)
{
    struct node *n = data;
    struct error error;
    error_set(
        &error, status,
        "the journal in %.1000s can't be written (%s), so Raft votes can't be stored: check the disk, then "
        "start the node again",
        n->config.data_dir, error_text(status));
    node_fail(n, status, error_describe(&error));
}

void node_on_wal_failed(void *data, int status)
{
    struct node *n = data;
    struct error error;
    error_set(
        &error, status,
        "the write-ahead log in %.1000s can't be written (%s): check the disk, then start the node again",
        n->config.data_dir, error_text(status));
    node_fail(n, status, error_describe(&error));
}

void node_on_leader_changed(void *data, uint64_t group_id, uint32_t node_id, uint64_t term)
{
    struct node *n = data;
    if (n->cluster != NULL)
        cluster_leader_changed(n->cluster, group_id, node_id, term);
    if (n->service.transaction_runtime != NULL)
        transaction_runtime_leader_changed(n->service.transaction_runtime, group_id);
    service_leader_changed(&n->service, group_id);
    monitor_leader_changed(n->monitoring.monitor, group_id, node_id);
    if (n->serves_queues)
        queue_router_leader_changed(n->service.queue_router, group_id);
    if (n->webhooks != NULL)
        webhooks_review(n->webhooks);
    if (n->move_tasks != NULL)
        move_task_runner_review(n->move_tasks);
}

bool node_replica_has_moved_away(void *data, uint64_t raft_group_id, uint32_t node_id)
{
    const struct node *n = data;
    const struct metadata *m = n->cluster != NULL ? cluster_metadata(n->cluster) : NULL;
    return m != NULL && (metadata_node_is_retired(m, node_id) ||
                         cluster_replica_has_moved_away(n->cluster, raft_group_id, node_id));
}

void node_on_peer_changed(void *data, uint32_t node_id, bool up)
{
    struct node *n = data;
    (void)node_id;
    (void)up;
    service_peer_changed(&n->service);
}

void node_on_peer_silent(void *data, uint32_t node_id)
{
    struct node *n = data;
    if (n->server_open)
        server_announce_silent_node(&n->server, node_id);
}

void node_on_cores_changed(void *data, uint32_t count)
{
    struct node *n = data;
    if (n->cores_changed != NULL)
        n->cores_changed(n->host, count);
}

void node_dismiss_clients(void *data, const char *reason)
{
    struct node *n = data;
    if (n->server_open)
        server_dismiss_clients(&n->server, reason);
}

/* Returns true if the user has a password, or if a certificate or a token could have this name. */
static bool may_log_in(const struct node *n, const char *name)
{
    const struct security_config *s = &n->config.security;
    const struct metadata *m = view_metadata(&n->service);
    /* A new cluster has not stored the initial users yet. */
    for (size_t i = 0; metadata_user_count(m) == 0 && i < n->initial_users.count; i++)
        if (strcmp(n->initial_users.items[i]->name, name) == 0)
            return true;
    bool fits_certificate = s->tls_client_user != CERTIFICATE_SUBJECT || strchr(name, '=') != NULL;
    bool fits_token = strncmp(name, s->oauth_user_prefix, strlen(s->oauth_user_prefix)) == 0;
    return metadata_user(m, name) != NULL || strcmp(name, SESSION_ANONYMOUS) == 0 ||
           (s->tls_client_ca_file[0] != '\0' && fits_certificate) ||
           (s->oauth_issuer[0] != '\0' && fits_token);
}

static void check_super_users(struct node *n)
{
    const struct security_config *s = &n->config.security;
    char names[sizeof(s->super_users)], quoted[320], *rest;
    if (s->super_users[0] == '\0' || !node_is_first_core(n) || !access_is_ready(&n->service.sessions))
        return;
    strcpy(names, s->super_users);
    const char *name = strtok_r(names, ";", &rest);
    while (name != NULL && !may_log_in(n, name))
        name = strtok_r(NULL, ";", &rest);
    if (name == NULL && !n->lacks_super_user)
        LOG(n->logger, LOG_WARN, "no super user can log in: check super-users", "super_users=%s",
            logger_quote(quoted, sizeof(quoted), s->super_users));
    n->lacks_super_user = name == NULL;
}

void node_on_access_changed(void *data)
{
    struct node *n = data;
    access_changed(&n->service.sessions);
    if (n->webhooks != NULL)
        webhooks_review(n->webhooks);
    storage_quotas_review(&n->service);
    if (n->service.broker != NULL)
        broker_review_users(n->service.broker);
    if (n->service.transaction_runtime != NULL)
        transaction_runtime_review_users(n->service.transaction_runtime);
    check_super_users(n);
}

void node_on_metadata_changed(void *data)
{
    topic_watches_review(&((struct node *)data)->service);
}

void node_on_queues_changed(void *data)
{
    struct node *n = data;
    if (!n->serves_queues)
        return;
    queue_runtime_definitions_changed(n->service.queue_runtime);
    queue_router_definitions_changed(n->service.queue_router);
    if (n->webhooks != NULL)
        webhooks_review(n->webhooks);
    if (n->move_tasks != NULL)
        move_task_runner_review(n->move_tasks);
}

void node_on_exclusive_queue_lost(void *data, uint64_t session_id)
{
    queues_report_lost(&((struct node *)data)->service, session_id);
}

void node_on_queue_unused(void *data, uint64_t queue_id, uint64_t cause_version)
{
    struct node *n = data;
    if (n->serves_queues)
        removal_note_unused(&n->service, queue_id, cause_version);
}

void node_on_copy_declined(void *data, uint64_t queue_id, const char *reason)
{
    struct node *n = data;
    if (n->serves_queues)
        declines_add_moved(n->service.queue_router, queue_id, reason);
}

const struct record *node_notify(void *data, const struct subscription *s, const struct queue_meta *q,
                                 const struct record *letter, bool *has_envelope)
{
    struct node *n = data;
    return n->serves_queues ? fan_out_letter(&n->service, s, q, letter, has_envelope) : NULL;
}

void node_describe_space(void *data, char *text, size_t size)
{
    const struct node *n = data;
    set_aside_describe(n->consensus, text, size);
    if (n->serves_queues)
        queue_runtime_describe_space(n->service.queue_runtime, text, size);
}

void node_on_cluster_started(void *data, const struct error *error)
{
    struct node *n = data;
    if (error->code == 0)
        LOG(n->logger, node_is_first_core(n) ? LOG_INFO : LOG_DEBUG, "cluster metadata open", "cluster=%s",
            n->config.cluster_id);
    else if (!n->stopping)
        node_fail(n, error->code, error_describe(error));
}

void node_explain_retirement(const struct node *n, const char *evidence, struct error *error)
{
    error_set(error, ERR_NODE_RETIRED,
              "node %u has been removed from the cluster and cannot return (%s). " REJOIN_ADVICE,
              n->config.node_id, evidence);
}

/* The restart closes every replica, and start_consensus then marks the directory. */
static void restart_as_superseded(struct node *n)
{
    LOG(n->logger, node_is_first_core(n) ? LOG_WARN : LOG_DEBUG,
        "another data directory has run as this node: this one's replicas will vote again once they are "
        "repaired",
        "directory=%s", n->config.data_dir);
    if (n->restarts != NULL)
        n->restarts(n->fatal_data, false);

    n->is_superseded = true;
    n->config.peer_port = node_peer_port(n);
    node_begin_stop(n, false);
}

void node_on_expelled(void *data, int status, const char *reason)
{
    struct node *n = data;
    struct error error;
    if (status == ERR_CLUSTER_MISMATCH && (n->stopping || adoption_begin(n, reason)))
        return;
    if (status == ERR_FENCED_MEMBER && !n->stopping) {
        restart_as_superseded(n);
        return;
    }

    if (status == ERR_NODE_RETIRED)
        node_explain_retirement(n, reason, &error);
    else if (status == ERR_CLUSTER_MISMATCH)
        error_set(&error, status, "a peer belongs to another cluster: check the addresses in peers");
    else
        error_set(&error, status, "the cluster rejects this process, because %s", reason);
    if (!n->stopping)
        node_fail(n, status, error_describe(&error));
}
