/* The operations that change the cluster's defaults and feature level, throttle nodes, and take nodes out of
 * service. */
#include "node/api/gather.h"
#include "node/api/operations/admin.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/admin/background_io.h"
#include "node/service/admin/stopping.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include <stdio.h>

/* ---- defaults ---- */

static const struct field defaults_fields[] = {
    MAP("settings", REQUIRED, "The values of all defaults."),
    STRING("overridden", REQUIRED | LIST, "The names of the defaults that were set for this cluster."),
    STRING("unused", REQUIRED | LIST,
           "The names of the defaults that exist only for Kafka's tools, and are not set."),
    {0},
};

static const struct field alter_defaults_fields[] = {
    MAP("settings", REQUIRED,
        "Defaults with the names of Kafka's broker settings. A null value restores the built-in one."),
    {0},
};

static void get_defaults(struct api_call *call)
{
    const struct node_config *config;
    int rv = view_node_config(call->session, &config);
    if (rv != 0 || !view_is_loaded(call->service)) {
        api_fail(call, rv != 0 ? rv : ERR_LEADER_NOT_AVAILABLE, NULL);
        return;
    }
    json_t *settings = json_object(), *overridden = json_array(), *unused = json_array();
    for (const struct topic_config_key *key = NULL; (key = defaults_next_key(key)) != NULL;) {
        struct setting_view view = view_setting(call->service, NULL, key);
        json_object_set_new(settings, key->broker_name, value_of_text(setting_view_value(&view)));
        if (view.cluster != NULL)
            json_array_append_new(overridden, json_string(key->broker_name));
        else if (key->support != TOPIC_CONFIG_SUPPORTED)
            json_array_append_new(unused, json_string(key->broker_name));
    }
    api_respond(call,
                json_pack("{so so so}", "settings", settings, "overridden", overridden, "unused", unused));
}

static void alter_defaults(struct api_call *call)
{
    size_t count;
    const struct topic_config_entry *settings = api_settings(call, &count);
    admin_alter_defaults(call->session, api_admin_req(call), settings, count, false, api_finish_admin);
}

/* ---- the feature level ---- */

static const struct field upgrade_fields[] = {
    INTEGER("previous_feature_level", REQUIRED, "The level before the request."),
    INTEGER("feature_level", REQUIRED,
            "The level that the cluster has reached, or in a dry run would reach."),
    {0},
};

static void on_upgraded(struct admin_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data,
                    json_pack("{sI sI}", "previous_feature_level", (json_int_t)req->previous_feature_level,
                              "feature_level", (json_int_t)req->feature_level));
}

static void upgrade_cluster(struct api_call *call)
{
    struct admin_req *req = api_admin_req(call);
    req->validate_only = api_boolean(call, "dry_run");
    admin_upgrade_cluster(call->session, req, on_upgraded);
}

/* ---- draining ---- */

static uint32_t node_of(const struct api_call *call)
{
    return (uint32_t)api_integer(call, "node", 0);
}

static void on_drained(struct admin_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data, json_pack("{sI}", "leaders", (json_int_t)req->remaining_leaderships));
}

static void drain_node(struct api_call *call)
{
    admin_drain_node(call->session, api_admin_req(call), node_of(call), true, on_drained);
}

static void undrain_node(struct api_call *call)
{
    admin_drain_node(call->session, api_admin_req(call), node_of(call), false, api_finish_admin);
}

/* ---- stopping ---- */

static const struct field stop_check_fields[] = {
    BOOLEAN("safe", REQUIRED, "True if no log with three or more replicas needs the node."),
    INTEGER("blocking", REQUIRED, "The number of such logs that would have no majority in sync."),
    INTEGER("small", REQUIRED, "The number of logs with one or two replicas that would be unavailable."),
    STRING("example", REQUIRED, "A blocking log, or else a small one; may be empty."),
    {0},
};

