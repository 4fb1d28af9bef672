/* Starts and stops the nodes of a host. See host.h.
 *
 * The loop of core 0 owns the state of all cores, and sends orders to their loops, which send reports back:
 *
 *    IDLE -start-> STARTING -> RUNNING -stop-> STOPPING -> DRAINED -close-> CLOSING -> IDLE
 *
 * A core that fails to start returns from STARTING to IDLE, and one that need not wait for the others from
 * STOPPING. Orders and reports of core 0 are plain calls, so a host with one core behaves like a bare node.
 */
#include "node/app/host.h"
#include "node/app/host_shared.h"
#include "node/app/listeners.h"
#include "node/app/module.h"
#include "node/config/cores.h"
#include "node/rpc/siblings.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/inspect/vacancy.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RETRY_S = 10 };

enum core_state { CORE_IDLE, CORE_STARTING, CORE_RUNNING, CORE_STOPPING, CORE_DRAINED, CORE_CLOSING };

/* What a core needs to start. Its loop frees it. */
struct core_start {
    struct node_config config;
    struct identity identity;
};

struct core {
    struct host *host;
    uint32_t index;
    struct env *env; /* NULL until the core first starts. */

    /* Only the loop of core 0 uses these. */
    enum core_state state;
    bool has_failed; /* The core must not start again, unless `retry` runs. */
    struct env_timer retry;
    bool is_outdated; /* Its directory must be removed when it has stopped. */

    /* Only the core's own loop uses this. */
    struct node *node;

    /* The sender writes the arguments of a message before it posts it. */
    struct env_post order, close, reload, report, drained, failure;
    struct core_start *start;
    bool is_stop_planned, awaits_others;
    atomic_bool is_reload_pending;
    struct error error;
};

struct host {
    struct node_config config; /* Constant after host_start. */
    struct rpc_siblings *siblings;
    const struct host_callbacks *callbacks;
    void *data;
    struct core *cores[HOST_CORES_MAX]; /* NULL for a core that has never been listed. */
    uint32_t listed_count;              /* The cores below this number are members of the cluster. */
    bool is_listing_current;            /* The number comes from current metadata. */
    bool has_started, has_failed;

    bool is_stop_planned;
    unsigned flushing_loops;
    void (*stopped)(void *data); /* Not NULL after host_stop. */
    void *stopped_data;
};

static void follow_members(struct host *h);
static void review(struct host *h);

/* Passes an order or a report between the loop of core 0 and that of `core`. */
static void pass(struct core *core, struct core *to, struct env_post *post, void (*cb)(struct env_post *post))
{
    if (core->index == 0)
        cb(post);
    else
        env_post(to->env, post, cb);
}

static void order(struct core *core, struct env_post *post, void (*cb)(struct env_post *post))
{
    pass(core, core, post, cb);
}

static void report(struct core *core, struct env_post *post, void (*cb)(struct env_post *post))
{
    pass(core, core->host->cores[0], post, cb);
}

/* ---- reports, on the loop of core 0 ---- */

static void fail(struct host *h, const struct error *error)
{
    if (h->has_failed)
        return;
    h->has_failed = true;
    if (h->callbacks->fatal != NULL)
        h->callbacks->fatal(h->data, error->code, error_describe(error));
}

static void on_retry(struct env_timer *timer)
{
    struct core *core = container_of(timer, struct core, retry);
    core->has_failed = false;
    follow_members(core->host);
}

/* The other cores keep running, because only they can delete data. */
static void wait_for_space(struct core *core)
{
    const struct core *first = core->host->cores[0];
    char quoted[320];
    if (core->host->stopped != NULL)
        return;
    LOG(first->node->logger, LOG_WARN, "a core cannot start on a full disk, will try again", "reason=%s",
        logger_quote(quoted, sizeof quoted, error_describe(&core->error)));
    env_timer_start(first->env, &core->retry, RETRY_S * NS_PER_S, on_retry);
}

