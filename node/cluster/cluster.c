/* Starts and closes the cluster object, and implements the queries that need only local state. */
#include "node/base/assert.h"
#include "node/cluster/controller/replica_counts.h"
#include "node/cluster/internal.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/nodes/join.h"
#include "node/cluster/recovery/recovery.h"
#include "node/consensus/election/suspicion.h"
#include "node/consensus/image.h"
#include "node/env/limit_usage.h"
#include "node/rpc/cluster_level.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- deferred work, run once per loop iteration ---- */

static void run_steps(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    if (c->is_opening || c->phase == CLUSTER_CLOSED) {
        return;
    }
    if (c->phase == CLUSTER_CLOSING && (c->prepared.is_writing || c->tracking.is_saving)) {
        return;
    }
    if (c->phase == CLUSTER_RUNNING) {
        peers_step(c); /* It may report an expulsion, and the owner may then close the cluster. */
    }
    if (c->phase == CLUSTER_RUNNING) {
        prepared_level_step(c);
        metadata_log_trim(&c->metadata_log);
        membership_step(c);
        access_state_step(c);
        controller_step(c);
        secrets_step(c);
        balancer_step(c);
        metadata_members_step(c);
        departures_step(c);
        metadata_copy_step(c);
        loss_report_step(c);
        replica_losses_step(c);
        role_step(c);
        queue_changes_step(c);
        routing_lease_step(c);
        requests_step(c);
        operations_step(c);
        ids_step(c);
        leadership_step(c);
        transfer_all_step(c);
        readiness_step(c);
        outage_step(c);
    }
    reconciler_run(c);
    if (c->phase == CLUSTER_RUNNING) {
        replica_mover_step(c);
        cores_step(c);
    }
}

void cluster_wake(struct cluster *c)
{
    env_defer(c->env, &c->step_task, run_steps);
}

static void on_metadata_changed(void *data)
{
    struct cluster *c = data;
    rpc_set_cluster_level(c->options.rpc, metadata_feature_level(c->metadata_log.metadata));
    cluster_wake(c);
}

static void on_metadata_joined(void *data)
{
    reconciler_mark_all_wiped(data);
}

/* ---- start ---- */

static char *copy_text(const char *text)
{
    return memory_strdup(text == NULL ? "" : text);
}

static void copy_self(struct cluster *c, const Flotilla__NodeRecord *self)
{
    c->self_storage = definition_copy(&self->base);
    c->self = *c->self_storage;
    c->self.cores = core_of_node(self->id) != 0 ? 0 : self->cores > 1 ? self->cores : 1;
    c->options.self = &c->self;
}

static struct cluster *create(const struct cluster_options *options,
                              void (*started)(void *data, int status, const char *message))
{
    struct cluster *c = memory_zalloc(sizeof *c);
    c->options = *options;
    c->options.peers = NULL;
    c->options.addresses = NULL;
    c->options.joins = options->joins || core_of_node(options->self->id) != 0;
    c->env = options->env;
    c->logger = options->logger;
    c->started = started;
    c->id = copy_text(options->cluster_id);
    copy_self(c, options->self);
    list_init(&c->requests);
    list_init(&c->operations);
    list_init(&c->upgrades);
    list_init(&c->recoveries);
    list_init(&c->controller.placing);
    list_init(&c->leadership.transfers);
    reconciler_init(&c->reconciler);
    replica_mover_init(&c->mover);
    c->replica_counts = replica_counts_create();
    ids_init(&c->ids);
    queue_batches_init(c);
    fair_pool_init(&c->placing_attempts, c->env, options->metrics, LIMIT_CONTROLLER_REQUESTS);
    catch_up_init(&c->catch_up);
    routing_lease_init(&c->lease);
    clock_create(c, options);
    return c;
}

static void destroy(struct cluster *c)
{
    peers_close(c);
    fair_pool_close(&c->queues.waiting_bytes);
    fair_pool_close(&c->placing_attempts);
    explicit_bzero(&c->secrets.keys, sizeof c->secrets.keys);
    definition_free(c->self_storage);
    free(c->id);
    free(c->clock);
    replica_counts_destroy(c->replica_counts);
    if (c->metadata_log.metadata != NULL) {
        metadata_log_release(&c->metadata_log);
    }
    free(c);
}

