/* The modules that replicate data: rpc, consensus, the hosts of replicas, and the cluster. */
#include "node/app/adoption.h"
#include "node/app/listeners.h"
#include "node/app/module.h"
#include "node/app/node_events.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/moves/move_rates.h"
#include "node/config/memory_budget.h"
#include "node/consensus/leader_learner_rate.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/queue/history/span_exporter.h"
#include "node/queue/runtime.h"
#include "node/rpc/claims.h"
#include "node/service/forwarding.h"
#include "node/service/groups/coordinators.h"
#include "node/service/holds.h"
#include "node/service/schemas/filter_rights.h"
#include "node/service/storage_quota.h"
#include "node/session/authorize.h"
#include "node/transaction/runtime.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include "proto/version.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* No rule has this host, so only those for all hosts apply. */
static bool is_denied(void *service, const char *user, enum acl_resource resource, const char *name)
{
    const struct access_request request = {
        .user = user, .host = "?", .operation = ACL_WRITE, .resource = resource, .name = name};
    return authorize_is_denied_by_rule(&((struct service *)service)->sessions, &request);
}

static bool is_topic_denied(void *service, const char *user, const char *topic)
{
    return is_denied(service, user, ACL_TOPIC, topic);
}

static bool is_id_denied(void *service, const char *user, const char *transactional_id)
{
    return is_denied(service, user, ACL_TRANSACTIONAL_ID, transactional_id);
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

static struct rpc_claim_options describe_claim(const struct node *n)
{
    struct rpc_claim_options options = {.trusts_plaintext = accepts_plaintext_nodes(&n->config)};
    if (node_is_empty_founder(n)) {
        options.claim = n->config.replaces == n->config.node_id ? CLAIM_REPLACEMENT : CLAIM_ADDRESS;
        options.seeks_cluster_id = !n->cluster_id_is_set;
    }
    return options;
}

static int start_rpc(struct module_start *s)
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
                                        .siblings = n->siblings,
                                        .guests_need_tls = is_alone && !accepts_plaintext_nodes(c),
                                        .queue_bytes_max = c->peer_queue_bytes,
                                        .handshakes_max = n->files.peer_handshakes};
    n->rpc = rpc_create(&options);
    n->service.rpc = n->rpc;
    rpc_set_claim(n->rpc, describe_claim(n));
    int rv = rpc_listen(n->rpc, config_peer_bind_host(c), c->peer_port);
    return rv == 0
               ? 0
               : listeners_report_failure("peer-port", config_peer_bind_host(c), c->peer_port, rv, s->error);
}

static void stop_rpc(struct node *n)
{
    n->consensus = NULL;
    rpc_close(n->rpc, node_stop_next, n);
}

static size_t account_for_learner(void *data, uint64_t raft_group_id, uint32_t learner, size_t sent_bytes)
{
    struct node *n = data;
    return n->cluster != NULL
               ? move_rates_account(n->move_rates, n->cluster, raft_group_id, learner, sent_bytes)
               : SIZE_MAX;
}

static int start_consensus(struct module_start *s)
{
    struct node *n = s->node;
    const struct node_config *c = &n->config;
    if (n->is_superseded) /* The partitions follow in reconciler_mark_all_wiped. */
        journal_put_wiped(n->journal, METADATA_GROUP_ID);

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
    n->move_rates = move_rates_create(n->env);
    consensus_limit_learners(n->consensus, account_for_learner, n);
    return 0;
}

static void stop_consensus(struct node *n)
{
    consensus_close(n->consensus, node_stop_next, n);
}

static void free_consensus(struct node *n)
{
    flusher_destroy(n->flusher);
    log_cache_destroy(n->log_cache);
    /* A restore starts the modules again, and all cores must keep the limits that an operator has set. */
    n->config.throttle_min_bytes_per_s = n->throttle.configured_min;
    n->config.throttle_max_bytes_per_s = n->throttle.limits.max;
    throttle_close(&n->throttle);
    move_rates_destroy(n->move_rates);
}