static void on_failure_report(struct env_post *post)
{
    struct core *core = container_of(post, struct core, failure);
    core->has_failed = true;
    /* All cores retire together. Core 0 ends the process when it has recorded that. */
    if (core->index > 0 && core->error.code == ERR_NODE_RETIRED)
        review(core->host);
    else if (core->state == CORE_STARTING && core->error.code == ERR_NO_SPACE)
        wait_for_space(core);
    else
        fail(core->host, &core->error);
}

static void enter(struct core *core, enum core_state state)
{
    core->state = state;
    review(core->host);
}

static void on_started_report(struct env_post *post)
{
    enter(container_of(post, struct core, report), CORE_RUNNING);
}

static void on_drained_report(struct env_post *post)
{
    enter(container_of(post, struct core, drained), CORE_DRAINED);
}

static void discard_directory(struct host *h, uint32_t index)
{
    const struct core *first = h->cores[0];
    int status = core_dir_remove(first->env, h->config.data_dir, index);
    if (status != 0 && first->node != NULL)
        LOG(first->node->logger, LOG_WARN, "cannot remove the directory of an unused core; delete it",
            "directory=cores/%" PRIu32 " error=%s", index, error_name(status));
}

/* The metadata log of a removed core has secrets that no later erasure would reach. A directory with
 * partitions stays, because a recovery may have lost the core's record, and these may be the last copies. */
static void discard_removed_cores(struct host *h)
{
    struct env *env = h->cores[0]->env;
    uint64_t directories = core_dirs_list(env, h->config.data_dir);
    for (uint32_t i = h->listed_count; i < HOST_CORES_MAX; i++)
        if ((directories & UINT64_C(1) << i) && (h->cores[i] == NULL || h->cores[i]->state == CORE_IDLE) &&
            core_dir_is_vacant(env, h->config.data_dir, i))
            discard_directory(h, i);
}

static void on_stopped_report(struct env_post *post)
{
    struct core *core = container_of(post, struct core, report);
    if (core->is_outdated)
        discard_directory(core->host, core->index);
    core->is_outdated = false;
    core->state = CORE_IDLE;
    if (core->host->is_listing_current && core->host->stopped == NULL)
        discard_removed_cores(core->host);
    enter(core, CORE_IDLE);
}

/* ---- orders, on the loop of each core ---- */

static void on_node_fatal(void *data, int status, const char *message)
{
    struct core *core = data;
    error_set(&core->error, status, "%s", message);
    if (core->index > 0)
        error_wrap(&core->error, "core %" PRIu32, core->index);
    report(core, &core->failure, on_failure_report);
}

static void on_start_aborted(void *data)
{
    struct core *core = data;
    report(core, &core->report, on_stopped_report);
}

static void on_node_stopped(void *data)
{
    struct core *core = data;
    const struct host *h = core->host;
    core->node = NULL;
    if (h->callbacks->node_stopped != NULL)
        h->callbacks->node_stopped(h->data, core->index);
    report(core, &core->report, on_stopped_report);
}

static void on_node_restarts(void *data, bool has_ended)
{
    const struct core *core = data;
    const struct host *h = core->host;
    if (h->callbacks->node_restarts != NULL)
        h->callbacks->node_restarts(h->data, core->index, has_ended);
}

static void adopt_node(struct core *core, struct node *n)
{
    const struct host *h = core->host;
    core->node = n;
    node_on_fatal(n, on_node_fatal, core);
    n->restarts = on_node_restarts;
    if (h->callbacks->node_started != NULL)
        h->callbacks->node_started(h->data, core->index, n);
}

