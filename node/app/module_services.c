/* The modules that serve clients or work in the background. */
#include "node/app/definitions_file.h"
#include "node/app/listeners.h"
#include "node/app/module.h"
#include "node/archive/backup/backup.h"
#include "node/archive/clone/runner.h"
#include "node/archive/restore/restore.h"
#include "node/monitor/host_health.h"
#include "node/monitor/metrics/scrape.h"
#include "node/monitor/monitor.h"
#include "node/monitor/trace/trace.h"
#include "node/service/admin/background_io.h"
#include "node/service/admin/clients.h"
#include "node/service/admin/control.h"
#include "node/service/assembly/assembly.h"
#include "node/service/assembly/queue_router.h"
#include "node/service/audit_topic.h"
#include "node/service/backup/inspector.h"
#include "node/service/data/partition_query.h"
#include "node/service/queues/consume/events.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/service/schemas/contract.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "node/service/siblings.h"
#include "node/service/storage_quota.h"
#include "node/service/webhooks/webhooks.h"
#include "node/session/login/login.h"
#include <inttypes.h>

enum { DRAIN_CLIENTS_MS = 2000, DRAIN_AUDIT_MS = 1000 };

static int start_queue_router(struct module_start *s)
{
    s->node->service.queue_router = queue_router_create(&s->node->service);
    s->node->serves_queues = true;
    return 0;
}

static void stop_queue_router(struct node *n)
{
    queue_router_stop(n->service.queue_router);
    n->serves_queues = false;
}

/* The frontends use the queue router until they are closed, and the router uses the service. */
static void free_service(struct node *n)
{
    server_close(&n->server);
    if (n->service.queue_router != NULL)
        queue_router_destroy(n->service.queue_router);
    service_close(&n->service);
    logins_close(&n->service.sessions);
    sessions_close(&n->service.sessions);
}

static int start_cleaner(struct module_start *s)
{
    struct node *n = s->node;
    const uint64_t check_ms = erasure_step_ms(n->config.erasure_deadline_ms, n->config.cleaner_check_ms);
    n->cleaner = cleaner_create(&(struct cleaner_options){.broker = n->broker,
                                                          .rpc = n->rpc,
                                                          .check_ms = check_ms,
                                                          .memory_bytes = n->config.cleaner_memory_bytes});
    n->eraser = eraser_create(&(struct eraser_options){.broker = n->broker,
                                                       .wal = n->wal,
                                                       .deadline_ms = n->config.erasure_deadline_ms,
                                                       .check_ms = check_ms});
    return 0;
}

static void stop_cleaner(struct node *n)
{
    eraser_stop(n->eraser);
    cleaner_stop(n->cleaner);
}

static void free_cleaner(struct node *n)
{
    eraser_destroy(n->eraser);
    cleaner_destroy(n->cleaner);
}

static void on_backup_fatal(void *data, const struct error *error)
{
    node_fail(data, error->code, error_describe(error));
}

static int start_backup(struct module_start *s)
{
    struct node *n = s->node;
    n->service.backup =
        backup_create(&(struct backup_options){.env = n->env,
                                               .logger = n->logger,
                                               .metrics = &n->metrics,
                                               .rpc = n->rpc,
                                               .consensus = n->consensus,
                                               .cluster = n->cluster,
                                               .broker = n->broker,
                                               .offsets_retention_ms = n->config.offsets_retention_ms,
                                               .remote = n->service.remote,
                                               .data_dir = n->config.data_dir,
                                               .config = &n->config.archive,
                                               .bucket = n->service.bucket,
                                               .fatal = on_backup_fatal,
                                               .data = n});
    return 0;
}

static void on_backup_drained(void *data)
{
    struct node *n = data;
    backup_destroy(n->service.backup);
    n->service.backup = NULL;
    node_stop_next(n);
}

static void stop_backup(struct node *n)
{
    backup_drain(n->service.backup, on_backup_drained, n);
}

static void on_switch(void *data, struct rpc_restore order)
{
    struct node *n = data;
    if (n->stopping)
        return; /* The next process learns of the switch again. */
    LOG(n->logger, LOG_INFO, "switching to the restored data", "job=%016" PRIx64, order.id);
    if (n->switching != NULL)
        n->switching(n->host);
    n->switch_order = order;
    n->config.peer_port = node_peer_port(n);
    node_begin_stop(n, false);
}

