/* Builds the reports of `flotilla cluster balance` and `flotilla cluster moves` on the controller, and
 * requests them from other nodes. */
#include "node/base/assert.h"
#include "node/cluster/balancer/balancer.h"
#include "node/cluster/balancer/driver.h"
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/consensus/replica_progress.h"
#include "node/env/limit_usage.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/schema/balance_peer.pb-c.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    LISTED_MOVES_MAX = 1000,
    SURVEY_TIMEOUT_MS = ATTEMPT_TIMEOUT_MS / 2, /* The other half is for the planner. */
    ESTIMATE_AFTER_MS = 2000,
    TEXT_SIZE = 128,
};

const char *move_reason_name(enum move_reason reason)
{
    static const char *const names[MOVE_REASONS] = {
        [MOVE_CLEANUP] = "cancelled",
        [MOVE_REQUESTED] = "requested",
        [MOVE_REPLICATION_FACTOR] = "replication-factor",
        [MOVE_NODE_LEAVING] = "node-leaving",
        [MOVE_NODE_LOST] = "node-lost",
        [MOVE_RACK_SPREAD] = "rack-spread",
        [MOVE_DISK_USAGE] = "disk-usage",
        [MOVE_BALANCE] = "balance",
        [MOVE_CORES] = "cores",
    };
    return names[reason];
}

/* A report that is being built. It points into the metadata, so it must be packed in the same call. */
struct report {
    struct balancer *balancer;
    const struct metadata *metadata;
    struct arena arena;
    Flotilla__Balance__Report message;
    Flotilla__Balance__MoveTotals moving;
    Flotilla__Balance__MoveTotals queued;
    Flotilla__Balance__MoveTotals planned;
    char waits_for[TEXT_SIZE];
};

static void *allocate(struct report *r, size_t size)
{
    void *memory = arena_alloc(&r->arena, size);
    ASSERT(memory != NULL);
    return memory;
}

/* ---- moves ---- */

static uint32_t *copy_ids(struct report *r, const struct node_set *set, size_t *count)
{
    *count = set->count;
    return memcpy(allocate(r, sizeof set->ids), set->ids, sizeof set->ids);
}

/* Returns NULL if the partition has been deleted. */
static Flotilla__Balance__Move *describe_move(struct report *r, uint64_t raft_group_id,
                                              const struct node_set *from, const struct node_set *to,
                                              enum move_reason reason)
{
    const struct partition_meta *p;
    const struct topic_meta *topic = metadata_topic_by_group(r->metadata, raft_group_id, &p);
    if (topic == NULL)
        return NULL;
    const struct queue_meta *queue =
        topic->queue_id != 0 ? metadata_queue_by_id(r->metadata, topic->queue_id) : NULL;
    Flotilla__Balance__Move *move = allocate(r, sizeof *move);
    flotilla__balance__move__init(move);
    move->name = (char *)(queue != NULL ? queue->name : topic->name);
    move->vhost = (char *)(queue != NULL ? queue->vhost : "");
    move->partition = p->index;
    move->from = copy_ids(r, from, &move->n_from);
    move->to = copy_ids(r, to, &move->n_to);
    move->reason = (char *)move_reason_name(reason);
    move->left_ms = -1;
    return move;
}

static char *explain(struct report *r, enum move_problem problem, uint32_t down)
{
    static const char *const texts[] = {
        [MOVE_PROBLEM_NONE] = "",
        [MOVE_PROBLEM_NO_LEADER] = "the partition has no leader; start a majority of its nodes, or see "
                                   "flotilla cluster recover --help",
        [MOVE_PROBLEM_OUTRUN] =
            "writes outrun the copy; raise the rate with flotilla cluster throttle --min, "
            "or the --throttle of kafka-reassign-partitions",
        [MOVE_PROBLEM_STALLED] = "no progress; check the logs of the leader and of the new nodes",
    };
    if (problem != MOVE_PROBLEM_DESTINATION_DOWN)
        return (char *)texts[problem];
    char *text = allocate(r, TEXT_SIZE);
    (void)snprintf(text, TEXT_SIZE, "node %s is down; start it, or cancel the move", NODE_LABEL(down));
    return text;
}