static int create_broker(struct module_start *s)
{
    struct node *n = s->node;
    const struct broker_options options = {.env = n->env,
                                           .logger = n->logger,
                                           .metrics = &n->metrics,
                                           .consensus = n->consensus,
                                           .reserve = n->reserve,
                                           .throttle = &n->throttle,
                                           .remote = n->service.remote,
                                           .data_dir = n->data_dir,
                                           .journal = n->journal,
                                           .cache_bytes = n->config.cache_bytes,
                                           .produce_bytes = n->config.produce_bytes,
                                           .producer_expiry_ms = n->config.producer_expiry_ms,
                                           .producer_state_bytes = n->config.producer_state_bytes,
                                           .transaction_max_timeout_ms = n->config.transaction_max_timeout_ms,
                                           .retention_check_ms = n->config.retention_check_ms,
                                           .is_denied = is_topic_denied,
                                           .admit = storage_quota_admit,
                                           .admit_data = &n->service,
                                           .scrub_interval_ms = n->config.scrub_interval_ms,
                                           .scrub_bytes_per_s = n->config.scrub_bytes_per_s};
    n->broker = broker_create(&options);
    n->service.broker = n->broker;
    n->service.coordinators = coordinators_create(&n->service);
    return 0;
}

static void stop_broker(struct node *n)
{
    n->cluster = n->service.sessions.cluster = NULL;
    broker_destroy(n->broker);
    coordinators_destroy(n->service.coordinators);
    n->service.coordinators = NULL;
}

static int create_transaction_runtime(struct module_start *s)
{
    struct node *n = s->node;
    const struct transaction_runtime_options options = {
        .env = n->env,
        .logger = n->logger,
        .metrics = &n->metrics,
        .rpc = n->rpc,
        .broker = n->broker,
        .topic_partitions = n->config.transaction_state_partitions,
        .id_expiry_ms = n->config.transactional_id_expiry_ms,
        .expiry_check_ms = n->config.retention_check_ms,
        .is_denied = is_id_denied,
        .data = &n->service,
        .ids_max = n->config.max_transactional_ids,
        .open_max = n->config.max_open_transactions,
        .tables_bytes = memory_budget_transaction_bytes(&n->config),
        .partitions_max = n->config.transaction_max_partitions};
    n->service.transaction_runtime = transaction_runtime_create(&options);
    return 0;
}

static void free_transaction_runtime(struct node *n)
{
    transaction_runtime_destroy(n->service.transaction_runtime);
}

static int start_span_exporter(struct module_start *s)
{
    struct node *n = s->node;
    return span_exporter_create(n->env, &n->config, n->logger, &n->metrics, &n->span_exporter, s->error);
}

static void close_span_exporter(void *data)
{
    struct node *n = data;
    if (n->span_exporter != NULL)
        span_exporter_close(n->span_exporter, node_stop_next, n);
    else
        node_stop_next(n);
}

/* This waits, so it must follow stop_broker, which removes the last pointers to the closed cluster. */
static void flush_message_events(struct node *n)
{
    if (n->service.queue_runtime != NULL)
        queue_runtime_close(n->service.queue_runtime, close_span_exporter, n);
    else
        close_span_exporter(n);
}

static int create_queue_runtime(struct module_start *s)
{
    struct node *n = s->node;
    limit_configure(n->env, LIMIT_OPEN_RANGES, memory_budget_open_ranges(&n->config));
    const struct queue_runtime_options options = {
        .env = n->env,
        .logger = n->logger,
        .metrics = &n->metrics,
        .rpc = n->rpc,
        .broker = n->broker,
        .reserve = n->reserve,
        .data_dir = n->config.data_dir,
        .node_id = n->config.node_id,
        .cache_bytes = n->config.queue_cache_bytes,
        .index_bytes = memory_budget_index_bytes(&n->config),
        .transient_bytes = n->config.queue_transient_bytes,
        .history_bytes = n->config.history_bytes / max_u64(n->config.cores, 1),
        .history_ms = min_u64(n->config.history_retention_ms, n->config.erasure_deadline_ms / 2),
        .exporter = n->span_exporter,
        .transaction_max_timeout_ms = n->config.transaction_max_timeout_ms,
        .admit = storage_quota_admit,
        .hold_yields = hold_yields,
        .may_read_schema = author_may_read_schema,
        .compiler = n->service.schema_compiler,
        .admit_data = &n->service,
        .republish = server_republish,
        .republish_data = &n->server,
        .guard = forwarding_guard_of(&n->service),
        .exclusive_queue_lost = node_on_exclusive_queue_lost,
        .queue_unused = node_on_queue_unused,
        .declined = node_on_copy_declined,
        .notify = node_notify,
        .data = n};
    n->service.queue_runtime = queue_runtime_create(&options);
    return 0;
}

