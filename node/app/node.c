/* Starts and stops a node, by the tables in modules/. */
#include "node/app/join.h"
#include "node/app/listeners.h"
#include "node/app/module.h"
#include "node/config/core_budget.h"
#include "node/config/identify.h"
#include "node/config/memory_budget.h"
#include "node/env/core_count.h"
#include "node/env/limit_usage.h"
#include "node/env/linux/watchdog.h"
#include "node/env/decode_pool.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/version.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

static const struct module_table *const tables[] = {&foundation_modules, &replication_modules,
                                                    &services_modules};

static size_t module_count(void)
{
    size_t count = 0;
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++)
        count += tables[i]->count;
    return count;
}

static const struct module *module_at(size_t index)
{
    const struct module_table *const *table = tables;
    for (; index >= (*table)->count; table++)
        index -= (*table)->count;
    return &(*table)->modules[index];
}

static int complete_config(struct module_start *s)
{
    struct node *n = s->node;
    if (node_must_join(n->env, &n->config)) {
        return error_set(s->error, ERR_NOT_FOUND, "the node has not joined its cluster yet");
    }
    int rv = config_complete(&n->config, s->error);
    return rv != 0 || !node_is_first_core(n) ? rv : config_identify(n->env, &n->config, s->error);
}

static bool is_present(const struct node *n, size_t index)
{
    const struct module *m = module_at(index);
    return m->start != NULL || m->start_service != NULL ? index < n->modules_started : n->server_open;
}

static int start_modules(struct module_start *s)
{
    int rv = 0;
    while (rv == 0 && s->node->modules_started < module_count()) {
        const struct module *m = module_at(s->node->modules_started++);
        error_clear(s->error);
        if (m->start_service != NULL)
            m->start_service(&s->node->service);
        if (m->start != NULL)
            rv = m->start(s);
    }
    address_book_close(&s->node->addresses);
    return rv;
}

/* A node that cannot start again stays without modules until its owner stops it. */
static void restart(struct node *n)
{
    struct error error;
    memset(&n->files, 0, sizeof *n - offsetof(struct node, files));
    bool adopts = n->adopted_cluster_id[0] != '\0';
    bool was_superseded = n->is_superseded;
    if (n->failed || (n->switch_order.id == 0 && !adopts && !was_superseded))
        return;
    int rv = start_modules(&(struct module_start){n, &error});
    n->is_superseded = false;
    if (rv == 0 && was_superseded) {
        if (n->restarts != NULL)
            n->restarts(n->fatal_data, true);
        return;
    }
    if (rv == 0) {
        LOG(n->logger, LOG_INFO,
            adopts ? "adopted the cluster id of the peers" : "started on the restored data", "cluster=%s",
            n->config.cluster_id);
        return;
    }
    n->switch_order = (struct rpc_restore){0};
    n->adopted_cluster_id[0] = '\0';
    node_begin_stop(n, false);
    node_fail(n, rv, error_describe(&error));
}

void node_stop_next(void *data)
{
    struct node *n = data;
    while (n->modules_left > 0) {
        const struct module *m = module_at(--n->modules_left);
        if (!is_present(n, n->modules_left))
            continue;
        if (m->stop != NULL)
            m->stop(n);
        if (m->stop_service != NULL)
            m->stop_service(&n->service);
        if (m->stop_async != NULL) {
            m->stop_async(n);
            return;
        }
    }
    for (size_t i = module_count(); i-- > 0;)
        if (module_at(i)->free != NULL && is_present(n, i))
            module_at(i)->free(n);
    if (n->stopped == NULL) {
        restart(n);
        return;
    }
    metrics_close(&n->metrics);
    if (n->started)
        LOG(n->logger, LOG_INFO, node_is_first_core(n) ? "stopped" : "core stopped", "clean=%d", n->clean);
    logger_destroy(n->logger);
    void (*stopped)(void *data) = n->stopped;
    void *stopped_data = n->stopped_data;
    free(n);
    stopped(stopped_data);
}

void node_begin_stop(struct node *n, bool planned)
{
    n->stopping = true;
    n->is_stop_planned = planned;
    n->clean = planned && !n->failed;
    n->modules_left = module_count();
    node_stop_next(n);
}

void node_stop(struct node *n, bool planned, void (*stopped)(void *data), void *data)
{
    n->stopped = stopped;
    n->stopped_data = data;
    if (!n->stopping)
        node_begin_stop(n, planned);
}

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

