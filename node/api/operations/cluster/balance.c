/* The operations that follow and pause the balancer. The controller builds their reports. */
#include "node/api/operations/admin.h"
#include "node/api/values.h"
#include "proto/node_id.h"
#include "proto/schema/balance_peer.pb-c.h"

static const struct field load_fields[] = {
    INTEGER("replicas", REQUIRED, "The number of replicas."),
    INTEGER("leaders", REQUIRED, "The number of partitions whose preferred leader is the node."),
    INTEGER("bytes", REQUIRED, "The size of the replicas."),
    NAMED("NodeLoad"),
};

static const struct field node_fields[] = {
    INTEGER("id", REQUIRED, "The node's id."),
    STRING("rack", REQUIRED, "Its rack; may be empty."),
    STRING("state", REQUIRED, "up, down, joining, leaving, draining or retired."),
    OBJECT("load", OPTIONAL, load_fields, "Its load once the moves in progress have finished."),
    OBJECT("planned", OPTIONAL, load_fields, "In a plan, its load after all moves."),
    INTEGER("disk_bytes", OPTIONAL, "The size of its disk, if that is known."),
    INTEGER("disk_used_bytes", OPTIONAL, "The used part of its disk."),
    NAMED("NodeBalance"),
};

static const struct field move_fields[] = {
    STRING("name", REQUIRED, "The name of the topic or queue."),
    STRING("vhost", REQUIRED, "The queue's virtual host; empty for a topic."),
    INTEGER("partition", REQUIRED, "The partition's number."),
    INTEGER("from", REQUIRED | LIST, "The nodes before the move."),
    INTEGER("to", REQUIRED | LIST, "The nodes after the move."),
    STRING("reason", REQUIRED, "The reason for the move."),
    INTEGER("total_bytes", REQUIRED, "The partition's size times the number of added replicas."),
    INTEGER("copied_bytes", REQUIRED, "The part that has been copied."),
    INTEGER("bytes_per_s", REQUIRED, "The current rate."),
    INTEGER("left_ms", OPTIONAL, "The remaining time, if there is an estimate."),
    STRING("problem", REQUIRED, "The reason why the move cannot finish; may be empty."),
    NAMED("Move"),
};

static const struct field totals_fields[] = {
    INTEGER("count", REQUIRED, "The number of moves."),
    INTEGER("bytes", REQUIRED, "The bytes that remain to be copied."),
    NAMED("MoveTotals"),
};

#define PROGRESS_FIELDS                                                                                      \
    STRING("state", REQUIRED, "idle, planning or moving."),                                                  \
        BOOLEAN("paused", REQUIRED, "True if optional balancing is paused."),                                \
        STRING("waits_for", REQUIRED, "Another reason why optional balancing does not run; may be empty."),  \
        INTEGER("unrepairable", REQUIRED, "The partitions that keep a replica on a lost or leaving node."),  \
        INTEGER("stuck", REQUIRED, "The number of moves in progress that have a problem."),                  \
        OBJECT("moving", REQUIRED, totals_fields, "The moves in progress."),                                 \
        OBJECT("queued", REQUIRED, totals_fields, "The moves that have not started."),                       \
        INTEGER("queued_without_leader", REQUIRED, "The queued moves whose partition has no leader."),       \
        INTEGER("bytes_per_s", REQUIRED, "The current rate of all moves."),                                  \
        INTEGER("left_ms", OPTIONAL, "The time for all moves, if there is an estimate."),                    \
        OBJECT("moves", REQUIRED | LIST, move_fields, "At most 1,000 moves in progress, stuck ones first.")

static const struct field balance_fields[] = {
    PROGRESS_FIELDS,
    OBJECT("nodes", REQUIRED | LIST, node_fields, "All nodes."),
    OBJECT("plan", OPTIONAL | LIST, move_fields, "The first 1,000 moves of the plan."),
    OBJECT("planned", OPTIONAL, totals_fields, "All moves of the plan."),
    INTEGER("planned_leader_changes", OPTIONAL, "The partitions that only get another preferred leader."),
    NAMED("Balance"),
};

static json_t *integer_if(bool is_known, int64_t value)
{
    return is_known ? json_integer(value) : NULL;
}

/* Sums the load of the host's cores. Returns NULL if the report has none. */
static json_t *describe_load(Flotilla__Balance__Node *const *nodes, size_t count, uint32_t host_id,
                             bool is_planned)
{
    json_int_t replicas = 0, leaders = 0, bytes = 0;
    bool is_known = false;
    for (size_t i = 0; i < count; i++) {
        const Flotilla__Balance__Load *load = is_planned ? nodes[i]->planned : nodes[i]->load;
        if (load == NULL || host_of_node(nodes[i]->id) != host_id)
            continue;
        is_known = true;
        replicas += load->replicas;
        leaders += load->leaders;
        bytes += (json_int_t)load->bytes;
    }
    return is_known ? json_pack("{sI sI sI}", "replicas", replicas, "leaders", leaders, "bytes", bytes)
                    : NULL;
}

/* The first core describes its host. That is core 0, unless the host is retired and that core is empty. */
static json_t *describe_nodes(Flotilla__Balance__Node *const *nodes, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        const Flotilla__Balance__Node *n = nodes[i];
        uint32_t id = host_of_node(n->id);
        size_t first = 0;
        while (host_of_node(nodes[first]->id) != id)
            first++;
        if (first < i)
            continue;
        json_array_append_new(list, json_pack("{sI so so so* so* so* so*}", "id", (json_int_t)id, "rack",
                                              value_of_text(n->rack), "state", value_of_text(n->state),
                                              "load", describe_load(nodes, count, id, false), "planned",
                                              describe_load(nodes, count, id, true), "disk_bytes",
                                              integer_if(n->disk_bytes > 0, (int64_t)n->disk_bytes),
                                              "disk_used_bytes",
                                              integer_if(n->disk_bytes > 0, (int64_t)n->disk_used_bytes)));
    }
    return list;
}

