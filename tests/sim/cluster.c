/* Configures, starts, stops and restarts the nodes of a simulated cluster. */
#include "node/cluster/cluster.h"
#include "node/app/join.h"
#include "node/base/assert.h"
#include "node/cluster/common/context.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/config/memory_budget.h"
#include "node/env/env_ops.h"
#include "proto/error.h"
#include "tests/sim/checkers/answers.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/security/accounts.h"
#include <stdio.h>
#include <string.h>

enum { MS = 1000000 };
#define DATA_DIR "/data"
/* Visits the cores of a host from core 0, including those that it does not have. */
#define FOR_EACH_CORE(core, first) for (struct sim_node *core = (first); core != NULL; core = next_core(core))

static struct sim_node *next_core(struct sim_node *n)
{
    return core_of_node(n->id) + 1 < n->cluster->options.cores ? n + CLUSTER_MAX_HOSTS : NULL;
}

static void count(struct sim_node *n);

/* ---- starting ---- */

static void configure_listeners(struct node_config *c, bool has_protocols)
{
    char text[256];
    int size = snprintf(text, sizeof(text),
                        "native://:%d kafka://:%d outside=native://:19192?advertise=gateway:%u "
                        "outside=kafka://:19092?advertise=gateway:%u",
                        CLUSTER_CLIENT_PORT, CLUSTER_KAFKA_PORT,
                        cluster_outside_port(CLUSTER_OUTSIDE_CLIENT_PORT, c->node_id),
                        cluster_outside_port(CLUSTER_OUTSIDE_KAFKA_PORT, c->node_id));
    if (has_protocols)
        snprintf(text + size, sizeof(text) - (size_t)size, " amqp://:%d nats://:%d stomp://:%d pulsar://:%d",
                 CLUSTER_AMQP_PORT, CLUSTER_NATS_PORT, CLUSTER_STOMP_PORT, CLUSTER_PULSAR_PORT);
    ASSERT(listener_list_parse(&c->listeners, c->protocols, text, NULL) == 0);
}

static void configure_security(struct security_config *c, const struct sim_cluster_options *options)
{
    c->insecure = true; /* The simulator has no TLS. */
    if (options->is_secure) {
        c->access_control = ACCESS_ENFORCE;
        c->session_lifetime_ms = options->session_lifetime_ms;
        c->audit_log_bytes = 64 * 1024;
        c->audit_destinations |= (unsigned)options->has_audit_topic << AUDIT_TO_TOPIC;
        snprintf(c->super_users, sizeof(c->super_users), ACCOUNTS_SUPER_USER);
        snprintf(c->initial_users_file, sizeof(c->initial_users_file), ACCOUNTS_FILE);
    } else if (options->stores_access) {
        c->access_control = ACCESS_PERMISSIVE;
        c->audit_log = false;
    }
}