static void check_stop(struct api_call *call)
{
    struct stop_check check;
    int rv = stopping_check(call->session, node_of(call), &check);
    if (rv != 0)
        api_fail(call, rv, rv == ERR_NOT_FOUND ? "there is no such node" : NULL);
    else
        api_respond(call, json_pack("{sb sI sI so}", "safe", check.blocking == 0, "blocking",
                                    (json_int_t)check.blocking, "small", (json_int_t)check.small, "example",
                                    value_of_text(check.example)));
}

/* ---- the throttle ---- */

static const struct field limit_fields[] = {
    INTEGER_IN("min_bytes_per_s", OPTIONAL, 1, INT64_MAX, "The rate that background I/O always gets."),
    INTEGER_IN("max_bytes_per_s", OPTIONAL, 1, INT64_MAX, "The highest rate. Both are 1 MiB to 64 GiB."),
    {0},
};

static const struct field throttle_fields[] = {
    INTEGER("node", REQUIRED, "The node's id."),
    INTEGER("min_bytes_per_s", REQUIRED, "The rate that background I/O always gets."),
    INTEGER("max_bytes_per_s", REQUIRED, "The highest rate, at which urgent repairs run."),
    INTEGER("bytes_per_s", REQUIRED, "The rate that the node allows now."),
    NAMED("Throttle"),
};

static void on_throttled(struct background_io_req *req, int status)
{
    struct api_call *call = req->data;
    const struct background_io_state *state = &req->state;
    if (status != 0)
        api_fail_from(call, status, req->error);
    else
        api_respond(call, json_pack("{sI sI sI sI}", "node", (json_int_t)node_of(call), "min_bytes_per_s",
                                    (json_int_t)state->min, "max_bytes_per_s", (json_int_t)state->max,
                                    "bytes_per_s", (json_int_t)state->rate));
}

static void throttle_node(struct api_call *call)
{
    if (forward_to_named_host(call, ACL_MONITOR))
        return;
    struct background_io_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    admin_throttle(call->session, req, (uint64_t)api_integer(call, "min_bytes_per_s", 0),
                   (uint64_t)api_integer(call, "max_bytes_per_s", 0), on_throttled);
}

/* ---- removing ---- */

static const struct field decommission_fields[] = {
    BOOLEAN("shrink", OPTIONAL, "Also lowers the replication factors that exceed the remaining nodes."),
    {0},
};

static const struct field departure_fields[] = {
    BOOLEAN("leaving", REQUIRED, "True while the node hands over its replicas."),
    BOOLEAN("retired", REQUIRED, "True once the node has left the cluster."),
    BOOLEAN("voter", REQUIRED, "True if it still votes on the cluster metadata."),
    INTEGER("replicas", REQUIRED, "The number of partitions that still name it."),
    INTEGER("leaders", REQUIRED, "The number of partitions that it leads."),
    INTEGER("without_majority", REQUIRED, "The number of its partitions that have lost their majority."),
    STRING("obstacle", REQUIRED, "The reason why it cannot finish leaving now; may be empty."),
    NAMED("Decommission"),
};

static void on_removal_done(struct admin_req *req, int status)
{
    const struct node_departure *d = &container_of(req, struct node_removal, req)->departure;
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data,
                    json_pack("{sb sb sb sI sI sI so}", "leaving", d->is_leaving, "retired", d->is_retired,
                              "voter", d->is_voter, "replicas", (json_int_t)d->replicas, "leaders",
                              (json_int_t)d->leads, "without_majority", (json_int_t)d->without_majority,
                              "obstacle", value_of_text(d->obstacle)));
}

static void submit_removal(struct api_call *call, enum removal_action action)
{
    struct node_removal *removal = api_allocate(call, sizeof(*removal));
    removal->req = (struct admin_req){.data = call, .timeout_ms = call->timeout_ms};
    admin_remove_node(call->session, removal, node_of(call), action, on_removal_done);
}

