/* Starts a node: creates its modules in dependency order and connects their callbacks. */
#include "node/app/join.h"
#include "node/app/listeners.h"
#include "node/app/node_events.h"
#include "node/app/node_internal.h"
#include "node/base/memory.h"
#include "node/config/identify.h"
#include "node/config/memory_budget.h"
#include "node/env/limits.h"
#include "node/queue/host.h"
#include "node/service/data/partition_query.h"
#include "node/service/groups/coordinators.h"
#include "node/service/monitor/clients.h"
#include "node/service/monitor/monitor.h"
#include "node/service/queues/move_tasks/runner.h"
#include "node/service/queues/queue_router.h"
#include "node/service/subjects/subjects.h"
#include "node/service/trace/trace.h"
#include "node/service/webhooks/webhooks.h"
#include "node/transaction/host.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#define SOFTWARE "flotillad/" FLOTILLA_VERSION

struct start {
    struct node *node;
    char *message;
    size_t message_size;
};

/* ---- startup steps, in order ---- */

static int complete_config(struct start *s)
{
    struct node *n = s->node;
    if (node_must_join(n->env, &n->config)) {
        snprintf(s->message, s->message_size, "the node has not joined its cluster yet");
        return ERR_NOT_FOUND;
    }
    int rv = config_complete(&n->config, s->message, s->message_size);
    return rv != 0 ? rv : config_identify(n->env, &n->config, s->message, s->message_size);
}

static int read_initial_users(struct start *s)
{
    struct node *n = s->node;
    const char *path = n->config.security.initial_users_file;
    return path[0] == '\0' ? 0
                           : initial_users_read(&n->initial_users, n->env, path, s->message, s->message_size);
}

static int open_keyring(struct start *s)
{
    struct node *n = s->node;
    return keyring_open(n->env, n->logger, &n->metrics, &n->config, &n->keyring, s->message, s->message_size);
}

static int open_data_dir(struct start *s)
{
    struct node *n = s->node;
    int rv = data_dir_open(n->env, n->config.data_dir, n->config.node_id, n->config.cluster_id, &n->data_dir,
                           s->message, s->message_size);
    if (rv == 0 && s->message[0] != '\0') {
        char quoted[300];
        LOG(n->logger, LOG_WARN, "the data directory has been repaired", "reason=%s",
            logger_quote(quoted, sizeof quoted, s->message));
    }
    return rv;
}

/* A corrupt address book is no reason to stop: the other nodes connect to this one, and the metadata lists
 * them all. */
static int read_address_book(struct start *s)
{
    struct node *n = s->node;
    int rv = address_book_read(n->env, n->config.data_dir, &n->addresses);
    n->has_addresses = rv != ERR_NOT_FOUND;
    if (id_set_has(&n->addresses.retired, n->config.node_id)) {
        node_explain_retirement(n, "its data directory records this", s->message, s->message_size);
        return ERR_NODE_RETIRED;
    }
    if (rv == ERR_CORRUPT)
        LOG(n->logger, LOG_WARN, "the address book is corrupt and will be rebuilt", "file=addresses");
    if (rv == 0 || rv == ERR_NOT_FOUND || rv == ERR_CORRUPT)
        return 0;
    snprintf(s->message, s->message_size, "cannot read %s/addresses: %s%s", n->config.data_dir,
             error_text(rv), data_dir_advice(rv));
    return rv;
}

/* Runs before the journal opens, which may need the space of the reserve file. */
static int open_disk_reserve(struct start *s)
{
    struct node *n = s->node;
    n->reserve = disk_reserve_open(n->env, n->logger, n->config.data_dir, n->config.disk_reserve_bytes);
    return 0;
}

static int divide_files(struct start *s)
{
    struct node *n = s->node;
    n->files = file_budget_divide(&n->config);
    if (n->files.client_connections < n->config.max_connections)
        LOG(n->logger, LOG_WARN, "the limit of open files lowers max-connections; raise it (ulimit -n)",
            "file_limit=%" PRIu64 " max_connections=%" PRIu32, n->config.file_limit,
            n->files.client_connections);
    n->config.max_connections = n->files.client_connections;
    return 0;
}

