/* Coordinates an upgrade: checks the nodes' versions, probes the nodes, asks them to prepare, and then asks
 * the controller to raise the level. See upgrade.h. */
#include "node/cluster/upgrade/upgrade.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/operations/pending.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/upgrade/automatic.h"
#include "node/cluster/upgrade/feature_levels.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Preparing takes two disk syncs. The node that runs the upgrade polls for completion, so the other nodes
 * need no per-request state. */
static const uint64_t poll_interval_ns = 10 * NS_PER_MS;
static const uint64_t automatic_timeout_ms = 5000;

struct participant {
    struct upgrade *upgrade;
    uint32_t node_id;
    struct rpc_request request;
    bool is_in_flight;
    int status; /* Status of the node's last response. 0 means that it has prepared for `level`. */
};

struct upgrade {
    struct list node;
    struct cluster *cluster;
    /* NULL after the first phase. The struct is then freed when the last in-flight request completes. */
    struct cluster_op *op;
    /* The level that the nodes are asked to prepare for. It is FEATURE_LEVEL_MIN during the probe: every node
     * is prepared for that level, so the request changes nothing and only proves that the node responds. */
    uint32_t level;
    uint32_t max_level; /* The upgrade goes no further, even if all nodes could. */
    uint64_t probe_deadline_ns;
    uint64_t deadline_ns;
    struct env_timer timer;
    unsigned in_flight;
    /* The nodes at the start of the upgrade. A node that joins later prepares when it loads the metadata. */
    unsigned participant_count;
    struct participant participants[];
};

uint32_t cluster_node_max_feature_level(const struct cluster *c, uint32_t node_id)
{
    return node_id == cluster_self(c) ? cluster_self_node(c)->max_feature_level
                                      : rpc_peer_max_feature_level(cluster_options(c)->rpc, node_id);
}

uint32_t cluster_available_feature_level(const struct cluster *c)
{
    uint32_t current = metadata_feature_level(cluster_metadata(c));
    uint32_t common = cluster_self_node(c)->max_feature_level;
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        uint32_t max = cluster_node_max_feature_level(c, peers_of(c)->entries[i].id);
        common = max < common ? max : common;
    }
    return common > current ? common : current;
}

/* ---- the end of the first phase ---- */

static void free_if_unused(struct upgrade *u)
{
    if (u->op == NULL && u->in_flight == 0) {
        free(u);
    }
}

/* Ends the first phase and returns the caller's operation. `u` must not be used afterwards. */
static struct cluster_op *detach(struct upgrade *u)
{
    struct cluster_op *op = u->op;
    list_remove(&u->node);
    env_timer_stop(cluster_env(u->cluster), &u->timer);
    u->op = NULL;
    free_if_unused(u);
    return op;
}

static void finish(struct upgrade *u, int status)
{
    bool is_preparing = u->level > FEATURE_LEVEL_MIN;
    struct cluster_op *op = detach(u);
    op->status = status;
    if (is_preparing) {
        op->status = ERR_TIMED_OUT; /* The request may have had an effect. */
        operation_warn_no_rollback(op);
    }
    async_complete(&op->async, op->status);
}

/* Appends to the operation's message. */
__attribute__((format(printf, 2, 3))) static void explain(struct upgrade *u, const char *format, ...)
{
    struct error addition;
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&addition, ERR_UPGRADE_BLOCKED, format, arguments);
    va_end(arguments);
    async_explain(&u->op->async, "%s%s", u->op->error->message, addition.message);
}

/* ---- preparing ---- */

void upgrade_handle_prepare(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    struct cluster *c = data;
    Flotilla__PrepareLevelRequest *request =
        flotilla__prepare_level_request__unpack(NULL, received->header_size, received->header);
    int status;
    if (request == NULL) {
        status = ERR_PROTOCOL;
    } else if (cluster_phase(c) != CLUSTER_RUNNING) {
        status = ERR_INTERRUPTED;
    } else {
        status = prepared_level_raise(c, request->level);
    }

    flotilla__prepare_level_request__free_unpacked(request, NULL);
    rpc_respond(call, status, NULL);
}

static void on_prepare_response(struct rpc_request *request, int status, const struct rpc_received *response)
{
    (void)response;
    struct participant *p = container_of(request, struct participant, request);
    p->is_in_flight = false;
    p->status = status;
    p->upgrade->in_flight--;
    free_if_unused(p->upgrade);
}