static void free_queue_runtime(struct node *n)
{
    queue_runtime_destroy(n->service.queue_runtime);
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
    n->self = (Flotilla__NodeRecord){.base = PROTOBUF_C_MESSAGE_INIT(&flotilla__node_record__descriptor),
                                     .id = n->config.node_id,
                                     .cores = n->config.cores,
                                     .peer_address = n->peer_address,
                                     .rack = n->config.rack,
                                     .disks_encrypted = n->config.disks_encrypted,
                                     .replica_capacity = n->config.max_replicas,
                                     .min_feature_level = FEATURE_LEVEL_MIN,
                                     .max_feature_level = env_max_feature_level(n->env),
                                     .software = (char *)(uintptr_t)version_of_node};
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

static int start_cluster(struct module_start *s)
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
                                            .disk_probe = n->disk_probe,
                                            .cluster_id = n->config.cluster_id,
                                            .self = &n->self,
                                            .peers = peers,
                                            .peer_count = list_peers(n, peers),
                                            .joins = has_joined(n),
                                            .addresses = n->has_addresses ? &n->addresses : NULL,
                                            .resets_time = n->config.reset_cluster_time,
                                            .default_partitions = n->config.default_partitions,
                                            .default_replicas = n->config.default_replicas,
                                            .offsets_partitions = n->config.offsets_partitions,
                                            .balancer_moves_per_node = n->config.balancer_moves_per_node,
                                            .replica_refill_delay_ms = n->config.replica_refill_delay_ms,
                                            .voter_replace_delay_ms = n->config.voter_replace_delay_ms,
                                            .leader_return_delay_ms = n->config.leader_return_delay_ms,
                                            .offset_jump = n->config.unsafe_offset_jump,
                                            .replicas = &broker_replica_callbacks,
                                            .replicas_data = n->broker,
                                            .access_control = n->config.security.access_control,
                                            .secrets_key_file = n->config.security.secrets_key_file,
                                            .initial_users = n->initial_users.items,
                                            .initial_user_count = n->initial_users.count,
                                            .accepts_plaintext_joins = accepts_plaintext_nodes(&n->config),
                                            .access_changed = node_on_access_changed,
                                            .queues_changed = node_on_queues_changed,
                                            .metadata_changed = node_on_metadata_changed,
                                            .dismiss_clients = node_dismiss_clients,
                                            .describe_space = node_describe_space,
                                            .expelled = node_on_expelled,
                                            .cores_changed = node_on_cores_changed,
                                            .data = n};
    int rv = cluster_start(&options, &n->cluster, node_on_cluster_started);
    if (rv != 0) {
        return error_set(s->error, rv, "can't open the cluster's metadata: %s", error_text(rv));
    }
    n->service.cluster = n->service.sessions.cluster = n->cluster;
    if (n->config.archive.url[0] != '\0')
        cluster_declare_archive(n->cluster);
    /* The observer is added last, so the lower layers handle an event before clients are notified. */
    n->peer_observer = (struct rpc_observer){
        .data = n, .peer_changed = node_on_peer_changed, .peer_silent = node_on_peer_silent};
    rpc_add_observer(n->rpc, &n->peer_observer);
    broker_set_cluster(n->broker, n->cluster);
    transaction_runtime_start(n->service.transaction_runtime, n->cluster);
    queue_runtime_set_cluster(n->service.queue_runtime, n->cluster);
    return 0;
}

/* The hosts exist before the cluster, which opens their replicas, but stop before it closes them. */
static void stop_cluster(struct node *n)
{
    queue_runtime_stop(n->service.queue_runtime);
    transaction_runtime_stop(n->service.transaction_runtime);
    if (n->cluster != NULL)
        cluster_close(n->cluster, n->clean, node_stop_next, n);
    else
        node_stop_next(n);
}

static int add_metrics(struct module_start *s)
{
    node_metrics_add(s->node);
    return 0;
}

static const struct module modules[] = {
    {.start = start_rpc, .stop_async = stop_rpc},
    {.start = start_consensus, .stop_async = stop_consensus, .free = free_consensus},
    {.start = start_span_exporter, .stop_async = flush_message_events},
    {.start = create_broker, .stop = stop_broker},
    {.start = create_transaction_runtime, .free = free_transaction_runtime},
    {.start = create_queue_runtime, .free = free_queue_runtime},
    {.start = start_cluster, .stop_async = stop_cluster},
    {.start = add_metrics, .stop = node_metrics_remove},
};

const struct module_table replication_modules = {modules, sizeof modules / sizeof modules[0]};
