/* The routes of health checks. A check responds with 200 and the status "ok", or with 503 and "failed". */
#include "node/base/metrics_read.h"
#include "node/config/config.h"
#include "node/frontend/management/resources.h"
#include "node/monitor/host_health.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"
#include <strings.h>

/* Takes over `details`, which may be NULL. */
static void report(struct api_call *call, bool is_ok, const char *reason, json_t *details)
{
    json_t *result =
        json_pack("{ss ss*}", "status", is_ok ? "ok" : "failed", "reason", is_ok ? NULL : reason);
    if (details != NULL)
        json_object_update_new(result, details);
    api_respond_with(call, is_ok ? 200 : 503, result);
}

static void on_health(void *call, const struct host_health *health)
{
    struct problem_list list = {.count = 0};
    host_health_problems(health, &list);
    report(call, list.count == 0 || list.items[0].severity != SEVERITY_NOT_READY,
           "the node is not ready; see flotilla cluster status", NULL);
}

/* Like /readyz, this needs no right and names nothing. */
static void check_ready(struct api_call *call)
{
    host_health_query(call->monitoring, HEALTH_PROBLEMS, on_health, call);
}

static void on_vhost_found(struct definition_req *req, int status)
{
    if (!api_definition_failed(req, status))
        check_ready(req->data);
}

static void check_vhost(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_vhost_found);
}

/* ---- alarms. As in RabbitMQ, an alarm is a lack of a resource that blocks publishers. ---- */

static void report_alarms(struct api_call *call, const json_t *cluster, json_int_t only_node_id)
{
    const json_t *problems = json_object_get(cluster, "problems"), *p;
    json_t *alarms = api_keep(call, json_array());
    for (size_t i = 0; (p = json_array_get(problems, i)) != NULL; i++) {
        json_int_t node_id = json_integer_value(json_object_get(p, "node"));
        if (strcmp(management_text(p, "code"), "disk_full") == 0 &&
            (only_node_id == 0 || node_id == only_node_id))
            json_array_append_new(
                alarms, json_pack("{so ss}", "node", management_node_name(node_id), "resource", "disk"));
    }
    bool is_ok = json_array_size(alarms) == 0;
    report(call, is_ok, "a disk is full", is_ok ? NULL : json_pack("{sO}", "alarms", alarms));
}

static void on_cluster(struct api_call *call, json_t *cluster)
{
    report_alarms(call, cluster, 0);
}

static void on_cluster_for_node(struct api_call *call, json_t *cluster)
{
    report_alarms(call, cluster, host_of_node(call->service->config->node_id));
}

static void check_alarms(struct api_call *call)
{
    management_run(call, "getCluster", NULL, on_cluster);
}

static void check_local_alarms(struct api_call *call)
{
    management_run(call, "getCluster", NULL, on_cluster_for_node);
}

/* ---- stopping ---- */

static void on_stop_checked(struct api_call *call, json_t *check)
{
    bool is_safe = json_is_true(json_object_get(check, "safe"));
    json_t *reason = api_keep(call, json_sprintf("stopping this node would cost the majority of %s",
                                                 management_text(check, "example")));
    report(call, is_safe, json_string_value(reason), is_safe ? NULL : json_pack("{s[]}", "queues"));
}

static void check_quorum(struct api_call *call)
{
    management_run(call, "checkStop",
                   json_pack("{sI}", "node", (json_int_t)host_of_node(call->service->config->node_id)),
                   on_stop_checked);
}

/* ---- listeners ---- */

static void check_port(struct api_call *call)
{
    uint32_t count;
    Flotilla__ListenerRecord *const *listeners =
        service_node_listeners(call->session, host_of_node(call->service->config->node_id), &count);
    json_int_t port = api_integer(call, "port", 0);
    bool is_found = false;
    for (size_t i = 0; i < count; i++)
        is_found |= listeners[i]->port == port;
    report(call, is_found, "no listener has this port",
           json_pack("{sI}", is_found ? "port" : "missing", port));
}