static void configure(struct sim_node *n, const struct sim_cluster_options *options)
{
    struct node_config *c = &n->config;
    config_defaults(c, &built_protocols);
    c->node_id = n->id;
    c->cores = options->cores > 1 ? options->cores : 1;
    if (options->mixes_cores)
        c->cores = 1 + (uint32_t)sim_random(n->cluster->sim, c->cores);
    c->http_off = true;
    configure_security(&c->security, options);
    c->guards_off = options->guards_off;
    c->group_consumer_session_timeout_ms = 1500; /* Kafka members cannot choose their own. */
    configure_listeners(c, options->has_protocols);
    c->queue_transient_bytes = options->has_protocols ? 32 * 1024 : 0;
    snprintf(c->webhook_hosts, sizeof(c->webhook_hosts), CLUSTER_WEBHOOK_HOST);
    snprintf(c->otlp_endpoint, sizeof(c->otlp_endpoint), SIM_COLLECTOR_URL);
    c->peer_port = CLUSTER_PEER_PORT;
    c->log_level = options->log_level;
    /* At the default limits, the throttle would never delay the small amount of data in a run. */
    if (c->node_id == 1 && !options->has_default_throttle)
        c->throttle_min_bytes_per_s = c->throttle_max_bytes_per_s = CONFIG_THROTTLE_LOWEST;
    c->offsets_partitions = 1;
    c->transaction_state_partitions = 1;
    c->heartbeat_ms = options->heartbeat_ms;
    c->election_timeout_ms = options->election_timeout_ms;
    c->leader_return_delay_ms = options->leader_return_delay_ms;
    c->entry_memory_bytes = options->entry_memory_bytes;
    c->cache_bytes = options->cache_bytes;
    if (!options->has_no_racks)
        snprintf(c->rack, sizeof(c->rack), CLUSTER_RACK_FORMAT, n->id);
    c->max_fetch_sessions = 2 * n->id; /* Some clients get no session. */
    c->shutdown_timeout_ms = 2000;
    c->retention_check_ms = c->cleaner_check_ms = 200;
    c->disk_reserve_bytes = 256 * 1024; /* The reserve file of a simulated disk takes real memory. */
    c->scrub_interval_ms = 3000;
    c->inflight_bytes = options->inflight_bytes;
    c->wal_bytes = options->storage.wal_bytes;
    if (options->storage.wal_checkpoint_ms != 0)
        c->wal_checkpoint_ms = options->storage.wal_checkpoint_ms;
    if (options->storage.erasure_deadline_ms != 0)
        c->erasure_deadline_ms = options->storage.erasure_deadline_ms;
    c->log_cache_bytes = options->storage.log_cache_bytes;
    c->memory_bytes = UINT64_C(1) << 30;
    memory_budget_divide(c, 0); /* The checkers read the derived limits. */
    if (options->remote_cache_bytes != 0)
        c->remote_cache_bytes = options->remote_cache_bytes;
    snprintf(c->data_dir, sizeof(c->data_dir), DATA_DIR);
    if (options->replace_delay_ms != 0)
        c->replica_refill_delay_ms = c->voter_replace_delay_ms = options->replace_delay_ms;
    if (options->replace_delay_ms != 0 || options->bucket != NULL)
        snprintf(c->cluster_id, sizeof(c->cluster_id), "sim"); /* A derived id would depend on the peers. */
    if (options->bucket != NULL) {
        sim_bucket_configure(&c->archive);
        c->archive.interval_ms = options->archive_interval_ms;
        c->archive.window_ms = options->archive_window_ms;
        c->archive.verify_bytes_per_s = 64 << 20;
    }
    if (n->id > options->count) {
        snprintf(c->advertise_host, sizeof(c->advertise_host), "n%u", n->id);
        return;
    }
    c->peer_count = options->count;
    for (unsigned i = 0; i < options->count; i++) {
        c->peers[i].id = i + 1;
        c->peers[i].port = CLUSTER_PEER_PORT;
        snprintf(c->peers[i].host, sizeof(c->peers[i].host), "n%u", i + 1);
    }
}

static void on_fatal(void *data, int status, const char *message)
{
    struct sim_node *n = data;
    LOG(n->logger, LOG_ERROR, "fatal error", "reason=\"%s\"", message);
    FOR_EACH_CORE (core, n)
        core->failed = true;
    if (status == ERR_NODE_RETIRED || status == ERR_NODE_MISMATCH)
        n->expelled_status = status;
}

static uint64_t now_ns(const struct sim_node *n)
{
    return sim_now_ns(n->cluster->sim);
}

/* Ends the node's process and schedules its restart after `down_ns`, as an init system would. */
static void end_process(struct sim_node *n, uint64_t down_ns)
{
    sim_host_kill(n->host);
    FOR_EACH_CORE (core, n) {
        assert_unregister_logger(core->logger);
        core->node = NULL;
        core->failed = core->stopped = core->stopping = core->frozen = core->is_switching = false;
    }
    n->process = NULL;
    n->is_joining = n->has_exited = false;
    n->restart_ns = cluster_node_is_member(n) ? now_ns(n) + down_ns : UINT64_MAX;
}

static struct env *prepare_loop(struct sim_node *n, struct env *env)
{
    if (n->cluster->options.tiny_limits != NULL) {
        tiny_limits_apply(n->cluster->options.tiny_limits, env);
        answers_watch(n, env);
    }
    return env;
}