/* Many modules read these shares from the configuration, so it must have the values in force. */
static void configure_limits(struct env *env, struct node_config *c)
{
    limit_enable_shares(env, c->security.access_control != ACCESS_OFF);
    c->requests_bytes = limit_configure(env, LIMIT_REQUEST_BYTES, c->requests_bytes);
    c->queue_publish_bytes = limit_configure(env, LIMIT_PUBLISH_BYTES, c->queue_publish_bytes);
    c->queue_delivery_bytes = limit_configure(env, LIMIT_DELIVERY_BYTES, c->queue_delivery_bytes);
    c->queue_transient_bytes = limit_configure(env, LIMIT_TRANSIENT_BYTES, c->queue_transient_bytes);
    c->produce_bytes = limit_configure(env, LIMIT_PRODUCE_BYTES, c->produce_bytes);
    c->inflight_bytes = limit_configure(env, LIMIT_PROPOSAL_BYTES, c->inflight_bytes);
    c->peer_queue_bytes = limit_configure(env, LIMIT_PEER_QUEUE_BYTES, c->peer_queue_bytes);
    (void)limit_configure(env, LIMIT_QUEUE_WORKING_SET, memory_budget_working_set_bytes(c));
    (void)limit_configure(env, LIMIT_USER_ENTRY_BYTES, memory_budget_entry_bytes(c));
    /* The gauges need these before their first use. */
    (void)limit_configure(env, LIMIT_TRANSACTIONAL_IDS, c->max_transactional_ids);
    (void)limit_configure(env, LIMIT_OPEN_TRANSACTIONS, c->max_open_transactions);
    (void)limit_configure(env, LIMIT_TRANSACTION_PARTITIONS, c->transaction_max_partitions);
    (void)limit_configure(env, LIMIT_SHARE_GROUPS, c->max_groups);
    (void)limit_configure(env, LIMIT_SHARE_GROUP_MEMBERS, c->group_max_members);
}

static struct node *create(struct env *env, const struct node_config *config)
{
    struct node *n = memory_zalloc(sizeof(*n));
    n->env = env;
    n->config = *config;
    n->cluster_id_is_set = config->cluster_id[0] != '\0';
    n->config.cores = MAX(config->cores, 1);
    n->config.core_count = MAX(config->core_count, n->config.cores);
    core_budget_divide(&n->config, env_memory_bytes(env));
    limit_configure(env, LIMIT_REPLICAS, n->config.max_replicas);
    env_set_core_count(env, core_budget_parts(config));
    configure_limits(env, &n->config);
    decode_pool_set_share(env, n->config.decoding_bytes);
    decode_pool_set_large(env, memory_budget_large_jobs(&n->config),
                          memory_budget_large_job_bytes(&n->config));
    metrics_init(&n->metrics);
    return n;
}

static void on_start_aborted(void *data)
{
    *(bool *)data = true;
}

void node_abort(struct node *n)
{
    struct env *env = n->env;
    bool *done = memory_zalloc(sizeof *done); /* GCC takes the address of a local for a dangling pointer. */
    node_stop(n, false, on_start_aborted, done);
    while (!*done)
        env_run_once(env, true);
    free(done);
}

unsigned node_count_hosts(const struct node *n)
{
    unsigned count = 0;
    for (unsigned i = 0; i < cluster_peer_count(n->cluster); i++)
        count += core_of_node(cluster_peer_at(n->cluster, i).id) == 0;
    return count;
}

static void log_started(struct node *n)
{
    char directory[1100];
    LOG(n->logger, LOG_INFO, "started",
        "version=%s cluster=%s data_dir=%s listen=%s client_port=%u peer_port=%u "
        "http_port=%u advertise=%s nodes=%u cores=%u memory_bytes=%llu",
        version_text, n->config.cluster_id, logger_quote(directory, sizeof(directory), n->config.data_dir),
        n->config.listen_host, node_port(n, PROTOCOL_NATIVE), node_peer_port(n), node_port(n, PROTOCOL_HTTP),
        n->config.advertise_host, node_count_hosts(n), n->config.cores,
        (unsigned long long)n->config.memory_bytes * n->config.cores);
}

int node_open(struct env *env, const struct node_config *config, struct rpc_siblings *siblings,
              struct node **node, struct error *error)
{
    struct node *n = *node = create(env, config);
    struct module_start s = {n, error};
    n->siblings = siblings;
    int rv = complete_config(&s);
    /* A further core would only repeat what core 0 has logged about its start. */
    enum log_level level = node_is_first_core(n) ? config->log_level : MAX(config->log_level, LOG_WARN);
    n->logger = logger_create(STDERR_FILENO, n->config.node_id, level, wall_ms, env);
    if (rv == 0)
        rv = core_budget_check(config, env_memory_bytes(env), error);
    if (rv == 0)
        rv = start_modules(&s);
    logger_set_level(n->logger, config->log_level);
    if (rv != 0)
        return rv;
    n->started = true;
    if (node_is_first_core(n)) {
        log_started(n);
        listeners_log(n);
    } else {
        LOG(n->logger, LOG_INFO, "core started", "client_port=%u peer_port=%u", node_port(n, PROTOCOL_NATIVE),
            node_peer_port(n));
    }
    return 0;
}

int node_start(struct env *env, const struct node_config *config, struct node **node, struct error *error)
{
    struct node *n;
    int rv = node_open(env, config, NULL, &n, error);
    if (rv != 0)
        node_abort(n);
    else
        *node = n;
    return rv;
}

void node_reload(struct node *n)
{
    if (n->keyring != NULL)
        keyring_reload(n->keyring);
}

/* ---- accessors ---- */

void node_on_fatal(struct node *n, void (*fatal)(void *data, int status, const char *message), void *data)
{
    n->fatal = fatal;
    n->fatal_data = data;
}

uint16_t node_peer_port(const struct node *n)
{
    return n->rpc != NULL ? rpc_port(n->rpc) : n->config.peer_port;
}

void node_start_watchdog(struct node *n)
{
    watchdog_start(n->env, &(struct watchdog_options){STDERR_FILENO, n->config.node_id, n->config.log_level,
                                                      &n->metrics, n->logger});
}

struct logger *node_logger(struct node *n)
{
    return n->logger;
}