static void on_start_order(struct env_post *post)
{
    struct core *core = container_of(post, struct core, order);
    struct core_start *start = core->start;
    struct node *n = NULL;
    struct error error = {0};
    int rv = core_dir_create(core->env, core->host->config.data_dir, &start->identity);
    if (rv != 0)
        error_set(&error, rv, "cannot create %s: %s%s", start->config.data_dir, error_text(rv),
                  data_dir_advice(rv));
    else
        rv = node_open(core->env, &start->config, core->host->siblings, &n, &error);
    free(start);
    if (rv == 0) {
        adopt_node(core, n);
        report(core, &core->report, on_started_report);
        return;
    }
    on_node_fatal(core, rv, error_describe(&error));
    if (n != NULL)
        node_stop(n, false, on_start_aborted, core);
    else
        on_start_aborted(core);
}

static void on_node_drained(void *data)
{
    struct core *core = data;
    report(core, &core->drained, on_drained_report);
}

static void on_stop_order(struct env_post *post)
{
    struct core *core = container_of(post, struct core, order);
    const struct host *h = core->host;
    if (h->callbacks->node_stopping != NULL)
        h->callbacks->node_stopping(h->data, core->index, core->node);
    core->node->drained = core->awaits_others ? on_node_drained : NULL;
    node_stop(core->node, core->is_stop_planned, on_node_stopped, core);
}

static void on_close_order(struct env_post *post)
{
    node_stop_next(container_of(post, struct core, close)->node);
}

static void on_reload_order(struct env_post *post)
{
    struct core *core = container_of(post, struct core, reload);
    core->is_reload_pending = false;
    node_reload(core->node);
}

/* ---- starting cores ---- */

static struct core *add_core(struct host *h, uint32_t index)
{
    struct core *core = h->cores[index] = memory_zalloc(sizeof *core);
    core->host = h;
    core->index = index;
    return core;
}

static struct core_start *describe_start(const struct host *h, uint32_t index)
{
    const struct node *first = h->cores[0]->node;
    struct core_start *start = memory_zalloc(sizeof *start);
    config_of_core(&h->config, index, &start->config);
    if (index >= h->config.core_count)
        start->config.host = NULL;
    /* An operator may have changed these since the process started. */
    start->config.log_level = logger_level(first->logger);
    start->config.throttle_min_bytes_per_s = first->throttle.configured_min;
    start->config.throttle_max_bytes_per_s = first->throttle.limits.max;
    start->identity = (struct identity){.feature_level = data_dir_feature_level(first->data_dir),
                                        .node_id = start->config.node_id,
                                        .directory_id = data_dir_directory_id(first->data_dir)};
    snprintf(start->identity.cluster_id, sizeof start->identity.cluster_id, "%s", h->config.cluster_id);
    return start;
}

/* Returns 0, or an error and a message. */
static int start_core(struct host *h, uint32_t index, struct error *error)
{
    struct core *core = h->cores[index] != NULL ? h->cores[index] : add_core(h, index);
    int rv = config_check_cores(&h->config, index + 1, error);
    if (rv != 0)
        return rv;
    if (core->env == NULL && (core->env = h->callbacks->open_loop(h->data, index)) == NULL) {
        return error_set(error, ERR_OVERLOADED,
                         "cannot start the thread of core %" PRIu32
                         "; raise the limit of threads (ulimit -u, TasksMax=)",
                         index);
    }
    core->start = describe_start(h, index);
    core->state = CORE_STARTING;
    order(core, &core->order, on_start_order);
    return 0;
}

/* ---- stopping cores ---- */

static unsigned count_cores(const struct host *h, enum core_state first, enum core_state last)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < HOST_CORES_MAX; i++)
        count += h->cores[i] != NULL && h->cores[i]->state >= first && h->cores[i]->state <= last;
    return count;
}

static void stop_core(struct core *core, bool planned, bool awaits_others)
{
    core->state = CORE_STOPPING;
    core->is_stop_planned = planned;
    core->awaits_others = awaits_others;
    order(core, &core->order, on_stop_order);
}

static void destroy(struct host *h)
{
    void (*stopped)(void *data) = h->stopped;
    void *stopped_data = h->stopped_data;
    if (h->config.host != NULL)
        host_shared_destroy(h->config.host);
    rpc_siblings_destroy(h->siblings);
    for (uint32_t i = 0; i < HOST_CORES_MAX; i++)
        free(h->cores[i]);
    free(h);
    if (stopped != NULL)
        stopped(stopped_data);
}

