/* Decides when the balancer plans. A plan costs a request to every node and a pass over all partitions, so it
 * is made only after a change, and is then executed move by move (dispatch.c).
 *
 *   change                           the queued moves   the next plan
 *   a node's state, or the pause     are discarded      once the nodes have been stable for a second
 *   partitions were created          continue           after a few seconds
 *   topics or targets                continue           once no queued move waits for a slot
 *   a disk's usage, by much          continue           likewise, and at most once a minute */
#include "node/cluster/balancer/balancer.h"
#include "node/cluster/balancer/driver.h"
#include "node/cluster/balancer/life_cycle.h"
#include "node/cluster/controller/controller_request.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    CHECK_MS = 250,
    /* A new controller first waits for its links to the other nodes, and for their status. */
    OBSERVATION_MS = 3000,
    STABLE_MS = 1000,
    UNSTABLE_MAX_MS = 10000, /* A node that keeps changing delays a plan for this long at most. */
    SURVEY_TIMEOUT_MS = 5000,
    /* The least time between two plans. Each partition adds to it, which limits the share of CPU time. */
    INTERVAL_MS = 1000,
    INTERVAL_PER_PARTITION_US = 100,
    INTERVAL_AFTER_CREATION_MS = 5000,
    INTERVAL_FOR_DISKS_MS = 60000,
    INTERVAL_WHILE_BUSY_MS = 300000,
    /* A disk's usage has changed by much if it differs by its size divided by this. */
    DISK_CHANGE_PART = 200,
};

static bool has_queue(const struct balancer *b)
{
    return b->queue_head < b->plan.move_count;
}

static void discard_queue(struct balancer *b)
{
    balance_plan_free(&b->plan);
    b->queue_head = 0;
    b->waits_for_slot = false;
}

static void discard_plan(struct balancer *b)
{
    if (b->planning != NULL)
        planning_stop(b->planning);
    b->planning = NULL;
    free(b->planned_disk_used_bytes);
    b->planned_disk_used_bytes = NULL;
    discard_queue(b);
}

static void reset(struct balancer *b)
{
    discard_plan(b);
    progress_clear(&b->progress);
    free(b->nodes);
    b->nodes = NULL;
    b->node_count = 0;
    b->version = 0;
    b->first_change_ns = 0;
    b->controller_since_ns = 0;
}

/* ---- noticing changes ---- */

static bool is_same_node(const struct balance_node *a, const struct balance_node *b)
{
    return a->id == b->id && a->state == b->state && a->is_retired == b->is_retired && a->is_up == b->is_up &&
           a->is_lost == b->is_lost && a->is_draining == b->is_draining && a->rack == b->rack &&
           a->capacity == b->capacity && a->disk_is_full == b->disk_is_full &&
           a->disk_is_slow == b->disk_is_slow;
}

static void observe_nodes(struct balancer *b)
{
    unsigned count;
    struct balance_node *nodes = planning_describe_nodes(b->cluster, &count);
    bool is_paused = metadata_cluster(cluster_metadata(b->cluster))->balancer_paused;
    bool is_same = count == b->node_count && is_paused == b->is_paused;
    for (unsigned i = 0; i < count && is_same; i++)
        is_same = is_same_node(&nodes[i], &b->nodes[i]);
    free(b->nodes);
    b->nodes = nodes;
    b->node_count = count;
    b->is_paused = is_paused;
    if (is_same)
        return;
    discard_plan(b);
    b->last_change_ns = env_now_ns(cluster_env(b->cluster));
    b->first_change_ns = b->first_change_ns != 0 ? b->first_change_ns : b->last_change_ns;
}

static void note_changed_topic(void *data, const struct topic_meta *topic)
{
    (void)topic;
    ((struct balancer *)data)->is_stale = true;
}

static uint64_t partitions_created(const struct balancer *b)
{
    return metadata_next_group_id(cluster_metadata(b->cluster)) - b->planned_next_group_id;
}

static void observe_topics(struct balancer *b)
{
    const struct metadata *m = cluster_metadata(b->cluster);
    if (metadata_version(m) == b->version)
        return;
    b->is_stale = b->is_stale || metadata_has_deleted_topics(m, b->version);
    metadata_each_changed_topic(m, b->version, note_changed_topic, b);
    progress_update(b->cluster, &b->progress, b->version);
    b->version = metadata_version(m);
}

static bool is_enabled(const struct cluster *c)
{
    return cluster_metadata_log(c)->is_ready && controller_state_of(c)->since_ns != 0 &&
           cluster_options(c)->balancer_moves_per_node > 0;
}

bool balancer_observe(struct balancer *b)
{
    const struct cluster *c = b->cluster;
    uint64_t since_ns = is_enabled(c) ? controller_state_of(c)->since_ns : 0;
    if (since_ns != b->controller_since_ns)
        reset(b);
    b->controller_since_ns = since_ns;
    if (since_ns == 0)
        return false;
    observe_nodes(b);
    observe_topics(b);
    if (has_queue(b) && partitions_created(b) > b->plan.spare_capacity) {
        discard_queue(b);
        b->is_stale = true;
    }
    return true;
}

/* ---- planning ---- */

