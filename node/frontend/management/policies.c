/* The routes of policies and operator policies. proto/amqp/policy.h translates them. */
#include "node/api/operations/policies.h"
#include "node/frontend/management/resources.h"
#include "proto/amqp/policy.h"

/* ---- the policies of an object ---- */

void management_set_policies(json_t *object, const struct policy *policy,
                             const struct policy *operator_policy)
{
    json_t *item = policy != NULL ? api_summarize_policy(policy) : NULL;
    json_t *operator_item = operator_policy != NULL ? api_summarize_policy(operator_policy) : NULL;
    management_copy(object, "policy", item, "name");
    management_copy(object, "operator_policy", operator_item, "name");
    json_object_set_new(object, "effective_policy_definition", rabbitmq_policy_merge(item, operator_item));
    json_decref(item);
    json_decref(operator_item);
}

/* ---- the routes ---- */

static bool is_operator(const struct api_call *call)
{
    return strstr(call->operation->path, "/operator-policies") != NULL;
}

static json_t *describe(struct api_call *call, json_t *item)
{
    json_t *object = rabbitmq_policy_export(item);
    json_object_set_new(object, "vhost",
                        json_string(api_string(call, "vhost", management_text(item, "vhost"))));
    return object;
}

static void on_listed(struct api_call *call, json_t *items)
{
    static const struct management_kind kind = {.describe = describe};
    json_t *selected = json_array();
    for (size_t i = 0; i < json_array_size(items); i++)
        if (json_is_true(json_object_get(json_array_get(items, i), "operator")) == is_operator(call))
            json_array_append(selected, json_array_get(items, i));
    management_respond_list(call, selected, &kind);
}

static void list_policies(struct api_call *call)
{
    management_list(call, "listPolicies", NULL, on_listed);
}

static json_t *name_policy(const struct api_call *call)
{
    return json_pack("{ss ss sb}", "vhost", api_vhost(call), "policy", api_string(call, "policy", ""),
                     "operator", is_operator(call));
}

static void on_found(struct api_call *call, json_t *item)
{
    management_respond_item(call, describe(call, item));
}

static void get_policy(struct api_call *call)
{
    management_run(call, "getPolicy", name_policy(call), on_found);
}

static void put_policy(struct api_call *call)
{
    struct error error;
    json_t *arguments =
        rabbitmq_policy_import(json_object_get(call->arguments, ARGUMENT_BODY), is_operator(call), &error);
    if (arguments == NULL) {
        api_fail_from(call, ERR_INVALID_ARGUMENT, &error);
        return;
    }
    json_object_update_new(arguments, name_policy(call));
    management_run(call, "putPolicy", arguments, management_respond_put);
}

static void delete_policy(struct api_call *call)
{
    management_run(call, "deletePolicy", name_policy(call), management_respond_done);
}

static const struct field parameters[] = {PATH_NAME("vhost"), PATH_NAME("policy"), LIST_PARAMETERS, {0}};

#define POLICY_ROUTES(base)                                                                                  \
    ROUTE("GET", base, .parameters = parameters, .run = list_policies),                                      \
        ROUTE("GET", base "/{vhost}", .parameters = parameters, .run = list_policies),                       \
        ROUTE("GET", base "/{vhost}/{policy}", .parameters = parameters, .run = get_policy),                 \
        ROUTE("PUT", base "/{vhost}/{policy}", .parameters = parameters, .run = put_policy),                 \
        ROUTE("DELETE", base "/{vhost}/{policy}", .parameters = parameters, .run = delete_policy)

const struct api_operation management_policy_routes[] = {
    POLICY_ROUTES("/policies"),
    POLICY_ROUTES("/operator-policies"),
    {0},
};