static void get_decommission(struct api_call *call)
{
    submit_removal(call, REMOVAL_DESCRIBE);
}

static void decommission_node(struct api_call *call)
{
    submit_removal(call, api_boolean(call, "shrink") ? REMOVAL_SHRINK : REMOVAL_DECOMMISSION);
}

static void cancel_decommission(struct api_call *call)
{
    submit_removal(call, REMOVAL_CANCEL);
}

static void remove_dead_node(struct api_call *call)
{
    submit_removal(call, REMOVAL_DEAD);
}

static const struct field node_parameter[] = {INTEGER_IN("node", REQUIRED, 1, INT32_MAX, "The node's id."),
                                              {0}};

const struct api_operation maintenance_operations[] = {
    {"getDefaults", "GET", "/v1/cluster/defaults", "Read the defaults of topics",
     "describe-configs on the cluster", .result = defaults_fields, .run = get_defaults},
    {"alterDefaults", "PATCH", "/v1/cluster/defaults", "Change the defaults of topics",
     "alter-configs on the cluster", .body = alter_defaults_fields, .run = alter_defaults},
    {"upgradeCluster", "POST", "/v1/cluster/upgrade", "Raise the feature level, which cannot be undone",
     "operate on the cluster",
     .body = (const struct field[]){BOOLEAN("dry_run", OPTIONAL, "Changes nothing."), {0}},
     .result = upgrade_fields, .is_idempotent = true, .run = upgrade_cluster},
    {"drainNode", "PUT", "/v1/nodes/{node}/drain", "Move the leaderships away from a node, and wait for that",
     "operate on the cluster", .parameters = node_parameter,
     .result =
         (const struct field[]){INTEGER("leaders", REQUIRED, "The leaderships that could not move."), {0}},
     .run = drain_node},
    {"undrainNode", "DELETE", "/v1/nodes/{node}/drain", "Allow the leaderships to return",
     "operate on the cluster", .parameters = node_parameter, .run = undrain_node},
    {"checkStop", "GET", "/v1/nodes/{node}/stop-check", "Check whether stopping a node would cost a majority",
     "monitor on the cluster", .parameters = node_parameter, .result = stop_check_fields,
     .gate = API_GATE_NONE, .run = check_stop},
    {"getThrottle", "GET", "/v1/nodes/{node}/throttle", "Read a node's limits for background I/O",
     "monitor on the cluster", .parameters = node_parameter, .result = throttle_fields, .gate = API_GATE_NONE,
     .run = throttle_node},
    {"alterThrottle", "PATCH", "/v1/nodes/{node}/throttle", "Change those limits until the node restarts",
     "operate on the cluster", .parameters = node_parameter, .body = limit_fields, .result = throttle_fields,
     .gate = API_GATE_NONE, .run = throttle_node},
    {"getDecommission", "GET", "/v1/nodes/{node}/decommission", "Describe the progress of a node's removal",
     "monitor on the cluster", .parameters = node_parameter, .result = departure_fields,
     .gate = API_GATE_NONE, .run = get_decommission},
    {"decommissionNode", "PUT", "/v1/nodes/{node}/decommission",
     "Start to move a node's replicas away, and then retire it", "operate on the cluster",
     .parameters = node_parameter, .body = decommission_fields, .result = departure_fields, .status = 202,
     .run = decommission_node},
    {"cancelDecommission", "DELETE", "/v1/nodes/{node}/decommission", "Keep a node that is leaving",
     "operate on the cluster", .parameters = node_parameter, .result = departure_fields,
     .run = cancel_decommission},
    {"removeDeadNode", "POST", "/v1/nodes/{node}/remove-dead",
     "Retire a node whose data will never return, which cannot be undone", "operate on the cluster",
     .parameters = node_parameter, .result = departure_fields, .is_idempotent = true, .gate = API_GATE_NONE,
     .run = remove_dead_node},
    {0},
};