static int start_restore(struct module_start *s)
{
    struct node *n = s->node;
    n->service.restore = restore_create(&(struct restore_options){.env = n->env,
                                                                  .logger = n->logger,
                                                                  .metrics = &n->metrics,
                                                                  .rpc = n->rpc,
                                                                  .cluster = n->cluster,
                                                                  .backup = n->service.backup,
                                                                  .config = &n->config.archive,
                                                                  .data_dir = n->data_dir,
                                                                  .flusher = n->flusher,
                                                                  .reserve = n->reserve,
                                                                  .staging = n->staging,
                                                                  .switch_now = on_switch,
                                                                  .data = n});
    return 0;
}

static void stop_restore(struct node *n)
{
    struct restore *restore = n->service.restore;
    n->service.restore = NULL;
    restore_close(restore, node_stop_next, n);
}

static int start_monitor(struct module_start *s)
{
    struct journal_group metadata;
    journal_get(s->node->journal, METADATA_GROUP_ID, &metadata);
    s->node->monitoring.monitor = monitor_create(&s->node->monitoring, metadata.term > 1);
    return 0;
}

static void stop_monitor(struct node *n)
{
    monitor_stop(n->monitoring.monitor);
}

static void free_monitor(struct node *n)
{
    monitor_destroy(n->monitoring.monitor);
    n->monitoring.monitor = NULL;
}

static int start_clone_runner(struct module_start *s)
{
    struct node *n = s->node;
    n->service.clone_runner = clone_runner_create(&(struct clone_options){.env = n->env,
                                                                          .logger = n->logger,
                                                                          .cluster = n->cluster,
                                                                          .config = &n->config.archive,
                                                                          .bucket = n->service.bucket,
                                                                          .remote = n->service.remote,
                                                                          .data_dir = n->data_dir,
                                                                          .journal = n->journal,
                                                                          .flusher = n->flusher,
                                                                          .reserve = n->reserve,
                                                                          .throttle = &n->throttle});
    return 0;
}

static void stop_clone_runner(struct node *n)
{
    clone_runner_stop(n->service.clone_runner, node_stop_next, n);
}

static void free_clone_runner(struct node *n)
{
    clone_runner_destroy(n->service.clone_runner);
}

static int start_audit_topic(struct module_start *s)
{
    s->node->audit_topic = audit_topic_start(&s->node->service);
    return 0;
}

static void stop_audit_topic(struct node *n)
{
    audit_topic_stop(n->audit_topic, n->clean ? DRAIN_AUDIT_MS : 0, node_stop_next, n);
}

static void free_audit_topic(struct node *n)
{
    audit_topic_destroy(n->audit_topic);
    n->audit_topic = NULL;
}

static int start_frontends(struct module_start *s)
{
    s->node->server.api.monitoring = &s->node->monitoring;
    server_start_frontends(&s->node->server);
    return 0;
}

static void stop_frontends(struct node *n)
{
    server_stop_frontends(&n->server);
}

static int start_tracer(struct module_start *s)
{
    s->node->monitoring.tracer = tracer_start(&s->node->service);
    return 0;
}

static void stop_tracer(struct node *n)
{
    tracer_stop(n->monitoring.tracer);
    n->monitoring.tracer = NULL;
}

static void serve_sibling(void *data, struct rpc_call *call, const Flotilla__Monitor__SiblingRequest *request)
{
    struct node *n = data;
    Flotilla__Monitor__SiblingResponse response = FLOTILLA__MONITOR__SIBLING_RESPONSE__INIT;
    switch (request->kind) {
    case FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__CORE_METRICS:
    case FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__HOST_METRICS:
        scrape_serve(n->monitoring.scrapes, call,
                     request->kind == FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__HOST_METRICS);
        return;
    case FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__CONTROL:
        control_apply(&n->service, request);
        break;
    case FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__THROTTLE:
        background_io_apply(&n->service, request, &response);
        break;
    default:
        host_health_serve(&n->monitoring, call, request);
        return;
    }
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
}

static int start_siblings(struct module_start *s)
{
    siblings_start(&s->node->service, serve_sibling, s->node);
    return 0;
}

static int start_scrapes(struct module_start *s)
{
    s->node->monitoring.scrapes = scrapes_start(&s->node->service);
    return 0;
}

static void stop_scrapes(struct node *n)
{
    struct scrapes *scrapes = n->monitoring.scrapes;
    n->monitoring.scrapes = NULL;
    scrapes_stop(scrapes, node_stop_next, n);
}

static void stop_contracts(struct node *n)
{
    contracts_stop(n->service.contracts, node_stop_next, n);
}

static void stop_registry(struct node *n)
{
    registry_stop(n->service.registry, node_stop_next, n);
}

static void stop_decoder(struct node *n)
{
    decoder_stop(n->service.decoder, node_stop_next, n);
}