static void ask_to_prepare(struct upgrade *u, struct participant *p)
{
    struct cluster *c = u->cluster;
    uint32_t node_id = p->node_id;
    if (!cluster_has_peer(c, node_id)) {
        p->status = 0; /* The node has been retired meanwhile. */
        return;
    }
    if (node_id == cluster_self(c)) {
        p->status = prepared_level_raise(c, u->level);
        return;
    }
    Flotilla__PrepareLevelRequest request = FLOTILLA__PREPARE_LEVEL_REQUEST__INIT;
    request.level = u->level;
    int rc = rpc_request_send(cluster_options(c)->rpc, &p->request, node_id, RPC_REQUEST_PREPARE_LEVEL,
                              &(struct rpc_body){.header = &request.base}, ATTEMPT_TIMEOUT_MS,
                              on_prepare_response);
    if (rc != 0) {
        p->status = rc;
        return;
    }
    p->is_in_flight = true;
    u->in_flight++;
}

static void begin_round(struct upgrade *u, uint32_t level)
{
    u->level = level;
    for (unsigned i = 0; i < u->participant_count; i++) {
        u->participants[i].status = ERR_INTERRUPTED;
    }
}

/* Asks the nodes that have not yet confirmed `u->level`. Returns true if all nodes have confirmed it. */
static bool ask_all(struct upgrade *u)
{
    bool all_confirmed = true;
    for (unsigned i = 0; i < u->participant_count; i++) {
        struct participant *p = &u->participants[i];
        if (p->status != 0 && !p->is_in_flight) {
            ask_to_prepare(u, p);
        }
        all_confirmed = all_confirmed && p->status == 0;
    }
    return all_confirmed;
}

static void fail_unprepared(struct upgrade *u)
{
    explain(u, "not all nodes have prepared for feature level %" PRIu32, u->op->feature_level);
    for (unsigned i = 0; i < u->participant_count; i++) {
        int status = u->participants[i].status;
        if (status != 0) {
            explain(u, "; node %s: %s", NODE_LABEL(u->participants[i].node_id),
                    error_text(status == ERR_INTERRUPTED ? ERR_TIMED_OUT : status));
        }
    }
    finish(u, ERR_TIMED_OUT);
}

static void poll_participants(struct env_timer *timer)
{
    struct upgrade *u = container_of(timer, struct upgrade, timer);
    struct cluster *c = u->cluster;
    uint64_t now = env_now_ns(cluster_env(c));
    if (now >= u->deadline_ns) {
        fail_unprepared(u);
        return;
    }
    if (!ask_all(u)) {
        env_timer_start(cluster_env(c), &u->timer, poll_interval_ns, poll_participants);
        return;
    }
    uint64_t remaining_ms = (u->deadline_ns - now) / NS_PER_MS + 1;
    operation_raise_feature_level(c, detach(u), remaining_ms);
}

/* ---- checking ---- */

/* Returns the highest level that any reachable node supports. */
static uint32_t highest_supported(const struct cluster *c)
{
    uint32_t highest = 0;
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        uint32_t max = cluster_node_max_feature_level(c, peers_of(c)->entries[i].id);
        highest = max > highest ? max : highest;
    }
    return highest;
}

/* With `after_probe`, a node that has not responded to the probe also counts as down. */
static void fail_blocked(struct upgrade *u, uint32_t level, bool after_probe)
{
    const struct cluster *c = u->cluster;
    struct id_set named = {0};
    explain(u, "feature level %" PRIu32 " needs every node up and on the new version", level);
    for (unsigned i = 0; i < u->participant_count; i++) {
        const struct participant *p = &u->participants[i];
        uint32_t max = after_probe && p->status != 0 ? 0 : cluster_node_max_feature_level(c, p->node_id);
        uint32_t host_id = host_of_node(p->node_id);
        if (max < level && cluster_has_peer(c, p->node_id) && !id_set_has(&named, host_id)) {
            explain(u, "%s node %s is %s", named.count == 0 ? ":" : ",", NODE_LABEL(p->node_id),
                    max == 0 ? "down" : "too old");
            id_set_add(&named, host_id);
        }
    }
    id_set_close(&named);
    if (upgrade_is_incomplete(c)) {
        operation_warn_no_rollback(u->op);
    } else {
        explain(u, "; this attempt changed nothing");
    }
    finish(u, ERR_UPGRADE_BLOCKED);
}