static void prepare_process(struct sim_node *n)
{
    struct env *env = sim_host_env(n->host);
    if (env == NULL)
        env = sim_host_restart(n->host);
    env->sabotage = n->cluster->sabotage;
    env->small_thresholds = n->cluster->small_thresholds;
    env->max_feature_level = n->has_next ? cluster_next_level(n->cluster) : n->cluster->options.level;
    prepare_loop(n, env);
    n->incarnation++;
    if (n->config.security.access_control == ACCESS_ENFORCE)
        accounts_write_file(env, n->cluster->is_successor); /* A fault may have removed it. */
}

static struct env *open_loop(void *data, uint32_t core)
{
    const struct sim_node *n = data;
    ASSERT(core < n->cluster->options.cores);
    return prepare_loop(cluster_node(n->cluster, node_id_of(n->id, core)), sim_host_add_loop(n->host));
}

static void start_in_vain(void *data)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop};
    struct sim_node *n = data;
    struct error error;
    if (host_start(sim_host_env(n->host), &n->config, &callbacks, n, &n->process, &error) == 0)
        n->logger = node_logger(host_first_node(n->process));
}

/* Cuts the power during the blocking part of the start, which recovers the journal and replays the WAL. */
static void interrupt_start(struct sim_node *n)
{
    n->interrupted_starts--;
    prepare_process(n);
    sim_host_crash_during(n->host, start_in_vain, n);
    counters_add(n->cluster->counters, "starts_interrupted", 1);
    end_process(n, sim_random(n->cluster->sim, 20) * MS);
}

static void fail_start(struct sim_node *n, int status, const char *message)
{
    fprintf(stderr, "node %u failed to start: %s\n", n->id, message);
    counters_add(n->cluster->counters, "node_start_failures", 1);
    counters_add(n->cluster->counters, "old_versions_rejected", status == ERR_UNSUPPORTED_VERSION);
    if (status == ERR_NODE_RETIRED)
        n->expelled_status = status;
}

/* The node starts, or tries again, at the next cluster_step. */
static void on_joined(void *data, int status, const char *message)
{
    struct sim_node *n = data;
    n->is_joining = false;
    n->logger = NULL;
    n->restart_ns = status == 0 ? 0 : cluster_node_is_member(n) ? now_ns(n) + 200 * MS : UINT64_MAX;
    if (status != 0)
        fail_start(n, status, message);
}

/* Gives a node that is no founder the current addresses of the others. */
static void list_contacts(struct sim_node *n)
{
    struct node_config *c = &n->config;
    c->join_count = 0;
    for (const struct sim_node *other = n->cluster->nodes; other < n->cluster->nodes + n->cluster->count;
         other++) {
        if (other == n || !cluster_node_is_member(other) || c->join_count == CONFIG_PEERS_MAX)
            continue;
        struct address *a = &c->join[c->join_count++];
        snprintf(a->host, sizeof(a->host), "n%u", other->id);
        a->port = other->config.peer_port;
    }
}

static void join(struct sim_node *n)
{
    struct error error = {0};
    struct node_join *j;
    if (n->config.node_id_is_set && n->config.peer_port != CLUSTER_PEER_PORT)
        n->config.replaces = n->id; /* The cluster may not know the new address yet. */
    int rv = node_join_start(sim_host_env(n->host), &n->config, &j, on_joined, n, &error);
    if (rv != 0) {
        fail_start(n, rv, error.message);
        end_process(n, 200 * MS);
        return;
    }
    counters_add(n->cluster->counters, "nodes_readmitted", n->config.node_id_is_set);
    n->is_joining = true;
    n->logger = node_join_logger(j);
    n->restart_ns = UINT64_MAX;
}

static void observe_start(struct sim_node *n)
{
    if (n->cluster->open_segments != 0)
        flusher_limit_files(n->node->flusher, n->cluster->open_segments);
    if (n->cluster->options.tiny_limits != NULL) /* They may have changed during the start. */
        tiny_limits_apply(n->cluster->options.tiny_limits, n->node->env);
    wal_coverage_init(&n->wal_coverage, n->node);
    if (n->cluster->observer.started != NULL)
        n->cluster->observer.started(n->cluster->observer.data, n);
}