/* Adds the moves that have a problem, or those that have none. */
static void add_moves_in_progress(struct report *r, bool stuck)
{
    const struct cluster *c = r->balancer->cluster;
    for (const struct tracked_move *t = r->balancer->progress.moves; t != NULL; t = t->hh.next) {
        const struct partition_meta *p = progress_partition(c, t);
        uint32_t down = 0;
        enum move_problem problem = progress_problem(c, t, p, &down);
        if ((problem != MOVE_PROBLEM_NONE) != stuck)
            continue;
        uint64_t left_bytes = t->total_bytes - t->copied_bytes;
        r->moving.count++;
        r->moving.bytes += left_bytes;
        r->message.stuck += stuck;
        if (r->message.n_moves == LISTED_MOVES_MAX)
            continue;
        const struct node_set *from = p->move->reason == MOVE_CLEANUP ? &p->move->voters : &p->move->origin;
        Flotilla__Balance__Move *move =
            describe_move(r, t->raft_group_id, from, &p->move->target, p->move->reason);
        move->total_bytes = t->total_bytes;
        move->copied_bytes = t->copied_bytes;
        move->bytes_per_second = (uint64_t)t->bytes_per_second;
        move->problem = explain(r, problem, down);
        if (!stuck && t->gain_bytes_per_second >= 1)
            move->left_ms = (int64_t)((double)left_bytes / t->gain_bytes_per_second * 1000);
        r->message.moves[r->message.n_moves++] = move;
    }
}

static uint64_t bytes_to_copy(const struct balance_move *move)
{
    return move->bytes * node_set_minus(&move->to, &move->from).count;
}

static void add_queue(struct report *r)
{
    const struct balancer *b = r->balancer;
    for (size_t i = b->queue_head; i < b->plan.move_count; i++) {
        r->queued.count++;
        r->queued.bytes += bytes_to_copy(&b->plan.moves[i]);
        if (!b->waits_for_slot &&
            !cluster_node_alive(b->cluster, cluster_leader(b->cluster, b->plan.moves[i].raft_group_id, NULL)))
            r->message.queued_without_leader++;
    }
}

/* Extrapolates from the work since the cluster was last idle. Large partitions are limited by the rate of
 * bytes, and small ones by the rate of moves, so the longer of the two estimates applies. */
static void add_estimate(struct report *r)
{
    const struct balancer_progress *g = &r->balancer->progress;
    uint64_t busy_ms = (env_now_ns(cluster_env(r->balancer->cluster)) - g->busy_since_ns) / NS_PER_MS;
    r->message.left_ms = -1;
    if (g->busy_since_ns == 0 || busy_ms < ESTIMATE_AFTER_MS)
        return;
    r->message.bytes_per_second = g->copied_bytes * 1000 / busy_ms;
    double by_bytes =
        g->copied_bytes > 0 ? (double)(r->moving.bytes + r->queued.bytes) / (double)g->copied_bytes : -1;
    double by_moves = g->finished_moves > 0 ? (double)r->queued.count / (double)g->finished_moves : -1;
    double left_ms = (by_bytes > by_moves ? by_bytes : by_moves) * (double)busy_ms;
    if (r->message.stuck == 0 && left_ms >= 0 && left_ms < (double)INT64_MAX)
        r->message.left_ms = (int64_t)left_ms;
}

static void add_state(struct report *r)
{
    const struct balancer *b = r->balancer;
    const struct balance_node *obstacle = balance_obstacle(b->nodes, b->node_count);
    bool awaits_join = false;
    for (unsigned i = 0; i < b->node_count; i++)
        awaits_join = awaits_join || (b->nodes[i].is_up && b->nodes[i].state == NODE_JOINING);
    if (obstacle != NULL)
        (void)snprintf(r->waits_for, sizeof r->waits_for, "node %s is %s", NODE_LABEL(obstacle->id),
                       obstacle->is_up ? "joining" : "down");
    r->message.waits_for = r->waits_for;
    r->message.paused = b->is_paused;
    r->message.unrepairable = (uint32_t)b->plan.unrepairable;
    if (r->moving.count + r->queued.count > 0)
        r->message.state = FLOTILLA__BALANCE__STATE__STATE_MOVING;
    else if (awaits_join || balancer_is_planning(b))
        r->message.state = FLOTILLA__BALANCE__STATE__STATE_PLANNING;
}

/* ---- nodes and the plan ---- */