static void on_flushed_report(struct env_post *post)
{
    struct host *h = container_of(post, struct core, report)->host;
    if (--h->flushing_loops == 0)
        destroy(h);
}

static void on_flush_order(struct env_post *post)
{
    struct core *core = container_of(post, struct core, order);
    report(core, &core->report, on_flushed_report);
}

/* The last node to stop may have posted to another loop, and that post may use a shared object. */
static void flush_and_destroy(struct host *h)
{
    for (uint32_t i = 1; i < HOST_CORES_MAX; i++) {
        if (h->cores[i] != NULL && h->cores[i]->env != NULL) {
            h->flushing_loops++;
            order(h->cores[i], &h->cores[i]->order, on_flush_order);
        }
    }
    if (h->flushing_loops == 0)
        destroy(h);
}

/* A client of one core may wait for a replica on another. So no core closes its replicas before all have
 * completed their clients' requests. Core 0 comes last, because its orders may free the host. */
static void continue_stop(struct host *h)
{
    unsigned active = count_cores(h, CORE_STARTING, CORE_CLOSING);
    bool may_close = count_cores(h, CORE_STARTING, CORE_STOPPING) == 0;
    if (active == 0) {
        flush_and_destroy(h);
        return;
    }
    for (uint32_t i = HOST_CORES_MAX; i-- > 0;) {
        struct core *core = h->cores[i];
        if (core != NULL && core->state == CORE_RUNNING) {
            stop_core(core, h->is_stop_planned, h->is_stop_planned && active > 1);
        } else if (core != NULL && core->state == CORE_DRAINED && may_close) {
            core->state = CORE_CLOSING;
            order(core, &core->close, on_close_order);
        }
    }
}

/* ---- following the cluster ---- */

/* Starts and stops cores until they match the cluster's members. While core 0 restarts its modules for a
 * restore, nothing changes. It reports the members again afterwards. */
static void follow_members(struct host *h)
{
    const struct node *first = h->cores[0]->node;
    struct error error;
    if (h->has_failed || first->stopping || first->cluster == NULL)
        return;
    for (uint32_t i = 1; i < HOST_CORES_MAX; i++) {
        struct core *core = h->cores[i];
        enum core_state state = core != NULL ? core->state : CORE_IDLE;
        bool should_run = i < h->listed_count && (core == NULL || !core->has_failed);
        int rv = should_run && state == CORE_IDLE ? start_core(h, i, &error) : 0;
        if (rv != 0) {
            fail(h, &error);
            return;
        }
        if (!should_run && state == CORE_RUNNING)
            stop_core(core, true, false);
    }
    if (!h->has_started && count_cores(h, CORE_STARTING, CORE_STARTING) == 0) {
        h->has_started = true;
        if (h->callbacks->started != NULL)
            h->callbacks->started(h->data);
    }
}

static void review(struct host *h)
{
    if (h->stopped != NULL)
        continue_stop(h);
    else
        follow_members(h);
}

static void on_cores_changed(void *data, uint32_t count)
{
    struct host *h = data;
    struct error error;
    /* Core 0 may have adopted another id since its start. */
    memcpy(h->config.cluster_id, h->cores[0]->node->config.cluster_id, sizeof h->config.cluster_id);
    h->listed_count = count;
    h->is_listing_current = true;
    if (h->stopped != NULL)
        return;
    /* A host that has just joined learns the size of the cluster only now. */
    unsigned cluster_cores = cluster_peer_count(h->cores[0]->node->cluster);
    if (config_check_links(&h->config, cluster_cores, &error) != 0)
        fail(h, &error);
    discard_removed_cores(h);
    follow_members(h);
}

/* The metadata log in the directory of a removed core would contradict the restored one if the core ever
 * returned. This runs before the switch, which the next process repeats after a crash. */
