/* The lists of the features that Flotilla lacks. They are empty, because tools read them although their users
 * have set nothing, and take a 404 for a deleted object or a broken node. management.c rejects the rest. */
#include "node/frontend/management/resources.h"

static void list_nothing(struct api_call *call)
{
    management_respond_list(call, json_array(), NULL);
}

static void on_vhost_found(struct definition_req *req, int status)
{
    if (!api_definition_failed(req, status))
        list_nothing(req->data);
}

static void list_in_vhost(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_vhost_found);
}

static const struct field parameters[] = {PATH_NAME("node"),      PATH_NAME("vhost"), PATH_NAME("user"),
                                          PATH_NAME("component"), LIST_PARAMETERS,    {0}};

#define EMPTY(path) ROUTE("GET", path, .parameters = parameters, .run = list_nothing)
#define EMPTY_IN_EACH_VHOST(path)                                                                            \
    EMPTY(path), ROUTE("GET", path "/{vhost}", .parameters = parameters, .run = list_in_vhost)

const struct api_operation management_missing_feature_routes[] = {
    EMPTY_IN_EACH_VHOST("/vhost-limits"),
    EMPTY("/user-limits"),
    EMPTY("/user-limits/{user}"),
    EMPTY("/global-parameters"),
    EMPTY("/parameters"),
    EMPTY_IN_EACH_VHOST("/parameters/{component}"),
    EMPTY_IN_EACH_VHOST("/shovels"),
    EMPTY_IN_EACH_VHOST("/federation-links"),
    EMPTY_IN_EACH_VHOST("/stream/connections"),
    EMPTY_IN_EACH_VHOST("/stream/publishers"),
    EMPTY_IN_EACH_VHOST("/stream/consumers"),
    EMPTY("/auth/attempts/{node}"),
    EMPTY("/auth/attempts/{node}/source"),
    {0},
};
