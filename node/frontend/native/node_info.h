/* Encodes the nodes of the metadata view for METADATA. */
#ifndef FRONTEND_NATIVE_NODE_INFO_H
#define FRONTEND_NATIVE_NODE_INFO_H

#include "node/frontend/native/connection/request.h"
#include "node/service/metadata_view.h"

/* Both arrays are in the request's arena, in node id order. */
struct node_infos {
    struct node_view *views;
    Flotilla__NodeInfo **infos;
    size_t count;
};

/* Fills `nodes`. The request must still have its connection. Returns false if the arena is full. */
bool node_infos_build(struct request *r, struct node_infos *nodes);

#endif