static void on_switching(void *data)
{
    struct host *h = data;
    uint64_t directories = core_dirs_list(h->cores[0]->env, h->config.data_dir);
    for (uint32_t i = h->listed_count; i < HOST_CORES_MAX; i++) {
        if (h->cores[i] != NULL && h->cores[i]->state != CORE_IDLE)
            h->cores[i]->is_outdated = true;
        else if (directories & UINT64_C(1) << i)
            discard_directory(h, i);
    }
}

/* ---- the host ---- */

static void record_cores(const struct host *h, struct node *n)
{
    int status = core_dirs_write_wanted(n->env, h->config.data_dir, h->config.cores);
    if (status != 0)
        LOG(n->logger, LOG_WARN, "cannot record the number of cores; keep the setting cores", "error=%s",
            error_name(status));
}

static int start_first(struct host *h, struct env *env, struct error *error)
{
    struct node *n;
    struct identity identity;
    bool is_new =
        h->config.cores > 1 && data_dir_read_identity(env, h->config.data_dir, &identity) == ERR_NOT_FOUND;
    int rv = node_open(env, &h->config, h->siblings, &n, error);
    /* The cluster must not add a core that cannot start. Core 0 has not registered the number yet. */
    for (uint32_t i = 1; rv == 0 && i < h->config.core_count; i++)
        rv = listeners_check_ports(env, &h->config, i, error);
    /* After a failed first start, the next one would find an existing directory, and use one core. */
    if (rv == 0 || (is_new && n->data_dir != NULL))
        record_cores(h, n);
    if (rv != 0) {
        node_abort(n);
        return rv;
    }
    /* The other cores need what core 0 has decided. */
    h->config.node_id = n->config.node_id;
    memcpy(h->config.cluster_id, n->config.cluster_id, sizeof h->config.cluster_id);
    n->cores_changed = on_cores_changed;
    n->switching = on_switching;
    n->host = h;
    /* These cores ran last time, and must not wait for a controller. */
    for (uint32_t i = 0; i < h->config.core_count; i++)
        if (i == 0 || cluster_has_peer(n->cluster, node_id_of(n->config.node_id, i)))
            h->listed_count = i + 1;
    struct core *core = add_core(h, 0);
    core->env = env;
    core->state = CORE_RUNNING;
    adopt_node(core, n);
    return 0;
}

int host_start(struct env *env, const struct node_config *config, const struct host_callbacks *callbacks,
               void *data, struct host **host, struct error *error)
{
    struct host *h = memory_zalloc(sizeof *h);
    h->config = *config;
    h->config.cores += config->cores == 0;
    h->siblings = rpc_siblings_create(env);
    h->callbacks = callbacks;
    h->data = data;
    int rv = config_complete(&h->config, error);
    if (rv == 0)
        rv = config_choose_cores(env, &h->config, 1, error);
    if (rv == 0 && h->config.core_count > 1)
        h->config.host = host_shared_create(env, &h->config);
    if (rv == 0)
        rv = start_first(h, env, error);
    if (rv != 0) {
        destroy(h);
        return rv;
    }
    *host = h;
    follow_members(h);
    return 0;
}

void host_stop(struct host *h, bool planned, void (*stopped)(void *data), void *data)
{
    h->is_stop_planned = planned;
    h->stopped = stopped;
    h->stopped_data = data;
    for (uint32_t i = 1; i < HOST_CORES_MAX; i++)
        if (h->cores[i] != NULL)
            env_timer_stop(h->cores[0]->env, &h->cores[i]->retry);
    continue_stop(h);
}

void host_reload(struct host *h)
{
    for (uint32_t i = 0; i < HOST_CORES_MAX; i++) {
        struct core *core = h->cores[i];
        if (core != NULL && core->state == CORE_RUNNING && !atomic_exchange(&core->is_reload_pending, true))
            order(core, &core->reload, on_reload_order);
    }
}

struct node *host_first_node(const struct host *h)
{
    return h->cores[0]->node;
}