static json_t *describe_move(const Flotilla__Balance__Move *m)
{
    return json_pack("{so so sI so so so sI sI sI so* so}", "name", value_of_text(m->name), "vhost",
                     value_of_text(m->vhost), "partition", (json_int_t)m->partition, "from",
                     value_of_ids(m->from, m->n_from), "to", value_of_ids(m->to, m->n_to), "reason",
                     value_of_text(m->reason), "total_bytes", (json_int_t)m->total_bytes, "copied_bytes",
                     (json_int_t)m->copied_bytes, "bytes_per_s", (json_int_t)m->bytes_per_second, "left_ms",
                     integer_if(m->left_ms >= 0, m->left_ms), "problem", value_of_text(m->problem));
}

static json_t *describe_moves(Flotilla__Balance__Move *const *moves, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, describe_move(moves[i]));
    return list;
}

static json_t *describe_totals(const Flotilla__Balance__MoveTotals *totals)
{
    return json_pack("{sI sI}", "count", (json_int_t)(totals != NULL ? totals->count : 0), "bytes",
                     (json_int_t)(totals != NULL ? totals->bytes : 0));
}

static json_t *describe_report(const Flotilla__Balance__Report *r, Flotilla__Balance__View view)
{
    const char *state = r->state == FLOTILLA__BALANCE__STATE__STATE_IDLE       ? "idle"
                        : r->state == FLOTILLA__BALANCE__STATE__STATE_PLANNING ? "planning"
                                                                               : "moving";
    json_t *result =
        json_pack("{ss sb so sI sI so so sI sI so* so}", "state", state, "paused", r->paused, "waits_for",
                  value_of_text(r->waits_for), "unrepairable", (json_int_t)r->unrepairable, "stuck",
                  (json_int_t)r->stuck, "moving", describe_totals(r->moving), "queued",
                  describe_totals(r->queued), "queued_without_leader", (json_int_t)r->queued_without_leader,
                  "bytes_per_s", (json_int_t)r->bytes_per_second, "left_ms",
                  integer_if(r->left_ms >= 0, r->left_ms), "moves", describe_moves(r->moves, r->n_moves));
    if (view != FLOTILLA__BALANCE__VIEW__VIEW_MOVES)
        json_object_set_new(result, "nodes", describe_nodes(r->nodes, r->n_nodes));
    if (view == FLOTILLA__BALANCE__VIEW__VIEW_PLAN) {
        json_object_set_new(result, "plan", describe_moves(r->plan, r->n_plan));
        json_object_set_new(result, "planned", describe_totals(r->planned));
        json_object_set_new(result, "planned_leader_changes", json_integer(r->planned_leader_changes));
    }
    return result;
}

struct report_request {
    Flotilla__Balance__View view;
    struct bytes packed;
};

static void on_reported(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    struct report_request *r = call->state;
    Flotilla__Balance__Report *report =
        status == 0 ? flotilla__balance__report__unpack(NULL, r->packed.size, r->packed.data) : NULL;
    bytes_close(&r->packed);
    if (status != 0) {
        api_fail_from(call, status, req->error);
    } else if (report == NULL) {
        api_fail(call, ERR_UNKNOWN, "the controller has sent a malformed report");
    } else {
        api_respond(call, describe_report(report, r->view));
        flotilla__balance__report__free_unpacked(report, NULL);
    }
}

static void request_report(struct api_call *call, Flotilla__Balance__View view)
{
    struct report_request *r = call->state = api_allocate(call, sizeof(*r));
    r->view = view;
    bytes_init(&r->packed);
    admin_describe_balance(call->session, api_admin_req(call), view, &r->packed, on_reported);
}

static void get_balance(struct api_call *call)
{
    request_report(call, api_boolean(call, "plan") ? FLOTILLA__BALANCE__VIEW__VIEW_PLAN
                                                   : FLOTILLA__BALANCE__VIEW__VIEW_NODES);
}

static void get_moves(struct api_call *call)
{
    request_report(call, FLOTILLA__BALANCE__VIEW__VIEW_MOVES);
}

static void pause_balancer(struct api_call *call)
{
    admin_pause_balancer(call->session, api_admin_req(call), true, api_finish_admin);
}

static void resume_balancer(struct api_call *call)
{
    admin_pause_balancer(call->session, api_admin_req(call), false, api_finish_admin);
}

const struct api_operation balance_operations[] = {
    {"getBalance", "GET", "/v1/balance", "Describe the balancer and the load of each node",
     "monitor on the cluster",
     .parameters =
         (const struct field[]){BOOLEAN("plan", OPTIONAL, "Adds the moves that it would make."), {0}},
     .result = balance_fields, .run = get_balance},
    {"getMoves", "GET", "/v1/balance/moves", "Describe the moves, without measuring the nodes",
     "monitor on the cluster", .result = (const struct field[]){PROGRESS_FIELDS, {0}}, .run = get_moves},
    {"pauseBalancer", "POST", "/v1/balance/pause", "Pause optional balancing; repairs and moves continue",
     "operate on the cluster", .is_idempotent = true, .run = pause_balancer},
    {"resumeBalancer", "POST", "/v1/balance/resume", "Resume optional balancing", "operate on the cluster",
     .is_idempotent = true, .run = resume_balancer},
    {0},
};