static void on_metadata_opened(void *data, int status, const char *message)
{
    struct cluster *c = data;
    c->is_opening = false;
    if (status == 0 && (status = peers_check_founders(c)) != 0) {
        message = c->start_message;
    }
    if (c->phase == CLUSTER_CLOSING) {
        cluster_wake(c);
        return;
    }
    c->phase = status == 0 ? CLUSTER_RUNNING : CLUSTER_STOPPED;
    if (status == 0) {
        loss_report_start(c);
        role_start(c);
        leadership_start(c);
        slow_disk_start(c);
        served_time_start(c);
        cluster_wake(c);
    }
    c->started(c->options.data, status, message);
}

static void on_start_failed(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    c->started(c->options.data, c->start_status, c->start_message);
}

/* Returns true if the cluster is new and this node has the lowest id. That node campaigns immediately, so a
 * new cluster does not have to wait for an election timeout. */
static bool should_campaign_first(const struct cluster *c)
{
    struct journal_group state;
    journal_get(c->options.journal, METADATA_GROUP_ID, &state);
    return state.term == 0 && !c->tracking.has_book && c->peers[0].id == c->self.id;
}

static int open_metadata_log(struct cluster *c)
{
    const struct metadata_log_options options = {
        .env = c->env,
        .logger = c->logger,
        .consensus = c->options.consensus,
        .data_dir = c->options.data_dir,
        .voters = c->tracking.voters.ids,
        .voter_count = c->tracking.voters.count,
        .joins = c->tracking.has_book,
        .campaign_immediately = should_campaign_first(c),
        .joined = on_metadata_joined,
        .changed = on_metadata_changed,
        .data = c,
    };
    return metadata_log_open(&c->metadata_log, &options, on_metadata_opened);
}

static void register_with_rpc(struct cluster *c)
{
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_CONTROLLER, controller_handle_request, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_PREPARE_LEVEL, upgrade_handle_prepare, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_RECOVERY, recovery_handle_request, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_AWAIT_VERSION, catch_up_handle_await, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_ROUTING_LEASE, routing_lease_handle_request, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_METADATA_COPY, metadata_copy_handle_request, c);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_CLOCK, clock_handle_request, c);
    rpc_set_join_handler(c->options.rpc, join_handle_request, c);
}

int cluster_start(const struct cluster_options *options, struct cluster **cluster,
                  void (*started)(void *data, int status, const char *message))
{
    struct cluster *c = create(options, started);
    c->start_status = peers_start(c, options);
    if (c->start_status != 0) {
        c->phase = CLUSTER_STOPPED;
        env_defer(c->env, &c->step_task, on_start_failed);
        *cluster = c;
        return 0;
    }
    prepared_level_start(c);
    secrets_start(c);
    int rc = open_metadata_log(c);
    if (rc != 0) {
        destroy(c);
        return rc;
    }
    c->is_opening = true;
    register_with_rpc(c);
    clock_start(c);
    cluster_metrics_add(c);
    balancer_start(c);
    *cluster = c;
    return 0;
}

/* ---- close ---- */

static void on_closed(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    void (*closed)(void *data) = c->closed;
    void *data = c->closed_data;
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_CONTROLLER, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_PREPARE_LEVEL, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_RECOVERY, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_AWAIT_VERSION, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_ROUTING_LEASE, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_METADATA_COPY, NULL, NULL);
    rpc_set_request_handler(c->options.rpc, RPC_REQUEST_CLOCK, NULL, NULL);
    rpc_set_join_handler(c->options.rpc, NULL, NULL);
    consensus_set_gate(c->options.consensus, NULL, NULL);
    destroy(c);
    closed(data);
}

static void on_metadata_closed(void *data)
{
    struct cluster *c = data;
    env_task_stop(c->env, &c->step_task);
    env_defer(c->env, &c->step_task, on_closed);
}

void cluster_replicas_closed(struct cluster *c)
{
    c->phase = CLUSTER_CLOSED;
    if (!metadata_log_is_open(&c->metadata_log)) {
        on_metadata_closed(c);
        return;
    }
    metadata_log_close(&c->metadata_log, c->close_clean, on_metadata_closed, c);
}

void cluster_close(struct cluster *c, bool clean, void (*closed)(void *data), void *data)
{
    ASSERT(c->phase != CLUSTER_CLOSING);
    c->close_clean = clean;
    c->closed = closed;
    c->closed_data = data;
    c->phase = CLUSTER_CLOSING;
    clock_stop(c);
    slow_disk_stop(c);
    outage_stop(c);
    served_time_stop(c);
    metadata_copy_stop(c);
    leadership_stop(c);
    replica_mover_stop(c);
    prepared_level_stop(c);
    peers_stop(c);
    upgrades_close(c);
    recoveries_close(c);
    controller_close(c);
    balancer_close(c);
    known_losses_close(c);
    requests_close(c);
    operations_close(c);
    queue_batches_close(c);
    catch_up_close(c);
    routing_lease_close(c);
    ids_close(c);
    cluster_metrics_remove(c);
    env_task_stop(c->env, &c->step_task);
    cluster_wake(c);
}