static int open_audit_log(struct start *s)
{
    struct node *n = s->node;
    return audit_open(n->env, n->logger, &n->metrics, &n->config, &n->audit, s->message, s->message_size);
}

static int open_oauth(struct start *s)
{
    struct node *n = s->node;
    return oauth_open(n->env, n->logger, &n->metrics, &n->config, &n->oauth, s->message, s->message_size);
}

static int listen_clients(struct start *s)
{
    struct node *n = s->node;
    n->service =
        (struct service){.env = n->env, .logger = n->logger, .metrics = &n->metrics, .config = &n->config};
    n->service.audit = n->audit;
    n->service.oauth = n->oauth;
    service_init(&n->service);
    n->server = (struct server){.env = n->env,
                                .logger = n->logger,
                                .metrics = &n->metrics,
                                .config = &n->config,
                                .service = &n->service,
                                .keyring = n->keyring,
                                .overflow_max = n->files.overflow_connections,
                                .admin_max = n->files.admin_connections};
    server_init(&n->server);
    n->server_open = true;
    return listeners_open(n, s->message, s->message_size);
}

static int open_journal(struct start *s)
{
    struct node *n = s->node;
    const struct journal_options options = {.env = n->env,
                                            .logger = n->logger,
                                            .path = data_dir_journal_path(n->data_dir),
                                            .owner = data_dir_owner(n->data_dir),
                                            .durable = node_on_journal_durable,
                                            .failed = node_on_journal_failed,
                                            .data = n};
    return journal_open(&options, &n->journal, s->message, s->message_size);
}

static int open_wal(struct start *s)
{
    struct node *n = s->node;
    const struct wal_options options = {.env = n->env,
                                        .logger = n->logger,
                                        .data_dir = n->data_dir,
                                        .journal = n->journal,
                                        .reserve = n->reserve,
                                        .bytes = n->config.wal_bytes,
                                        .checkpoint_ms = n->config.wal_checkpoint_ms,
                                        .replay_files = n->files.segment_files,
                                        .failed = node_on_wal_failed,
                                        .data = n};
    return wal_open(&options, &n->wal, s->message, s->message_size);
}

static bool has_joined(const struct node *n)
{
    return n->config.join_count > 0 || data_dir_directory_id(n->data_dir) != 0;
}

/* A peer's requests are not authorized, so any local user could otherwise control a single node through its
 * loopback port. */
static bool accepts_plaintext_nodes(const struct node_config *c)
{
    return c->security.access_control != ACCESS_ENFORCE || c->security.insecure;
}

static int start_rpc(struct start *s)
{
    struct node *n = s->node;
    const struct node_config *c = &n->config;
    /* A cluster that has plain-text peers is open to anyone who uses their ids, and needs its guests. */
    bool is_alone = c->peer_count <= 1 && !has_joined(n);
    const struct rpc_options options = {.env = n->env,
                                        .logger = n->logger,
                                        .metrics = &n->metrics,
                                        .cluster_id = c->cluster_id,
                                        .node_id = c->node_id,
                                        .security = c->security.peer_security,
                                        .keyring = n->keyring,
                                        .guests_need_tls = is_alone && !accepts_plaintext_nodes(c),
                                        .queue_bytes_max = c->peer_queue_bytes,
                                        .handshakes_max = n->files.peer_handshakes};
    n->rpc = rpc_create(&options);
    n->service.rpc = n->rpc;
    int rv = rpc_listen(n->rpc, config_peer_bind_host(c), c->peer_port);
    return rv == 0 ? 0
                   : listeners_report_failure("peer-port", config_peer_bind_host(c), c->peer_port, rv,
                                              s->message, s->message_size);
}

