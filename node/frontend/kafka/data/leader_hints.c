/* Finds the leaders to report in Produce and Fetch responses (KIP-951). */
#include "node/frontend/kafka/data/leader_hints.h"
#include "node/frontend/kafka/metadata/cluster_view.h"

void leader_hints_init(struct leader_hints *h, struct request *r)
{
    *h = (struct leader_hints){.request = r};
}

/* Adds the node to the list unless it is already there. Returns false if the arena is full. */
static bool add_node(struct leader_hints *h, const Flotilla__NodeRecord *node)
{
    for (size_t i = 0; i < h->count; i++)
        if (h->nodes[i] == node)
            return true;
    if (h->nodes == NULL) {
        h->capacity = view_max_nodes(h->request->server->service);
        h->nodes = arena_alloc(&h->request->arena, h->capacity * sizeof(h->nodes[0]));
    }
    if (h->nodes == NULL || h->count == h->capacity)
        return false;
    h->nodes[h->count++] = node;
    return true;
}

bool leader_hints_find(struct leader_hints *h, int16_t error, const struct route *route,
                       struct leader_hint *hint)
{
    const struct service *s = h->request->server->service;
    bool led_elsewhere = error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || error == KAFKA_ERR_FENCED_LEADER_EPOCH;
    if (!led_elsewhere || route->kind == ROUTE_UNKNOWN)
        return false;
    uint32_t leader = route->leader_id;
    const Flotilla__NodeRecord *node = view_node_is_alive(s, leader) ? view_node(s, leader) : NULL;
    bool stale_self = leader == s->config->node_id && error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (node == NULL || !kafka_lists_node(h->request, leader) || stale_self || !add_node(h, node))
        return false;
    hint->leader_id = (int32_t)leader;
    hint->leader_epoch = route->leader_epoch;
    return true;
}