static void stop_next_http(void *data)
{
    struct node *n = data;
    if (n->http_count > 0)
        http_stop(n->http[--n->http_count], stop_next_http, n);
    else
        node_stop_next(n);
}

static void stop_http(struct node *n)
{
    stop_next_http(n);
}

static void leave_shared_ports(struct node *n)
{
    listeners_leave_host(n, node_stop_next);
}

static void await_other_cores(struct node *n)
{
    if (n->drained != NULL)
        n->drained(n->stopped_data);
    else
        node_stop_next(n);
}

static void drain_clients(struct node *n)
{
    server_drain(&n->server, n->is_stop_planned ? DRAIN_CLIENTS_MS : 0, node_stop_next, n);
}

static int start_move_tasks(struct module_start *s)
{
    s->node->move_tasks = move_task_runner_create(&s->node->service);
    return 0;
}

static void stop_move_tasks(struct node *n)
{
    move_task_runner_destroy(n->move_tasks);
    n->move_tasks = NULL;
}

static int start_webhooks(struct module_start *s)
{
    s->node->webhooks =
        webhooks_create(&s->node->service, s->node->files.webhook_requests, &s->node->listeners);
    return 0;
}

static void stop_webhooks(struct node *n)
{
    webhooks_destroy(n->webhooks);
    n->webhooks = NULL;
}

static int start_definitions(struct module_start *s)
{
    if (s->node->definitions_file != NULL)
        definitions_file_start(s->node->definitions_file, &s->node->monitoring,
                               s->node->staging.has_just_switched);
    return 0;
}

static void stop_definitions(struct node *n)
{
    definitions_file_stop(n->definitions_file);
}

static void on_leaderships_transferred(void *data, unsigned still_leads)
{
    struct node *n = data;
    LOG(n->logger, still_leads == 0 ? LOG_INFO : LOG_WARN, "leaderships transferred", "still_leads=%u",
        still_leads);
    node_stop_next(n);
}

static void transfer_leaderships(struct node *n)
{
    server_stop_listening(&n->server);
    if (n->rpc != NULL)
        rpc_announce_stop(n->rpc);
    uint64_t timeout_ms = n->config.shutdown_timeout_ms;
    if (n->clean && timeout_ms > 0 && n->cluster != NULL && node_count_hosts(n) > 1) {
        LOG(n->logger, LOG_INFO, "stopping: transferring leaderships", "timeout_ms=%" PRIu64, timeout_ms);
        cluster_transfer_leaderships(n->cluster, timeout_ms, on_leaderships_transferred, n);
    } else {
        node_stop_next(n);
    }
}

static void stop_lease_readers(struct node *n)
{
    if (n->clean && n->service.queue_router != NULL)
        lease_readers_stop(n->service.queue_router, node_stop_next, n);
    else
        node_stop_next(n);
}

static const struct module modules[] = {
    {.start = start_queue_router, .stop = stop_queue_router},
    {.free = free_service},
    {.start = start_cleaner, .stop = stop_cleaner, .free = free_cleaner},
    {.start = start_backup, .stop_async = stop_backup},
    {.start = start_restore, .stop_async = stop_restore},
    {.start = start_monitor, .stop = stop_monitor, .free = free_monitor},
    {.start_service = storage_quotas_start, .stop_service = storage_quotas_stop},
    {.start_service = clients_start, .stop_service = clients_stop},
    {.start_service = partition_queries_start, .stop_service = partition_queries_stop},
    {.start_service = inspector_start, .stop_service = inspector_stop},
    {.start = start_tracer, .stop = stop_tracer},
    {.start = start_clone_runner, .stop_async = stop_clone_runner, .free = free_clone_runner},
    {.start = start_frontends, .stop = stop_frontends},
    /* Requests use all of the modules above, so they end first. */
    {.stop_service = service_stop},
    {.start = start_scrapes, .stop_async = stop_scrapes},
    {.start = start_siblings, .stop_service = siblings_stop},
    {.stop_async = stop_contracts},
    {.stop_async = stop_registry},
    {.stop_async = stop_decoder},
    {.stop_async = await_other_cores},
    {.start = start_audit_topic, .stop_async = stop_audit_topic, .free = free_audit_topic},
    {.stop_async = leave_shared_ports},
    {.stop_async = stop_http},
    {.stop_async = drain_clients},
    {.start = start_move_tasks, .stop = stop_move_tasks},
    {.start = start_webhooks, .stop = stop_webhooks},
    {.stop_service = service_drain},
    {.stop_async = transfer_leaderships},
    {.stop_async = stop_lease_readers},
    {.start = start_definitions, .stop = stop_definitions},
};

const struct module_table services_modules = {modules, sizeof modules / sizeof modules[0]};