static void on_core_started(void *data, uint32_t core, struct node *node)
{
    struct sim_node *host = data, *n = cluster_node(host->cluster, node_id_of(host->id, core));
    if (core > 0) {
        n->config = host->config;
        snprintf(n->config.data_dir, sizeof(n->config.data_dir), DATA_DIR "/cores/%u", core);
        n->incarnation++;
        /* A removed core loses its directory. */
        struct journal_group metadata;
        journal_get(node->journal, METADATA_GROUP_ID, &metadata);
        n->wipe_count += metadata.term == 0;
        counters_add(n->cluster->counters, "cores_started", 1);
    }
    n->node = node;
    n->logger = node_logger(node);
    observe_start(n);
}

static void on_core_stopping(void *data, uint32_t core, struct node *node)
{
    struct sim_node *host = data, *n = cluster_node(host->cluster, node_id_of(host->id, core));
    (void)node;
    count(n);
    counters_add(n->cluster->counters, "cores_removed", host->process != NULL);
    if (n->cluster->observer.stopping != NULL && !n->is_switching)
        n->cluster->observer.stopping(n->cluster->observer.data, n);
    n->stopping = true;
    n->is_switching = false;
    n->stop_count++;
}

static void on_core_restarts(void *data, uint32_t core, bool has_ended)
{
    struct sim_node *host = data, *n = cluster_node(host->cluster, node_id_of(host->id, core));
    if (!has_ended) {
        on_core_stopping(data, core, n->node);
        n->is_switching = true;
        counters_add(n->cluster->counters, "former_directories_marked", 1);
        return;
    }

    n->stopping = n->is_switching = false;
    n->incarnation++;
    observe_start(n);
}

static void on_core_stopped(void *data, uint32_t core)
{
    struct sim_node *host = data, *n = cluster_node(host->cluster, node_id_of(host->id, core));
    n->stopped = n->stopping = core == 0;
    if (core > 0)
        n->node = NULL;
}

static bool start(struct sim_node *n)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop,
                                                    .node_started = on_core_started,
                                                    .node_stopping = on_core_stopping,
                                                    .node_stopped = on_core_stopped,
                                                    .node_restarts = on_core_restarts,
                                                    .fatal = on_fatal};
    struct error error = {0};
    prepare_process(n);
    if (n->id > n->cluster->founders)
        list_contacts(n);
    if (node_must_join(sim_host_env(n->host), &n->config)) {
        join(n);
        return false;
    }
    int rv = host_start(sim_host_env(n->host), &n->config, &callbacks, n, &n->process, &error);
    if (rv != 0) {
        fail_start(n, rv, error.message);
        end_process(n, 200 * MS);
        return false;
    }
    /* With its id in its settings, a node that has joined keeps that id after the loss of its disk. */
    n->config.node_id_is_set |= n->id > n->cluster->founders;
    return true;
}

/* Links the cores that the hosts may have, in the order of their slots. */
static void link_nodes(struct sim_cluster *c)
{
    struct sim_node *next = NULL;
    for (unsigned core = cluster_has_cores(c) ? c->options.cores : 1; core-- > 0;) {
        for (uint32_t id = c->count; id > 0; id--) {
            struct sim_node *n = &c->nodes[slot_of_node(node_id_of(id, core))];
            n->cluster = c;
            n->id = node_id_of(id, core);
            n->slot = slot_of_node(n->id);
            n->first_core = &c->nodes[id - 1];
            n->host = n->first_core->host;
            n->next = next;
            next = n;
        }
    }
}

static struct sim_node *create_node(struct sim_cluster *c)
{
    ASSERT(c->count + cluster_has_cores(c) < CLUSTER_MAX_HOSTS);
    struct sim_node *n = &c->nodes[c->count++];
    char name[16];
    snprintf(name, sizeof(name), "n%u", c->count);
    n->disk_of = c->count;
    n->is_lost = false;
    n->has_next = c->options.installs_next;
    if (n->host == NULL)
        n->host = sim_host_create(c->sim, name);
    link_nodes(c);
    if (c->options.bucket != NULL)
        sim_bucket_attach(c->options.bucket, n->host);
    configure(n, &c->options);
    return n;
}

void cluster_set_clock_error(struct sim_node *n, int64_t error_ms)
{
    sim_host_step_wall_clock(n->host, error_ms - n->clock_error_ms);
    n->cluster->has_stepped_clock |= error_ms != n->clock_error_ms;
    n->clock_error_ms = error_ms;
}