static int start_consensus(struct start *s)
{
    struct node *n = s->node;
    const struct node_config *c = &n->config;
    n->flusher = flusher_create(n->env, c->flush_threads);
    n->log_cache = log_cache_create(c->log_cache_bytes);
    flusher_limit_files(n->flusher, n->files.segment_files);
    throttle_init(&n->throttle, n->env, &n->metrics,
                  (struct throttle_limits){c->throttle_min_bytes_per_s, c->throttle_max_bytes_per_s});
    n->service.throttle = &n->throttle;
    const struct consensus_options options = {.env = n->env,
                                              .logger = n->logger,
                                              .metrics = &n->metrics,
                                              .flusher = n->flusher,
                                              .wal = n->wal,
                                              .log_cache = n->log_cache,
                                              .reserve = n->reserve,
                                              .throttle = &n->throttle,
                                              .journal = n->journal,
                                              .rpc = n->rpc,
                                              .node_id = c->node_id,
                                              .heartbeat_ms = c->heartbeat_ms,
                                              .election_timeout_ms = c->election_timeout_ms,
                                              .entry_memory_bytes = c->entry_memory_bytes,
                                              .entry_memory_total_bytes = c->entry_memory_total_bytes,
                                              .unstored_bytes_max = c->log_cache_bytes,
                                              .inflight_bytes = c->inflight_bytes,
                                              .max_batch_bytes = BATCH_MAX_SIZE,
                                              .guards = GUARD_ALL & ~c->guards_off,
                                              .leader_changed = node_on_leader_changed,
                                              .has_moved_away = node_replica_has_moved_away,
                                              .data = n};
    n->consensus = consensus_create(&options);
    n->service.consensus = n->consensus;
    return 0;
}

static int create_broker(struct start *s)
{
    struct node *n = s->node;
    const struct broker_options options = {.env = n->env,
                                           .logger = n->logger,
                                           .metrics = &n->metrics,
                                           .consensus = n->consensus,
                                           .throttle = &n->throttle,
                                           .data_dir = n->data_dir,
                                           .journal = n->journal,
                                           .cache_bytes = n->config.cache_bytes,
                                           .produce_bytes = n->config.produce_bytes,
                                           .producer_expiry_ms = n->config.producer_expiry_ms,
                                           .producer_state_bytes = n->config.producer_state_bytes,
                                           .transaction_max_timeout_ms = n->config.transaction_max_timeout_ms,
                                           .retention_check_ms = n->config.retention_check_ms,
                                           .scrub_interval_ms = n->config.scrub_interval_ms,
                                           .scrub_bytes_per_s = n->config.scrub_bytes_per_s};
    n->broker = broker_create(&options);
    n->service.broker = n->broker;
    n->service.coordinators = coordinators_create(&n->service);
    return 0;
}

static int create_transaction_host(struct start *s)
{
    struct node *n = s->node;
    const struct transaction_host_options options = {.env = n->env,
                                                     .logger = n->logger,
                                                     .metrics = &n->metrics,
                                                     .rpc = n->rpc,
                                                     .broker = n->broker,
                                                     .topic_partitions =
                                                         n->config.transaction_state_partitions,
                                                     .id_expiry_ms = n->config.transactional_id_expiry_ms,
                                                     .expiry_check_ms = n->config.retention_check_ms,
                                                     .ids_max = n->config.max_transactional_ids,
                                                     .open_max = n->config.max_open_transactions,
                                                     .partitions_max = n->config.transaction_max_partitions};
    n->service.transaction_host = transaction_host_create(&options);
    return 0;
}

static int create_queue_host(struct start *s)
{
    struct node *n = s->node;
    const struct queue_host_options options = {.env = n->env,
                                               .logger = n->logger,
                                               .metrics = &n->metrics,
                                               .rpc = n->rpc,
                                               .broker = n->broker,
                                               .reserve = n->reserve,
                                               .data_dir = n->config.data_dir,
                                               .node_id = n->config.node_id,
                                               .cache_bytes = n->config.queue_cache_bytes,
                                               .transient_bytes = n->config.queue_transient_bytes,
                                               .exclusive_queue_lost = node_on_exclusive_queue_lost,
                                               .data = n};
    n->service.queue_host = queue_host_create(&options);
    return 0;
}

