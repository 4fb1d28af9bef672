/* Stops a node in a chain of asynchronous steps, each of which starts from the callback of the previous one.
 * The same chain cleans up after a failed start, so every step skips objects that were never created.
 *
 *    transfer leaderships -> drain clients -> close replicas and the metadata log
 *      -> close consensus and peer connections -> close the audit log, the WAL and the journal
 *      -> free the node */
#include "node/app/node_internal.h"
#include "node/queue/host.h"
#include "node/service/data/partition_query.h"
#include "node/service/groups/coordinators.h"
#include "node/service/monitor/clients.h"
#include "node/service/monitor/monitor.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/service/queues/queue_router.h"
#include "node/service/schemas/contract.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "node/service/subjects/subjects.h"
#include "node/service/trace/trace.h"
#include "node/service/webhooks/webhooks.h"
#include "node/transaction/host.h"
#include <inttypes.h>
#include <stdlib.h>

enum { DRAIN_CLIENTS_MS = 2000 };

static void free_node(void *data)
{
    struct node *n = data;
    void (*stopped)(void *data) = n->stopped;
    void *stopped_data = n->stopped_data;
    if (n->started)
        monitor_destroy(n->service.monitor);
    if (n->flusher != NULL)
        flusher_destroy(n->flusher);
    if (n->log_cache != NULL)
        log_cache_destroy(n->log_cache);
    throttle_close(&n->throttle);
    if (n->data_dir != NULL)
        data_dir_close(n->data_dir);
    if (n->server_open) {
        server_close(&n->server);
        if (n->service.queue_router != NULL)
            queue_router_destroy(n->service.queue_router);
        service_close(&n->service);
    }
    if (n->service.queue_host != NULL)
        queue_host_destroy(n->service.queue_host);
    if (n->service.transaction_host != NULL)
        transaction_host_destroy(n->service.transaction_host);
    if (n->cleaner != NULL)
        cleaner_destroy(n->cleaner);
    initial_users_close(&n->initial_users);
    keyring_close(n->keyring);
    metrics_close(&n->metrics);
    if (n->started)
        LOG(n->logger, LOG_INFO, "stopped", "clean=%d", n->clean);
    logger_destroy(n->logger);
    free(n);
    stopped(stopped_data);
}

static void close_disk_reserve(void *data)
{
    struct node *n = data;
    if (n->reserve != NULL)
        disk_reserve_close(n->reserve, free_node, n);
    else
        free_node(n);
}

static void close_journal(void *data)
{
    struct node *n = data;
    if (n->journal != NULL)
        journal_close(n->journal, close_disk_reserve, n);
    else
        close_disk_reserve(n);
}

static void close_wal(void *data)
{
    struct node *n = data;
    n->rpc = NULL;
    if (n->wal != NULL)
        wal_close(n->wal, close_journal, n);
    else
        close_journal(n);
}

static void close_audit_log(void *data)
{
    struct node *n = data;
    audit_close(n->audit, close_wal, n);
}

static void close_oauth(void *data)
{
    struct node *n = data;
    oauth_close(n->oauth, close_audit_log, n);
}

static void close_rpc(void *data)
{
    struct node *n = data;
    n->consensus = NULL;
    if (n->rpc != NULL)
        rpc_close(n->rpc, close_oauth, n);
    else
        close_oauth(n);
}

static void close_consensus(void *data)
{
    struct node *n = data;
    n->cluster = NULL;
    node_metrics_remove(n);
    if (n->broker != NULL)
        broker_destroy(n->broker);
    coordinators_destroy(n->service.coordinators);
    n->service.coordinators = NULL;
    if (n->consensus != NULL)
        consensus_close(n->consensus, close_rpc, n);
    else
        close_rpc(n);
}

static void close_cluster(void *data)
{
    struct node *n = data;
    n->endpoints.service = NULL;
    service_stop(&n->service);
    api_stop(&n->endpoints.api);
    sqs_server_stop(&n->sqs);
    tracer_stop(&n->service);
    subjects_close(&n->service);
    if (n->started) {
        partition_queries_stop(&n->service);
        clients_stop(&n->service);
        monitor_stop(n->service.monitor);
    }
    if (n->cleaner != NULL)
        cleaner_stop(n->cleaner);
    if (n->serves_queues)
        queue_router_stop(n->service.queue_router);
    n->serves_queues = false;
    if (n->service.queue_host != NULL)
        queue_host_stop(n->service.queue_host);
    if (n->service.transaction_host != NULL)
        transaction_host_stop(n->service.transaction_host);
    if (n->cluster != NULL)
        cluster_close(n->cluster, n->clean, close_consensus, n);
    else
        close_consensus(n);
}

static void stop_contracts(void *data)
{
    struct node *n = data;
    contracts_stop(n->service.contracts, close_cluster, n);
}

static void stop_registry(void *data)
{
    struct node *n = data;
    registry_stop(n->service.registry, stop_contracts, n);
}

static void stop_http(void *data)
{
    struct node *n = data;
    if (n->http_count > 0)
        http_stop(n->http[--n->http_count], stop_http, n);
    else if (n->service.registry != NULL)
        decoder_stop(n->service.decoder, stop_registry, n);
    else
        close_cluster(n);
}

static void drain_clients(struct node *n, uint64_t timeout_ms)
{
    service_drain(&n->service);
    if (n->webhooks != NULL)
        webhooks_destroy(n->webhooks);
    n->webhooks = NULL;
    if (n->move_tasks != NULL)
        move_task_runner_destroy(n->move_tasks);
    n->move_tasks = NULL;
    api_drain(&n->endpoints.api);
    if (n->server_open)
        server_drain(&n->server, timeout_ms, stop_http, n);
    else
        stop_http(n);
}

static void on_leaderships_transferred(void *data, unsigned still_leads)
{
    struct node *n = data;
    LOG(n->logger, still_leads == 0 ? LOG_INFO : LOG_WARN, "leaderships transferred", "still_leads=%u",
        still_leads);
    drain_clients(n, DRAIN_CLIENTS_MS);
}

void node_stop(struct node *n, bool planned, void (*stopped)(void *data), void *data)
{
    n->stopping = true;
    n->endpoints.stopping = true;
    n->clean = planned && !n->failed;
    n->stopped = stopped;
    n->stopped_data = data;
    if (n->server_open)
        server_stop_listening(&n->server);
    bool has_peers = n->cluster != NULL && cluster_peer_count(n->cluster) > 1;
    if (planned && has_peers && n->config.shutdown_timeout_ms > 0 && !n->failed) {
        LOG(n->logger, LOG_INFO, "stopping: transferring leaderships", "timeout_ms=%" PRIu64,
            n->config.shutdown_timeout_ms);
        cluster_transfer_leaderships(n->cluster, n->config.shutdown_timeout_ms, on_leaderships_transferred,
                                     n);
    } else {
        drain_clients(n, planned ? DRAIN_CLIENTS_MS : 0);
    }
}
