/* Allocates the state of all modules, and starts, steps and closes them in order. */
#include "node/cluster/cluster.h"

#include "node/base/assert.h"
#include "node/cluster/access_state.h"
#include "node/cluster/balancer/life_cycle.h"
#include "node/cluster/catch_up.h"
#include "node/cluster/clock/clock.h"
#include "node/cluster/cluster_metrics.h"
#include "node/cluster/common/context.h"
#include "node/cluster/controller/controller.h"
#include "node/cluster/controller/metadata_members.h"
#include "node/cluster/controller/producer_ids.h"
#include "node/cluster/controller/replica_counts.h"
#include "node/cluster/membership.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/nodes/cores.h"
#include "node/cluster/nodes/join.h"
#include "node/cluster/nodes/metadata_copy.h"
#include "node/cluster/operations/pending.h"
#include "node/cluster/operations/queue_batches.h"
#include "node/cluster/outage.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/readiness.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/cluster/recovery/recovery.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/replicas/replica_mover.h"
#include "node/cluster/role/role_state.h"
#include "node/cluster/routing/lease_state.h"
#include "node/cluster/secrets_state.h"
#include "node/cluster/served_stopwatch.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/consensus/image.h"
#include "node/env/limit_usage.h"
#include "node/rpc/cluster_level.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct instance {
    struct cluster cluster;
    Flotilla__NodeRecord *self_storage; /* Owns the strings of cluster.self. */
    struct error start_error;
    void (*started)(void *data, const struct error *error);
    bool is_closing_cleanly;
    void (*closed)(void *data);
    void *closed_data;

    /* What cluster.parts points to. The clock, the balancer and the metrics allocate their own state. */
    struct peer_table peers;
    struct slow_disk slow_disk;
    struct forwarder forwarder;
    struct loss_report loss_report;
    struct pending_losses pending_losses;
    struct replica_losses replica_losses;
    struct recoveries recoveries;
    struct reconciler reconciler;
    struct replica_mover mover;
    struct known_leadership leadership;
    struct role_state role_state;
    struct routing_lease routing_lease;
    struct operations operations;
    struct queue_batches batches;
    struct prepared_level prepared;
    struct upgrades upgrades;
    struct joins joins;
    struct cores own_cores;
    struct metadata_copy metadata_copy;
    struct controller controller_state;
    struct id_range id_range;
    struct metadata_members metadata_members;
    struct departures departures;
    struct membership membership;
    struct access_state access_state;
    struct cluster_secrets secrets_state;
    struct catch_up catch_up;
    struct readiness readiness;
    struct problem_cache problem_cache;
    struct outage outage;
    struct served_stopwatch stopwatch;
};

static struct instance *instance_of(struct cluster *c)
{
    return container_of(c, struct instance, cluster);
}

static void close_metadata_log(struct cluster *c);

/* ---- deferred work, run once per loop iteration ---- */