/* Fills the node record that is published to the cluster. The listeners are bound by now, so ports that were
 * configured as 0 are known. */
static void describe_self(struct node *n)
{
    const struct config_peer *own = config_own_peer(&n->config);
    if (own != NULL)
        address_format(own->host, own->port, n->peer_address);
    else
        address_format(n->config.advertise_host, node_peer_port(n), n->peer_address);
    n->self = (struct node_meta){.id = n->config.node_id,
                                 .peer_address = n->peer_address,
                                 .rack = n->config.rack,
                                 .replica_capacity = n->config.max_replicas,
                                 .feature_levels = {FEATURE_LEVEL_MIN, env_max_feature_level(n->env)},
                                 .software = (char *)(uintptr_t)SOFTWARE};
    listeners_describe(n, &n->self);
}

static unsigned list_peers(const struct node *n, struct cluster_peer *peers)
{
    for (unsigned i = 0; i < n->config.peer_count; i++) {
        const struct config_peer *p = &n->config.peers[i];
        peers[i] = (struct cluster_peer){p->id, p->host, p->port};
    }
    if (n->config.peer_count > 0)
        return n->config.peer_count;
    peers[0] = (struct cluster_peer){n->config.node_id, n->config.advertise_host, node_peer_port(n)};
    return 1;
}

static int start_cluster(struct start *s)
{
    struct node *n = s->node;
    struct cluster_peer peers[CONFIG_PEERS_MAX];
    describe_self(n);
    const struct cluster_options options = {.env = n->env,
                                            .logger = n->logger,
                                            .metrics = &n->metrics,
                                            .rpc = n->rpc,
                                            .consensus = n->consensus,
                                            .data_dir = n->data_dir,
                                            .journal = n->journal,
                                            .reserve = n->reserve,
                                            .cluster_id = n->config.cluster_id,
                                            .self = &n->self,
                                            .peers = peers,
                                            .peer_count = list_peers(n, peers),
                                            .joins = has_joined(n),
                                            .addresses = n->has_addresses ? &n->addresses : NULL,
                                            .default_partitions = n->config.default_partitions,
                                            .default_replicas = n->config.default_replicas,
                                            .offsets_partitions = n->config.offsets_partitions,
                                            .balancer_moves_per_node = n->config.balancer_moves_per_node,
                                            .replica_refill_delay_ms = n->config.replica_refill_delay_ms,
                                            .voter_replace_delay_ms = n->config.voter_replace_delay_ms,
                                            .replicas = &broker_replica_callbacks,
                                            .replicas_data = n->broker,
                                            .access_control = n->config.security.access_control,
                                            .initial_users = n->initial_users.items,
                                            .initial_user_count = n->initial_users.count,
                                            .accepts_plaintext_joins = accepts_plaintext_nodes(&n->config),
                                            .access_changed = node_on_access_changed,
                                            .queues_changed = node_on_queues_changed,
                                            .describe_space = node_describe_space,
                                            .expelled = node_on_expelled,
                                            .data = n};
    int rv = cluster_start(&options, &n->cluster, node_on_cluster_started);
    if (rv != 0) {
        snprintf(s->message, s->message_size, "can't open the cluster's metadata: %s", error_text(rv));
        return rv;
    }
    n->service.cluster = n->cluster;
    /* The observer is added last, so the lower layers handle an event before clients are notified. */
    n->peer_observer = (struct rpc_observer){.data = n, .peer_changed = node_on_peer_changed};
    rpc_add_observer(n->rpc, &n->peer_observer);
    n->endpoints.service = &n->service;
    api_start(&n->endpoints.api, &n->service);
    sqs_server_start(&n->sqs, &n->service);
    broker_set_cluster(n->broker, n->cluster);
    transaction_host_start(n->service.transaction_host, n->cluster);
    queue_host_set_cluster(n->service.queue_host, n->cluster);
    n->service.queue_router = queue_router_create(&n->service);
    n->serves_queues = true;
    n->webhooks = webhooks_create(&n->service, n->files.webhook_requests);
    n->move_tasks = move_task_runner_create(&n->service);
    return 0;
}