static Flotilla__Balance__Load *describe_load(struct report *r, const struct balance_load *load)
{
    Flotilla__Balance__Load *message = allocate(r, sizeof *message);
    flotilla__balance__load__init(message);
    message->replicas = load->replicas;
    message->leaders = load->leaders;
    message->bytes = load->bytes;
    return message;
}

static const char *state_name(const struct balance_node *node)
{
    if (node->is_retired)
        return "retired";
    if (!node->is_up)
        return "down";
    if (node->state != NODE_ACTIVE)
        return node->state == NODE_JOINING ? "joining" : "leaving";
    return node->is_draining ? "draining" : "up";
}

static void add_nodes(struct report *r, const struct planning *planning)
{
    r->message.nodes = allocate(r, planning->input.node_count * sizeof *r->message.nodes);
    for (unsigned i = 0; i < planning->input.node_count; i++) {
        const struct balance_node *node = &planning->nodes[i];
        const Flotilla__NodeRecord *meta = metadata_node(r->metadata, node->id);
        if (node->is_retired && planning->plan.before[i].replicas == 0)
            continue;
        Flotilla__Balance__Node *message = allocate(r, sizeof *message);
        flotilla__balance__node__init(message);
        message->id = node->id;
        message->rack = meta != NULL ? meta->rack : message->rack;
        message->state = (char *)state_name(node);
        message->load = describe_load(r, &planning->plan.before[i]);
        if (planning->kind == PLANNING_DRY_RUN)
            message->planned = describe_load(r, &planning->plan.after[i]);
        message->disk_bytes = node->disk_bytes;
        message->disk_used_bytes = node->disk_used_bytes;
        r->message.nodes[r->message.n_nodes++] = message;
    }
}

static void add_plan(struct report *r, const struct balance_plan *plan)
{
    r->message.plan = allocate(r, LISTED_MOVES_MAX * sizeof *r->message.plan);
    r->message.planned = &r->planned;
    for (size_t i = 0; i < plan->move_count; i++) {
        const struct balance_move *planned = &plan->moves[i];
        if (node_set_equal(&planned->from, &planned->to)) {
            r->message.planned_leader_changes++;
            continue;
        }
        r->planned.count++;
        r->planned.bytes += bytes_to_copy(planned);
        if (r->message.n_plan == LISTED_MOVES_MAX)
            continue;
        Flotilla__Balance__Move *move =
            describe_move(r, planned->raft_group_id, &planned->from, &planned->to, planned->reason);
        if (move != NULL) {
            move->total_bytes = bytes_to_copy(planned);
            r->message.plan[r->message.n_plan++] = move;
        }
    }
}

static void add_quorum(struct report *r, const struct raft_group *g)
{
    unsigned count;
    const uint32_t *ids = raft_group_replicas(g, &count);
    Flotilla__Balance__Quorum *quorum = r->message.quorum = allocate(r, sizeof *quorum);
    flotilla__balance__quorum__init(quorum);
    quorum->leader = raft_group_leader(g);
    quorum->term = raft_group_term(g);
    quorum->commit_index = raft_group_commit_index(g);
    quorum->members = allocate(r, count * sizeof *quorum->members);
    for (unsigned i = 0; i < count; i++) {
        const struct replica_progress progress = raft_group_replica_progress(g, ids[i]);
        Flotilla__Balance__QuorumMember *member = allocate(r, sizeof *member);
        flotilla__balance__quorum_member__init(member);
        member->id = ids[i];
        member->is_voter = raft_group_has_voter(g, ids[i]);
        member->last_index = progress.last_index;
        member->silent_ms = progress.silent_ms;
        quorum->members[quorum->n_members++] = member;
    }
}

/* ---- serving ---- */

static void reject(struct controller_request *request, int error, const char *reason)
{
    (void)controller_reject(request, error, "%s", reason);
    controller_respond(request);
}

static void fill(struct report *r, const struct planning *planning)
{
    r->message.moves = allocate(r, LISTED_MOVES_MAX * sizeof *r->message.moves);
    r->message.moving = &r->moving;
    r->message.queued = &r->queued;
    add_moves_in_progress(r, true);
    add_moves_in_progress(r, false);
    add_queue(r);
    add_estimate(r);
    add_state(r);
    if (planning == NULL)
        return;
    r->message.unrepairable = (uint32_t)planning->plan.unrepairable;
    add_nodes(r, planning);
    if (planning->kind == PLANNING_DRY_RUN)
        add_plan(r, &planning->plan);
}