/* ---- events ---- */

void cluster_leader_changed(struct cluster *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term)
{
    (void)node_id;
    (void)term;
    leadership_note_change(c, raft_group_id);
    cluster_wake(c);
}

/* ---- queries ---- */

const struct metadata *cluster_metadata(const struct cluster *c)
{
    return c->metadata_log.metadata;
}

bool cluster_metadata_has_room(struct cluster *c, size_t bytes)
{
    return metadata_space_has_room(&c->metadata_log.space, c->metadata_log.metadata, bytes,
                                   env_now_ns(c->env));
}

const char *cluster_id(const struct cluster *c)
{
    return c->id;
}

const Flotilla__NodeRecord *cluster_self_node(const struct cluster *c)
{
    return &c->self;
}

uint32_t cluster_self(const struct cluster *c)
{
    return c->self.id;
}

uint32_t cluster_controller(const struct cluster *c)
{
    return consensus_leader_of(c->options.consensus, METADATA_GROUP_ID, NULL);
}

uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch)
{
    uint64_t term = 0;
    uint32_t leader = consensus_leader_of(c->options.consensus, raft_group_id, &term);
    if (leader_epoch != NULL) {
        *leader_epoch = (int32_t)term;
    }
    return leader;
}

bool cluster_node_alive(const struct cluster *c, uint32_t node_id)
{
    return node_id == c->self.id || (node_id != 0 && rpc_peer_is_up(c->options.rpc, node_id));
}

bool cluster_host_alive(const struct cluster *c, uint32_t host_id)
{
    for (uint32_t core = metadata_core_count(cluster_metadata(c), host_id); core > 1; core--) {
        if (cluster_node_alive(c, node_id_of(host_id, core - 1))) {
            return true;
        }
    }
    return cluster_node_alive(c, host_id);
}

/* Returns true if the controller is known to reach the node. It publishes that for voters only. */
static bool follows_controller(const struct cluster *c, uint32_t node_id)
{
    return consensus_in_sync(c->options.consensus, METADATA_GROUP_ID, node_id) ||
           (c->metadata_log.is_ready && raft_group_replica_in_sync(c->metadata_log.group, node_id));
}

bool cluster_node_down_for(struct cluster *c, uint32_t node_id, uint64_t for_ns)
{
    const struct peer_state *peer = cluster_peer_state(c, node_id);
    if (cluster_node_alive(c, node_id) || !cluster_metadata_current(c) || follows_controller(c, node_id)) {
        return false;
    }
    return peer == NULL || env_now_ns(c->env) - peer->lost_ns >= for_ns;
}

bool cluster_node_silent_for(struct cluster *c, uint32_t node_id, uint64_t for_ns)
{
    const struct rpc *rpc = c->options.rpc;
    uint64_t silence_ms = rpc_peer_is_silent(rpc, node_id)
                              ? env_now_ms(c->env) - rpc_peer_received_ms(rpc, node_id)
                              : suspicion_reported_silence_ms(c->options.consensus, node_id);
    return silence_ms > 0 && silence_ms >= for_ns / NS_PER_MS && cluster_metadata_current(c) &&
           !follows_controller(c, node_id);
}

unsigned cluster_in_sync(const struct cluster *c, const struct partition_meta *partition,
                         uint32_t ids[PARTITION_NODES_MAX])
{
    unsigned count = 0;
    if (!cluster_node_alive(c, cluster_leader(c, partition->raft_group_id, NULL))) {
        return 0;
    }
    for (unsigned i = 0; i < partition->replica_count; i++) {
        uint32_t id = partition->replicas[i];
        if (cluster_node_alive(c, id) &&
            consensus_in_sync(c->options.consensus, partition->raft_group_id, id)) {
            ids[count++] = id;
        }
    }
    return count;
}

bool cluster_node_draining(const struct cluster *c, uint32_t node_id)
{
    const Flotilla__NodeRecord *node = metadata_node(c->metadata_log.metadata, node_id);
    return node != NULL && (node->draining || node->state == NODE_LEAVING);
}