/* ---- start ---- */

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

static struct node *create(struct env *env, const struct node_config *config)
{
    struct node *n = memory_zalloc(sizeof(*n));
    n->env = env;
    n->config = *config;
    memory_budget_divide(&n->config, env_memory_bytes(env));
    metrics_init(&n->metrics);
    return n;
}

static void on_start_aborted(void *data)
{
    *(bool *)data = true;
}

static void abort_start(struct node *n)
{
    struct env *env = n->env;
    bool done = false;
    node_stop(n, false, on_start_aborted, &done);
    while (!done)
        env_run_once(env, true);
}

static int start_cleaner(struct start *s)
{
    struct node *n = s->node;
    n->cleaner = cleaner_create(&(struct cleaner_options){.broker = n->broker,
                                                          .rpc = n->rpc,
                                                          .check_ms = n->config.cleaner_check_ms,
                                                          .memory_bytes = n->config.cleaner_memory_bytes});
    return 0;
}

static void log_started(struct node *n)
{
    char directory[1100];
    LOG(n->logger, LOG_INFO, "started",
        "version=%s cluster=%s data_dir=%s listen=%s client_port=%u kafka_port=%u amqp_port=%u peer_port=%u "
        "http_port=%u advertise=%s nodes=%u memory_bytes=%llu",
        FLOTILLA_VERSION, n->config.cluster_id,
        logger_quote(directory, sizeof(directory), n->config.data_dir), n->config.listen_host,
        node_client_port(n), node_kafka_port(n), node_amqp_port(n), node_peer_port(n), node_http_port(n),
        n->config.advertise_host, cluster_peer_count(n->cluster), (unsigned long long)n->config.memory_bytes);
}

int node_start(struct env *env, const struct node_config *config, struct node **node, char *message,
               size_t message_size)
{
    static int (*const steps[])(struct start * s) = {
        open_keyring,      read_initial_users, open_data_dir,   read_address_book, open_disk_reserve,
        divide_files,      open_audit_log,     open_oauth,      listen_clients,    open_journal,
        open_wal,          start_rpc,          start_consensus, create_broker,     create_transaction_host,
        create_queue_host, start_cluster,      start_cleaner};
    struct start s = {create(env, config), message, message_size};
    int rv = complete_config(&s);
    s.node->logger = logger_create(STDERR_FILENO, s.node->config.node_id, config->log_level, wall_ms, env);
    for (size_t i = 0; rv == 0 && i < sizeof(steps) / sizeof(steps[0]); i++)
        rv = steps[i](&s);
    address_book_close(&s.node->addresses);
    if (rv != 0) {
        abort_start(s.node);
        return rv;
    }
    node_metrics_add(s.node);
    tracer_start(&s.node->service);
    partition_queries_start(&s.node->service);
    subjects_open(&s.node->service);
    s.node->service.monitor = monitor_create(&s.node->service);
    clients_start(&s.node->service);
    s.node->started = true;
    log_started(s.node);
    listeners_log(s.node);
    *node = s.node;
    return 0;
}

void node_reload(struct node *n)
{
    keyring_reload(n->keyring);
}

/* ---- accessors ---- */

void node_set_console(struct node *n, const struct console_file *files)
{
    n->endpoints.console = files;
}

void node_on_fatal(struct node *n, void (*fatal)(void *data, int status, const char *message), void *data)
{
    n->fatal = fatal;
    n->fatal_data = data;
}

uint16_t node_peer_port(const struct node *n)
{
    return rpc_port(n->rpc);
}

struct logger *node_logger(struct node *n)
{
    return n->logger;
}