static void start_founders(struct sim_cluster *c)
{
    while (c->count < c->founders) {
        struct sim_node *n = create_node(c);
        if (n->id == 1 && c->founders >= 3)
            cluster_set_clock_error(n, c->options.first_clock_error_ms);
        bool ok = start(n);
        ASSERT(ok);
    }
}

static void init_without_nodes(struct sim_cluster *c, struct sim *sim,
                               const struct sim_cluster_options *options, struct counters *counters)
{
    memset(c, 0, sizeof(*c));
    c->sim = sim;
    c->options = *options;
    c->options.level = options->level != 0 ? options->level : FEATURE_LEVEL_MAX;
    c->founders = options->count;
    c->counters = counters;
    c->sabotage = options->sabotage;
    c->small_thresholds = options->small_thresholds;
    c->open_segments = options->storage.open_segments;
}

void cluster_init(struct sim_cluster *c, struct sim *sim, const struct sim_cluster_options *options,
                  struct counters *counters)
{
    init_without_nodes(c, sim, options, counters);
    start_founders(c);
}

void cluster_init_copy(struct sim_cluster *c, const struct sim_cluster *original)
{
    init_without_nodes(c, sim_create(sim_random(original->sim, UINT64_MAX)), &original->options,
                       original->counters);
    for (unsigned i = 0; i < original->count; i++) {
        struct sim_node *n = create_node(c);
        n->config = original->nodes[i].config;
        n->has_next = c->options.has_upgrade;
        n->config.webhook_hosts[0] = '\0'; /* The endpoint is in the other simulation. */
    }
    for (const struct sim_node *n = original->nodes; n < original->nodes + original->count; n++) {
        struct sim_host *host = c->nodes[n->disk_of - 1].host;
        sim_host_kill(host);
        sim_disk_copy(host, n->host);
    }
}

void cluster_bootstrap_again(struct sim_cluster *c, unsigned count)
{
    c->founders = c->options.count = count;
    c->options.replace_delay_ms = 0;
    c->is_successor = true;
    c->was_founded_older = false;
    start_founders(c);
}

void cluster_install_next(struct sim_cluster *c)
{
    c->options.installs_next = true;
    for (struct sim_node *n = c->nodes; n < c->nodes + c->count; n++) {
        if (!n->has_next && n->node != NULL)
            cluster_kill(n, 0);
        n->has_next = true;
    }
}

void cluster_use_bucket(struct sim_cluster *c, struct sim_bucket *bucket)
{
    c->options.bucket = bucket;
    for (unsigned i = 0; i < c->count; i++)
        sim_bucket_attach(bucket, c->nodes[i].host);
}

struct sim_node *cluster_add_node(struct sim_cluster *c, uint32_t replaces)
{
    struct sim_node *n = create_node(c);
    n->config.replaces = replaces;
    return n;
}

void cluster_change_peer_port(struct sim_node *n, uint16_t port)
{
    struct sim_cluster *c = n->cluster;
    n->config.peer_port = port;
    if (n->id <= c->founders && c->founders > 1)
        n->config.replaces = n->id; /* Its disk may be wiped before the cluster knows the new address. */
    for (unsigned i = 0; i < c->founders && n->id <= c->founders; i++)
        c->nodes[i].config.peers[n->id - 1].port = port;
}

/* ---- stopping ---- */

static const char *const limit_names[THRESHOLDS] = {
#define X(name, text) text,
    THRESHOLD_TABLE(X)
#undef X
};

static void count_metric(struct counters *counters, const char *metric, const struct metric *m)
{
    char name[COUNTER_NAME_SIZE];
    if (m->kind != METRIC_COUNTER || *m->counter == 0)
        return;
    const char *quote = strchr(m->labels, '"');
    if (strcmp(metric, "flotilla_raft_guard_total") == 0 && quote != NULL)
        snprintf(name, sizeof(name), "guard %.*s", (int)strcspn(quote + 1, "\""), quote + 1);
    else
        snprintf(name, sizeof(name), "%s", metric + strlen("flotilla_"));
    counters_add(counters, name, *m->counter);
}

/* Adds the node's metrics to the counters. It skips a stopping node, which was counted when the stop began
 * and may already be freed. */