static bool disk_usage_has_changed(const struct balancer *b)
{
    for (unsigned i = 0; i < b->node_count && b->planned_disk_used_bytes != NULL; i++) {
        uint64_t used = b->nodes[i].disk_used_bytes;
        uint64_t planned = b->planned_disk_used_bytes[i];
        if ((used > planned ? used - planned : planned - used) > b->nodes[i].disk_bytes / DISK_CHANGE_PART)
            return true;
    }
    return false;
}

/* Returns the least time between the last plan and the next, or UINT64_MAX if no plan is needed. */
static uint64_t interval_ms(const struct balancer *b)
{
    if (!b->is_stale && !disk_usage_has_changed(b))
        return UINT64_MAX;
    if (b->waits_for_slot)
        return partitions_created(b) > 0 ? INTERVAL_AFTER_CREATION_MS : INTERVAL_WHILE_BUSY_MS;
    return b->is_stale ? INTERVAL_MS : INTERVAL_FOR_DISKS_MS;
}

static bool plan_is_due(const struct balancer *b, uint64_t now)
{
    if (b->planning != NULL || now - b->controller_since_ns < OBSERVATION_MS * NS_PER_MS)
        return false;
    if (b->first_change_ns != 0)
        return now - b->last_change_ns >= STABLE_MS * NS_PER_MS ||
               now - b->first_change_ns >= UNSTABLE_MAX_MS * NS_PER_MS;
    uint64_t age_ms = (now - b->planned_ns) / NS_PER_MS;
    uint64_t extra_ms =
        metadata_partition_count(cluster_metadata(b->cluster)) * INTERVAL_PER_PARTITION_US / 1000;
    return age_ms >= extra_ms && age_ms - extra_ms >= interval_ms(b);
}

bool balancer_is_planning(const struct balancer *b)
{
    return b->planning != NULL || b->first_change_ns != 0 || b->is_stale;
}

static void on_planned(void *data, struct planning *planning)
{
    struct balancer *b = data;
    b->planning = NULL;
    discard_queue(b);
    b->plan = planning->plan;
    planning->plan = (struct balance_plan){0};
    b->planned_ns = env_now_ns(cluster_env(b->cluster));
    b->planned_next_group_id = planning->next_group_id;
    b->is_stale = b->is_stale || planning->input.lacks_sizes;
    /* The nodes may have changed and changed back, unnoticed, while the planner saw the state in between. */
    bool is_current = planning->input.node_count == b->node_count;
    for (unsigned i = 0; i < b->node_count && is_current; i++)
        is_current = is_same_node(&planning->nodes[i], &b->nodes[i]);
    if (!is_current) {
        discard_queue(b);
        b->is_stale = true;
    } else if (has_queue(b)) {
        LOG(cluster_logger(b->cluster), LOG_INFO, "the balancer has planned moves",
            "partitions=%zu first_reason=%s", b->plan.move_count, move_reason_name(b->plan.moves[0].reason));
    }
    b->next_check_ns = 0;
    cluster_wake(b->cluster);
}

static void start_planning(struct balancer *b)
{
    b->is_stale = false;
    b->first_change_ns = 0;
    b->planned_disk_used_bytes =
        memory_realloc(b->planned_disk_used_bytes, (b->node_count + 1) * sizeof(uint64_t));
    for (unsigned i = 0; i < b->node_count; i++)
        b->planned_disk_used_bytes[i] = b->nodes[i].disk_used_bytes;
    b->planning = planning_start(b->cluster, PLANNING_NEXT, SURVEY_TIMEOUT_MS, on_planned, b);
}

void balancer_step(struct cluster *c)
{
    struct balancer *b = balancer_of(c);
    uint64_t now = env_now_ns(cluster_env(c));
    if (!is_enabled(c) && b->controller_since_ns == 0)
        return;
    if (is_enabled(c) && (controller_state_of(c)->is_placing ||
                          (now < b->next_check_ns && metadata_version(cluster_metadata(c)) == b->version)))
        return;
    b->next_check_ns = now + CHECK_MS * NS_PER_MS;
    if (!balancer_observe(b))
        return;
    progress_step(c, &b->progress, has_queue(b));
    if (plan_is_due(b, now))
        start_planning(b);
    /* A move that started during the planning would be missing from the new plan's totals. */
    if (has_queue(b) && b->planning == NULL)
        dispatch_moves(b);
}

/* ---- the life cycle ---- */

struct balancer *balancer_start(struct cluster *c)
{
    struct balancer *b = memory_zalloc(sizeof *b);
    b->cluster = c;
    list_init(&b->reports);
    balancer_metrics_add(b);

    controller_state_of(c)->describe_balance = balancer_serve_report;
    rpc_set_request_handler(cluster_options(c)->rpc, RPC_REQUEST_REPLICA_SIZES, survey_handle_request, c);
    return b;
}

void balancer_close(struct cluster *c)
{
    if (balancer_of(c) == NULL)
        return;
    rpc_set_request_handler(cluster_options(c)->rpc, RPC_REQUEST_REPLICA_SIZES, NULL, NULL);
    reports_close(balancer_of(c));
    reset(balancer_of(c));
    balancer_metrics_remove(balancer_of(c));
    free(balancer_of(c));
}
