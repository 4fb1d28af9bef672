/* Builds the NodeInfo messages of a response. */
#include "node/frontend/native/node_info.h"
#include "node/monitor/status_report.h"

bool node_infos_build(struct request *r, struct node_infos *nodes)
{
    size_t capacity = view_max_nodes(r->server->service);
    Flotilla__NodeInfo *infos = request_array(r, capacity, sizeof(*infos));
    nodes->views = request_array(r, capacity, sizeof(nodes->views[0]));
    nodes->infos = request_array(r, capacity, sizeof(nodes->infos[0]));
    if (infos == NULL || nodes->views == NULL || nodes->infos == NULL)
        return false;
    nodes->count = view_nodes(r->server->service, nodes->views);
    for (size_t i = 0; i < nodes->count; i++) {
        status_report_node(request_session(r), &nodes->views[i], &infos[i]);
        nodes->infos[i] = &infos[i];
    }
    return true;
}