static void count(struct sim_node *n)
{
    if (n->node == NULL || n->stopping)
        return;
    for (const struct metric_family *f = n->node->metrics.families; f != NULL; f = f->hh.next)
        LIST_FOR_EACH (q, &f->metrics)
            count_metric(n->cluster->counters, f->name, LIST_ITEM(q, struct metric, node));
    for (unsigned i = 0; i < THRESHOLDS; i++)
        counters_add(n->cluster->counters, limit_names[i], n->node->env->thresholds_exceeded[i]);
    tiny_limits_count(n->node->env, n->cluster->counters);
    wal_coverage_count_totals(n->node, n->cluster->counters);
}

void cluster_count(struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        count(n);
}

void cluster_unregister_loggers(struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        assert_unregister_logger(n->logger);
}

void cluster_kill(struct sim_node *n, uint64_t down_ns)
{
    FOR_EACH_CORE (core, n->first_core)
        count(core);
    end_process(n->first_core, down_ns);
}

void cluster_crash(struct sim_node *n, uint64_t down_ns)
{
    FOR_EACH_CORE (core, n->first_core) {
        count(core);
        if (core->node != NULL && !core->stopping)
            wal_coverage_count_crash(core->node, n->cluster->counters);
    }
    sim_host_crash(n->host);
    end_process(n->first_core, down_ns);
}

void cluster_crash_all(struct sim_cluster *c, uint64_t down_ns)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i].node != NULL)
            cluster_crash(&c->nodes[i], sim_random(c->sim, down_ns));
}

void cluster_destroy_nodes(struct sim_cluster *c)
{
    for (struct sim_node *n = c->nodes; n < c->nodes + c->count; n++) {
        cluster_crash(n, 0);
        sim_disk_wipe(n->host);
        cluster_set_clock_error(n, 0); /* It might not be in the minority any more. */
        FOR_EACH_CORE (core, n)
            *core = (struct sim_node){.cluster = c,
                                      .id = core->id,
                                      .slot = core->slot,
                                      .first_core = n,
                                      .host = core->host,
                                      .incarnation = core->incarnation,
                                      .is_lost = true};
    }
    c->count = 0;
}

static void on_stopped(void *data)
{
    struct sim_node *n = data;
    n->has_exited = true;
}

void cluster_stop(struct sim_node *n)
{
    n = n->first_core;
    struct host *process = n->process;
    if (process == NULL || n->stopping || n->failed)
        return;
    n->process = NULL;
    host_stop(process, true, on_stopped, n);
}

void cluster_wipe(struct sim_node *n)
{
    sim_disk_wipe(n->host);
    FOR_EACH_CORE (core, n->first_core)
        core->wipe_count++;
}

void cluster_swap_disks(struct sim_node *a, struct sim_node *b)
{
    uint32_t disk = a->disk_of;
    sim_disk_swap(a->host, b->host);
    a->disk_of = b->disk_of;
    b->disk_of = disk;
}

void cluster_freeze(struct sim_node *n)
{
    sim_host_freeze(n->host);
    FOR_EACH_CORE (core, n->first_core)
        core->frozen = true;
}

void cluster_freeze_core(struct sim_node *n)
{
    sim_loop_freeze(n->node->env);
    n->frozen = true;
}

void cluster_thaw(struct sim_node *n)
{
    sim_host_thaw(n->host);
    FOR_EACH_CORE (core, n->first_core)
        core->frozen = false;
}

/* ---- restarts ---- */

static void note_retirements(struct sim_cluster *c, const struct sim_node *n)
{
    size_t count;
    const uint32_t *ids = metadata_retired_nodes(cluster_metadata(n->node->cluster), &count);
    for (size_t i = 0; i < count; i++)
        c->nodes[host_of_node(ids[i]) - 1].is_retired |= core_of_node(ids[i]) == 0;
}

static void on_loss_accepted(void *data, int status, const Flotilla__ControllerResponse *response,
                             bool uncertain)
{
    (void)data, (void)status, (void)response, (void)uncertain; /* An open loss is accepted again. */
}

