/* Implements the administration calls that describe and pause the balancer. */
#include "client/api/client.h"
#include "proto/schema/client_balance.pb-c.h"

static struct flotilla_node_load unpack_load(const Flotilla__Balance__Load *m)
{
    return m != NULL ? (struct flotilla_node_load){m->replicas, m->leaders, m->bytes}
                     : (struct flotilla_node_load){0};
}

static struct flotilla_move_totals unpack_totals(const Flotilla__Balance__MoveTotals *m)
{
    return m != NULL ? (struct flotilla_move_totals){m->count, m->bytes} : (struct flotilla_move_totals){0};
}

static const struct flotilla_balance_node *const *unpack_nodes(void *result,
                                                               const Flotilla__Balance__Report *m)
{
    const struct flotilla_balance_node **nodes = client_result_alloc(result, m->n_nodes * sizeof(*nodes));
    for (size_t i = 0; i < m->n_nodes; i++) {
        const Flotilla__Balance__Node *from = m->nodes[i];
        struct flotilla_balance_node *node = client_result_alloc(result, sizeof(*node));
        *node = (struct flotilla_balance_node){.id = from->id,
                                               .rack = from->rack,
                                               .state = from->state,
                                               .load = unpack_load(from->load),
                                               .planned = unpack_load(from->planned),
                                               .disk_bytes = from->disk_bytes,
                                               .disk_used_bytes = from->disk_used_bytes};
        nodes[i] = node;
    }
    return nodes;
}

static const struct flotilla_move *const *unpack_moves(void *result, Flotilla__Balance__Move *const *messages,
                                                       size_t count)
{
    const struct flotilla_move **moves = client_result_alloc(result, count * sizeof(*moves));
    for (size_t i = 0; i < count; i++) {
        const Flotilla__Balance__Move *m = messages[i];
        struct flotilla_move *move = client_result_alloc(result, sizeof(*move));
        *move = (struct flotilla_move){.name = m->name,
                                       .vhost = m->vhost,
                                       .partition = m->partition,
                                       .from = m->from,
                                       .from_count = m->n_from,
                                       .to = m->to,
                                       .to_count = m->n_to,
                                       .reason = m->reason,
                                       .total_bytes = m->total_bytes,
                                       .copied_bytes = m->copied_bytes,
                                       .bytes_per_second = m->bytes_per_second,
                                       .left_ms = m->left_ms,
                                       .problem = m->problem};
        moves[i] = move;
    }
    return moves;
}

static int unpack_report(struct flotilla_balance *result, const ProtobufCBinaryData *packed, char *error,
                         size_t error_size)
{
    const Flotilla__Balance__Report *m = flotilla__balance__report__unpack(
        arena_allocator(client_result_arena(result)), packed->len, packed->data);
    if (m == NULL)
        return client_error(error, error_size, ERR_PROTOCOL, "the node sent a malformed report");
    *result = (struct flotilla_balance){.idle = m->state == FLOTILLA__BALANCE__STATE__STATE_IDLE,
                                        .paused = m->paused,
                                        .waits_for = m->waits_for,
                                        .unrepairable = m->unrepairable,
                                        .moves = unpack_moves(result, m->moves, m->n_moves),
                                        .move_count = m->n_moves,
                                        .moving = unpack_totals(m->moving),
                                        .stuck = m->stuck,
                                        .queued = unpack_totals(m->queued),
                                        .queued_without_leader = m->queued_without_leader,
                                        .bytes_per_second = m->bytes_per_second,
                                        .left_ms = m->left_ms,
                                        .nodes = unpack_nodes(result, m),
                                        .node_count = m->n_nodes,
                                        .plan = unpack_moves(result, m->plan, m->n_plan),
                                        .plan_count = m->n_plan,
                                        .planned = unpack_totals(m->planned),
                                        .planned_leader_changes = m->planned_leader_changes};
    return 0;
}

int flotilla_balance_describe(struct flotilla_client *client, enum flotilla_balance_view view, int timeout_ms,
                              const struct flotilla_balance **balance, char *error, size_t error_size)
{
    Flotilla__Balance__DescribeRequest m = FLOTILLA__BALANCE__DESCRIBE_REQUEST__INIT;
    Flotilla__Balance__DescribeResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_DESCRIBE_BALANCE, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_balance *result = client_result_create(sizeof(*result));

    *balance = NULL;
    if (result == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    m.view = (Flotilla__Balance__View)view;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    int rc = client_request_run(client, &request, client_result_arena(result),
                                &flotilla__balance__describe_response__descriptor, &response, NULL, error,
                                error_size);
    if (rc == 0)
        rc = unpack_report(result, &response->report, error, error_size);
    if (rc != 0)
        flotilla_result_free(result);
    else
        *balance = result;
    return rc;
}

int flotilla_balance_pause(struct flotilla_client *client, int paused, int timeout_ms, char *error,
                           size_t error_size)
{
    Flotilla__Balance__PauseRequest m = FLOTILLA__BALANCE__PAUSE_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_PAUSE_BALANCER, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    m.paused = paused != 0;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    return client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
}