/* Starts the prepare phase only if every node supports the new level and responds to a probe, because
 * preparing cannot be undone. The link to a node that has just frozen still appears to be up. */
static void check_nodes(struct env_timer *timer)
{
    struct upgrade *u = container_of(timer, struct upgrade, timer);
    struct cluster *c = u->cluster;
    struct cluster_op *op = u->op;
    op->previous_feature_level = metadata_feature_level(cluster_metadata(c));
    op->feature_level = (uint32_t)min_u64(cluster_available_feature_level(c), u->max_level);
    bool can_rise = op->feature_level > op->previous_feature_level;
    if (!can_rise && highest_supported(c) > op->feature_level) {
        fail_blocked(u, op->feature_level + 1, false);
    } else if (can_rise && !ask_all(u)) {
        if (env_now_ns(cluster_env(c)) >= u->probe_deadline_ns) {
            fail_blocked(u, op->feature_level, true);
        } else {
            env_timer_start(cluster_env(c), &u->timer, poll_interval_ns, check_nodes);
        }
    } else if (!can_rise || op->only_check) {
        finish(u, 0);
    } else {
        begin_round(u, op->feature_level);
        poll_participants(timer);
    }
}

bool upgrade_is_incomplete(const struct cluster *c)
{
    return cluster_metadata_loaded(c) && prepared_of(c)->wanted > metadata_feature_level(cluster_metadata(c));
}

static void start_upgrade(struct cluster *c, struct cluster_op *op, uint32_t max_level,
                          void (*cb)(struct cluster_op *op))
{
    struct upgrade *u = memory_zalloc(sizeof *u + cluster_peer_count(c) * sizeof u->participants[0]);
    u->participant_count = cluster_peer_count(c);
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        u->participants[i] = (struct participant){.upgrade = u, .node_id = peers_of(c)->entries[i].id};
    }
    cluster_op_begin(op, cluster_env(c), cb);
    u->cluster = c;
    u->op = op;
    u->max_level = max_level;
    uint64_t timeout_ns = (op->timeout_ms != 0 ? op->timeout_ms : OPERATION_TIMEOUT_MS) * NS_PER_MS;
    uint64_t probe_ns = ATTEMPT_TIMEOUT_MS * NS_PER_MS;
    u->deadline_ns = env_now_ns(cluster_env(c)) + timeout_ns;
    /* The probe leaves at least half of the time for the steps that cannot be undone. */
    u->probe_deadline_ns =
        env_now_ns(cluster_env(c)) + (probe_ns < timeout_ns / 2 ? probe_ns : timeout_ns / 2);
    begin_round(u, FEATURE_LEVEL_MIN);
    list_push(&upgrades_of(c)->running, &u->node);
    env_timer_start(cluster_env(c), &u->timer, 0, check_nodes);
    async_submitted(&op->async);
}

void cluster_upgrade(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    start_upgrade(c, op, UINT32_MAX, cb);
}

static void on_automatic_upgrade_done(struct cluster_op *op)
{
    struct cluster *c = op->data;
    upgrades_of(c)->is_automatic = false;
    free(op);
    cluster_wake(c);
}

void cluster_upgrade_automatically(struct cluster *c, uint32_t level)
{
    if (cluster_phase(c) != CLUSTER_RUNNING || !cluster_metadata_log(c)->is_ready ||
        upgrades_of(c)->is_automatic || level <= metadata_feature_level(cluster_metadata(c)) ||
        level > cluster_available_feature_level(c)) {
        return;
    }
    struct cluster_op *op = memory_zalloc(sizeof *op);
    op->data = c;
    op->timeout_ms = automatic_timeout_ms;
    upgrades_of(c)->is_automatic = true;
    start_upgrade(c, op, level, on_automatic_upgrade_done);
}

void upgrades_close(struct cluster *c)
{
    while (!list_empty(&upgrades_of(c)->running)) {
        struct upgrade *u = LIST_ITEM(list_first(&upgrades_of(c)->running), struct upgrade, node);
        explain(u, "%s", error_text(ERR_SHUTTING_DOWN));
        finish(u, ERR_SHUTTING_DOWN);
    }
}