bool cluster_is_uncommitted_hole(const struct sim_cluster *c, const Flotilla__KnownLoss *loss)
{
    bool has_doubt = false;
    CLUSTER_FOR_EACH_NODE (n, c) {
        const struct raft_group *g = cluster_replica_on(n, loss->raft_group_id);
        if (g == NULL || raft_group_role(g) == RAFT_GROUP_FAILED || probe_awaits_patch(g))
            continue;
        if (raft_group_commit_index(g) >= loss->first_index)
            return false;
        has_doubt |= probe_is_in_doubt(g);
    }
    return loss->kind == LOSS_HOLE && has_doubt;
}

/* Acts as the operator, who knows that a wiped disk will not return. The checkers still require every
 * acknowledged record of a partition with several replicas. */
static void accept_expected_losses(struct sim_node *n)
{
    struct cluster *c = n->node->cluster;
    if (c == NULL || c->phase != CLUSTER_RUNNING || cluster_controller(c) != n->id ||
        !list_empty(&forwarder_of(c)->requests))
        return;

    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(c), &count);
    for (size_t i = 0; i < count; i++) {
        if (losses[i]->state != LOSS_OPEN ||
            (losses[i]->kind == LOSS_EMPTY_REPLICA &&
             cluster_node(n->cluster, losses[i]->node_id)->first_core->stands_in) ||
            (losses[i]->kind != LOSS_EMPTY_REPLICA && !cluster_is_uncommitted_hole(n->cluster, losses[i])))
            continue;
        n->cluster->has_accepted_hole |= losses[i]->kind == LOSS_HOLE;
        Flotilla__AcceptLoss body = FLOTILLA__ACCEPT_LOSS__INIT;
        body.id = losses[i]->id;
        body.revision = losses[i]->revision;
        const Flotilla__ControllerRequest request =
            request_for_command(METADATA_COMMAND(ACCEPT_LOSS, .accept_loss = &body));
        request_send(c, &request, 1000, on_loss_accepted, NULL);
        return;
    }
}

void cluster_step(struct sim_cluster *c)
{
    CLUSTER_FOR_EACH_NODE (n, c)
        if (n->node != NULL && !n->stopping)
            note_retirements(c, n);
    for (unsigned i = 0; i < c->count; i++) {
        struct sim_node *n = &c->nodes[i];
        if (n->is_joining && n->join_crash_ns != 0 && now_ns(n) >= n->join_crash_ns) {
            n->join_crash_ns = 0;
            counters_add(c->counters, "joins_interrupted", 1);
            cluster_crash(n, sim_random(c->sim, 100) * MS);
        } else if (n->node == NULL) {
            if (now_ns(n) >= n->restart_ns && n->interrupted_starts > 0)
                interrupt_start(n);
            else if (now_ns(n) >= n->restart_ns)
                start(n);
        } else if (n->has_exited) {
            end_process(n, sim_random(c->sim, 300) * MS);
        } else if (n->failed) {
            counters_add(c->counters, n->is_retired ? "retired_nodes_exited" : "node_fatal_errors", 1);
            cluster_kill(n, 50 * MS + sim_random(c->sim, 500) * MS);
        }
        FOR_EACH_CORE (core, n) {
            core->has_run = n->iterations != sim_host_iterations(n->host);
            if (core->has_run && cluster_node_is_up(core))
                wal_coverage_step(&core->wal_coverage, core->node, c->counters);
        }
        if (n->has_run && cluster_node_is_up(n))
            accept_expected_losses(n);
        n->iterations = sim_host_iterations(n->host);
    }
}

static bool has_begun_or_ended_switch(const struct sim_node *n)
{
    if (n->is_switching)
        return !n->node->stopping && n->node->cluster != NULL;
    return n->node != NULL && !n->stopping && n->node->stopping;
}

static bool has_switch_event(void *cluster)
{
    const struct sim_cluster *c = cluster;
    CLUSTER_FOR_EACH_NODE (n, c)
        if (has_begun_or_ended_switch(n))
            return true;
    return false;
}

void cluster_run_switching(struct sim_cluster *c, uint64_t duration_ns)
{
    sim_run_until(c->sim, duration_ns, has_switch_event, c);
    CLUSTER_FOR_EACH_NODE (n, c) {
        if (!has_begun_or_ended_switch(n))
            continue;
        n->stopping = n->is_switching = !n->is_switching;
        n->incarnation += !n->is_switching;
        if (!n->is_switching)
            observe_start(n);
    }
}