static void check_protocol(struct api_call *call)
{
    uint32_t count;
    Flotilla__ListenerRecord *const *listeners =
        service_node_listeners(call->session, host_of_node(call->service->config->node_id), &count);
    const char *given = api_string(call, "protocol", "");
    const char *wanted = strcasecmp(given, "amqp091") == 0 || strcasecmp(given, "amqp0-9-1") == 0 ? "amqp"
                         : strcasecmp(given, "amqps") == 0                                        ? "amqp/ssl"
                                                                                                  : given;
    json_t *names = api_keep(call, json_array());
    bool is_found = false;
    for (size_t i = 0; i < count; i++) {
        const char *name =
            management_protocol_name(listeners[i]->protocol, listeners[i]->security != LISTENER_PLAINTEXT);
        is_found |= strcasecmp(name, wanted) == 0;
        json_array_append_new(names, json_string(name));
    }
    report(call, is_found, "no listener has this protocol",
           is_found ? NULL : json_pack("{s[s] sO}", "missing", given, "protocols", names));
}

static void check_certificate(struct api_call *call)
{
    static const struct {
        const char *name;
        double days;
    } units[] = {{"days", 1}, {"weeks", 7}, {"months", 365.25 / 12}, {"years", 365.25}, {NULL, 0}};
    size_t i = 0;
    while (units[i].name != NULL && strcmp(units[i].name, api_string(call, "unit", "")) != 0)
        i++;
    double expiry_s, limit_s = (double)service_wall_ms(call->service) / 1000 +
                               (double)api_integer(call, "within", 0) * units[i].days * 24 * 3600;
    bool has_certificate =
        metrics_read(call->service->metrics, "flotilla_tls_certificate_expiry_timestamp_seconds",
                     "setting=\"tls-cert-file\"", &expiry_s);
    if (units[i].name == NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, "the unit must be days, weeks, months or years");
    else
        report(call, !has_certificate || expiry_s > limit_s,
               "the certificate in tls-cert-file expires by then", NULL);
}

const struct api_operation management_health_routes[] = {
    ROUTE("GET", "/health/checks/alarms", .run = check_alarms),
    ROUTE("GET", "/health/checks/local-alarms", .run = check_local_alarms),
    ROUTE("GET", "/health/checks/node-is-quorum-critical", .run = check_quorum),
    ROUTE("GET", "/health/checks/port-listener/{port}",
          .parameters = FIELDS(INTEGER_IN("port", REQUIRED, 1, 65535, "")), .run = check_port),
    ROUTE("GET", "/health/checks/protocol-listener/{protocol}", .parameters = FIELDS(PATH_NAME("protocol")),
          .run = check_protocol),
    ROUTE("GET", "/health/checks/certificate-expiration/{within}/{unit}",
          .parameters = FIELDS(INTEGER_IN("within", REQUIRED, 0, INT32_MAX, ""), PATH_NAME("unit")),
          .run = check_certificate),
    ROUTE("GET", "/health/checks/virtual-hosts", .run = check_ready),
    ROUTE("GET", "/health/checks/is-in-service", .run = check_ready),
    ROUTE("GET", "/health/checks/ready-to-serve-clients", .run = check_ready),
    ROUTE("GET", "/health/checks/metadata-store/initialized", .run = check_ready),
    ROUTE("GET", "/health/checks/metadata-store/initialized/with-data", .run = check_ready),
    ROUTE("GET", "/health/checks/below-node-connection-limit", .run = check_ready),
    ROUTE("GET", "/health/checks/reached-target-cluster-size", .run = check_ready),
    ROUTE("GET", "/healthchecks/node", .run = check_ready),
    ROUTE("GET", "/aliveness-test/{vhost}", .parameters = FIELDS(PATH_NAME("vhost")), .run = check_vhost),
    {0},
};
