/* Handles DescribeCluster, which lists the nodes and identifies the controller. */
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/cluster_view.h"
#include "node/frontend/kafka/metadata/lookup.h"

enum { ENDPOINT_BROKERS = 1, ENDPOINT_CONTROLLERS = 2 };

struct listing {
    struct request *request;
    bool with_fenced;
    struct kafka_describe_cluster_response *response;
};

static void add_node(void *data, const Flotilla__NodeRecord *node)
{
    struct listing *l = data;
    bool alive = !kafka_node_is_gone(l->request->server->service, node->id, 0);
    if (kafka_node_address(l->request, node->id).port == 0 || (!alive && !l->with_fenced))
        return;
    struct kafka_describe_cluster_response_broker *broker =
        &l->response->brokers.items[l->response->brokers.count++];
    broker->broker_id = (int32_t)node->id;
    broker->is_fenced = !alive;
    KAFKA_DESCRIBE_BROKER(l->request, broker, node);
}

static bool fill(struct request *r, struct kafka_describe_cluster_response *response)
{
    const struct kafka_describe_cluster_request *m = r->message;
    struct listing listing = {r, m->include_fenced_brokers, response};
    response->brokers.items =
        KAFKA_NEW(&r->arena, describe_cluster_response_broker, view_max_nodes(r->server->service));
    if (response->brokers.items == NULL)
        return false;
    view_each_node(r->server->service, add_node, &listing);
    response->cluster_id = kafka_string_of(r->server->config->cluster_id);
    response->controller_id = kafka_controller_id(r);
    if (m->include_cluster_authorized_operations)
        response->cluster_authorized_operations = kafka_cluster_operations(r);
    return true;
}

void kafka_describe_cluster(struct request *r)
{
    const struct kafka_describe_cluster_request *m = r->message;
    struct kafka_describe_cluster_response response = kafka_describe_cluster_response_default;
    if (m->endpoint_type != ENDPOINT_BROKERS) {
        bool known = m->endpoint_type == ENDPOINT_CONTROLLERS;
        response.error_code =
            known ? KAFKA_ERR_MISMATCHED_ENDPOINT_TYPE : KAFKA_ERR_UNSUPPORTED_ENDPOINT_TYPE;
        response.error_message = kafka_string_of("this listener supports only the broker endpoint type");
    } else if (!fill(r, &response)) {
        kafka_reject_too_large(r);
        return;
    }
    kafka_respond(r, &response);
}