static void run_steps(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    if (c->is_opening || c->phase == CLUSTER_CLOSED) {
        return;
    }
    if (c->phase == CLUSTER_CLOSING && (prepared_of(c)->is_writing || peers_of(c)->is_saving)) {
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

    if (c->phase != CLUSTER_CLOSING) {
        reconciler_run(c);
    } else if (reconciler_close_step(c)) {
        close_metadata_log(c);
    }

    if (c->phase == CLUSTER_RUNNING) {
        replica_mover_step(c);
        cores_step(c);
    }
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
    instance_of(c)->self_storage = definition_copy(&self->base);
    c->self = *instance_of(c)->self_storage;
    if (core_of_node(self->id) != 0) {
        c->self.cores = 0; /* Only core 0 describes the host. */
    } else if (self->cores == 0) {
        c->self.cores = 1;
    }
    c->options.self = &c->self;
}

static void connect_parts(struct instance *i)
{
    struct cluster *c = &i->cluster;
    c->parts = (struct cluster_parts){
        .peers = &i->peers,
        .slow_disk = &i->slow_disk,
        .forwarder = &i->forwarder,
        .loss_report = &i->loss_report,
        .pending_losses = &i->pending_losses,
        .replica_losses = &i->replica_losses,
        .recoveries = &i->recoveries,
        .reconciler = &i->reconciler,
        .mover = &i->mover,
        .leadership = &i->leadership,
        .role_state = &i->role_state,
        .routing_lease = &i->routing_lease,
        .operations = &i->operations,
        .batches = &i->batches,
        .prepared = &i->prepared,
        .upgrades = &i->upgrades,
        .joins = &i->joins,
        .own_cores = &i->own_cores,
        .metadata_copy = &i->metadata_copy,
        .controller_state = &i->controller_state,
        .id_range = &i->id_range,
        .metadata_members = &i->metadata_members,
        .departures = &i->departures,
        .membership = &i->membership,
        .access_state = &i->access_state,
        .secrets_state = &i->secrets_state,
        .catch_up = &i->catch_up,
        .readiness = &i->readiness,
        .problem_cache = &i->problem_cache,
        .outage = &i->outage,
        .stopwatch = &i->stopwatch,
    };

    /* The callbacks of these modules' timers and requests need the cluster. */
    i->peers.cluster = c;
    i->slow_disk.cluster = c;
    i->loss_report.cluster = c;
    i->pending_losses.cluster = c;
    i->replica_losses.cluster = c;
    i->mover.cluster = c;
    i->leadership.cluster = c;
    i->routing_lease.cluster = c;
    i->batches.cluster = c;
    i->prepared.cluster = c;
    i->metadata_copy.cluster = c;
    i->access_state.cluster = c;
    i->catch_up.cluster = c;
    i->outage.cluster = c;
    i->stopwatch.cluster = c;
}

static struct cluster *create(const struct cluster_options *options,
                              void (*started)(void *data, const struct error *error))
{
    struct instance *i = memory_zalloc(sizeof *i);
    struct cluster *c = &i->cluster;
    connect_parts(i);
    c->run_steps = run_steps;
    c->options = *options;
    c->options.peers = NULL;
    c->options.addresses = NULL;
    c->options.joins = options->joins || core_of_node(options->self->id) != 0;
    c->env = options->env;
    c->logger = options->logger;
    i->started = started;
    c->id = copy_text(options->cluster_id);
    copy_self(c, options->self);

    i->pending_losses.recorded = reconciler_note_loss_recorded;
    list_init(&operations_of(c)->pending);
    list_init(&upgrades_of(c)->running);
    list_init(&recoveries_of(c)->running);
    list_init(&controller_state_of(c)->placing);
    list_init(&leadership_of(c)->transfers);
    reconciler_init(reconciler_of(c));
    replica_mover_init(mover_of(c));
    controller_state_of(c)->replica_counts = replica_counts_create();
    ids_init(id_range_of(c));
    queue_batches_init(c);
    requests_init(c, (struct local_controller){controller_serve, controller_needs_placement});
    catch_up_init(catch_up_of(c));
    routing_lease_init(routing_lease_of(c));
    c->parts.clock = clock_create(c, options);
    return c;
}

static void destroy(struct cluster *c)
{
    ASSERT(reconciler_of(c)->replicas == NULL);
    peers_close(c);
    fair_pool_close(&batches_of(c)->waiting_bytes);
    fair_pool_close(&forwarder_of(c)->placing_attempts);
    explicit_bzero(&secrets_state_of(c)->keys, sizeof secrets_state_of(c)->keys);
    definition_free(instance_of(c)->self_storage);
    free(c->id);
    free(c->parts.clock);
    replica_counts_destroy(controller_state_of(c)->replica_counts);
    if (c->metadata_log.metadata != NULL) {
        metadata_log_release(&c->metadata_log);
    }
    free(instance_of(c));
}

static void on_metadata_opened(void *data, int status, const char *message)
{
    struct cluster *c = data;
    struct error *error = &instance_of(c)->start_error;
    c->is_opening = false;
    if (status == 0) {
        status = peers_check_founders(c, error);
    } else {
        (void)error_set(error, status, "%s", message != NULL ? message : "");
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
        slow_disk_start(c, leadership_request_check);
        served_time_start(c);
        cluster_wake(c);
    }
    instance_of(c)->started(c->options.data, error);
}

static void on_start_failed(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    const struct instance *i = instance_of(c);
    i->started(c->options.data, &i->start_error);
}

/* Returns true if the cluster is new and this node has the lowest id. That node campaigns immediately, so a
 * new cluster does not have to wait for an election timeout. */
static bool should_campaign_first(const struct cluster *c)
{
    struct journal_group state;
    journal_get(c->options.journal, METADATA_GROUP_ID, &state);
    return state.term == 0 && !peers_of(c)->has_book && peers_of(c)->entries[0].id == c->self.id;
}

static int open_metadata_log(struct cluster *c)
{
    const struct metadata_log_options options = {
        .env = c->env,
        .logger = c->logger,
        .consensus = c->options.consensus,
        .data_dir = c->options.data_dir,
        .voters = peers_of(c)->voters.ids,
        .voter_count = peers_of(c)->voters.count,
        .joins = peers_of(c)->has_book,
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
                  void (*started)(void *data, const struct error *error))
{
    struct cluster *c = create(options, started);
    if (peers_start(c, options, clock_save, &instance_of(c)->start_error) != 0) {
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
    c->parts.metrics = cluster_metrics_add(c);
    c->parts.balancer = balancer_start(c);
    *cluster = c;
    return 0;
}

/* ---- close ---- */

static void on_closed(struct env_task *task)
{
    struct cluster *c = container_of(task, struct cluster, step_task);
    void (*closed)(void *data) = instance_of(c)->closed;
    void *data = instance_of(c)->closed_data;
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

static void close_metadata_log(struct cluster *c)
{
    c->phase = CLUSTER_CLOSED;
    if (!metadata_log_is_open(&c->metadata_log)) {
        on_metadata_closed(c);
        return;
    }
    metadata_log_close(&c->metadata_log, instance_of(c)->is_closing_cleanly, on_metadata_closed, c);
}

void cluster_close(struct cluster *c, bool clean, void (*closed)(void *data), void *data)
{
    ASSERT(c->phase < CLUSTER_CLOSING);
    instance_of(c)->is_closing_cleanly = clean;
    instance_of(c)->closed = closed;
    instance_of(c)->closed_data = data;
    c->phase = CLUSTER_CLOSING;
    clock_stop(c);
    slow_disk_stop(c);
    outage_stop(c);
    served_time_stop(c);
    metadata_copy_stop(c);
    leadership_stop(c);
    replica_mover_stop(c);
    prepared_level_stop(c);
    peers_stop(c, clean);
    upgrades_close(c);
    recoveries_close(c);
    controller_close(c);
    balancer_close(c);
    c->parts.balancer = NULL;
    known_losses_close(c);
    requests_close(c);
    operations_close(c);
    queue_batches_close(c);
    catch_up_close(c);
    routing_lease_close(c);
    ids_close(c);
    cluster_metrics_remove(c);
    c->parts.metrics = NULL;
    env_task_stop(c->env, &c->step_task);
    cluster_wake(c);
}