/* `planning` is NULL for VIEW_MOVES and VIEW_QUORUM. */
static void respond(struct controller_request *request, const struct planning *planning)
{
    struct balancer *b = balancer_of(request->cluster);
    if (!balancer_observe(b)) {
        reject(request, ERR_LEADER_NOT_AVAILABLE, "the controller is changing; try again");
        return;
    }
    struct report r = {.balancer = b,
                       .metadata = cluster_metadata(b->cluster),
                       .message = FLOTILLA__BALANCE__REPORT__INIT,
                       .moving = FLOTILLA__BALANCE__MOVE_TOTALS__INIT,
                       .queued = FLOTILLA__BALANCE__MOVE_TOTALS__INIT,
                       .planned = FLOTILLA__BALANCE__MOVE_TOTALS__INIT};
    arena_init(&r.arena, SIZE_MAX / 2);
    fill(&r, planning);
    if (request->request->describe_balance == FLOTILLA__BALANCE__VIEW__VIEW_QUORUM)
        add_quorum(&r, cluster_metadata_log(b->cluster)->group);
    ProtobufCBinaryData *packed = &request->reply.balance_report;
    packed->data = allocate(&r, flotilla__balance__report__get_packed_size(&r.message));
    packed->len = flotilla__balance__report__pack(&r.message, packed->data);
    controller_respond(request);
    arena_close(&r.arena);
}

struct pending_report {
    struct list node;
    struct controller_request *request;
    struct planning *planning;
};

static struct controller_request *end_pending(struct pending_report *pending)
{
    struct controller_request *request = pending->request;
    balancer_of(request->cluster)->report_count--;
    list_remove(&pending->node);
    free(pending);
    return request;
}

static void on_planned(void *data, struct planning *planning)
{
    struct controller_request *request = end_pending(data);
    if (planning->input.lacks_sizes)
        reject(request, ERR_TIMED_OUT, "a node did not report the sizes of its replicas in time; try again");
    else
        respond(request, planning);
}

void balancer_serve_report(struct controller_request *request)
{
    struct cluster *c = request->cluster;
    struct balancer *b = balancer_of(c);
    uint32_t view = request->request->describe_balance;
    if (view == FLOTILLA__BALANCE__VIEW__VIEW_MOVES || view == FLOTILLA__BALANCE__VIEW__VIEW_QUORUM) {
        respond(request, NULL);
    } else if (!limit_admits(cluster_env(request->cluster), LIMIT_BALANCE_REPORTS, b->report_count + 1)) {
        reject(request, ERR_OVERLOADED, limit_message(cluster_env(request->cluster), LIMIT_BALANCE_REPORTS));
    } else {
        struct pending_report *pending = memory_zalloc(sizeof *pending);
        enum planning_kind kind =
            view == FLOTILLA__BALANCE__VIEW__VIEW_PLAN ? PLANNING_DRY_RUN : PLANNING_NEXT;
        pending->request = request;
        list_push(&b->reports, &pending->node);
        b->report_count++;
        pending->planning = planning_start(c, kind, SURVEY_TIMEOUT_MS, on_planned, pending);
    }
}

void reports_close(struct balancer *b)
{
    while (!list_empty(&b->reports)) {
        struct pending_report *pending = LIST_ITEM(list_first(&b->reports), struct pending_report, node);
        planning_stop(pending->planning);
        reject(end_pending(pending), ERR_LEADER_NOT_AVAILABLE, "the controller is stopping; try again");
    }
}

/* ---- requesting ---- */

static void on_response(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster_op *op = data;
    (void)uncertain;
    op->status = status != 0 ? controller_failure(status) : response->error;
    async_explain_text(&op->async, status != 0 ? controller_failure_text(op->status) : response->message);
    if (op->status == 0 && response->balance_report.len > 0)
        bytes_append(op->private_, response->balance_report.data, response->balance_report.len);
    async_complete(&op->async, op->status);
}

void cluster_describe_balance(struct cluster *c, struct cluster_op *op, uint32_t view, struct bytes *report,
                              void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_DESCRIBE_BALANCE;
    request.describe_balance = view;
    cluster_op_begin(op, cluster_env(c), cb);
    op->private_ = report;
    request_send(c, &request, op->timeout_ms != 0 ? op->timeout_ms : OPERATION_TIMEOUT_MS, on_response, op);
    async_submitted(&op->async);
}
